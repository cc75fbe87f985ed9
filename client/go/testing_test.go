package annals_test

import (
	"errors"
	"strings"
	"testing"

	"annals.example/annals"
	"annals.example/annals/annalstest"
)

func TestAServerHasItsSchemaSettingsAndKeys(t *testing.T) {
	t.Setenv("ANNALS_ACCESS_KEY", "for-another-server")
	server := annalstest.NewServer(t, annalstest.Settings{"limits.string_bytes": 1000})
	for range 2 {
		server.ApplySchema("docs", "../../tests/clients/testing/schema.edn")
	}
	add := func(db *annals.Database, tenant int, title string) error {
		return errorOf(db.Transact(ctx, []any{annals.Keyword("doc/add"), tenant, title}))
	}
	admin := server.Connect().Database("docs")
	equal(t, errors.Join(add(admin, 1, "Ours"), add(admin, 2, "Theirs")), nil)
	fails(t, add(admin, 1, strings.Repeat("x", 1001)), annals.ValueOutOfRange)

	key := server.CreateKey(annalstest.Key{
		Name: "acme", Database: "docs", Claims: map[string]any{"tenant": 1, "title": "New"}, Functions: []string{"doc/add"},
		ReadPolicy: "(doc/of-tenant? ?e ?claim/tenant)", WritePolicy: "(doc/titled? ?e ?claim/title)",
	})
	docs := server.Connect(annals.WithAccessKey(key)).Database("docs")
	equal(t, add(docs, 1, "New"), nil)
	fails(t, add(docs, 1, "Other"), annals.PolicyDenied)
	equal(t, must(annals.Collect[string](docs.Query(ctx, "[:find [?t ...] :where [_ :doc/title ?t]]"))), []string{"New", "Ours"})
}
