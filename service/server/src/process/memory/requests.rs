//! Admits a request only when the process has room for what parsing it will take.
//!
//! A request reserves its estimated peak before it is parsed, and waits while the resident size and the reservations
//! leave no room for that. Once it has reached its peak it releases the reservation, because the resident size covers
//! what it keeps. Requests thus need no fixed share of the limit: they use what caches and reads leave.
//!
//! Waiting helps only while other work holds memory. A request that is alone is therefore admitted whatever is resident.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_wire::error::RETRY_AFTER_MS;

use super::{avoid_huge_pages, limit, release_free, resident};

/// A request of up to this size needs no reservation.
const FREE_BYTES: u64 = 256 << 10;
/// The limit divided by this can be reserved whatever is resident or reserved by larger requests, so that ordinary
/// requests keep working.
const GUARANTEED_SHARE: u64 = 64;
/// The percentage of the limit that one request may need.
const MAX_REQUEST_PERCENT: u64 = 75;
/// The percentages of the limit up to which concurrent requests are admitted, and a single one.
const CONCURRENT_PERCENT: u64 = 80;
const SINGLE_PERCENT: u64 = 95;
/// How long a task waits for room, and how long a thread does, which holds up other work.
const TIMEOUT: Duration = Duration::from_secs(20);
const BLOCKING_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const RETRY_DELAY_MS: u64 = 1000;

/// The number of instances of [`RunningRead`].
static RUNNING_READS: AtomicUsize = AtomicUsize::new(0);

/// The reservations for one stage of serving requests. A request that holds a reservation must make a further one from
/// another instance, or requests could wait for each other.
#[derive(Default)]
pub struct RequestMemory(Mutex<State>);

#[derive(Default)]
struct State {
    /// The bytes that are reserved within the guaranteed share.
    small: u64,
    /// The bytes of all other reservations.
    large: u64,
    /// When a waiting request last returned free pages to the kernel.
    released: Option<Instant>,
}

/// Room for one request, until this is dropped.
#[must_use]
pub struct Reservation {
    memory: &'static RequestMemory,
    bytes: u64,
    is_small: bool,
}

/// Marks a read whose resident memory will be freed, so that it is worth waiting for, until this is dropped.
#[must_use]
pub struct RunningRead(());

impl RequestMemory {
    /// Creates an instance without reservations.
    #[must_use]
    pub const fn new() -> RequestMemory {
        RequestMemory(Mutex::new(State { small: 0, large: 0, released: None }))
    }

