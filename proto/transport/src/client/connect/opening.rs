//! Preserves the server's TLS alert when it rejects the client certificate.
//!
//! In TLS 1.3, the server verifies the certificate after the client has finished its handshake and started HTTP/2. The
//! alert could be lost: a write may fail before the alert is read, or the connection may close before its first call is
//! attached. So until the server sends its first byte, only reads report errors, and after a short delay, so that the
//! call receives them.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::{Address, named};

/// The delay before a rejection is reported. The call that opened the connection follows within microseconds.
const REPORT_DELAY: Duration = Duration::from_millis(100);

/// A stream that defers errors until the server has sent data.
pub(super) struct Opening<S> {
    stream: S,
    address: Arc<Address>,
    /// Whether the server has sent data. From then on, all results pass through unchanged.
    established: bool,
    refusal: Option<(io::Error, Pin<Box<Sleep>>)>,
}

impl<S> Opening<S> {
    pub fn new(stream: S, address: Arc<Address>) -> Self {
        Self { stream, address, established: false, refusal: None }
    }

    /// Reports a failed write as successful until the server has sent data.
    fn written<T>(&self, outcome: Poll<io::Result<T>>, as_if: T) -> Poll<io::Result<T>> {
        match outcome {
            Poll::Ready(Err(_)) if !self.established => Poll::Ready(Ok(as_if)),
            outcome => outcome,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Opening<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if let Some((error, delay)) = &mut this.refusal {
            ready!(delay.as_mut().poll(cx));
            return Poll::Ready(Err(std::mem::replace(error, io::ErrorKind::NotConnected.into())));
        }
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut this.stream).poll_read(cx, buffer));
        this.established |= buffer.filled().len() > before;
        if this.established {
            return Poll::Ready(read);
        }
        let error = match read {
            Err(error) => named(&this.address, error.kind(), error),
            Ok(()) => named(&this.address, io::ErrorKind::UnexpectedEof, "the server closed the connection"),
        };
        this.refusal = Some((error, Box::pin(sleep(REPORT_DELAY))));
        self.poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Opening<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.written(outcome, bytes.len())
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.written(outcome, parts.iter().map(|part| part.len()).sum())
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.stream).poll_flush(cx);
        self.written(outcome, ())
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
