//! Requests to other members: store an index, build one, or report their health. Production uses gRPC, and the
//! simulation has its own implementation.

use std::time::Duration;

use annals_db::{Incarnation, Lineage};
use annals_edn::{Code, Error};
use annals_store::HotList;
use annals_wire::db::incarnation_to_wire;
use annals_wire::v1;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::v1::segment_service_client::SegmentServiceClient;
use bytes::Bytes;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::transport::Channel;

use crate::engine::job_progress::JobProgress;
use crate::machine::{RootHash, RootRef};
use crate::raft::{Channels, NodeId, Purpose, RaftHandle, Unanswered};

/// The API's limit on the roots in one request.
const MOST_ROOTS: usize = 1_024;
/// A job that writes nothing for this long is abandoned, even if its member reports no problem.
const STALLED_AFTER: Duration = Duration::from_secs(120);
/// The time for a member to fetch missing segments. It keeps those already fetched, so a retry resumes.
const HOLD_WITHIN: Duration = Duration::from_secs(600);

/// Calls to other members.
#[tonic::async_trait]
pub(crate) trait MemberCalls: Send + Sync + 'static {
    /// Has a member run [`crate::engine::SegmentStore::fetch_missing`] for `roots`.
    ///
    /// # Errors
    /// The member's error, or `UNREACHABLE`.
    async fn hold(&self, id: NodeId, roots: &[RootHash], thorough: bool) -> Result<(), Error>;

    /// Has a member write the indexes of some databases, each with the number of its build. Returns their roots in
    /// order.
    ///
    /// # Errors
    /// The member's error, or `UNREACHABLE`.
    async fn build(
        &self,
        id: NodeId,
        builds: &[(Incarnation, u64)],
        progress: &JobProgress,
    ) -> Result<Vec<RootRef>, Error>;

    /// Requests the health and the time of a member. The caller sets the timeout.
    async fn health(&self, id: NodeId) -> Result<v1::GreetResponse, Unanswered>;
}

/// The gRPC implementation.
pub(crate) struct GrpcCalls {
    pub(crate) raft: RaftHandle,
    pub(crate) channels: Channels,
}

impl GrpcCalls {
    fn client(&self, id: NodeId) -> Result<SegmentServiceClient<Channel>, Error> {
        self.channel(id).map(SegmentServiceClient::new)
    }

    fn channel(&self, id: NodeId) -> Result<Channel, Error> {
        let member = self.raft.status().borrow().members.get(&id).map(|(member, _)| member.clone());
        let member = member
            .ok_or_else(|| Error::new(Code::MemberNotFound, "the node is not a member of the cluster"))?;
        Ok(self.channels.get(id, &member, Purpose::Forward))
    }

    /// Has the leader index everything that is committed in a database.
    pub(crate) async fn checkpoint(&self, leader: NodeId, database: &str) -> Result<(), Error> {
        let mut request =
            tonic::Request::new(v1::CheckpointRequest { database: database.to_owned(), timeout_ms: 0 });
        request.set_timeout(HOLD_WITHIN);
        let response = AdminServiceClient::new(self.channel(leader)?).checkpoint(request).await;
        response.map(drop).map_err(|status| annals_wire::from_status(&status))
    }

    /// Reports the leader's hot leaves to a member, or requests them if `list` is empty.
    pub(crate) async fn share_hot_segments(&self, id: NodeId, list: &HotList) -> Option<HotList> {
        let request = v1::ShareHotSegmentsRequest { peer_server: None, hashes: list.encode() };
        let response = self.client(id).ok()?.share_hot_segments(request).await.ok()?;
        Some(HotList::decode(&response.get_ref().hashes))
    }

    /// Reports to a member which superseded roots are still in use.
    pub(crate) async fn renew_leases(&self, id: NodeId, roots: &[RootHash]) -> Result<(), Error> {
        for some in roots.chunks(MOST_ROOTS) {
            let roots = some.iter().map(|root| Bytes::copy_from_slice(root)).collect();
            let answer = self.client(id)?.renew_leases(v1::RenewLeasesRequest { roots }).await;
            answer.map_err(|status| annals_wire::from_status(&status))?;
        }
        Ok(())
    }
}

#[tonic::async_trait]
impl MemberCalls for GrpcCalls {
    async fn health(&self, id: NodeId) -> Result<v1::GreetResponse, Unanswered> {
        self.raft.request_health(id).await
    }

    async fn hold(&self, id: NodeId, roots: &[RootHash], thorough: bool) -> Result<(), Error> {
        let mut client = self.client(id)?;
        for some in roots.chunks(MOST_ROOTS) {
            let roots = some.iter().map(|root| Bytes::copy_from_slice(root)).collect();
            let answer = timeout(HOLD_WITHIN, client.hold(v1::HoldRequest { roots, thorough })).await;
            let answer = answer.map_err(|_| {
                Error::new(Code::Unreachable, "timed out waiting for the member to fetch the index")
            })?;
            answer.map_err(|status| annals_wire::from_status(&status))?;
        }
        Ok(())
    }

    async fn build(
        &self,
        id: NodeId,
        builds: &[(Incarnation, u64)],
        progress: &JobProgress,
    ) -> Result<Vec<RootRef>, Error> {
        let refused = |status| annals_wire::from_status(&status);
        let mut requests = builds.iter().map(|&(incarnation, build)| v1::BuildIndexRequest {
            incarnation: incarnation_to_wire(incarnation),
            build,
            more: Vec::new(),
        });
        let Some(first) = requests.next() else { return Ok(Vec::new()) };
        let request = v1::BuildIndexRequest { more: requests.collect(), ..first };
        let (mut client, mut deadline) = (self.client(id)?, Instant::now() + STALLED_AFTER);
        let stalled = |_| Error::new(Code::Unreachable, "the member's index job has stalled");
        let opened = timeout_at(deadline, client.build_index(request)).await;
        let mut answers = opened.map_err(stalled)?.map_err(refused)?.into_inner();
        loop {
            let answer = timeout_at(deadline, answers.message()).await;
            let Some(answer) = answer.map_err(stalled)?.map_err(refused)? else {
                return Err(Error::new(Code::Unreachable, "the member aborted its index job"));
            };
            if answer.written_bytes > progress.written() {
                deadline = Instant::now() + STALLED_AFTER;
                progress.note(answer.written_bytes);
            }
            if !answer.root_hash.is_empty() {
                return [&answer].into_iter().chain(&answer.more).map(root_of).collect();
            }
        }
    }
}

fn root_of(answer: &v1::BuildIndexResponse) -> Result<RootRef, Error> {
    let malformed = |_| Error::new(Code::InvalidArgument, "the member's response contains an invalid root");
    Ok(RootRef {
        number: answer.root_number,
        hash: answer.root_hash[..].try_into().map_err(malformed)?,
        covers_t: answer.root_t,
        lineage: Lineage(answer.lineage[..].try_into().map_err(malformed)?),
    })
}
