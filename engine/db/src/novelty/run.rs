//! A sorted run: positions of events in the order of one index.
//!
//! Searches compare through the arena; `fences` (the leading components of every 32nd event, packed) keep all but the
//! last five steps of a binary search within a small dense array.
//!
//! A run in which events cancel each other also has a *net run* without them. For each fact, that holds at most the
//! retraction that ends it in an older source and the assertion that is still in effect. A view that includes the end
//! of the run reads the net run instead, so its cost does not depend on how often a value has changed.

mod sort;

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering as Memory};
use std::sync::{Arc, OnceLock};

use super::event::{Event, SeekKey};
use super::key_filter::{KeyFilter, KeyHash};
use super::prefix::{datom_prefix, order_prefix};
use super::run_columns::lines_of;
use super::{Events, Layer};
use crate::attribute_columns::{AttributeColumns, LayerWindow, VisibleRows};
use crate::datoms::gallop::gallop;
use crate::datoms::order::Index;

/// An immutable run. Positions are relative to the arena of the layer that owns it.
#[derive(Debug)]
pub(crate) struct SortedRun {
    pub(crate) index: Index,
    pub(crate) positions: Box<[u32]>,
    /// [`RETRACTION`] and [`CANCELLED`] for each row, so that merging and counting need not read the arena
    marks: Box<[u8]>,
    /// every event is an assertion, and no `[e a v]` occurs twice
    pub(crate) plain: bool,
    /// the number of events that it represents; more than its length only in a net run
    events: usize,
    /// `None` if no events cancel each other
    net: Option<Arc<SortedRun>>,
    keys: Arc<KeyFilter>,
    retracted: u32,
    /// their number before each block of [`BLOCK`] rows, and before the end; empty in short runs
    retractions: Box<[u32]>,
    /// the least and greatest t of the events that it represents, relative to the layer's base
    pub(crate) t_min: u32,
    pub(crate) t_max: u32,
    fences: Box<[(u64, u64)]>,
    /// ascending; built on the first search, and never in EAVT
    attributes: OnceLock<Box<[AttributeRows]>>,
}

/// Marks an event that is a retraction.
const RETRACTION: u8 = 1;
/// Marks an event that is not in the net run.
const CANCELLED: u8 = 2;

/// The rows of one attribute, and their columns.
#[derive(Debug)]
struct AttributeRows {
    a: u32,
    rows: Range<usize>,
    live: LazyColumns,
    past: LazyColumns,
    /// the number of distinct leading components, computed on demand
    distinct: OnceLock<u64>,
}

/// Live or past columns, built once they have been read often enough.
#[derive(Debug, Default)]
struct LazyColumns {
    /// rows read so far by scans and batched lookups
    heat: AtomicUsize,
    /// a reader has asked the maintainer to build them
    requested: AtomicBool,
    /// rows read since they were built, until that exceeds their length
    reads: AtomicUsize,
    lines: OnceLock<Option<AttributeColumns>>,
}

const BLOCK: usize = 32;

/// The number of rows scanned for the end of a prefix before falling back to a search.
const NEAR: usize = 4;

/// A run this short is rebuilt by every transaction, so it has no fences or retraction counts.
const UNFENCED: usize = 1024;

