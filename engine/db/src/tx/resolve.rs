//! The second stage: resolves tempids to entities. An identity value that exists in db-before resolves a tempid to that
//! entity (upsert), and tempids that share an identity value are unified. Both rules run to a fixpoint, because a value
//! may itself be a tempid. The remaining tempids get new ids.

mod members;
mod replace;
mod upsert;

use std::sync::Arc;

use annals_edn::{Code, Error, Keyword};
use rustc_hash::{FxHashMap, FxHashSet};

use crate::Result;
use crate::database::Db;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::value::Value;
use crate::schema::Attribute;
use crate::schema::bootstrap::{self, attr, elements_beside};
use crate::tx::Context;
use crate::tx::op::{
    Ensure, Expanded, NewKeys, Object, Op, Replaced, Resolved, ResolvedFact, Subject, TupleSlot,
};
use crate::tx::paths::Paths;
use crate::tx::refusal::{Refusals, attribute_name, cycle, lookup_ref_in_list};
use crate::tx::temp::{Affinity, Temp, TempidEntities, Temps};

/// Resolves every tempid of `expanded`.
///
/// # Errors
/// `UNIQUE_CONFLICT` for a tempid that resolves to two entities, `TEMPID_NOT_AN_ENTITY` for one that is used only as a
/// value, `CYCLE_IN_AFFINITY`, the `…_TX_INSTANT` codes, and store errors.
pub(super) fn resolve(db: &Db, mut expanded: Expanded, context: &Context<'_>) -> Result<Resolved> {
    let mut refusals = Refusals::default();
    let new_keys = if expanded.temps.len() == 0 {
        NewKeys::default()
    } else {
        {
            let Expanded { ops, temps, paths, .. } = &mut expanded;
            upsert::unify(db, ops, paths, temps, &mut refusals)?
        }
    };
    if !expanded.stated.is_empty() {
        replace::complete(db, &mut expanded, &context.limits).or_else(|error| refusals.note(error))?;
    }
    check_known(db, &mut expanded, &mut refusals)?;
    let next_counter = next_counter(db, &expanded.ops);
    let mut minter = IdMinter::new(db, &mut expanded.temps, next_counter);
    minter.mint(&mut refusals)?;
    refusals.finish()?;
    let (ids, next_counter) = (minter.ids, minter.next_counter);
    let own = EntityId::of_tx(T(db.basis().0 + 1));
    let tempids = named(&expanded.temps, &ids, own);
    let known = KnownTempids { ids: &ids };
    let Expanded { ops, temps, ensures, replaced, paths, .. } = expanded;
    let mut instants = StatedInstants::new(db, context, &paths);
    let mut facts = facts(db, ops, &known, &mut instants)?;
    keep_reasserted(&mut facts, &replaced);
    let ensures = ensures.into_iter().map(|ensure| known.ensure(ensure)).collect();
    let instant = instants.finish()?;
    let entities = TempidEntities { temps, ids };
    Ok(Resolved { facts, ensures, instant, tempids, entities, next_counter, new_keys, paths })
}

/// A patch retracts all values of a set. This drops the retractions of those that stay.
fn keep_reasserted(facts: &mut Vec<ResolvedFact>, replaced: &Replaced) {
    if replaced.is_empty() {
        return;
    }
    let key = |fact: &ResolvedFact| (fact.e, fact.a, fact.v.clone());
    let asserted = facts.iter().filter(|fact| fact.added && replaced.contains_key(&(fact.e, fact.a)));
    let kept: FxHashSet<_> = asserted.map(key).collect();
    facts.retain(|fact| {
        fact.added || !kept.contains(&key(fact)) || replaced[&(fact.e, fact.a)].0 != fact.place
    });
}

/// The counter of the first new entity. If ids are allocated in the explicit partition, it skips the ids that the
/// transaction itself uses.
fn next_counter(db: &Db, ops: &[Op]) -> u64 {
    let mut next = db.next_counter();
    if db.options().schema_on_write {
        return next;
    }
    let mut past = |e: EntityId| {
        if e.partition() == Partition::EXPLICIT {
            next = next.max(e.counter() + 1);
        }
    };
    for op in ops {
        if let Subject::Id(e) = op.e {
            past(e);
        }
        if let Object::Value(Value::Ref(e)) = op.v {
            past(e);
        }
    }
    next
}

