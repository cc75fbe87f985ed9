package annals_test

import (
	"database/sql"
	"math/big"
	"testing"
	"time"
	stduuid "uuid"

	"github.com/google/uuid"

	"annals.example/annals"
	"annals.example/annals/annalstest"
)

type node struct {
	Name     string
	Size     *int
	Parent   *node
	Children []node `annals:"node/_parent"`
}

func tree(t *testing.T) *annals.Database {
	db := must(annalstest.Connect(t).CreateDatabase(ctx, "tree"))
	must(db.Transact(ctx,
		annals.Attribute("node/name", annals.TypeString),
		annals.Attribute("node/size", annals.TypeLong),
		annals.Attribute("node/parent", annals.TypeRef)))
	must(db.Transact(ctx,
		annals.Entity{"db/id": "r", "node/name": "root"},
		annals.Entity{"node/name": "leaf", "node/size": 1, "node/parent": "r"}))
	return db
}

func TestNestedPullsFillStructs(t *testing.T) {
	db, size := tree(t), 1
	pull := func(pattern string) *annals.Rows {
		return db.Query(ctx, `[:find (pull ?e `+pattern+`) :where [?e :node/name "root"]]`)
	}
	leaf := node{Name: "leaf", Size: &size, Parent: &node{Name: "root"}}
	equal(t, must(annals.One[node](pull("[:node/name {:node/_parent [* {:node/parent [:node/name]}]}]"))),
		node{Name: "root", Children: []node{leaf}})
	equal(t, must(annals.One[node](pull(`[:node/name {[:node/_parent :as "children"] [:node/name]}]`))),
		node{Name: "root", Children: []node{{Name: "leaf"}}})
	equal(t, must(annals.One[*node](pull("[:node/size]"))), (*node)(nil))
	fails(t, errorOf(annals.One[node](pull("[:node/size]"))), annals.InvalidArgument)
}

func TestAWildcardFindsNoDeletedEntity(t *testing.T) {
	db := tree(t)
	leaf := must(annals.One[int64](db.Query(ctx, "[:find ?e :where [?e :node/size]]")))
	must(db.Transact(ctx, annals.RetractEntity(leaf)))
	var found struct{ ID int64 }
	for _, pattern := range []string{"[*]", "[:db/id * {:node/parent [*]}]", "[{:node/parent [*]} * :db/id]"} {
		equal(t, db.Pull(ctx, pattern, leaf, &found), annals.ErrNoResult)
	}
	equal(t, db.Pull(ctx, "[:db/id {:node/parent [*]}]", leaf, &found), nil)
}

func TestTheEntityIDDoesNotFillAnIDOfAnotherType(t *testing.T) {
	type order struct {
		ID   *string
		Note string
	}
	equal(t, must(annals.Into[order](annals.Entity{"db/id": int64(7), "order/note": "a"})), order{Note: "a"})
}

func TestNilIsANilPointerInAColumnOfAnyType(t *testing.T) {
	db := tree(t)
	echoWithNil(t, db, "a")
	echoWithNil(t, db, int64(1))
	echoWithNil(t, db, 1.5)
	echoWithNil(t, db, true)
	echoWithNil(t, db, annals.Keyword("a/b"))
	echoWithNil(t, db, annals.URI("a:b"))
	echoWithNil(t, db, annals.MustDecimal("1.50"))
	echoWithNil(t, db, *new(big.Int).Lsh(big.NewInt(1), 70))
	echoWithNil(t, db, time.UnixMilli(1).UTC())
	echoWithNil(t, db, uuid.New())
	echoWithNil(t, db, stduuid.New())
	echoWithNil(t, db, []byte{255})
	echoWithNil(t, db, []any{int64(1), nil})

	echo := func(value any) *annals.Rows { return db.Query(ctx, "[:find ?v :in [[?v]]]", [][]any{{value}}) }
	equal(t, must(annals.One[sql.NullString](echo(sql.NullString{}))), sql.NullString{})
	equal(t, must(annals.One[any](echo(nil))), nil)
	fails(t, errorOf(annals.One[string](echo(nil))), annals.InvalidArgument)
}

func echoWithNil[V any](t *testing.T, db *annals.Database, value V) {
	t.Helper()
	type row struct {
		N     int
		Value *V
	}
	got := map[int]*V{}
	for _, r := range must(annals.Collect[row](db.Query(ctx, "[:find ?n ?value :in [[?n ?value]]]", [][]any{{1, value}, {2, (*V)(nil)}}))) {
		got[r.N] = r.Value
	}
	equal(t, got, map[int]*V{1: &value, 2: nil})
}
