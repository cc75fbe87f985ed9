//! One tree of one index, opened for reading. The whole directory is in memory, and leaves are read through the port.
//!
//! Inner nodes are read once, when the tree is opened, and kept as a flat list of leaf entries (about 230 bytes per
//! leaf of 8,192 datoms), so that every descent is one binary search, in a dense array of abbreviated separators.
//! Clones share the list.

use std::ops::Range as Rows;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, Weak};

use smallvec::SmallVec;

use super::Segment;
use super::boundary::Boundary;
use super::hash::Hash;
use super::inner::{Entry, Span};
use super::leaf::{LEAF_GROUP, Leaf};
use super::port::SegmentPort;
use super::sep::{Edge, Sep};
use super::zone::Zone;
use crate::Result;
use crate::attribute_columns::Window;
use crate::datoms::codec::{Reader, damaged, put_varint};
use crate::datoms::gallop::{gallop, search, seek};
use crate::datoms::id::EntityId;
use crate::datoms::order::Index;
use crate::datoms::range::{Key, Range};

/// Maximum tree height. With 512 children per node, no tree reaches it.
const MAX_HEIGHT: u8 = 8;

/// A weak reference to a leaf, valid while others hold the leaf. It saves a cache lookup by hash, and its lock.
#[derive(Default)]
struct RememberedLeaf {
    /// an in-memory replacement for the stored leaf
    remade: Option<Arc<Leaf>>,
    leaf: RwLock<Weak<Leaf>>,
    /// the uses since the leaf was requested from the port; concurrent ones may be counted once
    uses: AtomicU32,
    /// the port's epoch at that request
    epoch: AtomicU32,
    /// the low bits of the last entity for which another leaf was loaded instead
    bypassed: AtomicU32,
}

/// At least one in this many uses of a leaf goes through the port, so that a cache knows that the leaf is in use.
const USES_PER_REQUEST: u32 = 64;

impl RememberedLeaf {
    #[inline]
    fn known(&self, epoch: u32) -> Option<Arc<Leaf>> {
        if self.remade.is_some() {
            return self.remade.clone();
        }
        let uses = self.uses.load(Ordering::Relaxed) + 1;
        if uses >= USES_PER_REQUEST || self.epoch.load(Ordering::Relaxed) != epoch {
            return None;
        }
        self.uses.store(uses, Ordering::Relaxed);
        self.leaf.read().unwrap_or_else(PoisonError::into_inner).upgrade()
    }

    fn keep(&self, leaf: &Arc<Leaf>, epoch: u32) {
        self.uses.store(0, Ordering::Relaxed);
        self.epoch.store(epoch, Ordering::Relaxed);
        let mut held = self.leaf.write().unwrap_or_else(PoisonError::into_inner);
        if !std::ptr::eq(held.as_ptr(), Arc::as_ptr(leaf)) {
            *held = Arc::downgrade(leaf);
        }
    }
}

/// A root's reference to a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeRef {
    /// the topmost node
    pub hash: Hash,
    /// inner levels above the leaves; 0 when the topmost node is the only leaf
    pub height: u8,
    /// rows
    pub count: u64,
    /// bounds of their t
    pub span: Span,
    /// stored bytes of the topmost node
    pub stored: u64,
}

impl TreeRef {
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.hash.0);
        out.push(self.height);
        put_varint(out, self.count);
        self.span.put(out);
        put_varint(out, self.stored);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<TreeRef> {
        Ok(TreeRef {
            hash: Hash(reader.array()?),
            height: reader.u8()?,
            count: reader.varint()?,
            span: Span::read(reader)?,
            stored: reader.varint()?,
        })
    }

    fn entry(&self) -> Entry {
        let TreeRef { hash, count, span, stored, .. } = *self;
        Entry { sep: Sep::default(), hash, count, retractions: 0, span, stored }
    }
}

/// The nodes of one height, in order: their entries in their parents, and where each parent's children start.
pub(crate) struct NodeLevel {
    pub(crate) entries: Vec<Entry>,
    /// the position of each parent's first child, then the total number of children
    pub(crate) starts: Vec<usize>,
}

/// Reads a tree except for its leaves: leaf entries first, the top node last. One batched fetch per level.
pub(crate) fn read_levels(port: &dyn SegmentPort, top: &TreeRef) -> Result<Vec<NodeLevel>> {
    if top.height > MAX_HEIGHT {
        return Err(damaged("tree exceeds the maximum height"));
    }
    let mut levels = vec![NodeLevel { entries: vec![top.entry()], starts: vec![0, 1] }];
    for _ in 0..top.height {
        let parents = &levels[0].entries;
        let hashes: Vec<Hash> = parents.iter().map(|entry| entry.hash).collect();
        let mut level = NodeLevel { entries: Vec::new(), starts: vec![0] };
        for segment in port.get(&hashes)? {
            level.entries.extend_from_slice(&segment.as_inner()?.entries);
            level.starts.push(level.entries.len());
        }
        levels.insert(0, level);
    }
    Ok(levels)
}