/// Rejects a tempid that appears only as a value or in a tuple.
fn check_known(db: &Db, expanded: &mut Expanded, refusals: &mut Refusals) -> Result<()> {
    let Expanded { ops, temps, paths, .. } = expanded;
    // Only one is reported, so only one name is looked up: that scans all tempids.
    let mut told = false;
    let mut check = |temp: Temp, op: &Op, before: Option<&Op>| {
        let root = temps.root(temp);
        if told || temps.is_subject(root) {
            return Ok(());
        }
        told = true;
        let name = temps.name(temp).map_or_else(|| "a nested map".to_owned(), |name| format!("\"{name}\""));
        let message =
            format!("tempid {name} is used only as a value, and has no attributes in the transaction");
        let error = Error::new(Code::TempidNotAnEntity, message)
            .with("attribute", attribute_name(db, op.a))
            .with("value", &name);
        let in_list = before.and_then(|before| key_before(db, before, op));
        let hint = in_list.map(|key| lookup_ref_in_list(key, &name)).or_else(|| {
            // `:db/valueType "string"`
            elements_beside(&Keyword::new(&*temps.name(temp)?), Some(op.a))
        });
        let error = hint.into_iter().fold(error, Error::hint);
        refusals.note(paths.placed(db, error, op.place, Some(op.a)))
    };
    for (at, op) in ops.iter().enumerate() {
        match &op.v {
            Object::Value(_) => {}
            Object::Temp(temp) => check(*temp, op, at.checked_sub(1).map(|before| &ops[before]))?,
            Object::Tuple(slots) => {
                for slot in slots.iter() {
                    if let TupleSlot::Temp(temp) = slot {
                        check(*temp, op, None)?;
                    }
                }
            }
        }
    }
    Ok(())
}

/// The unique attribute that was given as a reference just before `op`, if the two were probably meant as a lookup ref.
fn key_before<'a>(db: &'a Db, before: &Op, op: &Op) -> Option<&'a Attribute> {
    let Object::Value(Value::Ref(e)) = &before.v else { return None };
    let key = db.schema().attribute(e.as_attr()?)?;
    (before.e == op.e && before.a == op.a && key.unique.is_some()).then_some(key)
}

/// Allocates ids for unresolved tempids, in order of first appearance.
struct IdMinter<'a> {
    temps: &'a mut Temps,
    next_counter: u64,
    next_element: u32,
    /// the partition of entities without an affinity
    default: Partition,
    /// by tempid number
    ids: Vec<Option<EntityId>>,
    /// the resolved partitions of tempids with an affinity to another; `None` if the affinities form a cycle
    near: FxHashMap<Temp, Option<Partition>>,
}

impl<'a> IdMinter<'a> {
    fn new(db: &Db, temps: &'a mut Temps, next_counter: u64) -> Self {
        let ids = Vec::with_capacity(temps.len());
        // Any id of the explicit partition is valid, so a provisional one could not be rejected there.
        let is_explicit = !db.options().schema_on_write && !db.has_provisional_ids();
        let default = if is_explicit { Partition::EXPLICIT } else { Partition::USER };
        let next_element = db.schema().next_element();
        IdMinter { temps, next_counter, next_element, default, ids, near: FxHashMap::default() }
    }

    fn mint(&mut self, refusals: &mut Refusals) -> Result<()> {
        for temp in self.temps.all() {
            let root = self.temps.root(temp);
            let known = if root < temp { self.ids[root.0 as usize] } else { self.temps.bound(root) };
            let id = match known {
                None if self.temps.is_subject(root) => match self.new_id(root) {
                    Ok(id) => Some(id),
                    Err(error) => {
                        refusals.note(error)?;
                        None
                    }
                },
                known => known,
            };
            self.ids.push(id);
        }
        Ok(())
    }

    fn new_id(&mut self, root: Temp) -> Result<EntityId> {
        let partition = self.partition(root)?;
        if partition == Partition::DB {
            if self.next_element >= bootstrap::MAX_ELEMENTS {
                return Err(bootstrap::no_more_elements());
            }
            self.next_element += 1;
            return Ok(AttrId(self.next_element - 1).entity());
        }
        if self.next_counter > EntityId::MAX_COUNTER {
            return Err(Error::new(
                Code::InvalidEntityId,
                "entity ids are exhausted: the maximum id has been allocated",
            ));
        }
        self.next_counter += 1;
        Ok(EntityId::new(partition, self.next_counter - 1))
    }

    /// The partition of a new entity: the one it requests, or that of the entity it has an affinity to. Each tempid is
    /// visited once, however long the affinity chains are.
    fn partition(&mut self, root: Temp) -> Result<Partition> {
        let (mut at, mut way) = (root, Vec::new());
        let found = loop {
            if let Some(known) = self.near.get(&at) {
                break *known;
            }
            match self.temps.affinity(at) {
                Affinity::Schema => break Some(if at == root { Partition::DB } else { self.default }),
                Affinity::Partition(partition) => break Some(partition),
                Affinity::Default => break Some(self.default),
                Affinity::Like(Subject::Id(e)) => break Some(self.beside(e)),
                Affinity::Like(Subject::Temp(other)) => {
                    let near_to = self.temps.root(other);
                    if near_to == at {
                        // The tempid was unified with the target of its own affinity.
                        break Some(self.default);
                    }
                    // Reaching it again on this path means a cycle.
                    self.near.insert(at, None);
                    way.push(at);
                    at = near_to;
                    if let Some(e) = self.temps.bound(at) {
                        break Some(self.beside(e));
                    }
                }
            }
        };
        self.near.extend(way.into_iter().map(|temp| (temp, found)));
        found.ok_or_else(cycle)
    }

