//! The cache of folds. A fold holds the visible facts of one frequently read attribute, merged from all sources.
//!
//! Each fold consists of dense lines for one attribute in one index, for the current view or as of one t. Folds are
//! optional: without one, a reader uses the sources. Events are only appended, so a fold of the past is always valid,
//! and a fold of the current view serves later values together with the attribute's newer events, while those are few.
//! The cache belongs to a layer, and therefore to one index root, and is dropped with it. `scan/fold.rs` builds the
//! folds.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::{ArcSwap, ArcSwapOption};
use rustc_hash::FxHashMap;

use super::fold_changes::FoldChanges;
use crate::attribute_columns::AttributeColumns;
use crate::datoms::order::Index;

/// Maximum total size of a layer's folds, in bytes. Beyond it, as-of folds are evicted first, then all folds.
const MOST_BYTES: usize = 128 << 20;
/// Maximum number of cache entries, with the same eviction.
const MOST_FOLDS: usize = 1024;

/// The total size of the folds of all databases in this process, in bytes.
static HELD_BYTES: AtomicUsize = AtomicUsize::new(0);
/// The maximum of that total.
static LIMIT_BYTES: AtomicUsize = AtomicUsize::new(usize::MAX);

/// Limits the memory that all databases of this process use to cache the columns of frequently read attributes. Beyond
/// it, further attributes are read from their indexes.
pub fn limit_column_caches(bytes: u64) {
    LIMIT_BYTES.store(usize::try_from(bytes).unwrap_or(usize::MAX), Ordering::Relaxed);
}

/// The part of the process's limit that one fold holds, until it is dropped.
#[derive(Debug)]
pub(crate) struct Reservation(usize);

impl Drop for Reservation {
    fn drop(&mut self) {
        HELD_BYTES.fetch_sub(self.0, Ordering::Relaxed);
    }
}

/// The outcome of building a fold.
pub(crate) enum Built {
    Fold(Arc<Fold>),
    /// Other layers use the memory. The build is retried, less and less often.
    NoRoom {
        rows: usize,
    },
    /// The attribute is too large, or has no columnar form.
    Never,
}

/// Identifies a fold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FoldKey {
    pub(crate) index: Index,
    pub(crate) a: u32,
    /// the as-of t; `None` for the current state
    pub(crate) past: Option<u64>,
}

/// The folds of a layer.
#[derive(Debug, Default)]
pub(crate) struct FoldCache {
    entries: ArcSwap<CachedFolds>,
    /// the folds that the maintainer is to build, each with the last t that it must include; one per entry at most
    requests: Mutex<Vec<(FoldKey, u64)>>,
}

/// A cache entry, whose fold may not have been built yet.
#[derive(Debug, Default)]
pub(crate) struct FoldEntry {
    /// rows read from multiple sources since the fold was last built
    heat: AtomicUsize,
    /// the heat at which the fold is worth building; 0 until it is computed
    pub(crate) worth: AtomicUsize,
    making: AtomicBool,
    made: ArcSwapOption<Fold>,
}

/// The visible facts of an attribute, contiguous and in index order.
#[derive(Debug)]
pub(crate) struct Fold {
    pub(crate) lines: AttributeColumns,
    /// the base that the lines' t values are relative to
    pub(crate) base: u64,
    /// the last t included
    pub(crate) hi: u64,
    /// the attribute's events after `hi`
    pub(crate) changes: FoldChanges,
    pub(crate) _reservation: Reservation,
}

impl FoldCache {
    /// The entry of `key`, if it was requested before.
    pub(crate) fn find(&self, key: FoldKey) -> Option<Arc<FoldEntry>> {
        self.entries.load().get(&key).cloned()
    }

    /// The entry of `key`, created if necessary. Its fold may not be built yet.
    pub(crate) fn get(&self, key: FoldKey) -> Arc<FoldEntry> {
        if let Some(fold) = self.find(key) {
            return fold;
        }
        let fold = Arc::new(FoldEntry::default());
        self.entries.rcu(|known| {
            let mut known = within(known, |known| known.len() < MOST_FOLDS);
            known.entry(key).or_insert_with(|| fold.clone());
            known
        });
        fold
    }

