package annals

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

const nestingHint = "write through the Tx and pass it to helpers, or commit after RunTransaction has returned"

// A scope has the commits that the function of one attempt has made outside its transaction, which a retry would
// repeat. A call belongs to it if it is made on the goroutine of the function, or with [Tx.Context].
type scope struct {
	run *transactionRun

	mutex    sync.Mutex
	closed   bool
	commits  []basis
	inFlight sync.WaitGroup
}

// A transactionRun is what the attempts of one call of RunTransaction share.
type transactionRun struct {
	goroutine  string
	enclosing  scopes // of the attempts whose functions have made the call
	hasCommits atomic.Bool
}

type scopes []*scope

// scopesKey is the key of the scopes in a context.
type scopesKey struct{}

// running has the scopes of each goroutine that is inside a function. The function receives no context, and usually
// passes on that of its caller, which concurrent calls may share.
var running struct {
	count       atomic.Int64
	byGoroutine sync.Map
}

func newTransactionRun(ctx context.Context) *transactionRun {
	goroutine := goroutineID()
	return &transactionRun{goroutine: goroutine, enclosing: scopesAt(ctx, goroutine)}
}

// warn logs the commits of the function, unless the error reports one or an enclosing transaction will.
func (r *transactionRun) warn(ctx context.Context, err error) {
	if r.hasCommits.Load() && !errors.Is(err, NestedCommit) && len(scopesAt(ctx, r.goroutine)) == 0 {
		slog.WarnContext(ctx, "annals: a commit inside the function of RunTransaction is not part of its transaction, and each retry repeats it",
			"hint", nestingHint)
	}
}

// goroutineID returns the number in the first line of a stack trace, which is never reused, or else "".
func goroutineID() string {
	var trace [40]byte
	rest, isKnown := bytes.CutPrefix(trace[:runtime.Stack(trace[:], false)], []byte("goroutine "))
	if id, _, isComplete := bytes.Cut(rest, []byte(" ")); isKnown && isComplete {
		return string(id)
	}
	return ""
}

// enclosingScopes returns the attempts that the caller is part of.
func enclosingScopes(ctx context.Context) scopes {
	if running.count.Load() == 0 {
		return scopesAt(ctx, "")
	}
	return scopesAt(ctx, goroutineID())
}

func scopesAt(ctx context.Context, goroutine string) (open scopes) {
	inContext, _ := ctx.Value(scopesKey{}).(scopes)
	value, _ := running.byGoroutine.Load(goroutine)
	onGoroutine, _ := value.(scopes)
	for _, s := range slices.Concat(inContext, onGoroutine) {
		s.mutex.Lock()
		if !s.closed && !slices.Contains(open, s) {
			open = append(open, s)
		}
		s.mutex.Unlock()
	}
	return open
}

// withEnclosing returns the scopes of a call that the function makes.
func (s *scope) withEnclosing() scopes { return append(slices.Clip(s.run.enclosing), s) }

// enter marks the current goroutine as running the function, until leave is called.
func (s *scope) enter() (leave func()) {
	goroutine := s.run.goroutine
	if goroutine == "" {
		return func() {}
	}
	running.count.Add(1)
	outer, isNested := running.byGoroutine.Swap(goroutine, s.withEnclosing())
	return func() {
		if running.count.Add(-1); isNested {
			running.byGoroutine.Store(goroutine, outer)
		} else {
			running.byGoroutine.Delete(goroutine)
		}
	}
}

// close ends the attempt. Later calls with its context do not belong to it.
func (s *scope) close() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.closed = true
}

// check returns [NestedCommit] if one of these commits has caused a conflict in the database of that incarnation. It
// first waits for those in flight.
func (s *scope) check(conflict *Error, incarnation []byte) *Error {
	s.inFlight.Wait()
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for t := range strings.FieldsSeq(conflict.Details["conflicts"] + " " + conflict.Details["t"]) {
		isCause := func(b basis) bool { return bytes.Equal(b.incarnation, incarnation) && strconv.FormatUint(b.t, 10) == t }
		if slices.ContainsFunc(s.commits, isCause) {
			e := newError(KindIncorrect, NestedCommit, "the transaction conflicts with a commit that its own function has made, at t %s", t)
			e.Details = map[string]string{"t": t}
			return e.withHint("that commit stands, and a retry would repeat it; " + nestingHint)
		}
	}
	return nil
}

// committing runs a call that commits one transaction, and records its report in the attempts that are still open.
func (all scopes) committing(commit func() (*Report, error)) (report *Report, err error) {
	for _, s := range all {
		if s.startCommit() {
			defer func() { s.finishCommit(report) }()
			s.run.hasCommits.Store(true)
		}
	}
	return commit()
}

func (s *scope) startCommit() (isOpen bool) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if !s.closed {
		s.inFlight.Add(1)
	}
	return !s.closed
}

func (s *scope) finishCommit(report *Report) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if report != nil {
		s.commits = append(s.commits, report.committed)
	}
	s.inFlight.Done()
}
