//! Creates runs by sorting events or by merging two runs, each together with its net run.

use std::cmp::Ordering;
use std::hint::black_box;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::{BLOCK, CANCELLED, RETRACTION, SortedRun, UNFENCED, count_retractions, fence, whole_order};
use crate::datoms::gallop::{gallop, gallop_by};
use crate::datoms::order::Index;
use crate::novelty::Events;
use crate::novelty::key_filter::{KeyFilter, KeyHash};
use crate::novelty::run_columns::net_rows;

/// A filter that has to grow gets room for at most this many more events, because growing hashes every key again.
const MAX_FILTER_HEADROOM: usize = 1 << 15;

/// Reading this many events in order is faster than reading one at random.
const MAX_SKIPPED: usize = 8;

/// The properties that a run shares with its net run.
struct Extent {
    index: Index,
    events: usize,
    t_min: u32,
    t_max: u32,
    keys: Arc<KeyFilter>,
}

/// Positions in index order, with their marks.
struct Rows {
    positions: Vec<u32>,
    marks: Vec<u8>,
}

impl SortedRun {
    /// Sorts `positions`.
    pub(crate) fn sorted(events: &Events, index: Index, positions: Vec<u32>) -> SortedRun {
        let (mut keyed, mut keys) = (Vec::with_capacity(positions.len()), KeyFilter::new(positions.len()));
        let (mut t_min, mut t_max) = (u32::MAX, 0);
        for at in by_attribute(events, index, positions) {
            let event = &events[at as usize];
            keyed.push((fence(index, event), at, if event.added() { 0 } else { RETRACTION }));
            keys.insert(KeyHash::of_event(index, event));
            (t_min, t_max) = (t_min.min(event.t), t_max.max(event.t));
        }
        sort_keyed(events, index, &mut keyed);
        let is_repeat = |&row: &usize| {
            let (x, y) = (keyed[row - 1], keyed[row]);
            x.0 == y.0 && events[x.1 as usize].same_fact(&events[y.1 as usize])
        };
        let (positions, marks) = keyed.iter().map(|(_, at, mark)| (*at, *mark)).unzip();
        let mut rows = Rows { positions, marks };
        (1..keyed.len()).filter(is_repeat).fold(0, |done, row| rows.cancel_around(events, row, done));
        Extent { index, events: keyed.len(), t_min, t_max, keys: Arc::new(keys) }.run(events, rows)
    }

    /// Merges two runs whose events are consecutive in the arena. It reads few events of the longer run, because each
    /// is a cache miss.
    pub(crate) fn merged(events: &Events, x: &SortedRun, y: &SortedRun) -> SortedRun {
        let (large, small) = if x.len() >= y.len() { (x, y) } else { (y, x) };
        let extent = Extent {
            index: x.index,
            events: x.events + y.events,
            t_min: x.t_min.min(y.t_min),
            t_max: x.t_max.max(y.t_max),
            keys: Arc::new(merged_keys(events, large, small)),
        };
        extent.run(events, Rows::merged(events, large, small))
    }
}

/// Groups many `positions` by ascending attribute, unless `index` is EAVT. Transactions list their datoms by entity,
/// so this often sorts them completely.
fn by_attribute(events: &Events, index: Index, positions: Vec<u32>) -> Vec<u32> {
    if index == Index::Eavt || positions.len() <= UNFENCED {
        return positions;
    }
    let mut groups: FxHashMap<u32, Vec<u32>> = FxHashMap::default();
    positions.into_iter().for_each(|at| groups.entry(events[at as usize].a()).or_default().push(at));
    let mut attributes: Vec<u32> = groups.keys().copied().collect();
    attributes.sort_unstable();
    attributes.iter().map(|a| &groups[a][..]).collect::<Vec<_>>().concat()
}

/// Sorts positions with their fences. Only events with equal fences are read from the arena.
fn sort_keyed(events: &Events, index: Index, keyed: &mut [((u64, u64), u32, u8)]) {
    if keyed.is_sorted_by_key(|(fence, ..)| fence.0) {
        keyed.chunk_by_mut(|x, y| x.0.0 == y.0.0).for_each(<[_]>::sort_unstable);
    } else {
        keyed.sort_unstable();
    }
    for ties in keyed.chunk_by_mut(|x, y| x.0 == y.0).filter(|ties| ties.len() > 1) {
        ties.sort_unstable_by(|x, y| whole_order(index, &events[x.1 as usize], &events[y.1 as usize]));
    }
}

/// The keys of both runs. The filter of the larger run is reused until it is full.
fn merged_keys(events: &Events, large: &SortedRun, small: &SortedRun) -> KeyFilter {
    let rows = large.len() + small.len();
    let (mut keys, missing) = match large.keys.has_room(rows) {
        true => (KeyFilter::clone(&large.keys), &[][..]),
        false => (KeyFilter::new(rows + MAX_FILTER_HEADROOM.min(rows * 3)), &large.positions[..]),
    };
    for positions in [missing, &small.positions] {
        let insert = |at: u32| keys.insert(KeyHash::of_event(large.index, &events[at as usize]));
        // Most runs have many of the events in a part of the arena, which is much faster to read in its own order.
        match positions.iter().copied().min().zip(positions.iter().copied().max()) {
            Some((first, last)) if (last - first) as usize / MAX_SKIPPED < positions.len() => (first..=last)
                .filter(|at| large.index != Index::Avet || events[*at as usize].in_avet())
                .for_each(insert),
            _ => positions.iter().copied().for_each(insert),
        }
    }
    keys
}

