//! The state that the index jobs of one member share. The tasks that run them are in `indexing`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use annals_db::Incarnation;
use annals_server::telemetry::metrics::{Counter, Durations};
use tokio::sync::{Notify, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use crate::raft::NodeId;
use crate::replica::ledger::Class;

/// A snapshot holds up commits for a time that grows with the number of databases. The interval between snapshots grows
/// likewise, by this much for every hundred, so that their share of the time is constant.
const SNAPSHOT_INTERVAL_PER_HUNDRED: Duration = Duration::from_millis(100);
/// How long a follower gets no jobs after the others could not fetch an index from it.
const AVOID_PERIOD: Duration = Duration::from_secs(60);
/// The number of fetches of new roots that start without waiting for each other.
pub(crate) const CONCURRENT_FETCHES: usize = 4;
/// How long another fetch waits for one of those. The leader cancels its request to an impaired member sooner.
const FETCH_QUEUE_TIMEOUT: Duration = Duration::from_secs(5);

/// The index jobs of one member.
pub(crate) struct IndexJobs {
    /// One batch of each class runs at a time, so that a long job does not hold up the small databases.
    turns: [tokio::sync::Mutex<()>; 2],
    /// The same limit, for the batches that this member builds for a leader.
    pub(crate) for_leader: Semaphore,
    fetches: Arc<Semaphore>,
    /// The databases that have a job, because two builds of one database would invalidate each other.
    running: Mutex<BTreeSet<Incarnation>>,
    /// The databases for whose index a caller is waiting.
    requested: Mutex<BTreeSet<Incarnation>>,
    /// The number of each root that is not adopted yet, and for which a sweep of the log has begun.
    swept: Mutex<BTreeMap<Incarnation, u64>>,
    /// When the last snapshot was requested, and whether a root has been adopted since.
    snapshot: Mutex<(Option<Instant>, bool)>,
    /// When the others last could not fetch an index from each follower.
    avoided: Mutex<BTreeMap<NodeId, Instant>>,
    /// The lock of each name under which a database is being restored.
    restores: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>,
    /// Signals that roots were adopted.
    pub(crate) adopted: Notify,
    /// The durations of the jobs that published a root.
    pub(crate) published: Durations,
    pub(crate) failed: Counter,
    /// The bytes written by this member, on behalf of any leader.
    pub(crate) written_bytes: Counter,
}

/// The exclusive right to index a database, until it is dropped.
pub(crate) struct Claim<'a>(&'a IndexJobs, Incarnation);

impl Default for IndexJobs {
    fn default() -> Self {
        Self {
            turns: Default::default(),
            for_leader: Semaphore::new(2),
            fetches: Arc::new(Semaphore::new(CONCURRENT_FETCHES)),
            running: Mutex::default(),
            requested: Mutex::default(),
            swept: Mutex::default(),
            snapshot: Mutex::default(),
            avoided: Mutex::default(),
            restores: Mutex::default(),
            adopted: Notify::new(),
            published: Durations::default(),
            failed: Counter::default(),
            written_bytes: Counter::default(),
        }
    }
}

impl IndexJobs {
    /// Waits until no other batch of `class` runs.
    pub(crate) async fn turn(&self, class: Class) -> tokio::sync::MutexGuard<'_, ()> {
        self.turns[class as usize].lock().await
    }

    /// Waits until this member may fetch the segments of some roots. A request that outlasts the timeout proceeds without
    /// a permit, because the leader still needs it, and the running fetches may take hours.
    pub(crate) async fn fetch_permit(&self) -> Option<OwnedSemaphorePermit> {
        timeout(FETCH_QUEUE_TIMEOUT, Arc::clone(&self.fetches).acquire_owned()).await.ok()?.ok()
    }

    /// Waits until no other restore uses `name`.
    pub(crate) async fn restore_turn(&self, name: &str) -> OwnedMutexGuard<()> {
        let turn = {
            let mut restores = lock(&self.restores);
            restores.retain(|_, turn| turn.strong_count() > 0);
            let turn = restores.get(name).and_then(Weak::upgrade).unwrap_or_default();
            restores.insert(name.to_owned(), Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }

    /// Claims a database, unless it has a job.
    pub(crate) fn claim(&self, incarnation: Incarnation) -> Option<Claim<'_>> {
        let is_free = lock(&self.running).insert(incarnation);
        is_free.then(|| Claim(self, incarnation))
    }

    pub(crate) fn avoid(&self, follower: NodeId) {
        lock(&self.avoided).insert(follower, Instant::now());
    }

    pub(crate) fn is_avoided(&self, follower: NodeId) -> bool {
        lock(&self.avoided).get(&follower).is_some_and(|since| since.elapsed() < AVOID_PERIOD)
    }

    pub(crate) fn requested(&self) -> MutexGuard<'_, BTreeSet<Incarnation>> {
        lock(&self.requested)
    }

    pub(crate) fn swept(&self) -> MutexGuard<'_, BTreeMap<Incarnation, u64>> {
        lock(&self.swept)
    }

    /// Records that a snapshot would allow more of the log to be purged.
    pub(crate) fn want_snapshot(&self) {
        lock(&self.snapshot).1 = true;
    }

    pub(crate) fn wants_snapshot(&self) -> bool {
        lock(&self.snapshot).1
    }

    /// Whether the caller should take a snapshot of this many databases now.
    pub(crate) fn take_snapshot_turn(&self, databases: usize) -> bool {
        let mut snapshot = lock(&self.snapshot);
        let interval = SNAPSHOT_INTERVAL_PER_HUNDRED.saturating_mul((databases / 100) as u32);
        let is_due = snapshot.1 && snapshot.0.is_none_or(|last| last.elapsed() >= interval);
        if is_due {
            *snapshot = (Some(Instant::now()), false);
        }
        is_due
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        lock(&self.0.running).remove(&self.1);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("the locks of the index jobs are not poisoned")
}
