//! The request side of a call: charges its messages to the connection, and ends it if they stop arriving.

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
use http::Request;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tokio::time::{Sleep, sleep};

use crate::server::cutoffs::Reason;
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

/// The state that the request and the response of one call share. It is charged until both have ended.
pub(super) struct Call {
    pub(super) usage: Arc<Usage>,
    /// The charge for the largest request message. The decoder keeps a buffer of that size.
    message_bytes: AtomicUsize,
    /// Whether the client may pause between messages: the call is an upload, or its response has begun.
    pub(super) may_pause: AtomicBool,
}

/// A request body that is charged and has a timeout.
pub(super) struct RequestBody {
    body: Incoming,
    call: Arc<Call>,
    framing: Framing,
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
        usage.charge(CALL_BYTES);
        let may_pause = AtomicBool::new(request.uri().path() == UPLOAD_PATH);
        Arc::new(Self { usage, message_bytes: AtomicUsize::new(0), may_pause })
    }

    /// Charges a message as soon as its length is known, which is when the decoder allocates it.
    fn reserve(&self, length: usize) -> Result<(), Error> {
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
}

impl Drop for Call {
    fn drop(&mut self) {
        self.usage.release(CALL_BYTES + *self.message_bytes.get_mut());
    }
}

impl RequestBody {
    pub(super) fn new(body: Incoming, call: Arc<Call>, timeout: Duration) -> Self {
        Self { body, call, framing: Framing::default(), timeout, waiting: None }
    }

    /// Ready when the client has owed data for the whole timeout.
    fn poll_stalled(&mut self, cx: &mut Context<'_>) -> Poll<Error> {
        let may_pause = self.framing.is_between_messages() && self.call.may_pause.load(Relaxed);
        if may_pause || self.call.usage.is_node {
            return Poll::Pending;
        }
        ready!(self.waiting.get_or_insert_with(|| Box::pin(sleep(self.timeout))).as_mut().poll(cx));
        self.call.usage.count(Reason::RequestStalled);
        let message = format!("the request is incomplete, and no data arrived for {:?}", self.timeout);
        let hint = "send the whole message, and end the request stream of a unary call";
        Poll::Ready(Error::new(Code::DeadlineExceeded, message).hint(hint))
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        let status = |error: Error| BoxError::from(annals_wire::to_status(&error));
        let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx) else {
            return this.poll_stalled(cx).map(|error| Some(Err(status(error))));
        };
        this.waiting = None;
        Poll::Ready(frame.map(|frame| {
            let frame = frame?;
            if let Some(data) = frame.data_ref() {
                this.call.reserve(this.framing.advance(data)).map_err(status)?;
            }
            Ok(frame)
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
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
