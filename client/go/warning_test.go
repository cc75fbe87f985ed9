package annals_test

import (
	"errors"
	"log"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"annals.example/annals"
	"annals.example/annals/annalstest"
)

const (
	mistypedQuery  = "[:find ?n\n :where [?e :p/name ?n] [?e :p/born ?b] [(< ?b \"2020-01-01\")]]"
	truncatedQuery = "[:find (pull ?e [:p/tags]) :where [?e :p/name]]"
	namesQuery     = "[:find [?n ...] :where [_ :p/name ?n]]"
)

// people returns a database with one person, and what is logged during the test.
func people(t *testing.T, options ...annals.Option) (db *annals.Database, ann int64, logged *strings.Builder) {
	db, logged = must(annalstest.Connect(t, options...).CreateDatabase(ctx, "test")), &strings.Builder{}
	equal(t, db.Declare(ctx, annals.Attribute("p/name", annals.TypeString), annals.Attribute("p/born", annals.TypeInstant),
		annals.Attribute("p/tags", annals.TypeLong, annals.Many)), nil)
	tags := make([]int, 1001)
	for i := range tags {
		tags[i] = i
	}
	report := must(db.Transact(ctx, annals.Entity{"db/id": "ann", "p/name": "Ann", "p/born": time.UnixMilli(0), "p/tags": tags}))
	log.SetOutput(logged)
	t.Cleanup(func() { log.SetOutput(os.Stderr) })
	return db, report.TempIDs["ann"], logged
}

func codesOf(warnings []annals.Warning) string {
	var codes []string
	for _, w := range warnings {
		codes = append(codes, string(w.Code))
	}
	return strings.Join(codes, " ")
}

func failsStrictly(t *testing.T, err error, code string) {
	t.Helper()
	var e *annals.Error
	if !errors.As(err, &e) {
		t.Fatalf("got %v, want an error for %s", err, code)
	}
	equal(t, []any{e.Code, e.Kind, e.Details["warning"]}, []any{annals.StrictWarning, annals.KindIncorrect, code})
}

func TestAWarningIsLoggedOnceAndIsInEachResult(t *testing.T) {
	db, _, logged := people(t)
	for range 3 {
		rows := db.Query(ctx, mistypedQuery)
		equal(t, must(annals.Collect[string](rows)), []string{"Ann"})
		equal(t, codesOf(rows.Warnings()), "INCOMPARABLE_TYPES")
		equal(t, strings.Contains(rows.Warnings()[0].Where(), "^"), true)
	}
	sub := db.Subscribe(ctx, mistypedQuery)
	defer sub.Close()
	must(sub.Next(ctx))
	equal(t, codesOf(sub.Warnings()), "INCOMPARABLE_TYPES")
	equal(t, strings.Count(logged.String(), "\n"), 1)
	for _, part := range []string{"WARN", "code=INCOMPARABLE_TYPES", "position=query:2:", "hint=", "[:find ?n :where", "docs/pitfalls.md"} {
		if !strings.Contains(logged.String(), part) {
			t.Errorf("%q is not in %q", part, logged)
		}
	}
}

func TestAWarningHandlerGetsEveryOccurrenceExceptIgnoredCodes(t *testing.T) {
	var seen []annals.Warning
	db, ann, logged := people(t, annals.WithIgnoredWarnings("INCOMPARABLE_TYPES"),
		annals.WithWarningHandler(func(w annals.Warning) { seen = append(seen, w) }))
	equal(t, db.Pull(ctx, "[:p/tags]", ann, &annals.Entity{}), nil)
	equal(t, db.Pull(ctx, "[:p/tags]", ann, &annals.Entity{}), nil)
	must(db.RunTransaction(ctx, func(tx *annals.Tx) error { return tx.Query(ctx, truncatedQuery).Err() }))
	rows := db.Query(ctx, mistypedQuery)
	must(annals.Collect[string](rows))
	equal(t, []string{codesOf(seen), codesOf(rows.Warnings()), logged.String()}, []string{"PULL_TRUNCATED PULL_TRUNCATED PULL_TRUNCATED", "", ""})
}

func TestStrictWarningsFailReadsButNoCommit(t *testing.T) {
	db, ann, logged := people(t, annals.WithStrictWarnings())
	failsStrictly(t, errorOf(annals.One[string](db.Query(ctx, mistypedQuery))), "INCOMPARABLE_TYPES")
	failsStrictly(t, errorOf(annals.One[annals.Entity](db.Query(ctx, truncatedQuery))), "PULL_TRUNCATED")
	failsStrictly(t, db.Pull(ctx, "[:p/nmae]", ann, &annals.Entity{}), "UNKNOWN_ATTRIBUTE")
	failsStrictly(t, errorOf(db.RunTransaction(ctx, func(tx *annals.Tx) error {
		_ = tx.Transact(annals.Entity{"p/name": "Aborted"})
		equal(t, tx.Query(ctx, truncatedQuery).Next(), false)
		return nil
	})), "PULL_TRUNCATED")

	session := db.Live(ctx)
	defer session.Close()
	wrong, right := session.Subscribe(mistypedQuery), session.Subscribe(namesQuery)
	failsStrictly(t, errorOf(wrong.Next(ctx)), "INCOMPARABLE_TYPES")
	must(session.Transact(ctx, annals.Entity{"p/name": "Bob"}))
	equal(t, must(annals.Collect[string](must(right.Next(ctx)).Rows())), []string{"Ann", "Bob"})

	must(db.Transact(ctx, annals.Entity{"db/ident": annals.Keyword("p/count-tags"),
		"db/fn": `{:params [?e] :where [[(pull $ [:p/tags] ?e) ?p]] :tx [[:db/add ?e :db/doc "counted"]]}`}))
	call := []any{annals.Keyword("p/count-tags"), ann}
	_, _, err := db.Speculate(ctx, call)
	failsStrictly(t, err, "PULL_TRUNCATED")
	equal(t, codesOf(must(db.Transact(ctx, call)).Warnings), "PULL_TRUNCATED")
	equal(t, codesOf(must(session.Transact(ctx, call)).Warnings), "PULL_TRUNCATED")
	for report, err := range db.Pipeline(ctx, slices.Values([][]any{{call}})) {
		equal(t, codesOf(must(report, err).Warnings), "PULL_TRUNCATED")
	}
	equal(t, strings.Count(logged.String(), "code=PULL_TRUNCATED"), 1)
}
