//! Finds the changes that the reads of a call do not reveal as lost: those of a function and its nested call, those of the
//! rows of one template, and those that a built-in operation does not see.
//!
//! The rows of one template come from one query, so running the call again reveals nothing about them. The compiler
//! instead adds to the query the sources of each value that is computed from an old one. Equal writes with different
//! sources are rejected if the call would return something else after them.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};

use super::branch::{Branch, FUEL_FACTOR};
use super::{BuiltInRead, Calls, Evaluated, LoggedCall, conflict};
use crate::Result;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::value::Value;
use crate::schema::Unique;
use crate::tx::functions::{Computation, Update};
use crate::tx::op::ResolvedFact;
use crate::tx::paths::Place;

/// Two rows of one call that may each have computed the same new value.
#[derive(Clone, Copy)]
struct MergedRows {
    places: [Place; 2],
    e: EntityId,
    a: AttrId,
}

pub(super) fn check(calls: &Calls, tx: &Evaluated<'_>) -> Result<()> {
    let mut merged: BTreeMap<usize, Vec<MergedRows>> = BTreeMap::new();
    let is_same_value = |x: &ResolvedFact, y: &ResolvedFact| {
        (x.e, x.a) == (y.e, y.a) && (!tx.is_many(x.a) || x.v.identical(&y.v))
    };
    for facts in tx.places.facts().chunk_by(is_same_value) {
        if facts.len() > 1 || calls.has_repeated_rows {
            let changes = Vec::from_iter(facts.iter().filter(|fact| tx.is_change(fact)));
            check_nested_calls(tx, &changes)?;
            find_merged_rows(calls, tx, &changes, &mut merged);
        }
    }
    for (call, merged) in merged {
        check_merged_rows(tx, &calls.logged[call], &merged)?;
    }
    calls.built_in_reads.iter().try_for_each(|read| check_built_in(tx, read))?;
    check_deletions(tx)
}

/// `changes` are about one value. A function must not make one if a call that it contains does.
fn check_nested_calls(tx: &Evaluated<'_>, changes: &[&ResolvedFact]) -> Result<()> {
    let mut by_owner: FxHashMap<Place, Place> = FxHashMap::default();
    for fact in changes.iter().filter(|fact| !only_names_entity(tx, fact)) {
        if let Some(owner) = tx.owner(fact.place) {
            by_owner.entry(owner).or_insert(fact.place);
        }
    }
    for fact in changes.iter().filter(|fact| !only_names_entity(tx, fact)) {
        let mut outer_calls = tx.places.paths().calls(fact.place).skip(1);
        if let Some(outer) = outer_calls.find_map(|(call, _)| by_owner.get(&call)) {
            return Err(conflict::nested_change(tx, *outer, fact.place, fact.a));
        }
    }
    Ok(())
}

/// True for the key by which a form creates or finds an entity, and for a reference that goes with a deleted entity.
fn only_names_entity(tx: &Evaluated<'_>, fact: &ResolvedFact) -> bool {
    if fact.added {
        let is_key = tx.db.schema().attribute(fact.a).is_some_and(|it| it.unique == Some(Unique::Identity));
        return is_key && tx.datoms(fact.e, fact.a).iter().all(|datom| datom.added);
    }
    matches!(fact.v, Value::Ref(target) if tx.deleted.contains(&target))
}

/// Adds to `merged`, by the index of the call, the rows that make one of `changes` with different computations.
fn find_merged_rows(
    calls: &Calls,
    tx: &Evaluated<'_>,
    changes: &[&ResolvedFact],
    merged: &mut BTreeMap<usize, Vec<MergedRows>>,
) {
    let mut first: FxHashMap<usize, (Computation, Place)> = FxHashMap::default();
    for fact in changes.iter().filter(|fact| fact.added) {
        let mut chain = Vec::new();
        for (place, form) in tx.places.paths().calls(fact.place) {
            let Ok(call) = calls.logged.binary_search_by_key(&place, |call| call.place) else { continue };
            chain.push(call);
            let updates = Vec::from_iter(updates_of(tx, &calls.logged[call], form, fact.a));
            let Some(update) = updates.first() else { continue };
            let (computation, other) = *first.entry(call).or_insert((update.computation, fact.place));
            let rows = MergedRows { places: [other, fact.place], e: fact.e, a: fact.a };
            if updates.iter().any(|update| update.is_repeated) {
                // The value may have been computed by any call that the repeated form contains.
                chain.iter().for_each(|call| merged.entry(*call).or_default().push(rows));
            } else if computation != update.computation {
                merged.entry(call).or_default().push(rows);
            }
        }
    }
}

