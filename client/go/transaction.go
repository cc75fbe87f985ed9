package annals

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/google/uuid"

	"annals.example/annals/internal/pb"
)

const maxConflictBackoff = 50 * time.Millisecond

// A Tx is one attempt of [Database.RunTransaction]. Its reads see one snapshot plus its earlier writes, and each result
// is received completely before the read returns. It is safe for concurrent use; its calls run one at a time.
//
// A read or write that fails aborts the attempt, even if its error is ignored. [ErrNoResult] is not a failure, nor is
// a result that does not fit its destination.
type Tx struct {
	db    *Database       // reads within this attempt
	ctx   context.Context // of RunTransaction
	scope *scope

	mutex sync.Mutex // held for the whole of a call
	state *pb.TransactionState
	err   error // why no more calls are possible
}

// A TxOption configures [Database.RunTransaction].
type TxOption func(*txSettings)

type txSettings struct{ retryFor time.Duration }

// RetryFor limits the time in which a new attempt may start. Unlike a context deadline, it never interrupts a commit.
// The default is the timeout of the database.
func RetryFor(limit time.Duration) TxOption {
	return func(s *txSettings) { s.retryFor = limit }
}

// RunTransaction calls function and commits its writes atomically, provided that nothing it has read has changed.
// Otherwise it calls function again, so function should have no other effects. After [RetryFor], the error is the last
// [TxConflict]. If function returns an error or panics, nothing is committed. The report is nil if there were no writes.
//
// If the transaction conflicts with a commit that function has made other than through its Tx, it is not called again,
// and the error is [NestedCommit]. Any other such commit logs a warning. On other goroutines, this needs [Tx.Context].
func (db *Database) RunTransaction(ctx context.Context, function func(*Tx) error, options ...TxOption) (*Report, error) {
	if err := db.checkWritable(); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, interrupted(ctx.Err())
	}
	s := txSettings{retryFor: db.timeout}
	for _, option := range options {
		option(&s)
	}
	run := newTransactionRun(ctx)
	report, err := db.retryConflicts(ctx, run, time.Now().Add(s.retryFor), function)
	run.warn(ctx, err)
	return report, err
}

func (db *Database) retryConflicts(ctx context.Context, run *transactionRun, deadline time.Time, function func(*Tx) error) (*Report, error) {
	for backoff := 2 * time.Millisecond; ; backoff = min(2*backoff, maxConflictBackoff) {
		commits := &scope{run: run}
		report, conflicted, err := db.attempt(ctx, commits, function)
		if !conflicted {
			return report, err
		}
		if nested := commits.check(asError(err), db.observed().incarnation); nested != nil {
			return nil, nested
		}
		select {
		case <-time.After(min(rand.N(backoff), time.Until(deadline))):
		case <-ctx.Done():
		}
		if ctx.Err() != nil || !time.Now().Before(deadline) {
			last := *asError(err)
			last.cause = ctx.Err()
			return nil, &last
		}
	}
}

// RunTransaction is [Database.RunTransaction] for a function with a result. It returns that of the successful attempt.
func RunTransaction[R any](ctx context.Context, db *Database, function func(*Tx) (R, error), options ...TxOption) (R, *Report, error) {
	var result, zero R
	report, err := db.RunTransaction(ctx, func(tx *Tx) (err error) {
		result, err = function(tx)
		return err
	}, options...)
	if err != nil {
		return zero, nil, err
	}
	return result, report, nil
}

// attempt runs function once. Only its own reads and commit count as conflicted, whatever function returns.
func (db *Database) attempt(ctx context.Context, commits *scope, function func(*Tx) error) (report *Report, conflicted bool, err error) {
	view := *db
	tx := &Tx{db: &view, ctx: ctx, scope: commits, state: &pb.TransactionState{}}
	view.tx = tx
	defer commits.close()
	defer commits.enter()()
	defer tx.end() // if function panics
	err = function(tx)
	switch failure := tx.end(); {
	case errors.Is(failure, TxConflict):
		return nil, true, failure
	case failure != nil && err == nil:
		return nil, false, failure
	case failure != nil && !errors.Is(err, failure):
		return nil, false, errors.Join(err, failure)
	case err != nil || len(tx.state.Writes) == 0:
		return nil, false, err
	case ctx.Err() != nil:
		return nil, false, interrupted(ctx.Err())
	}
	report, err = commits.run.enclosing.committing(func() (*Report, error) { return db.commitState(ctx, tx.state) })
	return report, errors.Is(err, TxConflict), err
}

func (db *Database) commitState(ctx context.Context, state *pb.TransactionState) (*Report, error) {
	id, err := uuid.NewV7()
	if err != nil {
		return nil, err
	}
	report, err := db.commit(ctx, id, &pb.TransactionData{Data: &pb.TransactionData_Transaction{Transaction: state}})
	if err == nil {
		return report, nil
	}
	e := asError(err)
	if e.Code == UnknownOutcome {
		e.Hint = "check whether its writes are in the database before you run it again"
	}
	return nil, e
}

