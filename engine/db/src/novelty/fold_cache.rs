//! The cache of folds. A fold holds the visible facts of one frequently read attribute, merged from all sources.
//!
//! Each fold consists of dense lines for one attribute in one index, for the current view or as of one t. Folds are
//! optional: without one, a reader uses the sources. Events are only appended, so a fold of the past is always valid,
//! and a fold of the current view is valid until its attribute has a new event. The cache belongs to a layer, and
//! therefore to one index root, and is dropped with it. `scan/fold.rs` builds the folds.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use arc_swap::{ArcSwap, ArcSwapOption};
use rustc_hash::FxHashMap;

use crate::attribute_columns::AttributeColumns;
use crate::datoms::order::Index;

/// Bytes of all folds of a layer. When there would be more, those of the past are forgotten, then all.
const MOST_BYTES: usize = 128 << 20;
/// Attributes and times that are remembered; the same.
const MOST_FOLDS: usize = 1024;

/// What a fold is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct FoldKey {
    pub(crate) index: Index,
    pub(crate) a: u32,
    /// as of this t; `None`: the present
    pub(crate) past: Option<u64>,
}

/// The folds of a layer.
#[derive(Debug, Default)]
pub(crate) struct FoldCache(ArcSwap<FxHashMap<FoldKey, Arc<FoldEntry>>>);

/// A fold that may have been made.
#[derive(Debug, Default)]
pub(crate) struct FoldEntry {
    /// rows that were read from several sources since it was made
    heat: AtomicUsize,
    /// the heat from which on it is worth being made; 0 before that is known
    pub(crate) worth: AtomicUsize,
    making: AtomicBool,
    made: ArcSwapOption<Fold>,
}

/// The facts of an attribute in one piece, in the order of the index.
#[derive(Debug)]
pub(crate) struct Fold {
    pub(crate) lines: AttributeColumns,
    /// what the t of the lines are relative to
    pub(crate) base: u64,
    /// the t up to which events count
    pub(crate) hi: u64,
    /// how many events the layer has about the attribute, if nothing later was known of it anywhere
    pub(crate) events: Option<usize>,
}

impl FoldCache {
    /// The fold of `key`, if it was asked for before.
    pub(crate) fn find(&self, key: FoldKey) -> Option<Arc<FoldEntry>> {
        self.0.load().get(&key).cloned()
    }

    /// The fold of `key`, made or not.
    pub(crate) fn get(&self, key: FoldKey) -> Arc<FoldEntry> {
        if let Some(fold) = self.find(key) {
            return fold;
        }
        let fold = Arc::new(FoldEntry::default());
        self.0.rcu(|known| {
            let mut known = within(known, |known| known.len() < MOST_FOLDS);
            known.entry(key).or_insert_with(|| fold.clone());
            known
        });
        fold
    }

    /// Forgets folds where `bytes` more would be too much.
    pub(crate) fn make_room(&self, bytes: usize) {
        let held = |known: &CachedFolds| known.values().map(|fold| fold.bytes()).sum::<usize>();
        if held(&self.0.load()) + bytes > MOST_BYTES {
            self.0.rcu(|known| within(known, |known| held(known) + bytes <= MOST_BYTES));
        }
    }
}

type CachedFolds = FxHashMap<FoldKey, Arc<FoldEntry>>;

/// As much of what is known as `fits`: all of it, the present's, nothing.
fn within(known: &CachedFolds, fits: impl Fn(&CachedFolds) -> bool) -> CachedFolds {
    let mut known = known.clone();
    if !fits(&known) {
        known.retain(|key, _| key.past.is_none());
    }
    if fits(&known) { known } else { CachedFolds::default() }
}

impl FoldEntry {
    /// What was made last.
    pub(crate) fn made(&self) -> arc_swap::Guard<Option<Arc<Fold>>> {
        self.made.load()
    }

    fn bytes(&self) -> usize {
        self.made.load().as_ref().map_or(0, |folded| folded.lines.weight())
    }

    /// Notes that `rows` were read from several sources.
    pub(crate) fn warm(&self, rows: usize) {
        self.heat.fetch_add(rows, Ordering::Relaxed);
    }

    /// True when enough was read since the last time.
    pub(crate) fn is_worth_it(&self) -> bool {
        self.heat.load(Ordering::Relaxed) >= self.worth.load(Ordering::Relaxed)
    }

    /// Makes it, unless another thread is at it. What cannot be
    /// made is not tried again; what could is made again when twice as much was read.
    pub(crate) fn make<E>(&self, make: impl FnOnce() -> Result<Option<Fold>, E>) -> Result<(), E> {
        if self.making.swap(true, Ordering::Acquire) {
            return Ok(());
        }
        let made = make();
        self.heat.store(0, Ordering::Relaxed);
        self.making.store(false, Ordering::Release);
        let made = made?;
        let worth = made.as_ref().map_or(usize::MAX, |folded| folded.lines.e.len() * 2);
        self.worth.fetch_max(worth, Ordering::Relaxed);
        if made.is_some() {
            self.made.store(made.map(Arc::new));
        }
        Ok(())
    }
}
