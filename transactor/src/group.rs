//! The operations of one member: transactions, the database catalog, access rules, and waiting for a basis.
//!
//! [`GroupMember`] combines the Raft host, the writer and the committed databases. Writes run locally on the leader; a
//! follower returns an error that identifies the leader. Every wait has a deadline.

pub(crate) mod access;
mod collector_state;
mod confirmation;
mod hot_lists;
pub(crate) mod index_jobs;
pub(crate) mod member_calls;
pub(crate) mod new_databases;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use annals_db::{Incarnation, Options};
use annals_edn::{Code, Error};
use annals_server::Conditions;
use annals_transactions::errors::exists;
use annals_wire::db::not_found;
use tokio::time::Instant;

use crate::engine::{Engine, Request, SegmentStore};
use crate::intake::{Answer, Intake};
use crate::machine::{Command, CommandResult, CreateDb, Provenance, Refusal};
use crate::raft::{Channels, Member, NodeId, Outcome, RaftHandle, not_leader, unknown_outcome};
use crate::replica::Replica;
use crate::replica::committed::{Committed, DatabaseSlot};
use crate::replica::subscribers::Subscribers;
use access::Enforcement;
use hot_lists::HotLists;
use index_jobs::IndexJobs;
use member_calls::{GrpcCalls, MemberCalls};

pub use annals_transactions::catalog::{MAX_NAME, check_name};
pub use collector_state::CollectorState;

/// The timeout for confirming with a majority that a database does not exist.
const FIND_LIMIT: Duration = Duration::from_secs(5);

/// One member. Clones share it.
pub struct GroupMember<E: Engine> {
    inner: Arc<Parts<E>>,
    jobs: Arc<IndexJobs>,
    calls: Arc<dyn MemberCalls>,
    store: Arc<dyn SegmentStore>,
    enforcement: Arc<Enforcement>,
    conditions: Arc<OnceLock<Conditions>>,
    hot_lists: Arc<HotLists>,
}

/// The components of a member.
pub struct Parts<E: Engine> {
    /// Evaluates transactions.
    pub engine: Arc<E>,
    /// Applies committed entries.
    pub replica: Replica<E>,
    /// Replicates the log.
    pub raft: RaftHandle,
    /// Accepts transactions.
    pub intake: Intake<E>,
    /// The connections to the other members.
    pub channels: Channels,
    /// The subscribers of this member's feed.
    pub subscribers: Subscribers,
    /// The state of garbage collection.
    pub collector: CollectorState,
    /// The identity of the process in status output.
    pub process: ProcessInfo,
}

/// The identity of this process in status output.
#[derive(Clone, Debug)]
pub struct ProcessInfo {
    /// The address at which other processes reach it.
    pub endpoint: String,
    /// The software version.
    pub version: &'static str,
}

impl<E: Engine> Clone for GroupMember<E> {
    fn clone(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            jobs: Arc::clone(&self.jobs),
            calls: Arc::clone(&self.calls),
            store: Arc::clone(&self.store),
            enforcement: Arc::clone(&self.enforcement),
            conditions: Arc::clone(&self.conditions),
            hot_lists: Arc::clone(&self.hot_lists),
        }
    }
}

impl<E: Engine> GroupMember<E> {
    /// Assembles a member from its components.
    #[must_use]
    pub fn new(parts: Parts<E>) -> Self {
        let calls = GrpcCalls { raft: parts.raft.clone(), channels: parts.channels.clone() };
        Self::with_calls(parts, Arc::new(calls))
    }

    /// Like [`GroupMember::new`], with a custom transport for calls to other members.
    pub(crate) fn with_calls(parts: Parts<E>, calls: Arc<dyn MemberCalls>) -> Self {
        let store: Arc<dyn SegmentStore> = parts.engine.clone();
        let (jobs, enforcement, conditions, hot_lists) = Default::default();
        Self { inner: Arc::new(parts), jobs, calls, store, enforcement, conditions, hot_lists }
    }

    /// The components of this member.
    #[must_use]
    pub fn parts(&self) -> &Parts<E> {
        &self.inner
    }

    /// The segment store of this member.
    pub(crate) fn store(&self) -> &Arc<dyn SegmentStore> {
        &self.store
    }

    /// The conditions of the process, once it has a listener.
    pub(crate) fn conditions(&self) -> &OnceLock<Conditions> {
        &self.conditions
    }

    /// The hot leaves that servers have reported.
    pub(crate) fn hot_lists(&self) -> &HotLists {
        &self.hot_lists
    }

    /// The client for requests to other members.
    pub(crate) fn calls(&self) -> &dyn MemberCalls {
        &*self.calls
    }

    pub(crate) fn index_jobs(&self) -> &Arc<IndexJobs> {
        &self.jobs
    }

    /// The committed databases.
    #[must_use]
    pub fn committed(&self) -> &Arc<Committed<E>> {
        self.inner.replica.committed()
    }

    /// Looks up a database by name. If `incarnation` is given, it must match.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`; `NOT_READY` if this member has diverged from its cluster.
    pub fn database(
        &self,
        name: &str,
        incarnation: Option<Incarnation>,
    ) -> Result<Arc<DatabaseSlot<E>>, Error> {
        self.inner.raft.check_quarantine()?;
        let found = self.committed().named(name);
        found
            .filter(|slot| incarnation.is_none_or(|wanted| wanted == slot.incarnation))
            .ok_or_else(|| not_found(name))
    }