// end waits for a call in flight, rejects later ones, and returns the error that aborted the attempt.
func (tx *Tx) end() (failure error) {
	tx.mutex.Lock()
	defer tx.mutex.Unlock()
	failure, tx.err = tx.err, invalid("the transaction has ended").
		withHint("use a Tx and its views only until the function of RunTransaction returns")
	return failure
}

// step runs a call that uses the state. Its error aborts the attempt.
func (tx *Tx) step(run func() error) error {
	tx.mutex.Lock()
	defer tx.mutex.Unlock()
	if tx.err == nil {
		tx.err = run()
	}
	return tx.err
}

func (tx *Tx) read(send readFunc) error {
	return tx.step(func() error {
		got, err := send(nil)
		if err == nil && len(got.token) == 0 {
			return newError(KindUnsupported, Unsupported, "the server does not support RunTransaction").withHint("upgrade the servers")
		}
		if len(tx.state.Writes) > 0 && got.t > 0 {
			got.t, got.mark = got.t-1, 0 // the writes have the t after the snapshot
		}
		tx.db.observe(got.basis)
		tx.state.Token = got.token
		return err
	})
}

// Transact adds a write, with the forms of [Database.Transact]. It encodes them at once, and does not contact a server.
func (tx *Tx) Transact(forms ...any) error {
	data, err := encodeTransaction(forms)
	return tx.step(func() error {
		if err == nil {
			tx.state.Writes = append(tx.state.Writes, data)
		}
		return err
	})
}

// Preview returns one report of the writes so far, or nil if there are none. The ids of new entities are provisional:
// they are valid only within this attempt.
func (tx *Tx) Preview(ctx context.Context) (report *Report, err error) {
	err = tx.read(func(*pb.ReadLevel) (receipt, error) {
		var response pb.SpeculateResponse
		request := &pb.SpeculateRequest{Database: tx.db.value(), AnswerBytes: maxMessageBytes}
		err := tx.db.call(ctx, "/annals.v1.QueryService/Speculate", nil).unary(request, &response)
		tx.db.observe(basisOf(&response))
		if err == nil && len(tx.state.Writes) > 0 && len(response.Reports) > 0 {
			report, err = decodeReport(response.Reports[0])
		}
		return receipt{token: response.TransactionToken}, err
	})
	return report, err
}

// Context returns the context of RunTransaction, marked as part of this attempt. Pass it to the goroutines that the
// function starts, so that their commits are recognized as its own.
func (tx *Tx) Context() context.Context {
	return context.WithValue(tx.ctx, scopesKey{}, tx.scope.withEnclosing())
}

// Database returns a read-only view within the transaction, for code that takes a *Database. It does not support
// Explain, Speculate, Follow or subscriptions.
func (tx *Tx) Database() *Database { return tx.db }

// AsOf is [Database.AsOf] within the transaction.
func (tx *Tx) AsOf(p Point) *Database { return tx.db.AsOf(p) }

// Since is [Database.Since] within the transaction.
func (tx *Tx) Since(p Point) *Database { return tx.db.Since(p) }

// History is [Database.History] within the transaction.
func (tx *Tx) History() *Database { return tx.db.History() }

// Query is [Database.Query] within the transaction. A database among the arguments must be a view of tx.
func (tx *Tx) Query(ctx context.Context, query string, args ...any) *Rows {
	return tx.db.Query(ctx, query, args...)
}

// Pull is [Database.Pull] within the transaction.
func (tx *Tx) Pull(ctx context.Context, pattern string, entity, dest any) error {
	return tx.db.Pull(ctx, pattern, entity, dest)
}

// Entity is [Database.Entity] within the transaction.
func (tx *Tx) Entity(ctx context.Context, entity, dest any) error {
	return tx.db.Entity(ctx, entity, dest)
}

// Datoms is [Database.Datoms] within the transaction.
func (tx *Tx) Datoms(ctx context.Context, index Index, components ...any) *Rows {
	return tx.db.Datoms(ctx, index, components...)
}

// IndexRange is [Database.IndexRange] within the transaction.
func (tx *Tx) IndexRange(ctx context.Context, attribute string, start, end any) *Rows {
	return tx.db.IndexRange(ctx, attribute, start, end)
}

// Log is [Database.Log] within the transaction.
func (tx *Tx) Log(ctx context.Context, start, end Point) *Rows { return tx.db.Log(ctx, start, end) }

// checkOutsideTx rejects an operation on a view of a transaction.
func (db *Database) checkOutsideTx(operation string) error {
	if db.tx == nil {
		return nil
	}
	return db.tx.step(func() error {
		return newError(KindIncorrect, InvalidView, "cannot %s a view of a transaction", operation).
			withHint("use the methods of Tx, such as Transact and Preview")
	})
}
