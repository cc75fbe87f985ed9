//! Finds the entities whose facts a transaction may hide or reveal.

use std::collections::BTreeSet;

use annals_db::{AttrId, Batch, Columns, Datom, Db, EntityId, Partition, Range, TxBody, Value, ValueRef};
use annals_edn::Error;

use super::includes;
use crate::database_hooks::predicate::{Link, Links, Reads, UnlinkedRead};

/// The most entities that are found by following references.
const MAX_DEPENDENTS: usize = 4096;

/// The entities of `db` whose verdicts `body` may change. `None` if they cannot be enumerated, or are too many.
///
/// # Errors
/// Store errors.
pub(super) fn affected(
    reads: &Reads,
    links: &[Links],
    db: &Db,
    body: &TxBody,
) -> Result<Option<BTreeSet<EntityId>>, Error> {
    let changed = Vec::from_iter(body.datoms.iter().filter(|datom| includes(&reads.attributes, datom.a)));
    let mut found: BTreeSet<EntityId> = changed.iter().map(|datom| datom.e).collect();
    for links in links {
        for datom in &changed {
            if affects_any_entity(links, db, body, datom)? {
                return Ok(None);
            }
        }
        let Some(dependents) = dependents(links, db, &changed)? else { return Ok(None) };
        found.extend(dependents);
    }
    found.retain(|e| e.partition() != Partition::USER || e.counter() < db.next_counter());
    Ok(Some(found))
}

fn affects_any_entity(links: &Links, db: &Db, body: &TxBody, datom: &Datom) -> Result<bool, Error> {
    let is_about_earlier_transaction = datom.e.as_t().is_some_and(|t| t < body.t);
    if is_about_earlier_transaction && includes(&links.of_transaction, datom.a) {
        return Ok(true);
    }
    for UnlinkedRead { a, anchors } in &links.unlinked {
        if !includes(&[*a], datom.a) {
            continue;
        }
        let Some(anchors) = anchors else { return Ok(true) };
        for (a, value) in anchors {
            let is_anchor = (datom.a, &datom.v) == (*a, value);
            if is_anchor || db.holds(datom.e, *a, &value.as_ref())?.is_some() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The entities from which the chains of `links` lead to one of the `changed` facts.
fn dependents(links: &Links, db: &Db, changed: &[&Datom]) -> Result<Option<BTreeSet<EntityId>>, Error> {
    let mut found = BTreeSet::new();
    for datom in changed {
        for link in links.reads.iter().filter(|link| includes(&[link.a], datom.a)) {
            found.insert(match datom.v {
                Value::Ref(target) if link.is_reached_by_value => target,
                _ => datom.e,
            });
        }
    }
    let (mut open, limit) = (Vec::from_iter(found.iter().copied()), found.len() + MAX_DEPENDENTS);
    let references = references(links, db);
    let mut batch = Batch::new(None);
    while let Some(e) = open.pop() {
        for &(a, is_reached_by_value) in &references {
            let mut scan = match is_reached_by_value {
                true => db.scan(&Range::entity_attr(e, a), Columns::V),
                false => db.scan(&Range::attr_value(a, Value::Ref(e)), Columns::E),
            };
            while scan.next(&mut batch)? {
                for row in 0..batch.rows {
                    let near = match is_reached_by_value.then(|| batch.v.get(row)) {
                        Some(ValueRef::Ref(target)) => target,
                        _ => EntityId(batch.e[row]),
                    };
                    open.extend(found.insert(near).then_some(near));
                }
                if found.len() > limit {
                    return Ok(None);
                }
            }
        }
    }
    Ok(Some(found))
}

/// The distinct references to follow backward, each with [`Link::is_reached_by_value`].
fn references(links: &Links, db: &Db) -> BTreeSet<(AttrId, bool)> {
    let named = links
        .references
        .iter()
        .filter_map(|&Link { a, is_reached_by_value }| Some((a?, is_reached_by_value)));
    let mut references: BTreeSet<_> = named.collect();
    if links.starts_at_value {
        let all = db.schema().attributes().filter(|attribute| attribute.is_ref());
        references.extend(all.map(|attribute| (attribute.id, false)));
    }
    references
}
