//! The operations of a peer server.

pub mod read;

use std::sync::Arc;

use annals_peer::Peer;
use annals_peer::query::QueryLimits;
use annals_transport::CancellationToken;

use self::read::cursor::parked::Parked;
use self::read::plans::Plans;
use self::read::stream::Workers;
use crate::forward::Forward;

/// What every service works with.
pub struct Shared {
    /// the server's name
    pub id: String,
    /// where clients reach it
    pub endpoint: String,
    /// the cluster it belongs to
    pub cluster_id: String,
    /// the databases
    pub peer: Peer,
    /// the way to the writer
    pub forward: Forward,
    /// what speculation calls stored functions with
    pub functions: Arc<annals_peer::query::Datalog>,
    /// queries asked before
    pub plans: Arc<Plans>,
    /// what each query may take; its time is the request's
    pub limits: QueryLimits,
    /// what runs results
    pub workers: Workers,
    /// results that are taken chunk by chunk
    pub parked: Parked,
    /// cancelled when the server drains: streams of transactions end then
    pub draining: CancellationToken,
}
