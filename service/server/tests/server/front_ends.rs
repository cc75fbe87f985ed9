//! HTTP front ends behind the middleware: a small one, a server for it, and its clients.

mod access;
mod browsers;
mod failures;
mod http1;
mod websocket_client;
mod websockets;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::audit::{Audit, AuditConfig, AuditLevel};
use annals_server::auth::routes::Access::{Needs, Open};
use annals_server::auth::routes::Lifetime::{Bounded, Unbounded};
use annals_server::auth::routes::Route;
use annals_server::auth::routes::ScopeRule::Databases;
use annals_server::front_end::{
    Credential, Exchange, FrontEnd, FrontEnds, Head, HttpOptions, Response, method_not_allowed,
    public_details, streamed,
};
use annals_server::{AccessControl, Limits, Server};
use annals_transport::Role;
use annals_wire::error::RECONNECT;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use http::{Method, Version};
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::watch;

use crate::stand::{Stand, TIMEOUT, until};

const VERSIONS: [Version; 2] = [Version::HTTP_11, Version::HTTP_2];
const PAIR: &str = "app:secret";
const BODY_BYTES: usize = 1 << 20;
/// The size of the first chunk of a failing stream. It exceeds the buffers of TLS and the windows of HTTP/2.
const CHUNK_BYTES: usize = 6 << 20;

static READ: Route = Route::http("t/read", Needs(Role::Reader), Databases, Bounded);
static WRITE: Route = Route::http("t/write", Needs(Role::Writer), Databases, Bounded);
static ADMIN: Route = Route::http("t/admin", Needs(Role::Admin), Databases, Bounded);
static EVENTS: Route = Route::http("t/events", Needs(Role::Reader), Databases, Unbounded);
static OPEN: Route = Route::http("t/open", Open, Databases, Bounded);
static ROUTES: [&Route; 5] = [&READ, &WRITE, &ADMIN, &EVENTS, &OPEN];

/// Serves `/t/ROUTE/BEHAVIOR`. The header `token: KEY SECRET` stands in for a signature.
#[derive(Default)]
struct Fake {
    /// The number of requests and streams that it is working on.
    running: watch::Sender<usize>,
}

/// Counts as running until it is dropped.
struct Work(Arc<Fake>);

impl Drop for Work {
    fn drop(&mut self) {
        self.0.running.send_modify(|count| *count -= 1);
    }
}

impl FrontEnd for Fake {
    fn routes(&self) -> Vec<&'static Route> {
        ROUTES.to_vec()
    }

    fn route(&self, head: &Head) -> Option<Result<&'static Route, Error>> {
        let route = ROUTES.into_iter().find(|route| head.uri.path()[1..].starts_with(route.path))?;
        assert!(head.method != Method::TRACE, "a defect");
        Some(if head.method == Method::DELETE { Err(method_not_allowed("GET, POST")) } else { Ok(route) })
    }

    fn credential(&self, head: &Head) -> Result<Option<Credential>, Error> {
        let Some(token) = head.headers.get("token") else { return Ok(None) };
        let malformed = || Error::new(Code::Unauthenticated, "the token is malformed");
        let (key, signed) = token.to_str().unwrap().split_once(' ').ok_or_else(malformed)?;
        let (key, signed) = (key.to_owned(), signed.to_owned());
        Ok(Some(Credential::Signature { key, verify: Box::new(move |secret| secret == signed) }))
    }

    fn serve(self: Arc<Self>, exchange: Exchange) -> BoxFuture<'static, Result<Response, Error>> {
        Box::pin(respond(self, exchange))
    }

    fn rejection(&self, _: &Head, error: &Error) -> (&'static str, Vec<u8>) {
        let details: Vec<&str> = public_details(error).map(|(name, _)| name).collect();
        ("text/x-fake", format!("{error} [{}]", details.join(" ")).into_bytes())
    }
}

async fn respond(fake: Arc<Fake>, mut exchange: Exchange) -> Result<Response, Error> {
    let head = exchange.head().clone();
    assert!(!head.headers.contains_key("authorization") && !head.headers.contains_key("token"));
    let behavior = head.uri.path().split('/').nth(3).unwrap_or_default();
    if let Some(route) = ROUTES.into_iter().find(|route| route.path[2..] == *behavior) {
        exchange.reroute(route)?;
    }
    if behavior == "socket" {
        return exchange.accept_websocket(Arc::new(websockets::Echo(fake)));
    }
    fake.running.send_modify(|count| *count += 1);
    let work = Work(fake);
    let endless = |chunk: Vec<u8>, pause: Duration, work: Work| {
        streamed(stream::unfold((Bytes::from(chunk), work), move |(chunk, work)| async move {
            tokio::time::sleep(pause).await;
            Some((Ok(chunk.clone()), (chunk, work)))
        }))
    };
    let start =
        || stream::iter([vec![b'x'; CHUNK_BYTES], b"last".to_vec()]).map(|data| Ok(Bytes::from(data)));
    let body = match behavior {
        _ if head.uri.query() == Some("wait") => std::future::pending().await,
        "panic" => panic!("a defect"),
        "stale" => return Err(Error::new(Code::AccessStale, "cut off").with(RECONNECT, true)),
        "ticks" => endless(b"tick\n".to_vec(), Duration::from_millis(5), work),
        "flood" => endless(vec![b'x'; 256 << 10], Duration::ZERO, work),
        "fails" => streamed(start().chain(stream::iter([Err(Error::new(Code::RowsBudgetExceeded, "big"))]))),
        "panics" => streamed(start().chain(stream::poll_fn(|_| panic!("a defect")))),
        "ends" => streamed(start()),
        _ if *exchange.route() == OPEN => "open".into(),
        _ => {
            let length = exchange.body(BODY_BYTES).await?.len();
            format!("{} {length}", exchange.caller()?.principal().id()).into()
        }
    };
    Ok(Response::new(body))
}

