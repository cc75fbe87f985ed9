//! Errors before and after a response has begun, in both versions of HTTP.

use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::Limits;
use annals_server::front_end::{status_of, with_status};
use http::{Method, StatusCode, Version};

use super::{CHUNK_BYTES, PAIR, Site, VERSIONS, outcome, received};
use crate::stand::TIMEOUT;

#[test]
fn no_error_has_a_successful_status() {
    for code in Code::ALL {
        let error = Error::new(*code, "");
        assert!(status_of(&error).as_u16() >= 400, "{code:?}");
        assert_eq!(status_of(&with_status(error.clone(), StatusCode::OK)), status_of(&error));
    }
}

#[tokio::test]
async fn an_error_has_its_status_its_headers_and_the_body_of_the_front_end() {
    let site = Site::start().await;
    for version in VERSIONS {
        let client = site.client(version, None);
        let request = |method, path| client.request(method, path).bearer_auth(PAIR);
        for (request, status, header, value) in [
            (request(Method::DELETE, "/t/read"), 405, "allow", "GET, POST"),
            (request(Method::GET, "/t/read/panic"), 500, "content-type", "text/x-fake"),
            (request(Method::TRACE, "/t/read"), 500, "content-type", "text/plain; charset=utf-8"),
            (
                request(Method::POST, "/t/read").header("content-encoding", "gzip"),
                415,
                "cache-control",
                "no-store",
            ),
            (request(Method::GET, "/t/read/stale"), 503, "retry-after", "1"),
        ] {
            let response = request.send().await.unwrap();
            assert_eq!(response.status(), status);
            assert_eq!(response.headers()[header], value, "{status}");
            assert_eq!(response.headers()["x-content-type-options"], "nosniff");
            assert_eq!(response.headers()["x-request-id"].len(), 32);
        }
        // The last error asked the client to reconnect.
        site.stand.metric_when("annals_connections", |count| count == 0).await;
        let stale = outcome(request(Method::GET, "/t/read/stale")).await;
        assert_eq!(stale, "503 ACCESS_STALE: cut off [request_id]");
    }
}

#[tokio::test]
async fn a_failing_stream_is_aborted_after_all_of_its_data() {
    let site = Site::start().await;
    for version in VERSIONS {
        let client = site.client(version, None);
        for behavior in ["ends", "fails", "panics"] {
            let (data, is_complete) = received(client.send(&format!("/t/read/{behavior}")).await).await;
            assert_eq!(
                (data.len(), is_complete),
                (CHUNK_BYTES + 4, behavior == "ends"),
                "{version:?} {behavior}"
            );
        }
    }
    for status in ["OK", "RESOURCE_EXHAUSTED", "INTERNAL"] {
        site.counted("t/read", status, 2).await;
    }
}

#[tokio::test]
async fn a_response_to_head_has_no_body() {
    let site = Site::start().await;
    for version in VERSIONS {
        let client = site.client(version, None);
        for (path, status, length) in [("/t/open", 200, Some("4")), ("/t/events/ticks", 200, None)] {
            let response = client.request(Method::HEAD, path).bearer_auth(PAIR).send().await.unwrap();
            let seen = response.headers().get("content-length").map(|value| value.to_str().unwrap());
            assert_eq!((response.status().as_u16(), seen), (status, length));
            assert_eq!(received(response).await, (Vec::new(), true));
        }
        assert_eq!(outcome(client.request(Method::HEAD, "/t/read")).await, "401 ");
    }
    site.counted("t/events", "OK", 2).await;
}

#[tokio::test]
async fn the_maximum_timeout_ends_all_but_unbounded_routes() {
    let site =
        Site::with_limits(Limits { call_timeout_max: Duration::from_millis(200), ..Limits::clients() }).await;
    for version in VERSIONS {
        let client = site.client(version, None);
        let events = client.send("/t/events/ticks").await;
        let (waiting, stream) = tokio::join!(client.send("/t/read?wait"), client.send("/t/read/ticks"));
        assert_eq!(waiting.status(), 504);
        assert!(!received(stream).await.1);
        site.running(1).await;
        assert_eq!(*site.fake.running.borrow(), 1);
        drop(events);
        site.running(0).await;
    }
    site.counted("t/read", "DEADLINE_EXCEEDED", 4).await;
    site.counted("t/events", "CANCELLED", 2).await;
}

#[tokio::test]
async fn lapsed_rights_abort_a_stream_and_leave_a_rerouted_write_unknown() {
    for version in VERSIONS {
        let site = Site::start().await;
        let client = site.client(version, None);
        let events = client.send("/t/events/ticks").await;
        let write = tokio::spawn(outcome(client.get("/t/read/write?wait").bearer_auth(PAIR)));
        site.running(2).await;
        site.access.set_pairs(Vec::new(), Vec::new(), None);
        assert!(!received(events).await.1);
        assert!(write.await.unwrap().starts_with("503 UNKNOWN_OUTCOME"));
        site.counted("t/events", "UNAUTHENTICATED", 1).await;
    }
}

#[tokio::test]
async fn a_client_that_disconnects_cancels_its_request() {
    let site = Site::start().await;
    for version in VERSIONS {
        let request = site.client(version, None).get("/t/read?wait").bearer_auth(PAIR);
        let waiting = tokio::spawn(request.send());
        site.running(1).await;
        waiting.abort();
        site.running(0).await;
    }
    site.counted("t/read", "CANCELLED", 2).await;
}

#[tokio::test]
async fn a_client_that_stops_reading_loses_an_unbounded_stream() {
    let site =
        Site::with_limits(Limits { stream_stall_timeout: Duration::from_millis(200), ..Limits::clients() })
            .await;
    for version in VERSIONS {
        let client = site.client(version, None);
        let flood = client.send("/t/events/flood").await;
        site.running(0).await;
        assert!(!received(flood).await.1);
    }
}

#[tokio::test]
async fn a_drain_rejects_new_requests_and_aborts_unbounded_streams() {
    let site = Site::start().await;
    let client = site.client(Version::HTTP_11, None);
    let (bounded, events) = (client.send("/t/read/ticks").await, client.send("/t/events/ticks").await);
    let handle = site.stand.handle.clone();
    let drain = tokio::spawn(async move { handle.drain(TIMEOUT).await });
    assert!(!received(events).await.1);
    for (version, path) in VERSIONS.into_iter().zip(["/t/read", "/t/events"]) {
        let response = site.client(version, None).send(path).await;
        assert_eq!(response.status(), 503);
        assert_eq!(response.headers().contains_key("connection"), version == Version::HTTP_11);
    }
    site.counted("t/events", "UNAVAILABLE", 2).await;
    drop(bounded);
    assert!(drain.await.unwrap(), "no bounded call was cut off");
}
