//! The Raft log on disk. It implements openraft's log storage on the `raft-log` write-ahead log, which keeps votes,
//! entries and the commit mark in one ordered sequence of files with group commit.
//!
//! An append returns once it is readable, and calls back once it is durable. A vote is durable before the call returns.
//! Truncation, purging and the commit mark are not awaited: the log is ordered, so the next synced record makes them
//! durable. A failed write stops the log permanently, and nothing is acknowledged after it.
//!
//! [`record`] defines the format, [`recovery`] handles crashes, [`presence`] detects deleted files, and [`sweep`]
//! removes excised data early.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, Instant};

use annals_server::ProgressWatch;
use bytes::Bytes;
use futures_util::{Stream, TryStreamExt, stream};
use openraft::storage::RaftLogStorage;
use openraft::{EntryPayload, LogState, RaftLogReader};
use raft_log::api::raft_log_writer::RaftLogWriter;
use raft_log::chunked_wal::ChunkedWal;
use raft_log::types::Segment;
use raft_log::{RaftLog, RaftWalTypes};
use tokio::sync::oneshot;

use super::codec;
use super::storage_retry::run_blocking;
use super::types::{Entry, IoFlushed, LogId, Types, Vote, log_id};
use presence::Presence;
use record::{Caller, Flushed, LogKey, LogTypes, PayloadRecord, VoteRecord};

mod presence;
pub(super) mod read_only;
mod record;
mod recovery;
mod sweep;

/// A flush does not wait for more writes. With timer slack, waiting would add over 100 microseconds to every single
/// commit. Batching happens in the intake, which accumulates sections while two entries are in flight.
const FLUSH_BATCH_WAIT: Duration = Duration::ZERO;
/// The newest part of the log that a member with ample memory caches and retains.
pub(super) const DEFAULT_RETAINED_BYTES: u64 = 128 << 20;
const CHUNK_MAX_RECORDS: usize = 1 << 17;
const CACHE_MAX_ITEMS: usize = 2_000_000;
const READ_BUFFER_BYTES: usize = 4 << 20;
/// One read for replication takes at most this much, so that no single request grows without bound.
pub(super) const READ_MAX_BYTES: usize = 1 << 20;
/// The same limit, in entries.
pub(super) const READ_MAX_ENTRIES: u64 = 256;

/// A command up to this size is read once, although it may wait in memory until it is applied.
const SMALL_COMMAND_BYTES: usize = 2 << 10;

/// The log of one member. Clones share it.
#[derive(Clone)]
pub(crate) struct DiskLog {
    log: Arc<RwLock<RaftLog<LogTypes>>>,
    /// The offset up to which the log is known to be durable.
    settled: Arc<AtomicU64>,
    /// The size of the newest part of the log, which is cached, and retained even if a snapshot covers it.
    retained_bytes: u64,
    /// The progress of the syncs that something waits for.
    pub(super) syncs: ProgressWatch,
    presence: Arc<Presence>,
}

impl DiskLog {
    /// Opens the log in `dir`, and creates it unless the member `has_begun` to participate. Its content is durable on
    /// return.
    ///
    /// # Errors
    /// `InvalidData` if the log is corrupt or missing; `WouldBlock` while it is locked; I/O errors.
    pub(crate) fn open(dir: &Path, has_begun: bool, retained_bytes: u64) -> io::Result<Self> {
        let cached_bytes = usize::try_from(retained_bytes).unwrap_or(usize::MAX);
        let mut config = raft_log::Config::new(dir.display());
        config.wal.flush_batch_wait = Some(FLUSH_BATCH_WAIT);
        // Only whole files are deleted, and the cache cannot evict the entries of the current file.
        config.wal.chunk_max_size = Some(cached_bytes / 2);
        config.wal.chunk_max_records = Some(CHUNK_MAX_RECORDS);
        config.wal.read_buffer_size = Some(READ_BUFFER_BYTES);
        config.wal.truncate_incomplete_record = Some(false);
        config.log_cache_max_items = Some(CACHE_MAX_ITEMS);
        config.log_cache_capacity = Some(cached_bytes);
        let lock = ChunkedWal::<RaftWalTypes<LogTypes>>::acquire_lock(&config.wal)?;
        let end = recovery::settle(dir)?;
        if end == 0 && has_begun {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the log is missing"));
        }
        drop(lock);
        let mut log = RaftLog::open(Arc::new(config)).map_err(as_damage)?;
        if end == 0 {
            // Writing the first record distinguishes an unused log from a lost one.
            log.flush(true, None)?;
            log.wait_worker_idle()?;
        }
        let settled = Arc::new(AtomicU64::new(end));
        Ok(Self {
            log: Arc::new(RwLock::new(log)),
            settled,
            retained_bytes,
            syncs: ProgressWatch::default(),
            presence: Arc::default(),
        })
    }

