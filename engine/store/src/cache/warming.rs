//! Keeps the memory cache warm across new roots, restarts and failovers (docs/design/reading.md#warming).
//!
//! Warming fetches a list of leaves as background work. It never fails, and blocks for at most [`STEP_TIMEOUT`].

use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use annals_db::segment::{Base, Fetch, FetchHint, Hash};
use annals_db::{Succession, leaves_of};
use bytes::Bytes;

use super::fetcher::{Background, Request};
use super::memory::FULL_HEAT;
use super::{CachedPort, REMOTE_THREADS};
use crate::Store;

/// The time between two calls of [`Warmer::sample`].
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
/// A report is repeated after this many samples, for a transactor that has missed or lost it.
const SAMPLES_PER_REPEAT: u32 = 15;
/// The most leaves in a list, which then takes 1 MiB.
const MAX_LISTED: usize = 1 << 15;
/// Lists may replace the whole cache at once, but on average only once in this time. The hot leaves of a server whose working
/// set exceeds its cache keep changing, and another cache gains nothing by following them.
const TURNOVER_TIME: Duration = Duration::from_secs(300);
/// The longest that warming holds up its caller.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the requests are checked. Waiting for one would have no deadline.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The assumed weight of a leaf before any has arrived.
const FIRST_WEIGHT: u64 = 128 << 10;

/// The hashes of hot leaves, hottest first, each once.
#[derive(Clone, Debug, Default)]
pub struct HotList(Arc<[Hash]>);

/// Reports the hot leaves of one cache, and warms it with those of others.
pub struct Warmer {
    port: Arc<CachedPort>,
    samples: Mutex<Samples>,
    turnover: Mutex<Turnover>,
}

/// The share of the cache that lists have recently replaced, at a time.
struct Turnover(f64, Instant);

#[derive(Default)]
struct Samples {
    last: HashSet<Hash>,
    reported: HashSet<Hash>,
    since_report: u32,
}

/// The outcome of one step of warming.
#[derive(Default)]
struct Step {
    fetched: usize,
    fetched_bytes: u64,
    has_timed_out: bool,
}

/// The caches of a store.
#[must_use]
pub fn cache_of(store: &Store) -> Arc<CachedPort> {
    store.port.clone()
}

/// Fetches the successors of the hot leaves of `old`, before readers switch to `new`. Returns their number. Blocks.
pub fn carry_over(port: &CachedPort, old: &Base, new: &Base) -> usize {
    if old.hash == new.hash {
        return 0;
    }
    let (cache, disk) = (&port.shelf.cache, &port.shelf.disk);
    let Succession { replaced, successors } = Succession::of(old, new, |leaf| cache.cool(leaf));
    disk.iter().for_each(|disk| disk.keep_out(&replaced));
    cache.begin_epoch();
    let cooled = successors.into_iter().map(|(leaf, heat)| (leaf, heat - 1));
    let step = fetch(port, cooled, cache.segment_capacity() / 2, u64::MAX);
    // Readers have used them until now.
    for leaf in &replaced {
        cache.retire(leaf);
        disk.iter().for_each(|disk| disk.retire(leaf));
    }
    step.fetched
}

impl HotList {
    /// Reads concatenated hashes.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> HotList {
        HotList::of(bytes.as_chunks::<32>().0.iter().copied().map(Hash))
    }

    /// The concatenated hashes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.0.iter().flat_map(|hash| hash.0).collect()
    }

    /// Takes leaves from each of `lists` in turn.
    #[must_use]
    pub fn merged(lists: &[HotList]) -> HotList {
        let longest = lists.iter().map(|list| list.0.len()).max().unwrap_or(0);
        HotList::of((0..longest).flat_map(|at| lists.iter().filter_map(move |list| list.0.get(at).copied())))
    }

    /// Whether it has no leaves.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn of(leaves: impl Iterator<Item = Hash>) -> HotList {
        let mut seen = HashSet::new();
        HotList(leaves.filter(|leaf| seen.insert(*leaf)).take(MAX_LISTED).collect())
    }
}

impl Warmer {
    /// The warmer of `port`.
    #[must_use]
    pub fn new(port: Arc<CachedPort>) -> Arc<Warmer> {
        Arc::new(Warmer {
            port,
            samples: Mutex::default(),
            turnover: Mutex::new(Turnover(0.0, Instant::now())),
        })
    }

    /// The last report that was saved in the disk cache, also by an earlier process. Blocks.
    #[must_use]
    pub fn saved(&self) -> HotList {
        let saved = self.port.shelf.disk.as_ref().and_then(|disk| disk.hot_list());
        HotList::decode(&saved.unwrap_or_default())
    }

