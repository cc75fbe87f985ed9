//! Limits the bytes that are being uploaded to a bucket to what the link carries in a few seconds.
//!
//! An upload shows no progress before its response. Concurrent ones share the link, so on a slow link all of them would
//! reach their deadline together. For the same reason, an upload counts as stalled only once the link could have sent
//! it next to the others.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::backend::remote::{Retry, Timeouts};

/// The limit while the speed of the link is unknown.
const FIRST_WINDOW_BYTES: usize = 1 << 20;
/// How long the bytes in flight should take, which is far below the deadline of a request.
const TARGET_TIME: Duration = Duration::from_secs(5);
/// An upload gets more time for its own bytes, as if they were sent at this rate.
const MIN_BYTES_PER_SECOND: usize = 32 << 10;

/// The uploads of all sinks of a bucket.
#[derive(Default)]
pub(super) struct Uplink {
    state: Mutex<State>,
    released: Condvar,
}

#[derive(Default)]
struct State {
    in_flight: usize,
    /// The number of uploads that `in_flight` counts.
    uploads: usize,
    /// The limit of `in_flight`, if the link has been measured.
    window: Option<usize>,
    /// The size of all uploads that have succeeded.
    delivered: u64,
    /// The bytes per second that the link has been seen to carry; 0 if it has not been measured.
    rate: usize,
}

/// The part of the window that one upload has, until this is dropped.
pub(super) struct Share {
    uplink: Arc<Uplink>,
    bytes: usize,
    started: Instant,
    delivered_before: u64,
}

impl Uplink {
    /// Waits until the window is not full. A large upload may exceed it, or else small ones would starve it.
    pub(super) fn admit(self: &Arc<Self>, bytes: usize) -> Share {
        let state = self.released.wait_while(self.lock(), |state| !state.has_room());
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        state.in_flight += bytes;
        state.uploads += 1;
        Share { uplink: self.clone(), bytes, started: Instant::now(), delivered_before: state.delivered }
    }

    /// The attempts at an upload of this size.
    pub(super) fn retry(self: &Arc<Self>, bytes: usize, mut timeouts: Timeouts) -> Retry {
        timeouts.deadline += Duration::from_secs((bytes / MIN_BYTES_PER_SECOND) as u64);
        let uplink = self.clone();
        Retry::upload(timeouts, move || uplink.lock().upload_time(bytes))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn has_room(&self) -> bool {
        self.in_flight < self.window.unwrap_or(FIRST_WINDOW_BYTES).max(1)
    }

    /// The time for an upload of this size among those in flight, which share half of the measured rate equally.
    fn upload_time(&self, bytes: usize) -> Duration {
        let rate = (self.rate / 2).max(MIN_BYTES_PER_SECOND);
        let sent_meanwhile = self.in_flight.min(bytes.saturating_mul(self.uploads)).max(bytes);
        Duration::from_secs_f64(sent_meanwhile as f64 / rate as f64)
    }

    /// Records that the link has carried `bytes` during an upload that took `elapsed`.
    fn measure(&mut self, bytes: u64, elapsed: Duration) {
        let capacity = (bytes as f64 * TARGET_TIME.div_duration_f64(elapsed)) as usize;
        // A fast upload may not have used the whole link, and a slow one may have met a slow server.
        let window = self.window.unwrap_or(FIRST_WINDOW_BYTES);
        self.window = Some(capacity.max(if elapsed > TARGET_TIME { window / 2 } else { window }));
        let rate = (bytes as f64 / elapsed.as_secs_f64()) as usize;
        self.rate = if elapsed > TARGET_TIME { rate } else { rate.max(self.rate) };
    }
}

impl Share {
    /// Adapts the window to the `outcome` of the upload, and returns that.
    pub(super) fn finish<E>(self, outcome: Result<(), E>) -> Result<(), E> {
        let mut state = self.uplink.lock();
        if outcome.is_ok() {
            state.delivered += self.bytes as u64;
            let bytes = state.delivered - self.delivered_before;
            state.measure(bytes, self.started.elapsed());
        } else {
            (state.window, state.rate) = (None, 0);
        }
        outcome
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut state = self.uplink.lock();
        state.in_flight -= self.bytes;
        state.uploads -= 1;
        self.uplink.released.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT_BYTES: usize = 256 << 10;

    fn fitting(state: &mut State) -> usize {
        state.in_flight = 0;
        while state.has_room() {
            state.in_flight += SEGMENT_BYTES;
        }
        state.in_flight / SEGMENT_BYTES
    }

    #[test]
    fn the_window_holds_a_few_seconds_of_the_link_and_at_least_one_segment() {
        let mut state = State::default();
        assert_eq!(fitting(&mut state), 4);
        state.measure(1 << 20, TARGET_TIME / 16);
        state.measure(500, Duration::from_millis(30));
        assert_eq!(fitting(&mut state), 64);
        (0..8).for_each(|_| state.measure(8 << 20, 4 * TARGET_TIME));
        assert_eq!(fitting(&mut state), 8);
        (0..8).for_each(|_| state.measure(1 << 10, 4 * TARGET_TIME));
        assert_eq!(fitting(&mut state), 1);
    }

    #[test]
    fn an_upload_gets_the_time_that_it_needs_next_to_those_in_flight() {
        let mut state = State::default();
        assert_eq!(state.upload_time(SEGMENT_BYTES), Duration::from_secs(8));
        state.measure(8 << 20, Duration::from_secs(1));
        state.measure(500, Duration::from_millis(30));
        assert_eq!(state.upload_time(1 << 20), Duration::from_millis(250));
        (state.in_flight, state.uploads) = (4 << 20, 8);
        assert_eq!(state.upload_time(1 << 20), Duration::from_secs(1));
        state.measure(4 << 20, Duration::from_secs(16));
        assert_eq!(state.upload_time(1 << 20), Duration::from_secs(32));
        assert_eq!(state.upload_time(4 << 10), Duration::from_millis(250));
    }
}
