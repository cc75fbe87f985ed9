package annals_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"strings"
	"testing"

	"annals.example/annals"
	"annals.example/annals/annalstest"
)

func onAnotherGoroutine(work func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		work()
	}()
	<-done
}

// countWarnings returns a function that counts the warnings about commits since this call.
func countWarnings(t *testing.T) func() int {
	output, previous := &bytes.Buffer{}, log.Writer()
	log.SetOutput(output)
	t.Cleanup(func() { log.SetOutput(previous) })
	return func() int { return strings.Count(output.String(), "each retry repeats it") }
}

func TestSerializableConflictWithAnOwnCommitEndsTheRetries(t *testing.T) {
	db, own, warnings := shop(t), annals.Entity{"item/tags": "own"}, countWarnings(t)
	session := db.Live(ctx)
	defer session.Close()
	for _, commit := range []func(*annals.Tx){
		func(*annals.Tx) { must(db.Transact(context.Background(), own)) },
		func(*annals.Tx) { must(session.Transact(ctx, own)) },
		func(*annals.Tx) { equal(t, db.Declare(ctx, annals.Attribute("item/new", annals.TypeLong)), nil) },
		func(tx *annals.Tx) { onAnotherGoroutine(func() { must(db.Transact(tx.Context(), own)) }) },
	} {
		runs := 0
		_, err := db.RunTransaction(ctx, func(tx *annals.Tx) error {
			runs++
			tagged(tx.Database(), "own")
			commit(tx)
			return tx.Transact(annals.Entity{"item/tags": "outer"})
		})
		fails(t, err, annals.NestedCommit)
		equal(t, runs, 1)
	}
	equal(t, []int{len(tagged(db, "own")), len(tagged(db, "outer")), warnings()}, []int{3, 0, 0})
}

func TestSerializableHarmlessCommitGetsOneWarningAndALaterOneNone(t *testing.T) {
	db, warnings := shop(t), countWarnings(t)
	must(db.RunTransaction(ctx, func(tx *annals.Tx) error {
		if len(tagged(tx.Database(), "rival")) == 0 {
			onAnotherGoroutine(func() { must(db.Transact(ctx, annals.Entity{"item/tags": "rival"})) })
		}
		must(db.Transact(ctx, annals.Entity{"db/doc": "log"}))
		return tx.Transact(annals.Entity{"item/tags": "outer"})
	}))
	equal(t, []int{len(must(annals.Collect[int64](db.Query(ctx, `[:find ?e :where [?e :db/doc "log"]]`)))), warnings()}, []int{2, 1})
	ended, _, _ := annals.RunTransaction(ctx, db, func(tx *annals.Tx) (context.Context, error) { return tx.Context(), nil })
	must(db.Transact(ended))
	equal(t, warnings(), 1)
}

func TestSerializableAbortedPreviewAdvancesTheSessionToItsSnapshot(t *testing.T) {
	profile := annals.WithProfileFile(annalstest.Start(t))
	writer, reader := must(annals.Connect(ctx, profile)), must(annals.Connect(ctx, profile))
	defer writer.Close()
	defer reader.Close()
	committed := must(must(writer.CreateDatabase(ctx, "shop")).Transact(ctx))
	_, err := reader.Database("shop").RunTransaction(ctx, func(tx *annals.Tx) error {
		return errors.Join(tx.Transact(annals.Entity{"db/doc": "aborted"}), errorOf(tx.Preview(ctx)), io.EOF)
	})
	fails(t, err, io.EOF)
	equal(t, unmarked(reader.Database("shop").ReadToken()), unmarked(committed.ReadToken()))
}

func TestAReferenceDeclaresItsTarget(t *testing.T) {
	db, item := shop(t), annals.Lookup{Attribute: "item/code", Value: first.Code}
	equal(t, db.Declare(ctx,
		annals.Attribute("order/item", annals.TypeRef, annals.Target("item/code"), annals.OnDeleteReject),
		annals.Attribute("review/item", annals.TypeRef, annals.Target("item/code"), annals.OnDeleteCascade)), nil)
	ids := must(db.Transact(ctx, annals.Entity{"db/id": "order", "order/item": item},
		annals.Entity{"review/item": item, "item/tags": "review"})).TempIDs
	fails(t, errorOf(db.Transact(ctx, annals.RetractEntity(item))), annals.EntityReferenced)
	must(db.Transact(ctx, annals.RetractEntity(item), annals.RetractEntity(ids["order"])))
	equal(t, len(tagged(db, "review")), 0)
}
