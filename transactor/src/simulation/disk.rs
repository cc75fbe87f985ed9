//! A Raft log on a simulated disk. A write is readable immediately and durable after a sync. A crash loses an arbitrary
//! suffix of the unsynced records.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use annals_server::{Operation, ProgressWatch};
use openraft::storage::RaftLogStorage;
use openraft::{LogState, RaftLogReader};
use tokio::sync::{mpsc, oneshot};

use super::planted::Planted;
use crate::raft::types::{Entry, IoFlushed, LogId, Types, Vote};

/// One read for replication: small, so that catching up takes several.
const READ_MAX_ENTRIES: u64 = 32;

/// What lies on the disk of one member. Clones are the same disk; it outlives the member's process.
#[derive(Clone)]
pub(super) struct Disk {
    inner: Arc<Mutex<Platter>>,
    planted: Option<Planted>,
}

struct Platter {
    durable: Content,
    /// Written and not yet synced, in order.
    pending: VecDeque<Record>,
    /// What a reader sees: both together.
    view: Content,
    /// Records ever written; the newest `pending.len()` of them are not synced.
    written: u64,
    /// The most that a sync takes, milliseconds.
    slowest_ms: u64,
    /// Every sync fails from now on.
    failing: bool,
    /// A sync has failed, so the log accepts no more until it is opened again.
    has_failed: bool,
    /// No sync completes.
    hung: bool,
    /// No read for the state machine completes.
    stalled: bool,
    rng: fastrand::Rng,
}

#[derive(Clone, Default)]
struct Content {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

#[derive(Clone)]
enum Record {
    Vote(Vote),
    Committed(LogId),
    Append(Vec<Entry>),
    Truncate(u64),
    Purge(LogId),
}

impl Content {
    fn apply(&mut self, record: &Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(*vote),
            Record::Committed(id) => self.committed = Some(*id),
            Record::Append(entries) => {
                self.entries.extend(entries.iter().map(|entry| (entry.log_id.index(), entry.clone())));
            }
            Record::Truncate(keep) => drop(self.entries.split_off(keep)),
            Record::Purge(upto) => {
                self.entries = self.entries.split_off(&(upto.index() + 1));
                self.purged = Some(*upto);
            }
        }
    }
}

impl Disk {
    pub(super) fn new(seed: u64, planted: Option<Planted>) -> Self {
        let platter = Platter {
            durable: Content::default(),
            pending: VecDeque::new(),
            view: Content::default(),
            written: 0,
            slowest_ms: 0,
            failing: false,
            has_failed: false,
            hung: false,
            stalled: false,
            rng: fastrand::Rng::with_seed(seed),
        };
        Self { inner: Arc::new(Mutex::new(platter)), planted }
    }

    /// From now on a sync takes up to `slowest_ms`.
    pub(super) fn set_slowest(&self, slowest_ms: u64) {
        self.lock().slowest_ms = slowest_ms;
    }

    /// Syncs fail, or work again. What a failed sync should have covered stays doubtful until the next crash.
    pub(super) fn set_failing(&self, failing: bool) {
        self.lock().failing = failing;
    }

    /// Whether a sync has failed since the log was opened. If it was a probe's, Raft notices only at its next write.
    pub(super) fn has_failed(&self) -> bool {
        self.lock().has_failed
    }

    /// Syncs hang, or continue.
    pub(super) fn set_hung(&self, hung: bool) {
        self.lock().hung = hung;
    }

    /// Blocks or unblocks reads for the state machine. Replication continues, so followers can apply an entry first.
    pub(super) fn set_stalled(&self, stalled: bool) {
        self.lock().stalled = stalled;
    }

    /// The power goes: of what no sync covered, some first part may have reached the disk.
    pub(super) fn crash(&self) {
        let mut platter = self.lock();
        let platter = &mut *platter;
        let survive = platter.rng.usize(..=platter.pending.len());
        for record in platter.pending.drain(..).take(survive) {
            platter.durable.apply(&record);
        }
        platter.view = platter.durable.clone();
    }

    /// The log as a starting process finds it, synced before any of it counts. Called on that process's runtime.
    pub(super) fn open(&self, progress: ProgressWatch) -> Log {
        let (syncs, requests) = mpsc::unbounded_channel();
        let mut platter = self.lock();
        platter.pending.clear();
        platter.has_failed = false;
        platter.durable = platter.view.clone();
        drop(platter);
        tokio::spawn(sync_all(self.clone(), requests));
        Log { disk: self.clone(), syncs, progress }
    }

