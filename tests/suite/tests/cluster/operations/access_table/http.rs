//! The table for every route of the HTTP protocols, on both listeners.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use annals_client::Code;
use annals_edn::{Edn, read_one};
use annals_formats::transit::{self, Encoding};
use annals_formats::{instant_text, uuid_text};
use annals_suite::harness::PATIENCE;
use annals_transport::Role::{Admin, Reader, Writer};
use annals_transport::TlsFiles;
use aws_lc_rs::{digest, hmac};
use reqwest::{Method, RequestBuilder};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::sync::Semaphore;

use super::Needs::{self, Credential, Named, Nothing, Somewhere, Unrestricted};
use super::{OTHER, OWN, PAIR, Subject, expected, start};
use crate::operations::live_streams::{Live, opening};
use crate::operations::plant::Cluster;

const QUERY: &str = "[:find ?e :where [?e :db/ident :db/doc]]";
const TRANSIT: &str = "application/transit+json";
/// The status with which a permitted request is counted, where it is not `OK`.
const UNFINISHED: [(&str, &str); 4] = [
    ("v1/live", "CANCELLED"),
    ("v1/changes", "CANCELLED"),
    ("datomic/request", "INVALID_ARGUMENT"),
    ("console", "INVALID_ARGUMENT"),
];

/// What a request requires, its method and path, and its body as EDN.
type Row = (Needs, String, String);

/// What the protocols need to name a database.
struct Database {
    name: &'static str,
    /// The entries of a Datomic database value.
    entries: String,
    /// The `:next-token` of an unfinished result of [`PAIR`].
    token: String,
    /// A Datahike database value.
    pointer: String,
}

fn native(Database { name, .. }: &Database) -> Vec<Row> {
    let row = |needs, line: &str, body: &str| {
        (needs, line.replace('@', &format!("/v1/databases/{name}")), body.replace("QUERY", QUERY))
    };
    vec![
        row(Named(Reader), "POST @/query", "{:query QUERY}"),
        row(Named(Reader), "GET @/pull?pattern=[*]&entity=0", ""),
        row(Named(Reader), "GET @/entity?entity=0", ""),
        row(Named(Reader), "GET @/datoms?index=eavt&limit=1", ""),
        row(
            Named(Reader),
            "POST @/index-pull",
            "{:index :avet :start [:db/ident] :pattern [:db/id] :limit 1}",
        ),
        row(Named(Reader), "GET @/log?end=2", ""),
        row(Unrestricted(Reader), "POST @/explain", "{:query QUERY}"),
        row(Named(Reader), "GET @/stats", ""),
        row(Named(Writer), "POST @/transact", "{:data []}"),
        row(Named(Reader), "POST @/speculate", "{:data []}"),
        row(Named(Reader), &format!("GET @/transactions/{}", uuid_text(1)), ""),
        row(Named(Reader), "GET @/changes", ""),
        row(Named(Reader), "GET @", ""),
        row(Named(Admin), "PUT @-gone", ""),
        row(Named(Admin), "DELETE @-gone", ""),
        row(Somewhere(Reader), "GET /v1/databases", ""),
        row(Somewhere(Reader), "GET /v1/status", ""),
        row(Somewhere(Reader), "GET /v1/queries", ""),
        row(Somewhere(Reader), "GET /v1/queries/0123456789abcdef", ""),
        row(Somewhere(Reader), "DELETE /v1/queries/0123456789abcdef", ""),
        row(Somewhere(Reader), "GET /v1/query-stats", ""),
        row(Nothing, "HEAD /console/", ""),
        row(Credential, "GET /v1/whoami", ""),
        row(Nothing, "GET /v1", ""),
        row(Nothing, "HEAD /v1/openapi.json", ""),
        row(Nothing, "HEAD /v1/docs", ""),
        row(Nothing, "HEAD /v1/docs/start.js", ""),
    ]
}

