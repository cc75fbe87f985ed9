//! Deletion of entities: `:db/retractEntity`, replaced components, and the cascades that follow from both.
//!
//! A cascade is decided after tempids are resolved, because the transaction may give the referring entity another target.
//! It retracts the facts of db-before, so a transaction that also adds to an entity that it cascades to is rejected.

mod replaced;

use std::cmp::Reverse;

use annals_edn::{Code, Error};
use rustc_hash::{FxHashMap, FxHashSet};

use super::expand::{DATOM_BYTES, value_bytes};
use crate::Result;
use crate::database::Db;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::value::Value;
use crate::schema::bootstrap::attr;
use crate::schema::references::OnDelete;
use crate::schema::{Attribute, Cardinality, Schema, TupleKind};
use crate::segment::attempt::overlapped;
use crate::tx::ahead::MissWatch;
use crate::tx::functions::Caller;
use crate::tx::guard::{any_fact, check_attribute};
use crate::tx::limits::Limits;
use crate::tx::op::{Resolved, ResolvedFact};
use crate::tx::paths::Place;
use crate::tx::refusal::{attribute_name, show_value};

/// The most facts that are read before their turn.
const MAX_FACTS_AHEAD: usize = 1 << 17;

/// The entities that one transaction deletes.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    pub(super) deleted: FxHashSet<EntityId>,
    /// each deleted entity with each of its components
    parts: Vec<(EntityId, EntityId)>,
    /// the cascades that are not decided yet
    cascades: Vec<Cascade>,
    /// the size of the retractions that each attribute has caused
    caused_bytes: FxHashMap<AttrId, usize>,
    /// the entities that were read before their turn
    ahead: FxHashMap<EntityId, Links>,
    /// the cascades are being decided
    is_cascading: bool,
    /// the positions of the patches that remove components
    patches: FxHashSet<Place>,
    /// the references that [`super::REMOVE_COMPONENT`] ends
    removals: FxHashSet<replaced::Link>,
}

/// Adds retractions to the facts of a resolved transaction, with the checks that stated ones get.
struct Retractions<'a> {
    facts: &'a mut Vec<ResolvedFact>,
    /// the size of `facts`
    bytes: usize,
    is_guarded: bool,
    limits: &'a Limits,
}

/// What the deletion of one entity reads.
#[derive(Debug)]
struct Links {
    facts: Vec<(AttrId, Value)>,
    /// without the references whose rule rejects the deletion, which a later stage checks
    referrers: Vec<(AttrId, EntityId, T)>,
}

/// A reference to a deleted entity that deletes its own entity.
#[derive(Clone, Copy, Debug)]
struct Cascade {
    referrer: EntityId,
    a: AttrId,
    target: EntityId,
    /// the position of the `:db/retractEntity` that leads to it
    place: Place,
}

