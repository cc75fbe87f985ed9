//! A sorted run: positions of events in the order of one index.
//!
//! Searches compare through the arena; `fences` (the leading components of every 32nd event, packed) keep all but the
//! last five steps of a binary search within a small dense array.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering as Memory};

use super::Events;
use super::event::{Event, SeekKey};
use super::prefix::order_prefix;
use super::run_columns::lines_of;
use crate::attribute_columns::{AttributeColumns, LayerWindow, VisibleRows};
use crate::datoms::gallop::gallop;
use crate::datoms::order::Index;

/// An immutable run. Positions are relative to the arena of the layer that owns it.
#[derive(Debug)]
pub(crate) struct SortedRun {
    pub(crate) index: Index,
    pub(crate) positions: Box<[u32]>,
    /// every event is an assertion, and no `[e a v]` occurs twice
    pub(crate) plain: bool,
    retracted: u32,
    /// the number of retractions before each block of [`BLOCK`] rows, then the total; empty in short runs
    retractions: Box<[u32]>,
    /// the least and greatest t, relative to the layer's base
    pub(crate) t_min: u32,
    pub(crate) t_max: u32,
    fences: Box<[(u64, u64)]>,
    /// ascending; built on the first search, and never in EAVT
    attributes: OnceLock<Box<[AttributeRows]>>,
}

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
    lines: OnceLock<Option<AttributeColumns>>,
}

const BLOCK: usize = 32;

/// The number of rows scanned for the end of a prefix before falling back to a search.
const NEAR: usize = 4;

/// A run this short is rebuilt by every transaction, so it has no fences or retraction counts.
const UNFENCED: usize = 1024;

/// Properties of a run's events that are known without reading them again.
struct RunProperties {
    /// an `[e a v]` may occur twice
    twice: bool,
    retracted: u32,
    t_min: u32,
    t_max: u32,
}

impl SortedRun {
    /// Sorts `positions`.
    pub(crate) fn sorted(events: &Events, index: Index, positions: Vec<u32>) -> SortedRun {
        let mut keyed: Vec<((u64, u64), u32)> =
            positions.iter().map(|&at| (fence(index, &events[at as usize]), at)).collect();
        keyed.sort_unstable_by(|x, y| {
            x.0.cmp(&y.0).then_with(|| whole_order(index, &events[x.1 as usize], &events[y.1 as usize]))
        });
        let positions: Vec<u32> = keyed.into_iter().map(|(_, at)| at).collect();
        let same = |pair: &[u32]| events[pair[0] as usize].same_fact(&events[pair[1] as usize]);
        let mut facts =
            RunProperties { twice: positions.windows(2).any(same), retracted: 0, t_min: u32::MAX, t_max: 0 };
        for &at in &positions {
            let event = &events[at as usize];
            facts.t_min = facts.t_min.min(event.t);
            facts.t_max = facts.t_max.max(event.t);
            facts.retracted += u32::from(!event.added());
        }
        SortedRun::finish(events, index, positions, facts)
    }

    /// Merges two runs.
    pub(crate) fn merged(events: &Events, x: &SortedRun, y: &SortedRun) -> SortedRun {
        let (large, small) = if x.len() >= y.len() { (x, y) } else { (y, x) };
        let mut positions = Vec::with_capacity(large.len() + small.len());
        let mut from = 0;
        let mut twice = !large.plain || !small.plain;
        for &at in &small.positions {
            let event = &events[at as usize];
            let to = gallop(from..large.len(), |row| {
                let other = &events[large.positions[row] as usize];
                whole_order(large.index, other, event) == Ordering::Less
            });
            positions.extend_from_slice(&large.positions[from..to]);
            if !twice {
                let near = [to.checked_sub(1), Some(to)].into_iter().flatten();
                let mut near = near.filter_map(|i| large.positions.get(i));
                twice = near.any(|&other| events[other as usize].same_fact(event));
            }
            positions.push(at);
            from = to;
        }
        positions.extend_from_slice(&large.positions[from..]);
        let facts = RunProperties {
            twice,
            retracted: x.retracted + y.retracted,
            t_min: x.t_min.min(y.t_min),
            t_max: x.t_max.max(y.t_max),
        };
        SortedRun::finish(events, x.index, positions, facts)
    }

