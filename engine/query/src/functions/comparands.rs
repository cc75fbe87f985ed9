//! The functions that validation applies to the arguments of a comparison. Neither returns nil, which would drop a row
//! that `not=` must keep.

use annals_db::{Db, Value, ValueType};
use annals_edn::{Error, Keyword, Symbol};

use super::collections::find;
use super::conversion::{Relation, number};
use crate::values::datum::Datum;
use crate::values::identify::{self, Role};
use crate::values::number::Number;

/// [`super::Function::Resolve`]: `datum` with the id of each entity that it, one of its elements or one of its keys
/// identifies. If `other` is given, that applies only if it is a reference. If `other` is a set or a map, the result is
/// the key by which that has `datum`, or each element of the set `datum`.
///
/// # Errors
/// Store errors.
pub(crate) fn resolve(db: &Db, datum: &Datum, other: Option<&Datum>) -> Result<Datum, Error> {
    let may_be_name = |datum: &Datum| !matches!(datum, Datum::Value(Value::Ref(_) | Value::Long(_)));
    Ok(match datum {
        Datum::Value(Value::Keyword(name))
            if let Some(pulled) = other
                && is_pulled(db, name, pulled)? =>
        {
            pulled.clone()
        }
        _ if let Some(collection @ (Datum::Set(_) | Datum::Map(_))) = other => key_in(db, datum, collection)?,
        // The stand-in for nil must differ from `other`, unless that is nil too.
        Datum::Nil => Datum::bool(other == Some(&Datum::bool(false))),
        _ if other.is_some_and(|other| !matches!(other, Datum::Value(Value::Ref(_)))) => datum.clone(),
        Datum::Set(items) if items.iter().any(may_be_name) => {
            Datum::set(items.iter().map(|item| identified(db, item)).collect::<Result<_, _>>()?)
        }
        Datum::Map(entries) => {
            let entry = |(key, value): &(Datum, Datum)| Ok((identified(db, key)?, value.clone()));
            Datum::map(entries.iter().map(entry).collect::<Result<_, Error>>()?)
        }
        _ => identified(db, datum)?,
    })
}

/// [`super::Function::Members`]: the set of the elements of a vector. Any other collection is unchanged.
pub(crate) fn members(collection: &Datum) -> Datum {
    match collection {
        Datum::Nil | Datum::Vector(_) | Datum::Value(Value::Tuple(_)) => {
            Datum::set(collection.items().unwrap_or_default())
        }
        _ => collection.clone(),
    }
}

/// Whether `datum` is the entity `name` as a pull returns it: its id as a long, or a map with that id. The ids of attributes
/// are too small to distinguish from other numbers.
fn is_pulled(db: &Db, name: &Keyword, datum: &Datum) -> Result<bool, Error> {
    let id = match datum {
        Datum::Value(Value::Long(_)) => Some(datum.clone()),
        Datum::Map(_) => find(datum, &Value::Keyword(Keyword::new("db/id")).into())?,
        _ => return Ok(false),
    };
    let id = id.and_then(|id| id.value()?.as_ref().as_integer());
    Ok(db
        .schema()
        .entid(name)
        .is_some_and(|e| id == Some(e.as_long()) && db.schema().attribute_of(name).is_none()))
}

/// The form of `key` that `collection` has: an entity as its id or its ident, or a number of another type.
fn key_in(db: &Db, key: &Datum, collection: &Datum) -> Result<Datum, Error> {
    if let Datum::Set(items) = key
        && find(collection, key)?.is_none()
    {
        let element = |item: &Datum| {
            if item.value().is_some() { key_in(db, item, collection) } else { Ok(item.clone()) }
        };
        return Ok(Datum::set(items.iter().map(element).collect::<Result<_, _>>()?));
    }
    let Datum::Value(value) = key else {
        return Ok(if *key == Datum::Nil {
            Value::Symbol(Symbol::new("annals/nil")).into()
        } else {
            key.clone()
        });
    };
    if find(collection, key)?.is_some() {
        return Ok(key.clone());
    }
    let forms: Vec<Datum> = match value {
        Value::Ref(e) => {
            Vec::from_iter(db.schema().ident(*e).map(|name| Value::Keyword(name.clone()).into()))
        }
        Value::Keyword(name) => Vec::from_iter(db.schema().entid(name).map(|e| Value::Ref(e).into())),
        _ if Number::of(&value.as_ref()).is_some() => {
            let form = |ty| Datum::from_edn(&number(&key.to_edn(), ty, Relation::Equality)?).ok();
            [ValueType::Long, ValueType::BigDec, ValueType::Double].into_iter().filter_map(form).collect()
        }
        _ => Vec::new(),
    };
    for form in forms {
        if find(collection, &form)?.is_some() {
            return Ok(form);
        }
    }
    Ok(key.clone())
}

/// A value that identifies nothing stays as it is, and so equals no reference.
fn identified(db: &Db, datum: &Datum) -> Result<Datum, Error> {
    match identify::found(db, Role::Entity, datum) {
        Ok(Some(id)) => Ok(id.into()),
        Err(error) if !identify::is_unidentified(error.code()) => Err(error),
        _ => Ok(datum.clone()),
    }
}
