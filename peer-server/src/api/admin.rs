//! The status of this peer server. The transactors administer a cluster, and this server only its standalone stores.

use std::time::Duration;

use annals_edn::{Code, Error};
use annals_peer::Observations;
use annals_server::Caller;
use annals_server::hide_conditions;
use annals_transport::auth::CLUSTER_VERSION;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use bytes::Bytes;

use super::catalog::info;
use super::{Api, timeout_or};
use crate::Result;

/// The timeout of an index build that does not specify one.
const INDEX_TIMEOUT: Duration = Duration::from_secs(600);
/// The timeout for opening all databases in the stores.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);

impl Api {
    /// Describes this server and its progress in each loaded database that the caller can access.
    #[must_use]
    pub fn status(&self, caller: &Caller) -> v1::StatusResponse {
        let databases = self.peer.databases().all();
        let visible = databases.iter().filter(|database| caller.scope().includes(&database.name));
        let progress = visible.map(|database| v1::DatabaseProgress {
            name: database.name.clone(),
            incarnation: incarnation_to_wire(database.incarnation),
            t: database.basis(),
            lag: database.lag(),
            // When an index is built depends on the size of hidden facts.
            root_t: match caller.policy(&database.name) {
                None => database.db().base().map_or(0, |base| base.t().0),
                Some(_) => 0,
            },
        });
        self.status_with(caller, progress.collect())
    }

    /// Describes this server with these databases.
    pub(crate) fn status_with(
        &self,
        caller: &Caller,
        databases: Vec<v1::DatabaseProgress>,
    ) -> v1::StatusResponse {
        let group = self.peer.group().borrow().clone();
        let mut peer = v1::ProcessStatus {
            id: self.id.clone(),
            role: v1::ProcessRole::Peer.into(),
            endpoint: self.endpoint.clone(),
            pid: std::process::id(),
            term: group.term,
            version: env!("CARGO_PKG_VERSION").to_string(),
            reachable: true,
            supported_version: CLUSTER_VERSION,
            databases,
            conditions: Observations::of(&self.peer).conditions(),
            ..v1::ProcessStatus::default()
        };
        hide_conditions(&mut peer, caller);
        v1::StatusResponse {
            cluster_id: self.cluster_id.clone(),
            term: group.term,
            leader_id: group.leader_id,
            peers: vec![peer],
            cluster_version: self.peer.access().cluster_version(),
            ..v1::StatusResponse::default()
        }
    }

    /// Describes every server, as the transactors report them to the caller. If none responds, it describes this server
    /// and lists the transactors as unreachable, with the cause.
    #[cfg(feature = "http")]
    pub(crate) async fn cluster_status(&self, caller: &Caller) -> (v1::StatusResponse, Option<String>) {
        if !self.peer.is_written() {
            return (self.status_with(caller, Vec::new()), None);
        }
        match self.forward.cluster_status(caller).await {
            Ok(status) => (status, None),
            Err(error) => {
                let unreachable = |endpoint| v1::ProcessStatus { endpoint, ..Default::default() };
                let members = self.peer.by_likelihood().into_iter().map(unreachable).collect();
                let status =
                    v1::StatusResponse { members, leader_id: 0, ..self.status_with(caller, Vec::new()) };
                (status, Some(format!("no transactor reported its status: {}", error.message())))
            }
        }
    }

    /// Like [`Api::status`], but first opens all databases in the peer's stores.
    ///
    /// # Errors
    /// Store errors.
    pub async fn refreshed_status(&self, caller: &Caller) -> Result<v1::StatusResponse> {
        self.peer.refresh_stores(OPEN_TIMEOUT).await?;
        Ok(self.status(caller))
    }

    /// Indexes a database of a standalone store.
    ///
    /// # Errors
    /// `ROLE_MISSING`, `DB_NOT_FOUND`; `UNSUPPORTED` in a cluster or a read-only store; store errors.
    pub async fn checkpoint(
        &self,
        caller: &Caller,
        request: v1::CheckpointRequest,
    ) -> Result<v1::CheckpointResponse> {
        caller.scope().check(&request.database)?;
        let stores = self.writer().stores("build indexes")?;
        let database = stores.index(&request.database, timeout_or(request.timeout_ms, INDEX_TIMEOUT)).await?;
        let mut described = info(caller, &database);
        if let Some(base) = database.db().base().filter(|_| caller.policy(&database.name).is_none()) {
            (described.root_t, described.root_hash) = (base.t().0, Bytes::copy_from_slice(&base.hash.0));
        }
        Ok(v1::CheckpointResponse { database: Some(described) })
    }

    /// Indexes the databases of the standalone stores, and deletes the files that they no longer need.
    ///
    /// # Errors
    /// `UNSUPPORTED` in a cluster or a read-only store; store errors.
    pub async fn collect_garbage(
        &self,
        _caller: &Caller,
        request: v1::CollectGarbageRequest,
    ) -> Result<v1::CollectGarbageResponse> {
        let stores = self.writer().stores("collect garbage")?;
        Ok(v1::CollectGarbageResponse { places: stores.collect_garbage(None, request.dry_run).await? })
    }
}

/// The error for an operation that only a transactor performs.
pub(crate) fn unsupported(action: &str) -> Error {
    Error::new(Code::Unsupported, format!("a peer server cannot {action}"))
        .hint("send the request to a transactor")
}
