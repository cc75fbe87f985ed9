//! Cursors that are waiting for the request for their next chunk.
//!
//! After returning one chunk of a result, the server keeps the running cursor, so that the next chunk is ready when it
//! is requested. Only the caller that parked a cursor can resume it. A cursor may be dropped at any time, because its
//! token holds everything that is needed to run the read again on any peer server.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use annals_server::Caller;
use annals_server::telemetry::metrics::Counter;
use annals_wire::v1;
use bytes::Bytes;

use crate::api::read::stream::Events;
use crate::scheduler::{Job, principal_of};

/// The maximum number of parked cursors. Each occupies a worker.
const MAX_CURSORS: usize = 64;
/// How long a cursor stays parked. This is shorter than its worker's stall timeout.
const LIFETIME: Duration = Duration::from_secs(20);

/// Parked cursors, by their caller and a key that identifies their result.
#[derive(Default)]
pub struct Parked {
    cursors: Arc<Cursors>,
    /// The number of cursors that were resumed.
    pub taken: Counter,
}

/// Oldest first.
#[derive(Default)]
struct Cursors(Mutex<VecDeque<Cursor>>);

struct Cursor {
    caller: Caller,
    key: Bytes,
    /// `None` if the key implies the position.
    position: Option<Position>,
    since: Instant,
    events: Events,
}

/// The state of a cursor between two pages.
pub(crate) struct Position {
    /// The header of the result, which every page repeats.
    pub(crate) header: v1::ResultHeader,
    /// The number of rows before its next event.
    pub(crate) rows: u64,
    pub(crate) job: Job,
}

/// What the parked cursors of one principal may hold together.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) cursors: usize,
    /// The newest cursor is kept even if it exceeds this.
    pub(crate) bytes: usize,
}

/// Parks the cursors of one caller and key. It can outlive its request.
#[derive(Clone)]
pub(crate) struct Parking {
    cursors: Arc<Cursors>,
    caller: Caller,
    key: Bytes,
    limits: Limits,
}

impl Parked {
    /// Parks the events that follow `token`. If the cache is full, the oldest cursor is dropped.
    pub fn park(&self, caller: &Caller, token: Bytes, events: Events) {
        self.parking(caller, token, Limits { cursors: usize::MAX, bytes: usize::MAX }).park(None, events);
    }

    pub(crate) fn parking(&self, caller: &Caller, key: Bytes, limits: Limits) -> Parking {
        Parking { cursors: self.cursors.clone(), caller: caller.clone(), key, limits }
    }

    /// Removes and returns the events that `caller` parked under `token`, if they are still cached.
    pub fn resume(&self, caller: &Caller, token: &[u8]) -> Option<Events> {
        let mut cursors = self.cursors.lock();
        let at = cursors.iter().position(|cursor| cursor.has(caller, token) && cursor.position.is_none())?;
        self.taken.add(1);
        cursors.remove(at).map(|cursor| cursor.events)
    }

    /// Removes and returns the cursor of `parking` that is furthest within `rows`.
    pub(crate) fn resume_page(
        &self,
        parking: &Parking,
        rows: RangeInclusive<u64>,
    ) -> Option<(Position, Events)> {
        let mut cursors = self.cursors.lock();
        let own = cursors.iter().enumerate().filter(|(_, cursor)| cursor.has(&parking.caller, &parking.key));
        let positions = own.filter_map(|(at, cursor)| Some((cursor.position.as_ref()?.rows, at)));
        let (_, at) = positions.filter(|(position, _)| rows.contains(position)).max()?;
        self.taken.add(1);
        cursors.remove(at).and_then(|cursor| Some((cursor.position?, cursor.events)))
    }

    /// The number of parked cursors.
    #[must_use]
    pub fn count(&self) -> usize {
        self.cursors.lock().len()
    }
}

