//! The memory of parsed requests and of prepared queries counts towards `memory.limit`.

use annals_client::Code;
use annals_suite::harness::{Folder, PATIENCE, Process, accept, eventually, memory_mib, skip_test};
use annals_wire::{from_status, v1};
use reqwest::StatusCode;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{DATABASE, User};
use crate::wire::{http_client, running_reads};

const LIMIT_MIB: u64 = 256;
const JSON: &str = "application/json";

/// A client of the web listener.
#[derive(Clone)]
struct Web {
    client: reqwest::Client,
    url: String,
    key: String,
}

impl Web {
    async fn post(&self, path: &str, content_type: &str, body: String) -> (StatusCode, String) {
        let request =
            self.client.post(format!("{}{path}", self.url)).bearer_auth(&self.key).timeout(PATIENCE);
        let response =
            request.header("content-type", content_type).body(body).send().await.expect("a response");
        assert!(!response.headers().contains_key("retry-after"), "{response:?}");
        (response.status(), response.text().await.expect("a body"))
    }

    async fn query(&self, body: &Value) -> (StatusCode, String) {
        self.post(&format!("/v1/databases/{DATABASE}/query"), JSON, body.to_string()).await
    }
}

/// Starts both servers in one process, with an empty database.
async fn start(folder: &Folder) -> (Process, Web) {
    let server = folder.dev(&["--web", "127.0.0.1:0", "--set", &format!("memory.limit={LIMIT_MIB}MiB")]);
    folder.client().create_database(DATABASE, Default::default(), false).await.expect("a database");
    let [url, key] = folder.web();
    (server, Web { client: http_client(), url, key })
}

/// A request of half a megabyte, whose argument is a dictionary column that expands to 500 MB.
fn query_with_repeated_string() -> v1::QueryRequest {
    let kind = v1::TextKind::String.into();
    let entries = Some(v1::TextColumn { kind, data: vec![b'x'; 1000].into(), lengths: vec![1000] });
    let kind = Some(v1::column::Kind::Dictionary(v1::DictionaryColumn { entries, codes: vec![0; 500_000] }));
    let rows = v1::Chunk { row_count: 500_000, columns: vec![v1::Column { kind }], ..Default::default() };
    let inputs = vec![v1::QueryInput { input: Some(v1::query_input::Input::Rows(rows)) }];
    v1::QueryRequest { query: "[:find ?x :in [?x ...]]".into(), inputs, ..Default::default() }
}

fn assert_peak_is_within_the_limit(server: &Process) {
    let Ok(peak_mib) = memory_mib(server.pid(), "VmHWM") else {
        return skip_test("the peak memory is read from /proc");
    };
    assert!(peak_mib.floor() <= LIMIT_MIB as f64, "{peak_mib} MiB");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_cannot_fit_is_rejected_before_it_is_parsed() {
    let folder = Folder::empty();
    let (server, web) = start(&folder).await;
    let nested = format!("[{}]", "[[[[1]]]]".repeat(350_000));
    let numbers = format!("[[{}1]]", "1,".repeat(1_500_000));
    let transact = format!("/v1/databases/{DATABASE}/transact");
    for (path, content_type, body) in [
        (transact.as_str(), JSON, format!(r#"{{"data": {numbers}}}"#)),
        (transact.as_str(), "application/edn", nested.clone()),
        ("/datahike/q", "application/edn", nested.clone()),
        ("/", "application/transit+json", numbers),
    ] {
        let (status, body) = web.post(path, content_type, body).await;
        assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE, "{path}: {body}");
        assert!(body.contains("memory.limit") && body.contains("retryable"), "{path}: {body}");
    }
    // The peer server forwards text unparsed, so the transactor rejects it.
    let error = folder.client().transact(DATABASE, &nested).await.expect_err("it is too large");
    assert_eq!((error.code(), error.detail("setting")), (Code::MessageTooLarge, Some("memory.limit")));
    let status =
        User::new(&folder, "ann").0.query(query_with_repeated_string()).await.expect_err("it is too large");
    assert_eq!(from_status(&status).code(), Code::MessageTooLarge);
    assert_peak_is_within_the_limit(&server);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_large_requests_take_turns() {
    let folder = Folder::empty();
    let (server, web) = start(&folder).await;
    let mut responses = JoinSet::new();
    for number in 0..8 {
        let query = format!(
            "[:find (count-distinct ?x) . :where [(ground [{}]) [[?x]]]]",
            format!("[{number}]").repeat(100_000)
        );
        let web = web.clone();
        responses.spawn(async move { web.query(&json!({ "query": query })).await });
    }
    for (status, body) in responses.join_all().await {
        assert_eq!(status, StatusCode::OK, "{body}");
    }
    assert_peak_is_within_the_limit(&server);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_server_admits_a_request_whatever_is_resident() {
    let folder = Folder::empty();
    let (_server, web) = start(&folder).await;
    // Each estimate is nearly three quarters of the limit, which does not fit next to what is resident.
    let text = format!("[{}]", "a,".repeat(435_000));
    for _ in 0..3 {
        let body = json!({ "query": "[:find ?n . :in ?s :where [(count ?s) ?n]]", "inputs": [text] });
        let (status, body) = web.query(&body).await;
        assert_eq!(status, StatusCode::OK, "{body}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_reads_keep_no_reservation() {
    let folder = Folder::empty();
    let (_server, web) = start(&folder).await;
    // The string might be EDN, so each request reserves more than a third of the limit.
    let text = format!("[{}1]", "1,".repeat(330_000));
    let endless = "[:find (count ?i) . :in ?s :where [(range 100000) [?i ...]]
                    [(str \"1,1,x\" ?i) ?p] [(clojure.string/includes? ?s ?p)]]";
    let mut responses = JoinSet::new();
    for _ in 0..3 {
        let (web, body) = (web.clone(), json!({ "query": endless, "inputs": [text] }));
        responses.spawn(async move { web.query(&body).await });
    }
    let client = folder.client();
    let all_running =
        eventually("all run", async || accept(running_reads(&client).await.len(), |count| *count == 3));
    tokio::select! {
        _ = all_running => {}
        response = responses.join_next() => panic!("a read ended before all had started: {response:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn distinct_queries_do_not_fill_the_memory() {
    let folder = Folder::empty();
    let (server, web) = start(&folder).await;
    // Each text is prepared with four sets of rules.
    let (query, constants) = ("[:find (count-distinct ?x) . :in % :where (rule ?x)]", "[1]".repeat(20_000));
    for number in 0..40 {
        let query = format!("{query}{}", " ".repeat(number / 4));
        let rules = format!("[[(rule ?x) [(ground [[{number}] {constants}]) [[?x]]]]]");
        let (status, body) = web.query(&json!({ "query": query, "inputs": [rules] })).await;
        assert_eq!(status, StatusCode::OK, "{body}");
    }
    assert_peak_is_within_the_limit(&server);
}
