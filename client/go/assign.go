package annals

import (
	"encoding"
	"fmt"
	"iter"
	"maps"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unicode"
)

const (
	idKey    = "db/id"
	identKey = "db/ident"
)

// Into returns a pulled entity as a struct, as [Database.Pull] would fill it.
func Into[T any](entity Entity) (filled T, err error) {
	if entity == nil {
		return filled, ErrNoResult
	}
	if err = store(&filled, entity); err != nil {
		return filled, invalid("%w", err)
	}
	return filled, nil
}

// store assigns a decoded value to the variable that pointer refers to.
func store(pointer, value any) error {
	p := reflect.ValueOf(pointer)
	if p.Kind() != reflect.Pointer || p.IsNil() {
		return fmt.Errorf("the destination must be a non-nil pointer, not %T", pointer)
	}
	return assign(p.Elem(), value)
}

// assign converts a decoded value to the type of its destination. It fails rather than lose information.
func assign(to reflect.Value, value any) error {
	from := reflect.ValueOf(value)
	n, isInteger := value.(int64)
	if large, ok := value.(*big.Int); ok && large.IsInt64() {
		n, isInteger = large.Int64(), true
	}
	entity, isEntity := asEntity(value)
	switch kind := to.Kind(); {
	case value == nil && (nilable(to) || isNullable(to.Type())):
		to.SetZero()
	case value == nil:
		return fmt.Errorf("cannot store nil in %s; use a pointer", to.Type())
	case from.Type().AssignableTo(to.Type()):
		to.Set(from)
	case kind == reflect.Pointer:
		to.Set(reflect.New(to.Type().Elem()))
		return assign(to.Elem(), value)
	case isNullable(to.Type()):
		to.Field(1).SetBool(true)
		return assign(to.Field(0), value)
	case isInteger && to.CanInt() && !to.OverflowInt(n):
		to.SetInt(n)
	case isInteger && to.CanUint() && n >= 0 && !to.OverflowUint(uint64(n)):
		to.SetUint(uint64(n))
	case from.CanFloat() && kind == reflect.Float64:
		to.SetFloat(from.Float())
	case from.Kind() == kind && from.CanConvert(to.Type()) && kind != reflect.Int64:
		to.Set(from.Convert(to.Type()))
	case isEntity && kind == reflect.Struct && len(fieldsOf(to.Type())) > 0:
		return assignStruct(to, entity)
	case isEntity && kind == reflect.Map && to.Type().Key().Kind() == reflect.String:
		return assignMap(to, entity)
	case isEntity:
		return assignReference(to, entity)
	case from.Kind() == reflect.Slice && (kind == reflect.Slice || kind == reflect.Array && to.Len() == from.Len()):
		return assignElements(to, from)
	default:
		return assignText(to, value)
	}
	return nil
}

// asEntity also accepts the result of a pull that renames a key to a string, as in [:user/name :as "name"].
func asEntity(value any) (Entity, bool) {
	pairs, isMap := value.(Map)
	if !isMap {
		entity, isEntity := value.(Entity)
		return entity, isEntity
	}
	entity := make(Entity, len(pairs))
	for _, pair := range pairs {
		switch key := pair[0].(type) {
		case Keyword:
			entity[string(key)] = pair[1]
		case string:
			entity[key] = pair[1]
		}
	}
	return entity, len(entity) == len(pairs)
}

// assignReference stores the id of a reference in an integer, and its ident in an enum.
func assignReference(to reflect.Value, entity Entity) error {
	_, parsesText := to.Addr().Interface().(encoding.TextUnmarshaler)
	switch isEnum := parsesText || to.Kind() == reflect.String; {
	case isEnum && entity[identKey] != nil:
		return assign(to, entity[identKey])
	case isEnum:
		return fmt.Errorf("cannot store a reference in %s; pull its :db/ident", to.Type())
	case isBare(entity) && (to.CanInt() || to.CanUint()):
		return assign(to, entity[idKey])
	}
	return fmt.Errorf("cannot store an entity in %s", to.Type())
}

// isBare recognizes a reference that was pulled without a subpattern, and an id without facts.
func isBare(entity Entity) bool { return len(entity) == 1 && entity[idKey] != nil }

// assignText serves destinations that parse text, such as the decimal types of other packages.
func assignText(to reflect.Value, value any) error {
	if parser, ok := to.Addr().Interface().(encoding.TextUnmarshaler); ok {
		switch value.(type) {
		case string, Keyword, URI, int64, *big.Int, Decimal:
			return parser.UnmarshalText(fmt.Append(nil, value))
		}
	}
	return fmt.Errorf("cannot store %T %.40s in %s", value, fmt.Sprint(value), to.Type())
}

