//! Rejects assertions about a deleted entity, which would bring it back with only those facts
//! (docs/design/writing.md#deleted-entities).
//!
//! An entity is deleted if it has lost its last fact, and its history has not been excised since. An id that never had facts is not
//! deleted, even if it is allocated or referred to.
//!
//! References are no evidence that an entity exists, because a deletion under a policy leaves the hidden ones.

use std::cell::OnceCell;
use std::ops::Bound;

use annals_edn::{Code, Dialect, Error};
use rustc_hash::FxHashSet;

use crate::Result;
use crate::database::recording::unrecorded;
use crate::database::{Actor, Db};
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::Datom;
use crate::datoms::id::{EntityId, Partition, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Direction, Key, Range};
use crate::schema::bootstrap::attr;
use crate::tx::ahead::check_each;
use crate::tx::directives::Directives;
use crate::tx::functions::Caller;
use crate::tx::places::FactPlaces;
use crate::tx::refusal::attribute_name;
use crate::tx::revert::{log_scans, may_have_dropped_facts};
use crate::tx::settle::NewEntities;

/// From this many entities on, one scan first tests whether all of their ids are unused, as in an import.
const MANY_ENTITIES: usize = 64;

/// Checks the entities that the transaction has `named` by an id or an ident. Lookup refs and upserts find only entities
/// that exist. `readable` is the part of db-before that the caller can read, and `datoms` are sorted.
///
/// # Errors
/// `ENTITY_NOT_FOUND`, and store errors.
pub(super) fn check(
    readable: &Db,
    mut named: Vec<EntityId>,
    directives: &Directives,
    datoms: &[Datom],
    places: &FactPlaces,
    caller: &Caller<'_>,
) -> Result<()> {
    // A replica has only some of the entities that exist.
    if named.is_empty() || readable.is_replica() {
        return Ok(());
    }
    let fresh = NewEntities::of(readable);
    named.compact().sort_unstable();
    named.dedup();
    named.retain(|&e| {
        // The retracted value may be a hidden one, which must not affect the outcome.
        let is_known_to_exist = !readable.is_restricted() && has_retraction(datoms, e);
        let is_permanent = matches!(e.partition(), Partition::DB | Partition::TX);
        let is_exempt = is_known_to_exist || is_permanent || fresh.has(e) || directives.revived.contains(&e);
        !is_exempt && places.of(e).iter().any(|fact| fact.added)
    });
    if named.is_empty() {
        return Ok(());
    }
    // These lookups are not reads of a serializable transaction, whose commit repeats them.
    let db = &unrecorded(readable);
    let is_unused = named.len() >= MANY_ENTITIES && is_range_unused(db, &named)?;
    let known = OnceCell::new();
    let drops_history = || match known.get() {
        Some(drops) => Ok(*drops),
        None => may_have_dropped_facts(db, T(db.basis().0 + 1)).map(|drops| *known.get_or_init(|| drops)),
    };
    if is_unused && !db.is_restricted() && !drops_history()? {
        return Ok(());
    }
    check_each(db, named, |e| {
        if !is_unused && has_rows(db, &Range::entity(e))? {
            return Ok(());
        }
        // Under a read policy, deleted, hidden and unused ids must look alike.
        if db.is_restricted() || was_deleted(db, e, drops_history()?, caller)? {
            return Err(places.of_entity(db, not_found(db, e), e));
        }
        Ok(())
    })
}