impl Deletions {
    /// Calls `retract` for the facts of `root` in `db`, for the references to it that are simply removed, and likewise for
    /// its components. It skips the entities that are deleted already.
    pub(super) fn delete<'a>(
        &mut self,
        (db, schema): (&Db, &'a Schema),
        (root, place): (EntityId, Place),
        retract: impl FnMut(EntityId, &'a Attribute, Value) -> Result<()>,
    ) -> Result<()> {
        self.walk((db, schema), (root, None, place), retract).map_err(|error| self.with_cause(schema, error))
    }

    /// Like [`Deletions::delete`], for an entity that is deleted because of the attribute `cause`.
    fn walk<'a>(
        &mut self,
        (db, schema): (&Db, &'a Schema),
        (root, cause, place): (EntityId, Option<AttrId>, Place),
        mut retract: impl FnMut(EntityId, &'a Attribute, Value) -> Result<()>,
    ) -> Result<()> {
        let mut todo = vec![(root, cause)];
        while let Some((e, cause)) = todo.pop() {
            self.delete_one((db, schema), (e, cause, place), &mut todo, &mut retract)?;
        }
        Ok(())
    }

    /// Deletes `e` unless it is deleted already, and adds its components to `todo`, each with its attribute.
    fn delete_one<'a>(
        &mut self,
        (db, schema): (&Db, &'a Schema),
        (e, cause, place): (EntityId, Option<AttrId>, Place),
        todo: &mut Vec<(EntityId, Option<AttrId>)>,
        retract: &mut impl FnMut(EntityId, &'a Attribute, Value) -> Result<()>,
    ) -> Result<()> {
        if !self.deleted.insert(e) {
            return Ok(());
        }
        let Links { facts, referrers } = self.links((db, schema), e, todo)?;
        if let Some(cause) = cause {
            let bytes = facts.iter().map(|(_, value)| DATOM_BYTES + value_bytes(value));
            *self.caused_bytes.entry(cause).or_default() += bytes.sum::<usize>();
        }
        for (a, value) in facts {
            let Some(attribute) = schema.attribute(a) else { continue };
            if let (true, Value::Ref(part)) = (attribute.component, &value) {
                todo.push((*part, Some(attribute.id)));
                self.parts.push((e, *part));
            }
            if !matches!(attribute.tuple, Some(TupleKind::Composite(_))) {
                retract(e, attribute, value)?;
            }
        }
        for (a, referrer, _) in referrers {
            let Some(attribute) = schema.attribute(a) else { continue };
            if on_delete(schema, a) == OnDelete::Cascade && referrer.partition() != Partition::TX {
                self.cascades.push(Cascade { referrer, a, target: e, place });
            } else {
                *self.caused_bytes.entry(a).or_default() += DATOM_BYTES + value_bytes(&Value::Ref(e));
                retract(referrer, attribute, Value::Ref(e))?;
            }
        }
        Ok(())
    }

    /// Reads `e`. If that misses the cache, it also reads the entities that follow: those in `todo`, and the dependents.
    fn links(
        &mut self,
        (db, schema): (&Db, &Schema),
        e: EntityId,
        todo: &[(EntityId, Option<AttrId>)],
    ) -> Result<Links> {
        if let Some(links) = self.ahead.remove(&e) {
            return Ok(links);
        }
        let watch = MissWatch::start();
        let links = Links::read(db, schema, e);
        if watch.has_missed(db) {
            let mut next = Vec::from_iter(todo.iter().map(|(e, _)| *e));
            next.extend(self.cascades.iter().filter(|_| self.is_cascading).map(|cascade| cascade.referrer));
            links.iter().for_each(|links| links.add_dependents(schema, self.is_cascading, &mut next));
            self.read_ahead((db, schema), next);
        }
        links
    }

    /// Reads the entities in `next` and their dependents, with one round trip for each level.
    #[cold]
    fn read_ahead(&mut self, (db, schema): (&Db, &Schema), mut next: Vec<EntityId>) {
        let mut size: usize = self.ahead.values().map(Links::size).sum();
        while !next.is_empty() {
            let mut level = std::mem::take(&mut next);
            level.retain(|e| !self.deleted.contains(e) && !self.ahead.contains_key(e));
            level.compact().sort_unstable();
            level.dedup();
            let read = |e: &EntityId| {
                if size < MAX_FACTS_AHEAD {
                    let links = Links::read(db, schema, *e)?;
                    size += links.size();
                    links.add_dependents(schema, self.is_cascading, &mut next);
                    self.ahead.insert(*e, links);
                }
                Ok(())
            };
            // The walk repeats a read that has failed, and reports it.
            drop(overlapped(level, read).collect::<Result<()>>());
        }
    }

    /// Adds the facts of replaced components and of all cascades to `resolved`. A reference that the transaction retracts
    /// or replaces causes no cascade.
    ///
    /// # Errors
    /// `DATOMS_CONFLICT`, `TX_TOO_LARGE`, `POLICY_DENIED`, `RESET_TX_INSTANT`, and store errors.
    pub(super) fn cascade(
        &mut self,
        db: &Db,
        resolved: &mut Resolved,
        (caller, limits): (&Caller<'_>, &Limits),
    ) -> Result<()> {
        self.delete_replaced(db, resolved, caller, limits)?;
        if self.cascades.is_empty() {
            return Ok(());
        }
        self.is_cascading = true;
        let (schema, mut applied) = (db.schema(), Vec::new());
        let (mut retracted, mut replaced) = (FxHashSet::default(), FxHashMap::default());
        for fact in &resolved.facts {
            let Value::Ref(target) = fact.v else { continue };
            if !fact.added {
                retracted.insert((fact.e, fact.a, target));
            } else if schema.attribute(fact.a).is_some_and(|it| it.cardinality == Cardinality::One) {
                replaced.insert((fact.e, fact.a), target);
            }
        }
        let mut retractions = Retractions::new(&mut resolved.facts, caller, limits);
        while let Some(cascade @ Cascade { referrer, a, target, place }) = self.cascades.pop() {
            // The deletion of the referrer retracts its reference too, but does not detach it.
            let is_detached = retracted.contains(&(referrer, a, target)) && !self.deleted.contains(&referrer);
            if is_detached || replaced.get(&(referrer, a)).is_some_and(|to| *to != target) {
                continue;
            }
            applied.push(cascade);
            self.walk((db, schema), (referrer, Some(a), place), |e, attribute, v| {
                retractions.push(e, attribute, v, place)
            })
            .map_err(|error| resolved.paths.placed(db, self.with_cause(schema, error), place, None))?;
        }
        self.check_assertions(db, resolved, &applied)
    }

    /// Rejects an assertion about an entity that a cascade deletes, which would leave a part of it. A plain reference to
    /// such an entity is valid, and a later stage rejects a checked one.
    fn check_assertions(&mut self, db: &Db, resolved: &Resolved, applied: &[Cascade]) -> Result<()> {
        let mut assertions = resolved.facts.iter().filter(|fact| fact.added).peekable();
        if assertions.peek().is_none() {
            return Ok(());
        }
        let causes = self.causes(applied);
        for fact in assertions {
            if let Some(cascade) = causes.get(&fact.e) {
                return Err(resolved.paths.placed(db, conflict(db, fact, cascade), fact.place, Some(fact.a)));
            }
        }
        Ok(())
    }

    /// The cascade that deletes each entity, directly or as a component.
    fn causes(&mut self, applied: &[Cascade]) -> FxHashMap<EntityId, Cascade> {
        self.parts.compact().sort_unstable();
        let mut todo = Vec::from_iter(applied.iter().map(|cascade| (cascade.referrer, *cascade)));
        let mut causes = FxHashMap::default();
        while let Some((e, cascade)) = todo.pop() {
            if causes.insert(e, cascade).is_none() {
                let parts = &self.parts[self.parts.partition_point(|(owner, _)| *owner < e)..];
                todo.extend(
                    parts.iter().take_while(|(owner, _)| *owner == e).map(|(_, part)| (*part, cascade)),
                );
            }
        }
        causes
    }

    /// Adds to `TX_TOO_LARGE` the attribute that has caused most of the retractions, because one form cannot be split.
    fn with_cause(&self, schema: &Schema, error: Error) -> Error {
        let largest = self.caused_bytes.iter().max_by_key(|(a, bytes)| (**bytes, Reverse(**a)));
        let cause = largest.and_then(|(a, _)| schema.attribute(*a));
        let Some(cause) = cause.filter(|_| error.code() == Code::TransactionTooLarge) else { return error };
        let name = &cause.ident;
        let step = match on_delete(schema, cause.id) {
            OnDelete::Cascade => format!("delete the entities whose {name} refers to what you delete"),
            _ if cause.component => format!("delete the components in {name}"),
            _ => format!("retract the values of {name} that refer to what you delete"),
        };
        let message = format!("{}, because a deletion cascades through {name}", error.message());
        let named = Error::new(error.code(), message)
            .with("attribute", name)
            .hint(format!("first {step}, in several transactions; or delete fewer entities at once"));
        error.details().iter().fold(named, |named, (detail, value)| named.with(detail.clone(), value))
    }
}

impl<'a> Retractions<'a> {
    fn new(facts: &'a mut Vec<ResolvedFact>, caller: &Caller<'_>, limits: &'a Limits) -> Retractions<'a> {
        let bytes = facts.iter().map(|fact| DATOM_BYTES + value_bytes(&fact.v)).sum();
        Retractions { facts, bytes, is_guarded: caller.guard.is_some(), limits }
    }

    fn push(&mut self, e: EntityId, attribute: &Attribute, v: Value, place: Place) -> Result<()> {
        if self.is_guarded {
            check_attribute(attribute)?;
        }
        if attribute.id == attr::TX_INSTANT && e.partition() == Partition::TX {
            let message = format!("a cascade cannot delete the transaction {e}, which is a component");
            return Err(Error::new(Code::ResetTxInstant, message).with("entity", e));
        }
        self.bytes += DATOM_BYTES + value_bytes(&v);
        self.facts.push(ResolvedFact { e, a: attribute.id, v, added: false, place });
        self.limits.check_size(self.facts.len(), self.bytes)
    }
}

impl Links {
    fn read(db: &Db, schema: &Schema, e: EntityId) -> Result<Links> {
        let mut facts = Vec::new();
        let scanned = any_fact(db, e, |a, value| {
            facts.extend(schema.attribute(a).map(|_| (a, value)));
            false
        });
        // Also after a miss, so that an attempt starts all fetches.
        let referrers = db.referrers_through(e, |a| on_delete(schema, a) != OnDelete::Reject);
        scanned.and(referrers).map(|referrers| Links { facts, referrers })
    }

    fn size(&self) -> usize {
        1 + self.facts.len() + self.referrers.len()
    }

    /// Adds the components, and if `with_cascades` the entities that the deletion may cascade to.
    fn add_dependents(&self, schema: &Schema, with_cascades: bool, dependents: &mut Vec<EntityId>) {
        dependents.extend(self.facts.iter().filter_map(|(a, value)| match value {
            Value::Ref(part) if schema.attribute(*a)?.component => Some(*part),
            _ => None,
        }));
        let cascades = |a: AttrId| with_cascades && on_delete(schema, a) == OnDelete::Cascade;
        dependents.extend(self.referrers.iter().filter(|(a, ..)| cascades(*a)).map(|(_, e, _)| *e));
    }
}

fn on_delete(schema: &Schema, a: AttrId) -> OnDelete {
    schema.reference_rule(a).map_or(OnDelete::Remove, |rule| rule.on_delete)
}

/// The error for an assertion about an entity that `cascade` deletes.
fn conflict(db: &Db, fact: &ResolvedFact, cascade: &Cascade) -> Error {
    let (name, through) = (attribute_name(db, fact.a), attribute_name(db, cascade.a));
    let assertion = format!("[{} {name} {} true]", fact.e, show_value(&fact.v));
    let message = format!(
        "the transaction asserts {assertion}, but deleting entity {} cascades to entity {} through {through}",
        cascade.target, fact.e
    );
    Error::new(Code::DatomsConflict, message)
        .with("d1", assertion)
        .with("d2", format!("[{} {through} {} false]", cascade.referrer, cascade.target))
        .with("entity", fact.e)
        .with("attribute", name)
        .with("value", show_value(&fact.v))
        .hint(format!("omit this write, or give entity {} another {through} to keep it", cascade.referrer))
}
