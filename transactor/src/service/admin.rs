//! `annals.v1.AdminService`.

use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_server::server::log_level;
use annals_server::{Conditions, hide_conditions};
use annals_transport::Padding;
use annals_transport::auth::CLUSTER_VERSION;
use annals_transport::context::note_database;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::v1::admin_service_server::AdminService;
use annals_wire::{fill_lag, to_status, v1};
use futures_util::future::join_all;
use tonic::{Request, Response, Status};

use super::garbage;
use super::leader_forward::Origin;
use super::{MAX_REPORT_BYTES, caller, incarnation_of, timeout};
use crate::engine::Engine;
use crate::group::GroupMember;
use crate::indexing::ownership;
use crate::machine::RootHash;
use crate::raft::{Member, NodeId, Purpose, Role, no_member, number_of};
use crate::replica::committed::DatabaseSlot;

/// The timeout for another member's status.
const ASK_TIMEOUT: Duration = Duration::from_millis(800);
/// The additional time for each database that the status lists.
const ASK_TIMEOUT_PER_DATABASE: Duration = Duration::from_micros(50);
/// The maximum number of databases for [`v1::StatusDetail::FewDatabases`].
const FEW_DATABASES: usize = 1000;

/// The timeout for a new member to respond.
const ADD_TIMEOUT_MS: u32 = 10_000;

/// The service of one member.
pub(super) struct Service<E: Engine> {
    group: GroupMember<E>,
}

impl<E: Engine> Service<E> {
    pub(super) fn new(group: GroupMember<E>) -> Self {
        Self { group }
    }

    fn own(&self, with_databases: bool) -> v1::StatusResponse {
        let raft = &self.group.parts().raft;
        let status = raft.status().borrow().clone();
        let role = match status.role {
            Role::Leader => v1::ProcessRole::Leader,
            Role::Learner => v1::ProcessRole::Learner,
            Role::Follower | Role::Stopped => v1::ProcessRole::Follower,
        };
        let slots = if with_databases { self.group.committed().all() } else { Vec::new() };
        let peers = self.group.parts().subscribers.statuses(self.group.committed(), with_databases);
        let me = v1::ProcessStatus {
            id: raft.number().to_string(),
            role: role.into(),
            endpoint: self.group.parts().process.endpoint.clone(),
            pid: std::process::id(),
            term: status.term,
            version: self.group.parts().process.version.to_owned(),
            reachable: true,
            databases: slots.iter().map(|slot| progress(slot)).collect(),
            voter: status.members.get(&raft.node_id()).is_some_and(|(_, votes)| *votes),
            log_lag: (status.role != Role::Leader).then(|| {
                let (committed, applied) = raft.progress();
                committed.saturating_sub(applied)
            }),
            supported_version: CLUSTER_VERSION,
            conditions: self.group.conditions().get().map(Conditions::list).unwrap_or_default(),
            live_streams: None,
        };
        v1::StatusResponse {
            cluster_id: raft.cluster_id().to_owned(),
            term: status.term,
            epoch: self.group.committed().epoch(),
            leader_id: status.leader.map_or(0, number_of),
            members: vec![me],
            peers,
            changing: status.joint,
            cluster_version: self.group.committed().rules().cluster_version(),
            databases_omitted: !with_databases,
        }
    }

    async fn ask(
        &self,
        id: NodeId,
        member: Member,
        voter: bool,
        with_databases: bool,
    ) -> Result<v1::StatusResponse, Box<v1::ProcessStatus>> {
        let channel = self.group.parts().channels.get(id, &member, Purpose::Forward);
        let mut client = AdminServiceClient::new(channel).max_decoding_message_size(MAX_REPORT_BYTES);
        let (detail, databases) = match with_databases {
            true => (v1::StatusDetail::Unspecified, self.group.committed().count() as u32),
            false => (v1::StatusDetail::NoDatabases, 0),
        };
        let call = client.status(v1::StatusRequest { whole_group: false, detail: detail.into() });
        match tokio::time::timeout(ASK_TIMEOUT + ASK_TIMEOUT_PER_DATABASE * databases, call).await {
            // The address may now belong to a process that has lost its data and is not a member.
            Ok(Ok(answer)) if voter == answer.get_ref().members.iter().any(|member| member.voter) => {
                Ok(answer.into_inner())
            }
            _ => Err(Box::new(v1::ProcessStatus {
                id: number_of(id).to_string(),
                role: v1::ProcessRole::Unspecified.into(),
                endpoint: member.addr,
                voter,
                ..v1::ProcessStatus::default()
            })),
        }
    }