    /// Asks the maintainer for the fold of `key` as of `t`. A repeated request has no effect.
    pub(crate) fn request(&self, key: FoldKey, t: u64) {
        let mut requests = self.requests.lock().unwrap_or_else(PoisonError::into_inner);
        let is_new = requests.len() < MOST_FOLDS && requests.iter().all(|(requested, _)| *requested != key);
        if is_new {
            requests.push((key, t));
        }
    }

    /// Calls `build` for each request made so far. Requests for the same fold are ignored until it returns.
    pub(crate) fn serve_requests(&self, mut build: impl FnMut(FoldKey, u64)) {
        let requests = || self.requests.lock().unwrap_or_else(PoisonError::into_inner);
        let pending = requests().clone();
        for (key, t) in pending {
            build(key, t);
            requests().retain(|(requested, _)| *requested != key);
        }
    }

    /// Reserves `bytes` for a new fold of `key`, after evicting this layer's other folds if they are in the way. `None`
    /// if the folds of other layers leave no room.
    pub(crate) fn reserve(&self, key: FoldKey, bytes: usize) -> Option<Reservation> {
        let all = |known: &CachedFolds| known.values().map(|fold| fold.bytes()).sum::<usize>();
        let held =
            |known: &CachedFolds| all(known).saturating_sub(known.get(&key).map_or(0, |fold| fold.bytes()));
        let own = all(&self.entries.load());
        let others = HELD_BYTES.load(Ordering::Relaxed).saturating_sub(own);
        let room = LIMIT_BYTES.load(Ordering::Relaxed).saturating_sub(others).min(MOST_BYTES);
        if bytes > room {
            return None;
        }
        if held(&self.entries.load()) + bytes > room {
            self.entries.rcu(|known| within(known, |known| held(known) + bytes <= room));
        }
        HELD_BYTES.fetch_add(bytes, Ordering::Relaxed);
        Some(Reservation(bytes))
    }
}

type CachedFolds = FxHashMap<FoldKey, Arc<FoldEntry>>;

/// The largest subset that `fits`: all entries, the current-state entries, or none.
fn within(known: &CachedFolds, fits: impl Fn(&CachedFolds) -> bool) -> CachedFolds {
    let mut known = known.clone();
    if !fits(&known) {
        known.retain(|key, _| key.past.is_none());
    }
    if fits(&known) { known } else { CachedFolds::default() }
}

impl FoldEntry {
    /// The most recently built fold.
    pub(crate) fn made(&self) -> arc_swap::Guard<Option<Arc<Fold>>> {
        self.made.load()
    }

    fn bytes(&self) -> usize {
        self.made.load().as_ref().map_or(0, |folded| folded.lines.weight())
    }

    /// Records that `rows` were read from multiple sources.
    pub(crate) fn warm(&self, rows: usize) {
        self.heat.fetch_add(rows, Ordering::Relaxed);
    }

    /// The number of rows read since the last build or request.
    pub(crate) fn heat(&self) -> usize {
        self.heat.load(Ordering::Relaxed)
    }

    /// Starts counting the rows read from zero.
    pub(crate) fn cool(&self) {
        self.heat.store(0, Ordering::Relaxed);
    }

    /// Builds the fold, unless another thread is doing so. It may be rebuilt after twice its length has been read.
    pub(crate) fn make<E>(&self, make: impl FnOnce() -> Result<Built, E>) -> Result<(), E> {
        if self.making.swap(true, Ordering::Acquire) {
            return Ok(());
        }
        let made = make();
        self.cool();
        self.making.store(false, Ordering::Release);
        let worth = match made? {
            Built::Fold(fold) => {
                let rows = fold.lines.e.len();
                self.made.store(Some(fold));
                rows * 2
            }
            Built::NoRoom { rows } => self.worth.load(Ordering::Relaxed).max(rows).saturating_mul(4),
            Built::Never => usize::MAX,
        };
        self.worth.fetch_max(worth, Ordering::Relaxed);
        Ok(())
    }
}
