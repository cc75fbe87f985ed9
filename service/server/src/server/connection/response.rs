//! The response side of a call: charges its data to the connection until it is sent, and detects reset loops.
//!
//! The HTTP/2 library limits only the streams that are reset before the server sees them. A client that waits a moment
//! could start work without limit, because a stream that is reset no longer counts as concurrent.
//!
//! When a body fails, the library discards what it has not sent. The error is therefore held back until the earlier
//! data is written, so that an HTTP client gets the status, and any description of the failure in the body.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use annals_wire::error::asks_to_reconnect;
use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use http::header::CONNECTION;
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tokio::sync::oneshot;
use tokio::task::yield_now;
use tonic::Status;

use super::renewal::record_call;
use super::request::Call;
use crate::server::cutoffs::Reason;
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
    /// Whether it is a health check, which does not make a connection busy.
    pub(super) is_probe: bool,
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
    body: TracedBody,
    progress: Progress,
    /// Ends when the last data has been written. Only for HTTP/2 requests that are not gRPC calls.
    written: Option<oneshot::Receiver<Infallible>>,
    /// The error of the body, once it is due.
    abort: Option<BoxFuture<'static, axum::Error>>,
}

/// Response data. HTTP drops it once it is written, which can be long after the call has ended.
pub(super) struct Unsent {
    data: Bytes,
    usage: Arc<Usage>,
    charged: usize,
    _written: Option<oneshot::Sender<Infallible>>,
}

impl Progress {
    /// Tracks `call`. Its connection is closed when immediate resets outnumber other calls by `max_resets`.
    pub(super) fn begin(call: Arc<Call>, max_resets: usize) -> Self {
        let begun = Instant::now();
        call.usage.touch(begun);
        let mut progress =
            Self { call, begun, max_resets, has_responded: false, is_working: false, is_probe: false };
        progress.set_working(true);
        progress
    }

    /// Follows the call through `inner` and the body that it returns.
    pub(super) fn track<F>(self, inner: F) -> Responding<F> {
        Responding { inner, progress: Some(self) }
    }

    /// Ends a call that has no response body, with `error` if it has failed.
    pub(super) fn finish(mut self, error: Option<&Status>) {
        self.has_responded = true;
        if error.is_some_and(|status| asks_to_reconnect(&annals_wire::from_status(status))) {
            self.call.usage.reconnect.notify_one();
        }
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
        if !self.is_probe {
            record_call(usage, || self.begun.elapsed());
        }
        if self.has_responded || usage.is_node || self.begun.elapsed() >= IMMEDIATE_RESET {
            let _ = usage.resets.try_update(Relaxed, Relaxed, |resets| resets.checked_sub(1));
        } else if usage.resets.fetch_add(1, Relaxed) >= self.max_resets {
            usage.close(Reason::StreamResets);
        }
    }
}

impl<F> Future for Responding<F>
where
    F: Future<Output = Result<Response<TracedBody>, Infallible>>,
{
    type Output = Result<Response<ResponseBody>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let Ok(mut response) = ready!(this.inner.poll(cx));
        let mut progress = this.progress.take().expect("a future is not polled after it is ready");
        progress.call.may_pause.store(true, Relaxed);
        progress.has_responded = response.body().is_end_stream();
        let is_upgrade = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let (call, headers) = (&progress.call, response.headers_mut());
        // In HTTP/2, the equivalent of `connection: close` is a GOAWAY.
        let reconnects = match (call.is_grpc, call.is_http1) {
            (true, _) => progress.has_responded && is_reconnect(headers),
            (false, is_http1) => !is_http1 && headers.remove(CONNECTION).is_some(),
        };
        if reconnects {
            call.usage.reconnect.notify_one();
        }
        if call.is_http1
            && (call.must_close.load(Relaxed) || (call.usage.is_closing.load(Relaxed) && !is_upgrade))
        {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Poll::Ready(Ok(response.map(|body| ResponseBody { body, progress, written: None, abort: None })))
    }
}

/// Whether the headers contain an error that asks the client to reconnect. Only UNAVAILABLE is decoded.
fn is_reconnect(headers: &HeaderMap) -> bool {
    headers.get("grpc-status").is_some_and(|status| status == "14")
        && Status::from_header_map(headers)
            .is_some_and(|status| asks_to_reconnect(&annals_wire::from_status(&status)))
}

impl ResponseBody {
    fn unsent(&mut self, data: Bytes) -> Unsent {
        let Call { usage, is_grpc, is_http1, .. } = &*self.progress.call;
        let charged = usage.cost(data.len());
        usage.charge(charged);
        let (sender, receiver) = (!is_grpc && !is_http1).then(oneshot::channel).unzip();
        self.written = receiver;
        Unsent { data, usage: usage.clone(), charged, _written: sender }
    }

    /// Returns `error` once the response so far has been written.
    fn after_flush(&mut self, error: axum::Error) -> BoxFuture<'static, axum::Error> {
        let (call, written) = (self.progress.call.clone(), self.written.take());
        Box::pin(async move {
            let flushed = call.usage.flushed.notified();
            // Yield, so that the connection task writes the headers and flushes.
            yield_now().await;
            if call.is_http1 {
                flushed.await;
            } else if let Some(written) = written {
                let _ = written.await;
            }
            error
        })
    }
}

impl Body for ResponseBody {
    type Data = Unsent;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Unsent>, axum::Error>>> {
        let this = &mut *self;
        loop {
            if let Some(abort) = &mut this.abort {
                let error = ready!(abort.as_mut().poll(cx));
                this.abort = None;
                return Poll::Ready(Some(Err(error)));
            }
            let polled = Pin::new(&mut this.body).poll_frame(cx);
            // After a frame, the body is not polled again until the client has made room for it.
            this.progress.set_working(polled.is_pending());
            this.progress.has_responded |= polled.is_ready();
            match ready!(polled) {
                Some(Ok(frame)) => {
                    if frame.trailers_ref().is_some_and(is_reconnect) {
                        this.progress.call.usage.reconnect.notify_one();
                    }
                    return Poll::Ready(Some(Ok(frame.map_data(|data| this.unsent(data)))));
                }
                Some(Err(error)) => this.abort = Some(this.after_flush(error)),
                None => return Poll::Ready(None),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.abort.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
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
