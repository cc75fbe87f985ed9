//! The first moments of a connection, in which a refusal comes late.
//!
//! In TLS 1.3 a server judges the client's certificate when the client has ended its handshake and speaks HTTP/2 already.
//! Its alert would get lost: a write fails before it is read, or the connection ends while its first call is on the way.
//! So until the server's first byte only reading tells what is wrong, a moment late, when the call is there to hear it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::{Address, named};

/// From a refusal to its telling. A connection is made for a call, which follows within microseconds.
const REPORT_DELAY: Duration = Duration::from_millis(100);

/// A stream that begins so.
pub(super) struct Opening<S> {
    stream: S,
    address: Arc<Address>,
    /// the server has spoken: from then on this only passes on
    established: bool,
    refusal: Option<(io::Error, Pin<Box<Sleep>>)>,
}

impl<S> Opening<S> {
    pub(super) fn new(stream: S, address: Arc<Address>) -> Self {
        Self { stream, address, established: false, refusal: None }
    }

    /// What a write came to: as if it had worked, until the server has spoken.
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