    async fn hand_over(&self, number: u64) -> Result<v1::TransferLeaderResponse, Error> {
        let raft = &self.group.parts().raft;
        let to = raft.status().borrow().members.keys().copied().find(|id| number_of(*id) == number);
        let to = to.ok_or_else(|| no_member(number))?;
        raft.transfer_leader(to).await?;
        let mut status = raft.status();
        let leads = status.wait_for(|status| status.leader == Some(to));
        match tokio::time::timeout(ASK_TIMEOUT * 2, leads).await {
            Ok(Ok(_)) => Ok(v1::TransferLeaderResponse {}),
            _ => Err(Error::new(Code::NotReady, format!("node {number} did not become the leader in time"))
                .hint("run 'annals cluster status' to see the current leader")),
        }
    }

    async fn whole(&self, with_databases: bool) -> v1::StatusResponse {
        let mut status = self.own(with_databases);
        let me = self.group.parts().raft.node_id();
        let members = self.group.parts().raft.status().borrow().members.clone();
        let others = members.into_iter().filter(|(id, _)| *id != me);
        let followers = self.group.parts().raft.followers();
        let asked = others.map(|(id, (member, votes))| async move {
            (id, self.ask(id, member, votes, with_databases).await)
        });
        for (id, answer) in join_all(asked).await {
            match answer {
                Ok(mut answer) => {
                    let lag = followers.get(&id).map(|follower| follower.lag);
                    answer.members.iter_mut().for_each(|member| member.log_lag = lag);
                    status.members.extend(answer.members);
                    status.peers.extend(answer.peers);
                }
                Err(unreachable) => status.members.push(*unreachable),
            }
        }
        status.members.sort_by(|a, b| a.id.cmp(&b.id));
        status.peers.sort_by(|a, b| a.id.cmp(&b.id));
        fill_lag(&mut status);
        status
    }
}