/// A tree of datoms.
#[derive(Clone)]
pub struct Tree {
    index: Index,
    span: Span,
    directory: Arc<LeafDirectory>,
}

/// The leaves of a tree, in parallel arrays.
struct LeafDirectory {
    port: Arc<dyn SegmentPort>,
    entries: Box<[Entry]>,
    /// the [`Boundary::sort_key`] of each separator
    sort_keys: Box<[u128]>,
    leaves: Box<[RememberedLeaf]>,
    zones: Box<[OnceLock<Option<Zone>>]>,
    /// the number of rows before each leaf, then the total
    before: Box<[u64]>,
}

impl LeafDirectory {
    fn new(index: Index, entries: Vec<Entry>, port: &Arc<dyn SegmentPort>) -> LeafDirectory {
        let sums = entries.iter().scan(0_u64, |sum, entry| {
            *sum = sum.saturating_add(entry.count);
            Some(*sum)
        });
        LeafDirectory {
            port: port.clone(),
            sort_keys: entries
                .iter()
                .map(|entry| Boundary::of_separator(index, &entry.sep).sort_key())
                .collect(),
            leaves: entries.iter().map(|_| RememberedLeaf::default()).collect(),
            zones: entries.iter().map(|_| OnceLock::new()).collect(),
            before: std::iter::once(0).chain(sums).collect(),
            entries: entries.into(),
        }
    }
}