impl SortedRun {
    /// The run that a view of `span` reads: the net run if that is equivalent, otherwise this one.
    pub(crate) fn for_view<'r>(self: &'r Arc<Self>, span: &LayerWindow, history: bool) -> &'r Arc<SortedRun> {
        self.net.as_ref().filter(|_| !history && self.t_max <= span.hi).unwrap_or(self)
    }

    /// Whether the event in `row` is a retraction. Does not read the arena.
    pub(crate) fn is_retraction(&self, row: usize) -> bool {
        self.marks.get(row).is_some_and(|mark| mark & RETRACTION != 0)
    }

    /// False only if no event has this key. O(1).
    #[inline]
    pub(crate) fn may_have(&self, key: KeyHash) -> bool {
        self.keys.may_contain(key)
    }

    /// The rows of `a` as columns, for a view of `span`, if they have been read often enough to justify building them;
    /// `reading` is the size of this read. If the layer has a maintainer, a smaller read requests them instead. `None`
    /// for a run no longer than a tail, which is rebuilt too often, and for EAVT, whose readers need only one entity.
    pub(crate) fn seen(
        &self,
        layer: &Layer,
        a: u32,
        span: &LayerWindow,
        reading: usize,
    ) -> Option<VisibleRows<'_>> {
        if self.index == Index::Eavt || self.events <= layer.tuning.tail {
            return None;
        }
        let (part, whole) = (self.part(layer.events(), a)?, self.is_whole(span));
        let columns = part.columns(whole);
        if columns.lines.get().is_none() {
            if columns.heat.fetch_add(reading, Memory::Relaxed) + reading < part.rows.len() {
                return None;
            }
            // A read of all rows takes as long as the build, and would copy the strings that columns share.
            if layer.maintainer.is_attached() && reading < part.rows.len() {
                columns.heat.store(0, Memory::Relaxed);
                columns.requested.store(true, Memory::SeqCst);
                // Also for a repeated request, which is how a reader learns that the maintainer has stopped.
                layer.maintainer.wake();
                return None;
            }
            self.build_columns(layer.events(), part, whole);
        }
        part.count_read(columns, reading);
        self.ready(a, span)
    }

    /// Like `seen`, but only if the columns are already built.
    pub(crate) fn ready(&self, a: u32, span: &LayerWindow) -> Option<VisibleRows<'_>> {
        let parts = self.attributes.get()?;
        let part = &parts[parts.binary_search_by_key(&a, |part| part.a).ok()?];
        let columns = part.columns(self.is_whole(span));
        let lines = columns.lines.get()?.as_ref()?;
        part.count_read(columns, 1);
        Some(VisibleRows { lines, part: (!span.covers(self)).then_some(*span) })
    }

    /// Builds the columns that readers have requested of this run and of its net run.
    pub(crate) fn build_requested_columns(&self, events: &Events) {
        for part in self.attributes.get().into_iter().flatten() {
            for whole in [true, false] {
                if part.columns(whole).requested.load(Memory::SeqCst) {
                    self.build_columns(events, part, whole);
                }
            }
        }
        self.net.iter().for_each(|net| net.build_requested_columns(events));
    }

    /// Builds the live columns that have paid off in `replaced`, which has been merged into this run.
    pub(crate) fn inherit_columns(&self, events: &Events, replaced: &SortedRun) {
        let (run, replaced) =
            (self.net.as_deref().unwrap_or(self), replaced.net.as_deref().unwrap_or(replaced));
        let parts = replaced.attributes.get().into_iter().flatten();
        for used in parts.filter(|part| part.live.reads.load(Memory::Relaxed) >= part.rows.len()) {
            if let Some(part) = run.part(events, used.a) {
                run.build_columns(events, part, true);
            }
        }
    }

    fn build_columns(&self, events: &Events, part: &AttributeRows, whole: bool) {
        part.columns(whole).lines.get_or_init(|| lines_of(events, self, part.rows.clone(), !whole));
    }

    /// True if a view of `span` can use the live lines.
    fn is_whole(&self, span: &LayerWindow) -> bool {
        self.plain || span.covers(self)
    }

    pub(crate) fn len(&self) -> usize {
        self.positions.len()
    }

    /// The first row not before `key`'s prefix. O(log n).
    pub(crate) fn lower(&self, events: &Events, key: &SeekKey<'_>) -> usize {
        self.search(events, key, Ordering::Less)
    }

    /// The first row after `key`'s prefix. O(log n).
    pub(crate) fn upper(&self, events: &Events, key: &SeekKey<'_>) -> usize {
        self.search(events, key, Ordering::Equal)
    }

    /// Like `upper`, given `lower`, the start of the prefix. Scans first, because most prefixes have few rows.
    pub(crate) fn upper_near(&self, events: &Events, key: &SeekKey<'_>, lower: usize) -> usize {
        let near = lower..self.len().min(lower + NEAR);
        let after = |&row: &usize| {
            key.cmp_event(self.index, &events[self.positions[row] as usize]) != Ordering::Equal
        };
        match near.clone().find(after) {
            Some(row) => row,
            None if near.end == self.len() => near.end,
            None => self.upper(events, key),
        }
    }

    /// The rows of an attribute in AEVT or AVET. O(log attributes).
    pub(crate) fn rows_of(&self, events: &Events, a: u32) -> Range<usize> {
        let parts = self.parts(events);
        match parts.binary_search_by_key(&a, |part| part.a) {
            Ok(at) => parts[at].rows.clone(),
            // An empty range at the insertion point.
            Err(at) => {
                let next = parts.get(at).map_or(self.len(), |next| next.rows.start);
                next..next
            }
        }
    }

    /// The estimated number of distinct leading components of `a` in AEVT or AVET. `count` computes it once from the
    /// attribute's rows.
    pub(crate) fn distinct(&self, events: &Events, a: u32, count: impl FnOnce(Range<usize>) -> u64) -> u64 {
        let part = self.part(events, a);
        part.map_or(0, |part| *part.distinct.get_or_init(|| count(part.rows.clone())))
    }

    fn part(&self, events: &Events, a: u32) -> Option<&AttributeRows> {
        let parts = self.parts(events);
        Some(&parts[parts.binary_search_by_key(&a, |part| part.a).ok()?])
    }

    fn parts(&self, events: &Events) -> &[AttributeRows] {
        self.attributes.get_or_init(|| self.find_attributes(events))
    }

    fn find_attributes(&self, events: &Events) -> Box<[AttributeRows]> {
        let (mut attributes, mut row) = (Vec::new(), 0);
        while row < self.len() {
            let (a, first) = (events[self.positions[row] as usize].a(), row);
            // The attribute ends in the last block that begins with it or with an earlier attribute.
            let blocks = self.fences.partition_point(|fence| fence.0 <= u64::from(a));
            let (start, end) = match blocks {
                0 => (row, self.len()),
                _ => (row.max((blocks - 1) * BLOCK), self.len().min(blocks * BLOCK)),
            };
            row = start + self.positions[start..end].partition_point(|&at| events[at as usize].a() <= a);
            attributes.push(AttributeRows {
                a,
                rows: first..row,
                live: LazyColumns::default(),
                past: LazyColumns::default(),
                distinct: OnceLock::new(),
            });
        }
        attributes.into()
    }

    /// The first row whose comparison with `key` is greater than `limit`.
    fn search(&self, events: &Events, key: &SeekKey<'_>, limit: Ordering) -> usize {
        let (rows, next) = match (self.index, key.a) {
            (Index::Eavt, _) => (0..self.len(), key.e),
            (_, None) => return if limit == Ordering::Less { 0 } else { self.len() },
            (Index::Aevt, Some(a)) => (self.rows_of(events, a), key.e),
            (Index::Avet, Some(a)) => (self.rows_of(events, a), key.v.map(|v| order_prefix(&v))),
        };
        let Some(next) = next else { return if limit == Ordering::Less { rows.start } else { rows.end } };
        let rows = self.near(rows, next);
        let up_to = |&at: &u32| key.cmp_event(self.index, &events[at as usize]) <= limit;
        rows.start + self.positions[rows.clone()].partition_point(up_to)
    }

    /// Narrows `rows`, which share their first component, to a range that contains all rows whose second component is
    /// `next`, including both boundaries. In EAVT, `rows` is the whole run and `next` is the first component.
    fn near(&self, rows: Range<usize>, next: u64) -> Range<usize> {
        if self.fences.is_empty() || rows.is_empty() {
            return rows;
        }
        let component = |fence: &(u64, u64)| if self.index == Index::Eavt { fence.0 } else { fence.1 };
        // The blocks that begin within the rows.
        let first = rows.start.div_ceil(BLOCK);
        let fences = &self.fences[first..rows.end.div_ceil(BLOCK).max(first)];
        let below = fences.partition_point(|fence| component(fence) < next);
        let above = gallop(below..fences.len(), |block| component(&fences[block]) <= next);
        let start = if below == 0 { rows.start } else { (first + below - 1) * BLOCK };
        let end = if above == fences.len() { rows.end } else { (first + above) * BLOCK };
        start..end
    }

    /// Counts the retractions in rows `start..end`. O(1) in a long run.
    pub(crate) fn retracted(&self, start: usize, end: usize) -> usize {
        if self.retracted == 0 || start >= end {
            return 0;
        }
        if self.retractions.is_empty() {
            return count_retractions(&self.marks[start..end]) as usize;
        }
        let before = |row: usize| {
            self.retractions[row / BLOCK] + count_retractions(&self.marks[row - row % BLOCK..row])
        };
        (before(end) - before(start)) as usize
    }
}

fn count_retractions(marks: &[u8]) -> u32 {
    marks.iter().map(|marks| u32::from(marks & RETRACTION)).sum()
}

/// The total order of an index.
pub(crate) fn whole_order(index: Index, x: &Event, y: &Event) -> Ordering {
    x.cmp_eav(y, index).then_with(|| x.cmp_within(y))
}

fn fence(index: Index, event: &Event) -> (u64, u64) {
    datom_prefix(index, event.e, event.a(), || event.v())
}

impl AttributeRows {
    fn count_read(&self, columns: &LazyColumns, rows: usize) {
        if columns.reads.load(Memory::Relaxed) < self.rows.len() {
            columns.reads.fetch_add(rows, Memory::Relaxed);
        }
    }

    fn columns(&self, whole: bool) -> &LazyColumns {
        if whole { &self.live } else { &self.past }
    }
}

#[cfg(test)]
mod tests;
