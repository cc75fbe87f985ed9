// Writes and fills the structs that are generated for shop.edn, and compiles those of the other schemas.
package typed

import (
	"math/big"
	"reflect"
	"testing"
	"time"
	"uuid"

	"annals.example/annals"
	"annals.example/annals/annalstest"

	_ "typed/empty"
	_ "typed/odd"
	"typed/shop"
)

func TestGeneratedStructs(t *testing.T) {
	server := annalstest.NewServer(t, nil)
	server.ApplySchema("shop", "shop.edn")
	db, ctx := server.Connect().Database("shop"), t.Context()
	check := func(_ any, err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	equal := func(got, expected any) {
		if t.Helper(); !reflect.DeepEqual(got, expected) {
			t.Errorf("got %+v, expected %+v", got, expected)
		}
	}

	values := shop.IsEntity{
		Bigint: new(big.Int).Lsh(big.NewInt(1), 70), Boolean: new(false), Bytes: []byte{1}, Double: new(0.0),
		Float: new(float32(0.5)), Instant: new(time.UnixMilli(1).UTC()), Symbol: new(annals.Symbol("a")),
		URI: new(annals.URI("a:b")), UUID: new(uuid.New()),
	}
	ann := shop.UserEntity{
		Email: new("ann"), Tags: []annals.Keyword{"a/b"}, Place: []any{1.5, "here"}, Friends: []annals.Entity{{"user/email": "bob"}},
	}
	line := shop.LineEntity{Code: new("A"), Price: new(annals.MustDecimal("9.50"))}
	check(db.Transact(ctx, values, shop.OrderEntity{
		Number: new(int64(7)), Status: new(shop.OrderStatusPaid), User: &ann, Lines: []shop.LineEntity{line},
	}))

	found, err := annals.One[shop.IsEntity](db.Query(ctx, "[:find (pull ?e [*]) :where [?e :is/uuid]]"))
	check(nil, err)
	values.DBID = found.DBID
	equal(found, values)

	var order, entity shop.OrderEntity
	seven := annals.Lookup{Attribute: "order/number", Value: 7}
	check(nil, db.Pull(ctx, "[* {:order/status [:db/ident] :order/user [* {:user/friends [*] :order/_user [:order/number]}]}]", seven, &order))
	equal([]any{*order.Status, order.Lines[0].Price, order.User.Tags, order.User.Place, order.User.Age, *order.User.OrderByUser[0].Number},
		[]any{shop.OrderStatusPaid, line.Price, ann.Tags, ann.Place, (*int64)(nil), int64(7)})
	bob, err := annals.Into[shop.UserEntity](order.User.Friends[0])
	check(nil, err)
	equal(*bob.Email, "bob")

	// The composites and the reverse reference are not written back.
	order.Status, order.Lines[0].Code = new(shop.OrderStatusOpen), new("B")
	check(db.Transact(ctx, order))
	check(nil, db.Entity(ctx, seven, &entity))
	equal([]any{*entity.Status, entity.Lines[0].Key[0], entity.User.DBID}, []any{shop.OrderStatusOpen, "B", order.User.DBID})
}
