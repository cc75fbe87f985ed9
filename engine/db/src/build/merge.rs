//! Applies changes to a tree. Leaves without changes are reused.

use std::cmp::Ordering;

use rustc_hash::FxHashSet;

use super::change_stream::ChangeStream;
use super::changes::FactChange;
use super::directory::{OldTree, directories};
use super::excise::{AffectedNodes, ExcisedRows};
use super::writer::{LeafGatherer, Writer};
use crate::Result;
use crate::datoms::datom::DatomRef;
use crate::datoms::id::AttrId;
use crate::segment::leaf_writer::OwnedRow;
use crate::segment::{Leaf, Tree, TreeRef};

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

/// Applies `changes` to the tree `old`, and removes the `dropped` rows.
pub(crate) fn merge(
    writer: &mut Writer<'_>,
    old: Option<ExistingTree<'_>>,
    mut changes: ChangeStream<'_>,
    dropped: &DroppedRows<'_>,
) -> Result<Option<TreeRef>> {
    let mut leaves = LeafGatherer::new(changes.index, changes.history);
    let entries = old.map_or(&[][..], |(tree, _)| tree.entries());
    for (at, entry) in entries.iter().enumerate() {
        let next = entries.get(at + 1).map(|next| &next.sep);
        // A leaf that was re-sorted when its root was opened exists only in memory.
        let tidy = !changes.is_before(next)
            && !leaves.is_small(writer.limits)
            && !dropped.touches(at)
            && !old.is_some_and(|(tree, _)| tree.is_remade(at));
        if tidy && dropped.attributes.is_empty() {
            leaves.flush(writer)?;
            leaves.keep(at, entry.clone());
            continue;
        }
        let leaf = old.expect("entries are of a tree").0.leaf(at)?;
        if tidy && !leaf.attributes().any(|a| dropped.attributes.contains(&a)) {
            leaves.flush(writer)?;
            leaves.keep(at, entry.clone());
            continue;
        }
        if !dropped.cuts(at) {
            leaves.begin(&entry.sep);
        }
        leaves.replace(leaf.len());
        rewrite(writer, &mut leaves, &leaf, &mut changes, dropped)?;
        while changes.is_before(next) {
            put(writer, &mut leaves, changes.next()?, dropped)?;
        }
    }
    while changes.peek().is_some() {
        put(writer, &mut leaves, changes.next()?, dropped)?;
    }
    let leaves = leaves.finish(writer)?;
    let old = match old {
        Some((tree, top)) => OldTree::read(&**tree.port(), top)?,
        None => OldTree::default(),
    };
    directories(writer, leaves, &old)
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
        if replaced || dropped.attributes.contains(&datom.a) {
            continue;
        }
        if dropped.takes(&datom) {
            writer.excised(datom.a);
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
    if dropped.attributes.contains(&change.a) {
        return Ok(());
    }
    if dropped.takes(&change.fact()) {
        writer.excised(change.a);
        return Ok(());
    }
    let FactChange { e, a, v, ended, .. } = change;
    leaves.push(writer, OwnedRow { e, a, v, t, ended })
}
