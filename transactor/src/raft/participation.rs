//! Whether a member takes part in its group, and when it last heard a leader.
//!
//! A member with a new data directory stands *outside* until the group lets it in: it answers no call of Raft's. So one
//! that comes back with an empty disk neither votes nor counts.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use annals_edn::{Code, Error};
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;
use tokio::time::Instant;

use super::host::RaftHandle;
use super::identity::DataDir;
use super::start::RaftConfig;

pub(super) struct Participation {
    outside: watch::Sender<bool>,
    group: Mutex<Option<String>>,
    /// The data directory says that it takes part.
    begun: AtomicBool,
    started: Instant,
    /// Another group has a member of this one's number, at this address.
    claimed: AtomicBool,
    /// Milliseconds from the start to the last message of a leader, plus one; 0 before the first.
    heard: AtomicU64,
    /// The same for when a majority was last asked, and answered.
    confirmed: AtomicU64,
}

impl Participation {
    pub(super) fn of(config: &RaftConfig, data_dir: Option<&DataDir>) -> Self {
        let group = data_dir.and_then(DataDir::group).map(str::to_owned);
        let has_begun = data_dir.is_none_or(DataDir::has_begun);
        let outside = config.of_several && !has_begun && group.is_none();
        Self {
            outside: watch::Sender::new(outside),
            group: Mutex::new(group),
            begun: AtomicBool::new(has_begun),
            started: Instant::now(),
            claimed: AtomicBool::new(false),
            heard: AtomicU64::new(0),
            confirmed: AtomicU64::new(0),
        }
    }

    /// When a leader last spoke, as a number that grows.
    pub(super) fn heard(&self) -> u64 {
        self.heard.load(Ordering::Relaxed)
    }

    /// How long this member runs.
    pub(super) fn uptime(&self) -> Duration {
        self.started.elapsed()
    }
}

impl RaftHandle {
    /// True while no group has let this member in.
    #[must_use]
    pub fn is_outside(&self) -> bool {
        *self.participation().outside.borrow()
    }

    /// The same as it changes.
    #[must_use]
    pub fn outside(&self) -> watch::Receiver<bool> {
        self.participation().outside.subscribe()
    }

    /// True once this member has voted, followed or led: its log counts.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        self.participation().begun.load(Ordering::Acquire)
    }

    /// The group that it belongs to, where that has a name.
    #[must_use]
    pub fn group(&self) -> Option<String> {
        self.participation().group.lock().expect("the group id lock is not poisoned").clone()
    }

    /// Lets this member into `group`; for good, once this returns.
    ///
    /// # Errors
    /// `DATA_DIR_INVALID`: it belongs to another. `STORAGE`.
    pub fn enter(&self, group: &str) -> Result<(), Error> {
        if self.group().is_some_and(|own| own != group) && self.has_begun() {
            return Err(Error::new(
                Code::DataDirInvalid,
                format!("node {} belongs to another cluster with the same name", self.number()),
            ));
        }
        self.record(|data_dir| data_dir.join(group))?;
        *self.participation().group.lock().expect("the group id lock is not poisoned") =
            Some(group.to_owned());
        self.participation().outside.send_replace(false);
        Ok(())
    }

    /// Must come before this member votes, appends, or founds: notes durably that it does.
    ///
    /// # Errors
    /// `NOT_READY` while it stands outside; `STORAGE`.
    pub(super) fn take_part(&self) -> Result<(), Error> {
        if self.is_outside() {
            return Err(Error::new(
                Code::NotReady,
                format!(
                    "node {} has a new data directory and has not been admitted to a cluster",
                    self.number()
                ),
            ));
        }
        if !self.has_begun() {
            self.record(DataDir::begin)?;
            self.participation().begun.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Notes that a leader has called for another process of this number here.
    pub(super) fn claim(&self) {
        self.participation().claimed.store(true, Ordering::Relaxed);
    }

    /// # Errors
    /// `DATA_DIR_INVALID`: this member has founded a group by itself, and belongs to one that has grown since it was begun.
    pub fn check_alone(&self) -> Result<(), Error> {
        if self.config().of_several || !self.participation().claimed.load(Ordering::Relaxed) {
            return Ok(());
        }
        let number = self.number();
        let message = format!(
            "node {number} lost its data and bootstrapped a new cluster, but its original cluster is \
             still running"
        );
        Err(Error::new(Code::DataDirInvalid, message).hint(format!(
            "set `join` to the address of another member, start this member with an empty data directory, \
             and run 'annals cluster replace {number}'"
        )))
    }

    /// Notes that a leader has spoken, and was accepted.
    pub(super) fn hear_leader(&self) {
        let now = u64::try_from(self.participation().uptime().as_millis()).unwrap_or(u64::MAX - 1);
        self.participation().heard.store(now + 1, Ordering::Relaxed);
    }

    /// How long ago a leader spoke to this member; none since the start.
    #[must_use]
    pub fn leader_silence(&self) -> Option<Duration> {
        let heard = self.participation().heard().checked_sub(1)?;
        Some(self.participation().uptime().saturating_sub(Duration::from_millis(heard)))
    }

    /// How long ago this member, which leads, was answered by a majority; none while it does not lead.
    #[must_use]
    pub fn majority_silence(&self) -> Option<Duration> {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let alone = metrics.membership_config.voter_ids().eq([self.node_id()]);
        let acknowledged = metrics.last_quorum_acked.as_ref().map(|at| at.elapsed());
        if alone && metrics.state.is_leader() { Some(Duration::ZERO) } else { acknowledged }
    }

    /// Notes that all that the group had committed at `asked` is applied here, as a majority has confirmed since.
    pub fn confirm(&self, asked: Instant) {
        let since = asked.saturating_duration_since(self.participation().started);
        let at = u64::try_from(since.as_millis()).unwrap_or(u64::MAX - 1);
        self.participation().confirmed.fetch_max(at + 1, Ordering::Relaxed);
    }

    /// How long ago this member certainly had all that the group had committed by then; none since the start.
    #[must_use]
    pub fn group_silence(&self) -> Option<Duration> {
        let confirmed = self.participation().confirmed.load(Ordering::Relaxed).checked_sub(1)?;
        Some(self.participation().uptime().saturating_sub(Duration::from_millis(confirmed)))
    }
}
