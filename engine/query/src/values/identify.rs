//! Resolves constants and inputs against a database: entity and attribute identifiers, and values of an attribute's
//! type.

mod bounds;

use std::ops::Bound;
use std::sync::Arc;

use annals_db::schema::TupleKind;
use annals_db::{AttrId, Attribute, Db, EntityId, Keyword, Value, ValueType};
use annals_edn::suggest::nearest;
use annals_edn::{Code, Error};
use bigdecimal::ToPrimitive;

use crate::values::datum::{Datum, show};

/// How a value in a pattern position is interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// an entity: id, ident or lookup ref
    Entity,
    /// an attribute: ident or id
    Attribute,
    /// a value of this attribute
    ValueOf(AttrId),
}

/// Resolves an id, ident or lookup ref to an entity, or to `None` if there is no match.
///
/// # Errors
/// `NOT_A_KEYWORD` if the value is not an identifier, `INVALID_LOOKUP_REF`, `LOOKUP_REF_ATTR_NOT_UNIQUE`, or
/// `NOT_AN_ENTITY` for a lookup ref with an unknown attribute.
pub fn entity(db: &Db, datum: &Datum) -> Result<Option<EntityId>, Error> {
    match datum {
        Datum::Value(Value::Ref(e)) => Ok(Some(*e)),
        Datum::Value(Value::Long(n)) => Ok(EntityId::from_long(*n)),
        Datum::Value(Value::BigInt(n)) => Ok(n.to_i64().and_then(EntityId::from_long)),
        Datum::Value(Value::Keyword(ident)) => Ok(db.schema().entid(ident)),
        Datum::Value(Value::Symbol(ident)) => Ok(db.schema().entid(&Keyword::new(ident.shared().clone()))),
        Datum::Value(Value::String(text)) => match text.strip_prefix(':') {
            Some(ident) => Ok(db.schema().entid(&Keyword::new(ident))),
            None => Err(no_identifier(datum)),
        },
        Datum::Value(Value::Tuple(slots)) => lookup(db, slots, datum),
        Datum::Nil => Ok(None),
        Datum::Value(_) | Datum::Char(_) | Datum::Failed => Err(no_identifier(datum)),
        Datum::Entity(entity) => Ok(Some(entity.id())),
        Datum::Vector(_) | Datum::Set(_) | Datum::Map(_) | Datum::Regex(_) => Err(no_identifier(datum)),
    }
}

/// Resolves a value that a query read or computed; `None` if it identifies nothing in this role.
///
/// # Errors
/// `LOOKUP_REF_ATTR_NOT_UNIQUE`, and `NOT_AN_ENTITY` for a lookup ref of an unknown attribute.
pub(crate) fn found(db: &Db, role: Role, datum: &Datum) -> Result<Option<Value>, Error> {
    let Datum::Value(value) = datum else { return Ok(None) };
    if let Role::ValueOf(a) = role {
        return Ok(db.schema().attribute(a).and_then(|attribute| convert(attribute.value_type?, value)));
    }
    let id = match value {
        Value::Long(_) | Value::Ref(_) => value.as_ref().as_integer(),
        Value::BigInt(n) => n.to_i64(),
        _ => None,
    };
    if let Some(id) = id {
        return Ok(EntityId::from_long(id).map(Value::Ref));
    }
    let may_name = match value {
        Value::Keyword(_) | Value::Symbol(_) => true,
        Value::String(text) => text.starts_with(':'),
        Value::Tuple(slots) => matches!(&**slots, [Some(Value::Keyword(_)), Some(_)]),
        _ => false,
    };
    if !may_name {
        return Ok(None);
    }
    let named = match role {
        Role::Attribute => match attribute(db, datum) {
            Err(error) if is_unidentified(error.code()) => None,
            named => Some(named?.id.entity()),
        },
        _ => entity(db, datum)?,
    };
    Ok(named.map(Value::Ref))
}

fn no_identifier(datum: &Datum) -> Error {
    Error::new(Code::NotAKeyword, format!("{} is not a valid entity identifier", show(datum)))
        .hint("use an entity id, an ident or a lookup ref")
}

