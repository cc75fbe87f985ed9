//! Every defined metric changes in a small cluster under load, and every metric that a page, dashboard or alert names
//! is defined.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Instant;

use annals_server::telemetry::metrics::definitions::all;
use annals_suite::harness::{PATIENCE, accept, eventually, files, http_get, memory_mib, metric, skip_test};
use annals_wire::v1;
use annals_wire::v1::live_service_client::LiveServiceClient;
use annals_wire::v1::query_service_client::QueryServiceClient;
use annals_wire::v1::read_chunk_request::Request as Asked;
use tonic::Streaming;
use tonic::codegen::tokio_stream;

use crate::messages::value;
use crate::operations::live_streams::opening;
use crate::operations::plant::Cluster;
use crate::operations::rights::query;

const MEMBERS: usize = 3;
/// What stays at 0 while nothing goes wrong, nobody waits, and the store is no bucket (tests/buckets asks for those).
const QUIET: &[&str] = &[
    "annals_access_revision",
    "annals_audit_dropped_total",
    "annals_authentication_failures_total",
    "annals_bucket_bytes_total",
    "annals_bucket_requests_total",
    "annals_bucket_retries_total",
    "annals_bucket_seconds_total",
    "annals_cache_evictions_total",
    "annals_certificate_reloads_failed_total",
    "annals_clients_cut_off_total",
    "annals_connection_buffer_bytes",
    "annals_index_jobs_failed_total",
    "annals_live_rejected_total",
    "annals_peer_lag_transactions",
    "annals_queries_queued",
    "annals_queries_rejected_total",
    "annals_query_memory_bytes",
    "annals_raft_follower_lag_entries",
    "annals_transaction_queue_bytes",
    "annals_transactions_slowed_seconds_total",
];

/// Takes in every sample of every process, by name without labels: the greatest value.
fn add_samples(cluster: &Cluster, samples: &mut BTreeMap<String, f64>) {
    for text in cluster.probes.iter().map(|address| scrape(address)) {
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.rsplit_once(' ').expect("a name and a value");
            let name = name.split('{').next().expect("a name").to_owned();
            let value: f64 = value.parse().expect("a number");
            let most = samples.entry(name).or_insert(0.0_f64);
            *most = most.max(value);
        }
    }
}

fn scrape(address: &str) -> String {
    let response = http_get(address, "/metrics");
    let (head, body) = response.split_once("\r\n\r\n").expect("a whole response");
    assert!(head.starts_with("HTTP/1.1 200") && head.contains("text/plain; version=0.0.4"), "{head}");
    body.to_owned()
}

/// Writes, reads, reads in parts, and makes mistakes.
async fn work(cluster: &Cluster) {
    let client = cluster.client();
    client.create_database("shop", v1::DatabaseOptions::default(), false).await.expect("made");
    client.transact("shop", "[{:db/doc \"a shop\"}]").await.expect("committed");
    client.transact("shop", "[[:db/add \"x\" :no/such 1]]").await.expect_err("no such attribute");
    client.checkpoint("shop", PATIENCE).await.expect("an index");
    // What no index covers.
    let t = client.transact("shop", "[{:db/doc \"its till\"}]").await.expect("committed").t;
    client.sync("shop", Some(t), PATIENCE).await.expect("the peer follows");

    let mut queries = QueryServiceClient::new(cluster.channel(&cluster.admin, &cluster.endpoints().0));
    let whole = v1::DatomsRequest {
        database: Some(value("shop")),
        index: v1::IndexKind::Eavt.into(),
        ..Default::default()
    };
    let mut datoms = queries.datoms(whole).await.expect("an answer").into_inner();
    while datoms.message().await.expect("a part").is_some() {}
    queries.datoms(v1::DatomsRequest::default()).await.expect_err("no database is named");
    let mut request = query("shop");
    let mut next = async |token: Option<bytes::Bytes>| {
        request.options.get_or_insert_default().resume_token = token.unwrap_or_default();
        let asked = v1::ReadChunkRequest { request: Some(Asked::Query(request.clone())) };
        queries.read_chunk(asked).await.expect("a part").into_inner().chunk.map(|chunk| chunk.resume_token)
    };
    let first = next(None).await;
    // The run behind the first part is kept, and gone when it is asked for again.
    next(first.clone()).await;
    next(first).await;
}

