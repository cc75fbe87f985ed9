//! What one member offers: transactions, the catalog, freshness. Local where it leads; a follower names the leader.
//!
//! It owns nothing; it joins the Raft host, the writer and the committed databases. Everything with a deadline.

mod collector_state;
pub(crate) mod member_calls;

use std::sync::Arc;
use std::time::Duration;

use annals_db::{Incarnation, Options};
use annals_edn::{Code, Error};
use annals_transport::metrics::{Counter, Durations};
use annals_wire::db::not_found;
use tokio::time::Instant;

use crate::engine::{Engine, Request, SegmentStore, store_of};
use crate::intake::{Answer, Intake};
use crate::machine::{Command, CommandResult, CreateDb, Refusal};
use crate::raft::{Channels, Member, NodeId, Outcome, RaftHandle, unknown_outcome};
use crate::replica::Replica;
use crate::replica::committed::{Committed, DatabaseSlot};
use crate::replica::subscribers::Subscribers;
use member_calls::{GrpcCalls, MemberCalls};

pub use collector_state::CollectorState;

/// For a majority to say whether there is a database that this member does not know.
const FIND_LIMIT: Duration = Duration::from_secs(5);

/// The longest database name, in characters.
pub const MAX_NAME: usize = 128;

/// One member. Clones share it.
pub struct GroupMember<E: Engine> {
    inner: Arc<Parts<E>>,
    jobs: Arc<IndexJobs>,
    calls: Arc<dyn MemberCalls>,
    store: Arc<dyn SegmentStore>,
}

/// The index jobs of one member.
#[derive(Default)]
pub(crate) struct IndexJobs {
    /// Held while an index is built: two builds of one database would undo each other.
    turn: tokio::sync::Mutex<()>,
    /// Those that were published.
    pub(crate) published: Durations,
    pub(crate) failed: Counter,
    /// What was written here, for whichever member led.
    pub(crate) written_bytes: Counter,
}

/// What a member is made of.
pub struct Parts<E: Engine> {
    /// Evaluates.
    pub engine: Arc<E>,
    /// Applies.
    pub replica: Replica<E>,
    /// Replicates.
    pub raft: RaftHandle,
    /// Writes.
    pub intake: Intake<E>,
    /// Reaches the other members.
    pub channels: Channels,
    /// Who follows the feed here.
    pub subscribers: Subscribers,
    /// Keeps order in its store.
    pub collector: CollectorState,
    /// What it is called in status lists.
    pub process: ProcessInfo,
}

/// What this process is called in status lists.
#[derive(Clone, Debug)]
pub struct ProcessInfo {
    /// Where others reach it.
    pub endpoint: String,
    /// Its version.
    pub version: &'static str,
}

impl<E: Engine> Clone for GroupMember<E> {
    fn clone(&self) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            jobs: Arc::clone(&self.jobs),
            calls: Arc::clone(&self.calls),
            store: Arc::clone(&self.store),
        }
    }
}

impl<E: Engine> GroupMember<E> {
    /// Joins the parts.
    #[must_use]
    pub fn new(parts: Parts<E>) -> Self {
        let calls = GrpcCalls { raft: parts.raft.clone(), channels: parts.channels.clone() };
        Self::with_calls(parts, Arc::new(calls))
    }

    /// The same with another way to the other members.
    pub(crate) fn with_calls(parts: Parts<E>, calls: Arc<dyn MemberCalls>) -> Self {
        let store = store_of(&parts.engine);
        Self { inner: Arc::new(parts), jobs: Arc::default(), calls, store }
    }

    /// The parts.
    #[must_use]
    pub fn parts(&self) -> &Parts<E> {
        &self.inner
    }

    /// The segment store of this member.
    pub(crate) fn store(&self) -> &Arc<dyn SegmentStore> {
        &self.store
    }

    /// The turn to build an index.
    pub(crate) async fn build_turn(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.jobs.turn.lock().await
    }

    /// The same if nobody has it.
    pub(crate) fn try_build_turn(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        self.jobs.turn.try_lock().ok()
    }

    /// How this member asks others for its indexes.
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

    /// The database of that name, which must be of `incarnation` where one is given.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`.
    pub fn database(
        &self,
        name: &str,
        incarnation: Option<Incarnation>,
    ) -> Result<Arc<DatabaseSlot<E>>, Error> {
        let found = self.committed().named(name);
        found
            .filter(|slot| incarnation.is_none_or(|wanted| wanted == slot.incarnation))
            .ok_or_else(|| not_found(name))
    }