#[tonic::async_trait]
impl<E: Engine> AdminService for Service<E> {
    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        let (caller, padding) = (caller(&request)?, Padding::of(&request));
        let call = request.into_inner();
        let with_databases = match call.detail() {
            v1::StatusDetail::Unspecified => true,
            v1::StatusDetail::NoDatabases => false,
            v1::StatusDetail::FewDatabases => self.group.committed().count() <= FEW_DATABASES,
        };
        let mut status =
            if call.whole_group { self.whole(with_databases).await } else { self.own(with_databases) };
        for process in status.members.iter_mut().chain(&mut status.peers) {
            process.databases.retain(|database| with_databases && caller.scope().includes(&database.name));
            hide_conditions(process, &caller);
        }
        Ok(padding.response(status))
    }

    async fn log_level(
        &self,
        request: Request<v1::LogLevelRequest>,
    ) -> Result<Response<v1::LogLevelResponse>, Status> {
        let (parts, call) = (self.group.parts(), request.get_ref());
        let (id, endpoint) = (parts.raft.number().to_string(), parts.process.endpoint.clone());
        let own = v1::ServerReport { id, transactor: true, endpoint, ..Default::default() };
        let own = log_level::serve(&caller(&request)?, &call.level, &call.server, own);
        Ok(Response::new(v1::LogLevelResponse { servers: vec![own.map_err(|error| to_status(&error))?] }))
    }

    async fn finalize_upgrade(
        &self,
        request: Request<v1::FinalizeUpgradeRequest>,
    ) -> Result<Response<v1::FinalizeUpgradeResponse>, Status> {
        let origin = Origin::of(&request)?;
        let call = request.into_inner();
        let local = || self.group.finalize_upgrade(self.whole(false));
        let remote = |channel, call| async { AdminServiceClient::new(channel).finalize_upgrade(call).await };
        origin.serve(&self.group, &call, call.timeout_ms, local, remote).await
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let origin = Origin::of(&request)?;
        let call = request.into_inner();
        let local = || self.hand_over(call.to_node_id);
        let remote = |channel, call| async { AdminServiceClient::new(channel).transfer_leader(call).await };
        origin.serve(&self.group, &call, 0, local, remote).await
    }

    async fn add_member(
        &self,
        request: Request<v1::AddMemberRequest>,
    ) -> Result<Response<v1::AddMemberResponse>, Status> {
        let origin = Origin::of(&request)?;
        let call = request.into_inner();
        let local = || async {
            self.group.add_member(call.node_id, &call.addr).await.map(|()| v1::AddMemberResponse {})
        };
        let remote = |channel, call| async { AdminServiceClient::new(channel).add_member(call).await };
        origin.serve(&self.group, &call, ADD_TIMEOUT_MS, local, remote).await
    }

    async fn promote_member(
        &self,
        request: Request<v1::PromoteMemberRequest>,
    ) -> Result<Response<v1::PromoteMemberResponse>, Status> {
        let origin = Origin::of(&request)?;
        let call = request.into_inner();
        let local = || async {
            let done = self.group.promote_member(call.node_id, time_for(call.timeout_ms)).await;
            done.map(|()| v1::PromoteMemberResponse {})
        };
        let remote = |channel, call| async { AdminServiceClient::new(channel).promote_member(call).await };
        origin.serve(&self.group, &call, call.timeout_ms, local, remote).await
    }

    async fn remove_member(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::RemoveMemberResponse>, Status> {
        let origin = Origin::of(&request)?;
        let call = request.into_inner();
        let local =
            || async { self.group.remove_member(call.node_id).await.map(|()| v1::RemoveMemberResponse {}) };
        let remote = |channel, call| async { AdminServiceClient::new(channel).remove_member(call).await };
        origin.serve(&self.group, &call, call.timeout_ms, local, remote).await
    }

    async fn checkpoint(
        &self,
        request: Request<v1::CheckpointRequest>,
    ) -> Result<Response<v1::CheckpointResponse>, Status> {
        let origin = Origin::for_database(&request, &request.get_ref().database)?;
        let call = request.into_inner();
        let local = || async {
            let slot = self.group.checkpoint(&call.database).await?;
            Ok(v1::CheckpointResponse { database: Some(slot.info()) })
        };
        let remote = |channel, call| async { AdminServiceClient::new(channel).checkpoint(call).await };
        origin.serve(&self.group, &call, call.timeout_ms, local, remote).await
    }

    async fn restore_database(
        &self,
        request: Request<v1::RestoreDatabaseRequest>,
    ) -> Result<Response<v1::RestoreDatabaseResponse>, Status> {
        let origin = Origin::of(&request)?;
        let mut call = request.into_inner();
        note_database(&call.name);
        let malformed = |_| to_status(&Error::new(Code::InvalidArgument, "a hash must be 32 bytes long"));
        let root = RootHash::try_from(&call.root_hash[..]).map_err(malformed)?;
        let incarnation = incarnation_of(&call.incarnation).map_err(|error| to_status(&error))?;
        // Generated once per request, so that a retry recognizes the database that it created.
        let incarnation = incarnation.unwrap_or_else(|| Incarnation(uuid::Uuid::now_v7().as_u128()));
        call.incarnation = incarnation_to_wire(incarnation);
        let local = || async {
            let source_name = Some(call.source_name.clone()).filter(|name| !name.is_empty());
            let slot = self.group.restore(&call.name, root, incarnation, source_name).await?;
            Ok(v1::RestoreDatabaseResponse { database: Some(slot.info()) })
        };
        let remote = |channel, call| async { AdminServiceClient::new(channel).restore_database(call).await };
        origin.serve(&self.group, &call, call.timeout_ms, local, remote).await
    }

    async fn collect_garbage(
        &self,
        request: Request<v1::CollectGarbageRequest>,
    ) -> Result<Response<v1::CollectGarbageResponse>, Status> {
        let origin = Origin::of(&request)?;
        let call = request.into_inner();
        if self.group.store().is_local() && !call.claim {
            let places = garbage::everywhere(&self.group, call, &origin).await;
            return Ok(Response::new(v1::CollectGarbageResponse { places }));
        }
        let local = || async {
            let places = match call.claim {
                true => ownership::claim(&self.group).await.map(|()| Vec::new())?,
                false => vec![garbage::in_shared_store(&self.group, call.dry_run).await?],
            };
            Ok(v1::CollectGarbageResponse { places })
        };
        let remote = |channel, call| async { AdminServiceClient::new(channel).collect_garbage(call).await };
        origin.serve(&self.group, &call, garbage::TIMEOUT_MS, local, remote).await
    }

    async fn replace_member(
        &self,
        request: Request<v1::ReplaceMemberRequest>,
    ) -> Result<Response<v1::ReplaceMemberResponse>, Status> {
        let origin = Origin::of(&request)?;
        let call = request.into_inner();
        let local = || async {
            let done = self.group.replace_member(call.node_id, &call.addr, time_for(call.timeout_ms)).await;
            done.map(|()| v1::ReplaceMemberResponse {})
        };
        let remote = |channel, call| async { AdminServiceClient::new(channel).replace_member(call).await };
        origin.serve(&self.group, &call, call.timeout_ms, local, remote).await
    }
}

/// The timeout of the leader's work: slightly less than that of the request, so that the response arrives in time.
fn time_for(timeout_ms: u32) -> Duration {
    timeout(timeout_ms).mul_f32(0.9)
}

fn progress<E: Engine>(slot: &DatabaseSlot<E>) -> v1::DatabaseProgress {
    let tip = slot.tip();
    v1::DatabaseProgress {
        name: slot.name.clone(),
        incarnation: incarnation_to_wire(slot.incarnation),
        t: tip.t,
        lag: 0,
        root_t: tip.root.map_or(0, |root| root.covers_t),
    }
}
