//! Reads that start the fetches they need instead of waiting for them (docs/design/reading.md#fetching-segments).
//!
//! During an *attempt*, a read of a segment that is not in memory starts its fetch and fails. The attempt is repeated
//! when the segment has arrived, and then gets one dependent step further. [`overlapped`] does this for many independent
//! reads, which thus share their round trips. A read that misses nothing runs once.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::iter::Fuse;
use std::sync::Arc;

use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use super::port::{Fetch, FetchHint, SegmentPort};
use super::{Entry, Hash, Segment};
use crate::Result;
use crate::datoms::codec::damaged;

/// The most segments that one reader holds for its attempts.
const MAX_HELD: usize = 128;
/// Each attempt repeats the work of the previous one, so a longer chain of dependent segments is read by waiting.
const MAX_ATTEMPTS: u8 = 16;
/// The most reads that [`overlapped`] starts before it returns the result of the first.
const MAX_STARTED: usize = 1 << 14;

type Held = Vec<(Hash, Arc<dyn Fetch>)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Waiting,
    Attempting,
    /// The current attempt has missed a segment.
    Missed,
}

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::Waiting) };
    /// The fetches of the current attempt, and of the earlier ones at the same read.
    static HELD: RefCell<Held> = const { RefCell::new(Vec::new()) };
    /// See [`in_series`].
    static SERIES: Cell<usize> = const { Cell::new(0) };
    /// See [`fetches_started`].
    static STARTED: Cell<usize> = const { Cell::new(0) };
}

/// The number of fetches that scans, batched lookups and attempts of this thread have started. It wraps around.
#[must_use]
pub fn fetches_started() -> usize {
    STARTED.get()
}

/// Whether this thread's current attempt has missed a segment. Its errors and results are then meaningless, and must not
/// be cached.
#[must_use]
pub fn attempt_has_missed() -> bool {
    MODE.get() == Mode::Missed
}

/// Whether this thread is in an attempt.
pub(crate) fn is_attempting() -> bool {
    MODE.get() != Mode::Waiting
}

/// Runs `work`, which cannot be repeated, so that it waits for its segments even during an attempt.
pub fn outside_attempt<R>(work: impl FnOnce() -> R) -> R {
    struct Restore(Mode, Held);
    impl Drop for Restore {
        fn drop(&mut self) {
            MODE.set(self.0);
            HELD.set(std::mem::take(&mut self.1));
        }
    }
    let _restore = Restore(MODE.replace(Mode::Waiting), HELD.take());
    work()
}

/// Runs `read` as the continuation of a read that has already fetched `earlier` segments; see [`FetchHint::series`].
pub fn in_series<R>(earlier: usize, read: impl FnOnce() -> R) -> R {
    struct Restore(usize);
    impl Drop for Restore {
        fn drop(&mut self) {
            SERIES.set(self.0);
        }
    }
    let _restore = Restore(SERIES.replace(SERIES.get().saturating_add(earlier)));
    read()
}

/// Returns `result`, or an error if the current attempt has missed a segment. For results that will be cached.
///
/// # Errors
/// That of `result`, or `SEGMENT_UNAVAILABLE`.
pub fn unless_missed<R>(result: Result<R>) -> Result<R> {
    if attempt_has_missed() { Err(deferred()) } else { result }
}

/// Attempts one repeatable `read` until it misses nothing. If it continues after a miss, its fetches share a round trip.
///
/// # Errors
/// Those of `read`.
pub fn attempted<R>(mut read: impl FnMut() -> Result<R>) -> Result<R> {
    let mut attempts = Attempts::default();
    while MODE.get() == Mode::Waiting && !attempts.is_exhausted() {
        if let Some(result) = attempts.attempt(&mut read) {
            return result;
        }
        attempts.wait();
    }
    unless_missed(read())
}

/// Starts to fetch a segment, unless it is in memory. The current attempt holds it too.
pub(crate) fn start(port: &dyn SegmentPort, hash: &Hash, hint: FetchHint) -> Option<Arc<dyn Fetch>> {
    let series = hint.series.saturating_add(SERIES.get());
    let fetch = port.fetch_ahead(hash, FetchHint { series, ..hint })?;
    // The earlier fetch may have expired.
    let replace = |held: &mut Held| {
        held.iter_mut().find(|(known, _)| known == hash).map(|(_, old)| *old = fetch.clone())
    };
    if is_attempting() {
        if HELD.with_borrow_mut(replace).is_some() {
            return Some(fetch);
        }
        HELD.with_borrow_mut(|held| held.push((*hash, fetch.clone())));
    }
    STARTED.set(STARTED.get().wrapping_add(usize::from(!fetch.is_done())));
    Some(fetch)
}

/// Whether the current attempt holds this segment, or its fetch.
pub(crate) fn is_held(hash: &Hash) -> bool {
    MODE.get() != Mode::Waiting && HELD.with_borrow(|held| held.iter().any(|(known, _)| known == hash))
}

