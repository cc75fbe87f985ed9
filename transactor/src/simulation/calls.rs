//! Index and health requests between members, over the simulated network.

use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_wire::v1;

use super::history::History;
use super::net::{Id, Net};
use super::node::Node;
use crate::engine::job_progress::JobProgress;
use crate::group::member_calls::MemberCalls;
use crate::indexing::index_job::build_for_leader;
use crate::indexing::segment_quorum::hold;
use crate::machine::{RootHash, RootRef};
use crate::raft::Unanswered;

/// What takes longer is given up, and done by the leader.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// One member's way to the others.
pub(super) struct Calls {
    pub(super) net: Net,
    pub(super) from: Id,
    pub(super) history: History,
}

impl Calls {
    async fn ask<T, F>(
        &self,
        to: Id,
        serve: impl FnOnce(Arc<Node>) -> F + Clone + Send + Sync + 'static,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, self.net.call(self.from, to, serve)).await;
        answer.ok().flatten().unwrap_or_else(|| Err(Error::new(Code::Unreachable, "no answer")))
    }
}

#[tonic::async_trait]
impl MemberCalls for Calls {
    async fn health(&self, id: Id) -> Result<v1::GreetResponse, Unanswered> {
        let serve = |node: Arc<Node>| async move {
            let (wall_ms, health) = (crate::clock::now_ms(), Some(node.raft.health_report()));
            v1::GreetResponse { node_id: node.id, wall_ms, health, ..Default::default() }
        };
        self.net.call(self.from, id, serve).await.ok_or(Unanswered::Exited)
    }

    async fn hold(&self, id: Id, roots: &[RootHash], thorough: bool) -> Result<(), Error> {
        let roots = roots.to_vec();
        let serve = move |node: Arc<Node>| async move { hold(&node.group, roots, thorough).await };
        self.ask(id, serve).await
    }

    async fn build(
        &self,
        id: Id,
        builds: &[(Incarnation, u64)],
        _: &JobProgress,
    ) -> Result<Vec<RootRef>, Error> {
        let builds = builds.to_vec();
        let serve = move |node: Arc<Node>| async move {
            build_for_leader(&node.group, &builds, Default::default()).await
        };
        let built = self.ask(id, serve).await;
        self.history.book().built_by_followers += usize::from(built.is_ok());
        built
    }
}
