package annals

import (
	"math/big"
	"slices"
	"time"

	"github.com/google/uuid"

	"annals.example/annals/internal/pb"
)

// A column holds the decoded values of one column of a chunk.
type column interface {
	len() int
	at(row int) any
	store(row int, pointer any) error
}

// cells is a column of one Go type, which is stored in a variable of that type without allocating.
type cells[V any] []V

func (c cells[V]) len() int       { return len(c) }
func (c cells[V]) at(row int) any { return c[row] }

func (c cells[V]) store(row int, pointer any) error {
	if p, ok := pointer.(*V); ok && p != nil {
		*p = c[row]
		return nil
	}
	if p, ok := pointer.(*any); ok && p != nil {
		*p = c[row]
		return nil
	}
	return store(pointer, c[row])
}

func mapCells[W, V any](wire []W, convert func(W) V) cells[V] {
	out := make(cells[V], len(wire))
	for i, w := range wire {
		out[i] = convert(w)
	}
	return out
}

// A decoder converts responses to Go values. It keeps the first error and returns placeholders after it.
type decoder struct{ err error }

func (d *decoder) require(valid bool) bool {
	if !valid && d.err == nil {
		d.err = newError(KindFault, Internal, "the response is malformed")
	}
	return valid
}

func (d *decoder) unknown() {
	if d.err == nil {
		d.err = newError(KindUnsupported, Unsupported, "the response has a value of an unknown type").
			withHint("upgrade the client library")
	}
}

func (d *decoder) chunk(chunk *pb.Chunk, width int) []column {
	d.require(len(chunk.Columns) == width)
	return mapCells(chunk.Columns, func(wire *pb.Column) column {
		c := d.column(wire)
		d.require(c.len() == int(chunk.RowCount))
		return c
	})
}

func (d *decoder) column(wire *pb.Column) column {
	switch c := wire.GetKind().(type) {
	case *pb.Column_Refs:
		return mapCells(c.Refs.Ids, func(id uint64) int64 { return int64(id) })
	case *pb.Column_Longs:
		return cells[int64](c.Longs.Values)
	case *pb.Column_Instants:
		return mapCells(c.Instants.Millis, instant)
	case *pb.Column_Doubles:
		return cells[float64](c.Doubles.Values)
	case *pb.Column_Floats:
		return cells[float32](c.Floats.Values)
	case *pb.Column_Bools:
		return cells[bool](c.Bools.Values)
	case *pb.Column_Uuids:
		out := make(cells[uuid.UUID], len(c.Uuids)/16)
		for i := range out {
			copy(out[i][:], c.Uuids[16*i:])
		}
		return out
	case *pb.Column_Texts:
		return d.texts(c.Texts.Kind, d.split(c.Texts))
	case *pb.Column_Dictionary:
		entries := d.split(c.Dictionary.Entries)
		return d.texts(c.Dictionary.Entries.GetKind(), mapCells(c.Dictionary.Codes, func(code uint32) string {
			if !d.require(uint64(code) < uint64(len(entries))) {
				return ""
			}
			return entries[code]
		}))
	case *pb.Column_Values:
		return cells[any](d.list(c.Values))
	case *pb.Column_Records:
		return d.records(c.Records)
	}
	d.unknown()
	return cells[any]{}
}

// split copies each text, so that a string the caller keeps does not retain its whole chunk.
func (d *decoder) split(wire *pb.TextColumn) cells[string] {
	rest := wire.GetData()
	return mapCells(wire.GetLengths(), func(length uint32) (text string) {
		if d.require(uint64(length) <= uint64(len(rest))) {
			text, rest = string(rest[:length]), rest[length:]
		}
		return text
	})
}

