//! Enforces uniqueness across the whole transaction: afterward, one entity has each unique value. A value may move to
//! another entity within the transaction.

use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::value::Value;
use crate::tx::op::NewKeys;
use crate::tx::places::FactPlaces;
use crate::tx::refusal::{Refusals, attribute_name, show_value};

/// Checks every assertion of a unique attribute in `datoms` (sorted) against the others and against db-before.
///
/// # Errors
/// `UNIQUE_CONFLICT`, with the value and the entity that has it, and store errors.
pub(super) fn check(db: &Db, datoms: &[Datom], new_keys: &NewKeys, places: &FactPlaces) -> Result<()> {
    let mut refusals = Refusals::default();
    let mut holders: FxHashMap<(AttrId, &Value), EntityId> = FxHashMap::default();
    let mut last = (AttrId(u32::MAX), false);
    for datom in datoms.iter().filter(|datom| datom.added) {
        if datom.a != last.0 {
            let unique = db.schema().attribute(datom.a).is_some_and(|attribute| attribute.unique.is_some());
            last = (datom.a, unique);
        }
        if !last.1 {
            continue;
        }
        if let Some(holder) = holders.insert((datom.a, &datom.v), datom.e) {
            refusals.note(places.of_datom(db, conflict(db, datom, holder), datom))?;
            continue;
        }
        if let Some(holder) = holder_before(db, datom, new_keys)?
            && holder != datom.e
            && !is_retracted(datoms, holder, datom)
        {
            refusals.note(places.of_datom(db, conflict(db, datom, holder), datom))?;
        }
    }
    refusals.finish()
}

/// The entity that has the value in db-before. Skips the identity values that upsert already found to be new.
fn holder_before(db: &Db, datom: &Datom, new_keys: &NewKeys) -> Result<Option<EntityId>> {
    if !new_keys.is_empty() && new_keys.contains_key(&(datom.a, datom.v.clone())) {
        return Ok(None);
    }
    db.lookup(datom.a, &datom.v.as_ref())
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
    Error::new(Code::UniqueConflict, message)
        .with("attribute", attribute)
        .with("value", value)
        .with("entity", datom.e)
        .with("holder", holder)
}
