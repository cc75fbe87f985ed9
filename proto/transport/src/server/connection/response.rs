//! The response side of a call: charges its data to the connection until it is sent, and detects reset loops.
//!
//! The HTTP/2 library limits only the streams that are reset before the server sees them. A client that waits a moment
//! could start work without limit, because a stream that is reset no longer counts as concurrent.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use annals_wire::error::asks_to_reconnect;
use bytes::{Buf, Bytes};
use http::{HeaderMap, Response};
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;

use super::request::Call;
use crate::server::cutoffs::Reason;
use crate::server::middleware::body::CallBody;
use crate::server::middleware::trace::TracedBody;
use crate::server::registry::Usage;

/// A call that is abandoned this soon, before any response data, counts as an immediate reset.
const IMMEDIATE_RESET: Duration = Duration::from_millis(100);

/// The progress of a response, from the request headers until its body is dropped.
pub(super) struct Progress {
    call: Arc<Call>,
    begun: Instant,
    max_resets: usize,
    has_responded: bool,
    /// Whether the call is included in [`Usage::working`].
    is_working: bool,
}

pin_project! {
    /// The response future of the middleware. Its body takes over the progress.
    pub(super) struct Responding<F> {
        #[pin]
        inner: F,
        progress: Option<Progress>,
    }
}

/// A response body whose data is charged.
pub(super) struct ResponseBody {
    body: TracedBody<CallBody>,
    progress: Progress,
}

/// Response data. HTTP drops it once it is written, which can be long after the call has ended.
pub(super) struct Unsent {
    data: Bytes,
    usage: Arc<Usage>,
    charged: usize,
}

impl Progress {
    /// Tracks `call`. Its connection is closed when immediate resets outnumber other calls by `max_resets`.
    pub(super) fn begin(call: Arc<Call>, max_resets: usize) -> Self {
        let begun = Instant::now();
        call.usage.touch(begun);
        let mut progress = Self { call, begun, max_resets, has_responded: false, is_working: false };
        progress.set_working(true);
        progress
    }

    /// Follows the call through `inner` and the body that it returns.
    pub(super) fn track<F>(self, inner: F) -> Responding<F> {
        Responding { inner, progress: Some(self) }
    }

    fn set_working(&mut self, is_working: bool) {
        match (std::mem::replace(&mut self.is_working, is_working), is_working) {
            (false, true) => _ = self.call.usage.working.fetch_add(1, Relaxed),
            (true, false) => _ = self.call.usage.working.fetch_sub(1, Relaxed),
            _ => {}
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.set_working(false);
        let usage = &self.call.usage;
        if self.has_responded || usage.is_node || self.begun.elapsed() >= IMMEDIATE_RESET {
            let _ = usage.resets.fetch_update(Relaxed, Relaxed, |resets| resets.checked_sub(1));
        } else if usage.resets.fetch_add(1, Relaxed) >= self.max_resets {
            usage.close(Reason::StreamResets);
        }
    }
}

impl<F> Future for Responding<F>
where
    F: Future<Output = Result<Response<TracedBody<CallBody>>, Infallible>>,
{
    type Output = Result<Response<ResponseBody>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let Ok(response) = ready!(this.inner.poll(cx));
        let mut progress = this.progress.take().expect("a future is not polled after it is ready");
        progress.call.may_pause.store(true, Relaxed);
        progress.has_responded = response.body().is_end_stream();
        if progress.has_responded && is_reconnect(response.headers()) {
            progress.call.usage.reconnect.notify_one();
        }
        Poll::Ready(Ok(response.map(|body| ResponseBody { body, progress })))
    }
}

/// Whether the headers contain an error that asks the client to reconnect. Only UNAVAILABLE is decoded.
fn is_reconnect(headers: &HeaderMap) -> bool {
    headers.get("grpc-status").is_some_and(|status| status == "14")
        && tonic::Status::from_header_map(headers)
            .is_some_and(|status| asks_to_reconnect(&annals_wire::from_status(&status)))
}

impl Body for ResponseBody {
    type Data = Unsent;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Unsent>, axum::Error>>> {
        let Self { body, progress } = &mut *self;
        let polled = Pin::new(body).poll_frame(cx);
        // After a frame, the body is not polled again until the client has made room for it.
        progress.set_working(polled.is_pending());
        progress.has_responded |= polled.is_ready();
        polled.map_ok(|frame| frame.map_data(|data| Unsent::new(data, &progress.call.usage)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Unsent {
    fn new(data: Bytes, usage: &Arc<Usage>) -> Self {
        let charged = usage.cost(data.len());
        usage.charge(charged);
        Self { data, usage: usage.clone(), charged }
    }
}

impl Buf for Unsent {
    fn remaining(&self) -> usize {
        self.data.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.data
    }

    fn advance(&mut self, count: usize) {
        self.usage.has_sent.store(true, Relaxed);
        self.data.advance(count);
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.usage.release(self.charged);
    }
}
