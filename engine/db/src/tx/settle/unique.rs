//! Enforces uniqueness across the whole transaction: afterward, one entity has each unique value. A value may move to
//! another entity within the transaction.

use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use super::members;
use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::value::Value;
use crate::tx::ahead::Holders;
use crate::tx::op::NewKeys;
use crate::tx::places::FactPlaces;
use crate::tx::refusal::{Refusals, attribute_name, show_value};

/// Checks every assertion of a unique attribute in `datoms` (sorted) against the others and against db-before.
///
/// # Errors
/// `UNIQUE_CONFLICT`, with the value and, unless the caller is `guarded` by a policy, the entity that has it; store
/// errors.
pub(in crate::tx) fn check(
    db: &Db,
    datoms: &[Datom],
    new_keys: &NewKeys,
    places: &FactPlaces,
    guarded: bool,
) -> Result<()> {
    let conflict = |datom: &Datom, holder| {
        let error = if guarded { taken(db, datom) } else { conflict(db, datom, holder) };
        places.of_datom(db, error, datom)
    };
    let mut refusals = Refusals::default();
    let mut holders: FxHashMap<(AttrId, &Value), EntityId> = FxHashMap::default();
    let mut before = Holders::new(db);
    // Upsert has already found these identity values to be new.
    let is_new = |datom: &Datom| !new_keys.is_empty() && new_keys.contains_key(&(datom.a, datom.v.clone()));
    let look_ahead = |before: &mut Holders<'_>| {
        let unknown = unique_assertions(db, datoms).filter(|datom| !is_new(datom));
        before.look_up_all(&Vec::from_iter(unknown.map(|datom| (datom.a, datom.v.clone()))));
    };
    for datom in unique_assertions(db, datoms) {
        if let Some(holder) = holders.insert((datom.a, &datom.v), datom.e) {
            refusals.note(conflict(datom, holder))?;
            continue;
        }
        if !is_new(datom)
            && let Some(holder) = before.get(datom.a, &datom.v, look_ahead)?
            && holder != datom.e
            && !is_retracted(datoms, holder, datom)
        {
            refusals.note(conflict(datom, holder))?;
        }
    }
    refusals.finish()
}

fn unique_assertions<'a>(db: &'a Db, datoms: &'a [Datom]) -> impl Iterator<Item = &'a Datom> {
    let mut last = (AttrId(u32::MAX), false);
    datoms.iter().filter(|datom| datom.added).filter(move |datom| {
        if datom.a != last.0 {
            last = (datom.a, db.schema().attribute(datom.a).is_some_and(|it| it.unique.is_some()));
        }
        last.1
    })
}

/// Whether the transaction retracts the value from `holder`.
fn is_retracted(datoms: &[Datom], holder: EntityId, datom: &Datom) -> bool {
    let start = datoms.partition_point(|other| (other.e, other.a) < (holder, datom.a));
    let mut own = datoms[start..].iter().take_while(|other| (other.e, other.a) == (holder, datom.a));
    own.any(|other| !other.added && other.v.identical(&datom.v))
}

fn conflict(db: &Db, datom: &Datom, holder: EntityId) -> Error {
    let (attribute, value) = (attribute_name(db, datom.a), show_value(&datom.v));
    let message = format!("unique conflict: {attribute} value {value} already belongs to entity {holder}");
    let error = Error::new(Code::UniqueConflict, message)
        .with("attribute", attribute)
        .with("value", value)
        .with("entity", datom.e)
        .with("holder", holder);
    match &datom.v {
        Value::Tuple(slots) if slots.contains(&None) && !members(db.schema(), datom.a).is_empty() => error.hint(
            "missing members of a composite are equal; to delete an entity that is part of a key, also delete the \
             entities that have that key",
        ),
        _ => error,
    }
}

/// A conflict that names neither the holder nor the value of a composite, whose other members may be hidden.
fn taken(db: &Db, datom: &Datom) -> Error {
    let attribute = attribute_name(db, datom.a);
    let message = format!("unique conflict: this {attribute} value already belongs to another entity");
    let error =
        Error::new(Code::UniqueConflict, message).with("attribute", attribute).with("entity", datom.e);
    if members(db.schema(), datom.a).is_empty() { error.with("value", show_value(&datom.v)) } else { error }
}