    /// The partition of a new entity with an affinity to `e`. Partitions with special counters cannot be used.
    fn beside(&self, e: EntityId) -> Partition {
        match e.partition() {
            Partition::EXPLICIT | Partition::DB | Partition::TX => self.default,
            partition => partition,
        }
    }
}

/// The tempids for the report: each name and its entity, sorted by name.
fn named(temps: &Temps, ids: &[Option<EntityId>], own: EntityId) -> Vec<(Arc<str>, EntityId)> {
    let names = temps.names().into_iter();
    let mut tempids: Vec<_> = names.filter_map(|(name, temp)| Some((name, ids[temp.0 as usize]?))).collect();
    tempids.extend(temps.own_names().iter().map(|name| (name.clone(), own)));
    tempids.compact().sort_unstable_by(|x, y| x.0.cmp(&y.0));
    tempids.dedup_by(|x, y| x.0 == y.0);
    tempids
}

/// The entity of every tempid.
struct KnownTempids<'a> {
    ids: &'a [Option<EntityId>],
}

impl KnownTempids<'_> {
    fn temp(&self, temp: Temp) -> EntityId {
        self.ids[temp.0 as usize].expect("every tempid in use was checked and minted")
    }

    fn subject(&self, subject: Subject) -> EntityId {
        match subject {
            Subject::Id(e) => e,
            Subject::Temp(temp) => self.temp(temp),
        }
    }

    fn value(&self, object: Object) -> Value {
        match object {
            Object::Value(value) => value,
            Object::Temp(temp) => Value::Ref(self.temp(temp)),
            Object::Tuple(slots) => {
                let slots = slots.into_iter().map(|slot| match slot {
                    TupleSlot::Value(value) => value,
                    TupleSlot::Temp(temp) => Some(Value::Ref(self.temp(temp))),
                });
                Value::Tuple(slots.collect())
            }
        }
    }

    fn ensure(&self, ensure: Ensure<Subject>) -> Ensure<EntityId> {
        Ensure { subject: self.subject(ensure.subject), spec: ensure.spec, place: ensure.place }
    }
}

fn facts(
    db: &Db,
    ops: Vec<Op>,
    known: &KnownTempids<'_>,
    instants: &mut StatedInstants<'_>,
) -> Result<Vec<ResolvedFact>> {
    let (mut facts, mut identities) = (Vec::with_capacity(ops.len()), Vec::new());
    for op in ops {
        if op.composite && !(op.identity && op.added) {
            continue;
        }
        let e = known.subject(op.e);
        let fact = ResolvedFact { e, a: op.a, v: known.value(op.v), added: op.added, place: op.place };
        if op.composite {
            identities.push(fact);
        } else if op.a == attr::TX_INSTANT && e.partition() == Partition::TX {
            instants.take(&fact)?;
        } else {
            facts.push(fact);
        }
    }
    members::derive(db, &identities, &mut facts)?;
    Ok(facts)
}

/// The transaction's `:db/txInstant` facts about transaction entities.
struct StatedInstants<'a> {
    db: &'a Db,
    context: &'a Context<'a>,
    paths: &'a Paths,
    given: Option<i64>,
    refusals: Refusals,
}

impl<'a> StatedInstants<'a> {
    fn new(db: &'a Db, context: &'a Context<'a>, paths: &'a Paths) -> Self {
        StatedInstants { db, context, paths, given: None, refusals: Refusals::default() }
    }

    fn clock(&self) -> i64 {
        self.context.now.max(self.db.last_instant())
    }

    fn take(&mut self, fact: &ResolvedFact) -> Result<()> {
        let Value::Instant(instant) = fact.v else { return Ok(()) };
        let own = fact.e == EntityId::of_tx(T(self.db.basis().0 + 1));
        let refused = if !own || !fact.added {
            Some((Code::ResetTxInstant, "the :db/txInstant of a transaction cannot be changed or retracted"))
        } else if instant < self.db.last_instant() {
            Some((Code::PastTxInstant, ":db/txInstant is earlier than that of the previous transaction"))
        } else if instant > self.clock() {
            Some((Code::FutureTxInstant, ":db/txInstant is in the future"))
        } else if self.given.is_some_and(|given| given != instant) {
            Some((Code::DatomsConflict, "the transaction specifies two different values for :db/txInstant"))
        } else {
            self.given = Some(instant);
            None
        };
        match refused {
            Some((code, message)) => {
                let error = Error::new(code, message).with("attribute", ":db/txInstant");
                self.refusals.note(self.paths.placed(self.db, error, fact.place, Some(fact.a)))
            }
            None => Ok(()),
        }
    }

    fn finish(self) -> Result<i64> {
        let instant = self.given.unwrap_or_else(|| self.clock());
        self.refusals.finish()?;
        Ok(instant)
    }
}
