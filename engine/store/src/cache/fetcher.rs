//! Fetches many segments at once (docs/design/reading.md#fetching-segments).
//!
//! A *request* is shared by everyone who wants its segment, and lives for as long as one of them holds it. The queues
//! do not, so dropping a request cancels it. A reader that waits for a queued request runs it on its own thread.
//! A [`Supervised`] one does that only if the segment is near, because it must be able to stop waiting.

use std::cell::Cell;
use std::collections::{HashMap, VecDeque};
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use annals_db::segment::{Fetch, FetchHint, Hash, Segment};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::memory::MemoryCache;
use super::waiting::{FetchStatus, Supervised};
use crate::Result;
use crate::spans::{self, FetchSpan};
use crate::traffic::{Origin, Wait};

/// The assumed weight of a segment before any has been fetched.
const FIRST_WEIGHT: u64 = 128 << 10;
/// How long an idle thread is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// After this time, a fetched segment gives up its memory if others need it, and an error is no longer returned.
const EXPIRY: Duration = Duration::from_secs(2);
/// The most requests that hints may queue, because no reader limits those.
const MAX_QUEUED_HINTS: usize = 64;
/// The remote sources have stalled if no segment has arrived for this long. A single request is resent sooner.
const STALL_TIME: Duration = Duration::from_secs(2);

