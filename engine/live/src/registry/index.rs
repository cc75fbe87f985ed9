//! The index from a datom to the read sets that may contain it.
//!
//! Every read is an interval on one *axis*, such as the entities that have one value of an attribute. A *grid* divides
//! an axis into blocks of one size, and the interval is filed under the one or two blocks that cover it in the finest
//! grid that can. A datom is looked up once in each grid that its attribute uses, so the cost does not depend on the
//! number of read sets. Blocks are identified by a 32-bit hash, so the caller must check the candidates.

use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::ops::RangeInclusive;

use annals_db::reads::{ReadSet, Region, each_word_key, is_stem_key, value_hash};
use annals_db::{AttrId, CompactSort, DatomRef, Value, ValueRef};
use rustc_hash::{FxBuildHasher, FxHashMap};

/// Read sets by slot number.
#[derive(Default)]
pub(super) struct Index {
    /// the hash of a block in the high half, and a slot in the low half
    entries: BTreeSet<u64>,
    /// the grids in use by attribute, each with the number of its read sets
    grids: FxHashMap<Option<AttrId>, Vec<(Grid, usize)>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Grid {
    attribute: Option<AttrId>,
    axis: Axis,
    /// the logarithm of the block size
    level: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Axis {
    Entities,
    EntitiesOfValue,
    Values,
    ValuesOfEntity,
    /// the keys of words, or of stems
    Words {
        is_stemmed: bool,
    },
}

/// The grids and the blocks of one read set, each sorted and distinct.
#[derive(Default)]
struct Footprint {
    grids: Vec<Grid>,
    blocks: Vec<u32>,
}

impl Index {
    /// Changes the read set of `slot`. O(size of both + their difference · log n).
    pub(super) fn replace(&mut self, slot: usize, old: &ReadSet, new: &ReadSet) {
        if old == new {
            return;
        }
        let (old, new) = (Footprint::of(old), Footprint::of(new));
        let entry = |block: &u32| u64::from(*block) << 32 | slot as u64;
        for block in missing(&old.blocks, &new.blocks) {
            self.entries.remove(&entry(block));
        }
        self.entries.extend(missing(&new.blocks, &old.blocks).map(entry));
        for grid in missing(&new.grids, &old.grids) {
            let grids = self.grids.entry(grid.attribute).or_default();
            match grids.iter_mut().find(|(other, _)| other == grid) {
                Some((_, users)) => *users += 1,
                None => grids.push((*grid, 1)),
            }
        }
        for grid in missing(&old.grids, &new.grids) {
            self.grids.entry(grid.attribute).or_default().retain_mut(|(other, users)| {
                *users -= usize::from(other == grid);
                *users > 0
            });
        }
    }

    /// Calls `visit` with at least those slots whose read set contains `datom`, some of them repeatedly.
    pub(super) fn each_candidate(&self, datom: &DatomRef<'_>, mut visit: impl FnMut(usize)) {
        let grids = [None, Some(datom.a)].into_iter().filter_map(|attribute| self.grids.get(&attribute));
        for (grid, _) in grids.flatten() {
            let mut at = |owner: u64, point: u64| {
                let first = u64::from(grid.block(owner, point)) << 32;
                let entries = self.entries.range(first..).take_while(|entry| *entry >> 32 == first >> 32);
                entries.for_each(|entry| visit(*entry as u32 as usize));
            };
            match grid.axis {
                Axis::Entities => at(0, datom.e.0),
                Axis::EntitiesOfValue => at(value_hash(&datom.v), datom.e.0),
                Axis::Values => at(0, ordinal(&datom.v)),
                Axis::ValuesOfEntity => at(datom.e.0, ordinal(&datom.v)),
                Axis::Words { is_stemmed } => {
                    let mut keys = Vec::new();
                    each_word_key(&datom.v, is_stemmed, &mut |key| keys.push(key));
                    keys.sort_unstable();
                    keys.dedup();
                    keys.into_iter().for_each(|key| at(0, key));
                }
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.grids.values().all(Vec::is_empty)
    }
}

/// The items of `all` that are not in `others`. Both are sorted.
fn missing<'a, X: Ord>(all: &'a [X], others: &'a [X]) -> impl Iterator<Item = &'a X> {
    let mut others = others.iter().peekable();
    all.iter().filter(move |item| {
        while others.next_if(|other| other < item).is_some() {}
        others.peek() != Some(item)
    })
}

impl Grid {
    /// The hash of the block that contains `point` on the axis of `owner`.
    fn block(self, owner: u64, point: u64) -> u32 {
        let hash = FxBuildHasher.hash_one((self, owner, shifted(point, self.level)));
        (hash ^ hash >> 32) as u32
    }
}

fn shifted(point: u64, level: u32) -> u64 {
    point.checked_shr(level).unwrap_or(0)
}

impl Footprint {
    fn of(reads: &ReadSet) -> Footprint {
        let mut footprint = Footprint::default();
        // An entity has one entry for all of its attributes.
        let (grid, mut previous) = (Grid { attribute: None, axis: Axis::Entities, level: 0 }, &[][..]);
        for (_, entities) in reads.entities() {
            if !std::ptr::eq(previous, entities) {
                previous = entities;
                footprint.grids.push(grid);
                footprint.blocks.extend(entities.iter().map(|e| grid.block(0, *e)));
            }
        }
        for (a, value) in reads.values() {
            footprint.add(Some(*a), Axis::EntitiesOfValue, *value, &(0..=u64::MAX));
        }
        for (a, key) in reads.words() {
            footprint.add(Some(*a), Axis::Words { is_stemmed: is_stem_key(*key) }, 0, &(*key..=*key));
        }
        reads.regions().iter().for_each(|region| footprint.add_region(region));
        footprint.grids.compact().sort_unstable();
        footprint.grids.dedup();
        footprint.blocks.compact().sort_unstable();
        footprint.blocks.dedup();
        footprint
    }

    fn add_region(&mut self, region: &Region) {
        let of = |bound: &Option<Value>| bound.as_ref().map(|value| ordinal(&value.as_ref()));
        let values = of(&region.least).unwrap_or(0)..=of(&region.greatest).unwrap_or(u64::MAX);
        let (axis, owner, interval) = match (region.value(), region.entity()) {
            (Some(value), _) => (Axis::EntitiesOfValue, value_hash(&value.as_ref()), &region.entities),
            (None, Some(e)) => (Axis::ValuesOfEntity, e, &values),
            (None, None) if region.has_all_entities() => (Axis::Values, 0, &values),
            (None, None) => (Axis::Entities, 0, &region.entities),
        };
        self.add(region.attribute, axis, owner, interval);
    }

    fn add(&mut self, attribute: Option<AttrId>, axis: Axis, owner: u64, interval: &RangeInclusive<u64>) {
        let Some(width) = interval.end().checked_sub(*interval.start()) else { return };
        // Skipping levels keeps the number of grids small.
        let level = (u64::BITS - width.leading_zeros()).next_multiple_of(2);
        let grid = Grid { attribute, axis, level };
        self.grids.push(grid);
        self.blocks.extend([interval.start(), interval.end()].map(|point| grid.block(owner, *point)));
    }
}

/// A number that never decreases in the index order of values, and is the same for identical values.
fn ordinal(value: &ValueRef<'_>) -> u64 {
    const SIGN: u64 = 1 << 63;
    let within_type = match *value {
        ValueRef::Long(x) | ValueRef::Instant(x) => x.cast_unsigned() ^ SIGN,
        ValueRef::Ref(e) => e.0 ^ SIGN,
        ValueRef::Double(x) if x.is_sign_negative() => !x.to_bits(),
        ValueRef::Double(x) => x.to_bits() ^ SIGN,
        ValueRef::String(text) => {
            (0..8).fold(0, |head, at| head << 8 | text.as_bytes().get(at).map_or(0, |b| u64::from(*b)))
        }
        _ => 0,
    };
    u64::from(value.value_type().rank()) << 60 | within_type >> 4
}
