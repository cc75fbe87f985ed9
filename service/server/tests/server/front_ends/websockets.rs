//! WebSockets: limits before and after authentication, slow and dead clients, and the end of a connection.

use std::sync::Arc;
use std::time::Duration;

use annals_edn::Error;
use annals_server::Limits;
use annals_server::auth::routes::Route;
use annals_server::front_end::HttpOptions;
use annals_server::front_end::websocket::{Messages, WebSocket, WebSocketService};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::Version;

use super::websocket_client::{BINARY, PING, Socket};
use super::{EVENTS, Fake, PAIR, Site, Work, outcome};
use crate::misbehaving::cut_off;
use crate::stand::TIMEOUT;

const PATH: &str = "/t/open/socket";
const MESSAGE_BYTES: usize = 1 << 20;
const SHORT: Duration = Duration::from_millis(200);
const TEXT: u8 = 0x81;
const PONG: u8 = 0x8a;
/// The first bytes of the first, a middle and the last fragment of a binary message.
const FRAGMENTS: [u8; 3] = [0x02, 0x00, 0x80];

/// The first message is the credential. It returns every message, except that it answers `flood` without end.
pub(super) struct Echo(pub(super) Arc<Fake>);

impl WebSocketService for Echo {
    fn route(&self) -> &'static Route {
        &EVENTS
    }

    fn max_message_bytes(&self) -> usize {
        MESSAGE_BYTES
    }

    fn credential(&self, first: &Bytes) -> Result<Option<String>, Error> {
        Ok((!first.is_empty()).then(|| String::from_utf8_lossy(first).into_owned()))
    }

    fn serve(&self, socket: WebSocket) -> Messages {
        self.0.running.send_modify(|count| *count += 1);
        let work = Work(self.0.clone());
        let answers = move |message: Result<Bytes, Error>| {
            let _work = &work;
            match message {
                Ok(message) if message == "flood" => stream::repeat(Ok(vec![0; 256 << 10].into())).boxed(),
                message => stream::iter([message]).boxed(),
            }
        };
        socket.messages.flat_map(answers).boxed()
    }

    fn error_message(&self, error: &Error) -> Bytes {
        error.code().as_str().into()
    }
}

async fn authenticated(site: &Site, headers: &str) -> Socket {
    let mut socket = Socket::open(site.web, PATH, headers).await;
    socket.send(BINARY, PAIR.as_bytes()).await;
    assert_eq!(socket.message().await, PAIR.as_bytes());
    socket
}

async fn error_of(socket: Socket) -> String {
    String::from_utf8(socket.last_message().await).unwrap()
}

#[tokio::test]
async fn only_the_first_message_authenticates() {
    let site = Site::start().await;
    for first in ["", "app:wrong"] {
        let (path, header) =
            (format!("{PATH}?access_token={PAIR}"), format!("authorization: Bearer {PAIR}\r\n"));
        let mut socket = Socket::open(site.web, &path, &header).await;
        socket.send(BINARY, first.as_bytes()).await;
        assert_eq!(error_of(socket).await, "UNAUTHENTICATED");
    }
    site.counted("t/events", "UNAUTHENTICATED", 2).await;
    let record = &site.records(2).await[0];
    assert_eq!([&record["operation"], &record["reason"]], ["t/events", "missing"]);
    drop(authenticated(&site, "").await);
    site.counted("t/events", "CANCELLED", 1).await;
    site.running(0).await;
}

#[tokio::test]
async fn only_allowed_origins_are_served() {
    let options = HttpOptions { cors_origins: vec!["https://app.example".into()], ..HttpOptions::default() };
    let site = Site::with(Limits::clients(), &options, |server| server).await;
    for origin in ["https://app.example".to_owned(), format!("http://{}", site.web)] {
        authenticated(&site, &format!("origin: {origin}\r\n")).await;
    }
    for origin in ["https://app.example.org", "null"] {
        let mut socket = Socket::open(site.web, PATH, &format!("origin: {origin}\r\n")).await;
        socket.send(BINARY, PAIR.as_bytes()).await;
        assert_eq!(error_of(socket).await, "ROLE_MISSING");
    }
}

#[tokio::test]
async fn other_requests_and_ports_are_not_upgraded() {
    let site = Site::start().await;
    let client = site.client(Version::HTTP_11, None);
    assert!(outcome(client.get(PATH)).await.starts_with("501"));
    let plain = client.http.get(format!("http://{}{PATH}", site.web));
    assert!(outcome(plain.header("upgrade", "websocket")).await.starts_with("400"));
}

#[tokio::test]
async fn a_client_gets_little_before_it_authenticates() {
    let site = Site::start().await;
    let mut large = Socket::open(site.web, PATH, "").await;
    large.send(BINARY, &vec![b'x'; MESSAGE_BYTES]).await;
    assert_eq!(error_of(large).await, "MESSAGE_TOO_LARGE");

    let mut endless = Socket::open(site.web, PATH, "").await;
    endless.send(FRAGMENTS[0], b"").await;
    for _ in 0..30_000 {
        endless.send(FRAGMENTS[1], b"").await;
    }
    assert_eq!(error_of(endless).await, "MESSAGE_TOO_LARGE");

    let mut pinging = Socket::open(site.web, PATH, "").await;
    for _ in 0..10 {
        pinging.send(PING, b"").await;
    }
    assert_eq!(error_of(pinging).await, "OVERLOADED");

    let site =
        Site::with_limits(Limits { header_read_timeout: Duration::from_secs(1), ..Limits::clients() }).await;
    assert_eq!(error_of(Socket::open(site.web, PATH, "").await).await, "DEADLINE_EXCEEDED");
}