func (d *decoder) texts(kind pb.TextKind, texts cells[string]) column {
	switch kind {
	case pb.TextKind_TEXT_KIND_STRING:
		return texts
	case pb.TextKind_TEXT_KIND_KEYWORD:
		return mapCells(texts, func(text string) Keyword { return Keyword(text) })
	case pb.TextKind_TEXT_KIND_SYMBOL:
		return mapCells(texts, func(text string) Symbol { return Symbol(text) })
	case pb.TextKind_TEXT_KIND_URI:
		return mapCells(texts, func(text string) URI { return URI(text) })
	case pb.TextKind_TEXT_KIND_BIGINT:
		return mapCells(texts, d.bigInt)
	case pb.TextKind_TEXT_KIND_BIGDEC:
		return mapCells(texts, func(text string) Decimal { return Decimal{text} })
	case pb.TextKind_TEXT_KIND_BYTES:
		return mapCells(texts, func(text string) []byte { return []byte(text) })
	}
	d.unknown()
	return texts
}

func (d *decoder) records(wire *pb.RecordColumn) column {
	out := make(cells[any], wire.RowCount)
	for _, field := range wire.Fields {
		values, next := d.column(field.Values), 0
		for row := range out {
			if row < len(field.Present) && !field.Present[row] || !d.require(next < values.len()) {
				continue
			}
			if out[row] == nil {
				out[row] = make(Entity, len(wire.Fields))
			}
			out[row].(Entity)[field.Key] = values.at(next)
			next++
		}
	}
	return out
}

func (d *decoder) value(wire *pb.Value) any {
	switch v := wire.GetKind().(type) {
	case *pb.Value_NilValue:
		return nil
	case *pb.Value_StringValue:
		return v.StringValue
	case *pb.Value_KeywordValue:
		return Keyword(v.KeywordValue)
	case *pb.Value_SymbolValue:
		return Symbol(v.SymbolValue)
	case *pb.Value_BooleanValue:
		return v.BooleanValue
	case *pb.Value_LongValue:
		return v.LongValue
	case *pb.Value_RefValue:
		return int64(v.RefValue)
	case *pb.Value_BigintValue:
		return d.bigInt(v.BigintValue)
	case *pb.Value_DoubleValue:
		return v.DoubleValue
	case *pb.Value_FloatValue:
		return v.FloatValue
	case *pb.Value_BigdecValue:
		return Decimal{v.BigdecValue}
	case *pb.Value_InstantValue:
		return instant(v.InstantValue)
	case *pb.Value_UuidValue:
		id, err := uuid.FromBytes(v.UuidValue)
		d.require(err == nil)
		return id
	case *pb.Value_UriValue:
		return URI(v.UriValue)
	case *pb.Value_BytesValue:
		return v.BytesValue
	case *pb.Value_CharValue:
		return Char(v.CharValue)
	case *pb.Value_TupleValue:
		return d.list(v.TupleValue)
	case *pb.Value_ListValue:
		return d.list(v.ListValue)
	case *pb.Value_VectorValue:
		return d.list(v.VectorValue)
	case *pb.Value_SetValue:
		return Set(d.list(v.SetValue))
	case *pb.Value_MapValue:
		return d.entries(v.MapValue)
	case *pb.Value_TaggedValue:
		return Tagged{v.TaggedValue.Tag, d.value(v.TaggedValue.Value)}
	case *pb.Value_EdnValue:
		return EDN(v.EdnValue)
	}
	d.unknown()
	return nil
}

func (d *decoder) list(wire *pb.ValueList) []any { return mapCells(wire.Values, d.value) }

func (d *decoder) entries(wire *pb.ValueMap) any {
	if !d.require(len(wire.Keys) == len(wire.Values)) {
		return nil
	}
	if !slices.ContainsFunc(wire.Keys, isNotKeyword) {
		entity := make(Entity, len(wire.Keys))
		for i, key := range wire.Keys {
			entity[key.GetKeywordValue()] = d.value(wire.Values[i])
		}
		if len(entity) == len(wire.Keys) {
			return entity
		}
	}
	pairs := make(Map, len(wire.Keys))
	for i, key := range wire.Keys {
		pairs[i] = [2]any{d.value(key), d.value(wire.Values[i])}
	}
	return pairs
}

func isNotKeyword(wire *pb.Value) bool {
	_, isKeyword := wire.GetKind().(*pb.Value_KeywordValue)
	return !isKeyword
}

func (d *decoder) bigInt(text string) *big.Int {
	n, ok := new(big.Int).SetString(text, 10)
	d.require(ok)
	return n
}

func instant(millis int64) time.Time { return time.UnixMilli(millis).UTC() }
