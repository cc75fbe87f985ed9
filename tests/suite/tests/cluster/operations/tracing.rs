//! Traces and request ids of real processes, with an OTLP receiver in the test. `tests/tracing/run` covers gRPC and TLS
//! with the OpenTelemetry Collector.

use std::cell::Cell;
use std::io::{BufRead, BufReader, Read as _, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use annals_client::{Client, Error, Outcome, Read, StreamOptions, TxId};
use annals_suite::harness::{Folder, PATIENCE, Process, accept, errors, eventually};
use annals_wire::v1;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;

/// Part of every value that must not leave the cluster.
const CANARY: &str = "canary";
/// The collector reports this with every batch.
const REJECTION: &str = "one span is too old";
const FORCED_PER_SECOND: usize = 20;
const CLIENT_SPAN: u64 = 7;
const SCHEMA: &str =
    "[{:db/ident :user/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";

thread_local! {
    /// The trace in which this thread's clients send their requests.
    static TRACE: Cell<Option<u128>> = const { Cell::new(None) };
}

fn traceparent(trace: u128) -> String {
    format!("00-{trace:032x}-{CLIENT_SPAN:016x}-01")
}

fn enter(trace: Option<u128>) {
    annals_client::propagate_traces(|| TRACE.get().map(traceparent));
    TRACE.set(trace);
}

/// Receives OTLP over HTTP.
struct Collector {
    url: String,
    bodies: mpsc::Receiver<Vec<u8>>,
    spans: Vec<Span>,
}

impl Collector {
    /// Unless it `responds`, every export hangs.
    fn start(responds: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        let (sender, bodies) = mpsc::channel();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let sender = sender.clone();
                std::thread::spawn(move || serve(stream, &sender, responds));
            }
        });
        Self { url, bodies, spans: Vec::new() }
    }

    /// Takes the next export, unless none arrives within `timeout`.
    fn receive(&mut self, timeout: Duration) -> bool {
        let Ok(body) = self.bodies.recv_timeout(timeout) else { return false };
        let text = String::from_utf8_lossy(&body);
        assert!(!text.contains(CANARY), "data was exported: {text}");
        let request = ExportTraceServiceRequest::decode(&body[..]).expect("OTLP");
        let scopes = request.resource_spans.into_iter().flat_map(|resource| resource.scope_spans);
        self.spans.extend(scopes.flat_map(|scope| scope.spans));
        true
    }

    fn of(&self, trace: u128) -> impl Iterator<Item = &Span> {
        self.spans.iter().filter(move |span| span.trace_id == trace.to_be_bytes())
    }

    /// The names of the spans from the top of its trace down to `span`. A missing parent is `?`.
    fn path(&self, span: &Span) -> String {
        let name = span.name.rsplit('/').next().unwrap_or_default();
        match self.spans.iter().find(|parent| parent.span_id == span.parent_span_id) {
            Some(parent) => format!("{} > {name}", self.path(parent)),
            None if span.parent_span_id == CLIENT_SPAN.to_be_bytes() => name.to_owned(),
            None => format!("? > {name}"),
        }
    }

    /// Waits until `trace` has `count` spans with `path`, and returns the first.
    fn expect(&mut self, trace: u128, count: usize, path: &str) -> Span {
        loop {
            let found: Vec<_> = self.of(trace).filter(|span| self.path(span) == path).collect();
            if found.len() == count {
                return found[0].clone();
            }
            let paths: Vec<_> = self.of(trace).map(|span| self.path(span)).collect();
            assert!(self.receive(PATIENCE), "trace {trace} does not have {count} of '{path}': {paths:#?}");
        }
    }
}

