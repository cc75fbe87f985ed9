//! Completes the maps of a transaction that ends with [`crate::tx::REPLACE`].
//!
//! It runs after upsert, because only then the entity of each map is known. It retracts the values that a map does not
//! repeat, and resolves nested maps without a key to the components that they describe.
//!
//! Such a map resolves to an equal old component, or else rewrites one that nothing else needs, or else is new. The ids
//! ascend in the order of the maps, because that is how a pull returns them.
//!
//! A patch would not do, because it needs an existing entity and recreates all its components. An importer that
//! compared the entities itself would have to retry after concurrent writes, and could not send the same bytes when it
//! resumes.

use std::cell::OnceCell;
use std::collections::hash_map::Entry;
use std::hash::BuildHasher;

use annals_edn::{Code, Error};
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use crate::Result;
use crate::database::Db;
use crate::datoms::id::{AttrId, EntityId, Partition};
use crate::datoms::value::Value;
use crate::schema::{Attribute, TupleKind, Unique, bootstrap};
use crate::tx::ahead::each;
use crate::tx::expand::{DATOM_BYTES, value_bytes};
use crate::tx::guard::any_fact;
use crate::tx::limits::Limits;
use crate::tx::op::{Expanded, Object, Op, Stated, Subject, TupleSlot};
use crate::tx::paths::{Paths, Place};
use crate::tx::refusal::attribute_name;
use crate::tx::temp::{Temp, Temps};

/// An entity after upsert: an existing one, or the root of a tempid.
type Upserted = std::result::Result<EntityId, Temp>;

struct Replacer<'a> {
    db: &'a Db,
    ops: &'a [Op],
    paths: &'a Paths,
    temps: &'a mut Temps,
    limits: Limits,
    /// the positions in `ops` by entity, as upsert has left them; built when a component is first compared
    subjects: OnceCell<FxHashMap<Upserted, Vec<usize>>>,
    /// the first map that states each attribute of an entity
    firsts: FxHashMap<(Upserted, AttrId), &'a Stated>,
    /// the components that a nested map has resolved to
    taken: FxHashSet<EntityId>,
    retractions: Vec<Op>,
    /// the size of `retractions`
    bytes: usize,
}

/// A component that a nested map may resolve to.
struct Component {
    e: EntityId,
    facts: Vec<(AttrId, Value)>,
    digest: u64,
}

/// Adds the retractions that the maps of `expanded` imply, and binds their nested tempids.
///
/// # Errors
/// `DATOMS_CONFLICT` if two maps replace one attribute differently, `TX_TOO_LARGE`, and store errors.
pub(super) fn complete(db: &Db, expanded: &mut Expanded, limits: &Limits) -> Result<()> {
    let Expanded { ops, temps, paths, stated, allowance, .. } = expanded;
    let owners = Vec::from_iter(stated.iter().map(|it| upserted(temps, it.e).ok()));
    let mut replacer = Replacer {
        db,
        ops,
        paths,
        temps,
        limits: limits.plus(*allowance),
        subjects: OnceCell::new(),
        firsts: FxHashMap::default(),
        taken: FxHashSet::default(),
        retractions: Vec::new(),
        bytes: 0,
    };
    let hint = |(it, owner): &(&Stated, Option<EntityId>)| drop(owner.map(|e| db.values(e, it.a)));
    each(db, stated.iter().zip(owners), hint, |(it, _)| replacer.replace(it))?;
    let retractions = replacer.retractions;
    ops.extend(retractions);
    Ok(())
}

impl<'a> Replacer<'a> {
    fn replace(&mut self, stated: &'a Stated) -> Result<()> {
        let entity = upserted(self.temps, stated.e);
        match self.firsts.entry((entity, stated.a)) {
            Entry::Occupied(first) => {
                let first = *first.get();
                return self.repeat(first, stated);
            }
            Entry::Vacant(vacant) => _ = vacant.insert(stated),
        }
        let (Ok(e), Some(attribute)) = (entity, self.db.schema().attribute(stated.a)) else { return Ok(()) };
        let old = self.db.values(e, stated.a)?;
        if old.is_empty() {
            return Ok(());
        }
        if attribute.component {
            self.resolve_components(stated, old.iter().map(|(value, _)| value))?;
        }
        let new = FxHashSet::from_iter(self.objects(stated).filter_map(|object| known(self.temps, object)));
        let mut ended = old.into_iter().filter(|(value, _)| !new.contains(value));
        ended.try_for_each(|(value, _)| self.retract(e, stated.a, value, stated.place))
    }

