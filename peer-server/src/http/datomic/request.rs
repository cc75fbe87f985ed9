//! The operations of the protocol, and the translation of each request map.
//!
//! Only the body determines the operation: the `x-nano-*` headers that repeat parts of it are not signed. Unknown keys
//! are ignored, because the client forwards the application's whole argument map.

use annals_edn::{Code, Edn, Error, Node};
use annals_formats::transit::{self, Encoding};
use annals_server::auth::routes::{Access, Lifetime, Route, ScopeRule};
use annals_transport::Role;
use annals_wire::footprint::Footprint;
use annals_wire::v1;
use annals_wire::value::literal;
use bytes::Bytes;

use super::token::{self, Position};
use super::{database, fields, query};
use crate::Result;
use crate::api::read::AnyRead;
use crate::api::read::speculate::clock;

/// The default of `:limit` and of `:chunk`.
const DEFAULT_ROWS: i64 = 1000;
/// The maximum number of rows in a chunk.
const MAX_CHUNK_ROWS: i64 = 1_000_000;
/// Every chunk carries its request to the client and back. The default chunk therefore grows by [`DEFAULT_ROWS`] for
/// each this many bytes of the request, which keeps the cost per row constant.
const REQUEST_BYTES_PER_CHUNK: usize = 64 << 10;
/// The maximum size of a pulled entity.
const PULL_BYTES: u32 = 64 << 20;

/// The route of a request until its body has been read.
pub(super) static ENTRY: Route = route("datomic/request", Role::Reader);

pub(super) static OPERATIONS: [Operation; 14] = [
    reader("datomic.catalog/list-dbs", "datomic/list-dbs", |_| Ok(Request::ListDatabases)),
    reader("datomic.catalog/resolve-db", "datomic/resolve-db", resolve),
    reader("status", "datomic/status", |body| database::of_connection(&body.map).map(Request::Status)),
    reader("with-db", "datomic/with-db", |body| database::of_connection(&body.map).map(Request::WithDb)),
    reader("with", "datomic/with", with),
    reader("pull", "datomic/pull", pull),
    reader("db-stats", "datomic/db-stats", stats),
    reader("q", "datomic/q", q),
    reader("datoms", "datomic/datoms", datoms),
    reader("index-range", "datomic/index-range", index_range),
    reader("index-pull", "datomic/index-pull", index_pull),
    reader("tx-range", "datomic/tx-range", tx_range),
    reader("next", "datomic/next", next),
    Operation { name: "transact", route: route("datomic/transact", Role::Writer), translate: transact },
];

/// A value of `:op`.
pub(super) struct Operation {
    name: &'static str,
    pub route: Route,
    translate: Translate,
}

type Translate = fn(&Body) -> Result<Request>;

/// The body of a request, as received and as data.
struct Body {
    bytes: Bytes,
    encoding: Encoding,
    map: Edn,
}

/// A translated request.
pub(super) enum Request {
    ListDatabases,
    /// `:status`, and `:datomic.catalog/resolve-db`, whose database has only a name.
    Status(v1::DatabaseValue),
    WithDb(v1::DatabaseValue),
    Transact(Write<v1::TransactRequest>),
    /// The new transaction is the last one of the database value.
    With(Write<v1::SpeculateRequest>),
    Pull {
        request: v1::PullRequest,
        selects_id: bool,
    },
    Stats(v1::DbStatsRequest),
    Rows(AnyRead, Paging),
    Log(v1::LogRequest, Paging),
}

/// A request with transaction data.
pub(super) struct Write<R> {
    pub request: R,
    /// Its compare-and-swap forms with their indexes, whose operands a failure reports.
    pub swaps: Vec<(usize, Edn)>,
}

/// The part of a chunked result that a request asks for.
pub(super) struct Paging {
    pub offset: u64,
    pub limit: Option<u64>,
    /// The maximum number of rows in this chunk.
    pub chunk: u32,
    /// The body of the request for the first chunk.
    pub body: Bytes,
    /// `None` for the first chunk.
    pub position: Option<Position>,
}

/// The route of a request, and its translation. The caller is authorized for the route before it gets any error of the
/// translation.
pub(super) fn read(bytes: &Bytes, encoding: Encoding) -> Result<(&'static Route, Result<Request>)> {
    let body = Body::read(bytes.clone(), encoding)?;
    let operation = body.operation()?;
    Ok((&operation.route, (operation.translate)(&body)))
}

/// The memory of a request. Its operation is not known before it is parsed, but only transactions have `:tx-data`.
/// They are forwarded, or reserve their own memory when they are evaluated speculatively.
pub(super) fn footprint(bytes: &Bytes, encoding: Encoding) -> Footprint {
    const TX_DATA: &[u8] = b"~:tx-data";
    let mut own = transit::footprint(bytes, encoding);
    if bytes.windows(TX_DATA.len()).any(|window| window == TX_DATA) {
        return own.forwarded();
    }
    // The request for a further chunk has the first request in its token, and little else. Its arguments are
    // usually not interpreted again, because its cursor is parked.
    let of_token = || {
        let map = transit::read(bytes, encoding).ok()?;
        Some(transit::footprint(&token::read_continuation(map.get("next-token")?).ok()?.1, encoding))
    };
    if own.parsed < 2 * bytes.len() {
        own += of_token().unwrap_or_default().forwarded();
    }
    own
}

