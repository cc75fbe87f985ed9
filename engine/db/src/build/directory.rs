//! Builds inner nodes from leaves, up to a single top node. An inner node of the old tree is reused if all its children
//! are unchanged.

use super::writer::Writer;
use crate::Result;
use crate::segment::sep::Sep;
use crate::segment::tree::{NodeLevel, read_levels};
use crate::segment::{Entry, Inner, Kind, SegmentPort, TreeRef};

/// A node that is waiting to be added to an inner node.
#[derive(Clone, Debug)]
pub(crate) struct DirectoryChild {
    pub(crate) entry: Entry,
    /// its index among the old tree's nodes of the same height; `None` for a new node
    pub(crate) origin: Option<usize>,
}

/// The inner nodes of the tree that a job starts from.
#[derive(Default)]
pub(crate) struct OldTree {
    levels: Vec<NodeLevel>,
}

impl OldTree {
    pub(crate) fn read(port: &dyn SegmentPort, top: Option<&TreeRef>) -> Result<OldTree> {
        Ok(OldTree { levels: top.map_or_else(|| Ok(Vec::new()), |top| read_levels(port, top))? })
    }

    /// The old parent at `height` whose children are exactly a prefix of `children`, and the length of that prefix.
    fn whole_parent(&self, height: usize, children: &[DirectoryChild]) -> Option<(usize, usize)> {
        let (level, first) = (self.levels.get(height)?, children.first()?.origin?);
        let parent = level.starts.binary_search(&first).ok()?;
        let len = level.starts.get(parent + 1)? - first;
        let own = children.get(..len)?.iter().enumerate();
        let whole = own.clone().all(|(k, child)| child.origin == Some(first + k));
        (whole && height + 1 < self.levels.len()).then_some((parent, len))
    }
}

/// Builds inner nodes over `children`, up to a single top node. `None` if there are no children.
pub(crate) fn directories(
    writer: &mut Writer<'_>,
    mut children: Vec<DirectoryChild>,
    old: &OldTree,
) -> Result<Option<TreeRef>> {
    // The first leaf covers all keys before its rows, even if it used to have a left neighbour.
    if let Some(first) = children.first_mut().filter(|first| !first.entry.sep.is_start()) {
        *first = DirectoryChild { entry: Entry { sep: Sep::default(), ..first.entry.clone() }, origin: None };
    }
    let mut height = 0;
    while children.len() > 1 {
        children = parents(writer, &children, old, height)?;
        height += 1;
    }
    let top = children.pop().map(|child| child.entry);
    let height = u8::try_from(height).expect("every level has at most half the nodes of the one below");
    Ok(top.map(|Entry { hash, count, span, stored, .. }| TreeRef { hash, height, count, span, stored }))
}

/// Builds one level of parents. Only the last may have fewer than two children, so there are at most `n / 2 + 1`.
fn parents(
    writer: &mut Writer<'_>,
    children: &[DirectoryChild],
    old: &OldTree,
    height: usize,
) -> Result<Vec<DirectoryChild>> {
    let most = writer.limits.children;
    let few = (most / 4).max(2);
    let (mut parents, mut held) = (Vec::new(), Vec::new());
    let mut at = 0;
    while at < children.len() {
        let large = |len: usize| len >= few || len == children.len();
        let whole = old.whole_parent(height, &children[at..]).filter(|(_, len)| large(*len));
        match whole.filter(|_| held.is_empty() || held.len() >= few) {
            Some((parent, len)) => {
                flush(writer, &mut parents, &held)?;
                held.clear();
                let entry = old.levels[height + 1].entries[parent].clone();
                parents.push(DirectoryChild { entry, origin: Some(parent) });
                at += len;
            }
            None => {
                held.push(children[at].entry.clone());
                at += 1;
            }
        }
        if held.len() >= most + few {
            flush(writer, &mut parents, &held[..most])?;
            held.drain(..most);
        }
    }
    flush(writer, &mut parents, &held)?;
    Ok(parents)
}

/// Writes entries as the fewest inner nodes, of nearly equal size.
fn flush(writer: &mut Writer<'_>, parents: &mut Vec<DirectoryChild>, entries: &[Entry]) -> Result<()> {
    if entries.is_empty() {
        return Ok(());
    }
    let nodes = entries.len().div_ceil(writer.limits.children);
    for children in entries.chunks(entries.len().div_ceil(nodes)) {
        let mut entry = writer.seal(Kind::Inner, &Inner::encode(false, children))?;
        entry.sep = children[0].sep.clone();
        entry.count = children.iter().map(|child| child.count).sum();
        children.iter().for_each(|child| entry.span.merge(&child.span));
        parents.push(DirectoryChild { entry, origin: None });
    }
    Ok(())
}
