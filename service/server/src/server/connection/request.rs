//! The request side of a call: charges its messages to the connection, and ends it if they stop arriving. The
//! body of a request that is not a gRPC call is one message.
//!
//! Many HTTP clients send their whole request before they read the response. If the server closed the connection on an
//! unread body, they would get a reset instead of its 401 or 413. The rest of such a body is therefore discarded.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_wire::error::RETRY_AFTER_MS;
use axum::BoxError;
use bytes::Bytes;
use http::header::EXPECT;
use http::{Request, StatusCode, Version};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::runtime::Handle;
use tokio::time::{Sleep, sleep, timeout};

use crate::front_end::with_status;
use crate::server::cutoffs::Reason;
use crate::server::middleware::routing::is_grpc;
use crate::server::registry::Usage;

/// The charge for a call itself: its task, headers and codec buffers.
const CALL_BYTES: usize = 8 << 10;
/// A message up to this size is never rejected for lack of buffer space.
const SMALL_MESSAGE_BYTES: usize = 64 << 10;
/// The retry delay for a message that is rejected for lack of buffer space.
const RETRY_DELAY_MS: u64 = 200;
/// The size of the prefix of a gRPC message: a compression flag and a 32-bit length.
const PREFIX_BYTES: usize = 5;
/// The only method whose client may pause between messages before the response has begun.
const UPLOAD_PATH: &str = "/annals.v1.SegmentService/Keep";
/// How much of an unread body is discarded. That also ends after a pause of [`DISCARD_PAUSE`], or the stall timeout.
const DISCARD_BYTES: u64 = 64 << 20;
const DISCARD_PAUSE: Duration = Duration::from_secs(5);

/// The state that the request and the response of one call share. It is charged until both have ended.
pub(super) struct Call {
    pub(super) usage: Arc<Usage>,
    /// The charge for the largest request message. The decoder keeps a buffer of that size.
    message_bytes: AtomicUsize,
    /// Whether the client may pause between messages: the call is an upload, or its response has begun.
    pub(super) may_pause: AtomicBool,
    pub(super) is_grpc: bool,
    pub(super) is_http1: bool,
    /// Whether the client may wait for `100 Continue` before it sends the body.
    expects_continue: bool,
    /// Set if the rest of the body may not be read, so that HTTP/1 would not find the start of the next request.
    pub(super) must_close: AtomicBool,
}

/// A request body that is charged and has a timeout.
pub(super) struct RequestBody {
    /// Taken when it has ended.
    body: Option<Incoming>,
    call: Arc<Call>,
    framing: Framing,
    /// The bytes read so far, unless this is a gRPC call.
    read: usize,
    timeout: Duration,
    /// Runs while the service waits for data.
    waiting: Option<Pin<Box<Sleep>>>,
}

/// The position in a sequence of gRPC messages.
#[derive(Default)]
struct Framing {
    /// How many bytes of the current prefix have been read.
    prefix_read: usize,
    /// The length in the prefix, as far as it has been read.
    length: u32,
    /// The bytes that are missing from the current message.
    missing: usize,
}

impl Call {
    pub(super) fn begin<B>(usage: Arc<Usage>, request: &Request<B>) -> Arc<Self> {
        let (is_grpc, mut call) = (is_grpc(request), Self::grpc(usage));
        call.may_pause = AtomicBool::new(request.uri().path() == UPLOAD_PATH);
        call.is_grpc = is_grpc;
        call.is_http1 = request.version() < Version::HTTP_2;
        call.expects_continue = !is_grpc && request.headers().contains_key(EXPECT);
        Arc::new(call)
    }

    /// Begins a gRPC call whose request has arrived.
    pub(super) fn grpc(usage: Arc<Usage>) -> Self {
        usage.charge(CALL_BYTES);
        Self {
            usage,
            message_bytes: AtomicUsize::new(0),
            may_pause: AtomicBool::new(false),
            is_grpc: true,
            is_http1: false,
            expects_continue: false,
            must_close: AtomicBool::new(false),
        }
    }

    /// Charges a message as soon as its length is known, which is when the decoder allocates it.
    pub(super) fn reserve(&self, length: usize) -> Result<(), Error> {
        let more = self.usage.cost(length).saturating_sub(self.message_bytes.load(Relaxed));
        if more == 0 {
            return Ok(());
        }
        if length > SMALL_MESSAGE_BYTES && !self.usage.has_room(more) {
            self.usage.count(Reason::BufferLimit);
            return Err(Error::new(
                Code::Overloaded,
                format!("no buffer space for a message of {length} bytes"),
            )
            .hint("retry after a delay, or send fewer large requests at a time")
            .with(RETRY_AFTER_MS, RETRY_DELAY_MS));
        }
        self.message_bytes.fetch_add(more, Relaxed);
        self.usage.charge(more);
        Ok(())
    }