/// The updates of `a` in the form that `call` has returned at the index `form`.
fn updates_of<'c>(
    tx: &Evaluated<'_>,
    call: &'c LoggedCall,
    form: u32,
    a: AttrId,
) -> impl Iterator<Item = &'c Update> {
    let rest = &call.updates[call.updates.partition_point(|update| update.form < form)..];
    rest.iter().take_while(move |update| update.form == form).filter(move |update| match &update.attribute {
        Some(ident) => tx.db.schema().attribute_of(ident).is_some_and(|attribute| attribute.id == a),
        None => true,
    })
}

/// Rows lose nothing if they would compute the same from the new values, as with a maximum.
fn check_merged_rows(tx: &Evaluated<'_>, call: &LoggedCall, merged: &[MergedRows]) -> Result<()> {
    let values: FxHashSet<_> = merged.iter().map(|rows| (rows.e, rows.a)).collect();
    let branch = Branch::new(tx).after(values.iter().flat_map(|(e, a)| tx.datoms(*e, *a)))?;
    if branch.changes_result(call, &tx.caller.fuel.times(FUEL_FACTOR))? {
        return Err(conflict::merged_rows(tx, merged[0].places, merged[0].a));
    }
    Ok(())
}

/// A built-in operation must not miss an earlier change, if one of the two belongs to a call and the other does not
/// belong to the same.
fn check_built_in(tx: &Evaluated<'_>, read: &BuiltInRead) -> Result<()> {
    let (order, owner) = (tx.order(read.place), tx.owner(read.place));
    let is_missed = |fact: &&ResolvedFact| {
        // The assertion of a value that a set already has would keep a patch from removing it.
        let has_effect = || (fact.added && tx.is_many(fact.a)) || tx.is_change(fact);
        tx.order(fact.place) < order && tx.owner(fact.place) != owner && has_effect()
    };
    match tx.places.about(read.e, read.a).iter().find(is_missed) {
        Some(fact) => Err(conflict::stale_read(tx, read.place, fact.place, read.a)),
        None => Ok(()),
    }
}

/// A deletion must not leave a fact of its entity behind that another part of the transaction adds, or miss an earlier
/// reference to it. As above, one of the two belongs to a call.
fn check_deletions(tx: &Evaluated<'_>) -> Result<()> {
    if tx.deleted.is_empty() {
        return Ok(());
    }
    // The last form that retracts a fact of each deleted entity.
    let mut deletions: FxHashMap<EntityId, Place> = FxHashMap::default();
    for fact in tx.places.facts().iter().filter(|fact| !fact.added && tx.deleted.contains(&fact.e)) {
        let last = deletions.entry(fact.e).or_insert(fact.place);
        *last = std::cmp::max_by_key(*last, fact.place, |place| tx.order(*place));
    }
    for fact in tx.places.facts().iter().filter(|fact| fact.added) {
        let is_earlier = |deletion: &&Place| tx.order(fact.place) < tx.order(**deletion);
        let of_target = match fact.v {
            // The annotation of a transaction may name what it deletes.
            Value::Ref(target) if fact.e.as_t().is_none() => deletions.get(&target).filter(is_earlier),
            _ => None,
        };
        for deletion in of_target.into_iter().chain(deletions.get(&fact.e)) {
            if tx.owner(fact.place) != tx.owner(*deletion) && tx.is_change(fact) {
                return Err(conflict::stale_read(tx, *deletion, fact.place, fact.a));
            }
        }
    }
    Ok(())
}