    /// The index up to which the log should be purged, given a snapshot at index `covered`: the end of the newest file
    /// that the snapshot covers and that is older than the retained part.
    pub(crate) fn surplus(&self, covered: u64) -> Option<u64> {
        let files = self.read().stat();
        let retained_from = files.open_chunk.global_end.checked_sub(self.retained_bytes)?;
        let old = files.closed_chunks.iter().filter(|file| file.global_end <= retained_from);
        old.filter_map(|file| Some(file.log_state.last()?.1)).rfind(|last| *last <= covered)
    }

    /// Reads the command of the entry `id`.
    pub(super) fn command(&self, id: LogId) -> io::Result<Bytes> {
        match self.entries(id.index(), id.index() + 1, READ_MAX_BYTES)?.pop() {
            Some(Entry { log_id, payload: EntryPayload::Normal(command) }) if log_id == id => Ok(command.0),
            _ => Err(io::Error::other(format!("the raft log has no command at {id}"))),
        }
    }

    /// Starts to sync what has been written. The commit index is otherwise synced only with the next entry.
    pub(super) fn request_sync(&self) -> io::Result<()> {
        self.change(|log| log.flush(true, None))
    }

    /// Checks that no file is missing or replaced. If one is, the next append or vote fails too. Blocks.
    pub(super) fn check_files(&self) -> io::Result<()> {
        let settled = self.settled.load(Ordering::Acquire);
        self.presence.check_all(&self.read(), settled)
    }

    /// Syncs what has been written. Blocks.
    pub(super) fn sync(&self) -> io::Result<()> {
        let (sender, synced) = oneshot::channel();
        self.change(|log| log.flush(true, self.once_on_disk(0, Caller::Waiter(sender))))?;
        synced.blocking_recv().map_err(io::Error::other)?
    }

    /// Returns a callback that notifies `caller` when everything up to `upto` is durable.
    fn once_on_disk(&self, upto: u64, caller: Caller) -> Option<Flushed> {
        let (settled, operation) = (Arc::clone(&self.settled), self.syncs.begin());
        Some(Flushed { upto, settled, caller, begun: Instant::now(), operation })
    }

    /// The holder of the lock may wait for a hung disk, so other tasks must not depend on this thread meanwhile.
    fn read(&self) -> RwLockReadGuard<'_, RaftLog<LogTypes>> {
        self.log
            .try_read()
            .or_else(|_| run_blocking(|| self.log.read()))
            .expect("the log lock is not poisoned")
    }

    fn write(&self) -> RwLockWriteGuard<'_, RaftLog<LogTypes>> {
        self.log.write().expect("the log lock is not poisoned")
    }

    /// Changes the log. After its writer thread has failed, the log only reports a closed channel; this returns the
    /// error that stopped the thread instead.
    fn change<T>(&self, change: impl FnOnce(&mut RaftLog<LogTypes>) -> io::Result<T>) -> io::Result<T> {
        let mut log = self.write();
        change(&mut log).map_err(|error| log.wait_worker_idle().err().unwrap_or(error))
    }

    /// Returns the entries in `[start, end)`, up to `max_bytes`, but at least one if there is any.
    fn entries(&self, start: u64, end: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let log = self.read();
        let (mut out, mut bytes) = (Vec::new(), 0);
        for item in log.read(start, end.max(start)) {
            let (key, payload) = item?;
            bytes += payload.payload.len();
            if !out.is_empty() && bytes > max_bytes {
                break;
            }
            let payload = codec::payload_from_bytes(payload.payload)
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            out.push(Entry { log_id: log_id(key.0, key.1), payload });
        }
        Ok(out)
    }
}

impl RaftLogReader<Types> for DiskLog {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (start, end) = half_open(&range);
        self.entries(start, end, usize::MAX)
    }

    /// Returns the entries to apply, with empty commands in place of large ones. openraft collects a thousand or more of
    /// them regardless of their size, so the state machine reads such a [command](DiskLog::command) only when it applies it.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (start, end) = half_open(&range);
        let log = &*self;
        let pieces = stream::try_unfold(start, move |from| async move {
            if from >= end {
                return Ok(None);
            }
            if from > start {
                // Raft's other tasks share this thread.
                tokio::task::yield_now().await;
            }
            let mut piece = log.entries(from, end, READ_MAX_BYTES)?;
            for entry in &mut piece {
                if let EntryPayload::Normal(command) = &mut entry.payload
                    && command.0.len() > SMALL_COMMAND_BYTES
                {
                    command.0 = Bytes::new();
                }
            }
            let next = piece.last().map(|last| last.log_id.index() + 1);
            io::Result::Ok(next.map(|next| (stream::iter(piece.into_iter().map(Ok)), next)))
        });
        pieces.try_flatten()
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.read().log_state().vote().map(VoteRecord::vote))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.entries(start, end.min(start.saturating_add(READ_MAX_ENTRIES)), READ_MAX_BYTES)
    }
}