fn serve(stream: TcpStream, bodies: &mpsc::Sender<Vec<u8>>, responds: bool) -> Option<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let lines = (&mut stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let length = lines.filter_map(|line| line.strip_prefix("content-length: ")?.parse().ok()).max()?;
        let mut body = vec![0; length];
        stream.read_exact(&mut body).ok()?;
        bodies.send(body).ok()?;
        if responds {
            let rejected = ExportTracePartialSuccess { rejected_spans: 1, error_message: REJECTION.into() };
            let body = ExportTraceServiceResponse { partial_success: Some(rejected) }.encode_to_vec();
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
            stream.get_mut().write_all(&[head.as_bytes(), &body].concat()).ok()?;
        }
    }
}

fn attribute(span: &Span, key: &str) -> String {
    let found = span.attributes.iter().rfind(|attribute| attribute.key == key);
    match found.and_then(|attribute| attribute.value.clone()?.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        other => panic!("{key} is {other:?} in {span:?}"),
    }
}

fn request_id(error: &Error) -> u128 {
    let id = error.detail("request_id").expect("a request id");
    u128::from_str_radix(id, 16).expect("hex digits")
}

/// Starts `annals dev`, and creates the database `shop`.
async fn dev(folder: &Folder, arguments: &[&str], variables: &[(&str, &str)]) -> (Process, Client) {
    let shell = folder.shell().with_env(&[("OTEL_BSP_SCHEDULE_DELAY", "20")]).with_env(variables);
    let process = shell.start(&folder.dev_arguments(arguments));
    let client = folder.client();
    client.create_database("shop", v1::DatabaseOptions::default(), false).await.expect("a database");
    client.transact("shop", SCHEMA).await.expect("a schema");
    (process, client)
}

#[tokio::test]
async fn requests_are_traced_across_a_cluster_without_their_data() {
    let (folder, mut collector) = (Folder::empty(), Collector::start(true));
    let endpoint = format!("--set=tracing.endpoint={}", collector.url);
    let cap = format!("--set=tracing.forced_per_second={FORCED_PER_SECOND}");
    // An election on a busy host would repeat a transaction, and with it the spans that are counted.
    let heartbeat = "--set=raft.heartbeat_ms=1000";
    let arguments = ["--nodes=3", "--peers=2", "--set=tracing.sample_ratio=0", &endpoint, &cap, heartbeat];
    let (_cluster, client) = dev(&folder, &arguments, &[]).await;
    for peer in 0..2 {
        folder.client_of(peer).sync("shop", Some(1), PATIENCE).await.expect("every peer has the schema");
    }
    transactions_that_share_a_call(&client, &mut collector).await;
    a_stream_of_transactions(&client, &mut collector).await;
    queries(&folder, &client, &mut collector).await;
    let is_expected = |span: &Span| (1..=7).any(|trace: u128| span.trace_id == trace.to_be_bytes());
    assert!(collector.spans.iter().all(is_expected), "a request without trace context was sampled");
    forced_sampling_is_capped(&client, &mut collector).await;
    let log = folder.read("peer-1.log");
    assert_eq!(log.matches(REJECTION).count(), 1, "{log}");
}

