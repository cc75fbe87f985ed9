//! What a server does so that the load of its clients can move.

use std::time::Duration;

use annals_edn::Code;
use annals_server::Balancing;
use annals_server::Limits;
use annals_transport::Channel;
use annals_transport::{BALANCED_HEADER, SERVER_COUNT_HEADER, SERVER_HEADER};
use annals_wire::v1;
use tonic::Request;
use tonic::metadata::MetadataMap;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

use crate::stand::{Stand, TIMEOUT, pull, read_until_error, start_query, with_timeout};

const INTERVAL: Duration = Duration::from_millis(40);
const LONG_INTERVAL: Duration = Duration::from_secs(2);
const CONNECTIONS: &str = "annals_connections";

/// A server that would cut the calls of an old connection at once.
async fn balanced(servers: usize, interval: Duration) -> Stand {
    let limits = Limits { connection_age_grace: Duration::ZERO, ..Limits::clients() };
    let stand = Stand::with_limits(limits).await;
    let balancing = Balancing::of(stand.handle.readiness());
    balancing.enable("peer-1", interval);
    balancing.set_server_count(servers);
    stand
}

async fn probe(channel: Channel, is_balanced: bool) -> MetadataMap {
    let mut request = Request::new(HealthCheckRequest::default());
    if is_balanced {
        request.metadata_mut().insert(BALANCED_HEADER, 1.into());
    }
    HealthClient::new(channel).check(request).await.expect("a response").into_parts().0
}

async fn make_busy(channel: &Channel) {
    for _ in 0..100 {
        pull(channel.clone(), "x").await.unwrap();
    }
}

#[tokio::test]
async fn a_health_check_names_the_server_and_counts_its_replicas() {
    let (known, unknown, other) =
        (balanced(3, TIMEOUT).await, balanced(0, TIMEOUT).await, Stand::start().await);
    let (known, unknown) = (probe(known.anonymous(), false).await, probe(unknown.anonymous(), false).await);
    assert_eq!(known.get(SERVER_COUNT_HEADER).unwrap(), "3");
    assert!(unknown.get(SERVER_COUNT_HEADER).is_none());
    assert_eq!(known.get(SERVER_HEADER).unwrap(), unknown.get(SERVER_HEADER).unwrap());
    assert!(probe(other.anonymous(), false).await.get(SERVER_HEADER).is_none());
}

#[tokio::test]
async fn a_connection_is_renewed_after_a_long_call_and_its_other_calls_finish() {
    let stand = balanced(2, INTERVAL).await;
    let channel = stand.reader();
    let query = async |seconds| {
        let request = with_timeout(v1::QueryRequest::default(), Duration::from_secs(seconds));
        read_until_error(start_query(channel.clone(), request).await).await.1.code()
    };
    assert_eq!(tokio::join!(query(6), query(7)), (Code::DeadlineExceeded, Code::DeadlineExceeded));
    stand.metric_when(CONNECTIONS, |count| count == 0).await;
}

#[tokio::test]
async fn a_connection_is_renewed_after_many_short_calls() {
    let stand = balanced(2, LONG_INTERVAL).await;
    let channel = stand.reader();
    // It keeps the old connection open.
    let _stream = start_query(channel.clone(), v1::QueryRequest::default()).await;
    let calls = async {
        while stand.metric(CONNECTIONS) < 2 {
            for _ in 0..20 {
                // A call can fail unsent just as the channel reconnects.
                let _ = pull(channel.clone(), "x").await;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, calls).await.expect("a second connection");
}

#[tokio::test]
async fn a_connection_stays_if_it_is_quiet_or_balanced_or_has_no_alternative() {
    let (alone, quiet) = (balanced(1, LONG_INTERVAL).await, balanced(2, LONG_INTERVAL).await);
    let searching = balanced(2, LONG_INTERVAL).await;
    let channels = [alone.reader(), quiet.reader(), searching.reader()];
    probe(channels[2].clone(), true).await;
    make_busy(&channels[0]).await;
    make_busy(&channels[2]).await;
    // With health checks that would make it busy if they counted, this outlasts the longest interval.
    for _ in 0..300 {
        probe(channels[1].clone(), false).await;
        probe(channels[2].clone(), true).await;
        tokio::time::sleep(LONG_INTERVAL / 100).await;
        assert_eq!([&alone, &quiet, &searching].map(|stand| stand.metric(CONNECTIONS)), [1; 3]);
    }
}

#[tokio::test]
async fn a_server_that_becomes_unready_asks_its_clients_to_reconnect() {
    let stand = balanced(2, TIMEOUT).await;
    let channel = stand.reader();
    pull(channel.clone(), "x").await.unwrap();
    stand.handle.readiness().report_problem("store", Some("it has failed".into())).await;
    stand.metric_when(CONNECTIONS, |count| count == 0).await;
}
