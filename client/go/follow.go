package annals

import (
	"context"
	"iter"

	"google.golang.org/grpc"

	"annals.example/annals/internal/pb"
)

const followMethod = "/annals.v1.LiveService/Follow"

// Now makes [Database.Follow] start after the basis that is current when the loop begins.
const Now int64 = -1

// A Transaction is an entry of the log, with the datoms that the caller can read.
type Transaction struct {
	T      int64
	Datoms []Datom
}

// NeedsResync reports whether a row-level policy hides some of what changed for the caller, so that a copy of the data
// must be read again.
func (t Transaction) NeedsResync() bool {
	return len(t.Datoms) > 0 && t.Datoms[len(t.Datoms)-1].A == "annals/resync"
}

// Follow iterates over every transaction after a t, or after [Now], and then waits for more. It resumes after a
// failure without a gap or a repetition. An error is the last element.
func (db *Database) Follow(ctx context.Context, afterT int64) iter.Seq2[Transaction, error] {
	return func(yield func(Transaction, error) bool) {
		if err := db.checkOutsideTx("follow"); err != nil {
			yield(Transaction{}, err)
			return
		}
		f, call := follower{db: db}, db.call(ctx, followMethod, nil)
		defer call.close()
		if afterT < Now {
			yield(Transaction{}, invalid("the t %d is negative", afterT))
			return
		} else if afterT != Now {
			f.through.t, f.started = uint64(afterT), true
		}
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

// A follower holds back the datoms of a transaction until the server has sent all of them.
type follower struct {
	db         *Database
	through    basis
	started    bool // through.t is known
	incomplete []Transaction
}

func (f *follower) request() *pb.FollowRequest {
	request, afterT := &pb.FollowRequest{Database: f.db.resumed(f.through), RowFormat: rowFormat}, f.through.t
	if f.started {
		request.AfterT = &afterT
	}
	f.incomplete = nil
	return request
}

func (f *follower) accept(response *pb.FollowResponse) ([]Transaction, error) {
	var d decoder
	transactions := f.incomplete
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
	}
	f.through, f.started = basis{response.Incarnation, max(f.through.t, response.ThroughT)}, true
	f.db.observe(response.Incarnation, response.ThroughT)
	complete := len(transactions)
	for complete > 0 && uint64(transactions[complete-1].T) > response.ThroughT {
		complete--
	}
	f.incomplete = append([]Transaction(nil), transactions[complete:]...)
	return transactions[:complete], d.err
}
