//! Chooses the level of the previous root that a job merges into.
//!
//! Facts that arrive in index order touch few leaves, regardless of the size of the database. They go into the oldest
//! level, which is the fastest to read. Facts that are scattered across a large database would force each job to
//! rewrite almost all of it. They form a newer level until enough have accumulated to justify a merge.
//!
//! A level is merged at the latest when the newer ones have a third of its size, so there are logarithmically many.

use rustc_hash::FxHashSet;

use super::changes::{FactChange, TreeChanges};
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::order::Index;
use crate::datoms::range::Key;
use crate::segment::boundary::Boundary;
use crate::segment::{Base, Edge, Tree};

/// The write budget of a merge.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LevelPolicy {
    /// bytes that may always be written
    pub(crate) free: u64,
    /// otherwise, the maximum ratio of bytes written to bytes merged in
    pub(crate) amplification: u64,
}

impl LevelPolicy {
    pub(crate) const FORMAT: LevelPolicy = LevelPolicy { free: 32 << 20, amplification: 4 };
}

/// The number of changes sampled to estimate how many leaves all changes touch.
const SAMPLE: usize = 1 << 10;
/// Client ids have one tree instead of several, so their budget is the free bytes divided by this.
const FREE_PER_ID_BYTE: u64 = 4;

/// The oldest level into which `changes` and all newer levels can be merged within budget; `None` if the changes should
/// form a new level.
pub(super) fn target(policy: LevelPolicy, base: &Base, changes: &TreeChanges) -> Option<usize> {
    (0..base.levels.len()).rev().find(|&into| {
        let mut price = Price::default();
        for index in Index::ALL {
            let avet = (index == Index::Avet).then_some(&*base.avet);
            let younger = &base.levels[..into];
            let level = &base.levels[into];
            let current = Vec::from_iter(younger.iter().map(|level| level.current(index)));
            let history = Vec::from_iter(younger.iter().map(|level| level.history(index)));
            price.add(level.current(index), &sample(&changes.current, avet), &current, &history);
            price.add(level.history(index), &sample(&changes.ended, avet), &history, &[]);
        }
        price.is_within(policy)
    })
}

/// As [`target`], for the `trees` of client ids.
pub(super) fn target_of_ids(policy: LevelPolicy, trees: &[Tree], changes: &[FactChange]) -> Option<usize> {
    (0..trees.len()).rev().find(|&into| {
        let mut price = Price::default();
        price.add(&trees[into], &sample(changes, None), &Vec::from_iter(&trees[..into]), &[]);
        price.is_within(LevelPolicy { free: policy.free / FREE_PER_ID_BYTE, ..policy })
    })
}

/// The leaves of `tree` that `changes` touch; only some of them if the changes are many. `avet` selects attributes.
pub(super) fn sampled_leaves(
    tree: &Tree,
    changes: &[FactChange],
    avet: Option<&FxHashSet<AttrId>>,
) -> Vec<usize> {
    sample(changes, avet).some.into_iter().map(|change| leaf_of(tree, change)).collect()
}

/// An evenly spaced sample of the changes, and their total number.
struct ChangeSample<'c> {
    some: Vec<&'c FactChange>,
    all: u64,
}

fn sample<'c>(changes: &'c [FactChange], avet: Option<&FxHashSet<AttrId>>) -> ChangeSample<'c> {
    let step = changes.len().div_ceil(SAMPLE).max(1);
    let listed = |change: &&FactChange| avet.is_none_or(|avet| avet.contains(&change.a));
    let some: Vec<&FactChange> = changes.iter().step_by(step).filter(listed).collect();
    ChangeSample { all: (some.len() * step) as u64, some }
}

/// The cost of a merge, in stored bytes.
#[derive(Default)]
struct Price {
    written: u64,
    merged: u64,
}

impl Price {
    /// Adds the cost of merging into `tree` the sampled changes, the rows of `newer` trees, and the deletions that the
    /// history trees `endings` imply.
    fn add(&mut self, tree: &Tree, changes: &ChangeSample<'_>, newer: &[&Tree], endings: &[&Tree]) {
        if tree.is_empty() {
            return;
        }
        let (leaves, stored) = (tree.entries().len() as f64, tree.stored_bytes() as f64);
        let come = changes.all + newer.iter().map(|newer| newer.len()).sum::<u64>();
        let merged = come as f64 * stored / tree.len() as f64;
        let seen: FxHashSet<usize> = changes.some.iter().map(|change| leaf_of(tree, change)).collect();
        let mut touched = newer.iter().chain(endings).map(|newer| reach(tree, newer)).sum::<u64>() as f64;
        if !seen.is_empty() {
            touched += expected(seen.len() as f64, changes.some.len() as f64, changes.all as f64, leaves);
        }
        self.merged += merged as u64;
        self.written += (merged + touched.min(leaves) * stored / leaves) as u64;
    }

    fn is_within(&self, policy: LevelPolicy) -> bool {
        self.written <= policy.free.max(self.merged.saturating_mul(policy.amplification))
    }
}

/// The most leaves of `tree` that the rows of `newer` can touch, judging by their separators. The changes of one job do
/// not tell: a single update would make scattered levels look cheap to merge.
fn reach(tree: &Tree, newer: &Tree) -> u64 {
    let (leaves, mut start, mut sum) = (newer.entries(), 0, u64::from(!newer.is_empty()));
    for (at, leaf) in leaves.iter().enumerate() {
        let next = leaves.get(at + 1).map(|next| Boundary::of_separator(tree.index(), &next.sep));
        let end = next.map_or(tree.entries().len() - 1, |next| tree.leaf_from(start, &next));
        (start, sum) = (end, sum + leaf.count.min((end - start) as u64));
    }
    sum
}

pub(super) fn leaf_of(tree: &Tree, change: &FactChange) -> usize {
    let key = Key { e: Some(EntityId(change.e)), a: Some(change.a), v: Some(change.v.clone()) };
    tree.leaf_at(&Edge { key: &key, after: false })
}

/// Estimates how many leaves `all` changes touch, given that a sample of `some` touches `seen`. Assumes a uniform
/// distribution over the number of leaves, at most `leaves`, that best explains the sample.
fn expected(seen: f64, some: f64, all: f64, leaves: f64) -> f64 {
    let touched = |of: f64, changes: f64| of * (1.0 - (-changes / of).exp());
    let (mut least, mut most) = (seen, leaves);
    for _ in 0..32 {
        let middle = f64::midpoint(least, most);
        match touched(middle, some) < seen {
            true => least = middle,
            false => most = middle,
        }
    }
    touched(most, all).max(seen)
}