    /// A second map for one attribute of an entity must repeat the first, and then describes the same components.
    fn repeat(&mut self, first: &Stated, second: &Stated) -> Result<()> {
        if first.digest != second.digest {
            let name = attribute_name(self.db, second.a);
            let message = format!("two maps replace {name} of one entity with different values");
            let error = Error::new(Code::DatomsConflict, message).with("attribute", name);
            return Err(self.paths.placed(self.db, error, second.place, Some(second.a)));
        }
        for (one, other) in self.nested(first).zip(self.nested(second)) {
            let (one, other) = (self.temps.root(one), self.temps.root(other));
            if one != other {
                // It fails only for two entities with keys of their own, which stay distinct.
                _ = self.temps.union(one, other);
            }
        }
        Ok(())
    }

    /// Resolves the nested maps to `old` components so that the ids ascend in the order of the maps.
    fn resolve_components<'v>(
        &mut self,
        stated: &Stated,
        old: impl Iterator<Item = &'v Value>,
    ) -> Result<()> {
        let maps = self.keyless_maps(stated);
        if maps.is_empty() {
            return Ok(());
        }
        let old = self.components(stated, old)?;
        let (mut awaited, mut equal) =
            (FxHashMap::<u64, usize>::default(), FxHashMap::<u64, Vec<_>>::default());
        maps.iter().for_each(|(_, digest)| *awaited.entry(*digest).or_default() += 1);
        old.iter().enumerate().for_each(|(at, it)| equal.entry(it.digest).or_default().push(at));
        // Other entities may depend on the ids of these components, so they are kept in any order.
        let mut referred = FxHashMap::<u64, Vec<usize>>::default();
        let mut next = 0;
        for (temp, digest) in maps {
            awaited.entry(digest).and_modify(|count| *count -= 1);
            let equal = equal.get(&digest).map_or(&[][..], Vec::as_slice);
            let mut found = equal.get(equal.partition_point(|at| *at < next)).copied();
            if found.is_none() {
                let spare = match referred.entry(digest) {
                    Entry::Occupied(spare) => spare.into_mut(),
                    Entry::Vacant(spare) => spare.insert(self.referred(&old, equal)?),
                };
                found = std::iter::from_fn(|| spare.pop()).find(|at| !self.taken.contains(&old[*at].e));
            }
            if found.is_none()
                && let Some(changed) = old.get(next)
                && awaited.get(&changed.digest).is_none_or(|count| *count == 0)
                && !self.is_referred(changed)?
            {
                found = Some(next);
            }
            // A new component gets the highest id, so no old one can follow it.
            next = found.map_or(old.len(), |at| next.max(at + 1));
            found.map_or(Ok(()), |at| self.rewrite(temp, &old[at], stated.place))?;
        }
        Ok(())
    }

    /// The nested maps that identify no entity, in order, each with the digest of its values.
    fn keyless_maps(&mut self, stated: &Stated) -> Vec<(Temp, u64)> {
        let (mut maps, mut seen) = (Vec::new(), FxHashSet::default());
        for temp in self.nested(stated) {
            let Err(root) = upserted(self.temps, Subject::Temp(temp)) else { continue };
            let ops = self.ops_of(Err(root));
            if !ops.is_empty() && ops.iter().all(|op| !op.identity) && seen.insert(root) {
                let facts =
                    Vec::from_iter(ops.iter().filter_map(|op| Some((op.a, known(self.temps, &op.v)?))));
                maps.push((root, digest(self.db, &facts)));
            }
        }
        maps
    }

    /// The components among `values` that have no key, and that no other part of the transaction uses, by ascending id.
    fn components<'v>(
        &mut self,
        stated: &Stated,
        values: impl Iterator<Item = &'v Value>,
    ) -> Result<Vec<Component>> {
        let kept = FxHashSet::from_iter(self.objects(stated).filter_map(|object| known(self.temps, object)));
        let mut ids = Vec::new();
        for value in values.filter(|value| !kept.contains(value)) {
            let Value::Ref(e) = *value else { continue };
            let is_permanent = matches!(e.partition(), Partition::DB | Partition::TX);
            if !is_permanent && !self.taken.contains(&e) && self.ops_of(Ok(e)).is_empty() {
                ids.push(e);
            }
        }
        ids.sort_unstable();
        let (db, mut components) = (self.db, Vec::new());
        let is_key =
            |a: AttrId| db.schema().attribute(a).is_none_or(|it| it.unique == Some(Unique::Identity));
        let hint = |e: &EntityId| drop(any_fact(db, *e, |_, _| false));
        each(db, ids, hint, |e| {
            let mut facts = Vec::new();
            let is_excluded = any_fact(db, e, |a, value| {
                facts.push((a, value));
                a.0 < bootstrap::FIRST_ELEMENT || is_key(a)
            })?;
            // An id without facts may be a deleted entity.
            if !is_excluded && !facts.is_empty() {
                components.push(Component { e, digest: digest(db, &facts), facts });
            }
            Ok(())
        })?;
        Ok(components)
    }

    /// Those of `positions` whose components are referred to, descending.
    fn referred(&self, components: &[Component], positions: &[usize]) -> Result<Vec<usize>> {
        let mut referred = Vec::new();
        for &at in positions.iter().rev() {
            referred.extend(self.is_referred(&components[at])?.then_some(at));
        }
        Ok(referred)
    }

    /// Whether anything but its owner refers to it.
    fn is_referred(&self, component: &Component) -> Result<bool> {
        Ok(self.db.referrers_through(component.e, |_| true)?.len() > 1)
    }

    /// Resolves `temp` to `component`, and retracts the attributes for which its map has no value.
    fn rewrite(&mut self, temp: Temp, component: &Component, place: Place) -> Result<()> {
        let asserted = FxHashSet::from_iter(self.ops_of(Err(temp)).iter().map(|op| op.a));
        self.taken.insert(component.e);
        let bound = self.temps.bind(temp, component.e);
        debug_assert_eq!(bound, Ok(true), "a map without a key is unresolved");
        for (a, value) in component.facts.iter().filter(|(a, _)| !asserted.contains(a)) {
            if self.db.schema().attribute(*a).is_some_and(|it| !is_composite(it)) {
                self.retract(component.e, *a, value.clone(), place)?;
            }
        }
        Ok(())
    }

    fn retract(&mut self, e: EntityId, a: AttrId, value: Value, place: Place) -> Result<()> {
        self.bytes += DATOM_BYTES + value_bytes(&value);
        let (e, v) = (Subject::Id(e), Object::Value(value));
        self.retractions.push(Op { e, a, v, added: false, identity: false, composite: false, place });
        self.limits.check_size(self.ops.len() + self.retractions.len(), self.bytes)
    }

    /// The values that a map gives the attribute.
    fn objects(&self, stated: &Stated) -> impl Iterator<Item = &'a Object> + use<'a> {
        let (e, a) = (stated.e, stated.a);
        self.ops[stated.ops.clone()].iter().filter(move |op| (op.e, op.a) == (e, a)).map(|op| &op.v)
    }

    /// The tempids among them that first appear there.
    fn nested(&self, stated: &Stated) -> impl Iterator<Item = Temp> + use<'a> {
        let first = stated.first_temp;
        self.objects(stated).filter_map(move |object| match object {
            Object::Temp(temp) if *temp >= first => Some(*temp),
            _ => None,
        })
    }

    fn ops_of(&mut self, entity: Upserted) -> Vec<&'a Op> {
        let (ops, temps) = (self.ops, &mut *self.temps);
        let subjects = self.subjects.get_or_init(|| {
            let mut subjects = FxHashMap::<_, Vec<_>>::default();
            ops.iter()
                .enumerate()
                .for_each(|(at, op)| subjects.entry(upserted(temps, op.e)).or_default().push(at));
            subjects
        });
        subjects.get(&entity).into_iter().flatten().map(|at| &ops[*at]).collect()
    }
}