#[tokio::test]
async fn a_large_message_can_follow_the_credential_at_once() {
    let site = Site::start().await;
    let (mut socket, half) = (Socket::open(site.web, PATH, "").await, vec![7; MESSAGE_BYTES / 2]);
    let frames = [(BINARY, PAIR.as_bytes()), (FRAGMENTS[0], &half), (PING, b"?"), (FRAGMENTS[2], &half)];
    for (first_byte, payload) in frames {
        socket.send(first_byte, payload).await;
    }
    assert_eq!(socket.message().await, PAIR.as_bytes());
    assert!(socket.message().await == vec![7; MESSAGE_BYTES]);
    socket.send(PING, b"!").await;
    assert_eq!(socket.frame().await, Some((PONG, b"!".to_vec())));
    site.stand.metric_when("annals_connection_buffer_bytes", |bytes| bytes >= MESSAGE_BYTES).await;
    drop(socket);
    site.stand.metric_when("annals_connection_buffer_bytes", |bytes| bytes == 0).await;
}

#[tokio::test]
async fn an_invalid_frame_ends_the_socket_with_an_error() {
    let site = Site::start().await;
    let (reserved_opcode, compressed) = (0x83, 0xc2);
    for (first_byte, length, code) in [
        (TEXT, 1, "INVALID_ARGUMENT"),
        (reserved_opcode, 1, "INVALID_ARGUMENT"),
        (compressed, 1, "INVALID_ARGUMENT"),
        (BINARY, MESSAGE_BYTES + 1, "MESSAGE_TOO_LARGE"),
    ] {
        let mut socket = authenticated(&site, "").await;
        socket.send(first_byte, &vec![b'x'; length]).await;
        assert_eq!(error_of(socket).await, code, "{first_byte:x}");
    }
    site.running(0).await;
}

#[tokio::test]
async fn a_client_can_write_much_before_it_reads() {
    let site = Site::start().await;
    let mut socket = authenticated(&site, "").await;
    for number in 0..15 {
        assert!(socket.send(BINARY, &vec![number; MESSAGE_BYTES]).await);
    }
    for number in 0..15 {
        assert!(socket.message().await == vec![number; MESSAGE_BYTES]);
    }
}

#[tokio::test]
async fn a_client_that_does_not_read_is_disconnected() {
    let site = Site::with_limits(Limits { stream_stall_timeout: SHORT, ..Limits::clients() }).await;
    let mut socket = authenticated(&site, "").await;
    socket.send(BINARY, b"flood").await;
    cut_off(&site.stand, "not_reading", 1).await;
    site.running(0).await;
    site.stand.metric_when("annals_connection_buffer_bytes", |bytes| bytes == 0).await;
}

#[tokio::test]
async fn revocation_stops_the_service_of_a_client_that_does_not_read() {
    let site = Site::start().await;
    let mut socket = authenticated(&site, "").await;
    socket.send(BINARY, b"flood").await;
    socket.message().await;
    site.access.set_pairs(Vec::new(), Vec::new(), None);
    site.running(0).await;
    assert_eq!(error_of(socket).await, "UNAUTHENTICATED");
}

#[tokio::test]
async fn a_client_that_answers_no_ping_is_disconnected() {
    let limits = Limits { keepalive_interval: SHORT, stream_stall_timeout: 4 * SHORT, ..Limits::clients() };
    let site = Site::with_limits(limits).await;
    let mut socket = authenticated(&site, "").await;
    for _ in 0..7 {
        assert_eq!(socket.frame().await, Some((PING, Vec::new())));
        socket.send(PONG, b"").await;
    }
    cut_off(&site.stand, "ping_timeout", 1).await;
    site.running(0).await;
}

#[tokio::test]
async fn sockets_count_towards_the_connection_limit() {
    let site = Site::with_limits(Limits { connections: 2, ..Limits::clients() }).await;
    let (mut oldest, _second) = (authenticated(&site, "").await, authenticated(&site, "").await);
    assert_eq!(site.stand.metric("annals_connections"), 2);
    let _third = authenticated(&site, "").await;
    cut_off(&site.stand, "connection_limit", 1).await;
    assert_eq!(oldest.frame().await, None);
}

#[tokio::test]
async fn age_and_a_drain_end_a_socket_with_a_retryable_error() {
    let old = Site::with_limits(Limits { connection_age: Some(5 * SHORT), ..Limits::clients() }).await;
    assert_eq!(error_of(authenticated(&old, "").await).await, "DRAINING");

    let site = Site::start().await;
    let (working, new) = (authenticated(&site, "").await, Socket::open(site.web, PATH, "").await);
    site.stand.handle.readiness().set(annals_server::State::Draining).await;
    assert_eq!([error_of(working).await, error_of(new).await], ["DRAINING"; 2]);
    assert!(site.stand.handle.drain(TIMEOUT).await);
}
