package annals_test

import (
	"testing"

	"annals.example/annals"
	"annals.example/annals/annalstest"
)

func TestDeclareKeepsARename(t *testing.T) {
	db := must(annalstest.Connect(t).CreateDatabase(ctx, "test"))
	schema := []annals.Entity{
		annals.Attribute("p/key", annals.TypeTuple, annals.UniqueIdentity, annals.Entity{"db/tupleAttrs": []string{"p/name", "p/n"}}),
		annals.Attribute("p/name", annals.TypeString),
		annals.Attribute("p/n", annals.TypeLong),
	}
	equal(t, db.Declare(ctx, schema...), nil)
	must(db.Transact(ctx, annals.Entity{"p/name": "Ann", "p/n": 1}))
	must(db.Transact(ctx, annals.Add(annals.Keyword("p/name"), "db/ident", annals.Keyword("p/full-name"))))

	equal(t, db.Declare(ctx, schema...), nil)
	equal(t, must(annals.One[string](db.Query(ctx, "[:find ?name :where [?p :p/name ?name] [?p :p/key]]"))), "Ann")
	fails(t, db.Declare(ctx, annals.Attribute("p/name", annals.TypeLong)), annals.InvalidAlterAttribute)
}