    /// Another member that leads; `None` while this one does, or nobody.
    #[must_use]
    pub fn leader_elsewhere(&self) -> Option<(NodeId, Member)> {
        let status = self.inner.raft.status();
        let status = status.borrow();
        let leader = status.leader.filter(|leader| *leader != self.inner.raft.node_id())?;
        Some((leader, status.members.get(&leader)?.0.clone()))
    }

    /// The database of that name as [`GroupMember::database`] knows it; one that it does not know is looked for again behind all
    /// that the group has committed, for it may have been made under a leader of whom this member has not heard.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`; why nobody could tell.
    pub async fn find(
        &self,
        name: &str,
        incarnation: Option<Incarnation>,
    ) -> Result<Arc<DatabaseSlot<E>>, Error> {
        match self.database(name, incarnation) {
            Err(error) if error.code() == Code::DbNotFound => {
                self.inner.raft.read_index(FIND_LIMIT).await?;
                self.database(name, incarnation)
            }
            found => found,
        }
    }

    /// Fails once this member's log has failed: nothing can be written here until it is started again.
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

    /// Commits a transaction through this member's own writer.
    ///
    /// # Errors
    /// The refusal; `NOT_LEADER` if nothing was written; `UNKNOWN_OUTCOME` if it may have been, also at the deadline.
    pub async fn transact(&self, incarnation: Incarnation, request: Request, deadline: Instant) -> Answer {
        if let Some(pause) = self.inner.intake.pause() {
            tokio::time::sleep(pause).await;
        }
        let answer = self.inner.intake.submit(incarnation, request)?;
        match tokio::time::timeout_at(deadline, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) | Err(_) => Err(unknown_outcome()),
        }
    }

    /// Brings a database into being. The same call under the same incarnation may be repeated.
    ///
    /// # Errors
    /// `DB_NAME`, `DB_EXISTS`, `NOT_LEADER`, `UNKNOWN_OUTCOME`.
    pub async fn create(
        &self,
        name: &str,
        options: Options,
        incarnation: Incarnation,
    ) -> Result<Arc<DatabaseSlot<E>>, Error> {
        check_name(name)?;
        let create = CreateDb { incarnation, name: name.to_owned(), options };
        match self.command(&Command::CreateDb(create)).await? {
            CommandResult::Created(_) => {}
            CommandResult::Refused(Refusal::Exists(existing)) if existing == incarnation => {}
            _ => {
                let message = format!("database '{name}' already exists");
                return Err(Error::new(Code::DbExists, message).with("database", name));
            }
        }
        self.committed().get(incarnation).ok_or_else(|| not_found(name))
    }

    /// Ends a database.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `NOT_LEADER`, `UNKNOWN_OUTCOME`.
    pub async fn drop_database(&self, name: &str) -> Result<Incarnation, Error> {
        let incarnation = self.find(name, None).await?.incarnation;
        match self.command(&Command::DropDb(incarnation)).await? {
            CommandResult::Dropped(incarnation) => Ok(incarnation),
            _ => Err(not_found(name)),
        }
    }

    /// Enters a command as the leader and waits until it is applied.
    ///
    /// # Errors
    /// `NOT_LEADER`, `UNKNOWN_OUTCOME`.
    pub async fn command(&self, command: &Command) -> Result<CommandResult, Error> {
        self.sound()?;
        let term = *self.inner.raft.leadership().borrow();
        let Some(term) = term else {
            return Err(Error::new(Code::NotLeader, "this member is not the leader"));
        };
        match self.inner.raft.propose(command.encode(), term).await.await {
            Outcome::Applied { result, .. } => Ok(result),
            Outcome::NotAppended { .. } => Err(Error::new(Code::NotLeader, "this member is not the leader")),
            Outcome::Unknown => Err(unknown_outcome()),
        }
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

/// Runs `work`, which may block, where that holds up nobody.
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

/// # Errors
/// `DB_NAME`.
pub fn check_name(name: &str) -> Result<(), Error> {
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if !name.is_empty() && name.len() <= MAX_NAME && name.bytes().all(legal) {
        return Ok(());
    }
    let shown: String = name.chars().take(MAX_NAME).collect();
    Err(Error::new(Code::DbName, format!("invalid database name {shown:?}"))
        .hint("use up to 128 letters, digits and hyphens")
        .with("database", shown))
}