impl Parking {
    /// Parks a cursor, and drops the oldest ones that exceed the limits of its principal or of the cache.
    pub(crate) fn park(&self, position: Option<Position>, events: Events) {
        let (caller, key) = (self.caller.clone(), self.key.clone());
        let mut cursors = self.cursors.lock();
        cursors.push_back(Cursor { caller, key, position, since: Instant::now(), events });
        let principal = principal_of(&self.caller);
        let is_own = |cursor: &Cursor| principal_of(&cursor.caller) == principal;
        let mut own: Vec<usize> = (0..cursors.len()).filter(|at| is_own(&cursors[*at])).collect();
        let (mut count, mut bytes) = (0, 0_usize);
        while let Some(at) = own.pop() {
            (count, bytes) = (count + 1, bytes.saturating_add(cursors[at].bytes()));
            if count > self.limits.cursors || (count > 1 && bytes > self.limits.bytes) {
                cursors.remove(at);
            }
        }
        if cursors.len() > MAX_CURSORS {
            cursors.pop_front();
        }
    }
}

impl Cursors {
    /// Drops the expired cursors first. Dropping the events of a cursor stops its worker.
    fn lock(&self) -> MutexGuard<'_, VecDeque<Cursor>> {
        let mut cursors = self.0.lock().expect("no holder panics");
        while cursors.front().is_some_and(|cursor| cursor.since.elapsed() >= LIFETIME) {
            cursors.pop_front();
        }
        cursors
    }
}

impl Cursor {
    fn has(&self, caller: &Caller, key: &[u8]) -> bool {
        self.key == key && self.caller == *caller
    }

    fn bytes(&self) -> usize {
        self.position.as_ref().map_or(0, |position| position.job.usage.memory_bytes.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use annals_server::Principal;
    use annals_server::auth::routes;

    use super::*;

    /// A caller on a new connection.
    fn reader(name: &str) -> Caller {
        let principal = Principal::new("dev", &[format!("annals://dev/client/{name}?roles=reader")], &[]);
        Caller::authorize(Arc::new(principal), routes::find("/annals.v1.QueryService/ReadChunk").unwrap())
            .unwrap()
    }

    #[test]
    fn a_cursor_is_resumed_once_and_the_oldest_is_evicted_first() {
        let (parked, ann) = (Parked::default(), reader("ann"));
        for token in 0..=MAX_CURSORS as u8 {
            parked.park(&ann, vec![token].into(), Box::pin(tokio_stream::empty()));
        }
        assert!(parked.resume(&ann, &[0]).is_none(), "evicted");
        assert!(parked.resume(&ann, &[1]).is_some());
        assert!(parked.resume(&ann, &[1]).is_none(), "already resumed");
        assert!(parked.resume(&ann, &[MAX_CURSORS as u8]).is_some());
    }

    #[test]
    fn a_principal_keeps_only_its_newest_cursors() {
        let parked = Parked::default();
        for (token, name) in (0..).zip(["bob", "ann", "ann", "ann"]) {
            let parking = parked.parking(&reader(name), vec![token].into(), Limits { cursors: 1, bytes: 0 });
            parking.park(None, Box::pin(tokio_stream::empty()));
        }
        assert_eq!(parked.count(), 2);
        assert!(
            parked.resume(&reader("ann"), &[3]).is_some() && parked.resume(&reader("bob"), &[0]).is_some()
        );
    }

    #[test]
    fn a_page_continues_the_nearest_cursor_that_fits_the_memory_limit() {
        let parked = Parked::default();
        let parking = parked.parking(&reader("ann"), vec![7].into(), Limits { cursors: 9, bytes: 300 });
        for rows in [10, 20, 30, 50] {
            let job = Job::default();
            job.usage.memory_bytes.store(100, Relaxed);
            let position = Position { header: v1::ResultHeader::default(), rows, job };
            parking.park(Some(position), Box::pin(tokio_stream::empty()));
        }
        let resume = || parked.resume_page(&parking, 0..=40).map(|(position, _)| position.rows);
        assert_eq!([resume(), resume(), resume()], [Some(30), Some(20), None]);
    }

    #[test]
    fn only_the_caller_that_parked_a_cursor_resumes_it() {
        let parked = Parked::default();
        parked.park(&reader("ann"), vec![7].into(), Box::pin(tokio_stream::empty()));
        assert!(parked.resume(&reader("bob"), &[7]).is_none());
        assert!(parked.resume(&reader("ann"), &[7]).is_some());
    }
}