impl Rows {
    fn merged(events: &Events, large: &SortedRun, small: &SortedRun) -> Rows {
        let length = large.len() + small.len();
        let mut rows = Rows { positions: Vec::with_capacity(length), marks: Vec::with_capacity(length) };
        let of_large = |row: usize| &events[large.positions[row] as usize];
        let (mut from, mut repeats, mean_gap) = (0, Vec::new(), length / small.len().max(1));
        for (row, (&at, &mark)) in small.positions.iter().zip(&small.marks).enumerate() {
            if row % BLOCK == 0 && small.len() > UNFENCED {
                // The cache misses of independent reads overlap.
                black_box(
                    small.positions[row..]
                        .iter()
                        .take(BLOCK)
                        .fold(0, |bits, at| bits ^ events[*at as usize].e),
                );
            }
            let event = &events[at as usize];
            let is_before = |row| whole_order(large.index, of_large(row), event) == Ordering::Less;
            if from < large.len() && is_before(from) {
                let to = gallop_by(mean_gap, from + 1..large.len(), is_before);
                rows.extend(large, from..to);
                from = to;
            }
            let mut near = from.saturating_sub(1)..large.len().min(from + 1);
            if mark & CANCELLED == 0 && near.any(|row| of_large(row).same_fact(event)) {
                repeats.push(rows.positions.len());
            }
            rows.positions.push(at);
            rows.marks.push(mark);
        }
        rows.extend(large, from..large.len());
        repeats.into_iter().fold(0, |done, row| rows.cancel_around(events, row, done));
        rows
    }

    fn extend(&mut self, run: &SortedRun, rows: Range<usize>) {
        self.positions.extend_from_slice(&run.positions[rows.clone()]);
        self.marks.extend_from_slice(&run.marks[rows]);
    }

    /// Marks the events of the fact in `row` that cancel each other, unless it is before `done`. Returns the new `done`.
    fn cancel_around(&mut self, events: &Events, row: usize, done: usize) -> usize {
        if row < done {
            return done;
        }
        let event = |row: usize| &events[self.positions[row] as usize];
        let is_same = |other: usize| event(other).same_fact(event(row));
        let start = row - gallop(0..row - done, |back| is_same(row - 1 - back));
        let end = gallop(row + 1..self.positions.len(), is_same);
        let open: SmallVec<usize, 4> = (start..end).filter(|row| self.marks[*row] & CANCELLED == 0).collect();
        let kept = net_rows(0..open.len(), &|at| event(open[at]));
        for (_, row) in open.iter().enumerate().filter(|(at, _)| !kept.contains(&Some(*at))) {
            self.marks[*row] |= CANCELLED;
        }
        end
    }

    fn count(&self, mark: u8) -> usize {
        // Sums of bytes are vectorized.
        let of_block = |block: &[u8]| block.iter().map(|marks| u8::from(marks & mark != 0)).sum::<u8>();
        self.marks.chunks(128).map(|block| usize::from(of_block(block))).sum()
    }

    /// The rows that are not cancelled; `None` if that is all of them.
    fn net(&self) -> Option<Rows> {
        let length = Some(self.marks.len() - self.count(CANCELLED)).filter(|net| *net < self.marks.len())?;
        let (mut net, mut row) = (Rows { positions: vec![0; length], marks: vec![0; length] }, 0);
        // A cancelled row is overwritten, because a branch on it would be unpredictable.
        for (&at, &mark) in self.positions.iter().zip(&self.marks) {
            if row < length {
                (net.positions[row], net.marks[row]) = (at, mark);
            }
            row += usize::from(mark & CANCELLED == 0);
        }
        Some(net)
    }
}

impl Extent {
    fn run(&self, events: &Events, rows: Rows) -> SortedRun {
        let (net, retracted) = (rows.net().map(|net| self.run(events, net)), rows.count(RETRACTION) as u32);
        let (mut fences, mut retractions) = (Vec::new(), Vec::new());
        if rows.positions.len() > UNFENCED {
            let blocks = rows.positions.chunks(BLOCK);
            fences.extend(blocks.map(|block| fence(self.index, &events[block[0] as usize])));
        }
        if retracted > 0 && rows.positions.len() > UNFENCED {
            retractions.push(0);
            retractions.extend(rows.marks.chunks(BLOCK).scan(0, |before, block| {
                *before += count_retractions(block);
                Some(*before)
            }));
        }
        SortedRun {
            index: self.index,
            positions: rows.positions.into(),
            marks: rows.marks.into(),
            // Of two assertions of one fact, the net run would have only one.
            plain: retracted == 0 && net.is_none(),
            events: self.events,
            net: net.map(Arc::new),
            keys: self.keys.clone(),
            retracted,
            retractions: retractions.into(),
            t_min: self.t_min,
            t_max: self.t_max,
            fences: fences.into(),
            attributes: OnceLock::new(),
        }
    }
}
