//! Cursors that are waiting for the request for their next chunk.
//!
//! After returning one chunk of a result, the server keeps the running cursor, so that the next chunk is ready when it
//! is requested. Only the caller that parked a cursor can resume it. A cursor may be dropped at any time, because its
//! token holds everything that is needed to run the read again on any peer server.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use annals_transport::Caller;
use annals_transport::telemetry::metrics::Counter;
use bytes::Bytes;

use crate::api::read::stream::Events;
use crate::scheduler::principal_of;

/// The maximum number of parked cursors. Each occupies a worker.
const MAX_CURSORS: usize = 64;
/// How long a cursor stays parked. This is shorter than its worker's stall timeout.
const LIFETIME: Duration = Duration::from_secs(20);

/// Parked cursors, keyed by their caller and the token of the last chunk that was returned.
#[derive(Default)]
pub struct Parked {
    cursors: Mutex<VecDeque<Cursor>>,
    /// The number of cursors that were resumed.
    pub taken: Counter,
}

struct Cursor {
    caller: Caller,
    token: Bytes,
    since: Instant,
    events: Events,
}

impl Parked {
    /// Parks the events that follow `token`. If the cache is full, the oldest cursor is dropped.
    pub fn park(&self, caller: &Caller, token: Bytes, events: Events) {
        let mut cursors = self.cursors.lock().expect("no holder panics");
        expire(&mut cursors);
        if cursors.len() == MAX_CURSORS {
            cursors.pop_front();
        }
        cursors.push_back(Cursor { caller: caller.clone(), token, since: Instant::now(), events });
    }

    /// Drops the oldest cursors of `caller`'s principal until it has at most `most`.
    pub(crate) fn keep_newest(&self, caller: &Caller, most: usize) {
        let mut cursors = self.cursors.lock().expect("no holder panics");
        let is_own = |cursor: &Cursor| principal_of(&cursor.caller) == principal_of(caller);
        let mut own = cursors.iter().filter(|cursor| is_own(cursor)).count();
        cursors.retain(|cursor| {
            let is_dropped = own > most && is_own(cursor);
            own -= usize::from(is_dropped);
            !is_dropped
        });
    }

    /// Removes and returns the events that `caller` parked under `token`, if they are still cached.
    pub fn resume(&self, caller: &Caller, token: &[u8]) -> Option<Events> {
        let mut cursors = self.cursors.lock().expect("no holder panics");
        expire(&mut cursors);
        let at = cursors.iter().position(|cursor| cursor.token == token && cursor.caller == *caller)?;
        self.taken.add(1);
        cursors.remove(at).map(|cursor| cursor.events)
    }

    /// The number of parked cursors.
    #[must_use]
    pub fn count(&self) -> usize {
        let mut cursors = self.cursors.lock().expect("no holder panics");
        expire(&mut cursors);
        cursors.len()
    }
}

/// Dropping the events of a cursor stops its worker.
fn expire(cursors: &mut VecDeque<Cursor>) {
    while cursors.front().is_some_and(|cursor| cursor.since.elapsed() >= LIFETIME) {
        cursors.pop_front();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use annals_transport::Principal;
    use annals_transport::auth::routes;

    use super::*;

    /// A caller on a new connection.
    fn reader(name: &str) -> Caller {
        let principal = Principal::new("dev", &[format!("annals://dev/client/{name}?roles=reader")], &[]);
        Caller::authorize(Arc::new(principal), routes::find("/annals.v1.QueryService/Next").unwrap()).unwrap()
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
            parked.park(&reader(name), vec![token].into(), Box::pin(tokio_stream::empty()));
        }
        parked.keep_newest(&reader("ann"), 1);
        assert_eq!(parked.count(), 2);
        assert!(
            parked.resume(&reader("ann"), &[3]).is_some() && parked.resume(&reader("bob"), &[0]).is_some()
        );
    }

    #[test]
    fn only_the_caller_that_parked_a_cursor_resumes_it() {
        let parked = Parked::default();
        parked.park(&reader("ann"), vec![7].into(), Box::pin(tokio_stream::empty()));
        assert!(parked.resume(&reader("bob"), &[7]).is_none());
        assert!(parked.resume(&reader("ann"), &[7]).is_some());
    }
}