impl Tree {
    /// Opens a tree; `None` is the empty one. Reads every inner node.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn open(index: Index, top: Option<&TreeRef>, port: &Arc<dyn SegmentPort>) -> Result<Tree> {
        let entries = match top {
            Some(top) => read_levels(&**port, top)?.swap_remove(0).entries,
            None => Vec::new(),
        };
        let directory = Arc::new(LeafDirectory::new(index, entries, port));
        Ok(Tree { index, span: top.map_or(Span::EMPTY, |top| top.span), directory })
    }

    /// Replaces stored leaves with in-memory ones, each given as position, entry and leaf.
    pub(crate) fn remake(&mut self, remade: Vec<(usize, Entry, Arc<Leaf>)>) {
        let mut entries = self.entries().to_vec();
        remade.iter().for_each(|(at, entry, _)| entries[*at] = entry.clone());
        let mut directory = LeafDirectory::new(self.index, entries, self.port());
        remade.into_iter().for_each(|(at, _, leaf)| directory.leaves[at].remade = Some(leaf));
        self.directory = Arc::new(directory);
    }

    /// Whether leaf number `at` is in memory only.
    pub(crate) fn is_remade(&self, at: usize) -> bool {
        self.directory.leaves[at].remade.is_some()
    }

    /// The index.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }

    /// The bounds of the t of all rows.
    pub(crate) fn span(&self) -> Span {
        self.span
    }

    /// The port that provides its segments.
    pub(crate) fn port(&self) -> &Arc<dyn SegmentPort> {
        &self.directory.port
    }

    /// The total number of rows.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.directory.before[self.entries().len()]
    }

    /// True if there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Leaf entries, in order.
    #[inline]
    #[must_use]
    pub fn entries(&self) -> &[Entry] {
        &self.directory.entries
    }

    /// The stored size of all leaves, in bytes.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.entries().iter().map(|entry| entry.stored).sum()
    }

    /// The leaves that can hold rows of `range`, as positions among [`Tree::entries`]. O(log leaves).
    #[must_use]
    pub fn leaf_range(&self, range: &Range) -> Rows<usize> {
        debug_assert_eq!(range.index, self.index);
        let (start, end) = Edge::of(range);
        let start = start.map_or(0, |edge| self.leaf_at(&edge));
        let count = self.entries().len();
        let end = end.map_or(count, |edge| {
            let boundary = edge.boundary(self.index);
            seek(start..count, |at| self.starts_before(at, &boundary))
        });
        start..end
    }

    pub(crate) fn leaf_at(&self, edge: &Edge<'_>) -> usize {
        self.leaf_from(0, &edge.boundary(self.index))
    }

    /// The first leaf that can hold rows after `boundary`, or `from` if that is greater. `from` is a leaf, or zero.
    #[inline(always)]
    pub(crate) fn leaf_from(&self, from: usize, boundary: &Boundary<'_>) -> usize {
        let (keys, key) = (&*self.directory.sort_keys, boundary.sort_key());
        if keys.get(from + 1).is_none_or(|next| *next > key) {
            return from;
        }
        let tie = from + 1 + keys[from + 1..].partition_point(|other| *other < key);
        if keys.get(tie) == Some(&key) { self.break_tie(tie, boundary) - 1 } else { tie - 1 }
    }

    /// Among the leaves from `first` on with its sort key, the first whose separator is after `boundary`.
    fn break_tie(&self, first: usize, boundary: &Boundary<'_>) -> usize {
        let keys = &*self.directory.sort_keys;
        let ties = first..gallop(first..keys.len(), |at| keys[at] == keys[first]);
        search(ties, |at| boundary.is_at_or_after(&self.entries()[at].sep))
    }

    /// True if leaf `at` exists, and can hold rows before `boundary`.
    #[inline(always)]
    pub(crate) fn starts_before(&self, at: usize, boundary: &Boundary<'_>) -> bool {
        let (Some(&own), key) = (self.directory.sort_keys.get(at), boundary.sort_key()) else { return false };
        own < key || (own == key && boundary.is_after(&self.entries()[at].sep))
    }

    /// True if leaf `at` is not the last, and all its rows are before `boundary`.
    #[inline(always)]
    pub(crate) fn ends_before(&self, at: usize, boundary: &Boundary<'_>) -> bool {
        let (Some(&next), key) = (self.directory.sort_keys.get(at + 1), boundary.sort_key()) else {
            return false;
        };
        next < key || (next == key && boundary.is_at_or_after(&self.entries()[at + 1].sep))
    }

    /// Appends the leaves at `positions` to `leaves`. Before it requests one from the port, it announces the rest.
    pub(crate) fn load(
        &self,
        positions: &[usize],
        leaves: &mut SmallVec<[Arc<Leaf>; LEAF_GROUP]>,
    ) -> Result<()> {
        let (epoch, mut is_announced) = (self.port().epoch(), false);
        for (i, &at) in positions.iter().enumerate() {
            if let Some(leaf) = self.directory.leaves[at].known(epoch) {
                leaves.push(leaf);
                continue;
            }
            if !is_announced && i + 1 < positions.len() {
                let rest = positions[i + 1..].iter().filter(|at| !self.is_remade(**at));
                let hashes: SmallVec<[Hash; LEAF_GROUP]> = rest.map(|at| self.entries()[*at].hash).collect();
                self.port().prefetch(&hashes);
                is_announced = true;
            }
            leaves.push(self.request(at, epoch)?);
        }
        Ok(())
    }

    /// Leaf number `at` of [`Tree::entries`].
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    #[inline]
    pub fn leaf(&self, at: usize) -> Result<Arc<Leaf>> {
        let epoch = self.port().epoch();
        self.directory.leaves[at].known(epoch).map_or_else(|| self.request(at, epoch), Ok)
    }

    /// True if this tree has read leaf `at`, and the leaf is still in memory.
    pub(crate) fn is_resident(&self, at: usize) -> bool {
        let known = &self.directory.leaves[at];
        known.remade.is_some() || known.leaf.read().unwrap_or_else(PoisonError::into_inner).strong_count() > 0
    }

    /// Whether to load another leaf for entity `e` instead of leaf `at`, which is not resident. True if the cache has
    /// evicted it, but not twice in a row for one entity, whose other attributes are all in this leaf.
    pub(crate) fn bypass(&self, at: usize, e: EntityId) -> bool {
        let known = &self.directory.leaves[at];
        let was_read = !known.leaf.read().unwrap_or_else(PoisonError::into_inner).ptr_eq(&Weak::new());
        was_read && known.bypassed.swap(e.0 as u32, Ordering::Relaxed) != e.0 as u32
    }

    #[cold]
    fn request(&self, at: usize, epoch: u32) -> Result<Arc<Leaf>> {
        let leaf = leaf(&**self.port(), self.index, &self.entries()[at])?;
        self.directory.leaves[at].keep(&leaf, epoch);
        Ok(leaf)
    }

    /// True if leaf `at` is known to have no value in `wanted`.
    pub(crate) fn misses(&self, at: usize, wanted: &Zone) -> bool {
        matches!(self.directory.zones[at].get(), Some(Some(zone)) if zone.misses(wanted))
    }

    /// Records the zone of `leaf`, whose index is `at`.
    pub(crate) fn note_zone(&self, at: usize, leaf: &Leaf) {
        self.directory.zones[at].get_or_init(|| Zone::of(leaf));
    }

    /// True if every row of leaf `at` of a current tree is visible in `window`.
    pub(crate) fn covers(&self, at: usize, window: &Window) -> bool {
        let covers = |span: &Span| window.lo <= span.added_min.0 && span.added_max.0 <= window.hi;
        covers(&self.span) || covers(&self.entries()[at].span)
    }

    /// Hints to the port that these leaves will be requested.
    pub fn prefetch(&self, leaves: Rows<usize>) {
        let hashes: Vec<Hash> = self.entries()[leaves].iter().map(|entry| entry.hash).collect();
        self.port().prefetch(&hashes);
    }

    /// The position and content of the leaf in which rows with the prefix `key` start; `None` if the tree is empty. The
    /// rows may continue in the next leaf.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn leaf_for(&self, key: &Key) -> Result<Option<(usize, Arc<Leaf>)>> {
        if self.entries().is_empty() {
            return Ok(None);
        }
        let at = self.leaf_at(&Edge { key, after: false });
        Ok(Some((at, self.leaf(at)?)))
    }

    /// The parts of `range`, leaf by leaf, in order; each has at least one row.
    #[must_use]
    pub fn leaves(&self, range: &Range) -> Leaves {
        Leaves { tree: self.clone(), next: self.leaf_range(range), range: range.clone() }
    }

    /// Estimates the rows of `range`: exact for whole leaves, plus half a leaf at each edge. Reads no leaves.
    #[must_use]
    pub fn count(&self, range: &Range) -> u64 {
        let leaves = self.leaf_range(range);
        let all = self.directory.before[leaves.end] - self.directory.before[leaves.start];
        let edge = |at: usize, cut: bool| if cut { self.entries()[at].count / 2 } else { 0 };
        match leaves.len() {
            0 => 0,
            1 if leaves.end == self.entries().len() && leaves.start == 0 && is_whole(range) => all,
            // A single leaf gives little information about a prefix within it; assume that longer prefixes are more
            // selective.
            1 => (all / estimate_divisor(range)).max(1),
            _ => {
                let (start, end) = Edge::of(range);
                all - edge(leaves.start, start.is_some() && leaves.start > 0)
                    - edge(leaves.end - 1, end.is_some() && leaves.end < self.entries().len())
            }
        }
    }
}