func assignElements(to, from reflect.Value) error {
	if to.Kind() == reflect.Slice {
		to.Set(reflect.MakeSlice(to.Type(), from.Len(), from.Len()))
	}
	for i := range from.Len() {
		if err := assign(to.Index(i), from.Index(i).Interface()); err != nil {
			return fmt.Errorf("element %d: %w", i, err)
		}
	}
	return nil
}

func assignMap(to reflect.Value, entity Entity) error {
	to.Set(reflect.MakeMapWithSize(to.Type(), len(entity)))
	for key, value := range entity {
		element := reflect.New(to.Type().Elem()).Elem()
		if err := assign(element, value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		to.SetMapIndex(reflect.ValueOf(key).Convert(to.Type().Key()), element)
	}
	return nil
}

// assignStruct ignores keys without a field, as a pull of [*] may return any. That does not include reverse references.
func assignStruct(to reflect.Value, entity Entity) error {
	fields := fieldsOf(to.Type())
	filledBy := make([]string, len(fields))
	for _, f := range fields {
		to.FieldByIndex(f.index).SetZero()
	}
	for key, value := range entity {
		at := findField(fields, key, maps.Keys(entity))
		switch {
		case at < 0 && isReverse(key):
			return fmt.Errorf("%s has no field for the reverse reference %s; add a tag", to.Type(), key)
		case at < 0 && isBare(entity):
			return fmt.Errorf("%s has no field for an entity that has only db/id; pull it with a subpattern", to.Type())
		case at < 0:
			continue
		}
		if filledBy[at] != "" {
			return fmt.Errorf("%s and %s match the same field of %s; add a tag", filledBy[at], key, to.Type())
		}
		filledBy[at] = key
		if err := assign(to.FieldByIndex(fields[at].index), value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

func nilable(v reflect.Value) bool {
	kind := v.Kind()
	return kind == reflect.Pointer || kind == reflect.Interface || kind == reflect.Map || kind == reflect.Slice
}

// A field is an exported field of a struct, or of a struct embedded in it.
type field struct {
	index     []int
	tag       string
	name      string // simplified
	omitEmpty bool
	readOnly  bool
	mayHoldID bool
}

var fieldCache sync.Map // reflect.Type to []field

func fieldsOf(t reflect.Type) []field {
	if cached, ok := fieldCache.Load(t); ok {
		return cached.([]field)
	}
	var fields []field
	for i := range t.NumField() {
		f := t.Field(i)
		tag, options, _ := strings.Cut(f.Tag.Get("annals"), ",")
		switch {
		case tag == "" && f.Anonymous && f.Type.Kind() == reflect.Struct:
			for _, inner := range fieldsOf(f.Type) {
				inner.index = append([]int{i}, inner.index...)
				fields = append(fields, inner)
			}
		case tag != "-" && f.IsExported():
			fields = append(fields, field{f.Index, tag, simplify(f.Name), options == "omitempty", options == "readonly", mayHoldID(f.Type)})
		}
	}
	fieldCache.Store(t, fields)
	return fields
}

func mayHoldID(t reflect.Type) bool {
	switch {
	case t.Kind() == reflect.Pointer:
		return mayHoldID(t.Elem())
	case isNullable(t):
		return mayHoldID(t.Field(0).Type)
	}
	return t.Kind() != reflect.String && t.Kind() != reflect.Array
}

// findField returns the position of the field for one of the attributes or columns in keys, or -1. A field that is
// tagged with one attribute never receives another, but does receive a column such as ?code that matches its name.
func findField(fields []field, key string, keys iter.Seq[string]) int {
	if at := slices.IndexFunc(fields, func(f field) bool { return f.tag == key }); at >= 0 || isReverse(key) {
		return at
	}
	if key == idKey {
		return findIDField(fields, keys)
	}
	name, qualified := simplify(key), strings.Contains(key, "/")
	return slices.IndexFunc(fields, func(f field) bool { return f.name == name && (f.tag == "" || !qualified) })
}

// findIDField returns the field DBID, or else ID unless that is for an attribute such as order/id.
func findIDField(fields []field, keys iter.Seq[string]) int {
	if at := slices.IndexFunc(fields, func(f field) bool { return f.name == "dbid" && f.tag == "" }); at >= 0 {
		return at
	}
	at := slices.IndexFunc(fields, func(f field) bool { return f.name == "id" && f.tag == "" && f.mayHoldID })
	for key := range keys {
		if at >= 0 && key != idKey && findField(fields, key, keys) == at {
			return -1
		}
	}
	return at
}

func isReverse(key string) bool { return strings.HasPrefix(key[strings.IndexByte(key, '/')+1:], "_") }

// simplify removes the namespace, case and punctuation.
func simplify(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name[strings.IndexByte(name, '/')+1:])
}