/// The segments of `entries`, in order.
pub(crate) fn get_all(port: &dyn SegmentPort, entries: &[Entry]) -> Result<Vec<Arc<Segment>>> {
    defer_unless_fetched(port, entries)?;
    port.get(&entries.iter().map(|entry| entry.hash).collect::<Vec<_>>())
}

/// The segment of `entry`.
pub(crate) fn get(port: &dyn SegmentPort, entry: &Entry) -> Result<Arc<Segment>> {
    defer_unless_fetched(port, std::slice::from_ref(entry))?;
    port.get(&[entry.hash])?.pop().ok_or_else(|| damaged("the store returned no segment"))
}

/// During an attempt, starts to fetch `entries`, and fails unless all have arrived.
fn defer_unless_fetched(port: &dyn SegmentPort, entries: &[Entry]) -> Result<()> {
    if MODE.get() == Mode::Waiting {
        return Ok(());
    }
    let mut has_missed = false;
    for entry in entries {
        if has_missed && is_attempt_full() {
            break;
        }
        has_missed |= start(port, &entry.hash, FetchHint::of(entry, 0)).is_some_and(|it| !it.is_done());
    }
    if has_missed { Err(deferred()) } else { Ok(()) }
}

fn deferred() -> Error {
    MODE.set(Mode::Missed);
    Error::new(Code::SegmentUnavailable, "the segment is being fetched")
}

fn is_attempt_full() -> bool {
    HELD.with_borrow(is_full)
}

fn is_full(held: &Held) -> bool {
    held.last().is_some_and(|(_, fetch)| held.len() >= fetch.allowance().min(MAX_HELD))
}

/// The segments that the attempts at one read have needed. They stay in memory until this is dropped, which also cancels
/// the fetches that have not begun.
#[derive(Default)]
pub struct Attempts {
    held: Held,
    misses: u8,
    has_failed: bool,
}

/// Gives a thread's fetches back to their [`Attempts`], also after a panic.
struct Running<'a>(&'a mut Held);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        MODE.set(Mode::Waiting);
        *self.0 = HELD.take();
    }
}

impl Attempts {
    /// Runs `read` without waiting for a segment, and returns `None` if it has missed one. `read` must have no effect that
    /// matters if it fails midway or is repeated. Within another attempt, it is simply a part of that one.
    pub fn attempt<R>(&mut self, read: impl FnOnce() -> R) -> Option<R> {
        let complete = || {
            let result = read();
            (!attempt_has_missed()).then_some(result)
        };
        if MODE.get() != Mode::Waiting {
            return complete();
        }
        self.has_failed |= self.held.iter().any(|(_, fetch)| fetch.has_failed());
        HELD.set(std::mem::take(&mut self.held));
        MODE.set(Mode::Attempting);
        let _running = Running(&mut self.held);
        let result = complete();
        self.misses = self.misses.saturating_add(u8::from(result.is_none()));
        result
    }

    /// Whether the read needs too many segments or steps for further attempts. It should wait for its segments instead.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.has_failed || self.misses >= MAX_ATTEMPTS || is_full(&self.held)
    }

    /// Whether a fetch had failed before an attempt. Each further attempt could wait for the same timeout again.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Whether all fetches have ended.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.held.iter().all(|(_, fetch)| fetch.is_done())
    }

    /// Waits until all fetches have ended.
    pub fn wait(&self) {
        self.held.iter().for_each(|(_, fetch)| fetch.wait());
    }

    /// The number of segments that it holds.
    #[must_use]
    pub fn segments(&self) -> usize {
        self.held.len()
    }

    /// The number of segments that its reader may hold for all of its reads now; `None` if this one holds none.
    #[must_use]
    pub fn allowance(&self) -> Option<usize> {
        self.held.last().map(|(_, fetch)| fetch.allowance().min(MAX_HELD))
    }
}

/// The results of `read` for each of `items`, in order. Once a read has missed a segment, later ones are attempted too,
/// and their results are buffered. `read` must be repeatable, as for [`Attempts::attempt`]. The segments of a read stay in
/// memory until the next result is requested. Stop at the first error.
pub fn overlapped<I, R, F>(items: I, read: F) -> impl Iterator<Item = Result<R>>
where
    I: IntoIterator,
    F: FnMut(&I::Item) -> Result<R>,
{
    Overlapped {
        items: items.into_iter().fuse(),
        read,
        started: VecDeque::new(),
        first: 0,
        waiting: VecDeque::new(),
        held: FxHashMap::default(),
        fetched: 0,
        obstacles: 0,
        returned: Attempts::default(),
    }
}

