package annals

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
)

// A basis is a state of a database and its history. Its text is a read token or a position; see
// docs/design/failures.md#positions.
type basis struct {
	incarnation []byte
	t           uint64
	mark        uint64 // distinguishes the transactions that have had this t; 0 if unknown
}

// A basisMessage is a header, an update or the response to a read.
type basisMessage interface {
	GetIncarnation() []byte
	GetBasisT() uint64
	GetMark() uint64
}

// observations are the bases that a client has seen of each database. Reads include the newest.
type observations struct {
	count atomic.Uint64 // of the bases that have been recorded

	mutex  sync.Mutex
	byName map[string][]observation // in the order of arrival, and only those with a greater t than all later ones
}

type observation struct {
	basis
	number uint64
}

var readTokenSyntax = regexp.MustCompile(`^([0-9a-f]{32})\.([0-9]+)(?:\.([0-9a-f]{16}))?$`)

func basisOf(message basisMessage) basis {
	return basis{message.GetIncarnation(), message.GetBasisT(), message.GetMark()}
}

func parseReadToken(token string) (b basis, ok bool) {
	parts := readTokenSyntax.FindStringSubmatch(token)
	if parts == nil {
		return b, false
	}
	incarnation, _ := hex.DecodeString(parts[1])
	mark, _ := strconv.ParseUint(cmp.Or(parts[3], "0"), 16, 64)
	t, err := strconv.ParseUint(parts[2], 10, 64)
	return basis{incarnation, t, mark}, err == nil
}

func (b basis) readToken() string {
	switch {
	case len(b.incarnation) == 0:
		return ""
	case b.mark == 0:
		return fmt.Sprintf("%x.%d", b.incarnation, b.t)
	}
	return fmt.Sprintf("%x.%d.%016x", b.incarnation, b.t, b.mark)
}

func (b basis) includes(other basis) bool {
	return bytes.Equal(b.incarnation, other.incarnation) && b.t >= other.t
}

// record adds a basis that had to include the first covered ones. Those beyond it were lost in a rollback.
func (s *observations) record(name string, b basis, covered uint64) {
	if len(b.incarnation) == 0 {
		return
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.byName == nil {
		s.byName = map[string][]observation{}
	}
	for _, known := range s.byName[name] {
		if b.mark == 0 && known.t == b.t && known.includes(b) {
			b.mark = known.mark
		}
	}
	kept := slices.DeleteFunc(s.byName[name], func(known observation) bool {
		return !known.includes(b) || known.t == b.t || known.number <= covered
	})
	s.byName[name] = append(kept, observation{b, s.count.Add(1)})
}

func (s *observations) newest(name string) basis {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if known := s.byName[name]; len(known) > 0 {
		return known[0].basis
	}
	return basis{}
}