    /// Waits until there is room for `bytes`.
    ///
    /// # Errors
    /// `MESSAGE_TOO_LARGE` if there never can be; `OVERLOADED` after 20 seconds.
    pub async fn reserve(&'static self, bytes: usize) -> Result<Reservation, Error> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.attempt(bytes as u64, 0, RUNNING_READS.load(Relaxed))? {
                Some(reservation) => return Ok(reservation),
                None if Instant::now() >= deadline => return Err(overloaded()),
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Like [`RequestMemory::reserve`], but blocks the thread of a running read, whose earlier steps keep `kept_bytes`.
    ///
    /// # Errors
    /// `MESSAGE_TOO_LARGE` if there never can be room; `OVERLOADED` after 5 seconds.
    pub fn reserve_blocking(&'static self, bytes: usize, kept_bytes: usize) -> Result<Reservation, Error> {
        let deadline = Instant::now() + BLOCKING_TIMEOUT;
        loop {
            let other_reads = RUNNING_READS.load(Relaxed).saturating_sub(1);
            match self.attempt(bytes as u64, kept_bytes as u64, other_reads)? {
                Some(reservation) => return Ok(reservation),
                None if Instant::now() >= deadline => return Err(overloaded()),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    /// Reserves `bytes` without waiting. Reads do not count as other work.
    ///
    /// # Errors
    /// `MESSAGE_TOO_LARGE` if there never can be room; `OVERLOADED` if other reservations leave none.
    pub fn try_reserve(&'static self, bytes: usize) -> Result<Reservation, Error> {
        self.attempt(bytes as u64, 0, 0)?.ok_or_else(overloaded)
    }

    fn attempt(
        &'static self,
        bytes: u64,
        kept_bytes: u64,
        reads: usize,
    ) -> Result<Option<Reservation>, Error> {
        if bytes <= FREE_BYTES {
            return Ok(Some(Reservation { memory: self, bytes: 0, is_small: true }));
        }
        let limit = limit();
        check_size(bytes, limit)?;
        let mut state = self.state();
        let resident = resident();
        if resident.saturating_add(state.small + state.large).saturating_add(bytes) >= limit / 2 {
            avoid_huge_pages();
        }
        let fits = state.fits(bytes, resident, limit);
        let is_alone = state.large == 0 && reads == 0;
        if !fits && is_alone {
            check_size(bytes.saturating_add(kept_bytes), limit)?;
        }
        let reservation = (fits || is_alone).then(|| {
            let is_small = state.is_guaranteed(bytes, limit);
            *state.total(is_small) += bytes;
            Reservation { memory: self, bytes, is_small }
        });
        if !fits && state.released.is_none_or(|released| released.elapsed() >= 5 * POLL_INTERVAL) {
            state.released = Some(Instant::now());
            drop(state);
            release_free();
        }
        Ok(reservation)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes > limit() / 8 {
            release_free();
        }
        if self.bytes > 0 {
            *self.memory.state().total(self.is_small) -= self.bytes;
        }
    }
}

impl State {
    fn fits(&self, bytes: u64, resident: u64, limit: u64) -> bool {
        let percent =
            if self.large <= limit / GUARANTEED_SHARE { SINGLE_PERCENT } else { CONCURRENT_PERCENT };
        let wanted = resident.saturating_add(self.small + self.large).saturating_add(bytes);
        self.is_guaranteed(bytes, limit) || wanted <= limit / 100 * percent
    }

    fn is_guaranteed(&self, bytes: u64, limit: u64) -> bool {
        self.small.saturating_add(bytes) <= limit / GUARANTEED_SHARE
    }

    fn total(&mut self, is_small: bool) -> &mut u64 {
        if is_small { &mut self.small } else { &mut self.large }
    }
}

impl RunningRead {
    /// Counts a read that starts.
    pub fn start() -> RunningRead {
        RUNNING_READS.fetch_add(1, Relaxed);
        RunningRead(())
    }
}

impl Drop for RunningRead {
    fn drop(&mut self) {
        RUNNING_READS.fetch_sub(1, Relaxed);
    }
}

fn check_size(bytes: u64, limit: u64) -> Result<(), Error> {
    let max_bytes = limit / 100 * MAX_REQUEST_PERCENT;
    if bytes <= max_bytes {
        return Ok(());
    }
    let (needed, allowed) = (bytes.div_ceil(1 << 20), max_bytes >> 20);
    let message =
        format!("the request needs about {needed} MiB when parsed, but this server allows {allowed} MiB");
    Err(Error::new(Code::MessageTooLarge, message)
        .with("limit", max_bytes)
        .with("seen", bytes)
        .with("setting", "memory.limit")
        .hint("split the data into several requests, or raise memory.limit"))
}

fn overloaded() -> Error {
    Error::new(Code::Overloaded, "the server has no memory left to parse this request")
        .with("setting", "memory.limit")
        .with(RETRY_AFTER_MS, RETRY_DELAY_MS)
        .hint("retry after a delay, send smaller or fewer requests at once, or raise memory.limit")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_admitted_into_what_is_neither_resident_nor_reserved() {
        for (bytes, small, large, resident, expected) in [
            (4000, 0, 0, 2000, true),
            (4200, 0, 0, 2000, false),
            (2000, 0, 1000, 2000, true),
            (2200, 0, 1000, 2000, false),
            (60, 40, 5000, 9000, true),
            (60, 41, 0, 9000, false),
        ] {
            let fits = State { small, large, released: None }.fits(bytes, resident, 6400);
            assert_eq!(fits, expected, "{bytes} {small} {large} {resident}");
        }
    }

    #[test]
    fn a_request_that_can_never_fit_is_not_retryable() {
        assert!(check_size(750, 1000).is_ok());
        assert_eq!(check_size(751, 1000).unwrap_err().code(), Code::MessageTooLarge);
    }
}
