//! Determines whether a transaction created or deleted an entity, or only changed it.
//!
//! The versions of the entity decide that. Where history is not kept, only the log does, and fuel bounds its scan.

use std::sync::Arc;

use rustc_hash::FxHashSet;

use super::{WRITE_EXPLICITLY, not_revertible};
use crate::Result;
use crate::database::{Db, rest_of};
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::{Batch, Columns, Range};
use crate::datoms::value::ValueRef;
use crate::schema::bootstrap::attr;
use crate::transaction::TxBody;
use crate::tx::functions::Fuel;

/// The number of transactions that are read from the log at a time.
const LOG_BATCH: usize = 16;

/// Those of `entities` that had a fact both before and after transaction `t`, as far as `readable` shows.
///
/// # Errors
/// `NOT_REVERTIBLE` if that needs more of the log than `fuel` allows, and store errors.
pub(super) fn with_older_facts(
    (whole, readable): (&Db, &Db),
    t: T,
    entities: impl Iterator<Item = EntityId>,
    fuel: &Fuel,
) -> Result<FxHashSet<EntityId>> {
    let after = readable.as_of(t);
    let (mut older, mut unknown) = (FxHashSet::default(), FxHashSet::default());
    for e in entities {
        if find_fact(&after, e, |fact| fact.t < t)? {
            older.insert(e);
        } else {
            unknown.insert(e);
        }
    }
    if !unknown.is_empty() && has_dropped_history(whole)? {
        older.extend(with_older_facts_in_log((whole, readable), t, &unknown, fuel)?);
    }
    Ok(older)
}

/// Calls `test` with the facts of `e` that `db` shows, until it returns true.
pub(super) fn find_fact(db: &Db, e: EntityId, mut test: impl FnMut(Datom) -> bool) -> Result<bool> {
    let (mut scan, mut batch) = (db.scan(&Range::entity(e), Columns::ALL), Batch::new(None));
    while scan.next(&mut batch)? {
        let fact = |row: usize| {
            let (a, v, t) = (AttrId(batch.a[row]), batch.v.get(row).to_value(), T(batch.t[row]));
            Datom { e, a, v, t, added: true }
        };
        if (0..batch.rows).map(fact).any(&mut test) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// At most `limit` transactions from `start` on, without the retractions that only end an excised fact.
pub(super) fn bodies(db: &Db, start: T, limit: usize) -> Result<Vec<TxBody>> {
    let logged = db.log(start, T(db.basis().0 + 1), limit)?.into_iter();
    logged.map(|body| Ok(rest_of(&[], db, &body)?.unwrap_or_else(|| Arc::unwrap_or_clone(body)))).collect()
}

/// True if the database keeps no history, or an attribute has ever kept none.
fn has_dropped_history(db: &Db) -> Result<bool> {
    let (history, mut batch) = (db.history(), Batch::new(None));
    let mut scan = history.scan(&Range::attr(attr::NO_HISTORY), Columns::V);
    while scan.next(&mut batch)? {
        if (0..batch.rows).any(|row| matches!(batch.v.get(row), ValueRef::Boolean(true))) {
            return Ok(true);
        }
    }
    Ok(!db.options().keep_history)
}

/// A fact that has ended was older if the log retracts it after `t`, and has not asserted it since `t`.
fn with_older_facts_in_log(
    (whole, readable): (&Db, &Db),
    t: T,
    entities: &FxHashSet<EntityId>,
    fuel: &Fuel,
) -> Result<Vec<EntityId>> {
    let (mut asserted, mut older) = (FxHashSet::default(), Vec::new());
    for start in (t.0..=whole.basis().0).step_by(LOG_BATCH) {
        for body in bodies(whole, T(start), LOG_BATCH)? {
            if body.t > t && fuel.burn(1 + body.datoms.len() as u64).is_err() {
                let cause = "it is too old for data without history: later deletions cannot be ruled out";
                return Err(not_revertible(t, cause).hint(WRITE_EXPLICITLY));
            }
            for datom in body.datoms.into_iter().filter(|datom| entities.contains(&datom.e)) {
                let fact = (datom.e, datom.a, datom.v.clone());
                if datom.added {
                    asserted.insert(fact);
                } else if datom.t > t && !asserted.contains(&fact) {
                    older.push(datom);
                }
            }
        }
    }
    Ok(readable.shown(older)?.into_iter().map(|datom| datom.e).collect())
}
