//! Alterations of an installed attribute: which are allowed, and what they require of the existing data.

use annals_edn::{Code, Error};
use rustc_hash::{FxHashMap, FxHashSet};

use super::check_flags;
use crate::Result;
use crate::database::Db;
use crate::database::filtered_scan::to_the_end;
use crate::datoms::datom::Datom;
use crate::datoms::id::EntityId;
use crate::datoms::range::{Batch, Columns, Range};
use crate::datoms::value::Value;
use crate::schema::bootstrap::attr;
use crate::schema::{Attribute, Cardinality};
use crate::transaction::TxBody;
use crate::tx::refusal::show_value;

/// Validates the change from `before` to `after` against the data after `body`.
///
/// # Errors
/// `INVALID_ALTER_ATTRIBUTE`, with the violated rule in the detail `error`: `UNSUPPORTED_ALTER_SCHEMA`,
/// `CARDINALITY_VIOLATION`, `UNIQUE_WITHOUT_INDEX` or `UNIQUE_VIOLATION`.
pub(super) fn check(db: &Db, body: &TxBody, before: &Attribute, after: &Attribute) -> Result<()> {
    let refuse = |code: Code, why: String| Err(invalid(before, code, &why));
    if let Some(what) = fixed_change(body, before, after) {
        let hint = "an attribute cannot be dropped or redefined: add a new one and copy the values, as \
                    docs/schema-changes.md shows";
        return refuse(Code::UnsupportedAlterSchema, format!("its {what} after installation"))
            .map_err(|error| error.hint(hint));
    }
    if let Err(why) = check_flags(after) {
        return refuse(Code::UnsupportedAlterSchema, why.to_owned());
    }
    if (before.cardinality, after.cardinality) == (Cardinality::Many, Cardinality::One)
        && let Some(e) = entity_with_two(db, body, before)?
    {
        let values: Vec<String> = values_after(db, body, before, e)?.iter().map(show_value).collect();
        return refuse(Code::CardinalityViolation, format!("entity {e} has more than one value"))
            .map_err(|error| error.with("entity", e).with("values", values.join(" ")));
    }
    if before.unique.is_none() && after.unique.is_some() {
        check_index(db, before)?;
        if let Some((value, one, two)) = shared_value(db, body, before)? {
            let value = show_value(&value);
            return refuse(Code::UniqueViolation, format!("entities {one} and {two} both have {value}"))
                .map_err(|error| error.with("value", value).with("entity", one).with("other", two));
        }
    }
    Ok(())
}

/// Up to this many datoms, values can be looked up without AVET until an index job has added the attribute to it.
const FEW_DATOMS: u64 = 10_000;

/// Every write checks uniqueness in AVET, so AVET must hold the attribute's current and past data. That requires
/// `:db/index` and, for a large attribute, a completed index job.
fn check_index(db: &Db, before: &Attribute) -> Result<()> {
    if db.avet_is_whole(before.id) || !has_or_had_data(db, before)? {
        return Ok(());
    }
    if !before.in_avet() {
        let why = "it has current or historical data and is not indexed; set :db/index first";
        return Err(invalid(before, Code::UniqueWithoutIndex, why).hint("'annals schema apply' does both"));
    }
    if db.count(&Range::attr(before.id))? <= FEW_DATOMS {
        return Ok(());
    }
    let message = format!("{} is still being indexed, so it cannot become unique yet", before.ident);
    Err(Error::new(Code::Overloaded, message)
        .with("attribute", &before.ident)
        .hint("retry after the current index job has finished"))
}

/// Describes the immutable property that changed, if any.
fn fixed_change(body: &TxBody, before: &Attribute, after: &Attribute) -> Option<&'static str> {
    let own = |datom: &&Datom| datom.e == before.id.entity();
    let lost = |a| {
        let mut facts = body.datoms.iter().filter(own).filter(|datom| datom.a == a);
        facts.next().is_some_and(|datom| !datom.added) && facts.next().is_none()
    };
    if before.value_type != after.value_type || lost(attr::VALUE_TYPE) {
        return Some("value type cannot be changed");
    }
    if lost(attr::CARDINALITY) {
        return Some("cardinality cannot be retracted");
    }
    (before.tuple != after.tuple).then_some("tuple definition cannot be changed")
}

/// The changes that `body` makes to the data of one attribute.
struct AlteredAttribute<'a> {
    datoms: Vec<&'a Datom>,
}

