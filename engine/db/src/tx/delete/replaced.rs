//! Deletes the components that a transaction replaces, unless they have another owner afterward.
//!
//! After tempids are resolved, each component that a patch removes or a new value supersedes is a *candidate*. It is
//! deleted unless the transaction retracts that reference explicitly, or an owner remains that is not one of its own
//! components. Its components then become candidates, so one that has moved to the new component survives. Schema
//! elements and transactions are never deleted in this way.

use annals_edn::{Code, Dialect, Error};
use rustc_hash::{FxHashMap, FxHashSet};

use super::{Deletions, Links, Retractions};
use crate::Result;
use crate::database::Db;
use crate::database::recording::unrecorded;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, EntityId, Partition};
use crate::datoms::value::Value;
use crate::schema::{Cardinality, Schema};
use crate::tx::ahead::each;
use crate::tx::functions::Caller;
use crate::tx::limits::Limits;
use crate::tx::op::{Resolved, ResolvedFact};
use crate::tx::paths::Place;
use crate::tx::refusal::{attribute_name, show_value};
use crate::tx::settle::NewEntities;

/// A reference from an owner to a component.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Link {
    owner: EntityId,
    a: AttrId,
    part: EntityId,
}

/// A reference that the transaction ends without a retraction that names it.
#[derive(Clone, Copy)]
struct Replacement {
    link: Link,
    place: Place,
}

/// A component that has lost an owner.
#[derive(Clone, Copy)]
struct Candidate {
    /// the reference that it has lost
    link: Link,
    /// the replacement of this component, or of one that owns it
    cause: Replacement,
}

/// What the transaction does to the ownership of components.
#[derive(Default)]
struct Ownership {
    /// the references that it ends in any way
    ended: FxHashSet<Link>,
    /// those that it retracts explicitly
    detached: FxHashSet<Link>,
    /// the components of `detached`
    detached_parts: FxHashSet<EntityId>,
    /// the components that it asserts an owner for
    attached: FxHashSet<EntityId>,
}

impl Deletions {
    /// Records that the retractions at `place` are those of a patch, which replaces values instead of detaching them.
    pub(in crate::tx) fn note_patch(&mut self, place: Place) {
        self.patches.insert(place);
    }

    /// Records that every retraction of this reference is like that of a patch.
    pub(in crate::tx) fn note_removal(&mut self, owner: EntityId, a: AttrId, part: EntityId) {
        self.removals.insert(Link { owner, a, part });
    }

    /// Whether the retraction of `link` at `place` replaces the component instead of detaching it.
    fn is_replacing(&self, link: Link, place: Place) -> bool {
        self.patches.contains(&place) || self.removals.contains(&link)
    }

    /// Adds the deletions of replaced components to `resolved`. `db` is the part of db-before that the caller can read.
    pub(super) fn delete_replaced(
        &mut self,
        db: &Db,
        resolved: &mut Resolved,
        caller: &Caller<'_>,
        limits: &Limits,
    ) -> Result<()> {
        let replacements = self.replacements(db, &resolved.facts)?;
        if replacements.is_empty() {
            return Ok(());
        }
        let ownership = self.ownership(db.schema(), &resolved.facts, &replacements);
        let mut level = Vec::new();
        for cause in replacements {
            // Only Annals has patches, so they have no other result to be compatible with.
            let is_patch = self.is_replacing(cause.link, cause.place);
            if is_patch || resolved.paths.dialect_at(cause.place, caller.actor) == Dialect::Native {
                level.push(Candidate { link: cause.link, cause });
            }
        }
        let mut retractions = Retractions::new(&mut resolved.facts, caller, limits);
        let mut causes = FxHashMap::default();
        // A hidden owner keeps its component too.
        let whole = if db.is_restricted() { unrecorded(&db.unrestricted()) } else { db.clone() };
        // A shared component is a candidate again whenever one of its owners is deleted.
        while !level.is_empty() {
            let mut candidates = std::mem::take(&mut level);
            candidates.retain(|candidate| ownership.may_delete(candidate));
            candidates.compact().sort_by_key(|candidate| candidate.link.part);
            candidates.dedup_by_key(|candidate| candidate.link.part);
            let hint = |candidate: &Candidate| drop(Links::read(db, db.schema(), candidate.link.part));
            each(db, candidates, hint, |candidate @ Candidate { link, cause }| {
                if self.deleted.contains(&link.part) || self.has_owner(&whole, &candidate, &ownership)? {
                    return Ok(());
                }
                causes.insert(link.part, cause);
                let parts = self.delete_orphan(db, link, cause.place, &mut retractions);
                let placed = |error| resolved.paths.placed(db, error, cause.place, Some(cause.link.a));
                level.extend(parts.map_err(placed)?.into_iter().map(|link| Candidate { link, cause }));
                Ok(())
            })?;
        }
        for fact in resolved.facts.iter().filter(|fact| fact.added) {
            if let Some(cause) = causes.get(&fact.e) {
                let error = conflict(db, fact, cause.link);
                return Err(resolved.paths.placed(db, error, fact.place, Some(fact.a)));
            }
        }
        Ok(())
    }

