//! A remote store in simulated time, in which tests count round trips.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use rustc_hash::FxHashMap;

use super::port::{Fetch, FetchHint, MemoryPort, SegmentPort, missing};
use super::{Directories, Hash, Segment};
use crate::Result;

/// The number of requests that share a round trip.
const IN_FLIGHT: usize = 64;

/// A port for one thread, on which each fetch takes one round trip, and nothing else takes time.
pub struct SimulatedRemote(Arc<Mutex<State>>, Arc<Directories>);

#[derive(Default)]
struct State {
    stored: FxHashMap<Hash, Arc<[u8]>>,
    /// the most recently read segments, the oldest first
    cache: VecDeque<Arc<Request>>,
    capacity: usize,
    requests: FxHashMap<Hash, Weak<Request>>,
    now: usize,
    /// the number of requests that end in each round trip
    ending: Vec<usize>,
    /// the time and the number of requests at the last [`SimulatedRemote::take_counts`]
    counted: (usize, usize),
}

struct Request {
    state: Weak<Mutex<State>>,
    hash: Hash,
    end: usize,
    outcome: Result<Arc<Segment>>,
}

impl SimulatedRemote {
    /// Serves the present segments of `store`, with a cache of `capacity` segments.
    #[must_use]
    pub fn new(store: &MemoryPort, capacity: usize) -> Arc<SimulatedRemote> {
        let state = State { stored: store.all().into_iter().collect(), capacity, ..State::default() };
        Arc::new(SimulatedRemote(Arc::new(Mutex::new(state)), Arc::default()))
    }

    /// The round trips that readers have waited for, and the segments fetched, since the previous call.
    pub fn take_counts(&self) -> (usize, usize) {
        let mut state = lock(&self.0);
        let totals = (state.now, state.ending.iter().sum());
        let before = std::mem::replace(&mut state.counted, totals);
        (totals.0 - before.0, totals.1 - before.1)
    }

    /// Makes all further fetches fail.
    pub fn lose_segments(&self) {
        lock(&self.0).stored.clear();
    }

    fn request(&self, hash: &Hash) -> Arc<Request> {
        let mut state = lock(&self.0);
        if let Some(request) = state.requests.get(hash).and_then(Weak::upgrade) {
            return request;
        }
        let is_free = |end: &usize| state.ending.get(*end).is_none_or(|count| *count < IN_FLIGHT);
        let end = (state.now + 1..).find(is_free).unwrap_or_default();
        let len = state.ending.len().max(end + 1);
        state.ending.resize(len, 0);
        state.ending[end] += 1;
        let stored = state.stored.get(hash).ok_or_else(|| missing(hash));
        let outcome = stored.and_then(|stored| Segment::decode(hash, stored)).map(Arc::new);
        let request = Arc::new(Request { state: Arc::downgrade(&self.0), hash: *hash, end, outcome });
        state.requests.insert(*hash, Arc::downgrade(&request));
        request
    }
}

impl SegmentPort for SimulatedRemote {
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>> {
        let requests: Vec<_> = hashes.iter().map(|hash| self.request(hash)).collect();
        let read = |request: Arc<Request>| {
            request.wait();
            let mut state = lock(&self.0);
            if request.outcome.is_err() {
                state.requests.remove(&request.hash);
                return request.outcome.clone();
            }
            state.cache.retain(|cached| cached.hash != request.hash);
            state.cache.push_back(request.clone());
            if state.cache.len() > state.capacity {
                state.cache.pop_front();
            }
            request.outcome.clone()
        };
        requests.into_iter().map(read).collect()
    }

    fn fetch_ahead(&self, hash: &Hash, _: FetchHint) -> Option<Arc<dyn Fetch>> {
        let is_cached = lock(&self.0).cache.iter().any(|cached| cached.hash == *hash);
        if is_cached { None } else { Some(self.request(hash)) }
    }

    fn directories(&self) -> Option<&Arc<Directories>> {
        Some(&self.1)
    }
}

impl Fetch for Request {
    fn is_done(&self) -> bool {
        self.state.upgrade().is_none_or(|state| lock(&state).now >= self.end)
    }

    fn has_failed(&self) -> bool {
        self.is_done() && self.outcome.is_err()
    }

    fn wait(&self) {
        if let Some(state) = self.state.upgrade() {
            let mut state = lock(&state);
            state.now = state.now.max(self.end);
        }
    }

    fn allowance(&self) -> usize {
        usize::MAX
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}
