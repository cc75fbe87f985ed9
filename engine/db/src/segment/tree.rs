//! One tree of one index, opened for reading. The whole directory is in memory, and leaves are read through the port.
//!
//! Inner nodes are read once, when the tree is opened, and kept as a flat list of leaf entries (about 230 bytes per
//! leaf of 8,192 datoms), so that every descent is one binary search, in a dense array of abbreviated separators.
//! Clones share the list, and so do [later roots](super::directories).

use std::ops::Range as Rows;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, Weak};

use smallvec::SmallVec;

use super::boundary::Boundary;
use super::directories::Directory;
pub(crate) use super::directories::{NodeLevel, read_levels};
use super::hash::Hash;
use super::inner::{Entry, Span};
use super::leaf::{LEAF_GROUP, Leaf};
use super::port::{Fetch, FetchHint, SegmentPort};
use super::sep::{Edge, Sep};
use super::zone::Zone;
use super::{ReadAhead, Segment, attempt};
use crate::Result;
use crate::attribute_columns::Window;
use crate::datoms::codec::{Reader, damaged};
use crate::datoms::gallop::{gallop, search, seek};
use crate::datoms::id::EntityId;
use crate::datoms::order::Index;
use crate::datoms::range::{Key, Range};
use crate::varint::put_varint;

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

    pub(super) fn entry(&self) -> Entry {
        let TreeRef { hash, count, span, stored, .. } = *self;
        Entry { sep: Sep::default(), hash, count, retractions: 0, span, stored }
    }
}

/// A tree of datoms.
#[derive(Clone)]
pub struct Tree {
    index: Index,
    span: Span,
    directory: Arc<LeafDirectory>,
}

/// The leaves of a tree, and their source.
struct LeafDirectory {
    port: Arc<dyn SegmentPort>,
    entries: Arc<[Entry]>,
    arrays: LeafArrays,
    /// lets other roots share the entries and the arrays
    _shared: Option<Arc<Directory>>,
}

/// What is known about each leaf, in parallel arrays.
#[derive(Clone)]
struct LeafArrays {
    /// the [`Boundary::sort_key`] of each separator
    sort_keys: Arc<[u128]>,
    leaves: Arc<[RememberedLeaf]>,
    zones: Arc<[OnceLock<Option<Zone>>]>,
    /// the number of rows before each leaf, then the total
    before: Arc<[u64]>,
}

impl LeafArrays {
    const LEAF_BYTES: usize = size_of::<(u128, RememberedLeaf, OnceLock<Option<Zone>>, u64)>();

    fn new(index: Index, entries: &[Entry]) -> LeafArrays {
        let sums = entries.iter().scan(0_u64, |sum, entry| {
            *sum = sum.saturating_add(entry.count);
            Some(*sum)
        });
        LeafArrays {
            sort_keys: entries
                .iter()
                .map(|entry| Boundary::of_separator(index, &entry.sep).sort_key())
                .collect(),
            leaves: entries.iter().map(|_| RememberedLeaf::default()).collect(),
            zones: entries.iter().map(|_| OnceLock::new()).collect(),
            before: std::iter::once(0).chain(sums).collect(),
        }
    }
}

