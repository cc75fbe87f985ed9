//! The attempts at one request.
//!
//! A request that fails for a transient reason is retried with exponential backoff until [`Timeouts::deadline`]. One
//! that stalls is *resent* on a new connection. The original stays open, and the first response counts, so a service
//! that is only slow responds as soon as it would have.

use std::future::pending;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::task::futures::TaskLocalFuture;
use tokio::time::{sleep, timeout};

use super::Response;
use super::failure::{Cause, Failure};
use crate::traffic::{self, Request, Wait};

const FIRST_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// The deadline once credentials have expired: enough for a renewal that is in progress, and no long wait otherwise.
const RENEWAL_DEADLINE: Duration = Duration::from_secs(2);
/// How often the progress of a slow request is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

tokio::task_local! {
    /// Belongs to the attempt that is being polled.
    static STATUS: Arc<AttemptStatus>;
}

/// The time limits of one request.
#[derive(Clone, Copy)]
pub(crate) struct Timeouts {
    /// For all attempts together. It does not interrupt an attempt that makes progress.
    pub(crate) deadline: Duration,
    /// The time without progress after which a request is resent. It doubles with each resend.
    pub(crate) stall: Duration,
}

/// The attempts at one request.
pub(crate) struct Retry {
    request: Request,
    timeouts: Timeouts,
    /// The start of the deadline: that of the request, or when an attempt last got further than all before it.
    started: Instant,
    furthest: usize,
    /// How long the link may need to send the body now. An upload shows no progress before its response.
    upload_time: Box<dyn Fn() -> Duration + Send + Sync>,
    backoff: Duration,
    /// Reported if the deadline interrupts the next attempt.
    last: Option<Failure>,
}

/// A request in flight.
struct Attempt<F> {
    response: Pin<Box<TaskLocalFuture<Arc<AttemptStatus>, F>>>,
    status: Arc<AttemptStatus>,
    sent: Instant,
}

struct AttemptStatus {
    is_resent: bool,
    /// When a part of the response last arrived, and how much has arrived.
    progress: Mutex<Option<(Instant, usize)>>,
}

/// Reports that the current attempt has received this many bytes or items in total.
pub(crate) fn report_progress(amount: usize) {
    STATUS.with(|status| {
        *status.progress.lock().unwrap_or_else(PoisonError::into_inner) = Some((Instant::now(), amount));
    });
}

/// Whether the current attempt needs a new connection: idle ones may have been dropped with the one that has stalled.
pub(crate) fn is_resent() -> bool {
    STATUS.try_with(|status| status.is_resent).unwrap_or_default()
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts { deadline: Duration::from_secs(30), stall: Duration::from_millis(1_500) }
    }
}

impl Retry {
    pub(crate) fn new(request: Request, timeouts: Timeouts) -> Retry {
        let (started, upload_time) = (Instant::now(), Box::new(|| Duration::ZERO));
        Retry { request, timeouts, started, furthest: 0, upload_time, backoff: FIRST_BACKOFF, last: None }
    }

    /// An upload, which has not stalled while it is within its current `upload_time`.
    pub(crate) fn upload(
        timeouts: Timeouts,
        upload_time: impl Fn() -> Duration + Send + Sync + 'static,
    ) -> Retry {
        Retry { upload_time: Box::new(upload_time), ..Retry::new(Request::Put, timeouts) }
    }

    /// Repeats `attempt` until it succeeds, fails permanently or reaches the deadline. Two attempts may run at once.
    pub(crate) async fn run<T, F>(mut self, mut attempt: impl FnMut() -> F) -> Response<T>
    where
        F: Future<Output = Response<T>>,
    {
        loop {
            let waiting = Wait::Bucket.begin();
            let response = self.first_response(&mut attempt).await;
            drop(waiting);
            match response {
                Some(Ok(value)) => {
                    traffic::requested(self.request, true);
                    return Ok(value);
                }
                Some(Err(failure)) => self.back_off(Some(failure)).await?,
                None => self.back_off(None).await?,
            }
        }
    }