impl<'a> AlteredAttribute<'a> {
    fn new(body: &'a TxBody, attribute: &Attribute) -> AlteredAttribute<'a> {
        AlteredAttribute { datoms: body.datoms.iter().filter(|datom| datom.a == attribute.id).collect() }
    }

    fn counts(&self) -> FxHashMap<EntityId, i64> {
        let mut counts = FxHashMap::default();
        for datom in &self.datoms {
            *counts.entry(datom.e).or_default() += if datom.added { 1 } else { -1 };
        }
        counts
    }

    fn retracted(&self) -> FxHashSet<(EntityId, &'a Value)> {
        self.datoms.iter().filter(|datom| !datom.added).map(|datom| (datom.e, &datom.v)).collect()
    }

    fn added(&self) -> impl Iterator<Item = &&'a Datom> {
        self.datoms.iter().filter(|datom| datom.added)
    }
}

/// Finds an entity that would have several values of an attribute that is changing to cardinality one. Scans the
/// attribute once.
fn entity_with_two(db: &Db, body: &TxBody, attribute: &Attribute) -> Result<Option<EntityId>> {
    let mut counts = AlteredAttribute::new(body, attribute).counts();
    let mut batch = Batch::new(attribute.value_type);
    let mut scan = to_the_end(db.scan(&Range::attr(attribute.id), Columns::E));
    let mut run = (EntityId(0), 0i64);
    let over = |run: (EntityId, i64), counts: &mut FxHashMap<EntityId, i64>| {
        run.1 + counts.remove(&run.0).unwrap_or_default() > 1
    };
    while scan.next(&mut batch)? {
        for &e in &batch.e[..batch.rows] {
            let e = EntityId(e);
            if run.0 == e {
                run.1 += 1;
                continue;
            }
            if over(run, &mut counts) {
                return Ok(Some(run.0));
            }
            run = (e, 1);
        }
    }
    if over(run, &mut counts) {
        return Ok(Some(run.0));
    }
    Ok(counts.into_iter().filter(|(_, count)| *count > 1).map(|(e, _)| e).min())
}

/// The values that `e` has after `body`.
fn values_after(db: &Db, body: &TxBody, attribute: &Attribute, e: EntityId) -> Result<Vec<Value>> {
    let own = |added| {
        body.datoms.iter().filter(move |datom| (datom.e, datom.a, datom.added) == (e, attribute.id, added))
    };
    let mut values: Vec<Value> = db.values(e, attribute.id)?.into_iter().map(|(value, _)| value).collect();
    values.retain(|value| !own(false).any(|datom| datom.v.identical(value)));
    values.extend(own(true).map(|datom| datom.v.clone()));
    Ok(values)
}

fn has_or_had_data(db: &Db, attribute: &Attribute) -> Result<bool> {
    let history = db.history();
    let mut batch = Batch::new(attribute.value_type);
    Ok(history.scan(&Range::attr(attribute.id), Columns::E).next(&mut batch)? && batch.rows > 0)
}

/// Finds a value that two entities would share, and those entities. Scans the attribute once, by value.
fn shared_value(
    db: &Db,
    body: &TxBody,
    attribute: &Attribute,
) -> Result<Option<(Value, EntityId, EntityId)>> {
    let overlay = AlteredAttribute::new(body, attribute);
    let retracted = overlay.retracted();
    let mut holders: FxHashMap<&Value, EntityId> = FxHashMap::default();
    for datom in overlay.added() {
        if let Some(other) = holders.insert(&datom.v, datom.e).filter(|other| *other != datom.e) {
            return Ok(Some((datom.v.clone(), other, datom.e)));
        }
    }
    let mut batch = Batch::new(attribute.value_type);
    let range = Range::attr_by_value(attribute.id);
    let mut scan = to_the_end(db.scan(&range, Columns::E.with(Columns::V)));
    let mut last: Option<(Value, EntityId)> = None;
    while scan.next(&mut batch)? {
        for row in 0..batch.rows {
            let (e, value) = (EntityId(batch.e[row]), batch.v.get(row).to_value());
            if retracted.contains(&(e, &value)) {
                continue;
            }
            let before = last.as_ref().filter(|(held, _)| held.identical(&value)).map(|(_, holder)| *holder);
            let other = before.or_else(|| holders.get(&value).copied()).filter(|other| *other != e);
            if let Some(other) = other {
                return Ok(Some((value, other, e)));
            }
            last = Some((value, e));
        }
    }
    Ok(None)
}

fn invalid(attribute: &Attribute, code: Code, why: &str) -> Error {
    let message = format!("cannot alter attribute {}: {why}", attribute.ident);
    Error::new(Code::InvalidAlterAttribute, message)
        .with("attribute", &attribute.ident)
        .with("error", code.as_str())
}
