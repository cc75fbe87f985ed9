//! A novelty layer: one arena of events, with its transaction rows and sorted runs.
//!
//! A timeline has one layer per generation, shared by all its values and all threads. `with` and the writer's
//! speculation add a private layer on top. Only a transaction on the newest value appends to the layer; any other value
//! branches. Readers never block on the writer. Without a maintainer, they wait for each other while one of them sorts
//! new events. With one, they never wait, and the writer keeps the number of unsorted events small.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use rustc_hash::FxHashMap;

use super::Events;
use super::event::{Event, EventFlags};
use super::fold_cache::FoldCache;
use super::key_filter::AttributeFilter;
use super::maintainer::Maintainer;
use super::newest::ReplacedValues;
use super::sorted::{LayerIndex, SortedRuns, Tuning};
use super::words::LayerWords;
use crate::datoms::datom::Datom;
use crate::datoms::id::{EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::value::Value;
use crate::transaction::TxBody;

/// With a maintainer, the writer leaves at most this fraction of a tail unsorted.
const UNSORTED_PER_TAIL: usize = 4;
/// A point read searches at most this fraction of a tail without sorting it.
const SEARCHED_PER_TAIL: usize = 8;
/// If the maintainer falls behind so far that an index has more runs, the writer merges them.
const MAX_RUNS: usize = 16;

/// A row of the transaction table.
#[derive(Debug)]
pub(crate) struct TxRow {
    pub(crate) instant: i64,
    pub(crate) client_id: Option<u128>,
    pub(crate) request_hash: u64,
    pub(crate) next_counter: u64,
    pub(crate) tempids: Box<[(Arc<str>, EntityId)]>,
    /// one past its last event in the arena
    pub(crate) end: u32,
}

/// An arena and the structures derived from it.
#[derive(Debug)]
pub(crate) struct Layer {
    /// the base t of its events; the first row is transaction `t_offset + 1`
    pub(crate) t_offset: u64,
    pub(crate) tuning: Tuning,
    events: Events,
    rows: boxcar::Vec<TxRow>,
    clients: RwLock<FxHashMap<u128, u64>>,
    /// the t of the newest row; held while a transaction is appended
    tip: Mutex<u64>,
    /// the number of events of fully appended transactions
    published: AtomicU32,
    /// the [`attribute_bit`]s of the events that close an interval whose history is not kept
    unkept: AtomicU64,
    /// the attributes of its events
    pub(crate) attributes: AttributeFilter,
    newest: ReplacedValues,
    sorted: [LayerIndex; 3],
    pub(crate) folds: FoldCache,
    pub(super) words: LayerWords,
    pub(crate) maintainer: Maintainer,
}

impl Layer {
    pub(crate) fn new(t_offset: u64, tuning: Tuning) -> Layer {
        Layer {
            t_offset,
            tuning,
            events: Events::new(),
            rows: boxcar::Vec::new(),
            clients: RwLock::default(),
            tip: Mutex::new(t_offset),
            published: AtomicU32::new(0),
            unkept: AtomicU64::new(0),
            attributes: AttributeFilter::default(),
            newest: ReplacedValues::default(),
            sorted: Index::ALL.map(|index| LayerIndex::new(index, tuning)),
            folds: FoldCache::default(),
            words: LayerWords::default(),
            maintainer: Maintainer::default(),
        }
    }

    /// A layer of datoms that belong to no transaction: the bootstrap, at t 0.
    pub(crate) fn of_datoms(datoms: &[Datom], flags: impl Fn(&Datom) -> EventFlags) -> Layer {
        let layer = Layer::new(0, Tuning::default());
        for datom in datoms {
            layer.attributes.insert(datom.a);
            layer.events.push(Event::new(datom, 0, flags(datom)));
        }
        layer.published.store(datoms.len() as u32, Ordering::Release);
        // No transaction may be appended to this layer.
        *layer.tip() = u64::MAX;
        layer
    }

    /// Appends `body` if the layer's newest transaction is `basis`, and returns the arena's new end. `None` if another
    /// writer appended first or the arena is full; the caller must then branch.
    pub(crate) fn append(
        &self,
        basis: T,
        body: &TxBody,
        flags: impl Fn(&Datom) -> EventFlags,
    ) -> Option<u32> {
        let mut tip = self.tip();
        let start = self.published.load(Ordering::Acquire);
        let end = start.checked_add(u32::try_from(body.datoms.len()).ok()?)?;
        let t = u32::try_from(body.t.0.checked_sub(self.t_offset)?).ok()?;
        if *tip != basis.0 {
            return None;
        }
        for datom in &body.datoms {
            let flags = flags(datom);
            if flags.unkept {
                self.unkept.fetch_or(attribute_bit(datom.a), Ordering::Release);
            }
            self.attributes.insert(datom.a);
            self.events.push(Event::new(datom, t, flags));
        }
        self.newest.follow(&body.datoms, start, |datom| flags(datom).one);
        self.rows.push(TxRow {
            instant: body.instant,
            client_id: body.client_id,
            request_hash: body.request_hash,
            next_counter: body.next_counter,
            tempids: body.tempids.as_slice().into(),
            end,
        });
        if let Some(id) = body.client_id {
            self.clients.write().unwrap_or_else(PoisonError::into_inner).entry(id).or_insert(body.t.0);
        }
        self.published.store(end, Ordering::Release);
        *tip = body.t.0;
        drop(tip);
        if self.maintainer.is_attached() && !self.maintainer.is_polled() {
            self.limit_unsorted(start, end);
        }
        Some(end)
    }

    /// Sorts the events below `end` if they are too many to leave to a reader. No reader needs those from `start` on
    /// yet.
    fn limit_unsorted(&self, start: u32, end: u32) {
        for sorted in &self.sorted {
            if sorted.unsorted(end) > self.tuning.tail / UNSORTED_PER_TAIL {
                // In two steps, so that readers have nothing to sort meanwhile, which would discard this work.
                self.extend(sorted, start);
                // A point read searches a few unsorted events without sorting them.
                if (end - start) as usize > self.tuning.tail / SEARCHED_PER_TAIL {
                    self.extend(sorted, end);
                }
                self.limit_runs(sorted);
            }
        }
    }

    fn limit_runs(&self, sorted: &LayerIndex) {
        if sorted.run_count() > MAX_RUNS {
            sorted.merge_newest(&self.events);
        }
        if sorted.run_count() > MAX_RUNS {
            sorted.merge(&self.events);
        }
    }

    /// True if so many runs wait for the maintainer that `append` may have to merge them.
    pub(crate) fn has_many_runs(&self) -> bool {
        self.sorted.iter().any(|sorted| sorted.run_count() > MAX_RUNS / 2)
    }

    /// Sorts the events below `end`, and leaves merging to the maintainer.
    fn extend(&self, sorted: &LayerIndex, end: u32) {
        if sorted.extend(&self.events, end, true) {
            self.maintainer.wake();
        }
    }

    /// Sorts the events below `end` in every index.
    pub(crate) fn sort(&self, end: u32) {
        for index in Index::ALL {
            self.sorted_runs(index, end);
        }
    }

    /// Sorts the events below `end`, merges runs and builds requested columns.
    pub(crate) fn maintain(&self, end: u32) {
        self.maintainer.start_work();
        if self.maintainer.is_polled() {
            // The writer sorts what it reads. This limits that work for an index that it reads rarely.
            let is_due = |sorted: &&LayerIndex| {
                sorted.is_used.load(Ordering::Relaxed)
                    && sorted.unsorted(end) > self.tuning.tail * self.tuning.ratio
            };
            self.sorted.iter().filter(is_due).for_each(|sorted| _ = sorted.extend(&self.events, end, true));
        } else {
            self.sort(end);
        }
        self.sorted.iter().for_each(|sorted| sorted.merge(&self.events));
        self.sorted.iter().for_each(|sorted| sorted.build_requested_columns(&self.events));
    }

    /// Takes over the maintainer of the previous generation.
    pub(crate) fn succeed(&self, end: u32, previous: &Layer, previous_end: u32) {
        if previous.maintainer.is_polled() {
            for (new, old) in self.sorted.iter().zip(&previous.sorted) {
                if old.is_used.load(Ordering::Relaxed) {
                    new.is_used.store(true, Ordering::Relaxed);
                    // A former writer has stopped reading, and stops sorting with the next generation.
                    new.extend_and_merge(&self.events, end, end);
                }
            }
        } else if previous.maintainer.is_attached() {
            // Neither the remaining readers of the old generation nor the first of the new one have to sort.
            previous.sort(previous_end);
            self.sort(end);
            previous.maintainer.move_to(&self.maintainer);
        }
    }

    fn tip(&self) -> MutexGuard<'_, u64> {
        self.tip.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn events(&self) -> &Events {
        &self.events
    }

    /// False if no event of `a`, or of any attribute, closes an interval whose history is not kept.
    pub(crate) fn hides_history(&self, a: Option<crate::AttrId>) -> bool {
        self.unkept.load(Ordering::Acquire) & a.map_or(u64::MAX, attribute_bit) != 0
    }

    /// The newest event for `e` and `a`. `None` unless a value was replaced in this layer, and during a write.
    pub(crate) fn newest(&self, e: EntityId, a: crate::AttrId) -> Option<u32> {
        self.newest.get(e, a)
    }

    /// The sorted runs of `index`, covering at least the events below `needed`.
    pub(crate) fn sorted_runs(&self, index: Index, needed: u32) -> arc_swap::Guard<Arc<SortedRuns>> {
        let sorted = &self.sorted[index as usize];
        loop {
            match sorted.covering(needed, 0) {
                Some(runs) => return runs,
                None if self.maintainer.is_polled() => {
                    sorted.is_used.store(true, Ordering::Relaxed);
                    self.extend(sorted, needed);
                    self.limit_runs(sorted);
                }
                None if self.maintainer.is_attached() => self.extend(sorted, needed),
                None => sorted.extend_and_merge(&self.events, needed, self.published.load(Ordering::Acquire)),
            }
        }
    }

    /// Like [`Layer::sorted_runs`], but leaves the last few events unsorted, and returns their positions. For one key,
    /// testing them is much faster than rebuilding the tail after every transaction.
    pub(crate) fn nearly_sorted_runs(
        &self,
        index: Index,
        needed: u32,
    ) -> (arc_swap::Guard<Arc<SortedRuns>>, std::ops::Range<u32>) {
        let unsorted = (self.tuning.tail / SEARCHED_PER_TAIL) as u32;
        let runs = self.sorted[index as usize].covering(needed, unsorted);
        let runs = runs.unwrap_or_else(|| self.sorted_runs(index, needed));
        let unsorted = runs.upto..needed;
        (runs, unsorted)
    }

    /// The number of events below `end` that the next reader of `index` would have to sort.
    #[cfg(test)]
    pub(crate) fn unsorted(&self, index: Index, end: u32) -> usize {
        self.sorted[index as usize].unsorted(end)
    }

    /// The row of `t`, which must be one of this layer's.
    pub(crate) fn row(&self, t: u64) -> &TxRow {
        &self.rows[(t - self.t_offset - 1) as usize]
    }

    /// The t of the transaction with this client id, which may be later than the caller's basis.
    pub(crate) fn client(&self, id: u128) -> Option<u64> {
        self.clients.read().unwrap_or_else(PoisonError::into_inner).get(&id).copied()
    }

    /// One past the last event at `t`, which may equal `t_offset`.
    pub(crate) fn end_at(&self, t: u64) -> u32 {
        if t == self.t_offset { 0 } else { self.row(t).end }
    }

    /// The whole transaction of `t`, rebuilt from its row and its events.
    pub(crate) fn body(&self, t: u64) -> TxBody {
        let row = self.row(t);
        let events = self.end_at(t - 1)..row.end;
        let datom = |at: u32| {
            let event = &self.events[at as usize];
            let v: Value = event.value();
            Datom { e: EntityId(event.e), a: crate::AttrId(event.a()), v, t: T(t), added: event.added() }
        };
        TxBody {
            t: T(t),
            instant: row.instant,
            client_id: row.client_id,
            request_hash: row.request_hash,
            next_counter: row.next_counter,
            tempids: row.tempids.to_vec(),
            datoms: events.map(datom).collect(),
        }
    }
}

/// The bit that represents `a` in a small set, which may therefore also seem to contain other attributes.
fn attribute_bit(a: crate::AttrId) -> u64 {
    1 << (a.0 % u64::BITS)
}