impl Tree {
    /// Opens a tree; `None` is the empty one. Reads every inner node that no other open tree of the port has.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    pub fn open(index: Index, top: Option<&TreeRef>, port: &Arc<dyn SegmentPort>) -> Result<Tree> {
        let (shared, arrays) =
            Directory::open(&**port, top, LeafArrays::LEAF_BYTES, |entries| LeafArrays::new(index, entries))?;
        let (port, entries) = (port.clone(), shared.entries.clone());
        let directory = Arc::new(LeafDirectory { port, entries, arrays, _shared: Some(shared) });
        Ok(Tree { index, span: top.map_or(Span::EMPTY, |top| top.span), directory })
    }

    /// Replaces stored leaves with in-memory ones, each given as position, entry and leaf.
    pub(crate) fn remake(&mut self, remade: Vec<(usize, Entry, Arc<Leaf>)>) {
        let mut entries = self.entries().to_vec();
        let mut leaves: Vec<_> = entries.iter().map(|_| RememberedLeaf::default()).collect();
        for (at, entry, leaf) in remade {
            (entries[at], leaves[at].remade) = (entry, Some(leaf));
        }
        let arrays = LeafArrays { leaves: leaves.into(), ..LeafArrays::new(self.index, &entries) };
        let (port, entries) = (self.port().clone(), entries.into());
        self.directory = Arc::new(LeafDirectory { port, entries, arrays, _shared: None });
    }

    /// Whether leaf number `at` is in memory only.
    pub(crate) fn is_remade(&self, at: usize) -> bool {
        self.directory.arrays.leaves[at].remade.is_some()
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
        self.directory.arrays.before[self.entries().len()]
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
        let (keys, key) = (&*self.directory.arrays.sort_keys, boundary.sort_key());
        if keys.get(from + 1).is_none_or(|next| *next > key) {
            return from;
        }
        let tie = from + 1 + keys[from + 1..].partition_point(|other| *other < key);
        if keys.get(tie) == Some(&key) { self.break_tie(tie, boundary) - 1 } else { tie - 1 }
    }

    /// Among the leaves from `first` on with its sort key, the first whose separator is after `boundary`.
    fn break_tie(&self, first: usize, boundary: &Boundary<'_>) -> usize {
        let keys = &*self.directory.arrays.sort_keys;
        let ties = first..gallop(first..keys.len(), |at| keys[at] == keys[first]);
        search(ties, |at| boundary.is_at_or_after(&self.entries()[at].sep))
    }

    /// True if leaf `at` exists, and can hold rows before `boundary`.
    #[inline(always)]
    pub(crate) fn starts_before(&self, at: usize, boundary: &Boundary<'_>) -> bool {
        let (Some(&own), key) = (self.directory.arrays.sort_keys.get(at), boundary.sort_key()) else {
            return false;
        };
        own < key || (own == key && boundary.is_after(&self.entries()[at].sep))
    }

    /// True if leaf `at` is not the last, and all its rows are before `boundary`.
    #[inline(always)]
    pub(crate) fn ends_before(&self, at: usize, boundary: &Boundary<'_>) -> bool {
        let (Some(&next), key) = (self.directory.arrays.sort_keys.get(at + 1), boundary.sort_key()) else {
            return false;
        };
        next < key || (next == key && boundary.is_at_or_after(&self.entries()[at + 1].sep))
    }

    /// Appends the leaves at `positions` to `leaves`. Calls `before_request` with each that it requests from the port.
    #[inline]
    pub(crate) fn load(
        &self,
        positions: &[usize],
        leaves: &mut SmallVec<Arc<Leaf>, LEAF_GROUP>,
        mut before_request: impl FnMut(usize),
    ) -> Result<()> {
        let epoch = self.port().epoch();
        for &at in positions {
            leaves.push(self.leaf_in(epoch, at, || before_request(at))?);
        }
        Ok(())
    }

    /// Leaf number `at` of [`Tree::entries`].
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE`, `DATA_LOSS` from the port.
    #[inline]
    pub fn leaf(&self, at: usize) -> Result<Arc<Leaf>> {
        self.leaf_after(at, || {})
    }

    /// As [`Tree::leaf`], but calls `before_request` if it has to ask the port. That is the time to read ahead.
    #[inline]
    pub(crate) fn leaf_after(&self, at: usize, before_request: impl FnOnce()) -> Result<Arc<Leaf>> {
        self.leaf_in(self.port().epoch(), at, before_request)
    }

    #[inline]
    fn leaf_in(&self, epoch: u32, at: usize, before_request: impl FnOnce()) -> Result<Arc<Leaf>> {
        if let Some(leaf) = self.directory.arrays.leaves[at].known(epoch) {
            return Ok(leaf);
        }
        before_request();
        self.request(at, epoch)
    }

    /// The first of `leaves`, for a reader that continues with the others.
    pub(crate) fn next_leaf(&self, ahead: &mut ReadAhead, leaves: Rows<usize>) -> Result<Arc<Leaf>> {
        self.leaf_after(leaves.start, || self.read_ahead(ahead, leaves.clone(), Some))
    }

    /// Moves `ahead` to the first of `steps`. `position` is the leaf that a step reads, if any.
    pub(crate) fn read_ahead(
        &self,
        ahead: &mut ReadAhead,
        steps: Rows<usize>,
        position: impl Fn(usize) -> Option<usize>,
    ) {
        ahead.advance(&**self.port(), steps, |step| self.entry_to_fetch(position(step)?));
    }

    /// Starts to fetch leaf `at`. Returns `None` if it is in memory.
    pub(crate) fn start_fetch(&self, at: usize) -> Option<Arc<dyn Fetch>> {
        let entry = self.entry_to_fetch(at)?;
        attempt::start(&**self.port(), &entry.hash, FetchHint::of(entry, 0))
    }

    /// The entry of leaf `at`, unless the leaf is known to be in memory.
    pub(crate) fn entry_to_fetch(&self, at: usize) -> Option<&Entry> {
        (!self.is_resident(at)).then(|| &self.entries()[at])
    }

    /// True if this tree has read leaf `at`, and the leaf is still in memory.
    fn is_resident(&self, at: usize) -> bool {
        let known = &self.directory.arrays.leaves[at];
        known.remade.is_some() || known.leaf.read().unwrap_or_else(PoisonError::into_inner).strong_count() > 0
    }

    /// True if reading leaf `at` needs no further fetch: it is known to be in memory, or the current attempt holds it.
    pub(crate) fn is_available(&self, at: usize) -> bool {
        self.is_resident(at) || attempt::is_held(&self.entries()[at].hash)
    }

    /// Whether to load another leaf for entity `e` instead of leaf `at`, which is not resident. True if the cache has
    /// evicted it, but not twice in a row for one entity, whose other attributes are all in this leaf.
    pub(crate) fn bypass(&self, at: usize, e: EntityId) -> bool {
        let known = &self.directory.arrays.leaves[at];
        let was_read = !known.leaf.read().unwrap_or_else(PoisonError::into_inner).ptr_eq(&Weak::new());
        was_read && known.bypassed.swap(e.0 as u32, Ordering::Relaxed) != e.0 as u32
    }

    #[cold]
    fn request(&self, at: usize, epoch: u32) -> Result<Arc<Leaf>> {
        let leaf = leaf(&**self.port(), self.index, &self.entries()[at])?;
        self.directory.arrays.leaves[at].keep(&leaf, epoch);
        Ok(leaf)
    }

    /// True if leaf `at` is known to have no value in `wanted`.
    pub(crate) fn misses(&self, at: usize, wanted: &Zone) -> bool {
        matches!(self.directory.arrays.zones[at].get(), Some(Some(zone)) if zone.misses(wanted))
    }

    /// Records the zone of `leaf`, whose index is `at`.
    pub(crate) fn note_zone(&self, at: usize, leaf: &Leaf) {
        self.directory.arrays.zones[at].get_or_init(|| Zone::of(leaf));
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

    /// The parts of `range`, leaf by leaf, in order; each has at least one row.
    #[must_use]
    pub fn leaves(&self, range: &Range) -> Leaves {
        let next = self.leaf_range(range);
        Leaves { tree: self.clone(), ahead: ReadAhead::growing(next.start), next, range: range.clone() }
    }

    /// Estimates the rows of `range`: exact for whole leaves, plus half a leaf at each edge. Reads no leaves.
    #[must_use]
    pub fn count(&self, range: &Range) -> u64 {
        let leaves = self.leaf_range(range);
        let all = self.directory.arrays.before[leaves.end] - self.directory.arrays.before[leaves.start];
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
    match &*attempt::get(port, entry)? {
        Segment::Leaf(leaf) if leaf.index() == index && leaf.len() as u64 == entry.count => Ok(leaf.clone()),
        _ => Err(damaged("inner node refers to a segment of the wrong kind").with("segment", entry.hash)),
    }
}

/// Iterates over the parts of a range. Owns what it needs.
pub struct Leaves {
    tree: Tree,
    range: Range,
    next: Rows<usize>,
    ahead: ReadAhead,
}

impl Leaves {
    /// For a reader that takes all parts, which can therefore be fetched together.
    pub(crate) fn complete(self) -> Leaves {
        Leaves { ahead: ReadAhead::complete(), ..self }
    }
}

impl Iterator for Leaves {
    type Item = Result<(Arc<Leaf>, Rows<usize>)>;

    fn next(&mut self) -> Option<Self::Item> {
        while let Some(at) = self.next.next() {
            match self.tree.next_leaf(&mut self.ahead, at..self.next.end) {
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
