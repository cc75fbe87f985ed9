//! The operations of a peer server, independent of any protocol.
//!
//! Each operation is one method of [`Api`]. It takes the [`Caller`](annals_server::Caller) and a `v1` request, and
//! returns a `v1` response, a plain stream or an [`Error`]. A front end such as [`crate::grpc`] only
//! converts; nothing here depends on tonic. The route table has already checked the caller's role, and each operation
//! checks the databases that the request names against the caller's scope.
//!
//! Layout: [`read`] queries, pulls, indexes and the log; [`live`] subscriptions; `write` transactions; `catalog` the list of databases;
//! `admin` the server's status; `activity` running queries, their statistics and log levels; `access` keys, grants and
//! the cluster version; `position` what a client has seen; `writer` the choice between stores and a cluster for every change.

mod access;
mod activity;
pub(crate) mod admin;
mod catalog;
pub mod follow;
pub mod live;
mod position;
pub mod read;
mod write;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_peer::Peer;
use annals_peer::query::QueryLimits;
use annals_transport::CancellationToken;
use annals_wire::v1;
use annals_wire::v1::read_level::Level;

use self::live::Live;
use self::read::cursor::parked::Parked;
use self::read::plans::Plans;
use self::read::workers::Workers;
pub use self::read::{Description, Prepared};
use crate::forward::Forward;

/// The operations of a peer server, and the state that they share.
pub struct Api {
    /// The server's name.
    pub id: String,
    /// The address that clients connect to.
    pub endpoint: String,
    /// The cluster that the server belongs to.
    pub cluster_id: String,
    /// The databases.
    pub peer: Peer,
    /// The client that forwards writes to the transactors.
    pub forward: Forward,
    /// Evaluates stored functions in speculative transactions.
    pub functions: Arc<annals_peer::query::Datalog>,
    /// The caches of prepared queries and policies.
    pub plans: Arc<Plans>,
    /// The resource limits of each query. The time limit comes from the request.
    pub limits: QueryLimits,
    /// The threads that produce results.
    pub workers: Workers,
    /// Cursors that are waiting for the request for their next chunk.
    pub parked: Parked,
    /// The subscriptions of all live streams.
    pub live: Live,
    /// Cancelled when the server starts draining, which ends transaction streams.
    pub draining: CancellationToken,
}

annals_peer::db::thread_safe! {
    Api: id, endpoint, cluster_id, peer, forward, functions, plans, limits, workers, parked, live, draining
}

/// The timeout of a request, or `default` if `timeout_ms` is 0.
fn timeout_or(timeout_ms: u32, default: Duration) -> Duration {
    if timeout_ms == 0 { default } else { Duration::from_millis(timeout_ms.into()) }
}

/// The error for a request that names an earlier incarnation of the database `name`.
pub(crate) fn recreated(name: &str) -> Error {
    Error::new(Code::DbNotFound, format!("database '{name}' has been deleted and recreated"))
}

/// The database `name` at a read level, without a view.
pub(crate) fn at_level(name: &str, level: Level) -> v1::DatabaseValue {
    let read_level = Some(v1::ReadLevel { level: Some(level) });
    v1::DatabaseValue { name: name.to_owned(), read_level, ..v1::DatabaseValue::default() }
}