    fn read(&self, range: impl RangeBounds<u64>) -> Vec<Entry> {
        let (start, end) = (range.start_bound().cloned(), range.end_bound().cloned());
        if matches!((start, end), (Bound::Included(start), Bound::Excluded(end)) if start >= end) {
            return Vec::new();
        }
        self.lock().view.entries.range((start, end)).map(|(_, entry)| entry.clone()).collect()
    }

    fn write(&self, record: Record) -> u64 {
        let mut platter = self.lock();
        platter.view.apply(&record);
        platter.pending.push_back(record);
        platter.written += 1;
        platter.written
    }

    fn sync_time(&self) -> Duration {
        let mut platter = self.lock();
        let slowest = platter.slowest_ms;
        Duration::from_millis(platter.rng.u64(..=slowest))
    }

    /// Makes durable what was written as record `upto` and before.
    fn sync(&self, upto: u64) -> io::Result<()> {
        let mut platter = self.lock();
        let platter = &mut *platter;
        platter.has_failed |= platter.failing;
        if platter.has_failed {
            return Err(io::Error::other("the disk fails"));
        }
        let synced = platter.written - platter.pending.len() as u64;
        for _ in synced..upto {
            let Some(record) = platter.pending.pop_front() else { break };
            platter.durable.apply(&record);
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Platter> {
        self.inner.lock().unwrap()
    }
}

/// Who waits for a sync.
enum Waiting {
    Append(IoFlushed),
    Vote(oneshot::Sender<io::Result<()>>),
}

impl Waiting {
    fn tell(self, result: io::Result<()>) {
        match self {
            Waiting::Append(callback) => callback.io_completed(result),
            Waiting::Vote(caller) => drop(caller.send(result)),
        }
    }
}

/// One sync after another, each for all that came before it began. The first failure is the last attempt.
async fn sync_all(disk: Disk, mut requests: mpsc::UnboundedReceiver<(Waiting, Operation)>) {
    while let Some(first) = requests.recv().await {
        let mut waiting = vec![first];
        while let Ok(more) = requests.try_recv() {
            waiting.push(more);
        }
        if disk.planted == Some(Planted::EarlySync) {
            waiting.drain(..).for_each(|(one, _)| one.tell(Ok(())));
        }
        let upto = disk.lock().written;
        let time = disk.sync_time();
        if !time.is_zero() {
            tokio::time::sleep(time).await;
        }
        while disk.lock().hung {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let failed = disk.sync(upto).is_err();
        let result = || if failed { Err(io::Error::other("the disk failed")) } else { Ok(()) };
        for (one, operation) in waiting {
            operation.finish(result().map_err(|error| error.to_string()));
            one.tell(result());
        }
    }
}

/// The log of a running process. Clones share it.
#[derive(Clone)]
pub(super) struct Log {
    disk: Disk,
    syncs: mpsc::UnboundedSender<(Waiting, Operation)>,
    progress: ProgressWatch,
}

impl Log {
    fn sync(&self, waiting: Waiting) -> io::Result<()> {
        self.syncs.send((waiting, self.progress.begin())).map_err(|_| io::Error::other("the log is closed"))
    }

    /// Tests the disk with a sync after each `interval` without one.
    pub(super) async fn probe(self, interval: Duration) {
        loop {
            if self.progress.evidence().is_none_or(|it| Duration::from_millis(it.confirmed_ms) >= interval) {
                let (caller, synced) = oneshot::channel();
                drop(self.sync(Waiting::Vote(caller)));
                drop(synced.await);
            }
            tokio::time::sleep(interval).await;
        }
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let entries = self.disk.read(range);
        while self.disk.lock().stalled {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.disk.lock().view.vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        Ok(self.disk.read(start..end.min(start + READ_MAX_ENTRIES)))
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let platter = self.disk.lock();
        let last = platter.view.entries.values().next_back().map(|entry| entry.log_id);
        let purged = platter.view.purged;
        Ok(LogState { last_purged_log_id: purged, last_log_id: last.or(purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        if self.disk.planted == Some(Planted::ForgottenVote) {
            self.disk.lock().view.vote = Some(*vote);
            return Ok(());
        }
        self.disk.write(Record::Vote(*vote));
        let (caller, synced) = oneshot::channel();
        self.sync(Waiting::Vote(caller))?;
        synced.await.map_err(io::Error::other)?
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(committed) = committed {
            self.disk.write(Record::Committed(committed));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.disk.lock().view.committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IoFlushed) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        self.disk.write(Record::Append(entries.into_iter().collect()));
        self.sync(Waiting::Append(callback))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.disk.write(Record::Truncate(last.map_or(0, |id| id.index() + 1)));
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.disk.write(Record::Purge(upto));
        Ok(())
    }
}
