//! Serves the files of the web console under `/console/`, on the web listener (docs/console.md).
//!
//! The console is an ordinary client of the native API, so its files need no credential. `client/console/check generate`
//! builds them into `console/generated`. Each is compressed when it is first requested.

use std::io::Write;
use std::sync::{Arc, OnceLock};

use annals_edn::{Code, Error};
use annals_server::auth::routes::{Access, Lifetime, Route, ScopeRule};
use annals_server::front_end::{
    Exchange, FrontEnd, Head, Listener, Response, method_not_allowed, with_status,
};
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::BoxFuture;
use http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE,
    ETAG, LOCATION, REFERRER_POLICY, VARY,
};
use http::{HeaderValue, Method, StatusCode};

use super::caching::is_current;
use crate::Result;

const PREFIX: &str = "/console";
/// The only files whose names contain no hash of their contents.
const UNVERSIONED: [&str; 2] = [PAGE, "licenses.txt"];
const PAGE: &str = "index.html";
/// Users paste credentials into the page, so it can talk only to its own origin, cannot be framed, and cannot turn a
/// string into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

static ROUTE: Route = Route::http("console", Access::Open, ScopeRule::Cluster, Lifetime::Bounded);
static FILES: &[(&str, &[u8])] = include!("console/generated/files.rs");

/// The front end of the console.
pub(crate) struct Console {
    is_enabled: bool,
    /// For each of [`FILES`].
    compressed: Vec<OnceLock<Compressed>>,
}

struct Compressed {
    gzip: Bytes,
    etag: String,
}

impl Console {
    pub(crate) fn new(is_enabled: bool) -> Console {
        Console { is_enabled, compressed: FILES.iter().map(|_| OnceLock::new()).collect() }
    }

    fn respond(&self, head: &Head) -> Result<Response> {
        if !self.is_enabled || head.listener != Listener::Web {
            return Err(not_found("the console is not served on this port")
                .hint("set web.console = true, and open /console/ on the web listener"));
        }
        let name = match &head.uri.path()[PREFIX.len()..] {
            "" => return Ok(redirect()),
            "/" => PAGE,
            path => &path[1..],
        };
        let at = FILES.iter().position(|(known, _)| *known == name).ok_or_else(|| {
            not_found("the console has no such file").hint("reload the page; it may be from another release")
        })?;
        let (name, plain) = FILES[at];
        Ok(file(head, name, plain, self.compressed[at].get_or_init(|| Compressed::of(plain))))
    }
}

impl FrontEnd for Console {
    fn routes(&self) -> Vec<&'static Route> {
        vec![&ROUTE]
    }

    fn route(&self, head: &Head) -> Option<Result<&'static Route>> {
        let rest = head.uri.path().strip_prefix(PREFIX)?;
        let is_get = head.method == Method::GET || head.method == Method::HEAD;
        let route = || if is_get { Ok(&ROUTE) } else { Err(method_not_allowed("GET, HEAD")) };
        (rest.is_empty() || rest.starts_with('/')).then(route)
    }

    fn serve(self: Arc<Self>, exchange: Exchange) -> BoxFuture<'static, Result<Response>> {
        Box::pin(async move { self.respond(exchange.head()) })
    }

    fn rejection(&self, _: &Head, error: &Error) -> (&'static str, Vec<u8>) {
        let text = format!("{}\n{}\n", error.message(), error.hint_text().unwrap_or_default());
        (content_type(".txt"), text.into_bytes())
    }
}

impl Compressed {
    fn of(plain: &[u8]) -> Compressed {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let gzip = encoder.write_all(plain).and_then(|()| encoder.finish()).expect("a vector accepts writes");
        Compressed { gzip: gzip.into(), etag: format!("\"{}\"", &blake3::hash(plain).to_hex()[..32]) }
    }
}

fn file(head: &Head, name: &str, plain: &'static [u8], Compressed { gzip, etag }: &Compressed) -> Response {
    let mut response = Response::default();
    if is_current(head, etag) {
        *response.status_mut() = StatusCode::NOT_MODIFIED;
    } else {
        let mut body = Bytes::from_static(plain);
        if accepts_gzip(head) {
            response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            body = gzip.clone();
        }
        response.headers_mut().insert(CONTENT_LENGTH, body.len().into());
        *response.body_mut() = body.into();
    }
    let cache_control = if UNVERSIONED.contains(&name) { "no-cache" } else { "max-age=31536000, immutable" };
    let headers = [
        (CONTENT_TYPE, content_type(name)),
        (CACHE_CONTROL, cache_control),
        (VARY, "Accept-Encoding"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (REFERRER_POLICY, "no-referrer"),
    ];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    // The tag is weak, because both encodings share it.
    response.headers_mut().extend(HeaderValue::try_from(format!("W/{etag}")).map(|etag| (ETAG, etag)));
    response
}

/// Adds the trailing slash that the page's relative URLs need. The location is relative too, for a proxy's subpath.
fn redirect() -> Response {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::FOUND;
    response.headers_mut().insert(LOCATION, HeaderValue::from_static("console/"));
    response
}

fn accepts_gzip(head: &Head) -> bool {
    let lines = head.headers.get_all(ACCEPT_ENCODING).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, ""));
        let weight = weight.split_once('=').and_then(|(_, weight)| weight.trim().parse::<f32>().ok());
        name.trim().eq_ignore_ascii_case("gzip") && weight.is_none_or(|weight| weight > 0.0)
    })
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    }
}

fn not_found(message: &str) -> Error {
    with_status(Error::new(Code::InvalidArgument, message), StatusCode::NOT_FOUND)
}
