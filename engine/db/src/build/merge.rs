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

/// A tree as a job finds it: opened, and as the root names it.
pub(crate) type ExistingTree<'a> = (&'a Tree, Option<&'a TreeRef>);

/// The rows of a tree that go without a change of their own.
#[derive(Default)]
pub(crate) struct DroppedRows<'a> {
    /// all of some attributes
    pub(super) attributes: FxHashSet<AttrId>,
    /// what was excised, and where it may lie
    pub(super) excised: Option<(&'a ExcisedRows<'a>, &'a AffectedNodes)>,
}

impl DroppedRows<'_> {
    /// Leaf number `at` must be written anew, whatever it holds.
    fn touches(&self, at: usize) -> bool {
        self.excised.is_some_and(|(_, marks)| marks.touches(at))
    }

    /// Whether a row is excised, told by its assertion.
    fn takes(&self, assertion: &DatomRef<'_>) -> bool {
        self.excised.is_some_and(|(removal, _)| removal.takes(assertion))
    }

    /// The border before leaf number `at` must be another.
    fn cuts(&self, at: usize) -> bool {
        self.excised.is_some_and(|(_, marks)| marks.cuts(at))
    }
}

/// The tree `old` with `changes`, and without what is `dropped`.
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
        // A leaf that was put in order when its root was opened is in no store.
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

/// The rows of one leaf with the changes up to the last of them.
fn rewrite(
    writer: &mut Writer<'_>,
    leaves: &mut LeafGatherer,
    leaf: &Leaf,
    changes: &mut ChangeStream<'_>,
    dropped: &DroppedRows<'_>,
) -> Result<()> {
    let (index, history) = (changes.index, changes.history);
    for row in 0..leaf.len() {
        let datom = leaf.row(row);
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
        leaves.push(writer, OwnedRow::of(leaf, row))?;
    }
    Ok(())
}

/// Puts what a change leaves in the tree. Rows of younger levels may have to go like those of the tree.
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