/// The error for an identifier that is well formed and names no entity.
pub(crate) fn names_nothing(datum: &Datum) -> Error {
    let is_ident = matches!(datum, Datum::Value(Value::Keyword(_) | Value::Symbol(_) | Value::String(_)));
    Error::new(Code::NotAnEntity, format!("{} does not identify an entity", show(datum)))
        .with("unresolved", if is_ident { "ident" } else { "entity" })
        .hint("use an entity id, an existing ident or a lookup ref")
}

fn lookup(db: &Db, slots: &[Option<Value>], datum: &Datum) -> Result<Option<EntityId>, Error> {
    let [Some(attr), value] = slots else {
        let message = format!("invalid lookup ref {}", show(datum));
        return Err(
            Error::new(Code::InvalidLookupRef, message).hint("write a lookup ref as [attribute value]")
        );
    };
    let attribute = attribute(db, &Datum::Value(attr.clone()))?;
    if attribute.unique.is_none() {
        let message = format!("attribute {} is not unique", attribute.ident);
        return Err(Error::new(Code::LookupRefAttrNotUnique, message).with("attribute", &attribute.ident));
    }
    let Some(value) = value else { return Ok(None) };
    let wanted = match (attribute.value_type, value) {
        (Some(ValueType::Ref), Value::Keyword(ident)) => db.schema().entid(ident).map(Value::Ref),
        (Some(ValueType::Ref), Value::Long(n)) => EntityId::from_long(*n).map(Value::Ref),
        (Some(ty), value) => convert(ty, value),
        (None, value) => Some(value.clone()),
    };
    wanted.map_or(Ok(None), |value| annals_db::identify::lookup(db, &attribute, &value))
}

/// Resolves an ident or id to an attribute.
///
/// # Errors
/// `NOT_AN_ENTITY` for an unknown attribute if attributes must be declared, `NOT_AN_ATTRIBUTE` for another kind of
/// entity, or `NOT_A_KEYWORD` if the value is not an identifier.
pub fn attribute(db: &Db, datum: &Datum) -> Result<Arc<Attribute>, Error> {
    let entity = match datum {
        Datum::Value(Value::Keyword(ident)) => db.schema().entid(ident),
        Datum::Value(Value::Ref(e)) => Some(*e),
        Datum::Value(Value::Long(n)) => EntityId::from_long(*n),
        Datum::Value(Value::String(text)) if text.starts_with(':') => {
            db.schema().entid(&Keyword::new(&text[1..]))
        }
        Datum::Value(Value::Tuple(slots)) => lookup(db, slots, datum)?,
        _ => {
            let hint = match datum {
                Datum::Value(Value::Symbol(name)) if name.namespace().is_some() => format!("write :{name}"),
                Datum::Value(Value::Symbol(name)) if name.as_str().starts_with(['<', '>', '=', '!']) => {
                    format!("a comparison is a call, whose operator comes first: [({name} ?x ?y)]")
                }
                Datum::Value(Value::String(name)) => format!("write :{name}"),
                _ => "use a keyword to identify an attribute".to_owned(),
            };
            let error =
                Error::new(Code::NotAKeyword, format!("{} is not a valid attribute name", show(datum)));
            return Err(error.hint(hint));
        }
    };
    let Some(entity) = entity else {
        return match datum {
            // If attributes need not be declared, an unused one simply has no facts.
            Datum::Value(Value::Keyword(ident)) if !db.options().schema_on_write => {
                Ok(Arc::new(Attribute::unused(ident.clone())))
            }
            _ => Err(unknown_attribute(db, datum)),
        };
    };
    let found = entity.as_attr().and_then(|a| db.schema().attribute(a));
    found.cloned().ok_or_else(|| {
        Error::new(Code::NotAnAttribute, format!("{} is not an attribute", show(datum)))
            .with("attribute", show(datum))
    })
}

pub(crate) fn unknown_attribute(db: &Db, datum: &Datum) -> Error {
    let error = Error::new(Code::NotAnEntity, format!("unknown attribute {}", show(datum)));
    let error = error.with("attribute", show(datum)).with("unresolved", "attribute");
    let Datum::Value(Value::Keyword(ident)) = datum else { return error };
    let attributes = db.schema().attributes().map(|attribute| attribute.ident.as_str());
    match nearest(ident.as_str(), attributes) {
        Some(near) => error.hint(format!("did you mean :{near}?")),
        None => error,
    }
}