    /// Sends the request, and resends it whenever it has stalled. Returns `None` at the deadline.
    async fn first_response<T, F>(&mut self, attempt: &mut impl FnMut() -> F) -> Option<Response<T>>
    where
        F: Future<Output = Response<T>>,
    {
        let (mut original, mut resent) = (Attempt::new(attempt(), false), None);
        let mut stall = self.timeouts.stall;
        let mut pause = stall.min(self.remaining());
        loop {
            let response = timeout(pause, original.or(&mut resent)).await;
            let attempts = || [Some(&original), resent.as_ref()].into_iter().flatten();
            for (at, amount) in attempts().filter_map(Attempt::progress) {
                if amount > self.furthest {
                    (self.started, self.furthest) = (at, amount);
                }
            }
            if let Ok(response) = response {
                return Some(response);
            }
            let progressed = attempts().filter_map(Attempt::progress).map(|(at, _)| at).max();
            let sent = resent.as_ref().unwrap_or(&original).sent;
            let silence = progressed.map_or(sent, |at| at.max(sent)).elapsed();
            if original.progress().is_some_and(|(at, _)| at > sent) {
                // It was only slow, and a second download would compete with it.
                resent = None;
            }
            if self.remaining().is_zero() {
                progressed.filter(|at| at.elapsed() < self.timeouts.deadline)?;
            } else if silence >= stall + (self.upload_time)() {
                traffic::requested(self.request, false);
                traffic::retried();
                (resent, stall) = (Some(Attempt::new(attempt(), true)), stall * 2);
            }
            pause = CHECK_INTERVAL;
        }
    }

    /// The time until the deadline, which leaves room for a resend after the time of an upload.
    fn remaining(&self) -> Duration {
        let deadline = self.timeouts.deadline;
        deadline.max((self.upload_time)() + deadline / 3).saturating_sub(self.started.elapsed())
    }

    /// Waits before the next attempt, or fails if there is none. `None` means that the deadline interrupted the last
    /// one.
    async fn back_off(&mut self, failure: Option<Failure>) -> Response<()> {
        let mut failure = failure.or(self.last.take()).unwrap_or_else(Failure::no_response);
        traffic::requested(self.request, failure.cause == Cause::NotFound);
        if !failure.is_transient() {
            return Err(failure);
        }
        if failure.cause == Cause::Expired {
            self.timeouts.deadline = self.timeouts.deadline.min(RENEWAL_DEADLINE);
        }
        sleep(self.backoff.mul_f64(0.5 + fastrand::f64() / 2.0).min(self.remaining())).await;
        if self.remaining().is_zero() {
            failure.deadline = Some(self.timeouts.deadline);
            return Err(failure);
        }
        traffic::retried();
        (self.backoff, self.last) = (MAX_BACKOFF.min(self.backoff * 2), Some(failure));
        Ok(())
    }
}

impl<T, F: Future<Output = Response<T>>> Attempt<F> {
    fn new(response: F, is_resent: bool) -> Attempt<F> {
        let status = Arc::new(AttemptStatus { is_resent, progress: Mutex::default() });
        Attempt { response: Box::pin(STATUS.scope(status.clone(), response)), status, sent: Instant::now() }
    }

    /// The response to this attempt or to `other`, whichever is first. A transient failure of `other` only ends that,
    /// because a service may throttle it for the very reason that this one is still running.
    async fn or(&mut self, other: &mut Option<Attempt<F>>) -> Response<T> {
        let other = async {
            if let Some(attempt) = other {
                match attempt.response.as_mut().await {
                    Err(failure) if failure.is_transient() => *other = None,
                    response => return response,
                }
            }
            pending().await
        };
        tokio::select! {
            biased;
            response = self.response.as_mut() => response,
            response = other => response,
        }
    }

    fn progress(&self) -> Option<(Instant, usize)> {
        *self.status.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUTS: Timeouts =
        Timeouts { deadline: Duration::from_secs(3), stall: Duration::from_millis(10) };

    #[tokio::test]
    async fn a_throttled_resend_does_not_end_the_original() {
        let throttled = tokio::sync::Notify::new();
        let attempt = || async {
            if is_resent() {
                throttled.notify_waiters();
                return Err(Failure::no_response());
            }
            throttled.notified().await;
            tokio::task::yield_now().await;
            Ok(())
        };
        assert!(Retry::new(Request::Put, TIMEOUTS).run(attempt).await.is_ok());
    }

    #[tokio::test]
    async fn an_upload_that_may_take_until_the_deadline_is_still_resent() {
        let attempt = || async { if is_resent() { Ok(()) } else { pending().await } };
        assert!(Retry::upload(TIMEOUTS, || TIMEOUTS.deadline).run(attempt).await.is_ok());
    }
}
