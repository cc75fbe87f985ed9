//! The byte stream under a WebSocket. It charges a message to the connection while it arrives, which the library does
//! not report.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::task::{Context, Poll, ready};

use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_websockets::Message;

use super::too_large;
use crate::server::connection::request::Call;
use crate::server::registry::Usage;

/// The size of the header of a client's ping or pong.
const CONTROL_HEADER_BYTES: usize = 6;

/// What has passed through a [`Metered`] stream.
pub(super) struct Meter {
    call: Arc<Call>,
    /// The bytes that have been read since the last message.
    pending: AtomicUsize,
    /// The maximum size of a message.
    limit: AtomicUsize,
    /// Whether the last write had to wait, so that a frame may be incomplete.
    is_blocked: AtomicBool,
}

/// An upgraded connection that reports to a [`Meter`].
pub(super) struct Metered {
    io: TokioIo<Upgraded>,
    meter: Arc<Meter>,
}

/// A buffer that is charged to a connection until this is dropped.
pub(super) struct Charge {
    usage: Arc<Usage>,
    bytes: usize,
}

impl Meter {
    pub(super) fn new(call: Arc<Call>) -> Arc<Self> {
        Arc::new(Self { call, pending: 0.into(), limit: 0.into(), is_blocked: false.into() })
    }

    pub(super) fn usage(&self) -> &Arc<Usage> {
        &self.call.usage
    }

    pub(super) fn set_limit(&self, bytes: usize) {
        self.limit.store(bytes, Relaxed);
    }

    pub(super) fn pending_bytes(&self) -> usize {
        self.pending.load(Relaxed)
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked.load(Relaxed)
    }

    /// Notes that the library has returned `message`. A ping or a pong can interrupt the fragments of another message.
    pub(super) fn consumed(&self, message: &Message) {
        let control_bytes = CONTROL_HEADER_BYTES + message.as_payload().len();
        let left = if message.is_binary() { 0 } else { self.pending_bytes().saturating_sub(control_bytes) };
        self.pending.store(left, Relaxed);
    }

    fn written<T>(&self, outcome: Poll<T>) -> Poll<T> {
        self.is_blocked.store(outcome.is_pending(), Relaxed);
        outcome
    }
}

impl Metered {
    pub(super) fn new(io: Upgraded, meter: Arc<Meter>) -> Self {
        Self { io: TokioIo::new(io), meter }
    }

    pub(super) fn into_inner(self) -> TokioIo<Upgraded> {
        self.io
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // The library limits only the payload, to which empty fragments add nothing.
        let limit = self.meter.limit.load(Relaxed);
        if self.meter.pending_bytes() > 2 * limit {
            return Poll::Ready(Err(io::Error::other(too_large(limit))));
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        let read = buffer.filled().len() - before;
        let pending = self.meter.pending.fetch_add(read, Relaxed) + read;
        Poll::Ready(self.meter.call.reserve(pending).map_err(io::Error::other))
    }
}

impl AsyncWrite for Metered {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.io).poll_write(cx, bytes);
        self.meter.written(outcome)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.io).poll_write_vectored(cx, parts);
        self.meter.written(outcome)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

impl Charge {
    pub(super) fn new(usage: &Arc<Usage>, bytes: usize) -> Self {
        let bytes = usage.cost(bytes);
        usage.charge(bytes);
        Self { usage: usage.clone(), bytes }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.usage.release(self.bytes);
    }
}
