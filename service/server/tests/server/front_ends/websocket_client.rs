//! A WebSocket client that sends any frame, and reads only when it is asked to.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// The first byte of a frame that is a whole message.
pub(crate) const BINARY: u8 = 0x82;
pub(crate) const PING: u8 = 0x89;
const CLOSE: u8 = 0x88;
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Socket(BufReader<TcpStream>);

impl Socket {
    /// Upgrades a connection. Each of the further `headers` ends with a line break.
    pub(crate) async fn open(address: SocketAddr, path: &str, headers: &str) -> Socket {
        let mut stream = BufReader::new(TcpStream::connect(address).await.expect("a connection"));
        stream.get_ref().set_nodelay(true).expect("a TCP socket");
        // The key and its proof are the example in RFC 6455.
        let request = format!(
            "GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: keep-alive, Upgrade\r\nupgrade: WebSocket\r\n\
             sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n{headers}\r\n"
        );
        stream.write_all(request.as_bytes()).await.expect("a request");
        let mut head = String::new();
        while stream.read_line(&mut head).await.expect("a response") > "\r\n".len() {}
        assert!(head.starts_with("HTTP/1.1 101") && head.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{head}");
        Socket(stream)
    }

    /// Sends a frame with the mask 0. Returns false if the connection is closed.
    pub(crate) async fn send(&mut self, first_byte: u8, payload: &[u8]) -> bool {
        let length = match payload.len() {
            length @ ..126 => vec![0x80 | length as u8],
            length @ ..65_536 => [&[0xfe], &(length as u16).to_be_bytes()[..]].concat(),
            length => [&[0xff], &(length as u64).to_be_bytes()[..]].concat(),
        };
        let frame = [&[first_byte], &length[..], &[0; 4], payload].concat();
        tokio::time::timeout(TIMEOUT, self.0.write_all(&frame)).await.expect("the server reads").is_ok()
    }

    /// The first byte and the payload of the next frame, or `None` if the connection is closed.
    pub(crate) async fn frame(&mut self) -> Option<(u8, Vec<u8>)> {
        let frame = async {
            let first_byte = self.0.read_u8().await?;
            let length = match self.0.read_u8().await? {
                126 => self.0.read_u16().await?.into(),
                127 => self.0.read_u64().await? as usize,
                length => length.into(),
            };
            let mut payload = vec![0; length];
            self.0.read_exact(&mut payload).await.map(|_| (first_byte, payload))
        };
        tokio::time::timeout(TIMEOUT, frame).await.expect("a frame in time").ok()
    }

    /// The next binary message.
    pub(crate) async fn message(&mut self) -> Vec<u8> {
        loop {
            let (first_byte, payload) = self.frame().await.expect("the socket is open");
            assert_ne!(first_byte, CLOSE);
            if first_byte == BINARY {
                return payload;
            }
        }
    }

    /// The last binary message, which a close frame and the end of the connection must follow.
    pub(crate) async fn last_message(mut self) -> Vec<u8> {
        let mut last = Vec::new();
        loop {
            match self.frame().await.expect("a close frame") {
                (BINARY, payload) => last = payload,
                (CLOSE, _) => break,
                _ => {}
            }
        }
        assert_eq!(self.frame().await, None);
        last
    }
}
