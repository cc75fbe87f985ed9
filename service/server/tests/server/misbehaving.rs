//! Clients that stall, flood or hoard are cut off and counted, while others are served.

use std::time::Duration;

use annals_edn::Code;
use annals_server::Limits;
use annals_transport::Role;
use annals_wire::error::retry_delay;
use annals_wire::v1::query_service_client::QueryServiceClient;
use annals_wire::{from_status, v1};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::health::get;
use crate::raw::{Raw, closed, connector};
use crate::stand::{Stand, TIMEOUT, flood, pull, with_timeout};

const SHORT: Duration = Duration::from_millis(200);
/// A timeout that does not expire during a test.
const LONG: Duration = Duration::from_secs(600);
const WINDOW: u32 = 65_535;
const BUFFERS: &str = "annals_connection_buffer_bytes";

fn sample(reason: &str) -> String {
    format!("annals_clients_cut_off_total{{reason=\"{reason}\"}}")
}

pub(crate) async fn cut_off(stand: &Stand, reason: &str, count: usize) {
    stand.metric_when(&sample(reason), |counted| counted == count).await;
}

/// Checks that a new client and a health check are served.
async fn serves_others(stand: &Stand) {
    pull(stand.reader(), "x").await.expect("another client is served");
    assert_eq!(get(stand, "/readyz").await.1, "ok");
}

fn pattern(pattern: &str) -> v1::PullRequest {
    v1::PullRequest { pattern: pattern.to_owned(), ..Default::default() }
}

#[tokio::test]
async fn a_handshake_or_preface_that_never_arrives_times_out() {
    let limits = Limits { handshake_timeout: Duration::from_secs(1), ..Limits::clients() };
    let stand = Stand::with_limits(limits).await;
    let mut tls = Raw::without_preface(&stand, &connector(&stand, "mallory")).await;
    let mut tcp = TcpStream::connect(stand.handle.local_addr()).await.unwrap();
    tls.closed().await;
    closed(&mut tcp).await;
    cut_off(&stand, "handshake_timeout", 2).await;
    stand.metric_when("annals_connections", |open| open == 0).await;
}

#[tokio::test]
async fn unfinished_handshakes_neither_block_nor_displace_clients() {
    let limits = Limits { connections: 4, handshake_timeout: LONG, ..Limits::clients() };
    let stand = Stand::with_limits(limits).await;
    let mut idle = Raw::open(&stand, &connector(&stand, "ann"), WINDOW).await;
    let mut unfinished = Vec::new();
    for _ in 0..300 {
        let mut stream = TcpStream::connect(stand.handle.local_addr()).await.unwrap();
        // The first byte of a TLS record.
        stream.write_all(&[0x16]).await.unwrap();
        unfinished.push(stream);
    }
    serves_others(&stand).await;
    closed(&mut unfinished[0]).await;
    assert!(idle.ping().await);
    assert!(stand.metric("annals_connections") <= 4 + 256);
    assert!(stand.metric(&sample("handshake_limit")) >= 300 - 259);
}

