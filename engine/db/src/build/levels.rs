//! Chooses the level of the previous root that a job merges into.
//!
//! Facts that arrive in index order touch few leaves, regardless of the size of the database. They go into the oldest
//! level, which is the fastest to read. Facts that are scattered across a large database would force each job to
//! rewrite almost all of it. They form a newer level until enough have accumulated to justify a merge.

use rustc_hash::FxHashSet;

use super::changes::{FactChange, TreeChanges};
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::order::Index;
use crate::datoms::range::Key;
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

/// The oldest level into which `changes` and all newer levels can be merged within budget; `None` if the changes should
/// form a new level.
pub(super) fn target(policy: LevelPolicy, base: &Base, changes: &TreeChanges) -> Option<usize> {
    (0..base.levels.len()).rev().find(|&into| {
        let mut price = Price::default();
        for index in Index::ALL {
            let avet = (index == Index::Avet).then_some(&*base.avet);
            let younger = &base.levels[..into];
            let level = &base.levels[into];
            let rows = younger.iter().map(|level| level.current(index).len()).sum();
            price.add(level.current(index), &sample(&changes.current, avet), rows);
            let rows = younger.iter().map(|level| level.history(index).len()).sum();
            price.add(level.history(index), &sample(&changes.ended, avet), rows);
        }
        price.written <= policy.free.max(price.merged.saturating_mul(policy.amplification))
    })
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
    /// Adds the cost of merging into `tree` the sampled changes and `rows` rows of newer levels, which are assumed to
    /// have the same distribution.
    fn add(&mut self, tree: &Tree, changes: &ChangeSample<'_>, rows: u64) {
        let (leaves, stored) = (tree.entries().len() as f64, tree.stored_bytes() as f64);
        let come = (changes.all + rows) as f64;
        if tree.is_empty() || come == 0.0 {
            return;
        }
        let merged = come * stored / tree.len() as f64;
        let touched: FxHashSet<usize> = changes.some.iter().map(|change| leaf_of(tree, change)).collect();
        let touched = match changes.some.is_empty() {
            true => leaves.min(come),
            false => expected(touched.len() as f64, changes.some.len() as f64, come, leaves),
        };
        self.merged += merged as u64;
        self.written += (merged + touched * stored / leaves) as u64;
    }
}

fn leaf_of(tree: &Tree, change: &FactChange) -> usize {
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
