//! Upsert: resolves tempids to entities of db-before, and unifies tempids.
//!
//! A tempid with an identity value of an existing entity resolves to that entity. Two tempids with the same new
//! identity value are unified. If the value is itself a tempid, its resolution may change later, so the operation is
//! revisited when that tempid is bound or unified. The work grows with the number of such operations, not with the
//! number of rounds.

use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use crate::Result;
use crate::database::Db;
use crate::datoms::id::EntityId;
use crate::datoms::value::Value;
use crate::tx::ahead::Holders;
use crate::tx::op::{NewKeys, Object, Op, Subject, TupleSlot};
use crate::tx::paths::Paths;
use crate::tx::refusal::{Refusals, attribute_name};
use crate::tx::temp::{Temp, Temps};

/// Marks references to unresolved tempids; no real id has this bit.
const OPEN: u64 = 1 << 63;
/// The longest chain of identities that refer to each other, whose values are looked up together.
const MAX_ROUNDS: usize = 8;

/// Unifies and binds `temps` by the identity values in `ops`, and returns those that are not in db-before.
///
/// # Errors
/// Only store errors. A tempid that would resolve to two entities is recorded in `refusals`.
pub(super) fn unify(
    db: &Db,
    ops: &[Op],
    paths: &Paths,
    temps: &mut Temps,
    refusals: &mut Refusals,
) -> Result<NewKeys> {
    let mut queue: Vec<u32> = (0u32..)
        .zip(ops)
        .filter(|(_, op)| op.identity && matches!(op.e, Subject::Temp(_)))
        .map(|(at, _)| at)
        .collect();
    queue.reverse();
    let keys = NewKeys::with_capacity_and_hasher(queue.len(), Default::default());
    let (holders, waiting) = (Holders::new(db), FxHashMap::default());
    let mut unifier = Unifier { db, holders, ops, paths, temps, refusals, queue, waiting, keys };
    while let Some(at) = unifier.queue.pop() {
        unifier.look(at)?;
    }
    Ok(unifier.keys)
}

/// Looks up the identity values of all `ops`. Each round adds those whose tempids the previous one has found.
fn look_ahead(holders: &mut Holders<'_>, ops: &[Op]) {
    let (mut open, mut found) = (Vec::from_iter(ops.iter().filter(|op| op.identity)), FxHashMap::default());
    for _ in 0..MAX_ROUNDS {
        let (mut keys, mut temps) = (Vec::new(), Vec::new());
        open.retain(|op| {
            let Subject::Temp(temp) = op.e else { return false };
            let Some(value) = likely_value(&op.v, &found) else { return true };
            keys.push((op.a, value));
            temps.push(temp);
            false
        });
        found.extend(holders.look_up_all(&keys).into_iter().filter_map(|(at, e)| Some((temps[at], e?))));
    }
}

/// The value of `object` if its tempids resolve as in `found`.
fn likely_value(object: &Object, found: &FxHashMap<Temp, EntityId>) -> Option<Value> {
    let reference = |temp: &Temp| found.get(temp).copied().map(Value::Ref);
    let slot = |slot: &TupleSlot| match slot {
        TupleSlot::Value(value) => Some(value.clone()),
        TupleSlot::Temp(temp) => reference(temp).map(Some),
    };
    match object {
        Object::Value(value) => Some(value.clone()),
        Object::Temp(temp) => reference(temp),
        Object::Tuple(slots) => {
            Some(Value::Tuple(slots.iter().map(slot).collect::<Option<Vec<_>>>()?.into()))
        }
    }
}

struct Unifier<'a> {
    db: &'a Db,
    holders: Holders<'a>,
    ops: &'a [Op],
    paths: &'a Paths,
    temps: &'a mut Temps,
    refusals: &'a mut Refusals,
    /// the indexes of the operations to process
    queue: Vec<u32>,
    /// for each root tempid, the operations that have it as their value
    waiting: FxHashMap<Temp, Vec<u32>>,
    /// identity values that no entity has yet, and a tempid that has them
    keys: NewKeys,
}

impl Unifier<'_> {
    fn look(&mut self, at: u32) -> Result<()> {
        let op = &self.ops[at as usize];
        let Subject::Temp(temp) = op.e else { return Ok(()) };
        let root = self.temps.root(temp);
        let (value, open) = self.value(&op.v, at);
        let key = (op.a, value);
        if let Some(other) = self.keys.get(&key) {
            let other = *other;
            return if op.added { self.unite(root, other, op) } else { Ok(()) };
        }
        let ops = self.ops;
        let found = if open { None } else { self.holders.get(op.a, &key.1, |it| look_ahead(it, ops))? };
        match found {
            Some(e) => self.bind(root, e, op),
            None if op.added => {
                self.keys.insert(key, temp);
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// The value as resolved so far, and whether it still contains an unresolved tempid.
    fn value(&mut self, object: &Object, at: u32) -> (Value, bool) {
        match object {
            Object::Value(value) => (value.clone(), false),
            Object::Temp(temp) => {
                let e = self.reference(*temp, at);
                (Value::Ref(e), e.0 & OPEN != 0)
            }
            Object::Tuple(slots) => {
                let mut open = false;
                let slots = slots.iter().map(|slot| match slot {
                    TupleSlot::Value(value) => value.clone(),
                    TupleSlot::Temp(temp) => {
                        let e = self.reference(*temp, at);
                        open |= e.0 & OPEN != 0;
                        Some(Value::Ref(e))
                    }
                });
                (Value::Tuple(slots.collect()), open)
            }
        }
    }

    fn reference(&mut self, temp: Temp, at: u32) -> EntityId {
        let root = self.temps.root(temp);
        self.temps.bound(root).unwrap_or_else(|| {
            self.waiting.entry(root).or_default().push(at);
            EntityId(OPEN | u64::from(root.0))
        })
    }

    fn bind(&mut self, root: Temp, e: EntityId, op: &Op) -> Result<()> {
        match self.temps.bind(root, e) {
            Ok(true) => {
                self.wake(root);
                Ok(())
            }
            Ok(false) => Ok(()),
            Err(other) => self.two_entities(e, other, op),
        }
    }

    fn unite(&mut self, root: Temp, other: Temp, op: &Op) -> Result<()> {
        let other = self.temps.root(other);
        if other == root {
            return Ok(());
        }
        match self.temps.union(root, other) {
            Ok(_) => {
                self.wake(root);
                self.wake(other);
                Ok(())
            }
            Err((one, two)) => self.two_entities(one, two, op),
        }
    }

    fn wake(&mut self, root: Temp) {
        if let Some(waiting) = self.waiting.remove(&root) {
            self.queue.extend(waiting);
        }
    }

    fn two_entities(&mut self, one: EntityId, two: EntityId, op: &Op) -> Result<()> {
        let (one, two) = (one.min(two), one.max(two));
        let attribute = attribute_name(self.db, op.a);
        let message =
            format!("the unique values of a tempid resolve to two different entities, {one} and {two}");
        let error = Error::new(Code::UniqueConflict, message)
            .with("attribute", attribute)
            .with("entity", one)
            .with("other", two);
        self.refusals.note(self.paths.placed(self.db, error, op.place, Some(op.a)))
    }
}