/// Rejects an assertion about one of the entities that the same transaction has `deleted`.
///
/// # Errors
/// `DATOMS_CONFLICT`.
pub(super) fn check_own_deletions(
    db: &Db,
    deleted: &FxHashSet<EntityId>,
    directives: &Directives,
    places: &FactPlaces,
    sender: Option<&Actor>,
) -> Result<()> {
    if deleted.is_empty() {
        return Ok(());
    }
    for facts in places.facts().chunk_by(|x, y| x.e == y.e) {
        let e = facts[0].e;
        // The deletion of an unused id retracts nothing.
        let is_deleted = deleted.contains(&e) && facts.iter().any(|fact| !fact.added);
        if !is_deleted || directives.revived.contains(&e) {
            continue;
        }
        let mut assertions = facts.iter().filter(|fact| fact.added);
        let Some(fact) =
            assertions.find(|fact| places.paths().dialect_at(fact.place, sender) == Dialect::Native)
        else {
            continue;
        };
        let name = attribute_name(db, fact.a);
        let message = format!("the transaction deletes entity {e}, but also asserts {name} for it");
        let error = Error::new(Code::DatomsConflict, message).with("entity", e).with("attribute", name).hint(
            format!("omit one of the two; to keep the id with only the new facts, add [:db/revive {e}]"),
        );
        return Err(places.paths().placed(db, error, fact.place, Some(fact.a)));
    }
    Ok(())
}

fn has_retraction(datoms: &[Datom], e: EntityId) -> bool {
    let start = datoms.partition_point(|datom| datom.e < e);
    datoms[start..].iter().take_while(|datom| datom.e == e).any(|datom| !datom.added)
}

/// Whether the history has no row from the first to the last of the ascending `entities`.
fn is_range_unused(db: &Db, entities: &[EntityId]) -> Result<bool> {
    let bound = |e: Option<&EntityId>| Bound::Included(Key { e: e.copied(), ..Key::default() });
    let range = Range { index: Index::Eavt, start: bound(entities.first()), end: bound(entities.last()) };
    Ok(!has_rows(&db.history(), &range)?)
}

fn has_rows(db: &Db, range: &Range) -> Result<bool> {
    let (mut scan, mut batch) = (db.scan_from(range, Columns::E, Direction::Forward, 1), Batch::new(None));
    while scan.next(&mut batch)? {
        if batch.rows > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether `e`, which has no facts, was deleted.
fn was_deleted(db: &Db, e: EntityId, drops_history: bool, caller: &Caller<'_>) -> Result<bool> {
    let retracted = match last_indexed_retraction(db, e)? {
        Some(t) => t,
        // The log has accounted for the excisions up to the root, so only later ones count.
        None if drops_history && has_logged_retraction(db, e, caller)? => T(db.base_t().0 + 1),
        None => return Ok(false),
    };
    let excisions = db.referrers_through(e, |a| matches!(a, attr::EXCISE | attr::EXCISE_PARTS))?;
    if excisions.iter().all(|(.., excised)| *excised < retracted) {
        return Ok(true);
    }
    // An excision of only some attributes or older values leaves the record of the deletion.
    Ok(db.options().keep_history && has_rows(&db.history(), &Range::entity(e))?)
}

fn has_logged_retraction(db: &Db, e: EntityId, caller: &Caller<'_>) -> Result<bool> {
    log_scans::read_retractions(db, caller)?;
    Ok(db.has_logged_retraction(e))
}

/// The t of the last retraction about `e` in the novelty or the history.
fn last_indexed_retraction(db: &Db, e: EntityId) -> Result<Option<T>> {
    if let Some(t) = db.last_novel_retraction(e) {
        return Ok(Some(t));
    }
    let (history, mut batch, mut last) = (db.history(), Batch::new(None), None);
    let mut scan = history.scan(&Range::entity(e), Columns::T);
    while scan.next(&mut batch)? {
        last = batch.t[..batch.rows].iter().copied().map(T).chain(last).max();
    }
    Ok(last)
}

fn not_found(db: &Db, e: EntityId) -> Error {
    let cause = if db.is_restricted() { "does not exist" } else { "was deleted" };
    Error::new(Code::EntityNotFound, format!("the entity {e} {cause}"))
        .with("entity", e)
        .with("unresolved", "entity")
        .hint(format!(
            "to restore a deleted entity, revert its deletion; to write to this id anyway, add [:db/revive {e}] to the \
             transaction"
        ))
}
