//! Creates runs by sorting events or by merging two runs, each together with its net run.

use std::cmp::Ordering;
use std::sync::{Arc, OnceLock};

use rustc_hash::FxHashMap;

use super::{BLOCK, BlockRetractions, SortedRun, UNFENCED, fence, whole_order};
use crate::datoms::gallop::gallop;
use crate::datoms::order::Index;
use crate::novelty::Events;
use crate::novelty::key_filter::{KeyFilter, KeyHash};
use crate::novelty::run_columns::net_rows;

/// A filter that has to grow gets room for at most this many more events, because growing hashes every key again.
const MAX_FILTER_HEADROOM: usize = 1 << 15;

/// The properties that a run shares with its net run.
struct Extent {
    index: Index,
    events: usize,
    t_min: u32,
    t_max: u32,
    keys: Arc<KeyFilter>,
}

/// Positions in index order.
struct SortedPositions {
    positions: Vec<u32>,
    /// ascending rows that have a neighbour with the same `[e a v]`
    repeats: Vec<usize>,
    retracted: u32,
}

impl SortedRun {
    /// Sorts `positions`.
    pub(crate) fn sorted(events: &Events, index: Index, positions: Vec<u32>) -> SortedRun {
        let (mut keyed, mut keys) = (Vec::with_capacity(positions.len()), KeyFilter::new(positions.len()));
        let (mut t_min, mut t_max, mut retracted) = (u32::MAX, 0, 0);
        for at in by_attribute(events, index, positions) {
            let event = &events[at as usize];
            keyed.push((fence(index, event), at));
            keys.insert(KeyHash::of_event(index, event));
            (t_min, t_max) = (t_min.min(event.t), t_max.max(event.t));
            retracted += u32::from(!event.added());
        }
        sort_keyed(events, index, &mut keyed);
        let is_repeat = |&row: &usize| {
            let (x, y) = (keyed[row - 1], keyed[row]);
            x.0 == y.0 && events[x.1 as usize].same_fact(&events[y.1 as usize])
        };
        let repeats = (1..keyed.len()).filter(is_repeat).collect();
        let all =
            SortedPositions { positions: keyed.iter().map(|(_, at)| *at).collect(), repeats, retracted };
        let extent = Extent { index, events: keyed.len(), t_min, t_max, keys: Arc::new(keys) };
        let net = all.netted(events).map(|net| extent.run(events, net, None));
        extent.run(events, all, net)
    }

