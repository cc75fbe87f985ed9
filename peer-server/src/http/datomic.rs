//! Datomic's client protocol, at `POST /` (docs/from-datomic.md).
//!
//! A request is one Transit map whose `:op` names the operation, and the response is another. This front end only
//! translates to [`crate::api`], and keeps nothing between requests: the client echoes a `:next-token`, which holds the
//! rest of a chunked result or the transactions of a speculative database value.
//!
//! The modules, from the lowest layer to the highest: `fields` the entries of a request; `signature` authentication;
//! `anomaly` errors; `token` both kinds of `:next-token`; `database` database values; `query` the text and inputs of a
//! query; `request` the operations; `reply` the encoding of responses; `chunks`, `log` and `reports` the operations
//! that return rows, the log and transaction reports.

mod anomaly;
mod chunks;
mod database;
mod fields;
mod log;
mod query;
mod reply;
mod reports;
mod request;
mod signature;
mod token;

use std::sync::Arc;

use annals_edn::{Code, Dialect, Edn, Error};
use annals_formats::transit::{self, Encoding};
use annals_server::Caller;
use annals_server::auth::routes::Route;
use annals_server::front_end::{Credential, Exchange, FrontEnd, Head, Response, with_status};
use annals_wire::rows::Cell;
use annals_wire::{Message, v1};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Method, StatusCode};

use self::database::{SYNC_TIMEOUT_MS, is_outage, latest, or_as_of, read_as_of};
use self::reply::Reply;
use self::request::{ENTRY, OPERATIONS, Request};
use super::body::parse_body;
use super::buffering::whole;
use super::{Shared, media};
use crate::Result;
use crate::api::Api;
use crate::api::read::speculate::clock;

/// The content types. The client compares them exactly, so a response must not add a parameter.
const MESSAGE_PACK: &str = "application/transit+msgpack";
const JSON: &str = "application/transit+json";

/// The front end for Datomic's client libraries.
pub struct Datomic {
    shared: Arc<Shared>,
}

impl Datomic {
    /// Creates the front end.
    #[must_use]
    pub fn new(shared: Arc<Shared>) -> Datomic {
        Datomic { shared }
    }
}

impl FrontEnd for Datomic {
    fn routes(&self) -> Vec<&'static Route> {
        std::iter::once(&ENTRY).chain(OPERATIONS.iter().map(|operation| &operation.route)).collect()
    }

    fn route(&self, head: &Head) -> Option<Result<&'static Route>> {
        (head.method == Method::POST && head.uri.path() == "/").then_some(Ok(&ENTRY))
    }

    fn credential(&self, head: &Head) -> Result<Option<Credential>> {
        signature::credential(head, clock())
    }

    fn serve(self: Arc<Self>, mut exchange: Exchange) -> BoxFuture<'static, Result<Response>> {
        Box::pin(async move {
            let head = exchange.head().clone();
            let encoding = encoding_of(&head).ok_or_else(not_transit)?;
            let measure = move |body: &Bytes| request::footprint(body, encoding);
            let (route, request) = parse_body(&mut exchange, measure, move |body| {
                signature::check_body(&head, &body)?;
                request::read(&body, encoding)
            })
            .await?;
            exchange.reroute(route)?;
            let caller = exchange.caller()?.clone().with_dialect(Dialect::Compatible);
            let body = respond(&self.shared.api, &caller, request?, Reply::new(encoding)).await?;
            Ok(whole(content_type(encoding), body))
        })
    }

    fn rejection(&self, head: &Head, error: &Error) -> (&'static str, Vec<u8>) {
        let encoding = encoding_of(head).unwrap_or(Encoding::Json);
        (content_type(encoding), transit::to_bytes(&anomaly::of(head, error), encoding))
    }
}

fn encoding_of(head: &Head) -> Option<Encoding> {
    [Encoding::MessagePack, Encoding::Json]
        .into_iter()
        .find(|encoding| media::is_type(head, content_type(*encoding)))
}

fn content_type(encoding: Encoding) -> &'static str {
    match encoding {
        Encoding::MessagePack => MESSAGE_PACK,
        Encoding::Json => JSON,
    }
}

fn not_transit() -> Error {
    let message = format!("POST / is Datomic's client protocol, which requires {MESSAGE_PACK} or {JSON}");
    let error = Error::new(Code::InvalidArgument, message).hint("the JSON API is under /v1: see /v1/docs");
    with_status(error, StatusCode::UNSUPPORTED_MEDIA_TYPE)
}

async fn respond(api: &Api, caller: &Caller, request: Request, reply: Reply) -> Result<Vec<u8>> {
    match request {
        Request::ListDatabases => list_databases(api, caller, reply).await,
        Request::Status(database) => reply.database(&latest(api, caller, &database).await?, false),
        Request::WithDb(database) => reply.database(&latest(api, caller, &database).await?, true),
        Request::Transact(request) => reports::transact(api, caller, request, reply).await,
        Request::With(request) => reports::with(api, caller, request, reply).await,
        Request::Pull { request, selects_id } => pull(api, caller, request, selects_id, reply).await,
        Request::Stats(request) => stats(api, caller, request, reply).await,
        Request::Rows(read, paging) => chunks::next(api, caller, read, paging, reply).await,
        Request::Log(request, paging) => log::next(api, caller, request, paging, reply).await,
    }
}

async fn list_databases(api: &Api, caller: &Caller, reply: Reply) -> Result<Vec<u8>> {
    let databases = match api.list_databases_synced(caller, SYNC_TIMEOUT_MS).await {
        Err(error) if is_outage(&error) => api.list_databases(caller)?.databases,
        listed => listed?.databases,
    };
    Ok(reply.result(&Edn::vector(databases.into_iter().map(|database| Edn::string(database.name)).collect())))
}

async fn pull(
    api: &Api,
    caller: &Caller,
    mut request: v1::PullRequest,
    selects_id: bool,
    reply: Reply,
) -> Result<Vec<u8>> {
    let relax = |request: &mut v1::PullRequest| request.database.as_mut().is_some_and(read_as_of);
    let (mut response, _) = or_as_of(&mut request, relax, |request| api.pull(caller, request)).await?;
    let value = response.values.pop().unwrap_or_else(annals_wire::value::nil);
    if selects_id && matches!(value.kind, Some(v1::value::Kind::NilValue(_))) {
        // What Datomic returns for an identifier that does not resolve.
        return Ok(reply.result(&Edn::map(vec![(Edn::keyword("db/id"), Edn::nil())])));
    }
    let bytes = value.encoded_len();
    let write = move |reply: &mut Reply| {
        reply.out.keyword("result");
        reply.out.cell(Cell::Value(&value))
    };
    reply.map(1, bytes, write).await
}

async fn stats(api: &Api, caller: &Caller, mut request: v1::DbStatsRequest, reply: Reply) -> Result<Vec<u8>> {
    let relax = |request: &mut v1::DbStatsRequest| request.database.as_mut().is_some_and(read_as_of);
    let (stats, _) = or_as_of(&mut request, relax, |request| api.db_stats(caller, request)).await?;
    let count = |key: &str, count: u64| (Edn::keyword(key), Edn::long(count.cast_signed()));
    let attribute = |attribute: v1::AttributeStats| {
        (Edn::keyword(attribute.ident), Edn::map(vec![count("count", attribute.datoms)]))
    };
    let attributes = Edn::map(stats.attributes.into_iter().map(attribute).collect());
    Ok(reply.result(&Edn::map(vec![count("datoms", stats.datoms), (Edn::keyword("attrs"), attributes)])))
}
