//! A client that writes HTTP/2 frames by hand, so that it can stop or misbehave at any point.

use std::sync::Arc;

use annals_transport::Role;
use annals_wire::Message;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::stand::{Stand, TIMEOUT};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// One connection. Write errors are ignored, because the server may have closed it.
pub(crate) struct Raw {
    tls: TlsStream<TcpStream>,
    next_stream: u32,
}

/// The TLS settings of the reader `name`.
pub(crate) fn connector(stand: &Stand, name: &str) -> TlsConnector {
    let mut config = stand.client_config(Some(stand.client_files(name, &[Role::Reader])));
    config.alpn_protocols = vec![b"h2".to_vec()];
    TlsConnector::from(Arc::new(config))
}

/// Waits until the server closes `stream`, and discards what it sent.
pub(crate) async fn closed(stream: &mut (impl AsyncRead + Unpin)) {
    let mut sink = tokio::io::sink();
    let _ = tokio::time::timeout(TIMEOUT, tokio::io::copy(stream, &mut sink)).await.expect("closed in time");
}

fn prefixed(request: &impl Message) -> Vec<u8> {
    let message = request.encode_to_vec();
    [&[0], &(message.len() as u32).to_be_bytes()[..], &message].concat()
}

impl Raw {
    /// Completes only the TLS handshake.
    pub(crate) async fn without_preface(stand: &Stand, connector: &TlsConnector) -> Self {
        let stream = TcpStream::connect(stand.handle.local_addr()).await.unwrap();
        stream.set_nodelay(true).unwrap();
        let tls = connector.connect(ServerName::try_from("localhost").unwrap(), stream).await.unwrap();
        Self { tls, next_stream: 1 }
    }

    /// Opens an HTTP/2 connection on which the server may send `window` bytes per stream.
    pub(crate) async fn open(stand: &Stand, connector: &TlsConnector, window: u32) -> Self {
        let mut raw = Self::without_preface(stand, connector).await;
        raw.preface(window).await;
        assert!(raw.ping().await, "the connection is accepted");
        raw
    }

    pub(crate) async fn preface(&mut self, window: u32) {
        self.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
        self.frame(SETTINGS, 0, 0, &[&[0, 4], &window.to_be_bytes()[..]].concat()).await;
        self.frame(WINDOW_UPDATE, 0, 0, &(1_u32 << 30).to_be_bytes()).await;
    }

    /// Sends the headers of a call to the query service, and returns its stream.
    pub(crate) async fn begin(&mut self, method: &str) -> u32 {
        let path = format!("/annals.v1.QueryService/{method}");
        // POST and https from the static table, then literals with indexed names.
        let mut block = vec![0x83, 0x87];
        for (name, value) in [(&[1][..], "localhost"), (&[4], &path), (&[15, 16], "application/grpc")] {
            block.extend([name, &[value.len() as u8], value.as_bytes()].concat());
        }
        let stream = self.next_stream;
        self.next_stream += 2;
        self.frame(HEADERS, END_HEADERS, stream, &block).await;
        stream
    }

    /// Sends a whole request, and returns its stream.
    pub(crate) async fn call(&mut self, method: &str, request: &impl Message) -> u32 {
        let stream = self.begin(method).await;
        self.frame(DATA, END_STREAM, stream, &prefixed(request)).await;
        stream
    }

    /// As [`Raw::call`], with an empty DATA frame between the message and the end of the stream.
    pub(crate) async fn call_with_empty_frame(&mut self, method: &str, request: &impl Message) {
        let stream = self.begin(method).await;
        self.frame(DATA, 0, stream, &prefixed(request)).await;
        self.frame(DATA, 0, stream, &[]).await;
        self.frame(DATA, END_STREAM, stream, &[]).await;
    }

    /// Announces a message of `length` bytes without sending it.
    pub(crate) async fn announce(&mut self, stream: u32, length: u32) {
        self.frame(DATA, 0, stream, &[&[0], &length.to_be_bytes()[..]].concat()).await;
    }

    pub(crate) async fn reset(&mut self, stream: u32) {
        self.frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes()).await;
    }

    /// Waits until the server has processed everything sent so far. Returns false if it closes the connection instead.
    pub(crate) async fn ping(&mut self) -> bool {
        self.frame(PING, 0, 0, &[0; 8]).await;
        let acknowledged = async {
            let mut header = [0; 9];
            while header[3..5] != [PING, ACK] {
                self.tls.read_exact(&mut header).await?;
                let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
                self.tls.read_exact(&mut vec![0; length as usize]).await?;
            }
            std::io::Result::Ok(())
        };
        tokio::time::timeout(TIMEOUT, acknowledged).await.expect("a response in time").is_ok()
    }

    pub(crate) async fn closed(&mut self) {
        closed(&mut self.tls).await;
    }

    pub(crate) async fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let length = (payload.len() as u32).to_be_bytes();
        self.write(&[&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()).await;
    }

    async fn write(&mut self, bytes: &[u8]) {
        let _ = self.tls.write_all(bytes).await;
        let _ = self.tls.flush().await;
    }
}