    fn finish(events: &Events, index: Index, positions: Vec<u32>, facts: RunProperties) -> SortedRun {
        let RunProperties { twice, retracted, t_min, t_max } = facts;
        let blocks = || positions.chunks(BLOCK);
        let (mut fences, mut retractions) = (Vec::new(), Vec::new());
        if positions.len() > UNFENCED {
            fences.extend(blocks().map(|block| fence(index, &events[block[0] as usize])));
        }
        if positions.len() > UNFENCED && retracted > 0 {
            retractions.push(0);
            retractions.extend(blocks().scan(0, |sum, block| {
                *sum += count_retracted(events, block) as u32;
                Some(*sum)
            }));
        }
        SortedRun {
            index,
            positions: positions.into(),
            plain: !twice && retracted == 0,
            retracted,
            retractions: retractions.into(),
            t_min,
            t_max,
            fences: fences.into(),
            attributes: OnceLock::new(),
        }
    }

    /// The rows of `a` as columns, for a view of `span`, if they have been read often enough to justify building them;
    /// `reading` is the size of this read. `None` for a run of at most `tail` rows, which is rebuilt too often, and for
    /// EAVT, whose readers need only one entity.
    pub(crate) fn seen(
        &self,
        events: &Events,
        a: u32,
        span: &LayerWindow,
        tail: usize,
        reading: usize,
    ) -> Option<VisibleRows<'_>> {
        if self.index == Index::Eavt || self.len() <= tail {
            return None;
        }
        let (part, whole) = (self.part(events, a)?, self.is_whole(span));
        let columns = part.columns(whole);
        if columns.lines.get().is_none() {
            if columns.heat.fetch_add(reading, Memory::Relaxed) + reading < part.rows.len() {
                return None;
            }
            columns.lines.get_or_init(|| lines_of(events, self, part.rows.clone(), !whole));
        }
        self.ready(a, span)
    }

    /// Like `seen`, but only if the columns are already built.
    pub(crate) fn ready(&self, a: u32, span: &LayerWindow) -> Option<VisibleRows<'_>> {
        let parts = self.attributes.get()?;
        let part = &parts[parts.binary_search_by_key(&a, |part| part.a).ok()?];
        let lines = part.columns(self.is_whole(span)).lines.get()?.as_ref()?;
        Some(VisibleRows { lines, part: (!span.covers(self)).then_some(*span) })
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

    /// Counts the retractions in rows `start..end`. Reads at most two blocks of a long run.
    pub(crate) fn retracted(&self, events: &Events, start: usize, end: usize) -> usize {
        if self.retracted == 0 || start >= end {
            return 0;
        }
        if self.retractions.is_empty() {
            return count_retracted(events, &self.positions[start..end]);
        }
        let before = |i: usize| {
            let block = i / BLOCK;
            self.retractions[block] as usize + count_retracted(events, &self.positions[block * BLOCK..i])
        };
        before(end) - before(start)
    }
}

fn count_retracted(events: &Events, positions: &[u32]) -> usize {
    positions.iter().filter(|&&at| !events[at as usize].added()).count()
}

/// The total order of an index.
pub(crate) fn whole_order(index: Index, x: &Event, y: &Event) -> Ordering {
    x.cmp_eav(y, index).then_with(|| x.cmp_within(y))
}

/// The leading components as two integers, whose order is consistent with index order.
fn fence(index: Index, event: &Event) -> (u64, u64) {
    let (e, a) = (event.e, u64::from(event.a()));
    match index {
        Index::Eavt => (e, a),
        Index::Aevt => (a, e),
        Index::Avet => (a, order_prefix(&event.v())),
    }
}

impl AttributeRows {
    fn columns(&self, whole: bool) -> &LazyColumns {
        if whole { &self.live } else { &self.past }
    }
}

#[cfg(test)]
mod tests;