/// A server with the fake front end, a web listener in plain text, and the pair [`PAIR`].
struct Site {
    stand: Stand,
    web: SocketAddr,
    access: AccessControl,
    fake: Arc<Fake>,
    audit: TempDir,
}

impl Site {
    async fn start() -> Self {
        Self::with_limits(Limits::clients()).await
    }

    async fn with_limits(limits: Limits) -> Self {
        Self::with(limits, &HttpOptions::default(), |server| server).await
    }

    async fn with(limits: Limits, options: &HttpOptions, configure: impl FnOnce(Server) -> Server) -> Self {
        let (access, fake, audit) =
            (AccessControl::default(), Arc::new(Fake::default()), tempfile::tempdir().unwrap());
        access.set_pairs(vec![("app".into(), "secret".into())], Vec::new(), None);
        let config = AuditConfig { level: AuditLevel::Writes, file: Some(audit.path().join("audit.log")) };
        let mut web = None;
        let stand = Stand::configured(limits, 4096, |server| {
            let (server, address) = configure(server).with_web("127.0.0.1:0", None).unwrap();
            web = Some(address);
            let front_ends = FrontEnds::new(vec![fake.clone()], options).unwrap();
            let server = server.with_front_ends(front_ends).with_audit(Audit::new(&config).unwrap());
            server.with_access(access.clone())
        });
        let stand = stand.await;
        Self { stand, web: web.unwrap(), access, fake, audit }
    }

    /// A client of the main port, with a certificate for `role` or without one.
    fn client(&self, version: Version, role: Option<Role>) -> Client {
        let files = role.map(|role| self.stand.client_files(role.as_str(), &[role]));
        let mut config = self.stand.client_config(files);
        config.alpn_protocols = Vec::from_iter((version == Version::HTTP_2).then(|| b"h2".to_vec()));
        let builder =
            reqwest::Client::builder().no_proxy().timeout(TIMEOUT).tls_backend_preconfigured(config);
        Client { http: builder.build().unwrap(), url: format!("https://{}", self.stand.endpoint()) }
    }

    /// Waits until the front end works on `count` requests.
    async fn running(&self, count: usize) {
        let mut running = self.fake.running.subscribe();
        tokio::time::timeout(TIMEOUT, running.wait_for(|now| *now == count)).await.unwrap().unwrap();
    }

    /// Waits until `count` calls of `route` have ended with `status`.
    async fn counted(&self, route: &str, status: &str, count: usize) {
        let line = format!("annals_calls_total{{method=\"{route}\",status=\"{status}\"}} {count}\n");
        until(|| self.stand.metrics.text(), |text| text.contains(&line)).await;
    }

    /// Waits for `count` audit records.
    async fn records(&self, count: usize) -> Vec<Value> {
        let read = || std::fs::read_to_string(self.audit.path().join("audit.log")).unwrap_or_default();
        let text = until(read, |text| text.matches('\n').count() >= count).await;
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

struct Client {
    http: reqwest::Client,
    url: String,
}

impl Client {
    fn request(&self, method: Method, path: &str) -> reqwest::RequestBuilder {
        self.http.request(method, format!("{}{path}", self.url))
    }

    fn get(&self, path: &str) -> reqwest::RequestBuilder {
        self.request(Method::GET, path)
    }

    /// Sends a GET with [`PAIR`].
    async fn send(&self, path: &str) -> reqwest::Response {
        self.get(path).bearer_auth(PAIR).send().await.unwrap()
    }
}

/// The status and the body.
async fn outcome(request: reqwest::RequestBuilder) -> String {
    let response = request.send().await.unwrap();
    format!("{} {}", response.status().as_u16(), response.text().await.unwrap())
}

/// The data of a response, and whether its transfer was complete.
async fn received(mut response: reqwest::Response) -> (Vec<u8>, bool) {
    let mut data = Vec::new();
    loop {
        match response.chunk().await {
            Ok(Some(chunk)) => data.extend_from_slice(&chunk),
            Ok(None) => return (data, true),
            Err(error) => {
                assert!(!error.is_timeout());
                return (data, false);
            }
        }
    }
}
