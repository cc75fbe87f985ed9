//! Applies changes to a tree. Leaves without changes are reused.

use std::cmp::Ordering;
use std::ops::Range as Rows;
use std::sync::Arc;

use rustc_hash::FxHashSet;

use super::change_stream::ChangeStream;
use super::changes::FactChange;
use super::directory::{OldTree, directories};
use super::excise::{AffectedNodes, ExcisedRows};
use super::writer::{LeafGatherer, Writer};
use crate::Result;
use crate::datoms::datom::DatomRef;
use crate::datoms::id::AttrId;
use crate::datoms::range::{Key, Range};
use crate::segment::leaf_writer::OwnedRow;
use crate::segment::{Leaf, ReadAhead, Tree, TreeRef};

/// A merge determines this many of the leaves that it reads next.
const PLANNED_LEAVES: usize = 64;

/// A tree of the previous root, and the root's reference to it.
pub(crate) type ExistingTree<'a> = (&'a Tree, Option<&'a TreeRef>);

/// The rows to remove from a tree although no change refers to them.
#[derive(Default)]
pub(crate) struct DroppedRows<'a> {
    /// all rows of these attributes
    pub(super) attributes: FxHashSet<AttrId>,
    /// the excised data, and the nodes that may contain it
    pub(super) excised: Option<(&'a ExcisedRows<'a>, &'a AffectedNodes)>,
}

impl DroppedRows<'_> {
    /// Whether leaf `at` must be rewritten regardless of its contents.
    fn touches(&self, at: usize) -> bool {
        self.excised.is_some_and(|(_, marks)| marks.touches(at))
    }

    /// Whether the fact with this assertion is excised.
    fn takes(&self, assertion: &DatomRef<'_>) -> bool {
        self.excised.is_some_and(|(removal, _)| removal.takes(assertion))
    }

    /// Whether the separator before leaf `at` must be replaced.
    fn cuts(&self, at: usize) -> bool {
        self.excised.is_some_and(|(_, marks)| marks.cuts(at))
    }
}

/// Reads the leaves of the old tree that a merge needs. Once one has missed the cache, it looks ahead in the changes to
/// find the next ones.
struct OldLeaves<'a> {
    tree: &'a Tree,
    dropped: &'a DroppedRows<'a>,
    /// the leaves that may have the dropped attributes
    leaving: Vec<Rows<usize>>,
    /// the leaves that are read, since the first miss
    planned: Vec<usize>,
    /// the first leaf whose changes have not all been buffered
    scouted: usize,
    ahead: ReadAhead,
}

