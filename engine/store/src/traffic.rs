//! Counters of segment reads and bucket requests, for this process's metrics.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// Where a segment that was read came from.
#[derive(Clone, Copy)]
pub(crate) enum Origin {
    Memory,
    Disk,
    Store,
    Remote,
}

/// The kind of a request to a bucket.
#[derive(Clone, Copy)]
pub(crate) enum Request {
    Get,
    Put,
    List,
    Delete,
}

/// An event that affects a segment.
#[derive(Clone, Copy)]
pub(crate) enum Event {
    Written,
    Collected,
    Damaged,
}

/// A tier of the segment cache.
#[derive(Clone, Copy)]
pub(crate) enum Tier {
    Memory,
    Disk,
}

/// What a thread is waiting for.
#[derive(Clone, Copy)]
pub(crate) enum Wait {
    Fetch,
    Bucket,
}

/// Measures the time until it is dropped.
pub(crate) struct WaitTimer(Wait, Instant);

impl Wait {
    pub(crate) fn begin(self) -> WaitTimer {
        WaitTimer(self, Instant::now())
    }
}

impl Drop for WaitTimer {
    fn drop(&mut self) {
        WAITED_NS[self.0 as usize].fetch_add(self.1.elapsed().as_nanos() as u64, Ordering::Relaxed);
    }
}

struct Count {
    times: AtomicU64,
    bytes: AtomicU64,
    failed: AtomicU64,
}

impl Count {
    const fn new() -> Self {
        Self { times: AtomicU64::new(0), bytes: AtomicU64::new(0), failed: AtomicU64::new(0) }
    }
}

static SEGMENTS: [Count; 4] = [const { Count::new() }; 4];
static REQUESTS: [Count; 4] = [const { Count::new() }; 4];
static EVENTS: [AtomicU64; 3] = [const { AtomicU64::new(0) }; 3];
static WAITED_NS: [AtomicU64; 2] = [const { AtomicU64::new(0) }; 2];
static EVICTIONS: [AtomicU64; 2] = [const { AtomicU64::new(0) }; 2];
static RETRIES: AtomicU64 = AtomicU64::new(0);

pub(crate) fn happened(event: Event, segments: usize) {
    EVENTS[event as usize].fetch_add(segments as u64, Ordering::Relaxed);
}

/// Counts segments that left a cache for lack of space.
pub(crate) fn evicted(tier: Tier, segments: usize) {
    EVICTIONS[tier as usize].fetch_add(segments as u64, Ordering::Relaxed);
}

pub(crate) fn retried() {
    RETRIES.fetch_add(1, Ordering::Relaxed);
}

/// Counts a segment of `bytes` bytes that was read from `origin`.
pub(crate) fn came(origin: Origin, bytes: usize) {
    let count = &SEGMENTS[origin as usize];
    count.times.fetch_add(1, Ordering::Relaxed);
    count.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
}

/// Counts one attempt at a request to a bucket or web server.
pub(crate) fn requested(request: Request, is_done: bool) {
    let count = &REQUESTS[request as usize];
    let outcome = if is_done { &count.times } else { &count.failed };
    outcome.fetch_add(1, Ordering::Relaxed);
}

/// Counts the payload of a request or response.
pub(crate) fn transferred(request: Request, bytes: usize) {
    REQUESTS[request as usize].bytes.fetch_add(bytes as u64, Ordering::Relaxed);
}

/// The bytes that have arrived from buckets and web servers so far.
pub(crate) fn downloaded() -> u64 {
    REQUESTS[Request::Get as usize].bytes.load(Ordering::Relaxed)
}

/// Segment reads by origin: their number and the bytes transferred.
#[must_use]
pub fn segments() -> [(&'static str, u64, u64); 4] {
    let of = |origin: Origin, name| {
        let count = &SEGMENTS[origin as usize];
        (name, count.times.load(Ordering::Relaxed), count.bytes.load(Ordering::Relaxed))
    };
    [
        of(Origin::Memory, "memory"),
        of(Origin::Disk, "disk"),
        of(Origin::Store, "store"),
        of(Origin::Remote, "others"),
    ]
}

/// Bucket requests by operation: the number that succeeded, the number that failed, and the bytes transferred.
#[must_use]
pub fn requests() -> [(&'static str, [u64; 3]); 4] {
    let of = |request: Request, name| {
        let count = &REQUESTS[request as usize];
        (name, [&count.times, &count.failed, &count.bytes].map(|number| number.load(Ordering::Relaxed)))
    };
    [
        of(Request::Get, "get"),
        of(Request::Put, "put"),
        of(Request::List, "list"),
        of(Request::Delete, "delete"),
    ]
}

/// Segment counts by event.
#[must_use]
pub fn events() -> [(&'static str, u64); 3] {
    [("written", Event::Written), ("collected", Event::Collected), ("damaged", Event::Damaged)]
        .map(|(name, event)| (name, EVENTS[event as usize].load(Ordering::Relaxed)))
}

/// The number of segments that the caches have evicted for lack of space, by tier.
#[must_use]
pub fn evictions() -> [(&'static str, u64); 2] {
    [("memory", Tier::Memory), ("disk", Tier::Disk)]
        .map(|(name, tier)| (name, EVICTIONS[tier as usize].load(Ordering::Relaxed)))
}

/// The seconds that readers have waited for segments that were not in memory, and that buckets took to respond.
#[must_use]
pub fn seconds() -> [f64; 2] {
    [Wait::Fetch, Wait::Bucket].map(|wait| WAITED_NS[wait as usize].load(Ordering::Relaxed) as f64 / 1e9)
}

/// The number of retried bucket requests.
#[must_use]
pub fn retries() -> u64 {
    RETRIES.load(Ordering::Relaxed)
}