/// Opens a live stream with a resume token that cannot be used.
async fn subscribe(cluster: &Cluster) -> Streaming<v1::LiveResponse> {
    let query = v1::LiveQuery { query: "[:find ?doc :where [_ :db/doc ?doc]]".into(), inputs: Vec::new() };
    let subject = Some(v1::subscription::Subject::Query(query));
    let subscribe = vec![v1::Subscription { id: 1, subject, resume_token: "damaged".into() }];
    let requests = tokio_stream::iter([v1::LiveRequest { subscribe, ..opening("shop") }]);
    let mut live = LiveServiceClient::new(cluster.channel(&cluster.admin, &cluster.endpoints().0));
    live.live(requests).await.expect("a stream").into_inner()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_metric_moves() {
    let cluster = Cluster::start(MEMBERS).await;
    work(&cluster).await;
    let _live = subscribe(&cluster).await;
    let defined: BTreeSet<&str> = all().map(|metric| metric.name).collect();
    assert!(QUIET.iter().all(|name| defined.contains(name)), "{QUIET:?}");
    let has_proc = memory_mib(std::process::id(), "VmRSS").is_ok();
    if !has_proc {
        skip_test("annals_resident_memory_bytes is read from /proc; the other metrics are checked");
    }
    // A healthy server has no series of `annals_condition`. The tests of conditions check that metric.
    let is_expected =
        |name: &&str| *name != "annals_condition" && (has_proc || *name != "annals_resident_memory_bytes");
    let mut samples = BTreeMap::new();
    // While members elect, some tell less.
    let unmoved = async || {
        add_samples(&cluster, &mut samples);
        let told = |name: &str| samples.get(name).or_else(|| samples.get(&format!("{name}_count"))).copied();
        let moves = |name: &str| told(name).is_some_and(|value| value > 0.0 || QUIET.contains(&name));
        let still: Vec<&str> =
            all().map(|metric| metric.name).filter(is_expected).filter(|name| !moves(name)).collect();
        accept(still, Vec::is_empty)
    };
    eventually("every metric is reported and above 0", unmoved).await;
    assert_eq!(samples["annals_raft_voters"], MEMBERS as f64);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_writes_indexes_for_the_leader() {
    let cluster = Cluster::start(MEMBERS).await;
    let client = cluster.client();
    client.create_database("shop", v1::DatabaseOptions::default(), false).await.expect("made");
    let told = |text: &str, name: &str| metric(text, name).expect("a metric");
    let by_follower = |address: &String| {
        let text = scrape(address);
        told(&text, "annals_index_written_bytes_total") > 0.0
            && told(&text, "annals_index_job_seconds_count") == 0.0
            && told(&text, "annals_index_jobs_failed_total") == 0.0
    };
    let until = Instant::now() + PATIENCE;
    // The first leader may not have heard of the others yet.
    while !cluster.probes[..MEMBERS].iter().any(by_follower) {
        assert!(Instant::now() < until, "leaders write all indexes themselves");
        client.transact("shop", "[{:db/doc \"news\"}]").await.expect("committed");
        client.checkpoint("shop", PATIENCE).await.expect("an index");
    }
    cluster.stop().await;
}

/// The words of `text` that look like a metric of ours.
fn named(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.strip_prefix("annals_").is_some_and(|rest| !rest.is_empty()))
}

#[test]
fn every_metric_that_is_named_is_defined() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    // Rust crates and pytest fixtures have the same prefix.
    let others = [
        "annals_async_client",
        "annals_async_db",
        "annals_client",
        "annals_db",
        "annals_options",
        "annals_peer",
        "annals_query",
        "annals_replica_native",
        "annals_schema",
        "annals_server",
        "annals_settings",
        "annals_wire",
    ];
    for file in ["docs", "deploy"].iter().flat_map(|folder| files(root.join(folder))) {
        let Ok(text) = std::fs::read_to_string(&file) else { continue };
        for name in named(&text).filter(|name| !others.contains(name)) {
            let plain = ["_bucket", "_sum", "_count"].iter().find_map(|suffix| name.strip_suffix(suffix));
            let is_defined = all().any(|metric| metric.name == name || Some(metric.name) == plain);
            assert!(is_defined, "{}: there is no metric {name}", file.display());
        }
    }
}