thread_local! {
    static IS_BACKGROUND: Cell<bool> = const { Cell::new(false) };
    static IS_FETCH_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// Whether this is one of the threads of a [`Fetcher`].
pub(super) fn is_fetch_thread() -> bool {
    IS_FETCH_THREAD.get()
}

/// While this exists, the segments that this thread fetches ahead wait for those of other readers, and leave them a
/// quarter of the requests and of the memory.
pub struct Background(bool, PhantomData<*const ()>);

impl Background {
    /// Begins such a period.
    #[must_use]
    pub fn begin() -> Background {
        Background(IS_BACKGROUND.replace(true), PhantomData)
    }

    pub(super) fn is_active() -> bool {
        IS_BACKGROUND.get()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        IS_BACKGROUND.set(self.0);
    }
}

/// A decoded segment, its source, and its stored size.
pub(super) type Fetched = (Arc<Segment>, Origin, usize);

/// Where a fetcher gets its segments.
pub(super) trait Source: Send + Sync {
    /// Reads one segment. `is_passing` if that is part of a long read. Blocks.
    fn fetch(&self, hash: &Hash, is_passing: bool) -> Result<Fetched>;

    /// Whether the segment is expected on a local disk.
    fn is_near(&self, hash: &Hash) -> bool;
}

/// The requests of one port, and the threads that run them.
pub(super) struct Fetcher {
    source: Arc<dyn Source>,
    cache: Arc<MemoryCache>,
    max_threads: usize,
    /// a moving average of the weight of fetched segments
    mean_weight: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    requests: HashMap<Hash, Weak<Request>>,
    /// the number of `requests` at which the dropped ones are removed
    purge_at: usize,
    /// the requests for which a supervised reader is waiting
    awaited: VecDeque<Queued>,
    foreground: VecDeque<Queued>,
    background: VecDeque<Queued>,
    threads: usize,
    /// the parked threads; the last is woken first, so that the others can end
    idle: Vec<Thread>,
    running_background: usize,
    last_expiry: Option<Instant>,
    /// when a supervised reader first waited in vain after the last remote segment had arrived
    silent_since: Option<Instant>,
    is_closed: bool,
}

enum Queued {
    Held(Weak<Request>),
    /// Nobody else holds it.
    Hint(Arc<Request>),
}

pub(super) struct Request {
    this: Weak<Request>,
    fetcher: Arc<Fetcher>,
    hash: Hash,
    /// It is part of a long read, and should not displace other segments from the cache.
    is_passing: bool,
    progress: Mutex<Progress>,
    ended: Condvar,
}

struct Progress {
    stage: Stage,
    /// its share of [`MemoryCache::fetching`]
    reserved: u64,
    has_panicked: bool,
}

enum Stage {
    Queued,
    Running,
    Done {
        outcome: Result<Fetched>,
        at: Instant,
        is_read: bool,
    },
    /// Its segment has been left to the cache.
    Expired,
}

impl Fetcher {
    pub(super) fn new(source: Arc<dyn Source>, cache: Arc<MemoryCache>, max_threads: usize) -> Arc<Fetcher> {
        let (mean_weight, state) = (AtomicU64::new(FIRST_WEIGHT), Mutex::default());
        Arc::new(Fetcher { source, cache, max_threads, mean_weight, state })
    }

    /// Whether it has threads to fetch ahead.
    pub(super) fn fetches_ahead(&self) -> bool {
        self.max_threads > 0
    }

    /// Fetches and caches a segment, or waits for the request that is doing so.
    pub(super) fn get(self: &Arc<Self>, hash: &Hash) -> Result<Arc<Segment>> {
        let request = self.request(&mut self.state(), hash, FetchHint::default());
        request.outcome()
    }

    /// Queues a request, unless there is one.
    pub(super) fn start(self: &Arc<Self>, hash: &Hash, hint: FetchHint) -> Arc<Request> {
        let mut state = self.state();
        let request = self.request(&mut state, hash, hint);
        // A request of a background reader may be queued a second time, in the foreground.
        if matches!(request.progress().stage, Stage::Queued) {
            self.enqueue(state, Queued::Held(Arc::downgrade(&request)));
        }
        request
    }

    /// Queues a request that nobody holds, if there is room.
    pub(super) fn hint(self: &Arc<Self>, hash: &Hash) {
        let mut state = self.state();
        if state.foreground.len() + state.background.len() < MAX_QUEUED_HINTS && self.free_bytes() > 0 {
            let request = self.request(&mut state, hash, FetchHint::default());
            self.enqueue(state, Queued::Hint(request));
        }
    }

    /// Ends the threads. Readers then run their requests themselves.
    pub(super) fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        state.queues().into_iter().for_each(VecDeque::clear);
        state.idle.iter().for_each(Thread::unpark);
    }

    fn request(self: &Arc<Self>, state: &mut State, hash: &Hash, hint: FetchHint) -> Arc<Request> {
        if let Some(known) = state.requests.get(hash).and_then(Weak::upgrade).filter(|it| !it.is_stale()) {
            return known;
        }
        let weight = self.mean_weight.load(Ordering::Relaxed);
        let reserved = weight.max(hint.stored_bytes);
        self.cache.fetching.fetch_add(reserved, Ordering::Relaxed);
        let request = Arc::new_cyclic(|this| Request {
            this: this.clone(),
            fetcher: self.clone(),
            hash: *hash,
            is_passing: self.cache.is_long_read(weight.saturating_mul(hint.series as u64)),
            progress: Mutex::new(Progress { stage: Stage::Queued, reserved, has_panicked: false }),
            ended: Condvar::new(),
        });
        if state.requests.len() >= state.purge_at {
            state.purge();
        }
        state.requests.insert(*hash, Arc::downgrade(&request));
        request
    }

    fn enqueue(self: &Arc<Self>, mut state: MutexGuard<'_, State>, request: Queued) {
        if state.is_closed {
            return;
        }
        let queue = if IS_BACKGROUND.get() { &mut state.background } else { &mut state.foreground };
        queue.push_back(request);
        self.wake_thread(state);
    }

    /// Has a thread look at the queues, unless all are busy.
    fn wake_thread(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        if let Some(thread) = state.idle.pop() {
            drop(state);
            return thread.unpark();
        }
        if state.threads >= self.max_threads {
            return;
        }
        state.threads += 1;
        drop(state);
        let fetcher = self.clone();
        if thread::Builder::new().name("annals-fetch".to_owned()).spawn(move || fetcher.work()).is_err() {
            // The reader runs the request itself.
            self.state().threads -= 1;
        }
    }

    /// Queues a request before all that nobody is waiting for.
    fn prioritize(self: &Arc<Self>, request: &Request) {
        let mut state = self.state();
        if !state.is_closed && matches!(request.progress().stage, Stage::Queued) {
            state.awaited.push_back(Queued::Held(request.this.clone()));
            self.wake_thread(state);
        }
    }

    fn work(&self) {
        IS_FETCH_THREAD.set(true);
        let (mut state, mut is_idle) = (self.state(), false);
        while !state.is_closed {
            let has_room = state.running_background < self.max_threads - self.max_threads / 4;
            let foreground = state.awaited.pop_front().or_else(|| state.foreground.pop_front());
            let is_background = foreground.is_none() && has_room;
            let Some(next) = (if is_background { state.background.pop_front() } else { foreground }) else {
                if is_idle {
                    break;
                }
                let (me, since) = (thread::current(), Instant::now());
                state.idle.push(me.clone());
                drop(state);
                thread::park_timeout(IDLE_TIMEOUT);
                (state, is_idle) = (self.state(), since.elapsed() >= IDLE_TIMEOUT);
                state.idle.retain(|other| other.id() != me.id());
                continue;
            };
            state.running_background += usize::from(is_background);
            drop(state);
            let request = match next {
                Queued::Held(request) => request.upgrade(),
                Queued::Hint(request) => Some(request),
            };
            // The reader repeats a fetch that panics, and gets the panic itself.
            let run = move || request.iter().for_each(|request| request.run_if_queued());
            drop(std::panic::catch_unwind(std::panic::AssertUnwindSafe(run)));
            (state, is_idle) = (self.state(), false);
            state.running_background -= usize::from(is_background);
        }
        state.threads -= 1;
    }

    /// The memory that the requests of this thread can still use.
    fn free_bytes(&self) -> u64 {
        let budget = self.cache.fetch_budget();
        let budget = if IS_BACKGROUND.get() { budget - budget / 4 } else { budget };
        budget.saturating_sub(self.cache.fetching.load(Ordering::Relaxed))
    }

    /// A reader may hold twice the free memory. Alone, it gets two thirds, and there is always some left for another.
    fn allowance(&self) -> usize {
        if self.cache.fetching.load(Ordering::Relaxed) > self.cache.fetch_budget() / 4 * 3 {
            self.expire();
        }
        let segments = 2 * self.free_bytes() / self.mean_weight.load(Ordering::Relaxed).max(1);
        usize::try_from(segments).unwrap_or(usize::MAX).max(1)
    }

    /// Frees the memory of readers that have paused, such as those of a slow client.
    fn expire(&self) {
        let mut state = self.state();
        if state.last_expiry.is_some_and(|last| last.elapsed() < EXPIRY / 8) {
            return;
        }
        state.last_expiry = Some(Instant::now());
        let requests: Vec<_> = state.requests.values().filter_map(Weak::upgrade).collect();
        drop(state);
        for request in requests {
            let mut progress = request.progress();
            if matches!(progress.stage, Stage::Done { at, .. } if at.elapsed() >= EXPIRY) {
                request.release(&mut progress);
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn queues(&mut self) -> [&mut VecDeque<Queued>; 3] {
        [&mut self.awaited, &mut self.foreground, &mut self.background]
    }

    fn purge(&mut self) {
        self.requests.retain(|_, request| request.strong_count() > 0);
        for queue in self.queues() {
            queue.retain(|queued| !matches!(queued, Queued::Held(request) if request.strong_count() == 0));
        }
        self.purge_at = 2 * self.requests.len() + 64;
    }
}

impl Request {
    /// Whether another reader needs a new request.
    fn is_stale(&self) -> bool {
        match &self.progress().stage {
            Stage::Done { outcome: Err(_), at, is_read } => *is_read || at.elapsed() >= EXPIRY,
            Stage::Expired => true,
            _ => false,
        }
    }

    fn run_if_queued(&self) {
        /// Wakes the readers, of which one starts again after a panic.
        struct Ending<'a>(&'a Request);
        impl Drop for Ending<'_> {
            fn drop(&mut self) {
                let mut progress = self.0.progress();
                if matches!(progress.stage, Stage::Running) {
                    (progress.stage, progress.has_panicked) = (Stage::Queued, true);
                }
                self.0.ended.notify_all();
            }
        }
        let mut progress = self.progress();
        if !matches!(progress.stage, Stage::Queued) {
            return;
        }
        progress.stage = Stage::Running;
        drop(progress);
        let (_ending, Fetcher { source, cache, mean_weight, .. }) = (Ending(self), &*self.fetcher);
        // Another request may have ended since the reader missed the segment.
        let cached = cache.get(&self.hash).map(|segment| (segment, Origin::Memory, 0));
        let outcome = cached.map_or_else(|| source.fetch(&self.hash, self.is_passing), Ok);
        if matches!(outcome, Ok((_, Origin::Store | Origin::Remote, _))) {
            self.fetcher.state().silent_since = None;
        }
        let weight = outcome.as_ref().map_or(0, |(segment, ..)| segment.weight() as u64);
        if weight > 0 {
            mean_weight.store((mean_weight.load(Ordering::Relaxed) * 15 + weight) / 16, Ordering::Relaxed);
        }
        let mut progress = self.progress();
        cache.fetching.fetch_add(weight, Ordering::Relaxed);
        cache.fetching.fetch_sub(progress.reserved, Ordering::Relaxed);
        progress.reserved = weight;
        progress.stage = Stage::Done { outcome, at: Instant::now(), is_read: false };
    }

    /// Waits for the segment. The first reader adds it to the cache.
    pub(super) fn outcome(&self) -> Result<Arc<Segment>> {
        let mut progress = self.ended()?;
        let Stage::Done { outcome, is_read, .. } = &mut progress.stage else {
            drop(progress);
            return self.fetcher.get(&self.hash);
        };
        let is_first = !std::mem::replace(is_read, true);
        let (segment, origin, _) = outcome.clone()?;
        if is_first {
            spans::count(origin);
            self.fetcher.cache.insert(self.hash, &segment, self.is_passing);
        }
        Ok(segment)
    }

    /// Fails if the [`Supervised`] reader stops waiting.
    fn ended(&self) -> Result<MutexGuard<'_, Progress>> {
        let progress = self.progress();
        if progress.has_ended() {
            return Ok(progress);
        }
        drop(progress);
        let (span, _waiting) = (FetchSpan::begin(), Wait::Fetch.begin());
        if Supervised::is_active() && !self.fetcher.source.is_near(&self.hash) {
            Supervised::check()?;
            self.fetcher.prioritize(self);
            Supervised::wait(&|timeout| self.poll(timeout))?;
        }
        let mut progress = self.progress();
        while !progress.has_ended() {
            drop(progress);
            self.run_if_queued();
            progress = self.progress();
            if matches!(progress.stage, Stage::Running) {
                let is_running = |progress: &mut Progress| matches!(progress.stage, Stage::Running);
                let wait = || self.ended.wait_while(progress, is_running);
                progress = blocking(wait).unwrap_or_else(PoisonError::into_inner);
            }
        }
        if let (Some(span), Stage::Done { outcome: Ok((_, origin, bytes)), .. }) = (span, &progress.stage) {
            span.end(*origin, *bytes);
        }
        Ok(progress)
    }

    /// Waits for at most `timeout` for a thread to run it. If none will, it runs on this one.
    fn poll(&self, timeout: Duration) -> FetchStatus {
        let waited =
            self.ended.wait_timeout_while(self.progress(), timeout, |progress| !progress.has_ended());
        let (progress, _) = waited.unwrap_or_else(PoisonError::into_inner);
        if progress.has_ended() {
            return FetchStatus::Done;
        }
        let has_panicked = progress.has_panicked;
        drop(progress);
        let mut state = self.fetcher.state();
        let is_stalled = state.silent_since.get_or_insert_with(Instant::now).elapsed() >= STALL_TIME;
        let is_served = !has_panicked && !state.is_closed && state.threads > 0;
        drop(state);
        if !is_served {
            self.run_if_queued();
        }
        if is_stalled && is_served { FetchStatus::Stalled } else { FetchStatus::Pending }
    }

    /// Gives up its memory. A segment that nobody has read goes to the cache, for a reader that is late or retries.
    fn release(&self, progress: &mut Progress) {
        let stage = std::mem::replace(&mut progress.stage, Stage::Expired);
        self.fetcher.cache.fetching.fetch_sub(std::mem::take(&mut progress.reserved), Ordering::Relaxed);
        if let Stage::Done { outcome: Ok((segment, ..)), is_read: false, .. } = stage {
            self.fetcher.cache.insert(self.hash, &segment, self.is_passing);
        }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Progress {
    fn has_ended(&self) -> bool {
        matches!(self.stage, Stage::Done { .. } | Stage::Expired)
    }
}

impl Fetch for Request {
    fn is_done(&self) -> bool {
        self.progress().has_ended()
    }

    fn has_failed(&self) -> bool {
        matches!(self.progress().stage, Stage::Done { outcome: Err(_), .. }) || Supervised::has_given_up()
    }

    fn wait(&self) {
        drop(self.ended());
    }

    fn allowance(&self) -> usize {
        self.fetcher.allowance()
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.release(&mut self.progress());
    }
}

/// Waits for another thread's fetch. A worker of an async runtime first hands over its tasks, because the fetch may
/// depend on one of them: the node that has the segment can be in this process.
fn blocking<T>(wait: impl FnOnce() -> T) -> T {
    // `block_in_place` panics in a `LocalSet`, which runs on one of the application's own threads.
    let is_pooled = thread::current()
        .name()
        .is_some_and(|name| name.starts_with("tokio-") || name.starts_with("annals-"));
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) if is_pooled => tokio::task::block_in_place(wait),
        _ => wait(),
    }
}

#[cfg(test)]
mod tests;