/// Whether the code means that an entity or attribute identifier did not resolve.
#[must_use]
pub fn is_unidentified(code: Code) -> bool {
    matches!(
        code,
        Code::NotAnEntity
            | Code::NotAnAttribute
            | Code::NotAKeyword
            | Code::InvalidLookupRef
            | Code::LookupRefAttrNotUnique
    )
}

/// Coerces `datum` to the type of `attribute` for a lookup or comparison. It accepts entity identifiers for references,
/// and `8N` for longs. Returns `None` if no value of the attribute can equal it.
///
/// # Errors
/// The same as [`entity`] for references. An identifier that does not resolve is `NOT_AN_ENTITY`.
pub fn value(db: &Db, attribute: &Attribute, datum: &Datum) -> Result<Option<Value>, Error> {
    let Datum::Value(value) = datum else { return Ok(None) };
    let Some(ty) = attribute.value_type else {
        return Ok(Some(value.clone()).filter(|value| !matches!(value, Value::Bytes(_))));
    };
    match (ty, value) {
        (ValueType::Ref, Value::Long(n)) => Ok(EntityId::from_long(*n).map(Value::Ref)),
        (ValueType::Ref, _) => match entity(db, datum)? {
            Some(e) => Ok(Some(Value::Ref(e))),
            None => Err(names_nothing(datum).with("attribute", &attribute.ident)),
        },
        (ValueType::Keyword, Value::String(text)) => match text.strip_prefix(':') {
            Some(name) => Ok(Some(Value::Keyword(Keyword::new(name)))),
            None => Err(Error::new(Code::NotAKeyword, format!("{} is not a keyword", show(datum)))
                .hint(format!("write :{text}"))
                .with("attribute", &attribute.ident)),
        },
        // Byte arrays cannot be keys. They are reached through other attributes of their entity.
        (ValueType::Bytes, _) => Ok(None),
        (ty, value) => Ok(convert(ty, value)),
    }
}

/// Converts a comparison bound to an index bound on the values of `attribute`. It may admit an extra value where equal
/// numbers differ in the index, and is unbounded if the index cannot be used.
pub(crate) fn bound(db: &Db, attribute: &Attribute, bound: Bound<Value>, is_start: bool) -> Bound<Value> {
    match (attribute.value_type, &attribute.tuple) {
        (_, Some(TupleKind::Homogeneous(ty))) => bounds::of_tuple(&|_| Some(*ty), bound, is_start),
        (_, Some(TupleKind::Heterogeneous(types))) => {
            bounds::of_tuple(&|slot| types.get(slot).copied(), bound, is_start)
        }
        (_, Some(TupleKind::Composite(parts))) => {
            bounds::of_tuple(&|slot| db.schema().attribute(*parts.get(slot)?)?.value_type, bound, is_start)
        }
        (Some(ty), None) => bounds::of_scalar(ty, bound, is_start),
        (None, None) => Bound::Unbounded,
    }
}

/// As [`convert`], including entity ids: the value of type `ty` that is equal under `=`.
pub(crate) fn integer_or_same(ty: ValueType, value: &Value) -> Option<Value> {
    match (ty, value) {
        (ValueType::Ref, Value::Long(n)) => EntityId::from_long(*n).map(Value::Ref),
        (ValueType::Ref, Value::BigInt(n)) => n.to_i64().and_then(EntityId::from_long).map(Value::Ref),
        (ty, value) => convert(ty, value),
    }
}

/// Converts `value` to type `ty`, if the result is identical or the same number.
fn convert(ty: ValueType, value: &Value) -> Option<Value> {
    match (ty, value) {
        (ValueType::Long, Value::BigInt(n)) => n.to_i64().map(Value::Long),
        (ValueType::Long, Value::Ref(e)) => Some(Value::Long(e.as_long())),
        (ValueType::BigInt, Value::Long(n)) => Some(Value::BigInt(Arc::new((*n).into()))),
        (ValueType::Float, Value::Double(x)) if f64::from(*x as f32) == *x => Some(Value::Float(*x as f32)),
        (ty, value) => (value.value_type() == ty).then(|| value.clone()),
    }
}