    /// Samples the hot leaves. If a report is due, saves and returns it. Blocks.
    #[must_use]
    pub fn sample(&self) -> Option<HotList> {
        let cache = &self.port.shelf.cache;
        let hot = cache.hot_leaves(MAX_LISTED, self.list_bytes());
        cache.begin_epoch();
        let mut samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner);
        let last = std::mem::replace(&mut samples.last, hot.iter().copied().collect());
        let report = HotList(hot.into_iter().filter(|leaf| last.contains(leaf)).collect());
        let leaves: HashSet<Hash> = report.0.iter().copied().collect();
        samples.since_report = samples.since_report.saturating_add(1);
        let has_changed = leaves != samples.reported;
        if report.is_empty() || (!has_changed && samples.since_report < SAMPLES_PER_REPEAT) {
            return None;
        }
        (samples.reported, samples.since_report) = (leaves, 0);
        if let Some(disk) = &self.port.shelf.disk {
            // While they are in memory, the disk cache sees no reads of them.
            report.0.iter().for_each(|leaf| disk.protect(leaf));
            if has_changed {
                disk.save_hot_list(report.encode());
            }
        }
        Some(report)
    }

    /// Fetches the leaves of `list` that one of `roots` has. Returns true if another call would fetch more. Blocks.
    pub fn warm(&self, list: &HotList, roots: impl FnOnce() -> Vec<Base>) -> bool {
        let cache = &self.port.shelf.cache;
        if list.0.iter().all(|leaf| cache.contains(leaf)) {
            list.0.iter().for_each(|leaf| _ = cache.heat(leaf, FULL_HEAT - 1));
            return false;
        }
        // A leaf that is in memory now may be evicted by this step, and must not come back if it was excised.
        let mut unknown: HashSet<Hash> = list.0.iter().copied().collect();
        for leaf in roots().iter().flat_map(leaves_of) {
            unknown.remove(leaf);
        }
        let known = list.0.iter().filter(|leaf| !unknown.contains(*leaf));
        let capacity = cache.segment_capacity().max(1) as f64;
        let allowed = ((1.0 - self.add_turnover(0.0)) * capacity) as u64;
        let step = fetch(&self.port, known.map(|leaf| (*leaf, FULL_HEAT - 1)), self.list_bytes(), allowed);
        self.add_turnover(step.fetched_bytes as f64 / capacity);
        step.has_timed_out && step.fetched > 0
    }

    /// Records that a list has replaced this share of the cache. Returns the recent total.
    fn add_turnover(&self, share: f64) -> f64 {
        let mut turnover = self.turnover.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = (turnover.0 - turnover.1.elapsed().div_duration_f64(TURNOVER_TIME)).max(0.0) + share;
        *turnover = Turnover(recent, Instant::now());
        recent
    }

    /// The most memory that the leaves of a list may take.
    fn list_bytes(&self) -> u64 {
        self.port.shelf.cache.segment_capacity() / 4 * 3
    }
}

/// Brings `leaves` into the cache with their heat, in order, until they weigh `max_bytes`, or the fetched ones `max_fetched`.
fn fetch(
    port: &CachedPort,
    mut leaves: impl Iterator<Item = (Hash, u8)>,
    max_bytes: u64,
    max_fetched: u64,
) -> Step {
    let mut step = Step::default();
    if !port.fetcher.fetches_ahead() {
        return step;
    }
    let (_background, deadline) = (Background::begin(), Instant::now() + STEP_TIMEOUT);
    let (cache, mut bytes, mut count) = (&port.shelf.cache, 0_u64, 0_u64);
    let mut window: Vec<(Hash, u8, Arc<Request>)> = Vec::new();
    loop {
        for (leaf, heat, request) in window.extract_if(.., |(.., request)| request.is_done()) {
            // A reader that needs a missing leaf reports it.
            if let Some(weight) = request.outcome().ok().and_then(|_| cache.heat(&leaf, heat)) {
                (bytes, count, step.fetched) = (bytes + weight, count + 1, step.fetched + 1);
                step.fetched_bytes += weight;
            }
        }
        while let in_flight = window.len() as u64 * bytes.checked_div(count).unwrap_or(FIRST_WEIGHT)
            && bytes + in_flight < max_bytes
            && step.fetched_bytes + in_flight < max_fetched
            && window.last().is_none_or(|(.., last)| window.len() < last.allowance().min(REMOTE_THREADS))
            && let Some((leaf, heat)) = leaves.next()
        {
            match cache.heat(&leaf, heat) {
                Some(weight) => (bytes, count) = (bytes + weight, count + 1),
                None => window.push((leaf, heat, port.fetcher.start(&leaf, FetchHint::default()))),
            }
        }
        if window.is_empty() || Instant::now() >= deadline {
            return Step { has_timed_out: !window.is_empty(), ..step };
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests;
