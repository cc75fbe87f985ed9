//! The transactor's gRPC services. They only authorize, convert and forward; the operations are in [`crate::group`].

mod access;
mod activity;
mod admin;
mod database;
mod feed;
mod garbage;
mod leader_forward;
mod received_bytes;
mod segments;
mod stream;
mod transact;

use std::sync::Arc;
use std::time::Duration;

use annals_edn::Error;
use annals_server::process::memory::{RequestMemory, reserving};
use annals_server::server::LocalTransactions;
use annals_server::with_local_feed;
use annals_server::{Caller, Handle, Routes};
use annals_transactions::catalog::incarnation_of;
use annals_transport::TlsIdentity;
use annals_wire::to_status;
use annals_wire::v1::access_service_server::AccessServiceServer;
use annals_wire::v1::activity_service_server::ActivityServiceServer;
use annals_wire::v1::admin_service_server::AdminServiceServer;
use annals_wire::v1::database_service_server::DatabaseServiceServer;
use annals_wire::v1::raft_service_server::RaftServiceServer;
use annals_wire::v1::segment_service_server::SegmentServiceServer;
use annals_wire::v1::transact_service_server::TransactServiceServer;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status};

use crate::engine::Engine;
use crate::group::GroupMember;
use crate::intake::MAX_REQUEST_BYTES;
use crate::raft::RaftServer;

/// The timeout of a request that does not specify one.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RAFT_MESSAGE_BYTES: usize = 64 << 20;
/// The maximum size of a response that describes every database.
const MAX_REPORT_BYTES: usize = 256 << 20;
/// Above the request limit, so that an oversized transaction is rejected with a specific error.
const MAX_CALL_BYTES: usize = 2 * MAX_REQUEST_BYTES;

/// The memory for decoding transactions as they arrive.
static REQUESTS: RequestMemory = RequestMemory::new();

/// All services of a member. `draining` ends the feeds and the streams of transactions.
#[must_use]
pub fn routes<E: Engine>(group: &GroupMember<E>, draining: CancellationToken) -> Routes {
    let raft = RaftServiceServer::new(RaftServer::new(group.parts().raft.clone()))
        .max_decoding_message_size(MAX_RAFT_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_RAFT_MESSAGE_BYTES);
    let raft = received_bytes::Counting::new(raft, group.parts().raft.health().clone());
    let transact = TransactServiceServer::new(transact::Service::new(group.clone(), draining.clone()))
        .max_decoding_message_size(MAX_CALL_BYTES)
        .max_encoding_message_size(MAX_RAFT_MESSAGE_BYTES);
    let database = DatabaseServiceServer::new(database::Service::new(group.clone()));
    let access = AccessServiceServer::new(access::Service::new(group.clone()));
    let admin = AdminServiceServer::new(admin::Service::new(group.clone()));
    let activity = ActivityServiceServer::new(activity::Service::new(group.clone()));
    let segments = SegmentServiceServer::new(segments::Service::new(group.clone(), draining.clone()))
        .max_decoding_message_size(MAX_RAFT_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_RAFT_MESSAGE_BYTES);
    let feed = feed::Service::new(group.clone(), draining);
    let routes = reserving(Routes::new(transact), &REQUESTS);
    let routes = routes.add_service(raft).add_service(database).add_service(admin);
    routes.add_service(activity).add_service(access).add_service(segments).add_service(feed)
}

/// The `Transact` method and the feed of the member that `server` serves, for the holder of `identity` in the same process.
/// The feed does not pass through the middleware.
pub(crate) fn local_transactions<E: Engine>(
    group: &GroupMember<E>,
    server: &Handle,
    identity: &TlsIdentity,
) -> Result<LocalTransactions, Error> {
    let (group, draining) = (group.clone(), server.readiness().draining());
    let transactions =
        LocalTransactions::new(server, transact::Service::new(group.clone(), draining.clone()), identity)?;
    Ok(with_local_feed(transactions, Arc::new(feed::Service::new(group, draining))))
}

fn caller<T>(request: &Request<T>) -> Result<Caller, Status> {
    Caller::of(request).map_err(|error| to_status(&error))
}

/// Checks that the caller of a request can access `database`.
fn check_scope<T>(request: &Request<T>, database: &str) -> Result<(), Status> {
    caller(request)?.scope().check(database).map_err(|error| to_status(&error))
}

fn timeout(timeout_ms: u32) -> Duration {
    if timeout_ms == 0 { DEFAULT_TIMEOUT } else { Duration::from_millis(timeout_ms.into()) }
}