fn datomic(Database { name, entries, token, .. }: &Database) -> Vec<Row> {
    let row = |needs, rest: &str| (needs, "POST /".to_owned(), format!("{{{entries} :op {rest}}}"));
    vec![
        row(Somewhere(Reader), "nil"),
        row(Somewhere(Reader), ":datomic.catalog/list-dbs"),
        row(Named(Reader), &format!(":datomic.catalog/resolve-db :db-name {name:?}")),
        row(Named(Reader), ":status"),
        row(Named(Reader), ":with-db"),
        row(Named(Reader), ":with :tx-data []"),
        row(Named(Reader), ":pull :selector [*] :eid 0"),
        row(Named(Reader), ":db-stats"),
        row(Named(Reader), &format!(":q :query {QUERY} :args [{{{entries}}}]")),
        row(Named(Reader), ":datoms :index :eavt :limit 1"),
        row(Named(Reader), ":index-range :attrid :db/ident :limit 1"),
        row(Named(Reader), ":index-pull :index :avet :start [:db/ident] :selector [:db/id] :limit 1"),
        row(Named(Reader), ":tx-range :limit 1"),
        // The token is checked before its database, and is valid only for the principal that received it.
        row(Somewhere(Reader), &format!(":next :next-token {token}")),
        row(
            Named(Writer),
            &format!(":transact :tx-data [] :tx-id #uuid {:?}", uuid_text(fastrand::u128(..))),
        ),
    ]
}

