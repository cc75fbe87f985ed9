//! Decides when the client of a connection is asked to reconnect, so that a load balancer can choose again.
//!
//! HTTP/1.1 can announce a close only in a response, and a request that crosses any other close fails. An idle
//! connection therefore stays open until its next response or its idle timeout.

use std::future::pending;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;

use crate::server::Shared;
use crate::server::health::balancing::Balancing;
use crate::server::limits::Limits;
use crate::server::registry::Usage;

/// A connection is busy once its calls have taken this long in total.
const BUSY_MS: u64 = 5_000;
/// Each call counts as at least this long, so that 100 short ones make a connection busy.
const MIN_CALL_MS: u64 = 50;

/// The shortest time between two checks of an old connection.
const MIN_GRACE: Duration = Duration::from_millis(100);

/// Counts a call that has ended. `duration` is evaluated only until the connection is busy.
pub(super) fn record_call(usage: &Usage, duration: impl FnOnce() -> Duration) {
    if usage.work_ms.load(Relaxed) < BUSY_MS {
        let ms = u64::try_from(duration().as_millis()).unwrap_or(BUSY_MS);
        usage.work_ms.fetch_add(ms.max(MIN_CALL_MS), Relaxed);
    }
}

/// Ends after an error that asks the client to reconnect, or when its load should move.
pub(super) async fn due(shared: &Shared, usage: &Usage) {
    let balancing = Balancing::of(shared.readiness.clone());
    let Some(interval) = balancing.renewal_interval().filter(|_| !usage.is_node) else {
        return usage.reconnect.notified().await;
    };
    let busy = async {
        loop {
            sleep(spread(interval, 0.25)).await;
            let is_balanced = usage.is_balanced.swap(false, Relaxed);
            if !is_balanced && usage.work_ms.load(Relaxed) >= BUSY_MS && balancing.may_have_replicas() {
                return;
            }
            // A renewal would separate an open stream from the probes that watch it, which a trickle of calls is not worth.
            if usage.working.load(Relaxed) > 0 && usage.work_ms.load(Relaxed) < BUSY_MS {
                usage.work_ms.store(0, Relaxed);
            }
        }
    };
    let unready = async {
        let mut serving = shared.readiness.serving();
        for state in [true, false] {
            // The sender lives as long as the server.
            let _ = serving.wait_for(|is_serving| *is_serving == state).await;
        }
    };
    tokio::select! {
        () = usage.reconnect.notified() => {}
        () = busy => {}
        () = unready => {}
    }
}

/// Ends after about `age`, if there is one.
pub(super) async fn old_age(age: Option<Duration>) {
    match age {
        None => pending().await,
        Some(age) => sleep(spread(age, 0.1)).await,
    }
}

/// Ends when an old connection may be closed. That interrupts only streams without an end, which clients resume: the
/// `bounded_calls` finish first, and their responses get another period to be sent. With the usage of an `http1`
/// connection, it does not end while that is idle.
pub(super) async fn grace_period(limits: &Limits, bounded_calls: &TaskTracker, http1: Option<&Usage>) {
    let is_idle = || http1.is_some_and(|usage| usage.working.load(Relaxed) == 0);
    loop {
        let was_idle = is_idle();
        sleep(limits.connection_age_grace.max(MIN_GRACE)).await;
        if !bounded_calls.is_empty() {
            bounded_calls.close();
            // A call that outlasts this has a client that does not read its response.
            if timeout(limits.call_timeout_max, bounded_calls.wait()).await.is_err() {
                return;
            }
        } else if !was_idle && !is_idle() {
            return;
        }
    }
}

/// A random duration within the `fraction` of `mean` to either side, so that clients do not all return at once.
fn spread(mean: Duration, fraction: f64) -> Duration {
    let random = f64::from(RandomState::new().hash_one(0) as u32) / f64::from(u32::MAX);
    mean.mul_f64(1.0 + fraction * (2.0 * random - 1.0))
}
