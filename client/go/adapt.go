package annals

import (
	"database/sql/driver"
	"encoding"
	"math/big"
	"net/url"
	"reflect"
	"time"

	"github.com/google/uuid"
)

// baseTypes are the supported types whose kind does not identify them.
var baseTypes = []reflect.Type{
	reflect.TypeFor[time.Time](), reflect.TypeFor[uuid.UUID](), reflect.TypeFor[Decimal](),
	reflect.TypeFor[big.Int](), reflect.TypeFor[url.URL](),
}

// adapt converts a value of the caller's or another package's type to a supported one.
func adapt(v reflect.Value) (value any, err error) {
	if isNull(v) {
		return nil, nil
	} else if isNullable(v.Type()) {
		return v.Field(0).Interface(), nil
	}
	for _, base := range baseTypes {
		if v.CanConvert(base) {
			return v.Convert(base).Interface(), nil
		}
	}
	pointer := reflect.New(v.Type()) // has the methods of both receivers
	pointer.Elem().Set(v)
	switch source := pointer.Interface().(type) {
	case civilTime:
		value = source.In(time.UTC)
	case driver.Valuer:
		value, err = source.Value()
	case encoding.TextMarshaler:
		var text []byte
		text, err = source.MarshalText()
		value = string(text)
	default:
		return nil, invalid("cannot send a value of type %s", v.Type()).
			withHint("convert it to a supported type; a struct needs field tags such as `annals:\"item/code\"`")
	}
	if err != nil {
		return nil, invalid("cannot send a value of type %s: %w", v.Type(), err)
	}
	return value, nil
}

// A civilTime is a date or time without a zone, such as civil.Date.
type civilTime interface {
	In(*time.Location) time.Time
}

// isNullable recognizes types such as sql.NullString, sql.Null[T] and uuid.NullUUID. Their Value method would reduce
// the value to the types of SQL.
func isNullable(t reflect.Type) bool {
	if t.Kind() != reflect.Struct || t.NumField() != 2 || !t.Implements(reflect.TypeFor[driver.Valuer]()) {
		return false
	}
	value, valid := t.Field(0), t.Field(1)
	return value.IsExported() && value.Tag.Get("annals") == "" && valid.Name == "Valid" && valid.Type.Kind() == reflect.Bool
}

func isNull(v reflect.Value) bool { return isNullable(v.Type()) && !v.Field(1).Bool() }
