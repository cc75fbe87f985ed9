//! Finds the later changes that prevent a revert.
//!
//! Only the present state counts, so a change that was itself undone is not a conflict. Every fact is read through the
//! caller's policy, so a hidden one is neither named nor noticed.
//!
//! Facts alone would leave half an entity, so entities are checked too:
//!
//! | The transaction | The entity must |
//! |---|---|
//! | Created it | Have no other fact, and no reference that was added later |
//! | Deleted it | Have no fact |
//! | Retracted a fact of it or a reference to it | Still exist |
//! | Detached it as a component | Have no later owner |
//!
//! The log does not record which case applies. Usually the id or an older current fact decides. Otherwise the entity is
//! read as of the transaction, and where history is dropped, the later log is scanned.

use std::cell::Cell;

use annals_edn::{Code, Error};
use rustc_hash::FxHashSet;

use super::past::{find_fact, with_older_facts};
use super::{Revert, WRITE_EXPLICITLY, component, not_revertible, targets};
use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Key, Range};
use crate::datoms::value::Value;
use crate::excision::TERMS;
use crate::schema::Cardinality;
use crate::tx::ahead::each;
use crate::tx::functions::Caller;
use crate::tx::refusal::{attribute_name, show_value};
use crate::tx::settle::members;

/// The maximum number of conflicts that an error names. The search ends at the next one.
const MAX_NAMED: usize = 8;

/// A later change.
#[derive(PartialEq)]
enum Conflict {
    /// this current fact was asserted later
    Asserted(Datom),
    /// the first fact, which the transaction asserted, was replaced by the second
    Replaced(Datom, Datom),
    /// this fact, which the transaction asserted, is no longer current
    Retracted(Datom),
    /// the entity was deleted, and the revert would restore this fact about it or reference to it
    Deleted(EntityId, Datom),
}

/// An entity whose conflicts depend on whether it had facts that the transaction left alone.
struct UndecidedEntity {
    e: EntityId,
    /// the conflict if it had some
    if_older: Option<Conflict>,
    /// the conflicts if it had none, so that the transaction created or deleted it
    otherwise: Vec<Conflict>,
}

/// The comparison of one transaction with the present.
struct ConflictSearch<'a> {
    revert: &'a Revert,
    /// the part of db-before that the caller can read
    db: &'a Db,
    /// the facts that the transaction asserted
    asserted: &'a FxHashSet<(EntityId, AttrId, &'a Value)>,
    found: Vec<Conflict>,
    undecided: Vec<UndecidedEntity>,
    exclusive: Vec<EntityId>,
}

/// Returns the entities that `revert` deletes, recreates or attaches as components.
///
/// # Errors
/// `REVERT_CONFLICT`, `NOT_REVERTIBLE`, `CANCELLED`, and store errors.
pub(super) fn check(revert: &Revert, whole: &Db, caller: &Caller<'_>) -> Result<Vec<EntityId>> {
    let asserted = revert.changes.iter().filter(|datom| datom.added);
    let asserted = asserted.map(|datom| (datom.e, datom.a, &datom.v)).collect();
    let mut search = ConflictSearch::new(revert, caller.readable(whole), &asserted);
    search.each(revert.fields(), ConflictSearch::check_field)?;
    search.each(revert.changes.chunk_by(|x, y| x.e == y.e), ConflictSearch::check_entity)?;
    search.each(revert.restored(), ConflictSearch::check_owners)?;
    let mut seen: FxHashSet<EntityId> = revert.changes.iter().map(|datom| datom.e).collect();
    let references = revert.restored().flat_map(|datom| targets(&datom.v).map(move |e| (e, datom)));
    search.each(references.filter(|(e, _)| seen.insert(*e)), ConflictSearch::check_target)?;
    if search.found.len() <= MAX_NAMED {
        search.decide(whole, caller)?;
    }
    if search.found.is_empty() { Ok(search.exclusive) } else { Err(search.error()?) }
}