fn is_whole(range: &Range) -> bool {
    let (start, end) = Edge::of(range);
    start.is_none() && end.is_none()
}

fn estimate_divisor(range: &Range) -> u64 {
    let (start, end) = Edge::of(range);
    let depth = |edge: Option<Edge<'_>>| {
        edge.map_or(0, |edge| {
            let Key { e, a, v } = edge.key;
            u32::from(e.is_some()) + u32::from(a.is_some()) + u32::from(v.is_some())
        })
    };
    match (depth(start), depth(end)) {
        (0, 0) => 1,
        (0, _) | (_, 0) => 2,
        (start, end) => 8_u64.pow(start.min(end) - 1).max(2),
    }
}

pub(crate) fn leaf(port: &dyn SegmentPort, index: Index, entry: &Entry) -> Result<Arc<Leaf>> {
    let segment = port.get(&[entry.hash])?.pop().ok_or_else(|| damaged("the store returned no segment"))?;
    match &*segment {
        Segment::Leaf(leaf) if leaf.index() == index && leaf.len() as u64 == entry.count => Ok(leaf.clone()),
        _ => Err(damaged("inner node refers to a segment of the wrong kind").with("segment", entry.hash)),
    }
}

/// Iterates over the parts of a range. Owns what it needs.
pub struct Leaves {
    tree: Tree,
    range: Range,
    next: Rows<usize>,
}

/// The number of leaves that a scan prefetches.
const PREFETCH_LEAVES: usize = 8;

impl Iterator for Leaves {
    type Item = Result<(Arc<Leaf>, Rows<usize>)>;

    fn next(&mut self) -> Option<Self::Item> {
        while let Some(at) = self.next.next() {
            if !self.next.is_empty() && at % PREFETCH_LEAVES == 0 {
                self.tree.prefetch(at + 1..self.next.end.min(at + 1 + PREFETCH_LEAVES));
            }
            match self.tree.leaf(at) {
                Ok(leaf) => {
                    let rows = leaf.rows(&self.range);
                    if !rows.is_empty() {
                        return Some(Ok((leaf, rows)));
                    }
                }
                Err(error) => return Some(Err(error)),
            }
        }
        None
    }
}
