//! The gRPC front end, with one module per service.
//!
//! Each method takes the caller from the request, copies the call's deadline and the client's message size limit into
//! the message, calls one method of [`Api`], and converts the result. No other logic belongs here.

mod access;
mod activity;
mod admin;
mod databases;
mod live;
mod query;
pub(crate) mod transact;

use std::sync::Arc;

use annals_server::process::memory::{limit, reserving};
use annals_server::server::with_multiplexing;
use annals_server::{Backlog, Caller, Routes};
use annals_wire::v1::access_service_server::AccessServiceServer;
use annals_wire::v1::activity_service_server::ActivityServiceServer;
use annals_wire::v1::admin_service_server::AdminServiceServer;
use annals_wire::v1::database_service_server::DatabaseServiceServer;
use annals_wire::v1::live_service_server::LiveServiceServer;
use annals_wire::v1::query_service_server::QueryServiceServer;
use annals_wire::v1::transact_service_server::TransactServiceServer;
use tonic::{Request, Response, Status};

use crate::Result;
use crate::api::Api;
use crate::api::read::QUERY_BYTES;
use crate::forward::MESSAGE_BYTES;
use crate::forward::status::status_of;
use crate::scheduler::REQUESTS;

/// The maximum size of a transaction request. The text of a transaction that expands to 4 MiB is rarely larger than
/// that, but an import's can be.
pub(crate) const TRANSACT_BYTES: usize = 16 << 20;

/// The messages that are read ahead from streams get the memory limit divided by this, up to a maximum. They are
/// counted in their encoded size.
const BACKLOG_SHARE: u64 = 48;
const MAX_BACKLOG_BYTES: u64 = 256 << 20;

/// Implements all services.
#[derive(Clone)]
struct Service {
    api: Arc<Api>,
    /// The buffer space that all request streams share.
    backlog: Backlog,
}

type Reply<T> = Result<Response<T>, Status>;

/// The gRPC services of a peer server.
#[must_use]
pub fn routes(api: Arc<Api>) -> Routes {
    let backlog = Backlog::with_capacity((limit() / BACKLOG_SHARE).min(MAX_BACKLOG_BYTES) as usize);
    let service = Service { api, backlog };
    let query = QueryServiceServer::new(service.clone()).max_decoding_message_size(QUERY_BYTES);
    let transact = TransactServiceServer::new(service.clone())
        .max_decoding_message_size(TRANSACT_BYTES)
        .max_encoding_message_size(MESSAGE_BYTES);
    let databases = DatabaseServiceServer::new(service.clone());
    let access = AccessServiceServer::new(service.clone()).max_decoding_message_size(TRANSACT_BYTES);
    let live = LiveServiceServer::new(service.clone()).max_decoding_message_size(TRANSACT_BYTES);
    let routes = Routes::new(query)
        .add_service(live)
        .add_service(access)
        .add_service(transact)
        .add_service(databases)
        .add_service(ActivityServiceServer::new(service.clone()))
        .add_service(AdminServiceServer::new(service.clone()));
    reserving(with_multiplexing(routes, (service.clone(), service), &REQUESTS), &REQUESTS)
}

fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    Caller::of(request).map_err(status_of)
}

fn reply<T>(result: Result<T>) -> Reply<T> {
    result.map(Response::new).map_err(status_of)
}
