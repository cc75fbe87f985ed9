//! Decides what reverting a transaction changes, and whether that is possible (docs/design/writing.md#reverts).
//!
//! This file selects the datoms to invert from the log, and rejects the transactions that can never be reverted.
//! [`conflicts`] compares them with the present. The inverted datoms then pass through all later stages like stated
//! ones, so constraints and write policies need no special case.
//!
//! A partial revert would be a wrong result. The inverse of what an excision has left could retract a new value and
//! restore nothing, and a caller with a policy must be able to read every change. A transaction that has lost only its
//! annotations stays revertible. Changes of the schema are not reverted, because an attribute cannot be uninstalled,
//! and the rest would bypass the checks of a migration.

mod conflicts;
mod definitions;
pub(crate) mod log_scans;
mod past;

use std::sync::Arc;

use annals_edn::{Code, Error};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::Result;
use crate::database::{Db, rest_of};
use crate::datoms::datom::Datom;
use crate::datoms::id::{EntityId, Partition, T};
use crate::datoms::value::Value;
use crate::schema::bootstrap::attr;
use crate::schema::{Cardinality, Schema};
use crate::tx::ahead::check_each;
use crate::tx::functions::Caller;
use crate::tx::guard::Guard;
use crate::tx::settle::{self, members};
pub(super) use past::may_have_dropped_facts;

/// What a revert does if its transaction has changed the schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SchemaChanges {
    Reject,
    /// reverts only the data
    Keep,
}

/// The revert of one transaction.
pub(super) struct Revert {
    t: T,
    /// the number of datoms in the log
    logged_datoms: usize,
    /// the datoms to invert, sorted as in a transaction
    changes: Vec<Datom>,
    /// the entity counter before the transaction
    first_counter: u64,
    /// the entities that the revert deletes, recreates or attaches as components; set by [`Revert::check`]
    exclusive: Vec<EntityId>,
}

impl Revert {
    /// Reads transaction `t`, which must exist. `whole` is the unrestricted db-before. O(datoms of `t`).
    ///
    /// # Errors
    /// `NOT_REVERTIBLE`, or `POLICY_DENIED` in its place for a caller with a policy; store errors.
    pub(super) fn of(whole: &Db, t: T, schema_changes: SchemaChanges, caller: &Caller<'_>) -> Result<Revert> {
        let (mut datoms, is_excised) = logged(whole, t)?;
        let before = whole.transaction(T(t.0 - 1))?;
        let first_counter = before.map_or_else(|| whole.options().first_counter(), |row| row.next_counter);
        let logged_datoms = datoms.len();
        let mut revert =
            Revert { t, logged_datoms, changes: Vec::new(), first_counter, exclusive: Vec::new() };
        let rejects_schema = schema_changes == SchemaChanges::Reject;
        let definitions = definitions::changed(whole, &datoms, caller.guard.is_none())?;
        let mut obstacle = if is_excised { Some(excised(t)) } else { excision_record(&datoms) };
        if rejects_schema && obstacle.is_none() {
            obstacle = definitions::error(whole, &definitions);
        }

        let kept = definitions.iter().map(|datom| datom.e).chain([EntityId::of_tx(t)]).collect();
        let kept = revert.with_new_components(whole, &datoms, kept);
        if obstacle.is_none() && !definitions.is_empty() {
            obstacle = definitions::partial_restoration(whole, &datoms, &kept)?;
        }
        datoms.retain(|datom| !kept.contains(&datom.e));
        let has_effect = !datoms.is_empty();
        datoms.retain(|datom| members(whole.schema(), datom.a).is_empty());
        if rejects_schema && has_effect && datoms.is_empty() {
            let error = not_revertible(t, "it only computed composite tuples");
            obstacle.get_or_insert(error.hint("a composite follows its members, so change those instead"));
        }
        // One error for all causes, so that a transaction of others looks like an empty one.
        if let Some(guard) = caller.guard
            && (obstacle.is_some()
                || datoms.is_empty()
                || guard.readable.shown(datoms.clone())?.len() < datoms.len())
        {
            return Err(denied(t));
        }
        obstacle.map_or(Ok(()), Err)?;
        revert.changes = datoms;
        Ok(revert)
    }

    /// The number of datoms of the transaction, including those that are not inverted.
    pub(super) fn logged_datoms(&self) -> usize {
        self.logged_datoms
    }

    /// The datoms to invert, grouped by entity and attribute, with the retractions first.
    pub(super) fn fields(&self) -> impl Iterator<Item = &[Datom]> {
        self.changes.chunk_by(|x, y| (x.e, x.a) == (y.e, y.a))
    }

    /// Checks that everything which the revert changes is as the transaction left it.
    ///
    /// # Errors
    /// `REVERT_CONFLICT`, `NOT_REVERTIBLE`, `POLICY_DENIED`, `CANCELLED`, and store errors.
    pub(super) fn check(&mut self, whole: &Db, caller: &Caller<'_>) -> Result<()> {
        self.exclusive = conflicts::check(self, whole, caller)?;
        caller.guard.map_or(Ok(()), |guard| self.check_hidden_values(whole, &guard))
    }