#[tokio::test]
async fn silent_connections_do_not_block_the_health_port() {
    let mut address = None;
    let limits = Limits { header_read_timeout: LONG, ..Limits::clients() };
    let stand = Stand::configured(limits, 4096, |server| {
        let (server, bound) = server.with_plain_health("127.0.0.1:0").unwrap();
        address = Some(bound);
        server
    })
    .await;
    let mut streams = Vec::new();
    for _ in 0..100 {
        streams.push(TcpStream::connect(address.unwrap()).await.unwrap());
    }
    let (probe, mut response) = (streams.last_mut().unwrap(), String::new());
    probe.write_all(b"GET /readyz HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    tokio::time::timeout(TIMEOUT, probe.read_to_string(&mut response)).await.expect("in time").unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    cut_off(&stand, "handshake_limit", 100 - 64).await;
}

#[tokio::test]
async fn a_principal_may_use_every_connection_until_another_needs_one() {
    let stand = Stand::with_limits(Limits { connections: 6, ..Limits::clients() }).await;
    let (mallory, mut held) = (connector(&stand, "mallory"), Vec::new());
    for _ in 0..6 {
        let mut raw = Raw::open(&stand, &mallory, WINDOW).await;
        raw.call("Pull", &pattern("wait")).await;
        assert!(raw.ping().await);
        held.push(raw);
    }
    assert_eq!(stand.metric(&sample("connection_limit")), 0);
    let mut ann = Raw::open(&stand, &connector(&stand, "ann"), WINDOW).await;
    held[0].closed().await;
    serves_others(&stand).await;
    for _ in 0..10 {
        held.push(Raw::without_preface(&stand, &mallory).await);
        held.last_mut().unwrap().preface(WINDOW).await;
    }
    assert!(ann.ping().await && held[5].ping().await);
}

#[tokio::test]
async fn a_request_that_never_ends_is_rejected() {
    let stand = Stand::with_limits(Limits { stream_stall_timeout: SHORT, ..Limits::clients() }).await;
    let mut raw = Raw::open(&stand, &connector(&stand, "mallory"), WINDOW).await;
    raw.begin("Pull").await;
    // Half a message, and a whole one without the end of the stream.
    for length in [100, 0] {
        let stream = raw.begin("Pull").await;
        raw.announce(stream, length).await;
    }
    cut_off(&stand, "request_stalled", 3).await;
    stand.metric_when(BUFFERS, |bytes| bytes == 0).await;
    assert_eq!(stand.metric("annals_errors_total{code=\"DEADLINE_EXCEEDED\"}"), 3);
    assert!(raw.ping().await);
}

#[tokio::test]
async fn a_client_that_never_reads_loses_its_connection() {
    let stand = Stand::with_limits(Limits { stream_stall_timeout: SHORT, ..Limits::clients() }).await;
    let mallory = connector(&stand, "mallory");
    // Flow control blocks a unary response.
    let mut unary = Raw::open(&stand, &mallory, 0).await;
    unary.call("Pull", &pattern("x")).await;
    cut_off(&stand, "not_reading", 1).await;
    // The socket blocks a stream, while another call keeps the connection busy.
    let mut stream = Raw::open(&stand, &mallory, 1 << 30).await;
    stream.call("Pull", &pattern("wait")).await;
    stream.call("Query", &flood()).await;
    cut_off(&stand, "not_reading", 2).await;
    stand.metric_when(BUFFERS, |bytes| bytes == 0).await;
    stand.metric_when("annals_connections", |open| open == 0).await;
}

#[tokio::test]
async fn a_stalled_stream_does_not_end_the_other_calls_of_its_connection() {
    let stand = Stand::with_limits(Limits { stream_stall_timeout: SHORT, ..Limits::clients() }).await;
    let mut client = QueryServiceClient::new(stand.reader());
    let _unread = client.query(flood()).await.expect("a stream");
    let slow = with_timeout(pattern("wait"), SHORT * 5);
    let status = client.pull(slow).await.expect_err("it never completes");
    assert_eq!(from_status(&status).code(), Code::DeadlineExceeded);
    cut_off(&stand, "stream_stalled", 1).await;
}

#[tokio::test]
async fn a_client_that_ignores_pings_or_the_protocol_is_counted() {
    let limits = Limits { keepalive_interval: SHORT, keepalive_timeout: SHORT, ..Limits::clients() };
    let stand = Stand::with_limits(limits).await;
    Raw::open(&stand, &connector(&stand, "mallory"), WINDOW).await.closed().await;
    cut_off(&stand, "ping_timeout", 1).await;

    let stand = Stand::start().await;
    let mut raw = Raw::open(&stand, &connector(&stand, "mallory"), WINDOW).await;
    // Data outside any stream.
    raw.frame(0, 0, 0, b"x").await;
    cut_off(&stand, "protocol_error", 1).await;
}

#[tokio::test]
async fn resetting_streams_in_a_loop_closes_the_connection() {
    let stand = Stand::with_limits(Limits { local_error_resets: 20, ..Limits::clients() }).await;
    let mallory = connector(&stand, "mallory");
    // Cancelling some calls is normal.
    let mut raw = Raw::open(&stand, &mallory, WINDOW).await;
    for _ in 0..50 {
        let stream = raw.call("Pull", &pattern("wait")).await;
        raw.call("Pull", &pattern("x")).await;
        raw.reset(stream).await;
        assert!(raw.ping().await);
    }
    // After the server has started each call, and then without waiting for that.
    for (count, waits) in [(1, true), (2, false)] {
        let mut raw = Raw::open(&stand, &mallory, WINDOW).await;
        for _ in 0..500 {
            let stream = raw.call("Pull", &pattern("wait")).await;
            if waits && !raw.ping().await {
                break;
            }
            raw.reset(stream).await;
        }
        raw.closed().await;
        cut_off(&stand, "stream_resets", count).await;
    }
    serves_others(&stand).await;
}

#[tokio::test]
async fn unread_responses_are_bounded_in_total() {
    const LIMIT: usize = 2 << 20;
    let stand = Stand::configured(Limits::clients(), 4096, |server| server.with_buffer_bytes(LIMIT)).await;
    let mut ann = Raw::open(&stand, &connector(&stand, "ann"), 0).await;
    ann.call("Query", &flood()).await;
    let (mallory, mut held) = (connector(&stand, "mallory"), Vec::new());
    // Each stream holds one message of 64 KiB, so three of these connections fit.
    for _ in 0..6 {
        let mut raw = Raw::open(&stand, &mallory, 0).await;
        for _ in 0..8 {
            raw.call("Query", &flood()).await;
        }
        held.push(raw);
    }
    cut_off(&stand, "buffer_limit", 3).await;
    stand.metric_when(BUFFERS, |bytes| (LIMIT / 2..=LIMIT).contains(&bytes)).await;
    serves_others(&stand).await;
    assert!(ann.ping().await);
}

#[tokio::test]
async fn large_requests_get_a_share_of_the_buffers_and_then_a_retry_delay() {
    let stand =
        Stand::configured(Limits::clients(), 1 << 20, |server| server.with_buffer_bytes(2 << 20)).await;
    let mut raw = Raw::open(&stand, &connector(&stand, "mallory"), WINDOW).await;
    for _ in 0..5 {
        let stream = raw.begin("Pull").await;
        raw.announce(stream, 300_000).await;
    }
    cut_off(&stand, "buffer_limit", 2).await;
    let large = "x".repeat(300_000);
    let mallory = stand.client("mallory", &[Role::Reader]);
    let error = from_status(&pull(mallory.clone(), &large).await.expect_err("over the share"));
    assert_eq!((error.code(), retry_delay(&error)), (Code::Overloaded, Some(SHORT)), "{error:?}");
    pull(mallory, "x").await.expect("a small request is served");
    pull(stand.reader(), &large).await.expect("another principal has room");
    drop(raw);
    stand.metric_when(BUFFERS, |bytes| bytes == 0).await;
}

/// Google's load balancers send these.
#[tokio::test]
async fn an_empty_frame_after_each_request_body_is_not_a_flood() {
    let stand = Stand::with_limits(Limits::clients()).await;
    let mut proxy = Raw::open(&stand, &connector(&stand, "proxy"), WINDOW).await;
    for call in 0..150 {
        proxy.call_with_empty_frame("Pull", &pattern("x")).await;
        assert!(proxy.ping().await, "closed after call {call}");
    }
}
