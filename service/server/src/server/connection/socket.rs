//! The byte stream under HTTP: it fails when the client stops reading from its socket.
//!
//! A ping cannot detect that, because HTTP/2 waits until its GOAWAY is written before it closes a connection.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use crate::server::cutoffs::Reason;
use crate::server::registry::Usage;

/// TLS or plain text, as one type so that HTTP is compiled once. The TLS state is boxed, because every future that
/// passes it on would otherwise reserve its size again.
pub(super) type Stream = Either<Box<TlsStream<TcpStream>>, TcpStream>;

/// A stream with a write timeout.
pub(super) struct Socket {
    stream: Stream,
    /// Bytes that the handshake has consumed, and that HTTP expects to read.
    replay: &'static [u8],
    usage: Arc<Usage>,
    write_timeout: Duration,
    /// Runs while writes are blocked.
    blocked: Option<Pin<Box<Sleep>>>,
    /// Set by the first HTTP/1.0 request.
    pub(super) is_http10: Arc<AtomicBool>,
    is_shut_down: bool,
}

impl Socket {
    pub(super) fn new(
        stream: Stream,
        replay: &'static [u8],
        usage: Arc<Usage>,
        write_timeout: Duration,
    ) -> Self {
        Self {
            stream,
            replay,
            usage,
            write_timeout,
            blocked: None,
            is_http10: Arc::default(),
            is_shut_down: false,
        }
    }

    fn timed<T>(&mut self, cx: &mut Context<'_>, outcome: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if outcome.is_ready() {
            self.blocked = None;
            return outcome;
        }
        ready!(self.blocked.get_or_insert_with(|| Box::pin(sleep(self.write_timeout))).as_mut().poll(cx));
        self.usage.close(Reason::NotReading);
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

/// HTTP/1.0, which nginx uses by default, ends a streamed body by closing the connection. Only a reset signals to such
/// a client that the body is incomplete.
impl Drop for Socket {
    fn drop(&mut self) {
        if self.is_http10.load(Relaxed) && !self.is_shut_down {
            let tcp = match &self.stream {
                Either::Left(tls) => tls.get_ref().0,
                Either::Right(tcp) => tcp,
            };
            // This fails only if the connection is already gone.
            let _ = tcp.set_zero_linger();
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.replay.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, buffer);
        }
        let (now, later) = self.replay.split_at(self.replay.len().min(buffer.remaining()));
        buffer.put_slice(now);
        self.replay = later;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.timed(cx, outcome)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.timed(cx, outcome)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.stream).poll_flush(cx);
        if outcome.is_ready() {
            self.usage.flushed.notify_waiters();
        }
        self.timed(cx, outcome)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.is_shut_down = matches!(outcome, Poll::Ready(Ok(())));
        self.timed(cx, outcome)
    }
}