    /// A restored value must not replace a hidden one. This reveals no more than `:db/cas` with nil does.
    fn check_hidden_values(&self, whole: &Db, guard: &Guard<'_>) -> Result<()> {
        check_each(whole, self.fields(), |field| {
            let [old @ Datom { added: false, .. }] = field else { return Ok(()) };
            if whole.schema().attribute(old.a).is_some_and(|it| it.cardinality == Cardinality::One) {
                guard.check_swap(whole, (old.e, old.a, old.v.clone()), true).map_err(|error| {
                    if error.code() == Code::PolicyDenied { denied(self.t) } else { error }
                })?;
            }
            Ok(())
        })
    }

    /// The entities in `todo`, and the components that the transaction created for them. `datoms` are sorted.
    fn with_new_components(&self, db: &Db, datoms: &[Datom], mut todo: Vec<EntityId>) -> FxHashSet<EntityId> {
        let mut found = FxHashSet::default();
        while let Some(e) = todo.pop() {
            if found.insert(e) {
                let own = datoms[datoms.partition_point(|datom| datom.e < e)..].iter();
                let parts = own.take_while(|datom| datom.e == e).filter_map(|it| component(db.schema(), it));
                todo.extend(parts.filter(|part| self.has_allocated(db, *part)));
            }
        }
        found
    }

    /// True if the id of `e` was unused before the transaction. Where users choose ids, that is unknown.
    fn has_allocated(&self, db: &Db, e: EntityId) -> bool {
        let is_counted = match e.partition() {
            Partition::EXPLICIT => !db.options().schema_on_write,
            partition => partition >= Partition::USER,
        };
        is_counted && e.counter() >= self.first_counter
    }

    /// The facts that the revert asserts again.
    fn restored(&self) -> impl Iterator<Item = &Datom> {
        self.changes.iter().filter(|datom| !datom.added)
    }
}

/// Each revert is checked against db-before, so one must not restore a fact of an entity that another one handles as a
/// whole, or a reference to it.
///
/// # Errors
/// `DATOMS_CONFLICT`.
pub(super) fn check_independent(reverts: &[Revert]) -> Result<()> {
    let mut owners: FxHashMap<EntityId, Vec<T>> = FxHashMap::default();
    for revert in reverts.iter().filter(|_| reverts.len() > 1) {
        revert.exclusive.iter().for_each(|e| owners.entry(*e).or_default().push(revert.t));
    }
    for revert in reverts {
        for e in revert.restored().flat_map(|datom| targets(&datom.v).chain([datom.e])) {
            if let Some(other) = owners.get(&e).into_iter().flatten().find(|t| **t != revert.t) {
                let (one, two) = (revert.t.min(*other).0, revert.t.max(*other).0);
                let message = format!("the reverts of transactions {one} and {two} conflict over entity {e}");
                return Err(Error::new(Code::DatomsConflict, message)
                    .with("entity", e)
                    .hint("revert them in separate transactions, the later one first"));
            }
        }
    }
    Ok(())
}

/// The sorted datoms of transaction `t`, and whether an excision, pending or applied, has removed one of its changes.
fn logged(whole: &Db, t: T) -> Result<(Vec<Datom>, bool)> {
    let Some(body) = whole.with_excised().log(t, T(t.0 + 1), 1)?.pop() else { return Ok((Vec::new(), true)) };
    let mut datoms = rest_of(&[], whole, &body)?.unwrap_or_else(|| Arc::unwrap_or_clone(body)).datoms;
    settle::sort(&mut datoms);
    Ok((datoms, !whole.partly_excised(t, t)?.is_empty()))
}

/// The error for a transaction that requested an excision, or retracted the record of one.
fn excision_record(datoms: &[Datom]) -> Option<Error> {
    let request = datoms.iter().find(|datom| datom.a == attr::EXCISE)?;
    // Deleting the target of an excision retracts the request. Asserting that again would excise more.
    let (cause, hint) = match request.added {
        true => ("it requested an excision", "excised data cannot be recovered"),
        false => ("it retracted the record of an excision", WRITE_EXPLICITLY),
    };
    Some(not_revertible(request.t, cause).hint(hint))
}

/// The entity that `datom` refers to as a component.
fn component(schema: &Schema, datom: &Datom) -> Option<EntityId> {
    let Value::Ref(part) = datom.v else { return None };
    schema.attribute(datom.a)?.component.then_some(part)
}

/// The entities that a value refers to.
fn targets(value: &Value) -> impl Iterator<Item = EntityId> {
    let slots = if let Value::Tuple(slots) = value { &slots[..] } else { &[] };
    let values = slots.iter().flatten().chain([value]);
    values.filter_map(|value| if let Value::Ref(e) = value { Some(*e) } else { None })
}

/// The way out of a rejection that no other revert removes.
const WRITE_EXPLICITLY: &str = "read the transaction with 'annals log', and write the changes that you want";

fn not_revertible(t: T, cause: &str) -> Error {
    let message = format!("cannot revert transaction {}, because {cause}", t.0);
    Error::new(Code::NotRevertible, message).with("t", t.0)
}

fn excised(t: T) -> Error {
    not_revertible(t, "a part of it has been excised").hint(WRITE_EXPLICITLY)
}

fn denied(t: T) -> Error {
    Error::new(Code::PolicyDenied, format!("the policy does not permit reverting transaction {}", t.0))
        .with("t", t.0)
        .hint(
            "the caller must be able to read every change of the transaction; ask a writer without a policy",
        )
}