impl<'a> OldLeaves<'a> {
    fn new(tree: &'a Tree, dropped: &'a DroppedRows<'a>) -> OldLeaves<'a> {
        let range = |a: &AttrId| Range::prefix(tree.index(), Key { a: Some(*a), ..Key::default() });
        let leaving = dropped.attributes.iter().map(|a| tree.leaf_range(&range(a))).collect();
        OldLeaves { tree, dropped, leaving, planned: Vec::new(), scouted: 0, ahead: ReadAhead::complete() }
    }

    /// Whether leaf `at` is rewritten even without changes. One that was re-sorted when its root was opened exists only
    /// in memory.
    fn is_outdated(&self, at: usize) -> bool {
        self.dropped.touches(at) || self.tree.is_remade(at)
    }

    /// Whether leaf `at` is read even without changes.
    fn is_suspect(&self, at: usize) -> bool {
        self.is_outdated(at) || self.leaving.iter().any(|leaves| leaves.contains(&at))
    }

    /// Reads leaf `at`. All `changes` to the leaves before it have been taken.
    fn read(&mut self, at: usize, changes: &mut ChangeStream<'_>) -> Result<Arc<Leaf>> {
        let first_miss = self.planned.is_empty().then(|| self.tree.start_fetch(at)).flatten();
        if first_miss.is_some() || !self.planned.is_empty() {
            let step = self.planned.partition_point(|planned| *planned < at);
            self.plan(at, step + PLANNED_LEAVES, changes)?;
            let planned = &self.planned;
            self.tree.read_ahead(&mut self.ahead, step..planned.len(), |step| Some(planned[step]));
        }
        self.tree.leaf(at)
    }

    /// Extends the plan from leaf `at` to `steps` leaves, or as far as the changes can be buffered.
    fn plan(&mut self, at: usize, steps: usize, changes: &mut ChangeStream<'_>) -> Result<()> {
        let entries = self.tree.entries();
        self.scouted = self.scouted.max(at);
        while self.scouted < entries.len() && self.planned.len() < steps {
            let (leaf, next) = (self.scouted, entries.get(self.scouted + 1).map(|next| &next.sep));
            let is_read = leaf == at || self.is_suspect(leaf) || changes.has_unbuffered_before(next);
            if is_read && self.planned.last() != Some(&leaf) {
                self.planned.push(leaf);
            }
            if !next.map_or(Ok(true), |next| changes.buffer_until(next))? {
                break;
            }
            self.scouted += 1;
        }
        Ok(())
    }
}

/// Applies `changes` to the tree `old`, and removes the `dropped` rows.
pub(crate) fn merge(
    writer: &mut Writer<'_>,
    old: Option<ExistingTree<'_>>,
    mut changes: ChangeStream<'_>,
    dropped: &DroppedRows<'_>,
) -> Result<Option<TreeRef>> {
    let (mut leaves, mut inner) = (LeafGatherer::new(changes.index, changes.history), OldTree::default());
    if let Some((tree, top)) = old {
        let mut old = OldLeaves::new(tree, dropped);
        if changes.peek().is_none() && !(0..tree.entries().len()).any(|at| old.is_suspect(at)) {
            return Ok(top.copied());
        }
        merge_leaves(writer, &mut leaves, &mut old, &mut changes)?;
        inner = OldTree::read(&**tree.port(), top)?;
    }
    while changes.peek().is_some() {
        put(writer, &mut leaves, changes.next()?, dropped)?;
    }
    let leaves = leaves.finish(writer)?;
    directories(writer, leaves, &inner)
}

/// Keeps or rewrites each leaf of the old tree.
fn merge_leaves(
    writer: &mut Writer<'_>,
    leaves: &mut LeafGatherer,
    old: &mut OldLeaves<'_>,
    changes: &mut ChangeStream<'_>,
) -> Result<()> {
    let (entries, dropped) = (old.tree.entries(), old.dropped);
    for (at, entry) in entries.iter().enumerate() {
        let next = entries.get(at + 1).map(|next| &next.sep);
        let tidy = !changes.is_before(next) && !leaves.is_small(writer.limits) && !old.is_outdated(at);
        let leaf = (!tidy || old.is_suspect(at)).then(|| old.read(at, changes)).transpose()?;
        let is_rewritten =
            |leaf: &Arc<Leaf>| !tidy || leaf.attributes().any(|a| dropped.attributes.contains(&a));
        let Some(leaf) = leaf.filter(is_rewritten) else {
            leaves.flush(writer)?;
            leaves.keep(at, entry.clone());
            continue;
        };
        if !dropped.cuts(at) {
            leaves.begin(&entry.sep);
        }
        leaves.replace(leaf.len());
        rewrite(writer, leaves, &leaf, changes, dropped)?;
        while changes.is_before(next) {
            put(writer, leaves, changes.next()?, dropped)?;
        }
        // All of its rows may have been dropped.
        writer.note_read()?;
    }
    Ok(())
}

/// Merges the rows of one leaf with the changes up to its last row.
fn rewrite(
    writer: &mut Writer<'_>,
    leaves: &mut LeafGatherer,
    leaf: &Leaf,
    changes: &mut ChangeStream<'_>,
    dropped: &DroppedRows<'_>,
) -> Result<()> {
    let (index, history) = (changes.index, changes.history);
    for row in 0..leaf.len() {
        let row = OwnedRow::of(leaf, row);
        let datom = row.datom();
        let mut replaced = false;
        while let Some(change) = changes.peek() {
            let order = match history {
                true => index.cmp(&change.fact(), &datom),
                false => index.cmp_eav(&change.fact(), &datom),
            };
            if order == Ordering::Greater {
                break;
            }
            replaced |= order == Ordering::Equal;
            put(writer, leaves, changes.next()?, dropped)?;
        }
        if replaced || dropped.attributes.contains(&datom.a) || dropped.takes(&datom) {
            continue;
        }
        leaves.push(writer, row)?;
    }
    Ok(())
}

/// Writes the row that results from a change, if any. `dropped` also applies to rows from newer levels.
fn put(
    writer: &mut Writer<'_>,
    leaves: &mut LeafGatherer,
    change: Option<FactChange>,
    dropped: &DroppedRows<'_>,
) -> Result<()> {
    let Some(change) = change else { return Ok(()) };
    let Some(t) = change.live else { return Ok(()) };
    if dropped.attributes.contains(&change.a) || dropped.takes(&change.fact()) {
        return Ok(());
    }
    let FactChange { e, a, v, ended, .. } = change;
    leaves.push(writer, OwnedRow { e, a, v, t, ended })
}