async fn transactions_that_share_a_call(client: &Client, collector: &mut Collector) {
    enter(Some(1));
    let report = client.transact("shop", r#"[{:user/name "canary 1"}]"#).await.expect("a commit");
    enter(Some(2));
    let error = client.transact("shop", "[{:user/name :canary}]").await.expect_err("the wrong type");
    assert_eq!(request_id(&error), 2);

    let writer = "TransactMany > forward > TransactMany";
    collector.expect(1, 1, &format!("{writer} > queue"));
    collector.expect(1, 1, &format!("{writer} > evaluate"));
    let commit = collector.expect(1, 1, &format!("{writer} > raft commit"));
    assert_eq!(attribute(&commit, "annals.t"), report.t.to_string());
    let apply = collector.expect(1, 2, &format!("{writer} > apply"));
    assert_eq!(apply.links[0].span_id, commit.parent_span_id);
    let server = collector.expect(1, 1, "TransactMany");
    assert_eq!(attribute(&server, "rpc.method"), "annals.v1.TransactService/TransactMany");
    assert_eq!(attribute(&server, "rpc.status_code"), "OK");
    assert!(server.start_time_unix_nano < commit.start_time_unix_nano);
    assert!(commit.end_time_unix_nano < server.end_time_unix_nano);
    assert_eq!(attribute(&collector.expect(2, 1, writer), "error.type"), error.code().as_str());
}

async fn a_stream_of_transactions(client: &Client, collector: &mut Collector) {
    let mut stream = client.transact_stream("shop", StreamOptions::default());
    for (trace, data) in
        [(3, r#"[{:user/name "canary 3"}]"#), (4, r#"[{:user/name "canary 4"}]"#), (5, "[canary")]
    {
        enter(Some(trace));
        stream.send(TxId::random(), data).await.expect("there is room");
    }
    let mut last = None;
    while let Some((_, outcome)) = stream.next().await.expect("an outcome") {
        last = Some(outcome);
    }
    assert!(matches!(&last, Some(Outcome::Refused(error)) if request_id(error) == 5), "{last:?}");
    for trace in [3, 4] {
        collector.expect(trace, 1, "TransactStream > TransactStream > raft commit");
        collector.expect(trace, 2, "TransactStream > TransactStream > apply");
    }
    assert_eq!(attribute(&collector.expect(5, 1, "TransactStream"), "rpc.status_code"), "INVALID_ARGUMENT");
}

async fn queries(folder: &Folder, client: &Client, collector: &mut Collector) {
    enter(Some(6));
    let query = r#"[:find ?e :in $ ?name :where [?e :user/name ?name] [(!= ?name "canary 0")]] ; canary"#;
    let results = client.query("shop", query, &[r#""canary 1""#.to_owned()], &Read::default()).await;
    results.expect("a query").answer().await.expect("a result");
    let read = collector.expect(6, 1, "Query > query shop");
    assert!(attribute(&read, "db.query.text").contains("[?e :user/name ?name]"), "{read:?}");
    assert_eq!(attribute(&read, "db.response.returned_rows"), "1");
    assert_eq!(attribute(&read, "annals.segments.remote"), "0");
    for path in ["Query > wait for basis", "Query > query shop > plan", "Query > query shop > execute"] {
        collector.expect(6, 1, path);
    }

    let mut command = folder.command(&["query", "shop", r#"[:find ?e :where [?e :user/age "canary"]]"#]);
    let shown = errors(&command.env("TRACEPARENT", traceparent(7)).output().expect("annals runs"));
    assert!(shown.ends_with(&format!("\n  request id: {:032x}\n", 7)), "{shown}");
    assert_eq!(attribute(&collector.expect(7, 1, "Query"), "error.type"), "NOT_AN_ENTITY");
}

async fn forced_sampling_is_capped(client: &Client, collector: &mut Collector) {
    let started = Instant::now();
    enter(Some(8));
    for _ in 0..10 * FORCED_PER_SECOND {
        client.db_stats("missing", &Read::default()).await.expect_err("no such database");
    }
    // The server counts in windows of a second, of which the first and the last can be partial.
    let most = FORCED_PER_SECOND * (started.elapsed().as_secs() as usize + 2);
    // A server exports in order, so a later span shows that the earlier ones have arrived.
    enter(Some(9));
    while collector.of(9).next().is_none() {
        assert!(started.elapsed() < PATIENCE, "sampling does not resume");
        client.db_stats("missing", &Read::default()).await.expect_err("no such database");
        collector.receive(Duration::from_millis(100));
    }
    let sampled = collector.of(8).filter(|span| collector.path(span) == "DbStats").count();
    assert!((1..=most).contains(&sampled), "{sampled} requests were sampled, of at most {most}");
}

#[tokio::test]
async fn http_requests_are_traced_under_their_final_route_without_their_query_string() {
    let (folder, mut collector) = (Folder::empty(), Collector::start(true));
    let endpoint = format!("--set=tracing.endpoint={}", collector.url);
    let arguments = ["--memory", "--set=tracing.sample_ratio=0", &endpoint];
    let (_server, _client) = dev(&folder, &arguments, &[]).await;
    let [url, key] = folder.web();
    let list = r#"["^ ","~:op","~:datomic.catalog/list-dbs"]"#;
    for (trace, line, body, name, status) in [
        (1, "GET /v1/databases/shop/stats?canary=1", "", "GET v1/stats", "400"),
        (2, "POST /", list, "POST datomic/list-dbs", "200"),
    ] {
        let mut stream = TcpStream::connect(url.trim_start_matches("http://")).expect("it listens");
        let (parent, length) = (traceparent(trace), body.len());
        let request = format!(
            "{line} HTTP/1.0\r\nauthorization: Bearer {key}\r\ntraceparent: {parent}\r\n\
             content-type: application/transit+json\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).expect("sent");
        let (_, route) = name.split_once(' ').expect("a method and a route");
        let span = collector.expect(trace, 1, route.rsplit('/').next().unwrap_or_default());
        let attributes = ["http.route", "http.response.status_code", "enduser.id"];
        assert_eq!(attributes.map(|key| attribute(&span, key)), [route, status, "admin-pair:dev"]);
        assert_eq!(span.name, name);
    }
}

#[tokio::test]
async fn a_stalled_collector_holds_up_neither_requests_nor_shutdown() {
    let (folder, mut collector) = (Folder::empty(), Collector::start(false));
    let url = collector.url.clone();
    let variables = [
        ("OTEL_EXPORTER_OTLP_ENDPOINT", url.as_str()),
        ("OTEL_TRACES_SAMPLER", "always_on"),
        // Longer than any test may take, and a queue that is full at once.
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "36000000"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "4"),
    ];
    let (server, client) = dev(&folder, &["--memory"], &variables).await;
    assert!(collector.receive(PATIENCE), "nothing was exported");
    for t in 2..20 {
        assert_eq!(client.transact("shop", r#"[{:user/name "a"}]"#).await.expect("a commit").t, t);
    }
    drop(client);
    assert_eq!(tokio::task::spawn_blocking(|| server.terminate()).await.expect("it ends"), Some(0));
}

#[tokio::test]
async fn errors_and_log_lines_have_a_request_id_while_tracing_is_off() {
    let folder = Folder::empty();
    let arguments = ["--peers=2", "--set=slow_queries.threshold_ms=1"];
    let (_cluster, client) = dev(&folder, &arguments, &[]).await;
    let mut ids = Vec::new();
    for _ in 0..2 {
        ids.push(request_id(&client.transact("shop", "[[").await.expect_err("invalid EDN")));
        ids.push(request_id(&client.db_stats("missing", &Read::default()).await.expect_err("no database")));
    }
    assert!(ids.iter().all(|id| ids.iter().filter(|other| *other == id).count() == 1), "{ids:x?}");

    enter(Some(1));
    let query = "[:find ?e ?q :where [?e :user/age ?age] [(quot 1 ?age) ?q]]";
    let users: String = (0..20_000).rev().map(|age| format!("{{:user/age {age}}}")).collect();
    client
        .transact("shop", &SCHEMA.replace("name", "age").replace("string", "long"))
        .await
        .expect("a schema");
    client.transact("shop", &format!("[{users}]")).await.expect("a commit");
    let mut results = client.query("shop", query, &[], &Read::default()).await.expect("the stream begins");
    assert!(results.next().await.expect("the first rows arrive").is_some());
    assert_eq!(request_id(&results.answer().await.expect_err("the last row divides by zero")), 1);

    let field = format!(" request_id={:032x}", 1);
    let is_it = |line: &str| line.contains("slow query") && line.matches(&field).count() == 1;
    eventually("the query is logged", async || {
        accept(folder.read("peer-1.log"), |log| log.lines().any(is_it))
    })
    .await;
}
