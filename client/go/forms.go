package annals

import (
	"maps"
	"reflect"
)

// CurrentTx is the tempid of the transaction being committed.
const CurrentTx = "annals.tx"

// Add returns a form that asserts a value. The entity is an id, a [Keyword], a [Lookup] or a tempid string.
func Add(entity any, attribute string, value any) []any {
	return []any{Keyword("db/add"), idOf(entity), Keyword(attribute), value}
}

// Retract returns a form that retracts a value.
func Retract(entity any, attribute string, value any) []any {
	return []any{Keyword("db/retract"), idOf(entity), Keyword(attribute), value}
}

// RetractAttribute returns a form that retracts all values of an attribute.
func RetractAttribute(entity any, attribute string) []any {
	return []any{Keyword("db/retract"), idOf(entity), Keyword(attribute)}
}

// RetractEntity returns a form that retracts an entity, its components and all references to them.
func RetractEntity(entity any) []any { return []any{Keyword("db/retractEntity"), idOf(entity)} }

// CompareAndSwap returns a form that replaces a value, or fails the transaction if the current value is not old.
func CompareAndSwap(entity any, attribute string, old, value any) []any {
	return []any{Keyword("db/cas"), idOf(entity), Keyword(attribute), old, value}
}

// Patch returns a form that updates an entity, or fails the transaction with [EntityNotFound] if it does not exist.
// A nil value retracts the attribute, and a slice replaces all values of an attribute of cardinality many.
func Patch(entity any, attributes Entity) []any {
	attributes = maps.Clone(attributes)
	for name, value := range attributes {
		if v := reflect.ValueOf(value); nilable(v) && v.IsNil() {
			attributes[name] = nil // a nil slice or map would be sent as an empty one
		}
	}
	return []any{Keyword("db/patch"), idOf(entity), attributes}
}

// idOf lets a pulled entity or reference identify its entity.
func idOf(entity any) any {
	if pulled, _ := entity.(Entity); pulled["db/id"] != nil {
		return pulled["db/id"]
	}
	return entity
}

// A ValueType is the type of an attribute.
type ValueType string

// The types of attributes.
const (
	TypeString  ValueType = "string"
	TypeKeyword ValueType = "keyword"
	TypeSymbol  ValueType = "symbol"
	TypeBoolean ValueType = "boolean"
	TypeLong    ValueType = "long"
	TypeBigInt  ValueType = "bigint"
	TypeDouble  ValueType = "double"
	TypeFloat   ValueType = "float"
	TypeBigDec  ValueType = "bigdec"
	TypeInstant ValueType = "instant"
	TypeUUID    ValueType = "uuid"
	TypeURI     ValueType = "uri"
	TypeBytes   ValueType = "bytes"
	TypeRef     ValueType = "ref"
	TypeTuple   ValueType = "tuple"
)

// Common properties for [Attribute].
var (
	Many           = Entity{"db/cardinality": Keyword("db.cardinality/many")}
	UniqueIdentity = Entity{"db/unique": Keyword("db.unique/identity")}
	UniqueValue    = Entity{"db/unique": Keyword("db.unique/value")}
	Indexed        = Entity{"db/index": true}
	Fulltext       = Entity{"db/fulltext": true}
	Component      = Entity{"db/isComponent": true}
)

// Properties of a reference with a [Target]. By default, deleting the target removes the reference.
var (
	OnDeleteReject  = Entity{"db.ref/onDelete": Keyword("reject")}  // the deletion fails with [EntityReferenced]
	OnDeleteCascade = Entity{"db.ref/onDelete": Keyword("cascade")} // the referring entity is deleted too
)

// Target returns a property for [Attribute]: the reference must point to an entity that has the attribute, or with
// "db/id" to any that exists. Otherwise the transaction fails with [ReferenceNotFound].
func Target(attribute string) Entity { return Entity{"db.ref/target": Keyword(attribute)} }

// Attribute returns a form that declares an attribute of cardinality one, merged with the given properties.
func Attribute(name string, valueType ValueType, properties ...Entity) Entity {
	attribute := Entity{
		"db/ident":       Keyword(name),
		"db/valueType":   Keyword("db.type/" + valueType),
		"db/cardinality": Keyword("db.cardinality/one"),
	}
	for _, property := range properties {
		maps.Copy(attribute, property)
	}
	return attribute
}