    /// The components that a patch removes, and those that a new value of a cardinality-one attribute supersedes.
    fn replacements(&self, db: &Db, facts: &[ResolvedFact]) -> Result<Vec<Replacement>> {
        let (schema, fresh) = (db.schema(), NewEntities::of(db));
        let (mut found, mut assignments) = (Vec::new(), Vec::new());
        for fact in facts {
            if !matches!(fact.v, Value::Ref(_)) || fresh.has(fact.e) {
                continue;
            }
            let Some(link) = Link::of(schema, fact) else { continue };
            let is_single = schema.attribute(fact.a).is_some_and(|it| it.cardinality == Cardinality::One);
            if fact.added && is_single {
                assignments.push(Replacement { link, place: fact.place });
            } else if !fact.added && self.is_replacing(link, fact.place) {
                found.push(Replacement { link, place: fact.place });
            }
        }
        let hint = |new: &Replacement| drop(db.values(new.link.owner, new.link.a));
        each(db, assignments, hint, |Replacement { link, place }| {
            if let Some((Value::Ref(old), _)) = db.values(link.owner, link.a)?.pop()
                && old != link.part
            {
                found.push(Replacement { link: Link { part: old, ..link }, place });
            }
            Ok(())
        })?;
        Ok(found)
    }

    fn ownership(&self, schema: &Schema, facts: &[ResolvedFact], replacements: &[Replacement]) -> Ownership {
        let mut ownership = Ownership::default();
        ownership.ended.extend(replacements.iter().map(|replacement| replacement.link));
        for fact in facts {
            let Some(link) = Link::of(schema, fact) else { continue };
            if fact.added {
                ownership.attached.insert(link.part);
                continue;
            }
            ownership.ended.insert(link);
            if !self.is_replacing(link, fact.place) {
                ownership.detached.insert(link);
                ownership.detached_parts.insert(link.part);
            }
        }
        ownership
    }

    /// Whether the component of `candidate` keeps an owner that is not one of its own components, as it can be in a cycle.
    fn has_owner(&self, db: &Db, candidate: &Candidate, ownership: &Ownership) -> Result<bool> {
        let part = candidate.link.part;
        let mut unvisited = self.remaining_links(db, part, ownership)?;
        if unvisited.is_empty() {
            return Ok(false);
        }
        // The direct and indirect owners, each with its components among them.
        let mut owners: FxHashMap<EntityId, Vec<EntityId>> = FxHashMap::from_iter([(part, Vec::new())]);
        while let Some(Link { owner, part: owned, .. }) = unvisited.pop() {
            if !owners.contains_key(&owner) {
                let links = self.remaining_links(db, owner, ownership)?;
                let is_detached = ownership.detached_parts.contains(&owner);
                if links.is_empty() || is_detached || ownership.keeps(owner, candidate.cause) {
                    return Ok(true);
                }
                unvisited.extend(links);
            }
            owners.entry(owner).or_default().push(owned);
        }
        let mut own = vec![part];
        while let Some(e) = own.pop() {
            own.extend(owners.remove(&e).unwrap_or_default());
        }
        Ok(!owners.is_empty())
    }

    /// The references from the owners of `part` that the transaction does not end.
    fn remaining_links(&self, db: &Db, part: EntityId, ownership: &Ownership) -> Result<Vec<Link>> {
        let owners = db.referrers_through(part, |a| is_component(db.schema(), a))?;
        let mut links = Vec::from_iter(owners.into_iter().map(|(a, owner, _)| Link { owner, a, part }));
        links.retain(|link| !self.deleted.contains(&link.owner) && !ownership.ended.contains(link));
        Ok(links)
    }

    /// Deletes the component of `link`, and returns the references to its own components.
    fn delete_orphan(
        &mut self,
        db: &Db,
        link: Link,
        place: Place,
        retractions: &mut Retractions<'_>,
    ) -> Result<Vec<Link>> {
        let (schema, owner, mut parts) = (db.schema(), link.part, Vec::new());
        let mut retract = |e, attribute: &_, v| retractions.push(e, attribute, v, place);
        self.delete_one((db, schema), (owner, Some(link.a), place), &mut parts, &mut retract)
            .map_err(|error| self.with_cause(schema, error))?;
        Ok(parts.into_iter().filter_map(|(part, a)| Some(Link { owner, a: a?, part })).collect())
    }
}

impl Link {
    fn of(schema: &Schema, fact: &ResolvedFact) -> Option<Link> {
        let Value::Ref(part) = fact.v else { return None };
        is_component(schema, fact.a).then_some(Link { owner: fact.e, a: fact.a, part })
    }
}

impl Ownership {
    /// False if the transaction itself gives a reason to keep the component.
    fn may_delete(&self, Candidate { link, cause }: &Candidate) -> bool {
        !self.detached.contains(link) && !self.keeps(link.part, *cause)
    }

    /// Whether `cause` cannot delete `e`, whichever of its owners remain.
    fn keeps(&self, e: EntityId, cause: Replacement) -> bool {
        let is_permanent = matches!(e.partition(), Partition::DB | Partition::TX);
        // Components can form a cycle that leads back to the entity which is being updated.
        is_permanent || e == cause.link.owner || self.attached.contains(&e)
    }
}

fn is_component(schema: &Schema, a: AttrId) -> bool {
    schema.attribute(a).is_some_and(|attribute| attribute.component)
}

/// The error for an assertion about an entity that is deleted because `replaced` ends.
fn conflict(db: &Db, fact: &ResolvedFact, replaced: Link) -> Error {
    let Link { owner, a, part } = replaced;
    let (name, through) = (attribute_name(db, fact.a), attribute_name(db, a));
    let assertion = format!("[{} {name} {} true]", fact.e, show_value(&fact.v));
    let message = format!(
        "the transaction asserts {assertion}, but replacing {through} of entity {owner} deletes entity {}",
        fact.e
    );
    Error::new(Code::DatomsConflict, message)
        .with("d1", assertion)
        .with("d2", format!("[{owner} {through} {part} false]"))
        .with("entity", fact.e)
        .with("attribute", name)
        .with("value", show_value(&fact.v))
        .hint(format!("omit this write, or keep the component with [:db/retract {owner} {through} {part}]"))
}
