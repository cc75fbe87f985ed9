//! Shares the memory for parsing and evaluating transactions among the databases.
//!
//! A database evaluates one transaction at a time, so it holds at most one reservation. A large transaction that finds
//! no room waits for those of other databases, and later large ones wait behind it. Small ones pass.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_server::process::memory::{RequestMemory, Reservation, limit};

/// A reservation of up to the memory limit divided by this does not queue, unless it finds no room.
const SMALL_SHARE: u64 = 64;
/// How long a transaction waits for room, during which its database evaluates nothing.
const TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

static EVALUATIONS: RequestMemory = RequestMemory::new();
/// Held by the transaction that gets room next. Otherwise an import would take it again as soon as it releases it.
static NEXT: Mutex<()> = Mutex::new(());

/// Reserves `bytes`, blocking if necessary.
///
/// # Errors
/// `MESSAGE_TOO_LARGE` if there never can be room; `OVERLOADED` after the timeout.
pub(super) fn reserve(bytes: usize) -> Result<Reservation, Error> {
    if bytes as u64 <= limit() / SMALL_SHARE
        && let Ok(reservation) = EVALUATIONS.try_reserve(bytes)
    {
        return Ok(reservation);
    }
    let deadline = Instant::now() + TIMEOUT;
    let _next = NEXT.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        match EVALUATIONS.try_reserve(bytes) {
            Err(error) if error.code() == Code::Overloaded && Instant::now() < deadline => {
                std::thread::sleep(POLL_INTERVAL);
            }
            reserved => return reserved,
        }
    }
}