    /// Merges two runs whose events are consecutive in the arena.
    pub(crate) fn merged(events: &Events, x: &SortedRun, y: &SortedRun) -> SortedRun {
        let extent = Extent {
            index: x.index,
            events: x.events + y.events,
            t_min: x.t_min.min(y.t_min),
            t_max: x.t_max.max(y.t_max),
            keys: Arc::new(merged_keys(events, x, y)),
        };
        let all = SortedPositions::merged(events, x, y);
        let net = match (x.net.as_deref(), y.net.as_deref()) {
            (None, None) => all.netted(events),
            (x_net, y_net) => {
                let both = SortedPositions::merged(events, x_net.unwrap_or(x), y_net.unwrap_or(y));
                Some(both.netted(events).unwrap_or(both))
            }
        };
        let net = net.map(|net| extent.run(events, net, None));
        extent.run(events, all, net)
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
fn sort_keyed(events: &Events, index: Index, keyed: &mut [((u64, u64), u32)]) {
    if keyed.is_sorted_by_key(|(fence, _)| fence.0) {
        keyed.chunk_by_mut(|x, y| x.0.0 == y.0.0).for_each(<[_]>::sort_unstable);
    } else {
        keyed.sort_unstable();
    }
    for ties in keyed.chunk_by_mut(|x, y| x.0 == y.0).filter(|ties| ties.len() > 1) {
        ties.sort_unstable_by(|x, y| whole_order(index, &events[x.1 as usize], &events[y.1 as usize]));
    }
}

/// The keys of both runs. The filter of the larger run is reused until it is full.
fn merged_keys(events: &Events, x: &SortedRun, y: &SortedRun) -> KeyFilter {
    let (large, small) = if x.len() >= y.len() { (x, y) } else { (y, x) };
    let rows = large.len() + small.len();
    let (mut keys, missing) = match large.keys.has_room(rows) {
        true => (KeyFilter::clone(&large.keys), &[][..]),
        false => (KeyFilter::new(rows + MAX_FILTER_HEADROOM.min(rows * 3)), &large.positions[..]),
    };
    for &at in missing.iter().chain(&small.positions) {
        keys.insert(KeyHash::of_event(x.index, &events[at as usize]));
    }
    keys
}

impl SortedPositions {
    /// Merges the rows of two runs. Only the facts that both have are reported as repeats.
    fn merged(events: &Events, x: &SortedRun, y: &SortedRun) -> SortedPositions {
        let (large, small) = if x.len() >= y.len() { (x, y) } else { (y, x) };
        let (mut positions, mut repeats) = (Vec::with_capacity(large.len() + small.len()), Vec::new());
        let mut from = 0;
        for &at in &small.positions {
            let event = &events[at as usize];
            let to = gallop(from..large.len(), |row| {
                let other = &events[large.positions[row] as usize];
                whole_order(large.index, other, event) == Ordering::Less
            });
            positions.extend_from_slice(&large.positions[from..to]);
            let near = &large.positions[to.saturating_sub(1)..large.len().min(to + 1)];
            if near.iter().any(|&other| events[other as usize].same_fact(event)) {
                repeats.push(positions.len());
            }
            positions.push(at);
            from = to;
        }
        positions.extend_from_slice(&large.positions[from..]);
        SortedPositions { positions, repeats, retracted: x.retracted + y.retracted }
    }

    /// These positions without the events of repeated facts that cancel each other; `None` if there are no such events.
    fn netted(&self, events: &Events) -> Option<SortedPositions> {
        let event = |row: usize| &events[self.positions[row] as usize];
        let (mut positions, mut retracted, mut done) = (Vec::new(), self.retracted, 0);
        for &row in &self.repeats {
            if row < done {
                continue;
            }
            let is_other = |other: &usize| !event(*other).same_fact(event(row));
            let start = (done..row).rev().find(is_other).map_or(done, |other| other + 1);
            let end = (row + 1..self.positions.len()).find(is_other).unwrap_or(self.positions.len());
            positions.extend_from_slice(&self.positions[done..start]);
            let kept = net_rows(start..end, &event);
            for row in start..end {
                if kept.contains(&Some(row)) {
                    positions.push(self.positions[row]);
                } else {
                    retracted -= u32::from(!event(row).added());
                }
            }
            done = end;
        }
        if positions.len() == done {
            return None;
        }
        positions.extend_from_slice(&self.positions[done..]);
        Some(SortedPositions { positions, repeats: Vec::new(), retracted })
    }
}

impl Extent {
    fn run(&self, events: &Events, rows: SortedPositions, net: Option<SortedRun>) -> SortedRun {
        let SortedPositions { positions, retracted, .. } = rows;
        let (mut fences, mut retractions) = (Vec::new(), Vec::new());
        if positions.len() > UNFENCED {
            fences.extend(positions.chunks(BLOCK).map(|block| fence(self.index, &events[block[0] as usize])));
        }
        if positions.len() > UNFENCED && retracted > 0 {
            retractions = retractions_by_block(events, &positions);
        }
        SortedRun {
            index: self.index,
            positions: positions.into(),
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

/// One entry per block, and one for the end.
fn retractions_by_block(events: &Events, positions: &[u32]) -> Vec<BlockRetractions> {
    let mut before = 0;
    let of_block = |block: &[u32]| {
        let is_retraction = |at: &u32| u32::from(!events[*at as usize].added());
        let rows = block.iter().rev().fold(0, |rows, at| (rows << 1) | is_retraction(at));
        let block = BlockRetractions { before, rows };
        before += rows.count_ones();
        block
    };
    positions.chunks(BLOCK).chain([&[][..]]).map(of_block).collect()
}
