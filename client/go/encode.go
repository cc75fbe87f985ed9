package annals

import (
	"bytes"
	"math"
	"math/big"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"annals.example/annals/internal/pb"
)

// maxDepth is how deeply the contract nests values. It also stops cyclic ones.
const maxDepth = 32

const (
	keywordField    = 2 // the number of Value.keyword_value
	typicalKeyBytes = 24
)

// encode converts a Go value for a request.
func encode(value any, depth int) (*pb.Value, error) {
	if depth > maxDepth {
		return nil, invalid("a value is nested more than %d levels deep", maxDepth)
	}
	switch v := value.(type) {
	case nil:
		return &pb.Value{Kind: &pb.Value_NilValue{NilValue: true}}, nil
	case Keyword:
		return &pb.Value{Kind: &pb.Value_KeywordValue{KeywordValue: string(v)}}, nil
	case Symbol:
		return &pb.Value{Kind: &pb.Value_SymbolValue{SymbolValue: string(v)}}, nil
	case URI:
		return &pb.Value{Kind: &pb.Value_UriValue{UriValue: string(v)}}, nil
	case url.URL:
		return &pb.Value{Kind: &pb.Value_UriValue{UriValue: v.String()}}, nil
	case EDN:
		return &pb.Value{Kind: &pb.Value_EdnValue{EdnValue: string(v)}}, nil
	case Char:
		return &pb.Value{Kind: &pb.Value_CharValue{CharValue: uint32(v)}}, nil
	case big.Int:
		return &pb.Value{Kind: &pb.Value_BigintValue{BigintValue: v.String()}}, nil
	case Decimal:
		return &pb.Value{Kind: &pb.Value_BigdecValue{BigdecValue: v.String()}}, nil
	case time.Time:
		return &pb.Value{Kind: &pb.Value_InstantValue{InstantValue: v.UnixMilli()}}, nil
	case uuid.UUID:
		return &pb.Value{Kind: &pb.Value_UuidValue{UuidValue: v[:]}}, nil
	case Lookup:
		return encodeVector([]any{Keyword(v.Attribute), v.Value}, depth)
	case Datom:
		return encodeVector([]any{v.E, v.A, v.V, v.Tx, v.Added}, depth)
	case []any:
		return encodeVector(v, depth)
	case Entity:
		return encodeMap(entityEntries(v), depth)
	case Map:
		return encodeMap(v, depth)
	case Set:
		list, err := encodeList(v, depth)
		return &pb.Value{Kind: &pb.Value_SetValue{SetValue: list}}, err
	case Tagged:
		inner, err := encode(v.Value, depth+1)
		return &pb.Value{Kind: &pb.Value_TaggedValue{TaggedValue: &pb.TaggedValue{Tag: v.Tag, Value: inner}}}, err
	default:
		return encodeKind(reflect.ValueOf(value), depth)
	}
}

// encodeKind converts a value by its underlying type.
func encodeKind(v reflect.Value, depth int) (*pb.Value, error) {
	switch kind := v.Kind(); {
	case kind == reflect.String && !utf8.ValidString(v.String()):
		return nil, invalid("a string is not valid UTF-8").withHint("pass binary data as []byte")
	case kind == reflect.String:
		return &pb.Value{Kind: &pb.Value_StringValue{StringValue: v.String()}}, nil
	case kind == reflect.Bool:
		return &pb.Value{Kind: &pb.Value_BooleanValue{BooleanValue: v.Bool()}}, nil
	case v.CanInt():
		return &pb.Value{Kind: &pb.Value_LongValue{LongValue: v.Int()}}, nil
	case v.CanUint() && v.Uint() > math.MaxInt64:
		return encode(new(big.Int).SetUint64(v.Uint()), depth)
	case v.CanUint():
		return encode(int64(v.Uint()), depth)
	case kind == reflect.Float32:
		return &pb.Value{Kind: &pb.Value_FloatValue{FloatValue: float32(v.Float())}}, nil
	case kind == reflect.Float64:
		return &pb.Value{Kind: &pb.Value_DoubleValue{DoubleValue: v.Float()}}, nil
	case kind == reflect.Pointer && v.IsNil():
		return encode(nil, depth)
	case kind == reflect.Pointer:
		return encode(v.Elem().Interface(), depth+1)
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return &pb.Value{Kind: &pb.Value_BytesValue{BytesValue: bytes.Clone(v.Bytes())}}, nil
	case kind == reflect.Slice, kind == reflect.Array && v.Type().Elem().Kind() != reflect.Uint8:
		return encodeVector(elements(v), depth)
	case kind == reflect.Map:
		return encodeMap(mapEntries(v), depth)
	case kind == reflect.Struct && slices.ContainsFunc(fieldsOf(v.Type()), func(f field) bool { return f.tag != "" }):
		return encodeMap(structEntries(v), depth)
	}
	adapted, err := adapt(v)
	if err != nil {
		return nil, err
	}
	return encode(adapted, depth+1)
}

func encodeVector(values []any, depth int) (*pb.Value, error) {
	list, err := encodeList(values, depth)
	return &pb.Value{Kind: &pb.Value_VectorValue{VectorValue: list}}, err
}

