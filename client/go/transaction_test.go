package annals

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"

	"github.com/google/uuid"
	"google.golang.org/grpc"
)

var background = context.Background()

func is(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

// readAndWrite ignores all errors.
func readAndWrite(tx *Tx) error {
	tx.Query(background, "q")
	_ = tx.Transact(Entity{})
	return nil
}

func TestTxRetriesAConflictWithANewStateAndID(t *testing.T) {
	m := newMock(t, reply{conflictStatus}, rowsAt(9, "a"), reply{conflictStatus}, rowsAt(9, "b"), reply{brokenStatus}, committedReply)
	report, err := m.db.RunTransaction(background, readAndWrite)
	is(t, err, nil)
	same(t, "calls", []int{len(m.reads), len(m.commits)}, []int{3, 3})
	for range 3 {
		same(t, "state", (<-m.reads).Database.Transaction.String(), "")
	}
	first, second, resent := <-m.commits, <-m.commits, <-m.commits
	same(t, "id is reused", bytes.Equal(first.TxId, second.TxId), false)
	same(t, "marked as resent", []bool{first.Resent, second.Resent, resent.Resent}, []bool{false, false, true})
	resent.Resent = false
	same(t, "resent", resent.String(), second.String())
	state := resent.Data.GetTransaction()
	same(t, "state", []any{string(state.Token), len(state.Writes)}, []any{"b", 1})
	same(t, "read token", report.ReadToken(), "30313233343536373839616263646566.5")
	same(t, "session basis, from the read", m.db.ReadToken(), "30313233343536373839616263646566.9")
}

func TestTxOutcomesWithoutARetry(t *testing.T) {
	read := rowsAt(1, "a")
	for name, c := range map[string]struct {
		want    error
		replies []reply
	}{
		"failed read":              {NotAnEntity, []reply{{statusOf(KindIncorrect, NotAnEntity)}}},
		"no token":                 {Unsupported, []reply{rowsAt(1, "")}},
		"another kind of conflict": {UniqueConflict, []reply{read, {statusOf(KindConflict, UniqueConflict)}}},
		"resent patch is rejected": {EntityNotFound, []reply{read, {brokenStatus}, {finalStatusOf(KindNotFound, EntityNotFound)}}},
		"conflict is not final":    {UnknownOutcome, []reply{read, {brokenStatus}, {conflictStatus}}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := newMock(t, c.replies...).db.RunTransaction(background, readAndWrite)
			is(t, err, c.want)
		})
	}
}

func TestTxDoesNotRetryTheFinalConflictOfANestedCall(t *testing.T) {
	db := newMock(t, rowsAt(1, "a"), reply{conflictStatus}).db
	_, err := db.RunTransaction(background, func(*Tx) error {
		_, err := db.RunTransaction(background, readAndWrite, RetryFor(0))
		return err
	})
	is(t, err, TxConflict)
}

func TestTxRestartsABrokenResultAndKeepsItReadable(t *testing.T) {
	m := newMock(t, append(rowsAt(1, "")[:2], brokenStatus), rowsAt(2, "a"))
	var escaped *Tx
	rows, report, err := RunTransaction(background, m.db, func(tx *Tx) (*Rows, error) {
		escaped = tx
		return tx.Query(background, "q"), nil
	})
	is(t, err, nil)
	values, err := Collect[int](rows)
	same(t, "result", []any{values, err, report == nil}, []any{[]int{2, 2}, nil, true})
	same(t, "second request", (<-m.reads).String(), (<-m.reads).String())
	is(t, escaped.History().Query(background, "q").Err(), InvalidArgument)
	is(t, escaped.Transact(), InvalidArgument)
}

func TestTxChainsTheTokensOfConcurrentReads(t *testing.T) {
	m := newMock(t, rowsAt(1, "a"), rowsAt(1, "b"), rowsAt(1, "c"))
	_, err := m.db.RunTransaction(background, func(tx *Tx) error {
		is(t, tx.Transact(Entity{}), nil)
		done := make(chan error)
		for range 3 {
			go func() { done <- tx.Query(background, "q", tx.History()).Err() }()
		}
		is(t, errors.Join(<-done, <-done, <-done), nil)
		return io.EOF
	})
	is(t, err, io.EOF)
	for _, token := range []string{"", "a", "b"} {
		request := <-m.reads
		state := request.Database.Transaction
		same(t, "state", []any{string(state.Token), len(state.Writes)}, []any{token, 1})
		same(t, "input", request.Inputs[0].GetDatabase().Transaction.String(), state.String())
	}
}

func TestTxIsAbortedByAnInvalidCall(t *testing.T) {
	db := newMock(t).db
	for _, misuse := range []func(*Tx){
		func(tx *Tx) { tx.Transact(make(chan int)) },
		func(tx *Tx) { tx.Query(background, "q", db) },
		func(tx *Tx) { tx.Database().Transact(background) },
		func(tx *Tx) { tx.Database().Speculate(background) },
		func(tx *Tx) { tx.Database().Subscribe(background, "q") },
	} {
		_, err := db.RunTransaction(background, func(tx *Tx) error {
			misuse(tx)
			return nil
		})
		is(t, err, KindIncorrect)
	}
}

func TestTxCancelledDuringItsCommitIsCanceledAndNamesItsID(t *testing.T) {
	ctx, cancel := context.WithCancel(background)
	m := newMock(t, rowsAt(1, "a"), reply{func(stream grpc.ServerStream) {
		cancel()
		<-stream.Context().Done()
	}})
	_, err := m.db.RunTransaction(ctx, readAndWrite)
	is(t, err, context.Canceled)
	is(t, err, UnknownOutcome)
	same(t, "id", asError(err).Details["tx-id"], uuid.UUID((<-m.commits).TxId).String())
}
