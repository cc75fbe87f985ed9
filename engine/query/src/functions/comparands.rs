//! The functions that validation applies to the arguments of a comparison. Neither returns nil, which would drop a row
//! that `not=` must keep.

use annals_db::{Db, Value};
use annals_edn::Error;

use crate::values::datum::Datum;
use crate::values::identify::{self, Role};

/// [`super::Function::Resolve`]: `datum` with the id of each entity that it, one of its elements or one of its keys
/// identifies. If `other` is given, that applies only if it is a reference.
///
/// # Errors
/// Store errors.
pub(crate) fn resolve(db: &Db, datum: &Datum, other: Option<&Datum>) -> Result<Datum, Error> {
    let may_be_name = |datum: &Datum| !matches!(datum, Datum::Value(Value::Ref(_) | Value::Long(_)));
    Ok(match datum {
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

/// A value that identifies nothing stays as it is, and so equals no reference.
fn identified(db: &Db, datum: &Datum) -> Result<Datum, Error> {
    match identify::found(db, Role::Entity, datum) {
        Ok(Some(id)) => Ok(id.into()),
        Err(error) if !identify::is_unidentified(error.code()) => Err(error),
        _ => Ok(datum.clone()),
    }
}
