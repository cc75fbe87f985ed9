//! Which leaves of a new root take the place of those of an older one, for a cache (docs/design/reading.md#warming).

use std::cmp::Ordering;
use std::ops::Range as Positions;

use rustc_hash::{FxHashMap, FxHashSet};

use super::sep::{Sep, cmp_common, depth};
use super::{Base, Entry, Hash, Level, Tree};
use crate::datoms::order::Index;

/// A leaf that spans more leaves of another tree does not tell which of them are read.
const MAX_SUCCESSORS: usize = 8;

/// The difference between two roots of a database.
#[derive(Debug, Default)]
pub struct Succession {
    /// the leaves that only the old root has
    pub replaced: Vec<Hash>,
    /// the new leaves that share keys with a hot one, each with the highest heat of those, hottest first
    pub successors: Vec<(Hash, u8)>,
}

/// The directories of the trees in which a read looks for the same keys, and their order.
type Group<'a> = (Index, Vec<&'a [Entry]>);

impl Succession {
    /// Compares two roots. Calls `heat` once for each leaf of `old`, which is hot unless that is zero. Reads no segment.
    /// O(leaves).
    pub fn of(old: &Base, new: &Base, mut heat: impl FnMut(&Hash) -> u8) -> Succession {
        let (mut replaced, mut successors) = (Vec::new(), FxHashMap::<Hash, u8>::default());
        let (old, new) = (groups(old), groups(new));
        let (before, after) = (changed_leaves(&old, &new), changed_leaves(&new, &old));
        replaced.extend(before.difference(&after));
        for ((index, sources), (_, targets)) in old.iter().zip(&new) {
            let all = sources.iter().flat_map(|leaves| (0..leaves.len()).map(move |at| &leaves[at..]));
            for (from, heat) in all.map(|from| (from, heat(&from[0].hash))).filter(|(_, heat)| *heat > 0) {
                let spans = targets.iter().map(|target| &target[overlapping(*index, target, from)]);
                let leaves = spans.filter(|span| span.len() <= MAX_SUCCESSORS).flatten();
                for leaf in leaves.filter(|leaf| after.contains(&leaf.hash) && !before.contains(&leaf.hash)) {
                    let known = successors.entry(leaf.hash).or_default();
                    *known = heat.max(*known);
                }
            }
        }
        let mut successors = Vec::from_iter(successors);
        successors.sort_unstable_by_key(|(hash, heat)| (u8::MAX - heat, *hash));
        Succession { replaced, successors }
    }
}

/// The hashes of all leaves of a root.
pub fn leaves_of(base: &Base) -> impl Iterator<Item = &Hash> {
    groups(base).into_iter().flat_map(|(_, trees)| trees).flatten().map(|leaf| &leaf.hash)
}

fn groups<'a>(base: &'a Base) -> Vec<Group<'a>> {
    let newer = &base.levels[..base.levels.len() - 1];
    let of_datoms = Index::ALL.into_iter().flat_map(|index| {
        // A read of the present also needs the retractions of the newer levels.
        let current = base.levels.iter().map(|level: &'a Level| level.current(index));
        let present = current.chain(newer.iter().map(|level| level.history(index))).map(Tree::entries);
        [(index, Vec::from_iter(present)), (index, vec![base.base_level().history(index).entries()])]
    });
    let others = [
        (Index::Avet, Vec::from_iter(base.ids().iter().map(Tree::entries))),
        (Index::Avet, Vec::from_iter(base.words().map(|words| words.0.entries()))),
        // The separators of the log have t as their entity.
        (Index::Eavt, vec![base.log.entries()]),
    ];
    of_datoms.chain(others).collect()
}

/// The leaves of the trees of `own` that `other` does not have.
fn changed_leaves(own: &[Group<'_>], other: &[Group<'_>]) -> FxHashSet<Hash> {
    let is_same = |x: &[Entry], y: &[Entry]| {
        std::ptr::eq(x, y) || x.iter().map(|leaf| leaf.hash).eq(y.iter().map(|leaf| leaf.hash))
    };
    let mut leaves = FxHashSet::default();
    for ((_, trees), (_, others)) in own.iter().zip(other) {
        for tree in trees.iter().filter(|tree| !others.iter().any(|other| is_same(tree, other))) {
            leaves.extend(tree.iter().map(|leaf| leaf.hash));
        }
    }
    leaves
}

/// The positions in `target` of the leaves that share keys with the first of `from`, which is the rest of its tree.
fn overlapping(index: Index, target: &[Entry], from: &[Entry]) -> Positions<usize> {
    let after = target.partition_point(|leaf| compare(index, &leaf.sep, &from[0].sep).is_le());
    let before = |next: &Entry| target.partition_point(|leaf| compare(index, &leaf.sep, &next.sep).is_lt());
    after.saturating_sub(1)..from.get(1).map_or(target.len(), before).max(after)
}

fn compare(index: Index, x: &Sep, y: &Sep) -> Ordering {
    let (x, y) = (x.parts(index), y.parts(index));
    cmp_common(&x, &y).then(depth(&x).cmp(&depth(&y)))
}
