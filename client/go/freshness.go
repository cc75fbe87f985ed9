package annals

import (
	"errors"
	"math"
	"slices"
	"time"

	"annals.example/annals/internal/pb"
)

// A ReadLevel specifies which commits of other clients a read must include. At every level, a read includes what its
// own [Client] has written or read. The zero value is [ReadLinearizable].
type ReadLevel struct {
	isSession    bool
	maxStaleness time.Duration
}

var (
	// ReadLinearizable includes every commit that was acknowledged before the read. It is the default, and needs a
	// majority of the transactors.
	ReadLinearizable = ReadLevel{}
	// ReadSession needs no majority, but may miss the commits of other clients.
	ReadSession = ReadLevel{isSession: true}
)

// ReadMaxStaleness requires that the server has heard from the transactors within the limit.
func ReadMaxStaleness(limit time.Duration) ReadLevel { return ReadLevel{maxStaleness: limit} }

// WithReadLevel sets the read level of a client's databases.
func WithReadLevel(level ReadLevel) Option {
	return func(s *settings) { s.level = level }
}

// WithReadLevel returns the same view with another read level.
func (db *Database) WithReadLevel(level ReadLevel) *Database {
	view := *db
	view.level = level
	return &view
}

// AtLeast returns a view whose reads include everything up to a read token, which may come from another process or an
// untrusted cookie. An empty token requires nothing, and a malformed one is [InvalidArgument].
func (db *Database) AtLeast(token string) (*Database, error) {
	if token == "" {
		return db, nil
	}
	if floor, ok := parseReadToken(token); ok {
		view := *db
		view.tokens = append(slices.Clip(db.tokens), floor)
		return &view, nil
	}
	return nil, invalid("the read token is malformed").withHint("pass the result of Database.ReadToken or Report.ReadToken")
}

// ReadToken returns a token for [Database.AtLeast] that covers what the client has written or read, and the token of
// this view. It is empty if there is nothing to cover.
func (db *Database) ReadToken() string {
	floor, _ := db.floor()
	return floor.readToken()
}

// ReadToken returns a token for [Database.AtLeast] that covers the transaction. It is empty if nothing was committed.
func (r *Report) ReadToken() string {
	if r == nil {
		return ""
	}
	return r.committed.readToken()
}

// floor returns the oldest basis that a read may have. It is incomplete if a token has another incarnation, because
// only a server knows which one is current.
func (db *Database) floor() (floor basis, complete bool) {
	return db.withTokens(db.observed())
}

// withTokens raises a basis to the read tokens of the view.
func (db *Database) withTokens(floor basis) (_ basis, complete bool) {
	complete = true
	for _, token := range db.tokens {
		if floor.incarnation == nil || token.includes(floor) {
			floor = token
		}
		complete = complete && floor.includes(token)
	}
	return floor, complete
}

// setFreshness sets a read level that satisfies both the level of the view and its floor.
func (db *Database) setFreshness(value *pb.DatabaseValue) {
	if floor, complete := db.floor(); !db.level.isSession || !complete {
		value.ReadLevel = &pb.ReadLevel{Level: &pb.ReadLevel_Linearizable{Linearizable: &pb.LinearizableRead{}}}
	} else {
		value.SeenIncarnation, value.SeenMark = floor.incarnation, floor.mark
		value.ReadLevel = &pb.ReadLevel{Level: &pb.ReadLevel_AtLeastT{AtLeastT: floor.t}}
	}
}

// A readFunc builds and sends a read. A level that is not nil replaces that of the view.
type readFunc func(level *pb.ReadLevel) (receipt, error)

// A receipt describes the state that a read has seen.
type receipt struct {
	basis        // empty if unknown
	token []byte // of a transaction
}

// read runs a read within the transaction of the view, or else at its read level.
func (db *Database) read(send readFunc) error {
	if db.tx != nil {
		return db.tx.read(send)
	}
	covered := db.client.seen.count.Load()
	got, err := db.readFresh(send)
	db.observeCovering(got.basis, covered)
	return err
}

// readFresh checks the floor of a read with a maximum staleness afterwards, because a request cannot specify both.
func (db *Database) readFresh(send readFunc) (receipt, error) {
	millis := min(db.level.maxStaleness.Milliseconds(), math.MaxUint32)
	if millis <= 0 || db.speculation != nil {
		return send(nil)
	}
	floor, complete := db.floor()
	if !complete {
		return send(nil)
	}
	got, err := send(&pb.ReadLevel{Level: &pb.ReadLevel_MaxStalenessMs{MaxStalenessMs: uint32(millis)}})
	// A lagging server may also reject the read, such as for an attribute that this client has just declared.
	mayLag := err == nil || errors.Is(err, KindIncorrect) || errors.Is(err, KindNotFound)
	if mayLag && floor.incarnation != nil && !got.includes(floor) {
		return send(nil)
	}
	return got, err
}
