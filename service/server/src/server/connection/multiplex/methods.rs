//! Calls a method of a service with an encoded request, and encodes its responses.

use std::pin::pin;
use std::sync::Arc;

use annals_edn::{Code, Error};
use annals_wire::Encode;
use annals_wire::v1::query_service_server::QueryService;
use annals_wire::v1::transact_service_server::TransactService;
use annals_wire::{Message, to_status};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt};
use http::Extensions;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use super::RESPONSE_BYTES;
use crate::auth::routes::TRANSACT_PATH;
use crate::server::connection::request::Call;
use crate::server::middleware::dispatch::undecodable;

/// The methods that a stream can carry. Each can safely be called again if its responses turn out to be too large.
pub(super) trait Methods: Send + Sync + 'static {
    /// Runs the method with `path`, for which [`is_carried`] holds.
    fn call<'a>(&'a self, path: &str, request: Encoded, out: &'a mut Responses) -> Served<'a>;
}

type Served<'a> = BoxFuture<'a, Result<(), Status>>;

/// A request with its extensions.
pub(super) struct Encoded(pub(super) Bytes, pub(super) Extensions);

/// The encoded responses of one call.
pub(super) struct Responses {
    pub(super) messages: Vec<Bytes>,
    pub(super) is_too_large: bool,
    /// Charges them to the connection.
    pub(super) buffers: Arc<Call>,
    pub(super) bytes: usize,
}

const QUERY_SERVICE: &str = "/annals.v1.QueryService/";

/// Whether a stream can carry the calls of the route with `path`.
pub(super) fn is_carried(path: &str) -> bool {
    path.starts_with(QUERY_SERVICE) || path == TRANSACT_PATH
}

impl<Q: QueryService, T: TransactService> Methods for (Q, T) {
    fn call<'a>(&'a self, path: &str, request: Encoded, out: &'a mut Responses) -> Served<'a> {
        let (queries, transactions) = self;
        match path.strip_prefix(QUERY_SERVICE) {
            None => unary(request, out, |request| transactions.transact(request)),
            Some("Read") => streaming(request, out, |request| queries.read(request)),
            Some("Query") => streaming(request, out, |request| queries.query(request)),
            Some("Datoms") => streaming(request, out, |request| queries.datoms(request)),
            Some("Log") => streaming(request, out, |request| queries.log(request)),
            Some("IndexPull") => streaming(request, out, |request| queries.index_pull(request)),
            Some("Pull") => unary(request, out, |request| queries.pull(request)),
            Some("Entity") => unary(request, out, |request| queries.entity(request)),
            Some("ReadChunk") => unary(request, out, |request| queries.read_chunk(request)),
            Some("Explain") => unary(request, out, |request| queries.explain(request)),
            Some("Speculate") => unary(request, out, |request| queries.speculate(request)),
            Some("DbStats") => unary(request, out, |request| queries.db_stats(request)),
            Some(_) => {
                let error = Error::new(Code::Unsupported, "this method cannot be multiplexed");
                Box::pin(std::future::ready(Err(to_status(&error))))
            }
        }
    }
}

fn unary<'a, Q: Message + Default, A: Encode + 'a>(
    request: Encoded,
    out: &'a mut Responses,
    method: impl FnOnce(Request<Q>) -> BoxFuture<'a, Result<Response<A>, Status>>,
) -> Served<'a> {
    let response = request.decode().map(method);
    Box::pin(async { out.push(response?.await?.into_inner()) })
}

fn streaming<'a, Q: Message + Default, A: Encode, S>(
    request: Encoded,
    out: &'a mut Responses,
    method: impl FnOnce(Request<Q>) -> BoxFuture<'a, Result<Response<S>, Status>>,
) -> Served<'a>
where
    S: Stream<Item = Result<A, Status>> + Send + 'a,
{
    let response = request.decode().map(method);
    Box::pin(async {
        let mut messages = pin!(response?.await?.into_inner());
        while let Some(message) = messages.next().await {
            out.push(message?)?;
        }
        Ok(())
    })
}

impl Encoded {
    fn decode<Q: Message + Default>(self) -> Result<Request<Q>, Status> {
        let message = Q::decode(self.0).map_err(|_| to_status(&undecodable()))?;
        Ok(Request::from_parts(MetadataMap::new(), self.1, message))
    }
}

impl Responses {
    /// Adds a response. If there is no room for it, the call counts as cancelled.
    fn push(&mut self, message: impl Encode) -> Result<(), Status> {
        let length = message.encoded_len();
        self.bytes += length;
        self.is_too_large = self.bytes > RESPONSE_BYTES || self.buffers.reserve(self.bytes).is_err();
        if self.is_too_large {
            return Err(to_status(&Error::new(
                Code::Cancelled,
                "the response is too large for a shared stream",
            )));
        }
        let mut encoded = Vec::with_capacity(length);
        message.append_to(&mut encoded);
        self.messages.push(encoded.into());
        Ok(())
    }
}
