//! A response body that wraps the service's body and enforces the call's lease.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use annals_edn::Error;
use axum::body::Body;
use bytes::Bytes;
use http::HeaderMap;
use http_body::{Frame, SizeHint};
use tokio::time::Sleep;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::lease::{Lease, deadline_exceeded};
use super::stalled_streams::{State, Stream, StreamMonitor};
use crate::server::health::CallGuard;

type Polled = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// A body with a lease. Holds the call's guard, so that a call counts as running until it is sent or dropped.
pub(super) struct CallBody {
    source: Source,
    lease: Lease,
    sleep: Option<Pin<Box<Option<Sleep>>>>,
    monitor: Option<Arc<StreamMonitor>>,
    _guard: Option<CallGuards>,
}

/// Makes a drain of the server and the end of an old connection wait for a call.
pub(super) struct CallGuards {
    pub(super) _server: CallGuard,
    pub(super) _connection: Option<TaskTrackerToken>,
}

enum Source {
    /// Not yet more than one frame: most calls end here.
    Short {
        body: Body,
        frames: u8,
    },
    /// A stream that the connection monitors.
    Watched(Arc<Stream>),
    Ended,
}

impl CallBody {
    pub(super) fn new(
        body: Body,
        lease: Lease,
        monitor: Option<Arc<StreamMonitor>>,
        guard: Option<CallGuards>,
    ) -> Self {
        Self { source: Source::Short { body, frames: 0 }, lease, sleep: None, monitor, _guard: guard }
    }

    /// The body of a response that the middleware has made itself.
    pub(super) fn without_lease(body: Body) -> Self {
        Self::new(body, Lease::default(), None, None)
    }

    /// Registers the body with the connection's monitor once it turns out to be a stream: it waits, or has more data,
    /// which flow control may block. A unary gRPC response has one frame of data before its trailers.
    fn monitor_if_stream(&mut self, polled: &Polled) {
        let is_data = matches!(polled, Poll::Ready(Some(Ok(frame))) if frame.is_data());
        let is_http = self.lease.rights.http().is_some();
        let is_stream = |body: &Body, frames: u8| {
            let has_more = || if is_http { !http_body::Body::is_end_stream(body) } else { frames > 1 };
            polled.is_pending() || (is_data && has_more())
        };
        match (&mut self.source, &self.monitor) {
            (Source::Short { body, frames }, Some(monitor)) if is_stream(body, *frames) => {
                let stream = monitor.add(std::mem::take(body), self.lease.clone());
                stream.note(&mut stream.state(), is_data);
                self.source = Source::Watched(stream);
            }
            _ => {}
        }
    }

    /// The last frame of a body that we end. Plain HTTP clients do not see trailers, so their transfer is aborted.
    fn end(&mut self, reason: Error) -> Polled {
        self.source = Source::Ended;
        if self.lease.rights.http().is_some() {
            return Poll::Ready(Some(Err(axum::Error::new(reason))));
        }
        let mut trailers = HeaderMap::new();
        match annals_wire::to_status(&reason).add_header(&mut trailers) {
            Ok(()) => Poll::Ready(Some(Ok(Frame::trailers(trailers)))),
            Err(status) => Poll::Ready(Some(Err(axum::Error::new(status)))),
        }
    }

    /// The next frame, or the last one if the lease has ended.
    fn poll_in_time(&mut self, cx: &mut Context<'_>) -> Polled {
        let polled = match self.poll_source(cx) {
            Ok(polled) => polled,
            Err(reason) => return self.end(reason),
        };
        if matches!(polled, Poll::Ready(Some(Err(_)))) {
            // The abort waits for the client to read, and the producer should not.
            self.source = Source::Ended;
        }
        self.monitor_if_stream(&polled);
        if polled.is_ready() {
            return polled;
        }
        // The timer is made at the first wait: most calls never need one.
        let sleep = self.sleep.get_or_insert_with(|| Box::pin(None));
        match self.lease.poll_end(sleep.as_mut(), cx) {
            Poll::Ready(reason) => self.end(reason),
            Poll::Pending => Poll::Pending,
        }
    }

    fn poll_source(&mut self, cx: &mut Context<'_>) -> Result<Polled, Error> {
        match &mut self.source {
            Source::Ended => Ok(Poll::Ready(None)),
            Source::Short { body, frames } => {
                *frames = frames.saturating_add(1);
                self.lease.poll(|| http_body::Body::poll_frame(Pin::new(body), cx))
            }
            Source::Watched(_) if self.lease.is_late() => Err(deadline_exceeded()),
            Source::Watched(stream) => {
                let mut guard = stream.state();
                let state: &mut State = &mut guard;
                let Some(body) = &mut state.body else {
                    return Err(state.reason.take().unwrap_or_else(deadline_exceeded));
                };
                let polled = self.lease.poll(|| http_body::Body::poll_frame(Pin::new(body), cx))?;
                stream.note(state, polled.is_ready());
                Ok(polled)
            }
        }
    }
}

impl http_body::Body for CallBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        self.poll_in_time(cx)
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Short { body, .. } => body.is_end_stream(),
            Source::Watched(_) => false,
            Source::Ended => true,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Short { body, .. } => body.size_hint(),
            Source::Watched(_) => SizeHint::default(),
            Source::Ended => SizeHint::with_exact(0),
        }
    }
}
