//! The status of this peer server. The transactors administer the cluster.

use annals_transport::Caller;
use annals_transport::auth::CLUSTER_VERSION;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;

use super::Api;

impl Api {
    /// Describes this server and its progress in each database that the caller can access.
    #[must_use]
    pub fn status(&self, caller: &Caller) -> v1::StatusResponse {
        let group = self.peer.group().borrow().clone();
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
        let peer = v1::ProcessStatus {
            id: self.id.clone(),
            role: v1::ProcessRole::Peer.into(),
            endpoint: self.endpoint.clone(),
            pid: std::process::id(),
            term: group.term,
            version: env!("CARGO_PKG_VERSION").to_string(),
            reachable: true,
            supported_version: CLUSTER_VERSION,
            databases: progress.collect(),
            ..v1::ProcessStatus::default()
        };
        v1::StatusResponse {
            cluster_id: self.cluster_id.clone(),
            term: group.term,
            leader_id: group.leader_id,
            peers: vec![peer],
            cluster_version: self.peer.access().cluster_version(),
            ..v1::StatusResponse::default()
        }
    }
}
