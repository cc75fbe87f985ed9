//! Writes word indexes as the sections of a tree; see [`crate::segment::word_tree`] for the rows.

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;

use crate::Result;
use crate::build::directory::{DirectoryChild, OldTree, directories};
use crate::build::pace::Pace;
use crate::build::writer::Writer;
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::datoms::value::{Value, ValueRef};
use crate::segment::leaf_writer::{LeafRow, encode_leaf, span};
use crate::segment::sep::Sep;
use crate::segment::word_tree::{CATALOG, Run, catalog_row, page_row};
use crate::segment::{Base, Kind, TreeRef};
use crate::text::index::WordIndex;
use crate::text::words::ANALYZER;

/// A search needs one row of a leaf of words, so these are this many times smaller than leaves of datoms.
const LEAVES_PER_LEAF: usize = 8;
/// A run is full at the size of this many leaves of datoms: 32 MiB.
const LEAVES_PER_RUN: usize = 128;

/// The new sections of a word tree.
pub(super) struct RunWriter<'w, 's> {
    writer: &'w mut Writer<'s>,
    /// the numbers of the old runs
    taken: FxHashSet<u32>,
    /// the lowest number that may be free
    next: u32,
    sections: BTreeMap<u32, Vec<DirectoryChild>>,
}

impl<'w, 's> RunWriter<'w, 's> {
    pub(super) fn new<'r>(writer: &'w mut Writer<'s>, old: impl Iterator<Item = &'r Run>) -> Self {
        RunWriter { writer, taken: old.map(|run| run.number).collect(), next: 0, sections: BTreeMap::new() }
    }

    pub(super) fn pace(&self) -> &Pace {
        &self.writer.pace
    }

    pub(super) fn note_read(&mut self) -> Result<()> {
        self.writer.note_read()
    }

    pub(super) fn max_run_bytes(&self) -> usize {
        self.writer.limits.weight * LEAVES_PER_RUN
    }

    /// How many of `runs` stay as they are when one of `bytes` follows them. A run is merged if it is at most twice as
    /// large as all that follow it, so there are logarithmically many, apart from the full ones.
    pub(super) fn unmerged(&self, runs: &[Run], mut bytes: usize) -> usize {
        let merged = runs.iter().rev().take_while(|run| {
            let is_similar = run.bytes <= (2 * bytes).max(self.writer.limits.weight);
            bytes += run.bytes;
            is_similar && run.bytes < self.max_run_bytes()
        });
        runs.len() - merged.count()
    }

    /// Writes `index` as a new run.
    pub(super) fn write(&mut self, index: &WordIndex, is_past: bool) -> Result<Run> {
        while !self.taken.insert(self.next) {
            self.next += 1;
        }
        let retractions = index.documents.iter().filter(|document| !document.added).count() as u32;
        let bytes = index.bytes().min(u32::MAX as usize);
        let (documents, page) = (index.documents.len() as u32, self.writer.limits.rows.div_ceil(2) as u32);
        let run = Run { number: self.next, is_past, documents, retractions, page, bytes };
        let [a, words] = run.sections();
        for (documents, number) in index.documents.chunks(page as usize).zip(0..) {
            let value = page_row(number, documents);
            let row = LeafRow { e: 0, a, v: ValueRef::Bytes(&value), t: 0, ended: 0 };
            self.write_leaf(&[row], Value::Bytes(value[..4].into()))?;
        }
        let mut lists: Vec<_> = index.lists().collect();
        self.pace().sort(&mut lists, |(x, _), (y, _)| x.cmp(y));
        self.write_values(
            words,
            lists.into_iter().map(|(word, postings)| [word.as_bytes(), &[0], postings].concat()),
        )?;
        Ok(run)
    }

    /// Writes the tree that has the runs in `catalog`, of which some are in `base`.
    pub(super) fn finish(
        mut self,
        base: Option<&Base>,
        catalog: &[(AttrId, Vec<Run>)],
    ) -> Result<Option<TreeRef>> {
        self.write_values(CATALOG, catalog.iter().map(|(a, runs)| catalog_row(*a, runs)))?;
        let mut old = OldTree::default();
        if let Some((base, tree)) = base.zip(base.and_then(Base::words)) {
            old = OldTree::read(&**base.port(), base.root.words())?;
            let kept = |at: usize| DirectoryChild { entry: tree.0.entries()[at].clone(), origin: Some(at) };
            for section in catalog.iter().flat_map(|(_, runs)| runs).flat_map(Run::sections) {
                self.sections.entry(section).or_insert_with(|| tree.leaves(section).map(kept).collect());
            }
        }
        directories(self.writer, self.sections.into_values().flatten().collect(), &old)
    }

    /// Writes ascending byte strings as a section.
    fn write_values(&mut self, a: u32, values: impl Iterator<Item = Vec<u8>>) -> Result<()> {
        self.sections.entry(a).or_default();
        let limits = self.writer.limits;
        let (mut values, mut previous) = (values.peekable(), Vec::new());
        while let Some(first) = values.next() {
            // The shortest prefix that is greater than the previous value.
            let common = first.iter().zip(&previous).take_while(|(x, y)| x == y).count();
            let separator = Value::Bytes(first[..=common].into());
            let (mut bytes, mut leaf) = (first.len(), vec![first]);
            while leaf.len() < limits.rows
                && let Some(next) =
                    values.next_if(|next| bytes + next.len() <= limits.weight / LEAVES_PER_LEAF)
            {
                bytes += next.len();
                leaf.push(next);
            }
            let t = if a == CATALOG { ANALYZER } else { 0 };
            let row = |value| LeafRow { e: 0, a, v: ValueRef::Bytes(value), t, ended: 0 };
            self.write_leaf(&Vec::from_iter(leaf.iter().map(|value| row(value))), separator)?;
            previous = leaf.pop().unwrap_or_default();
        }
        Ok(())
    }

    fn write_leaf(&mut self, rows: &[LeafRow<'_>], separator: Value) -> Result<()> {
        let mut entry = self.writer.seal(Kind::Leaf, &encode_leaf(Index::Avet, false, rows))?;
        let section = self.sections.entry(rows[0].a).or_default();
        let v = (!section.is_empty()).then_some(separator);
        entry.sep = Sep { a: Some(AttrId(rows[0].a)), v, ..Sep::default() };
        (entry.count, entry.span) = (rows.len() as u64, span(rows, false));
        section.push(DirectoryChild { entry, origin: None });
        Ok(())
    }
}
