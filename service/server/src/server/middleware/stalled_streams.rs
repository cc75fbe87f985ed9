//! Terminates response streams whose client has stopped reading.
//!
//! HTTP/2 polls a body only while the client's window has space, so a stalled body cannot terminate itself. The
//! connection monitors its streams instead. When the lease of a stream ends, or its client reads nothing for
//! [`crate::Limits::stream_stall_timeout`], its producer is dropped immediately. If the client resumes reading, it
//! finds the reason in the trailers of a gRPC stream, and any other stream is aborted.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use annals_edn::{Code, Error};
use axum::body::Body;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::lease::Lease;
use crate::auth::permit::CHECK_INTERVAL;
use crate::server::cutoffs::{Cutoffs, Reason};

/// The streams of one connection. In the extensions of its requests as `Arc<StreamMonitor>`.
pub(crate) struct StreamMonitor {
    stall_timeout: Duration,
    cutoffs: Arc<Cutoffs>,
    streams: Mutex<Vec<Weak<Stream>>>,
    first: Notify,
    /// Has a token for each running call with a maximum timeout. An old connection closes it, and waits for them.
    pub(crate) bounded_calls: TaskTracker,
}

/// One watched body.
pub(crate) struct Stream {
    /// True while the client is the one to act: the last frame was handed over and no more was asked for.
    handed_over: AtomicBool,
    state: Mutex<State>,
}

pub(crate) struct State {
    /// `None` once it has ended.
    pub(crate) body: Option<Body>,
    /// Why we ended it.
    pub(crate) reason: Option<Error>,
    last_frame: Instant,
    lease: Lease,
}

impl StreamMonitor {
    pub(crate) fn new(stall_timeout: Duration, cutoffs: Arc<Cutoffs>) -> Self {
        Self {
            stall_timeout,
            cutoffs,
            streams: Mutex::default(),
            first: Notify::new(),
            bounded_calls: TaskTracker::new(),
        }
    }

    /// Starts monitoring a body.
    pub(super) fn add(&self, body: Body, lease: Lease) -> Arc<Stream> {
        let state = State { body: Some(body), reason: None, last_frame: Instant::now(), lease };
        let handed_over = AtomicBool::new(false);
        let stream = Arc::new(Stream { handed_over, state: Mutex::new(state) });
        lock(&self.streams).push(Arc::downgrade(&stream));
        self.first.notify_one();
        stream
    }

    /// Monitors the streams forever. Run it concurrently with the connection.
    pub(crate) async fn run(&self) {
        loop {
            if lock(&self.streams).is_empty() {
                self.first.notified().await;
            }
            tokio::time::sleep((self.stall_timeout / 4).min(CHECK_INTERVAL)).await;
            self.check(Instant::now());
        }
    }

    /// Terminates expired and stalled streams. Linear in the number of streams on the connection.
    fn check(&self, now: Instant) {
        let streams: Vec<Arc<Stream>> = {
            let mut streams = lock(&self.streams);
            streams.retain(|stream| stream.strong_count() > 0);
            streams.iter().filter_map(Weak::upgrade).collect()
        };
        for stream in streams {
            stream.check(now, self.stall_timeout, &self.cutoffs);
        }
    }
}

impl Stream {
    /// The body, or why there is none.
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Notes whether a poll gave a frame away.
    pub(crate) fn note(&self, state: &mut State, frame: bool) {
        self.handed_over.store(frame, Ordering::Relaxed);
        if frame {
            state.last_frame = Instant::now();
        }
    }

    fn check(&self, now: Instant, stall_timeout: Duration, cutoffs: &Cutoffs) {
        let mut state = self.state();
        if state.body.is_none() {
            return;
        }
        let is_handed_over = self.handed_over.load(Ordering::Relaxed);
        let stalled = is_handed_over && now.saturating_duration_since(state.last_frame) >= stall_timeout;
        state.reason = Some(match state.lease.check() {
            // A body that waits is polled again, and may then end normally.
            Err(reason) if reason.code() == Code::Draining && !is_handed_over => return,
            Err(reason) => reason,
            Ok(()) if stalled => {
                cutoffs.count(Reason::StreamStalled);
                stream_stalled(stall_timeout)
            }
            Ok(()) => return,
        });
        let body = state.body.take();
        drop(state);
        drop(body);
    }
}

fn stream_stalled(timeout: Duration) -> Error {
    Error::new(
        Code::StreamStalled,
        format!("nothing was read from the stream for {} s", timeout.as_secs_f32()),
    )
    .hint("read the stream faster, or resume from the last resume token")
}

/// Nothing panics while these are held; a poisoned lock is as good as any.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
