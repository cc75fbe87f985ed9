//! Request bodies and connection reuse in HTTP/1.1, with a client that writes each request in full before it reads.

use std::time::Duration;

use annals_server::Limits;
use annals_server::front_end::HttpOptions;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::{BODY_BYTES, Site};
use crate::stand::TIMEOUT;

const AUTHORIZED: &str = "authorization: Bearer app:secret\r\n";
const BUFFERS: &str = "annals_connection_buffer_bytes";

struct Connection(BufReader<TcpStream>);

impl Connection {
    async fn open(site: &Site) -> Self {
        Self(BufReader::new(TcpStream::connect(site.web).await.unwrap()))
    }

    async fn write(&mut self, bytes: &[u8]) {
        tokio::time::timeout(TIMEOUT, self.0.write_all(bytes)).await.unwrap().unwrap();
    }

    /// Sends the head of a request whose body has `length` bytes, or is chunked.
    async fn post(&mut self, headers: &str, length: Option<usize>) {
        let framing =
            length.map_or("transfer-encoding: chunked".into(), |it| format!("content-length: {it}"));
        self.write(format!("POST /t/read HTTP/1.1\r\nhost: x\r\n{headers}{framing}\r\n\r\n").as_bytes())
            .await;
    }

    /// The status of the next response, then `close` if it closes the connection, and then the body of a success.
    async fn response(&mut self) -> String {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(tokio::time::timeout(TIMEOUT, self.0.read_line(&mut head)).await.unwrap().unwrap(), 0);
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        self.0.read_exact(&mut body).await.unwrap();
        match &head[9..12] {
            status if head.contains("connection: close") => format!("{status} close"),
            "200" => format!("200 {}", String::from_utf8(body).unwrap()),
            status => status.to_owned(),
        }
    }
}

fn chunked(length: usize) -> Vec<u8> {
    [format!("{length:x}\r\n").as_bytes(), &vec![b'{'; length], b"\r\n1\r\n}\r\n0\r\n\r\n"].concat()
}

#[tokio::test]
async fn a_connection_survives_rejections_whose_bodies_were_not_read() {
    let site = Site::start().await;
    let mut connection = Connection::open(&site).await;
    let upgrade = format!("{AUTHORIZED}connection: Upgrade, HTTP2-Settings\r\nupgrade: h2c\r\n");
    for (headers, length, expected) in [
        ("", 10, "401"),
        ("", 16 << 20, "401"),
        (AUTHORIZED, 16 << 20, "413"),
        (AUTHORIZED, BODY_BYTES + 1, "413"),
        (AUTHORIZED, BODY_BYTES, "200 pair:app 1048576"),
        (upgrade.as_str(), 5, "200 pair:app 5"),
        (AUTHORIZED, 0, "200 pair:app 0"),
    ] {
        connection.post(headers, Some(length)).await;
        connection.write(&vec![b'{'; length]).await;
        assert_eq!(connection.response().await, expected);
    }
    site.stand.metric_when(BUFFERS, |bytes| bytes == 0).await;
}

#[tokio::test]
async fn a_connection_that_is_due_to_end_is_closed_only_by_a_response() {
    let age = Duration::from_millis(500);
    let limits =
        Limits { connection_age: Some(age), connection_age_grace: Duration::ZERO, ..Limits::clients() };
    let site = Site::with_limits(limits).await;
    let mut connection = Connection::open(&site).await;
    loop {
        connection.post(AUTHORIZED, Some(0)).await;
        match &*connection.response().await {
            "200 close" => break,
            response => assert_eq!(response, "200 pair:app 0"),
        }
        let unannounced = tokio::time::timeout(3 * age, connection.0.fill_buf()).await;
        assert!(unannounced.is_err(), "the idle connection was closed");
    }
    crate::raw::closed(&mut connection.0).await;
}

#[tokio::test]
async fn a_chunked_body_has_the_same_limit() {
    let site = Site::start().await;
    let mut connection = Connection::open(&site).await;
    for (length, expected) in [(BODY_BYTES - 1, "200 pair:app 1048576"), (16 << 20, "413 close")] {
        connection.post(AUTHORIZED, None).await;
        connection.write(&chunked(length)).await;
        assert_eq!(connection.response().await, expected);
    }
    let mut connection = Connection::open(&site).await;
    connection.post(AUTHORIZED, None).await;
    connection.write(b"no chunk\r\n").await;
    assert_eq!(connection.response().await, "400 close");
}

#[tokio::test]
async fn only_an_acceptable_request_is_asked_to_continue() {
    let site = Site::start().await;
    let expecting = format!("{AUTHORIZED}expect: 100-continue\r\n");
    let mut connection = Connection::open(&site).await;
    connection.post(&expecting, Some(2)).await;
    assert_eq!(connection.response().await, "100");
    connection.write(b"{}").await;
    assert_eq!(connection.response().await, "200 pair:app 2");
    connection.post(&expecting, Some(BODY_BYTES + 1)).await;
    assert_eq!(connection.response().await, "413 close");

    let mut connection = Connection::open(&site).await;
    connection.post("expect: 100-continue\r\n", Some(2)).await;
    assert_eq!(connection.response().await, "401 close");
}

#[tokio::test]
async fn a_body_is_charged_by_its_length_once_its_sender_is_known() {
    let site =
        Site::with(Limits::clients(), &HttpOptions::default(), |it| it.with_buffer_bytes(4 << 20)).await;
    let mut connections = Vec::new();
    for (headers, expected) in [("", Some("401")), (AUTHORIZED, None), (AUTHORIZED, None)] {
        let mut connection = Connection::open(&site).await;
        connection.post(headers, Some(BODY_BYTES)).await;
        connection.write(b"{\"query\"").await;
        if let Some(expected) = expected {
            assert_eq!(connection.response().await, expected);
        }
        connections.push(connection);
    }
    site.stand.metric_when(BUFFERS, |bytes| bytes == 2 * (BODY_BYTES + (8 << 10))).await;
    let mut connection = Connection::open(&site).await;
    connection.post(AUTHORIZED, Some(BODY_BYTES)).await;
    assert_eq!(connection.response().await, "429");
    drop(connections);
    site.stand.metric_when(BUFFERS, |bytes| bytes == 0).await;
}

#[tokio::test]
async fn a_stalled_body_times_out() {
    let limits = Limits { stream_stall_timeout: Duration::from_millis(200), ..Limits::clients() };
    let site = Site::with_limits(limits).await;
    let mut connection = Connection::open(&site).await;
    connection.post(AUTHORIZED, Some(2)).await;
    assert_eq!(connection.response().await, "408 close");
    crate::raw::closed(&mut connection.0).await;
}