struct Overlapped<I: Iterator, R, F> {
    items: Fuse<I>,
    read: F,
    /// the reads whose results have not been returned, in order
    started: VecDeque<Read<I::Item, R>>,
    /// the number of the first of those
    first: usize,
    /// the numbers of those that wait for fetches, in the order of their last attempts
    waiting: VecDeque<usize>,
    /// their segments, each with the number of reads that hold it
    held: FxHashMap<Hash, (Arc<dyn Fetch>, usize)>,
    /// the number of segments so far
    fetched: usize,
    /// the number of started reads that have failed or are exhausted; no more are started behind one
    obstacles: usize,
    /// the segments of the last result
    returned: Attempts,
}

struct Read<T, R> {
    item: T,
    attempts: Attempts,
    result: Option<Result<R>>,
    is_obstacle: bool,
}

impl<I: Iterator, R, F: FnMut(&I::Item) -> Result<R>> Iterator for Overlapped<I, R, F> {
    type Item = Result<R>;

    #[inline]
    fn next(&mut self) -> Option<Result<R>> {
        if !self.started.is_empty() {
            return self.next_started();
        }
        self.returned.held.clear();
        let item = self.items.next()?;
        if MODE.get() != Mode::Waiting {
            return Some(self.within_attempt(&item));
        }
        if self.items.size_hint().1 == Some(0) {
            return Some((self.read)(&item));
        }
        let mut attempts = Attempts::default();
        if let Some(result) = in_series(self.fetched, || attempts.attempt(|| (self.read)(&item))) {
            return Some(result);
        }
        self.started.push_back(Read { item, attempts, result: None, is_obstacle: false });
        self.record(self.first, 0);
        self.next_started()
    }
}

impl<I: Iterator, R, F: FnMut(&I::Item) -> Result<R>> Overlapped<I, R, F> {
    /// Reads an item as a part of the caller's attempt. If that has missed, the remaining reads only add their fetches.
    fn within_attempt(&mut self, item: &I::Item) -> Result<R> {
        let result = (self.read)(item);
        if !attempt_has_missed() {
            return result;
        }
        for item in self.items.by_ref().take(MAX_STARTED).take_while(|_| !is_attempt_full()) {
            // Otherwise, reads within this one would stop after their first item.
            MODE.set(Mode::Attempting);
            drop((self.read)(&item));
        }
        Err(deferred())
    }

    #[cold]
    fn next_started(&mut self) -> Option<Result<R>> {
        self.returned.held.clear();
        loop {
            self.start_more();
            let first = self.started.front()?;
            if first.result.is_some() || first.is_obstacle {
                return self.take_first();
            }
            let number = self.waiting.pop_front()?;
            self.started[number - self.first].attempts.wait();
            self.attempt(number);
        }
    }

    fn start_more(&mut self) {
        while self.obstacles == 0 && self.started.len() < MAX_STARTED && self.has_room() {
            let Some(item) = self.items.next() else { return };
            let attempts = Attempts::default();
            self.started.push_back(Read { item, attempts, result: None, is_obstacle: false });
            self.attempt(self.first + self.started.len() - 1);
        }
    }

    /// Without a fetch in progress, there is nothing to overlap with.
    fn has_room(&self) -> bool {
        let any = self.held.values().next().filter(|_| !self.waiting.is_empty());
        any.is_some_and(|(fetch, _)| self.held.len() < fetch.allowance().min(MAX_HELD))
    }

    fn attempt(&mut self, number: usize) {
        let Read { item, attempts, result, .. } = &mut self.started[number - self.first];
        let before = attempts.held.len();
        *result = in_series(self.fetched, || attempts.attempt(|| (self.read)(item)));
        self.record(number, before);
    }

    /// Records the outcome of an attempt at a read, which held `before` segments before it.
    fn record(&mut self, number: usize, before: usize) {
        let read = &mut self.started[number - self.first];
        for (hash, fetch) in &read.attempts.held[before..] {
            let (_, holders) = self.held.entry(*hash).or_insert_with(|| (fetch.clone(), 0));
            self.fetched += usize::from(*holders == 0);
            *holders += 1;
        }
        read.is_obstacle = read.result.as_ref().map_or_else(|| read.attempts.is_exhausted(), Result::is_err);
        self.obstacles += usize::from(read.is_obstacle);
        if read.result.is_none() && !read.is_obstacle {
            self.waiting.push_back(number);
        }
    }

    fn take_first(&mut self) -> Option<Result<R>> {
        let Read { item, attempts, result, is_obstacle } = self.started.pop_front()?;
        self.first += 1;
        self.obstacles -= usize::from(is_obstacle);
        for (hash, _) in &attempts.held {
            if let Some((_, holders)) = self.held.get_mut(hash) {
                *holders -= 1;
                if *holders == 0 {
                    self.held.remove(hash);
                }
            }
        }
        self.returned = attempts;
        result.or_else(|| Some(in_series(self.fetched, || (self.read)(&item))))
    }
}
