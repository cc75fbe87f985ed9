package annals

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"annals.example/annals/internal/pb"
)

const (
	maxLiveInFlight = 256
	// All transactions in flight must fit into the first request of the next stream.
	maxLiveInFlightBytes = 8 << 20
	// A request over 16 MiB would end the stream, and with it the session.
	maxLiveTransactionBytes = 15 << 20
	maxInterval             = time.Hour
)

// A Session is one stream that carries subscriptions and transactions, and reconnects automatically. It is safe for
// concurrent use. Create one with [Database.Live].
type Session struct {
	db          *Database
	ctx         context.Context
	cancel      context.CancelFunc
	minInterval time.Duration
	onState     func(State, error)

	mutex         sync.Mutex
	state         State
	err           error // why the session is not connected
	basis         basis // of the latest update
	lastID        uint64
	subscriptions map[uint64]*Subscription
	waiting       []*write // not sent yet, oldest first
	inFlight      []*write // oldest first
	stream        *liveStream
}

// A State is the connection state of a [Session].
type State string

// The states of a session.
const (
	Connecting   State = "connecting" // no update has arrived yet
	Connected    State = "connected"
	Reconnecting State = "reconnecting"
	Closed       State = "closed" // by the caller, or by an error that a retry cannot fix
)

// A LiveOption configures [Database.Live].
type LiveOption func(*Session)

// MinInterval keeps updates at least so far apart, up to one hour. It does not delay a first snapshot or a report.
func MinInterval(interval time.Duration) LiveOption {
	return func(s *Session) { s.minInterval = interval }
}

// OnState calls notify whenever the [State] changes. It runs on the goroutine of the session, so it must not block.
func OnState(notify func(State, error)) LiveOption {
	return func(s *Session) { s.onState = notify }
}

// A write is a transaction of a session.
type write struct {
	id      uuid.UUID
	data    *pb.TransactionData
	size    int
	inDoubt bool // a stream that has failed may have committed it
	outcome chan writeOutcome
}

type writeOutcome struct {
	report *pb.TransactionReport
	err    error
}

// Live opens a session, which lasts until [Session.Close] or the end of the context. It connects in the background.
func (db *Database) Live(ctx context.Context, options ...LiveOption) *Session {
	s := db.newSession(ctx)
	for _, option := range options {
		option(s)
	}
	if s.minInterval < 0 || s.minInterval > maxInterval {
		s.finish(invalid("the minimum interval must be between 0 and %v", maxInterval))
	} else if s.state != Closed {
		go s.run()
	}
	return s
}

func (db *Database) newSession(ctx context.Context) *Session {
	s := &Session{db: db, state: Connecting, subscriptions: map[uint64]*Subscription{}, onState: func(State, error) {}}
	s.ctx, s.cancel = context.WithCancel(ctx)
	if err := db.checkOutsideTx("subscribe to"); err != nil {
		s.finish(asError(err))
	}
	return s
}

// State returns the connection state, and the error that explains why the session is not connected, if there is one.
func (s *Session) State() (State, error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.state, s.err
}

// Close ends the subscriptions. Transactions in flight fail with [UnknownOutcome]. It may be called more than once.
func (s *Session) Close() { s.finish(errClosed) }

// Transact is like [Database.Transact], but returns only when the subscriptions of the session include the transaction.
// The report has no datoms. Up to 256 transactions of different goroutines are in flight at once, and more wait.
func (s *Session) Transact(ctx context.Context, forms ...any) (*Report, error) {
	if ctx.Err() != nil {
		return nil, interrupted(ctx.Err())
	}
	return enclosingScopes(ctx).committing(func() (*Report, error) { return s.commit(ctx, forms) })
}

func (s *Session) commit(ctx context.Context, forms []any) (*Report, error) {
	w, err := s.enqueue(forms)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.db.timeout)
	defer cancel()
	var outcome writeOutcome
	select {
	case outcome = <-w.outcome:
	case <-ctx.Done():
		outcome = s.withdraw(w, interrupted(ctx.Err()))
	}
	if outcome.err != nil {
		return nil, outcome.err
	}
	return s.db.committed(outcome.report, 0)
}

func (s *Session) enqueue(forms []any) (w *write, err error) {
	w = &write{outcome: make(chan writeOutcome, 1)}
	if w.data, err = s.db.writable(forms); err != nil {
		return nil, err
	}
	if w.size, err = encodedSize(w.data); err != nil {
		return nil, err
	}
	if w.size > maxLiveTransactionBytes {
		return nil, newError(KindBusy, MessageTooLarge, "the transaction exceeds the maximum size of %d bytes", maxLiveTransactionBytes).
			withHint("split it into smaller transactions")
	}
	if w.id, err = uuid.NewV7(); err != nil {
		return nil, err
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.state == Closed {
		return nil, s.err
	}
	s.waiting = append(s.waiting, w)
	if s.stream != nil {
		s.stream.due.set()
	}
	return w, nil
}

// withdraw returns the outcome for a caller that stops waiting. The transaction is dropped, unless it has been sent.
func (s *Session) withdraw(w *write, cause *Error) writeOutcome {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if len(w.outcome) > 0 {
		return <-w.outcome
	}
	if at := slices.Index(s.waiting, w); at >= 0 {
		s.waiting = slices.Delete(s.waiting, at, at+1)
		return writeOutcome{err: cause}
	}
	return writeOutcome{err: s.db.client.unknownIDs.outcome(cause, w.id, true)}
}

// admit moves waiting transactions into a request while there is room. The caller holds the mutex.
func (s *Session) admit(request *pb.LiveRequest) {
	size := 0
	for _, w := range s.inFlight {
		size += w.size
	}
	for len(s.waiting) > 0 && len(s.inFlight) < maxLiveInFlight {
		w := s.waiting[0]
		if size += w.size; size > maxLiveInFlightBytes && len(s.inFlight) > 0 {
			return
		}
		s.waiting[0] = nil
		s.waiting, s.inFlight = s.waiting[1:], append(s.inFlight, w)
		request.Transactions = append(request.Transactions, &pb.LiveTransaction{TxId: w.id[:], Data: w.data})
	}
}

// finish ends the session, and with it every subscription and every wait for a transaction.
func (s *Session) finish(cause *Error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.state == Closed {
		return
	}
	for _, sub := range s.subscriptions {
		sub.end(cause)
	}
	for _, w := range s.inFlight {
		w.outcome <- writeOutcome{err: s.db.client.unknownIDs.outcome(cause, w.id, w.inDoubt || s.stream != nil)}
	}
	for _, w := range s.waiting {
		w.outcome <- writeOutcome{err: cause}
	}
	s.state, s.err, s.stream, s.inFlight, s.waiting = Closed, cause, nil, nil, nil
	s.cancel()
}
