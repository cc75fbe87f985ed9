//! Polls a condition, and fails the test if it does not hold within [`PATIENCE`].

use std::fmt::Debug;
use std::time::{Duration, Instant};

use super::PATIENCE;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls until `check` succeeds, and returns its value. After a timeout, the message shows its last error.
pub async fn eventually<T, E: Debug>(what: &str, mut check: impl AsyncFnMut() -> Result<T, E>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match check().await {
            Ok(found) => return found,
            Err(last) => assert!(Instant::now() < deadline, "timed out waiting until {what}: {last:?}"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// For [`eventually`]: succeeds with `value` if it is accepted, and otherwise fails with it.
///
/// # Errors
/// The value that is not accepted.
pub fn accept<T>(value: T, is_accepted: impl FnOnce(&T) -> bool) -> Result<T, T> {
    if is_accepted(&value) { Ok(value) } else { Err(value) }
}

/// Blocks the thread until `is_true`.
#[track_caller]
pub fn wait_until(what: &str, mut is_true: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_true() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
}
