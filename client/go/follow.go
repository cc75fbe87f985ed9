package annals

import (
	"context"
	"iter"

	"google.golang.org/grpc"

	"annals.example/annals/internal/pb"
)

const followMethod = "/annals.v1.LiveService/Follow"

// Now makes [Database.Follow] start after the basis that is current at its call.
const Now int64 = -1

// A Transaction is an entry of the log, with the datoms that the caller can read.
type Transaction struct {
	T      int64
	Datoms []Datom
	// Position is what a consumer stores, and passes to [Database.FollowFrom] to continue after this transaction. It is
	// also a read token.
	Position string
}

// NeedsResync reports whether a row-level policy hides some of what changed for the caller, so that a copy of the data
// must be read again.
func (t Transaction) NeedsResync() bool {
	return len(t.Datoms) > 0 && t.Datoms[len(t.Datoms)-1].A == "annals/resync"
}

// FollowFrom iterates over every transaction after a [Transaction.Position] or a read token, and then waits for more.
// It resumes after a failure without a gap or a repetition. An error is the last element. It is [Diverged] if a restore
// or a rollback has lost the position, or a transaction that was yielded.
func (db *Database) FollowFrom(ctx context.Context, position string) iter.Seq2[Transaction, error] {
	if err := db.checkOutsideTx("follow"); err != nil {
		return followError(err)
	}
	seen, ok := parseReadToken(position)
	if !ok {
		return followError(invalid("the position is malformed").withHint("pass a Transaction.Position or a read token"))
	}
	return follower{db: db, afterT: seen.t, seen: seen}.transactions(ctx)
}

// Follow is like [Database.FollowFrom] for a t, or for [Now]. A bare t may belong to another transaction after a restore
// or a rollback, so store positions instead.
func (db *Database) Follow(ctx context.Context, afterT int64) iter.Seq2[Transaction, error] {
	if err := db.checkOutsideTx("follow"); err != nil {
		return followError(err)
	}
	if afterT < Now {
		return followError(invalid("the t %d is negative", afterT))
	}
	if afterT == Now {
		current, err := db.sync(ctx)
		if err != nil {
			return followError(err)
		}
		return db.FollowFrom(ctx, current.readToken())
	}
	token, _ := db.withTokens(basis{})
	return follower{db: db, afterT: uint64(afterT), seen: token}.transactions(ctx)
}

func followError(err error) iter.Seq2[Transaction, error] {
	return func(yield func(Transaction, error) bool) { yield(Transaction{}, err) }
}

// A follower holds back the datoms of a transaction until the server has sent all of them.
type follower struct {
	db          *Database
	afterT      uint64
	seen        basis  // the server rejects the stream if its history does not have this
	incarnation []byte // of the responses, once there is one
	incomplete  []Transaction
}

func (f follower) transactions(ctx context.Context) iter.Seq2[Transaction, error] {
	return func(yield func(Transaction, error) bool) {
		f, call := f, f.db.call(ctx, followMethod, nil)
		defer call.close()
		start := func(stream grpc.ClientStream) error { return stream.SendMsg(f.request()) }
		for {
			var response pb.FollowResponse
			var complete []Transaction
			err := call.await(start, &response, func(*Error, bool) {})
			if err == nil {
				complete, err = f.accept(&response)
			}
			if err != nil {
				yield(Transaction{}, err)
				return
			}
			for _, transaction := range complete {
				if !yield(transaction, nil) {
					return
				}
			}
		}
	}
}

func (f *follower) request() *pb.FollowRequest {
	request := &pb.FollowRequest{Database: f.db.value(), AfterT: new(f.afterT), RowFormat: rowFormat}
	request.Database.Incarnation = f.incarnation
	if f.seen.incarnation != nil {
		request.Seen = &pb.Position{Incarnation: f.seen.incarnation, T: f.seen.t, Mark: f.seen.mark}
	}
	f.incomplete = nil
	return request
}

func (f *follower) accept(response *pb.FollowResponse) ([]Transaction, error) {
	var d decoder
	transactions, marks, previousT := f.incomplete, response.Marks, int64(-1)
	for _, r := range d.rows(response.Datoms, 6) {
		var entry LogEntry
		for i, field := range [...]any{&entry.T, &entry.E, &entry.A, &entry.V, &entry.Tx, &entry.Added} {
			d.require(store(field, r.cells[i]) == nil)
		}
		if len(transactions) == 0 || transactions[len(transactions)-1].T != entry.T {
			transactions = append(transactions, Transaction{T: entry.T})
		}
		last := &transactions[len(transactions)-1]
		last.Datoms = append(last.Datoms, entry.Datom)
		if entry.T != previousT {
			position := basis{incarnation: response.Incarnation, t: uint64(entry.T)}
			if len(marks) > 0 { // a server of 0.3.0 sends none
				position.mark, marks = marks[0], marks[1:]
			}
			last.Position, previousT = position.readToken(), entry.T
		}
	}
	f.incarnation, f.afterT = response.Incarnation, max(f.afterT, response.ThroughT)
	f.seen = basis{response.Incarnation, response.ThroughT, response.Mark}
	f.db.observe(f.seen)
	complete := len(transactions)
	for complete > 0 && uint64(transactions[complete-1].T) > response.ThroughT {
		complete--
	}
	f.incomplete = append([]Transaction(nil), transactions[complete:]...)
	return transactions[:complete], d.err
}