impl RaftLogStorage<Types> for DiskLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = self.read();
        let purged = log.log_state().purged().map(key_to_id);
        Ok(LogState {
            last_purged_log_id: purged,
            last_log_id: log.log_state().last().map(key_to_id).or(purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (tx, rx) = oneshot::channel();
        self.change(|log| {
            self.presence.check_all(log, self.settled.load(Ordering::Acquire))?;
            let vote = VoteRecord(codec::vote_to_bytes(vote));
            let written = log.save_vote(vote.clone());
            let end = end_of(log, written, |log| log.log_state().vote() == Some(&vote))?;
            log.flush(true, self.once_on_disk(end, Caller::Waiter(tx)))
        })?;
        rx.await.unwrap_or_else(|dropped| self.change(|_| Err(io::Error::other(dropped))))
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed.as_ref().map(id_to_key) else { return Ok(()) };
        self.change(|log| {
            let written = log.commit(committed);
            end_of(log, written, |log| log.log_state().committed() == Some(&committed))?;
            log.flush(false, None)
        })
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.read().log_state().committed().map(key_to_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IoFlushed) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let settled = self.settled.load(Ordering::Acquire);
        let records = entries.into_iter().map(|entry| {
            let payload = codec::payload_to_bytes(&entry.payload);
            (id_to_key(&entry.log_id), PayloadRecord { payload, settled: Some(settled) })
        });
        self.change(|log| {
            self.presence.check_newest(log, settled)?;
            let mut end = 0;
            for (key, record) in records {
                let written = log.append([(key, record)]);
                end = end_of(log, written, |log| log.log_state().last() == Some(&key))?;
            }
            log.flush(true, self.once_on_disk(end, Caller::Append(callback)))
        })
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let keep = last.map_or(0, |id| id.index() + 1);
        self.change(|log| {
            if log.log_state().last().is_some_and(|end| keep <= end.1) {
                let written = log.truncate(keep);
                end_of(log, written, |log| log.log_state().last().is_none_or(|end| end.1 < keep))?;
            }
            log.flush(false, None)
        })
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let upto = id_to_key(&upto);
        let is_replaced = self.change(|log| {
            let is_replaced = log.log_state().committed().is_some_and(|committed| *committed < upto);
            let written = log.purge(upto);
            end_of(log, written, |log| log.log_state().purged() == Some(&upto))?;
            // Synced, because the log deletes purged files only after a synced purge record.
            log.flush(true, None)?;
            Ok(is_replaced)
        })?;
        if is_replaced {
            // A snapshot replaced entries, one of which may have excised data that is in this log.
            run_blocking(|| self.begin_sweep())?;
        }
        Ok(())
    }
}

/// Returns the end offset of a record. If the log `holds` the record, it was written even though rotating to a new file
/// failed, for example for lack of file descriptors. The current file stays in use, and the next record retries.
fn end_of(
    log: &RaftLog<LogTypes>,
    written: io::Result<Segment>,
    holds: impl FnOnce(&RaftLog<LogTypes>) -> bool,
) -> io::Result<u64> {
    match written {
        Ok(record) => Ok(record.offset + record.size),
        Err(error) if holds(log) => {
            tracing::warn!(%error, "could not create a new raft log file; continuing with the current one");
            Ok(log.stat().open_chunk.global_end)
        }
        Err(error) => Err(error),
    }
}

/// `raft-log` reports inconsistent records with other error kinds than `InvalidData`.
fn as_damage(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::Other | io::ErrorKind::UnexpectedEof => {
            io::Error::new(io::ErrorKind::InvalidData, error)
        }
        _ => error,
    }
}

fn key_to_id(key: &LogKey) -> LogId {
    log_id(key.0, key.1)
}

fn id_to_key(id: &LogId) -> LogKey {
    (id.committed_leader_id().term, id.index())
}

/// `[start, end)` of any range of indexes.
pub(super) fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(index) => *index,
        Bound::Excluded(index) => index + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(index) => index + 1,
        Bound::Excluded(index) => *index,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

#[cfg(test)]
mod tests;