fn datahike(Database { name, pointer, .. }: &Database) -> Vec<Row> {
    let connection = format!("#datahike/Connection [{name:?} :db]");
    let row = |needs, function: &str, arguments: &str| {
        let arguments = arguments.replace("NAME", name).replace("QUERY", QUERY).replace("DB", pointer);
        (needs, format!("POST /datahike/{function}"), format!("[{}]", arguments.replace("CONN", &connection)))
    };
    vec![
        row(Named(Admin), "create-database", r#"{:store {:id "NAME-gone"}}"#),
        row(Named(Admin), "delete-database", r#"{:store {:id "NAME-gone"}}"#),
        row(Named(Reader), "database-exists", r#"{:store {:id "NAME"}}"#),
        row(Named(Reader), "connect", r#"{:store {:id "NAME"}}"#),
        row(Named(Reader), "db", "CONN"),
        row(Named(Writer), "transact", "CONN []"),
        row(Named(Reader), "q", "QUERY DB"),
        row(Named(Reader), "query-stats", "QUERY DB"),
        row(Named(Reader), "pull", "DB [*] :db/doc"),
        row(Named(Reader), "pull-many", "DB [*] [:db/doc]"),
        row(Named(Reader), "entity", "DB :db/doc"),
        row(Named(Reader), "datoms", "DB :eavt 1"),
        row(Named(Reader), "seek-datoms", "DB :avet :db/ident :z"),
        row(Named(Reader), "rseek-datoms", "DB :eavt 1"),
        row(Named(Reader), "index-range", "DB {:attrid :db/ident :start :z}"),
        row(Named(Reader), "schema", "DB"),
        row(Named(Reader), "reverse-schema", "DB"),
        row(Named(Reader), "metrics", "DB"),
        // These only compute with the pointer that they are given.
        row(Somewhere(Reader), "release", "CONN"),
        row(Somewhere(Reader), "entity-db", "#datahike/Entity {:db DB :eid 1}"),
        row(Somewhere(Reader), "history", "DB"),
        row(Somewhere(Reader), "as-of", "DB 536870912"),
        row(Somewhere(Reader), "since", "DB 536870912"),
        row(Somewhere(Reader), "commit-id", "DB"),
        row(Somewhere(Reader), "parent-commit-ids", "DB"),
        (Nothing, "HEAD /datahike/swagger.json".to_owned(), String::new()),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_http_route_is_permitted_exactly_as_the_table_says() {
    let (cluster, subjects, _keys) = start().await;
    let (peer, transactors) = cluster.endpoints();
    let (main, web) = (format!("https://{peer}"), cluster.peer.web_url().expect("a web listener"));
    let pair = Caller::new(&cluster, &main, None, Some(PAIR));
    let databases = Arc::new([database(&pair, OWN).await, database(&pair, OTHER).await]);
    let mut runs = tokio::task::JoinSet::new();
    // The table for gRPC shows that every kind of credential gets the same rights from a grant.
    let is_repeated =
        |label: &str| label.contains('-') && !label.starts_with("key") && !label.ends_with("Writer-List");
    for subject in subjects.into_iter().filter(|subject| !is_repeated(&subject.label)) {
        let caller = |url| Caller::new(&cluster, url, subject.files.as_ref(), subject.credential.as_deref());
        runs.spawn(run(caller(&main), subject.clone(), databases.clone()));
        if subject.files.is_none() {
            runs.spawn(run_live(cluster.peer.web_addr().expect("a web listener"), subject.clone()));
        }
        if subject.credential.is_some() {
            runs.spawn(run(Caller { is_native: false, ..caller(&web) }, subject.clone(), databases.clone()));
        }
    }
    let wrong = runs.join_all().await.concat();
    assert!(wrong.is_empty(), "{} wrong outcomes:\n{}", wrong.len(), wrong.join("\n"));

    for (files, status) in [(Some(&cluster.admin), 404), (None, 401)] {
        let caller = Caller::new(&cluster, &format!("https://{}", transactors[0]), files, None);
        for row in rows(&databases[0]) {
            assert_eq!(caller.send(&row).await.0, status, "{} at a transactor", row.1);
        }
    }
    let metrics = pair.send(&(Nothing, "GET /metrics".to_owned(), String::new())).await.1;
    let is_served = |route: &str| {
        let status = UNFINISHED.iter().find(|(name, _)| *name == route).map_or("OK", |(_, status)| status);
        metrics.contains(&format!("annals_calls_total{{method=\"{route}\",status=\"{status}\"}}"))
    };
    let routes = cluster.peer.http_routes().iter().map(|route| route.path);
    let missing: Vec<&str> = routes.filter(|route| !is_served(route)).collect();
    assert!(missing.is_empty(), "these routes need a row with a valid request: {missing:?}");
    cluster.stop().await;
}

fn rows(database: &Database) -> Vec<Row> {
    [native(database), datomic(database), datahike(database)].concat()
}

/// Sends every request, and describes each outcome that the rights of `subject` do not explain.
async fn run(caller: Caller, subject: Subject, databases: Arc<[Database; 2]>) -> Vec<String> {
    // The servers share the threads of the test. On a busy host, all callers at once would make reads time out.
    static CALLERS: Semaphore = Semaphore::const_new(4);
    let _turn = CALLERS.acquire().await.expect("it is never closed");
    let mut wrong = Vec::new();
    for database in databases.iter() {
        let is_relevant = |(needs, line, _): &Row| {
            (database.name == OWN || matches!(needs, Named(_) | Unrestricted(_)))
                && (caller.is_native || caller.has_spelling_for(line))
        };
        for row in rows(database).iter().filter(|row| is_relevant(row)) {
            let (status, body) = caller.send(row).await;
            let expected = expected(subject.rights, row.0, database.name);
            let is_right = match expected {
                None if row.2.contains(":next-token") => {
                    status == (if subject.label == "pair" { 200 } else { 400 })
                }
                None => status < 500 && status != 401 && status != 403,
                Some(code) => {
                    status == (if code == Code::Unauthenticated { 401 } else { 403 })
                        && body.to_uppercase().replace('-', "_").contains(code.as_str())
                }
            };
            if !is_right {
                let (label, url, (_, line, request)) = (&subject.label, &caller.url, row);
                wrong.push(format!("{label} at {url}: {line} {request}: {status} {body}, not {expected:?}"));
            }
        }
    }
    wrong
}

/// As [`run`], for a subscription and then a transaction on a WebSocket.
async fn run_live(web: SocketAddr, subject: Subject) -> Vec<String> {
    let mut wrong = Vec::new();
    for database in [OWN, OTHER] {
        let mut live = Live::connect(web, subject.credential.as_deref().unwrap_or_default()).await;
        live.send(opening(database)).await;
        let error = live.next().await.error;
        let read = (!error.is_empty()).then(|| annals_wire::decode_error(error).code());
        let write = if read.is_some() { read } else { live.transact("[]").await.err() };
        let expected = [Reader, Writer].map(|role| expected(subject.rights, Named(role), database));
        if [read, write] != expected {
            wrong
                .push(format!("{}, live on {database}: {read:?} {write:?}, not {expected:?}", subject.label));
        }
    }
    wrong
}

async fn database(caller: &Caller, name: &'static str) -> Database {
    let post = async |path: &str, body: String| {
        let (status, body) = caller.send(&(Nothing, format!("POST {path}"), body)).await;
        assert_eq!(status, 200, "{body}");
        body
    };
    let entry = |body: &str, key: &str| {
        let map = transit::read(body.as_bytes(), Encoding::Json).expect("Transit");
        map.get(key).map(Edn::to_string).expect(key)
    };
    let value = post("/", format!("{{:op :datomic.catalog/resolve-db :db-name {name:?}}}")).await;
    let entries = format!(":database-id {} :t {}", entry(&value, "database-id"), entry(&value, "t"));
    let chunk = post("/", format!("{{{entries} :op :datoms :index :eavt :chunk 1}}")).await;
    let pointer = post("/datahike/db", format!("[#datahike/Connection [{name:?} :db]]")).await;
    Database { name, entries, token: entry(&chunk, "next-token"), pointer }
}

/// A client with one credential.
struct Caller {
    client: reqwest::Client,
    url: String,
    credential: Option<String>,
    /// Whether it sends the credential as `authorization: Bearer`, rather than as the protocol's own clients do.
    is_native: bool,
}

impl Caller {
    fn new(cluster: &Cluster, url: &str, files: Option<&TlsFiles>, credential: Option<&str>) -> Caller {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&cluster.admin.ca).expect("the CA")).expect("a CA");
        let provider = Arc::new(annals_transport::crypto_provider());
        let config =
            rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = config.expect("TLS 1.3").with_root_certificates(roots);
        let config = match files {
            None => config.with_no_client_auth(),
            Some(files) => {
                let chain = vec![CertificateDer::from_pem_file(&files.cert).expect("a certificate")];
                let key = PrivateKeyDer::from_pem_file(&files.key).expect("a key");
                config.with_client_auth_cert(chain, key).expect("a matching key")
            }
        };
        // The server closes a connection that is idle for a few seconds.
        let client =
            reqwest::Client::builder().no_proxy().timeout(PATIENCE).pool_idle_timeout(Duration::from_secs(1));
        let client = client.tls_backend_preconfigured(config).build().expect("a client");
        Caller { client, url: url.to_owned(), credential: credential.map(str::to_owned), is_native: true }
    }

    /// Whether the protocol of a request has its own way to send this credential.
    fn has_spelling_for(&self, line: &str) -> bool {
        let is_pair = self.credential.as_ref().is_some_and(|credential| credential.contains(':'));
        line.contains("/datahike/") || line.ends_with("/changes") || (line == "POST /" && is_pair)
    }

    /// The status and the body of the response.
    async fn send(&self, (_, line, body): &Row) -> (u16, String) {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        let (content_type, body) = match path {
            "/" => (TRANSIT, transit::to_bytes(&read_one(body).expect("EDN"), Encoding::Json)),
            _ => ("application/edn", body.clone().into_bytes()),
        };
        let method: Method = method.parse().expect("a method");
        let to = |query: &str| self.client.request(method.clone(), format!("{}{path}{query}", self.url));
        let request = match &self.credential {
            None => to(""),
            Some(credential) if self.is_native => to("").bearer_auth(credential),
            Some(pair) if path == "/" => signed(to(""), pair, &body),
            Some(credential) if path.ends_with("/changes") => to(&format!("?access_token={credential}")),
            Some(credential) if fastrand::bool() => to("").header("token", credential),
            Some(credential) => to("").header("authorization", format!("token {credential}")),
        };
        let response =
            request.header("content-type", content_type).body(body).send().await.expect("a response");
        match response.status().as_u16() {
            200 if path.ends_with("/changes") => (200, String::new()),
            status => (status, response.text().await.expect("a whole body")),
        }
    }
}

/// Signs a request as Datomic's client does.
fn signed(request: RequestBuilder, pair: &str, body: &[u8]) -> RequestBuilder {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let hash = |bytes: &[u8]| hex(digest::digest(&digest::SHA256, bytes).as_ref());
    let (key, secret) = pair.split_once(':').expect("a pair");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_millis();
    let date = instant_text(now as i64)[..19].replace(['-', ':'], "") + "Z";
    let (scope, body) = (format!("{}/none/peer-server/aws4_request", &date[..8]), hash(body));
    let names = "content-type;host;x-amz-content-sha256;x-amz-date;x-amz-target";
    let lines = format!("content-type:{TRANSIT}\nhost:db\nx-amz-content-sha256:{body}\nx-amz-date:{date}\n");
    let canonical = hash(format!("POST\n/\n\n{lines}\n{names}\n{body}").as_bytes());
    let text = format!("AWS4-HMAC-SHA256\n{date}\n{scope}\n{canonical}");
    let sign = |key: Vec<u8>, part: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
    };
    let signature =
        hex(&scope.split('/').chain([text.as_str()]).fold(format!("AWS4{secret}").into_bytes(), sign));
    let authorization =
        format!("AWS4-HMAC-SHA256 Credential={key}/{scope}, SignedHeaders={names}, Signature={signature}");
    let request = request.header("authorization", authorization).header("x-cognitect-host", "db");
    request.header("x-amz-date", date).header("x-amz-content-sha256", body)
}