    /// Returns the leader, or `None` if this member is the leader or there is none.
    #[must_use]
    pub fn leader_elsewhere(&self) -> Option<(NodeId, Member)> {
        self.inner.raft.leading_elsewhere()
    }

    /// Like [`GroupMember::database`], but catches up with the cluster before reporting that a database does not exist,
    /// because it may have been created under a leader that this member has not heard from.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, or the reason why the member could not catch up.
    pub async fn find(
        &self,
        name: &str,
        incarnation: Option<Incarnation>,
    ) -> Result<Arc<DatabaseSlot<E>>, Error> {
        match self.database(name, incarnation) {
            Err(error) if error.code() == Code::DbNotFound => {
                Box::pin(self.inner.raft.read_index(FIND_LIMIT)).await?;
                self.database(name, incarnation)
            }
            found => found,
        }
    }

    /// Checks that the log has not failed. After a failure, the member cannot write until it is restarted.
    ///
    /// # Errors
    /// `DISK_FULL`, `STORAGE`.
    pub fn sound(&self) -> Result<(), Error> {
        let status = self.inner.raft.status();
        let Some(fault) = status.borrow().fault.clone() else { return Ok(()) };
        // ENOSPC or EDQUOT: openraft passes on only the text of an error.
        let full = fault.contains("(os error 28)") || fault.contains("(os error 122)");
        let code = if full { Code::DiskFull } else { Code::Storage };
        let hint = if full {
            "free up disk space and restart the member"
        } else {
            "check the disk, then restart the member"
        };
        Err(Error::new(code, format!("this member cannot write its log: {fault}")).hint(hint))
    }

    /// Commits a transaction through this member's writer, under the policy of `author`.
    ///
    /// # Errors
    /// The reason for a rejection; `NOT_LEADER` if nothing was written; `UNKNOWN_OUTCOME` if it may have been,
    /// including at the deadline.
    pub async fn transact(
        &self,
        author: Option<crate::engine::Author>,
        incarnation: Incarnation,
        request: Request,
        deadline: Instant,
    ) -> Answer {
        if let Some(pause) = self.inner.intake.pause_for(incarnation) {
            tokio::time::sleep(pause).await;
        }
        let answer = self.inner.intake.submit(author, incarnation, request)?;
        match tokio::time::timeout_at(deadline, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) | Err(_) => Err(unknown_outcome()),
        }
    }

    /// Creates a database. Idempotent for the same incarnation.
    ///
    /// # Errors
    /// `DB_NAME`, `DB_EXISTS`, `NOT_LEADER`, `UNKNOWN_OUTCOME`.
    pub async fn create(
        &self,
        name: &str,
        options: Options,
        incarnation: Incarnation,
    ) -> Result<Arc<DatabaseSlot<E>>, Error> {
        self.create_with(name, options, incarnation, Provenance::default()).await
    }

    /// Like [`GroupMember::create`], with the result of [`GroupMember::check_creation`].
    pub(crate) async fn create_with(
        &self,
        name: &str,
        options: Options,
        incarnation: Incarnation,
        provenance: Provenance,
    ) -> Result<Arc<DatabaseSlot<E>>, Error> {
        check_name(name)?;
        let create = CreateDb { incarnation, name: name.to_owned(), options, provenance };
        match self.command(&Command::CreateDb(create)).await? {
            CommandResult::Created(_) => {}
            CommandResult::Refused(Refusal::Exists(existing)) if existing == incarnation => {}
            _ => return Err(exists(name)),
        }
        self.committed().get(incarnation).ok_or_else(|| not_found(name))
    }

    /// Proposes a command as the leader and waits until it is applied.
    ///
    /// # Errors
    /// `NOT_LEADER`, `UNKNOWN_OUTCOME`.
    pub async fn command(&self, command: &Command) -> Result<CommandResult, Error> {
        let term = self.term_as_leader()?;
        result_of(self.inner.raft.propose(command.encode(), term).await.await)
    }

    /// The term in which this member can propose commands.
    fn term_as_leader(&self) -> Result<u64, Error> {
        self.sound()?;
        let term = *self.inner.raft.leadership().borrow();
        term.ok_or_else(|| not_leader(None))
    }

    /// Waits until `slot` has reached `t` here.
    ///
    /// # Errors
    /// `BASIS_NOT_REACHED`.
    pub async fn reach(&self, slot: &DatabaseSlot<E>, t: u64, timeout: Duration) -> Result<(), Error> {
        let mut reached = slot.reached();
        let reached = tokio::time::timeout(timeout, reached.wait_for(|known| *known >= t)).await;
        match reached {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Error::new(
                Code::BasisNotReached,
                format!("timed out waiting for database '{}' to reach t {t}", slot.name),
            )),
        }
    }
}

fn result_of(outcome: Outcome) -> Result<CommandResult, Error> {
    match outcome {
        Outcome::Applied { result, .. } => Ok(result),
        Outcome::NotAppended { .. } => Err(not_leader(None)),
        Outcome::Unknown => Err(unknown_outcome()),
    }
}

/// Runs `work` on a blocking thread, if the engine needs one.
pub(crate) async fn blocking<E: Engine, T: Send + 'static>(
    group: &GroupMember<E>,
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    if !group.parts().engine.blocks() {
        return work();
    }
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|panic| Err(Error::new(Code::Internal, format!("index task failed: {panic}"))))
}