func encodeList(values []any, depth int) (list *pb.ValueList, err error) {
	list = &pb.ValueList{Values: make([]*pb.Value, len(values))}
	for i, value := range values {
		if list.Values[i], err = encode(value, depth+1); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// encodeMap sorts the entries by their encoded keys, because a transaction that is repeated under its id must have the
// same bytes.
func encodeMap(entries Map, depth int) (_ *pb.Value, err error) {
	type entry struct {
		order      []byte
		key, value *pb.Value
	}
	encoded, keys := make([]entry, len(entries)), make([]byte, 0, typicalKeyBytes*len(entries))
	for i, pair := range entries {
		e, start := &encoded[i], len(keys)
		if e.key, err = encode(pair[0], depth+1); err != nil {
			return nil, err
		}
		if e.value, err = encode(pair[1], depth+1); err != nil {
			return nil, err
		}
		if keys, err = appendEncoded(keys, e.key); err != nil {
			return nil, invalid("invalid map key: %w", err)
		}
		e.order = keys[start:]
	}
	slices.SortFunc(encoded, func(a, b entry) int { return bytes.Compare(a.order, b.order) })
	out := &pb.ValueMap{Keys: make([]*pb.Value, len(encoded)), Values: make([]*pb.Value, len(encoded))}
	for i, e := range encoded {
		out.Keys[i], out.Values[i] = e.key, e.value
	}
	return &pb.Value{Kind: &pb.Value_MapValue{MapValue: out}}, nil
}

// appendEncoded appends the result of proto.Marshal. It encodes a keyword without reflection.
func appendEncoded(buffer []byte, value *pb.Value) ([]byte, error) {
	if name := value.GetKeywordValue(); name != "" && utf8.ValidString(name) {
		return protowire.AppendString(protowire.AppendTag(buffer, keywordField, protowire.BytesType), name), nil
	}
	return proto.MarshalOptions{}.MarshalAppend(buffer, value)
}

func elements(v reflect.Value) []any {
	values := make([]any, v.Len())
	for i := range values {
		values[i] = v.Index(i).Interface()
	}
	return values
}

func entityEntries(entity Entity) Map {
	entries := make(Map, 0, len(entity))
	for name, value := range entity {
		entries = append(entries, [2]any{Keyword(name), value})
	}
	return entries
}

func mapEntries(v reflect.Value) Map {
	entries := make(Map, 0, v.Len())
	for next := v.MapRange(); next.Next(); {
		key := next.Key().Interface()
		if name, ok := key.(string); ok {
			key = Keyword(name)
		}
		entries = append(entries, [2]any{key, next.Value().Interface()})
	}
	return entries
}

func structEntries(v reflect.Value) Map {
	fields := fieldsOf(v.Type())
	entries := make(Map, 0, len(fields))
	for _, f := range fields {
		value := v.FieldByIndex(f.index)
		unset := isNull(value) || value.IsZero() && (f.omitEmpty || nilable(value) || f.tag == "db/id")
		if f.tag != "" && !f.readOnly && !unset {
			entries = append(entries, [2]any{Keyword(f.tag), value.Interface()})
		}
	}
	return entries
}

// encodeTransaction accepts forms, one slice of forms, or one EDN text.
func encodeTransaction(forms []any) (*pb.TransactionData, error) {
	list, err := encodeList(forms, -1)
	if err != nil {
		return nil, err
	}
	if len(forms) == 1 {
		if text, ok := forms[0].(EDN); ok {
			return &pb.TransactionData{Data: &pb.TransactionData_Edn{Edn: string(text)}}, nil
		}
		inner := list.Values[0].GetVectorValue()
		if inner != nil && (len(inner.Values) == 0 || inner.Values[0].GetMapValue() != nil || inner.Values[0].GetVectorValue() != nil) {
			list = inner
		}
	}
	return &pb.TransactionData{Data: &pb.TransactionData_Forms{Forms: list}}, nil
}

func encodeEntity(entity any) (*pb.EntityRef, error) {
	value, err := encode(idOf(entity), 0)
	if err != nil {
		return nil, err
	}
	switch v := value.Kind.(type) {
	case *pb.Value_LongValue:
		if v.LongValue >= 0 {
			return &pb.EntityRef{Ref: &pb.EntityRef_Id{Id: uint64(v.LongValue)}}, nil
		}
	case *pb.Value_StringValue:
		if id, err := strconv.ParseUint(v.StringValue, 10, 63); err == nil {
			return &pb.EntityRef{Ref: &pb.EntityRef_Id{Id: id}}, nil
		}
	case *pb.Value_KeywordValue:
		return &pb.EntityRef{Ref: &pb.EntityRef_Ident{Ident: v.KeywordValue}}, nil
	case *pb.Value_EdnValue:
		return &pb.EntityRef{Ref: &pb.EntityRef_Edn{Edn: v.EdnValue}}, nil
	case *pb.Value_VectorValue:
		if pair := v.VectorValue.Values; len(pair) == 2 && pair[0].GetKeywordValue() != "" {
			lookup := &pb.LookupRef{Attribute: pair[0].GetKeywordValue(), Value: pair[1]}
			return &pb.EntityRef{Ref: &pb.EntityRef_Lookup{Lookup: lookup}}, nil
		}
	}
	return nil, newError(KindIncorrect, NotAnEntity, "%#v does not identify an entity", entity).
		withHint("pass an id, an annals.Keyword or an annals.Lookup")
}
