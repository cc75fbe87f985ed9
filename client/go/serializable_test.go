package annals_test

import (
	"errors"
	"io"
	"strconv"
	"testing"

	"annals.example/annals"
	"annals.example/annals/annalstest"
)

const taggedItems = "[:find ?i :in $ ?tag :where [?i :item/tags ?tag]]"

func tagged(db *annals.Database, tag string) []int64 {
	return must(annals.Collect[int64](db.Query(ctx, taggedItems, tag)))
}

func TestSerializableCallersDoNotDoubleBook(t *testing.T) {
	db, done := shop(t), make(chan error)
	book := func(tx *annals.Tx) error {
		if _, err := annals.One[int64](tx.Query(ctx, taggedItems, "room")); !errors.Is(err, annals.ErrNoResult) {
			return err
		}
		return tx.Transact(annals.Entity{"item/tags": "room"})
	}
	for range 16 {
		go func() { done <- errorOf(db.RunTransaction(ctx, book)) }()
	}
	for range 16 {
		equal(t, <-done, nil)
	}
	equal(t, len(tagged(db, "room")), 1)
}

func TestSerializableReadsAdvanceTheSessionOnlyToCommits(t *testing.T) {
	profile := must(annals.LoadProfile(annalstest.Start(t)))
	connect := func() *annals.Client {
		client := must(annals.Connect(ctx, annals.WithProfile(profile)))
		t.Cleanup(func() { client.Close() })
		return client
	}
	writer, reader := must(connect().CreateDatabase(ctx, "shop")), connect().Database("shop")
	for _, read := range []func(*annals.Tx) error{
		func(tx *annals.Tx) error { return tx.Entity(ctx, annals.Keyword("db/doc"), new(any)) },
		func(tx *annals.Tx) error {
			return errorOf(annals.Collect[int64](tx.Query(ctx, "[:find ?e :where [?e :db/doc]]")))
		},
	} {
		committed := must(writer.Transact(ctx, annals.Entity{"db/doc": "committed"})).ReadToken()
		must(reader.RunTransaction(ctx, read))
		equal(t, unmarked(reader.ReadToken()), unmarked(committed))
		equal(t, errorOf(reader.RunTransaction(ctx, func(tx *annals.Tx) error {
			equal(t, errors.Join(tx.Transact(annals.Entity{"db/doc": "aborted"}), read(tx)), nil)
			return io.EOF
		})), io.EOF)
		equal(t, unmarked(reader.ReadToken()), unmarked(committed))
	}
}

func TestReadsAndPatchesAcceptAnIDAsText(t *testing.T) {
	db := shop(t)
	id := strconv.FormatInt(must(db.Transact(ctx, annals.Entity{"db/id": "b", "item/code": "B"})).TempIDs["b"], 10)
	must(db.Transact(ctx, annals.Patch(id, annals.Entity{"item/code": "C"})))
	var found item
	equal(t, db.Entity(ctx, id, &found), nil)
	equal(t, found.Code, "C")
	equal(t, len(must(annals.Collect[annals.Datom](db.Datoms(ctx, annals.EAVT, id)))), 1)
}

func TestSerializableReadsSeeTheirOwnWrites(t *testing.T) {
	db := shop(t)
	report := must(db.RunTransaction(ctx, func(tx *annals.Tx) error {
		equal(t, tx.Transact(annals.Entity{"db/id": "b", "item/code": "B"}), nil)
		id := must(tx.Preview(ctx)).TempIDs["b"]
		equal(t, tx.Transact(annals.Add(id, "item/tags", "own")), nil)
		equal(t, tagged(tx.Database(), "own"), []int64{id})
		equal(t, len(tagged(db, "own")), 0)
		var pulled, entity item
		err := errors.Join(tx.Pull(ctx, "[:item/code]", id, &pulled), tx.Entity(ctx, id, &entity))
		equal(t, pulled.Code+entity.Code, "BB")
		return err
	}))
	equal(t, unmarked(db.ReadToken()), unmarked(report.ReadToken()))
	equal(t, tagged(db, "own"), []int64{report.TempIDs["b"]})
}

func TestSerializableConflictsAreRetriedUntilTheDeadline(t *testing.T) {
	db, attempts := shop(t), 0
	count := func(tx *annals.Tx) (int, error) {
		seen := len(tagged(tx.Database(), "rival"))
		if attempts++; attempts <= 2 {
			onAnotherGoroutine(func() { must(db.Transact(ctx, annals.Entity{"item/tags": "rival"})) })
		}
		return seen, tx.Transact(annals.Entity{"item/tags": "counted"})
	}
	_, _, err := annals.RunTransaction(ctx, db, count, annals.RetryFor(0))
	var e *annals.Error
	if !errors.As(err, &e) || e.Code != annals.TxConflict || e.Kind != annals.KindConflict || e.Details["cause"] == "" {
		t.Fatalf("got %#v, want a conflict with a cause", err)
	}
	seen, _, err := annals.RunTransaction(ctx, db, count)
	equal(t, []any{seen, err, attempts, len(tagged(db, "counted"))}, []any{2, nil, 3, 1})
}

func TestSerializableFailuresCommitNothing(t *testing.T) {
	db := shop(t)
	for want, fail := range map[error]func(*annals.Tx) error{
		io.EOF: func(*annals.Tx) error { return io.EOF },
		annals.KindIncorrect: func(tx *annals.Tx) error {
			tx.Query(ctx, "[:find ?c :where [_ :item/cod ?c]]")
			return nil
		},
	} {
		fails(t, errorOf(db.RunTransaction(ctx, func(tx *annals.Tx) error {
			return errors.Join(tx.Transact(annals.Entity{"item/tags": "lost"}), fail(tx))
		})), want)
	}
	equal(t, len(tagged(db, "lost")), 0)
}

func TestPatchReplacesRetractsAndRequiresItsEntity(t *testing.T) {
	db := shop(t)
	id := tagged(db, "new")[0]
	patch := annals.Patch(id, annals.Entity{"item/tags": []string{"old"}, "item/serial": nil})
	must(db.Transact(ctx, patch))
	var patched item
	equal(t, db.Pull(ctx, "[*]", id, &patched), nil)
	equal(t, patched, item{first.Code, first.Price, nil, first.Made, []string{"old"}})
	must(db.Transact(ctx, annals.RetractEntity(id)))
	fails(t, errorOf(db.Transact(ctx, patch)), annals.EntityNotFound)
}
