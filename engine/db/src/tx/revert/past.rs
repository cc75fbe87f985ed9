//! Determines whether a transaction created or deleted an entity, or only changed it.
//!
//! The versions of the entity decide that. Where history is not kept, only the log does.

use rustc_hash::FxHashSet;

use super::log_scans::ended_older_facts;
use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::{Batch, Columns, Range};
use crate::datoms::value::ValueRef;
use crate::schema::bootstrap::attr;
use crate::tx::ahead::each;
use crate::tx::functions::Caller;

/// Those of `entities` that had a fact both before and after transaction `t`, as far as the caller can read.
///
/// # Errors
/// `CANCELLED`, and store errors.
pub(super) fn with_older_facts(
    whole: &Db,
    t: T,
    entities: impl Iterator<Item = EntityId>,
    caller: &Caller<'_>,
) -> Result<FxHashSet<EntityId>> {
    let readable = caller.readable(whole);
    let after = readable.as_of(t);
    let (mut older, mut unknown) = (FxHashSet::default(), FxHashSet::default());
    let has_older = |e| find_fact(&after, e, |fact| fact.t < t);
    each(
        readable,
        entities,
        |e| drop(has_older(*e)),
        |e| {
            let set = if has_older(e)? { &mut older } else { &mut unknown };
            set.insert(e);
            Ok(())
        },
    )?;
    if !unknown.is_empty() && may_have_dropped_facts(whole, t)? {
        let facts = readable.shown(ended_older_facts(whole, t, unknown, caller)?)?;
        older.extend(facts.into_iter().map(|fact| fact.e));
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

/// True if the database keeps no history, or an attribute that is older than `t` has ever kept none.
pub(in crate::tx) fn may_have_dropped_facts(db: &Db, t: T) -> Result<bool> {
    if !db.options().keep_history {
        return Ok(true);
    }
    let (history, before, mut batch) = (db.history(), db.as_of(T(t.0 - 1)), Batch::new(None));
    let mut scan = history.scan(&Range::attr(attr::NO_HISTORY), Columns::E.with(Columns::V));
    while scan.next(&mut batch)? {
        for row in (0..batch.rows).filter(|row| matches!(batch.v.get(*row), ValueRef::Boolean(true))) {
            if find_fact(&before, EntityId(batch.e[row]), |_| true)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
