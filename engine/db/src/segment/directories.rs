//! The directories of the open trees, shared between roots.
//!
//! A tree holds a flat list of its leaves, which takes memory in proportion to the database. A new root keeps most trees
//! of the previous one, and most inner nodes of the others, so it shares or copies their lists instead of reading them.

use std::any::Any;
use std::ops::Range as Rows;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use rustc_hash::FxHashMap;

use super::port::SegmentPort;
use super::tree::TreeRef;
use super::{Entry, Hash, attempt};
use crate::Result;
use crate::datoms::codec::damaged;

/// Maximum tree height. With 512 children per node, no tree reaches it.
const MAX_HEIGHT: u8 = 8;

/// The directories of the trees that are open through one cache.
#[derive(Default)]
pub struct Directories {
    known: Mutex<Known>,
    bytes: AtomicU64,
}

#[derive(Default)]
struct Known {
    /// by the top node
    trees: FxHashMap<Hash, Weak<Directory>>,
    /// the place of the children of each inner node above leaves
    nodes: FxHashMap<Hash, (Weak<Directory>, Rows<usize>)>,
}

/// The leaves of one tree.
pub(crate) struct Directory {
    pub(crate) entries: Arc<[Entry]>,
    /// what the tree derives from those
    derived: Box<dyn Any + Send + Sync>,
    /// where it is listed, under which top and inner nodes, and with how many bytes
    listed: Option<(Arc<Directories>, Hash, Vec<Hash>, u64)>,
}

/// The nodes of one height, in order: their entries in their parents, and where each parent's children start.
pub(crate) struct NodeLevel {
    pub(crate) entries: Vec<Entry>,
    /// the position of each parent's first child, then the total number of children
    pub(crate) starts: Vec<usize>,
}

impl Directories {
    /// Their approximate memory.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    // A directory locks this when it is dropped, so none may be dropped while it is held.
    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Directory {
    /// Opens the directory below `top`, or shares an open one. `derive` adds `derived_bytes` for each leaf.
    pub(crate) fn open<D: Clone + Send + Sync + 'static>(
        port: &dyn SegmentPort,
        top: Option<&TreeRef>,
        derived_bytes: usize,
        derive: impl FnOnce(&[Entry]) -> D,
    ) -> Result<(Arc<Directory>, D)> {
        let shared = port.directories().zip(top).filter(|(_, top)| top.height > 0);
        let open = shared.and_then(|(all, top)| all.known().trees.get(&top.hash)?.upgrade());
        if let Some(open) = open
            && let Some(derived) = open.derived.downcast_ref::<D>().cloned()
        {
            return Ok((open, derived));
        }
        let mut levels = top.map_or(Ok(Vec::new()), |top| read_levels(port, top))?.into_iter();
        let NodeLevel { entries, starts } =
            levels.next().unwrap_or(NodeLevel { entries: Vec::new(), starts: Vec::new() });
        let derived = derive(&entries);
        let listed = shared.zip(levels.next()).map(|((all, top), parents)| {
            let bytes = (entries.len() * (size_of::<Entry>() + derived_bytes)) as u64;
            (all.clone(), top.hash, parents.entries.iter().map(|parent| parent.hash).collect(), bytes)
        });
        let directory =
            Arc::new(Directory { entries: entries.into(), derived: Box::new(derived.clone()), listed });
        if let Some((all, top, parents, bytes)) = &directory.listed {
            all.bytes.fetch_add(*bytes, Ordering::Relaxed);
            let mut known = all.known();
            known.trees.insert(*top, Arc::downgrade(&directory));
            for (parent, bounds) in parents.iter().zip(starts.windows(2)) {
                known.nodes.insert(*parent, (Arc::downgrade(&directory), bounds[0]..bounds[1]));
            }
        }
        Ok((directory, derived))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let Some((all, top, parents, bytes)) = &self.listed else { return };
        all.bytes.fetch_sub(*bytes, Ordering::Relaxed);
        let mut known = all.known();
        if known.trees.get(top).is_some_and(|listed| listed.strong_count() == 0) {
            known.trees.remove(top);
        }
        for parent in parents {
            if known.nodes.get(parent).is_some_and(|(listed, _)| listed.strong_count() == 0) {
                known.nodes.remove(parent);
            }
        }
    }
}

/// Reads a tree except for its leaves: leaf entries first, the top node last. Takes one round trip per height, and
/// fetches no inner node whose children an open tree lists.
pub(crate) fn read_levels(port: &dyn SegmentPort, top: &TreeRef) -> Result<Vec<NodeLevel>> {
    if top.height > MAX_HEIGHT {
        return Err(damaged("tree exceeds the maximum height"));
    }
    let mut levels = vec![NodeLevel { entries: vec![top.entry()], starts: vec![0, 1] }];
    for _ in 0..top.height {
        levels.insert(0, children(port, &levels[0].entries)?);
    }
    Ok(levels)
}

fn children(port: &dyn SegmentPort, parents: &[Entry]) -> Result<NodeLevel> {
    let place = |parent: &Entry| {
        let (directory, rows) = port.directories()?.known().nodes.get(&parent.hash).cloned()?;
        Some((directory.upgrade()?, rows))
    };
    let places: Vec<_> = parents.iter().map(place).collect();
    let unknown = parents.iter().zip(&places).filter(|(_, place)| place.is_none());
    let mut read =
        attempt::get_all(port, &Vec::from_iter(unknown.map(|(parent, _)| parent.clone())))?.into_iter();
    let mut level = NodeLevel { entries: Vec::new(), starts: vec![0] };
    for place in places {
        match place {
            Some((directory, rows)) => level.entries.extend_from_slice(&directory.entries[rows]),
            None => {
                let node = read.next().ok_or_else(|| damaged("the store returned no segment"))?;
                level.entries.extend_from_slice(&node.as_inner()?.entries);
            }
        }
        level.starts.push(level.entries.len());
    }
    Ok(level)
}