const fn route(name: &'static str, role: Role) -> Route {
    Route::http(name, Access::Needs(role), ScopeRule::Databases, Lifetime::Bounded)
}

const fn reader(name: &'static str, path: &'static str, translate: Translate) -> Operation {
    Operation { name, route: route(path, Role::Reader), translate }
}

impl Body {
    fn read(bytes: Bytes, encoding: Encoding) -> Result<Body> {
        Ok(Body { map: transit::read(&bytes, encoding)?, bytes, encoding })
    }

    fn operation(&self) -> Result<&'static Operation> {
        let name = fields::required(&self.map, "op")?.as_keyword();
        let name = name.ok_or_else(|| fields::expected("op", "a keyword"))?.as_str();
        OPERATIONS.iter().find(|operation| operation.name == name).ok_or_else(|| unsupported(name))
    }

    fn paging(&self) -> Result<Paging> {
        let default_chunk = DEFAULT_ROWS * (1 + (self.bytes.len() / REQUEST_BYTES_PER_CHUNK) as i64);
        let chunk = fields::integer(&self.map, "chunk", 1)?.unwrap_or(default_chunk);
        Ok(Paging {
            offset: fields::integer(&self.map, "offset", 0)?.unwrap_or(0).min(1 << 62).cast_unsigned(),
            limit: u64::try_from(fields::integer(&self.map, "limit", -1)?.unwrap_or(DEFAULT_ROWS)).ok(),
            chunk: chunk.min(MAX_CHUNK_ROWS) as u32,
            body: self.bytes.clone(),
            position: None,
        })
    }

    /// The options of a read. [`Paging`] has the rest.
    fn options(&self) -> Result<v1::StreamOptions> {
        let timeout_ms = fields::timeout_ms(&self.map)?;
        // Format 3 would only be converted back to one map per row.
        Ok(v1::StreamOptions { timeout_ms, row_format: 2, ..v1::StreamOptions::default() })
    }

    /// The index, and the keys under which the client sends its components.
    fn index(&self) -> Result<(v1::IndexKind, [&'static str; 3])> {
        match fields::required(&self.map, "index")?.as_keyword().map(|index| index.as_str()) {
            Some("eavt") => Ok((v1::IndexKind::Eavt, ["e", "a", "v"])),
            Some("aevt") => Ok((v1::IndexKind::Aevt, ["a", "e", "v"])),
            Some("avet") => Ok((v1::IndexKind::Avet, ["a", "v", "e"])),
            Some("vaet") => Ok((v1::IndexKind::Vaet, ["v", "a", "e"])),
            _ => Err(fields::expected("index", ":eavt, :aevt, :avet or :vaet")),
        }
    }

    fn value(&self, key: &str) -> v1::Value {
        self.map.get(key).map_or_else(annals_wire::value::nil, literal)
    }

    fn tx_data(&self) -> Result<&[Edn]> {
        fields::required(&self.map, "tx-data")?;
        fields::elements(&self.map, "tx-data").map_err(|_| {
            Error::new(Code::NotTransactionData, ":tx-data must be a collection of lists and maps")
                .hint("put a single entity map in a vector")
        })
    }
}

fn unsupported(name: &str) -> Error {
    let name = &name[..name.floor_char_boundary(80)];
    let error = Error::new(Code::Unsupported, format!("the operation :{name} is not supported"));
    match name {
        "datomic.catalog/create-db" => error.hint("run `annals db create NAME`"),
        "datomic.catalog/delete-db" => error.hint("run `annals db delete NAME`"),
        _ => error.hint("see docs/from-datomic.md"),
    }
}

fn resolve(body: &Body) -> Result<Request> {
    let name = fields::string(&body.map, "db-name")?;
    Ok(Request::Status(database::at_least(name, &Default::default(), 0)))
}

fn transact(body: &Body) -> Result<Request> {
    let v1::DatabaseValue { name, incarnation, .. } = database::of_connection(&body.map)?;
    let Node::Uuid(id) = fields::required(&body.map, "tx-id")?.node else {
        return Err(Error::new(Code::TransactionIdInvalid, ":tx-id must be a UUID"));
    };
    let forms = body.tx_data()?;
    let values = v1::ValueList { values: forms.iter().map(literal).collect() };
    let request = v1::TransactRequest {
        database: name,
        incarnation,
        tx_id: Bytes::copy_from_slice(&id.bits().to_be_bytes()),
        timeout_ms: fields::timeout_ms(&body.map)?,
        data: Some(v1::TransactionData { data: Some(v1::transaction_data::Data::Forms(values)) }),
        ..v1::TransactRequest::default()
    };
    Ok(Request::Transact(Write { request, swaps: swaps(forms) }))
}