fn upserted(temps: &mut Temps, subject: Subject) -> Upserted {
    match subject {
        Subject::Id(e) => Ok(e),
        Subject::Temp(temp) => {
            let root = temps.root(temp);
            temps.bound(root).ok_or(root)
        }
    }
}

/// The value of `object`, unless it refers to a new entity.
fn known(temps: &mut Temps, object: &Object) -> Option<Value> {
    let mut reference = |temp: &Temp| upserted(temps, Subject::Temp(*temp)).ok().map(Value::Ref);
    match object {
        Object::Value(value) => Some(value.clone()),
        Object::Temp(temp) => reference(temp),
        Object::Tuple(slots) => {
            let slots = slots.iter().map(|slot| match slot {
                TupleSlot::Value(value) => Some(value.clone()),
                TupleSlot::Temp(temp) => reference(temp).map(Some),
            });
            Some(Value::Tuple(slots.collect::<Option<Vec<_>>>()?.into()))
        }
    }
}

/// Equal for entities with equal values, apart from their components. It only selects the component that a map rewrites,
/// so a collision cannot change a value.
fn digest(db: &Db, facts: &[(AttrId, Value)]) -> u64 {
    let is_own = |a: AttrId| db.schema().attribute(a).is_some_and(|it| !it.component && !is_composite(it));
    let own = facts.iter().filter(|(a, _)| is_own(*a));
    let hashes = FxHashSet::from_iter(own.map(|fact| FxBuildHasher.hash_one(fact)));
    // That hash is nearly linear, so its sum would not notice swapped values.
    hashes.into_iter().fold(0, |sum, hash| sum.wrapping_add(hash.wrapping_mul(hash >> 32 | 1)))
}

fn is_composite(attribute: &Attribute) -> bool {
    matches!(attribute.tuple, Some(TupleKind::Composite(_)))
}
