package annals_test

import (
	"encoding/hex"
	"math"
	"testing"

	"annals.example/annals"
	"annals.example/annals/annalstest"
)

func TestAVectorIsLittleEndianFloat32(t *testing.T) {
	packed := must(hex.DecodeString("0000803f000020c0cdcccc3d"))
	equal(t, must(annals.Vector([]float32{1, -2.5, 0.1})), packed)
	equal(t, must(annals.Vector([]float64{1, -2.5, 0.1})), packed)
	equal(t, must(annals.Floats(packed)), []float32{1, -2.5, 0.1})
	extremes := must(annals.Vector([]float64{3.4028235e38, math.Copysign(0, -1), 1e-45, 1e-60}))
	equal(t, hex.EncodeToString(extremes), "ffff7f7f000000800100000000000000")
}

func TestInvalidVectorsAreRejected(t *testing.T) {
	for _, values := range [][]float64{nil, {1, math.NaN()}, {math.Inf(-1)}, {3.4028236e38}} {
		fails(t, errorOf(annals.Vector(values)), annals.InvalidArgument)
	}
	for _, data := range [][]byte{nil, {0, 0, 0, 0, 0}, {0, 0, 0xc0, 0x7f}} {
		fails(t, errorOf(annals.Floats(data)), annals.InvalidArgument)
	}
}

func TestVectorsFulltextAndSearchOptionsReachTheServer(t *testing.T) {
	db := must(annalstest.Connect(t).CreateDatabase(ctx, "test"))
	text := annals.Attribute("p/text", annals.TypeString, annals.Fulltext)
	equal(t, db.Declare(ctx, text, annals.Attribute("p/vector", annals.TypeBytes)), nil)
	equal(t, must(annals.One[bool](db.Query(ctx, "[:find ?on :where [:p/text :db/fulltext ?on]]"))), true)
	must(db.Transact(ctx, annals.Entity{"p/vector": must(annals.Vector([]float32{1, -2.5}))}))
	stored := must(annals.One[[]byte](db.Query(ctx, "[:find ?v :where [_ :p/vector ?v]]")))
	equal(t, must(annals.Floats(stored)), []float32{1, -2.5})
	options := map[string]any{"search": "red fo", "limit": 10, "syntax": annals.Keyword("plain")}
	printed := must(annals.One[string](db.Query(ctx, "[:find ?s :in $ ?m :where [(str ?m) ?s]]", options)))
	equal(t, printed, `{:limit 10 :search "red fo" :syntax :plain}`)
}