    /// Counts a call whose client has sent none of the expected data for the whole `timeout`, and returns its error.
    fn stalled(&self, timeout: Duration) -> Error {
        self.usage.count(Reason::RequestStalled);
        self.must_close.store(true, Relaxed);
        let message = format!("the request is incomplete, and no data arrived for {timeout:?}");
        let error = Error::new(Code::DeadlineExceeded, message);
        match self.is_grpc {
            true => error.hint("send the whole message, and end the request stream of a unary call"),
            false => with_status(error.hint("send the whole body"), StatusCode::REQUEST_TIMEOUT),
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.usage.release(CALL_BYTES + *self.message_bytes.get_mut());
    }
}

impl RequestBody {
    pub(super) fn new(body: Incoming, call: Arc<Call>, timeout: Duration) -> Self {
        Self { body: Some(body), call, framing: Framing::default(), read: 0, timeout, waiting: None }
    }

    fn poll_charged(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, BoxError>> {
        let call = &self.call;
        let failure = |error: Error| match call.is_grpc {
            true => BoxError::from(annals_wire::to_status(&error)),
            false => BoxError::from(error),
        };
        let Some(body) = &mut self.body else { return Poll::Ready(Ok(None)) };
        if !call.is_grpc {
            let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
            call.reserve(self.read.saturating_add(announced)).map_err(failure)?;
        }
        let Poll::Ready(frame) = Pin::new(body).poll_frame(cx) else {
            let may_pause =
                call.is_grpc && self.framing.is_between_messages() && call.may_pause.load(Relaxed);
            if may_pause || call.usage.is_node {
                return Poll::Pending;
            }
            ready!(self.waiting.get_or_insert_with(|| Box::pin(sleep(self.timeout))).as_mut().poll(cx));
            return Poll::Ready(Err(failure(call.stalled(self.timeout))));
        };
        self.waiting = None;
        let Some(frame) = frame.transpose()? else {
            self.body = None;
            return Poll::Ready(Ok(None));
        };
        match frame.data_ref() {
            Some(data) if call.is_grpc => call.reserve(self.framing.advance(data)).map_err(failure)?,
            Some(data) => self.read += data.len(),
            None => {}
        }
        Poll::Ready(Ok(Some(frame)))
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        self.poll_charged(cx).map(Result::transpose)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), Incoming::size_hint)
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let Some(body) = self.body.take().filter(|body| !self.call.is_grpc && !body.is_end_stream()) else {
            return;
        };
        let fits = body.size_hint().exact().is_some_and(|rest| rest <= DISCARD_BYTES);
        self.call.must_close.fetch_or(!fits || self.call.expects_continue, Relaxed);
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(timeout(self.timeout, discard(body)));
        }
    }
}

/// Reads and discards the rest of an unused body. The response is sent in the meantime.
async fn discard(mut body: Incoming) {
    let mut bytes = 0;
    while bytes <= DISCARD_BYTES
        && let Ok(Some(Ok(frame))) = timeout(DISCARD_PAUSE, body.frame()).await
    {
        bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
    }
}

impl Framing {
    /// Moves past `data`. Returns the length of the largest message whose prefix ends in it, or 0.
    fn advance(&mut self, mut data: &[u8]) -> usize {
        let mut largest = 0;
        loop {
            let skipped = self.missing.min(data.len());
            self.missing -= skipped;
            let Some((byte, rest)) = data[skipped..].split_first() else { return largest };
            data = rest;
            // The last four bytes shift out the flag and the previous length.
            self.length = self.length << 8 | u32::from(*byte);
            self.prefix_read = (self.prefix_read + 1) % PREFIX_BYTES;
            if self.prefix_read == 0 {
                self.missing = self.length as usize;
                largest = largest.max(self.missing);
            }
        }
    }

    fn is_between_messages(&self) -> bool {
        self.prefix_read == 0 && self.missing == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_found_wherever_the_data_is_split() {
        let message = |length: u32| [&[1], &length.to_be_bytes()[..], &vec![0xff; length as usize]].concat();
        let data = [message(3), message(0), message(300)].concat();
        for at in 0..=data.len() {
            let mut framing = Framing::default();
            let first = framing.advance(&data[..at]);
            assert_eq!(framing.is_between_messages(), [0, 8, 13, 318].contains(&at), "{at}");
            assert_eq!(first.max(framing.advance(&data[at..])), 300, "{at}");
            assert!(framing.is_between_messages());
        }
    }
}
