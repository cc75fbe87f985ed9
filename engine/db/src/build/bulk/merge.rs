//! Merges the runs of one index into a tree. A leaf that overlaps no other run becomes part of it as it is, which is the
//! usual case except in AVET.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::Arc;

use super::runs::{Run, key};
use super::{Output, check_neighbors};
use crate::Result;
use crate::build::directory::{OldTree, directories};
use crate::build::writer::{LeafGatherer, NodeLimits, Writer};
use crate::datoms::codec::damaged;
use crate::datoms::order::Index;
use crate::segment::leaf_writer::OwnedRow;
use crate::segment::sep::Sep;
use crate::segment::{Entry, Leaf, Segment, TreeRef};

/// A position in a run. The greatest cursor has the least row.
struct Cursor {
    index: Index,
    key: u128,
    row: OwnedRow,
    /// the position of `row` in `leaf`
    at: usize,
    leaf: Arc<Leaf>,
    entry: Entry,
    rest: std::vec::IntoIter<Entry>,
}

/// The tree that is being written.
struct Merge<'a, 'w> {
    output: Output<'a>,
    writer: &'a mut Writer<'w>,
    index: Index,
    leaves: LeafGatherer,
    /// the last row, if its leaf was taken as it is
    last: Option<OwnedRow>,
}

/// Writes the tree of `runs`. `progress` receives the rows of each leaf that is finished.
pub(super) fn tree(
    output: Output<'_>,
    index: Index,
    runs: Vec<Run>,
    progress: &dyn Fn(u64),
) -> Result<Option<TreeRef>> {
    let cursors = runs.into_iter().filter_map(|run| Cursor::open(output, index, run.into_iter()).transpose());
    let mut cursors: BinaryHeap<Box<Cursor>> = cursors.collect::<Result<_>>()?;
    output.write(|writer| {
        let mut merge = Merge { output, writer, index, leaves: LeafGatherer::new(index, false), last: None };
        while let Some(mut cursor) = cursors.pop() {
            if merge.take(&mut cursor, cursors.peek().map(|next| &**next))? {
                progress(cursor.entry.count);
                cursors.extend(Cursor::open(output, index, cursor.rest)?);
            } else {
                cursors.push(cursor);
            }
        }
        let leaves = merge.leaves.finish(writer)?;
        directories(writer, leaves, &OldTree::default())
    })
}

impl Merge<'_, '_> {
    /// Appends the rows of the leaf of `cursor` that precede `next`. Returns true at the end of that leaf.
    fn take(&mut self, cursor: &mut Cursor, next: Option<&Cursor>) -> Result<bool> {
        let limits = self.output.limits;
        if cursor.at == 0 && !is_small(&cursor.entry, limits) && !self.leaves.is_small(limits) {
            let last = OwnedRow::of(&cursor.leaf, cursor.leaf.len() - 1);
            if next.is_none_or(|next| self.index.cmp_eav(&last.datom(), &next.row.datom()).is_lt()) {
                let sep = self.separator(&cursor.row)?;
                self.leaves.push_leaf(self.writer, Entry { sep, ..cursor.entry.clone() })?;
                self.last = Some(last);
                return Ok(true);
            }
        }
        loop {
            cursor.at += 1;
            if cursor.at == cursor.leaf.len() {
                return self.push(cursor.row.clone()).map(|()| true);
            }
            self.push(std::mem::replace(&mut cursor.row, OwnedRow::of(&cursor.leaf, cursor.at)))?;
            cursor.key = key(self.index, &cursor.row.row());
            if next.is_some_and(|next| *next > *cursor) {
                return Ok(false);
            }
        }
    }

    fn push(&mut self, row: OwnedRow) -> Result<()> {
        match self.leaves.last() {
            Some(previous) => {
                check_neighbors(&self.output.base.schema, self.index, &previous.row(), &row.row())?
            }
            None => {
                let sep = self.separator(&row)?;
                self.leaves.begin(&sep);
            }
        }
        self.leaves.push(self.writer, row)
    }

    /// The separator of a leaf that begins with `row`.
    fn separator(&self, row: &OwnedRow) -> Result<Sep> {
        let Some(previous) = self.leaves.last().or(self.last.as_ref()) else { return Ok(Sep::default()) };
        check_neighbors(&self.output.base.schema, self.index, &previous.row(), &row.row())?;
        Ok(Sep::between(self.index, &previous.datom(), &row.datom()))
    }
}

/// Whether a leaf should be joined with its neighbors.
fn is_small(leaf: &Entry, limits: NodeLimits) -> bool {
    leaf.count < limits.rows as u64 / 4 && leaf.stored < limits.weight as u64 / 32
}

impl Cursor {
    /// The start of the first leaf of `rest`, if there is one.
    fn open(
        output: Output<'_>,
        index: Index,
        mut rest: std::vec::IntoIter<Entry>,
    ) -> Result<Option<Box<Cursor>>> {
        let Some(entry) = rest.next() else { return Ok(None) };
        let segment = output.base.port().get(&[entry.hash])?.pop();
        let Some(Segment::Leaf(leaf)) = segment.as_deref() else { return Err(damaged("a run has no leaf")) };
        let row = OwnedRow::of(leaf, 0);
        Ok(Some(Box::new(Cursor {
            index,
            key: key(index, &row.row()),
            row,
            at: 0,
            leaf: leaf.clone(),
            entry,
            rest,
        })))
    }
}

impl Ord for Cursor {
    #[inline]
    fn cmp(&self, other: &Cursor) -> Ordering {
        other.key.cmp(&self.key).then_with(|| self.index.cmp_eav(&other.row.datom(), &self.row.datom()))
    }
}

impl PartialOrd for Cursor {
    #[inline]
    fn partial_cmp(&self, other: &Cursor) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Cursor {
    fn eq(&self, other: &Cursor) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Cursor {}
