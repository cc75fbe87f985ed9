//! Admits a request only when the process has room for what parsing it will take.
//!
//! A request reserves its estimated peak before it is parsed, and waits while the resident size and the reservations
//! leave no room for that. Once it has reached its peak it releases the reservation, because the resident size covers
//! what it keeps. Requests thus need no fixed share of the limit: they use what caches and reads leave.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_wire::error::RETRY_AFTER_MS;

use super::{avoid_huge_pages, limit, release_free, resident};

/// A request of up to this size needs no reservation.
const FREE_BYTES: u64 = 256 << 10;
/// The limit divided by this can be reserved whatever the resident size is, so that ordinary requests keep working.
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

/// The reservations for one stage of serving requests. A request that holds a reservation must make a further one from
/// another instance, or requests could wait for each other.
#[derive(Default)]
pub struct RequestMemory(Mutex<State>);

#[derive(Default)]
struct State {
    reserved: u64,
    /// When a waiting request last returned free pages to the kernel.
    released: Option<Instant>,
}

/// Room for one request, until this is dropped.
#[must_use]
pub struct Reservation {
    memory: &'static RequestMemory,
    bytes: u64,
}

impl RequestMemory {
    /// Creates an instance without reservations.
    #[must_use]
    pub const fn new() -> RequestMemory {
        RequestMemory(Mutex::new(State { reserved: 0, released: None }))
    }

    /// Waits until there is room for `bytes`.
    ///
    /// # Errors
    /// `MESSAGE_TOO_LARGE` if there never can be; `OVERLOADED` after 20 seconds.
    pub async fn reserve(&'static self, bytes: usize) -> Result<Reservation, Error> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.attempt(bytes as u64, deadline)? {
                Some(reservation) => return Ok(reservation),
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Like [`RequestMemory::reserve`], but blocks the thread.
    ///
    /// # Errors
    /// `MESSAGE_TOO_LARGE` if there never can be room; `OVERLOADED` after 5 seconds.
    pub fn reserve_blocking(&'static self, bytes: usize) -> Result<Reservation, Error> {
        let deadline = Instant::now() + BLOCKING_TIMEOUT;
        loop {
            match self.attempt(bytes as u64, deadline)? {
                Some(reservation) => return Ok(reservation),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    fn attempt(&'static self, bytes: u64, deadline: Instant) -> Result<Option<Reservation>, Error> {
        if bytes <= FREE_BYTES {
            return Ok(Some(Reservation { memory: self, bytes: 0 }));
        }
        let limit = limit();
        check_size(bytes, limit)?;
        let mut state = self.state();
        let resident = resident();
        if resident.saturating_add(state.reserved).saturating_add(bytes) >= limit / 2 {
            avoid_huge_pages();
        }
        if fits(bytes, state.reserved, resident, limit) {
            state.reserved += bytes;
            return Ok(Some(Reservation { memory: self, bytes }));
        }
        let now = Instant::now();
        if state.released.is_none_or(|released| now - released >= 5 * POLL_INTERVAL) {
            state.released = Some(now);
            drop(state);
            release_free();
        }
        if now < deadline { Ok(None) } else { Err(overloaded()) }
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
            self.memory.state().reserved -= self.bytes;
        }
    }
}

fn fits(bytes: u64, reserved: u64, resident: u64, limit: u64) -> bool {
    let guaranteed = limit / GUARANTEED_SHARE;
    let percent = if reserved <= guaranteed { SINGLE_PERCENT } else { CONCURRENT_PERCENT };
    let wanted = reserved.saturating_add(bytes);
    wanted <= guaranteed || resident.saturating_add(wanted) <= limit / 100 * percent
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
        for (bytes, reserved, resident, expected) in [
            (4000, 0, 2000, true),
            (4200, 0, 2000, false),
            (2000, 1000, 2000, true),
            (2200, 1000, 2000, false),
            (60, 40, 9000, true),
            (60, 41, 9000, false),
        ] {
            assert_eq!(fits(bytes, reserved, resident, 6400), expected, "{bytes} {reserved} {resident}");
        }
    }

    #[test]
    fn a_request_that_can_never_fit_is_not_retryable() {
        assert!(check_size(750, 1000).is_ok());
        assert_eq!(check_size(751, 1000).unwrap_err().code(), Code::MessageTooLarge);
    }
}
