//! Overlaps the fetches of the trees of a job (docs/design/reading.md#fetching-segments).
//!
//! A merge reads ahead within its tree. A small job has only a few leaves in each, so it starts those of all trees
//! together, and holds them until it ends. A leaf that a lookup has read is then not fetched again for the merge.

use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};

use super::writer::Writer;
use crate::Result;
use crate::datoms::compact_sort::CompactSort;
use crate::segment::{Entry, Fetch, FetchHint, Hash, Leaf, ReadAhead, SegmentPort, Tree, TreeRef, attempt};

/// The most fetches that a job holds apart from its read-ahead.
const MAX_EARLY: usize = 256;

/// Segments that a job will read, with their stored sizes, by tree.
#[derive(Default)]
pub(super) struct Wanted(Vec<Vec<(Hash, u64)>>);

/// The fetches that a job has started before it needs their segments. They count against the memory of the cache.
#[derive(Default)]
pub(super) struct EarlyFetches(FxHashMap<Hash, Arc<dyn Fetch>>);

impl Wanted {
    /// Adds the leaves at `positions` of a tree, in any order. `top` is given if the tree is rewritten.
    pub(super) fn add(
        &mut self,
        leaves: &[Entry],
        top: Option<&TreeRef>,
        positions: impl IntoIterator<Item = usize>,
    ) {
        let mut positions = Vec::from_iter(positions);
        positions.compact().sort_unstable();
        positions.dedup();
        // The open tree lists the children of the lowest inner nodes.
        let top = top.filter(|top| top.height > 1 && !positions.is_empty()).map(|top| (top.hash, top.stored));
        let leaves = positions.iter().filter_map(|at| leaves.get(*at)).map(|leaf| (leaf.hash, leaf.stored));
        self.0.push(top.into_iter().chain(leaves).collect());
    }

    /// Adds a tree that is read completely.
    pub(super) fn add_all(&mut self, tree: &Tree) {
        self.add(tree.entries(), None, 0..tree.entries().len().min(MAX_EARLY));
    }
}

impl EarlyFetches {
    /// Drops the fetches that are not `wanted`, and starts others while there is room. The trees with the fewest come
    /// first, because they gain the least from read-ahead.
    pub(super) fn replace(&mut self, port: &dyn SegmentPort, Wanted(mut trees): Wanted) {
        if !self.0.is_empty() {
            let wanted: FxHashSet<&Hash> = trees.iter().flatten().map(|(hash, _)| hash).collect();
            self.0.retain(|hash, _| wanted.contains(hash));
        }
        trees.compact().sort_by_key(Vec::len);
        self.start(port, trees.into_iter().flatten());
    }

    /// Visits `leaves` in order, each with its number, and keeps the first of them for a later merge.
    pub(super) fn read(
        &mut self,
        writer: &mut Writer<'_>,
        leaves: &[(&Tree, usize)],
        mut visit: impl FnMut(usize, &Leaf),
    ) -> Result<()> {
        let Some(port) = leaves.first().map(|(tree, _)| &**tree.port()) else { return Ok(()) };
        let entry = |step: usize| leaves[step].0.entry_to_fetch(leaves[step].1);
        self.start(port, (0..leaves.len()).filter_map(entry).map(|leaf| (leaf.hash, leaf.stored)));
        let mut ahead = ReadAhead::complete();
        for (step, (tree, at)) in leaves.iter().enumerate() {
            ahead.advance(port, step..leaves.len(), entry);
            visit(step, &*tree.leaf(*at)?);
            writer.note_read()?;
        }
        Ok(())
    }

    /// Leaves two thirds of the free memory to the read-ahead of the job, and to other readers.
    fn start(&mut self, port: &dyn SegmentPort, segments: impl Iterator<Item = (Hash, u64)>) {
        for (hash, stored_bytes) in segments {
            let held = self.0.len();
            if self.0.values().next().is_some_and(|any| held >= MAX_EARLY.min(any.allowance() / 4)) {
                return;
            }
            if !self.0.contains_key(&hash) {
                let fetch = attempt::start(port, &hash, FetchHint { stored_bytes, series: held });
                self.0.extend(fetch.map(|fetch| (hash, fetch)));
            }
        }
    }
}
