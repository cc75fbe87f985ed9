//! Finds the changes that the reads of a call do not reveal as lost: those of a function and its nested call, those of the
//! rows of one template, and those that a built-in operation does not see.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};

use super::branches::Branches;
use super::{BuiltInRead, Calls, Evaluated, LoggedCall, conflict};
use crate::Result;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::value::Value;
use crate::schema::Unique;
use crate::tx::functions::{Computation, Update};
use crate::tx::op::ResolvedFact;
use crate::tx::paths::Place;

/// Two rows of one call that may each have computed the same new value.
struct MergedRows {
    places: [Place; 2],
    e: EntityId,
    a: AttrId,
}

pub(super) fn check(calls: &Calls, tx: &Evaluated<'_>) -> Result<()> {
    let has_repeated_rows =
        calls.logged.iter().flat_map(|call| &call.updates).any(|update| update.is_repeated);
    let mut merged: BTreeMap<usize, Vec<MergedRows>> = BTreeMap::new();
    let is_same_value = |x: &ResolvedFact, y: &ResolvedFact| {
        (x.e, x.a) == (y.e, y.a) && (!tx.is_many(x.a) || x.v.identical(&y.v))
    };
    for facts in tx.places.facts().chunk_by(is_same_value) {
        if facts.len() > 1 || has_repeated_rows {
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
        for (place, form) in tx.places.paths().calls(fact.place) {
            let Ok(call) = calls.logged.binary_search_by_key(&place, |call| call.place) else { continue };
            let Some(update) = update_of(tx, &calls.logged[call], form, fact.a) else { continue };
            let (computation, other) = *first.entry(call).or_insert((update.computation, fact.place));
            if update.is_repeated || computation != update.computation {
                merged.entry(call).or_default().push(MergedRows {
                    places: [other, fact.place],
                    e: fact.e,
                    a: fact.a,
                });
            }
        }
    }
}

/// The update of `a` in the form that `call` has returned at the index `form`.
fn update_of<'c>(tx: &Evaluated<'_>, call: &'c LoggedCall, form: u32, a: AttrId) -> Option<&'c Update> {
    let rest = &call.updates[call.updates.partition_point(|update| update.form < form)..];
    rest.iter().take_while(|update| update.form == form).find(|update| match &update.attribute {
        Some(ident) => tx.db.schema().attribute_of(ident).is_some_and(|attribute| attribute.id == a),
        None => true,
    })
}

/// Rows lose nothing if they would compute the same from the new values, as with a maximum.
fn check_merged_rows(tx: &Evaluated<'_>, call: &LoggedCall, merged: &[MergedRows]) -> Result<()> {
    let values: FxHashSet<_> = merged.iter().map(|rows| (rows.e, rows.a)).collect();
    let branches = Branches::new(tx).after(values.iter().flat_map(|(e, a)| tx.datoms(*e, *a)))?;
    if branches.differ_for(call, &tx.caller.fuel.times(2))? {
        return Err(conflict::merged_rows(tx, merged[0].places, merged[0].a));
    }
    Ok(())
}

/// A built-in operation must not miss an earlier change, if one of the two belongs to a call and the other does not
/// belong to the same.
fn check_built_in(tx: &Evaluated<'_>, read: &BuiltInRead) -> Result<()> {
    let (order, owner) = (tx.order(read.place), tx.owner(read.place));
    let is_missed = |fact: &&ResolvedFact| {
        tx.order(fact.place) < order && tx.owner(fact.place) != owner && tx.is_change(fact)
    };
    match tx.places.about(read.e, read.a).iter().find(is_missed) {
        Some(fact) => Err(conflict::stale_read(tx, read.place, fact.place, read.a)),
        None => Ok(()),
    }
}

/// A call that deletes an entity must not miss a fact that an earlier form has added to it.
fn check_deletions(tx: &Evaluated<'_>) -> Result<()> {
    if tx.deleted.is_empty() {
        return Ok(());
    }
    for facts in tx.places.facts().chunk_by(|x, y| x.e == y.e) {
        if !tx.deleted.contains(&facts[0].e) {
            continue;
        }
        let added = facts.iter().filter(|fact| fact.added && tx.is_change(fact));
        let Some(first) = added.min_by_key(|fact| tx.order(fact.place)) else { continue };
        let is_later_call = |fact: &&ResolvedFact| {
            let owner = tx.owner(fact.place);
            !fact.added
                && owner.is_some()
                && owner != tx.owner(first.place)
                && tx.order(first.place) < tx.order(fact.place)
        };
        if let Some(deletion) = facts.iter().find(is_later_call) {
            return Err(conflict::stale_read(tx, deletion.place, first.place, first.a));
        }
    }
    Ok(())
}
