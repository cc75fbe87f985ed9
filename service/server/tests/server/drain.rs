//! Graceful shutdown of a server.

use std::time::Duration;

use annals_edn::Code;
use annals_server::Limits;
use annals_wire::from_status;
use annals_wire::v1;

use crate::health::get;
use crate::stand::{Stand, TIMEOUT, pull, read_until_error, start_query, with_timeout};

#[tokio::test]
async fn a_drain_lets_calls_finish_and_refuses_new_ones() {
    let stand = Stand::start().await;
    let request = with_timeout(v1::QueryRequest::default(), Duration::from_millis(400));
    let mut stream = start_query(stand.reader(), request).await;
    stream.message().await.expect("a message");
    let handle = stand.handle.clone();
    let drain = tokio::spawn(async move { handle.drain(TIMEOUT).await });
    stand.handle.readiness().draining().cancelled().await;

    let error = from_status(&pull(stand.reader(), "x").await.expect_err("a refusal"));
    assert_eq!(error.code(), Code::Draining);
    assert_eq!(get(&stand, "/readyz").await.0, "HTTP/1.1 503 Service Unavailable");
    let (_, error) = read_until_error(stream).await;
    // It ran on to its own deadline rather than being cut off.
    assert_eq!(error.code(), Code::DeadlineExceeded);
    assert!(drain.await.unwrap(), "no call was cut off");
}

#[tokio::test]
async fn a_drain_has_a_hard_limit() {
    let stand = Stand::start().await;
    let mut stream = start_query(stand.reader(), v1::QueryRequest::default()).await;
    stream.message().await.expect("a message");
    assert!(!stand.handle.drain(Duration::from_millis(100)).await, "a call was running");
    let (_, error) = read_until_error(stream).await;
    assert_eq!(error.code(), Code::Unreachable);
}

#[tokio::test]
async fn a_read_outlasts_the_grace_period_of_an_old_connection() {
    let limits = Limits {
        connection_age: Some(Duration::from_secs(1)),
        connection_age_grace: Duration::from_millis(500),
        ..Limits::clients()
    };
    let stand = Stand::with_limits(limits).await;
    let request = with_timeout(v1::QueryRequest::default(), Duration::from_secs(3));
    let (_, error) = read_until_error(start_query(stand.reader(), request).await).await;
    assert_eq!(error.code(), Code::DeadlineExceeded, "the connection was closed");
}

#[tokio::test]
async fn an_old_connection_is_asked_to_leave_and_calls_go_on_over_a_new_one() {
    let limits = Limits {
        connection_age: Some(Duration::from_millis(200)),
        connection_age_grace: Duration::from_secs(10),
        ..Limits::clients()
    };
    let stand = Stand::with_limits(limits).await;
    let channel = stand.reader();
    let request = with_timeout(v1::QueryRequest::default(), Duration::from_millis(800));
    let stream = start_query(channel.clone(), request).await;
    let (_, error) = read_until_error(stream).await;
    assert_eq!(error.code(), Code::DeadlineExceeded, "age cut it off");
    let again = async || loop {
        match pull(channel.clone(), "x").await {
            // The channel notices the farewell with its next call; that call was never sent.
            Err(status) if from_status(&status).code() == Code::Unreachable => tokio::task::yield_now().await,
            answer => return answer,
        }
    };
    tokio::time::timeout(TIMEOUT, again()).await.expect("in time").expect("an answer");
}
