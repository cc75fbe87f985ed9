//! The ports that serve calls, and the check that a client uses TLS exactly where the port does.

use std::io;

use annals_transport::tls::WebTls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;
/// How much of a rejected request is read. Closing a socket with unread data would discard the response.
const DISCARDED_BYTES: u64 = 1 << 20;

/// How the connections of a port begin. Afterwards, all are served alike.
#[derive(Clone)]
pub(super) enum Port {
    /// TLS with the certificate of the process. The client is asked for its own.
    Main,
    /// The web listener with TLS.
    WebTls(WebTls),
    /// The web listener with plain HTTP/1.1.
    WebPlain,
}

impl Port {
    /// Waits for the client's first byte, without consuming it. Returns an explanation if the client sends plain HTTP
    /// to a TLS port, or the reverse.
    pub(super) async fn mismatch(&self, stream: &TcpStream) -> io::Result<Option<&'static str>> {
        let mut first = [0];
        if stream.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(match self {
            Port::WebPlain => {
                (first[0] == TLS_HANDSHAKE).then_some("this port does not use TLS; use http://")
            }
            Port::Main | Port::WebTls(_) => {
                first[0].is_ascii_uppercase().then_some("this port requires TLS; use https://")
            }
        })
    }
}

/// Responds with status 400 and `explanation` in plain text, and waits for the client to close the connection.
pub(super) async fn reject(mut stream: TcpStream, explanation: &str) -> io::Result<()> {
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: {}\r\nconnection: close\r\n\r\n\
         {explanation}\n",
        explanation.len() + 1
    );
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(DISCARDED_BYTES), &mut tokio::io::sink()).await.map(drop)
}
