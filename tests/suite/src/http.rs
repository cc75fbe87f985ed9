//! The HTTP protocols as systems under test: `native` is the API under `/v1`, and `datomic` is Datomic's transit
//! protocol.
//!
//! The thin client creates the databases, looks up what the runner needs, and runs the steps that a protocol cannot
//! express.

mod datomic;
mod native;

use annals_client::Client;
use annals_edn::{Code, Edn, Error};
use annals_query::ast::Input;

use crate::remote::{Remote, RemoteDatabase};
use crate::system::{Database, Feature, Options, Point, System, View};

/// A protocol of the web listener.
#[derive(Clone, Copy, Debug)]
pub enum Protocol {
    /// The native API, in typed JSON.
    Native,
    /// Datomic's client protocol, in transit over MessagePack.
    Datomic,
}

/// Runs cases against the web listener of a peer server.
pub struct OverHttp {
    remote: Remote,
    endpoint: Endpoint,
    protocol: Protocol,
}

/// A web listener, and a bearer credential for it.
#[derive(Clone)]
struct Endpoint {
    client: reqwest::Client,
    url: String,
    key: String,
}

impl OverHttp {
    /// Sends requests to `url` with the bearer credential `key`. `client` connects to the same peer server.
    ///
    /// # Errors
    /// `INTERNAL` if a runtime or an HTTP client cannot be created.
    pub fn new(client: Client, protocol: Protocol, url: &str, key: &str) -> Result<OverHttp, Error> {
        let http = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().map_err(fault)?;
        let endpoint = Endpoint { client: http, url: url.to_owned(), key: key.to_owned() };
        Ok(OverHttp { remote: Remote::new(client)?, endpoint, protocol })
    }

    fn wrap(&self, remote: RemoteDatabase) -> Box<dyn Database> {
        let endpoint = self.endpoint.clone();
        match self.protocol {
            Protocol::Native => Box::new(native::Native { remote, endpoint }),
            Protocol::Datomic => Box::new(datomic::Datomic { remote, endpoint }),
        }
    }
}

impl System for OverHttp {
    fn create(&self, options: Options) -> Result<Box<dyn Database>, Error> {
        Ok(self.wrap(self.remote.fresh(options)?))
    }

    fn open(&self, name: &str) -> Result<Option<Box<dyn Database>>, Error> {
        Ok(self.remote.loaded(name)?.map(|remote| self.wrap(remote)))
    }

    fn offers(&self, feature: Feature) -> bool {
        self.remote.offers(feature)
    }
}

impl Endpoint {
    /// Returns whether the status is a success, and the body.
    async fn post(&self, path: &str, content_type: &str, body: Vec<u8>) -> Result<(bool, Vec<u8>), Error> {
        let request = self.client.post(format!("{}{path}", self.url)).bearer_auth(&self.key);
        let response = request.header("content-type", content_type).body(body).send().await.map_err(fault)?;
        Ok((response.status().is_success(), response.bytes().await.map_err(fault)?.to_vec()))
    }
}

/// An error that fails the case, even if it expects an error.
fn fault(cause: impl std::fmt::Debug) -> Error {
    Error::new(Code::Internal, format!("{cause:?}"))
}

/// The error that a response describes.
fn rejection(code: &str, message: Option<&Edn>, details: Option<&Edn>) -> Error {
    let message = message.and_then(Edn::as_str).unwrap_or_default();
    let Some(known) = Code::from_name(code) else { return fault(code) };
    let error = Error::new(known, message);
    let details = details.and_then(Edn::as_map).unwrap_or_default().iter();
    details.fold(error, |error, (name, value)| error.with(name_of(name), value.as_str().unwrap_or_default()))
}

fn name_of(form: &Edn) -> String {
    form.as_keyword().map(|name| name.as_str()).or(form.as_str()).unwrap_or_default().to_owned()
}

/// The entries of a request map.
type Fields = Vec<(&'static str, Edn)>;

fn map(fields: Fields) -> Edn {
    Edn::map(fields.into_iter().map(|(key, value)| (Edn::keyword(key), value)).collect())
}

fn member<'a, T>(form: &'a Edn, key: &str, cast: fn(&'a Edn) -> Option<T>) -> Result<T, Error> {
    form.get(key).and_then(cast).ok_or_else(|| fault(format!("no valid {key} in {form}")))
}

fn tempids(report: &Edn) -> Result<Vec<(String, i64)>, Error> {
    let tempid = |(name, id): &(Edn, Edn)| Ok((name_of(name), id.as_long().ok_or_else(|| fault(id))?));
    member(report, "tempids", Edn::as_map)?.iter().map(tempid).collect()
}

/// The entries of a view, whose keys are the same in both protocols.
fn view_fields(view: &View) -> Fields {
    let points = [("as-of", view.as_of), ("since", view.since)];
    let points = points.into_iter().filter_map(|(key, at)| Some((key, point(at?))));
    points.chain([("history", Edn::bool(view.history))]).collect()
}

fn point(point: Point) -> Edn {
    match point {
        Point::T(t) => Edn::long(t),
        Point::Instant(ms) => Edn::instant(ms),
    }
}

/// The view of a query argument `#annals/db {…}`.
fn other_view(argument: &Edn) -> Option<&[(Edn, Edn)]> {
    argument.as_tagged().filter(|(tag, _)| *tag == "annals/db")?.1.as_map()
}

/// The `:index`, `:start`, `:reverse`, `:offset` and `:limit` of an index pull.
fn walk_fields(request: &Edn) -> Fields {
    let keys = [("index", "index"), ("start", "start"), ("reverse", "reverse"), ("reverse", "reverse?")];
    let keys = keys.into_iter().chain([("offset", "offset"), ("limit", "limit")]);
    let given = keys.filter_map(|(key, given)| Some((key, request.get(given)?.clone())));
    given.filter(|(_, value)| value.as_long() != Some(-1)).collect()
}

/// An element of `:in`.
struct Declared {
    /// Whether it is `$`.
    is_main: bool,
    /// Whether it takes rules or a pull pattern.
    is_edn: bool,
}

/// The inputs of a query, or only `$` if it is invalid.
fn declared_inputs(query: &Edn) -> Vec<Declared> {
    let Ok(query) = annals_query::parse_inputs(query) else {
        return vec![Declared { is_main: true, is_edn: false }];
    };
    let main = query.sources.iter().find(|source| source.name.as_str() == "$").map(|source| source.input);
    let declared = |(at, input): (usize, &Input)| Declared {
        is_main: main == Some(at),
        is_edn: matches!(input, Input::Rules(_) | Input::Pull(..)),
    };
    query.inputs.iter().enumerate().map(declared).collect()
}