fn with(body: &Body) -> Result<Request> {
    let (mut database, forms) = (database::value(&body.map)?, body.tx_data()?);
    // Every later request evaluates the transactions again, and must get the same instants.
    if database.with.is_empty() {
        database.with_instant_ms = Some(clock());
    }
    database.with.push(Edn::vector(forms.to_vec()).to_string());
    let timeout_ms = fields::timeout_ms(&body.map)?;
    let request = v1::SpeculateRequest { database: Some(database), timeout_ms, ..Default::default() };
    Ok(Request::With(Write { request, swaps: swaps(forms) }))
}

fn swaps(forms: &[Edn]) -> Vec<(usize, Edn)> {
    let is_swap = |form: &Edn| {
        let operation = form.as_seq().and_then(|items| items.first()?.as_keyword());
        operation.is_some_and(|operation| matches!(operation.as_str(), "db/cas" | "db.fn/cas"))
    };
    forms.iter().enumerate().filter(|(_, form)| is_swap(form)).map(|(at, form)| (at, form.clone())).collect()
}

fn pull(body: &Body) -> Result<Request> {
    let request = v1::PullRequest {
        database: Some(database::value(&body.map)?),
        pattern: query::selector(&body.map)?,
        entities: vec![fields::required(&body.map, "eid")?.to_string()],
        timeout_ms: fields::timeout_ms(&body.map)?,
        answer_bytes: PULL_BYTES,
        ..v1::PullRequest::default()
    };
    Ok(Request::Pull { request, selects_id: query::selects_id(&body.map) })
}

fn stats(body: &Body) -> Result<Request> {
    let (database, timeout_ms) = (Some(database::value(&body.map)?), fields::timeout_ms(&body.map)?);
    Ok(Request::Stats(v1::DbStatsRequest { database, timeout_ms }))
}

fn q(body: &Body) -> Result<Request> {
    Ok(Request::Rows(AnyRead::Query(query::request(&body.map, body.options()?)?), body.paging()?))
}

fn datoms(body: &Body) -> Result<Request> {
    let (index, keys) = body.index()?;
    // The JavaScript client sends the components as the application gave them.
    let mut components: Vec<v1::Value> = match fields::elements(&body.map, "components")? {
        [] => keys.iter().map(|key| body.value(key)).collect(),
        given => given.iter().map(literal).collect(),
    };
    while components.pop_if(|last| matches!(last.kind, Some(v1::value::Kind::NilValue(_)))).is_some() {}
    scan(body, index, v1::DatomsMode::Datoms, components)
}

fn index_range(body: &Body) -> Result<Request> {
    fields::required(&body.map, "attrid")?;
    let components = ["attrid", "start", "end"].map(|key| body.value(key));
    scan(body, v1::IndexKind::Avet, v1::DatomsMode::Range, components.into())
}

fn scan(body: &Body, index: v1::IndexKind, mode: v1::DatomsMode, values: Vec<v1::Value>) -> Result<Request> {
    let request = v1::DatomsRequest {
        database: Some(database::value(&body.map)?),
        index: index.into(),
        mode: mode.into(),
        component_values: values,
        options: Some(body.options()?),
        ..v1::DatomsRequest::default()
    };
    Ok(Request::Rows(AnyRead::Datoms(request), body.paging()?))
}

fn index_pull(body: &Body) -> Result<Request> {
    let request = v1::IndexPullRequest {
        database: Some(database::value(&body.map)?),
        index: body.index()?.0.into(),
        selector: query::selector(&body.map)?,
        start_values: fields::elements(&body.map, "start")?.iter().map(literal).collect(),
        reverse: body.map.get("reverse").and_then(Edn::as_bool) == Some(true),
        options: Some(body.options()?),
        ..v1::IndexPullRequest::default()
    };
    Ok(Request::Rows(AnyRead::IndexPull(request), body.paging()?))
}

fn tx_range(body: &Body) -> Result<Request> {
    let request = v1::LogRequest {
        database: Some(database::of_connection(&body.map)?),
        start: fields::time_point(&body.map, "start")?,
        end: fields::time_point(&body.map, "end")?,
        options: Some(body.options()?),
        ..v1::LogRequest::default()
    };
    Ok(Request::Log(request, body.paging()?))
}

/// Translates the request in the token. The other keys only echo the previous chunk.
fn next(body: &Body) -> Result<Request> {
    let (position, first) = token::read_continuation(fields::required(&body.map, "next-token")?)?;
    let first = Body::read(first, body.encoding).map_err(|_| token::invalid())?;
    let operation = first.operation().ok().filter(|operation| operation.name != "next");
    let mut request = (operation.ok_or_else(token::invalid)?.translate)(&first)?;
    match &mut request {
        Request::Rows(_, paging) | Request::Log(_, paging) => paging.position = Some(position),
        _ => return Err(token::invalid()),
    }
    Ok(request)
}