impl<'a> ConflictSearch<'a> {
    fn new(revert: &'a Revert, db: &'a Db, asserted: &'a FxHashSet<(EntityId, AttrId, &'a Value)>) -> Self {
        ConflictSearch {
            revert,
            db,
            asserted,
            found: Vec::new(),
            undecided: Vec::new(),
            exclusive: Vec::new(),
        }
    }

    /// Checks `items` until enough conflicts are known.
    fn each<X: Copy>(
        &mut self,
        items: impl Iterator<Item = X>,
        check: impl Fn(&mut Self, X) -> Result<()>,
    ) -> Result<()> {
        let ConflictSearch { revert, db, asserted, .. } = *self;
        let is_open = Cell::new(true);
        let hint = |item: &X| {
            if is_open.get() {
                drop(check(&mut ConflictSearch::new(revert, db, asserted), *item));
            }
        };
        each(db, items, hint, |item| {
            is_open.set(self.found.len() <= MAX_NAMED);
            if is_open.get() { check(self, item) } else { Ok(()) }
        })
    }

    /// The values of one attribute of one entity must be as the transaction left them.
    fn check_field(&mut self, datoms: &[Datom]) -> Result<()> {
        let (e, a) = (datoms[0].e, datoms[0].a);
        let (retracted, asserted) = datoms.split_at(datoms.partition_point(|datom| !datom.added));
        if self.db.schema().attribute(a).is_some_and(|it| it.cardinality == Cardinality::Many) {
            return self.each(datoms.iter(), Self::check_member);
        }
        let held = self.db.values(e, a)?.pop().map(|(v, t)| Datom { e, a, v, t, added: true });
        let other = held.clone().filter(|held| !self.is_asserted(held));
        match (other, asserted.first()) {
            (Some(new), Some(old)) if new.t > self.revert.t => {
                self.note(Conflict::Replaced(old.clone(), new))
            }
            (Some(new), None) if new.t > self.revert.t => self.note(Conflict::Asserted(new)),
            // The attribute had cardinality many.
            (other, _) if retracted.len() + usize::from(other.is_some()) > 1 => {
                return Err(self.unrestorable(e, a, "it now has cardinality one"));
            }
            _ => {
                let is_gone = |datom: &&Datom| held.as_ref().is_none_or(|held| held.v != datom.v);
                asserted
                    .iter()
                    .filter(is_gone)
                    .for_each(|datom| self.note(Conflict::Retracted(datom.clone())));
            }
        }
        Ok(())
    }

    /// One value of a cardinality-many attribute.
    fn check_member(&mut self, datom: &Datom) -> Result<()> {
        match self.db.holds(datom.e, datom.a, &datom.v.as_ref())? {
            None if datom.added => self.note(Conflict::Retracted(datom.clone())),
            Some(_) if !datom.added && self.is_asserted(datom) => {
                return Err(self.unrestorable(datom.e, datom.a, "only the scale of a decimal has changed"));
            }
            Some(t) if !datom.added => {
                self.note(Conflict::Asserted(Datom { t, added: true, ..datom.clone() }))
            }
            _ => {}
        }
        Ok(())
    }

    /// An entity that the transaction created or deleted must have gained nothing since, and any other must still exist.
    fn check_entity(&mut self, datoms: &[Datom]) -> Result<()> {
        let first = &datoms[0];
        if first.e.partition() == Partition::TX || datoms.iter().any(|datom| datom.added != first.added) {
            return Ok(());
        }
        let Some(mut later) = self.only_later_facts(first.e)? else { return Ok(()) };
        if later.is_empty() {
            self.exclusive.push(first.e);
        }
        if first.added {
            // The record of an excision outlives its target anyway.
            later.extend(self.later_references(first.e, |a| !TERMS.contains(&a))?);
        }
        if first.added && self.revert.has_allocated(self.db, first.e) {
            later.into_iter().for_each(|conflict| self.note(conflict));
        } else if !later.is_empty() {
            self.undecided.push(UndecidedEntity { e: first.e, if_older: None, otherwise: later });
        } else if !first.added {
            self.note_empty(first.e, first);
        }
        Ok(())
    }

    /// A component that is attached again must not have found another owner.
    fn check_owners(&mut self, restored: &Datom) -> Result<()> {
        let schema = self.db.schema();
        let Some(part) = component(schema, restored) else { return Ok(()) };
        self.exclusive.push(part);
        let is_component = |a| schema.attribute(a).is_some_and(|attribute| attribute.component);
        self.later_references(part, is_component)?.into_iter().for_each(|conflict| self.note(conflict));
        Ok(())
    }

    /// The target of a restored reference must not have been deleted.
    fn check_target(&mut self, (target, restored): (EntityId, &Datom)) -> Result<()> {
        if !find_fact(self.db, target, |_| true)? {
            self.note_empty(target, restored);
        }
        Ok(())
    }

    /// Some of the facts that `e` has gained since the transaction; `None` if it has an older one.
    fn only_later_facts(&self, e: EntityId) -> Result<Option<Vec<Conflict>>> {
        let (mut later, mut has_older) = (Vec::new(), false);
        find_fact(self.db, e, |fact| {
            has_older = fact.t < self.revert.t;
            if !self.is_asserted(&fact) && members(self.db.schema(), fact.a).is_empty() {
                later.push(Conflict::Asserted(fact));
            }
            has_older || later.len() > MAX_NAMED
        })?;
        Ok((!has_older).then_some(later))
    }

    /// Some of the references to `target` that were added since the transaction. One that existed before it and has been
    /// restored does not count.
    fn later_references(&self, target: EntityId, through: impl Fn(AttrId) -> bool) -> Result<Vec<Conflict>> {
        let mut later = Vec::new();
        for (a, e, t) in self.db.referrers_through(target, through)? {
            let fact = Datom { e, a, v: Value::Ref(target), t, added: true };
            if later.len() <= MAX_NAMED
                && t > self.revert.t
                && !self.is_asserted(&fact)
                && self.db.as_of(T(self.revert.t.0 - 1)).holds(e, a, &fact.v.as_ref())?.is_none()
            {
                later.push(Conflict::Asserted(fact));
            }
        }
        Ok(later)
    }

    /// Records that `e`, which `restored` needs, has no facts now.
    fn note_empty(&mut self, e: EntityId, restored: &Datom) {
        let if_older = Some(Conflict::Deleted(e, restored.clone()));
        self.undecided.push(UndecidedEntity { e, if_older, otherwise: Vec::new() });
    }

    /// Reads the past of the entities that the present does not decide.
    fn decide(&mut self, whole: &Db, caller: &Caller<'_>) -> Result<()> {
        let undecided = std::mem::take(&mut self.undecided);
        let entities = undecided.iter().map(|entity| entity.e);
        let older = with_older_facts(whole, self.revert.t, entities, caller)?;
        for UndecidedEntity { e, if_older, otherwise } in undecided {
            let conflicts = if older.contains(&e) { Vec::from_iter(if_older) } else { otherwise };
            conflicts.into_iter().for_each(|conflict| self.note(conflict));
        }
        Ok(())
    }

    fn is_asserted(&self, fact: &Datom) -> bool {
        self.asserted.contains(&(fact.e, fact.a, &fact.v))
    }

    fn note(&mut self, conflict: Conflict) {
        let is_known = self.found.iter().any(|known| match (known, &conflict) {
            (Conflict::Replaced(_, known), Conflict::Asserted(fact)) => known == fact,
            _ => *known == conflict,
        });
        if !is_known && self.found.len() <= MAX_NAMED {
            self.found.push(conflict);
        }
    }

    fn unrestorable(&self, e: EntityId, a: AttrId, why: &str) -> Error {
        let attribute = attribute_name(self.db, a);
        not_revertible(self.revert.t, &format!("{attribute} of entity {e} cannot be restored: {why}"))
            .with("entity", e)
            .with("attribute", attribute)
            .hint(WRITE_EXPLICITLY)
    }

    /// The error that names the conflicts, of which there must be one.
    fn error(&self) -> Result<Error> {
        let named = self.found.iter().take(MAX_NAMED).map(|conflict| self.describe(conflict));
        let mut named = named.collect::<Result<Vec<String>>>()?;
        named.extend((self.found.len() > MAX_NAMED).then(|| "and more".to_owned()));
        let t = self.revert.t.0;
        let message =
            format!("cannot revert transaction {t}, because of later changes: {}", named.join("; "));
        let (Conflict::Asserted(first)
        | Conflict::Replaced(first, _)
        | Conflict::Retracted(first)
        | Conflict::Deleted(_, first)) = &self.found[0];
        Ok(Error::new(Code::RevertConflict, message)
            .with("t", t)
            .with("entity", first.e)
            .with("attribute", attribute_name(self.db, first.a))
            .hint("revert the later transactions first, newest first, or write the changes that you want"))
    }

    fn describe(&self, conflict: &Conflict) -> Result<String> {
        let show = |it: &Datom| format!("[{} {} {}]", it.e, attribute_name(self.db, it.a), show_value(&it.v));
        Ok(match conflict {
            Conflict::Asserted(fact) => format!("{} was asserted at t {}", show(fact), fact.t.0),
            Conflict::Replaced(old, new) => {
                format!("{} was replaced by {} at t {}", show(old), show_value(&new.v), new.t.0)
            }
            Conflict::Retracted(fact) => {
                let when = self.retracted_at(fact)?.map(|t| format!(" at t {}", t.0));
                format!("{} was retracted{}", show(fact), when.unwrap_or_default())
            }
            Conflict::Deleted(e, fact) => format!("entity {e} of {} was deleted", show(fact)),
        })
    }

    /// The t of the last retraction of `fact`, if the history has it.
    fn retracted_at(&self, fact: &Datom) -> Result<Option<T>> {
        let key = Key { e: Some(fact.e), a: Some(fact.a), v: Some(fact.v.clone()) };
        let (history, mut batch) = (self.db.history(), Batch::new(None));
        history.scan(&Range::prefix(Index::Eavt, key), Columns::T.with(Columns::ADDED)).next(&mut batch)?;
        let retractions = (0..batch.rows).filter(|row| !batch.added[*row]).map(|row| T(batch.t[row]));
        Ok(retractions.max().filter(|t| *t > self.revert.t))
    }
}
