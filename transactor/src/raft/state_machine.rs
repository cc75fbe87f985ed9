//! Adapts the replicated state machine to openraft.
//!
//! The adapter owns Raft's state: the last applied id, the membership history and the snapshot file. The meaning of
//! commands belongs to the [`Replicated`] implementation. A snapshot contains only scalars, and is taken at a *covered*
//! index, whose entire effect is contained in published roots. That index is older than the last applied entry, and the
//! snapshot has the membership that was in force there.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use annals_edn::Error;
use bytes::{BufMut, Bytes, BytesMut};
use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, RaftSnapshotBuilder};
use tokio::sync::RwLock;

use super::attestation::Attestation;
use super::codec;
use super::identity::{storage, write_durably};
use super::log_store::DiskLog;
use super::metrics::DISK_TIMES;
use super::storage_retry::{StorageRetry, is_transient, run_blocking};
use super::types::{LogId, Payload, Snapshot, SnapshotMeta, StoredMembership, Types};
use crate::encoding::{Malformed, Reader, put_bytes};
use crate::machine::{Command, CommandResult, LogPosition};

/// The state machine that the log's commands are applied to. Called by one thread at a time, in log order.
pub trait Replicated: Send + Sync + 'static {
    /// Applies the command at `position`. An error stops the member, so it must not be a transient one.
    ///
    /// # Errors
    /// The command is unknown to this version, or corrupt.
    fn apply(&mut self, position: LogPosition, command: &Bytes) -> Result<CommandResult, Error>;

    /// Records an entry that has no command: a new leader's blank entry, or a membership.
    fn skip(&mut self, position: LogPosition);

    /// Returns the position and encoding of the latest state that published roots fully cover, if there is one.
    fn checkpoint(&mut self) -> Option<(LogPosition, Bytes)>;

    /// Replaces the state with that of a snapshot. The call is retried after a transient error, such as an unreachable
    /// store or a full disk.
    ///
    /// # Errors
    /// The snapshot format is unknown, or a root cannot be read. The state is then unchanged.
    fn install(&mut self, position: Option<LogPosition>, state: &Bytes) -> Result<(), Error>;
}

/// Where the latest snapshot is stored.
pub(crate) enum SnapshotLocation {
    File(PathBuf),
    Memory,
    /// In memory that outlives the member.
    #[cfg(test)]
    Kept(Arc<Mutex<Option<Snapshot>>>),
}

/// After applying this many bytes of commands, the adapter yields, so that Raft's task on the same thread does not miss
/// heartbeats. A single command of this size is applied with `run_blocking`.
const TURN_BYTES: usize = 32 << 10;
/// The minimum cost of a command, in bytes.
const LEAST_BYTES: usize = 256;

/// openraft's state machine and snapshot builder.
pub(crate) struct Adapter {
    machine: Box<dyn Replicated>,
    last_applied: Option<LogId>,
    /// Memberships in force, oldest first; the first is in force at the newest snapshot.
    memberships: Vec<StoredMembership>,
    snapshots: Arc<SnapshotStore>,
    retry: StorageRetry,
    /// Bytes of commands applied since other tasks had a turn.
    turn: usize,
    /// No further turn begins while this is locked for writing.
    pub(super) pause: Arc<RwLock<()>>,
    /// The log to read commands from, if its entries arrive without them.
    pub(super) log: Option<DiskLog>,
    /// Where the applied entries are reported.
    pub(super) attestation: Arc<Attestation>,
}

impl Adapter {
    /// # Errors
    /// `InvalidData` for a corrupt snapshot; I/O errors.
    pub(super) fn new(
        machine: Box<dyn Replicated>,
        location: SnapshotLocation,
        retry: StorageRetry,
    ) -> io::Result<Self> {
        let snapshots = Arc::new(SnapshotStore::open(location)?);
        let (memberships, pause, attestation) = Default::default();
        Ok(Self {
            machine,
            last_applied: None,
            memberships,
            snapshots,
            retry,
            turn: 0,
            pause,
            log: None,
            attestation,
        })
    }

    fn apply_one(&mut self, id: LogId, payload: Payload) -> io::Result<CommandResult> {
        let position = position_of(&id);
        let result = match payload {
            EntryPayload::Normal(command) => {
                let mut apply = || self.machine.apply(position, &command.0);
                let quick = command.0.len() < TURN_BYTES && !Command::reads_segments(&command.0);
                let applied = if quick { apply() } else { run_blocking(apply) };
                applied.map_err(|error| self.retry.record_fatal(error))?
            }
            EntryPayload::Blank => {
                self.machine.skip(position);
                CommandResult::Done
            }
            EntryPayload::Membership(membership) => {
                self.attestation.record_membership(&membership);
                self.memberships.push(StoredMembership::new(Some(id), membership));
                self.machine.skip(position);
                CommandResult::Done
            }
        };
        self.last_applied = Some(id);
        self.attestation.record_applied(Some(position));
        Ok(result)
    }

    fn builder(&self, snapshot: Option<Snapshot>) -> Builder {
        Builder { snapshot, store: Arc::clone(&self.snapshots), retry: self.retry.clone() }
    }

    fn membership_at(&self, index: u64) -> StoredMembership {
        let in_force = |stored: &&StoredMembership| stored.log_id().is_none_or(|id| id.index() <= index);
        self.memberships.iter().rev().find(in_force).cloned().unwrap_or_default()
    }

    /// The snapshot to build now: the covered state if it is newer than the stored one, else the stored one.
    fn next_snapshot(&mut self) -> Option<Snapshot> {
        let stored = self.snapshots.newest();
        // This scans all entries since the last checkpoint.
        let fresh = run_blocking(|| self.machine.checkpoint()).map(|(position, snapshot)| {
            let last_log_id = Some(super::types::log_id(position.term, position.index));
            let last_membership = self.membership_at(position.index);
            Snapshot { meta: SnapshotMeta { last_log_id, last_membership }, snapshot }
        });
        match (stored, fresh) {
            (Some(stored), Some(fresh)) if fresh.meta.last_log_id <= stored.meta.last_log_id => Some(stored),
            (stored, None) => stored,
            (_, fresh) => fresh,
        }
    }
}

impl RaftStateMachine<Types> for Adapter {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.memberships.last().cloned().unwrap_or_default()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some(item) = entries.next().await {
            let (mut entry, responder) = item?;
            if self.turn >= TURN_BYTES {
                self.turn = 0;
                tokio::task::yield_now().await;
                drop(self.pause.read().await);
            }
            if let (Some(log), EntryPayload::Normal(command)) = (&self.log, &mut entry.payload)
                && command.0.is_empty()
            {
                command.0 = log.command(entry.log_id)?;
            }
            self.turn += size_of(&entry.payload);
            let result = self.apply_one(entry.log_id, entry.payload)?;
            if let Some(responder) = responder {
                responder.send(result);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let snapshot = self.next_snapshot();
        if let Some(id) = snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id) {
            let kept = self.membership_at(id.index());
            self.memberships.retain(|stored| stored.log_id() >= kept.log_id());
        }
        // openraft forces a snapshot when the log is already purged. Having none then indicates corruption, which the
        // builder reports.
        (snapshot.is_some() || force).then(|| self.builder(snapshot))
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let snapshot = self.next_snapshot();
        self.builder(snapshot)
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Bytes) -> io::Result<()> {
        let position = meta.last_log_id.as_ref().map(position_of);
        let install = || self.machine.install(position, &snapshot);
        let installed = self.retry.run("reading the roots of a snapshot", is_transient, install).await;
        installed.map_err(|error| self.retry.record_fatal(error))?;
        self.last_applied = meta.last_log_id;
        self.memberships = vec![meta.last_membership.clone()];
        self.attestation.record_applied(position);
        self.attestation.record_membership(meta.last_membership.membership());
        self.snapshots.keep(&Snapshot { meta: meta.clone(), snapshot }, &self.retry).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshots.newest())
    }
}

/// Writes the snapshot that was captured when the builder was created.
pub(crate) struct Builder {
    snapshot: Option<Snapshot>,
    store: Arc<SnapshotStore>,
    retry: StorageRetry,
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let snapshot = self
            .snapshot
            .take()
            .ok_or_else(|| io::Error::other("no log index is covered by published roots yet"))?;
        self.store.keep(&snapshot, &self.retry).await?;
        Ok(snapshot)
    }
}

/// The approximate cost of applying an entry.
fn size_of(payload: &Payload) -> usize {
    match payload {
        EntryPayload::Normal(command) => command.0.len().max(LEAST_BYTES),
        _ => LEAST_BYTES,
    }
}

fn position_of(id: &LogId) -> LogPosition {
    LogPosition { term: id.committed_leader_id().term, index: id.index() }
}

/// The latest snapshot, in memory and, if the member has a data directory, in a file.
struct SnapshotStore {
    location: SnapshotLocation,
    newest: Mutex<Option<Snapshot>>,
}

const SNAPSHOT_MAGIC: &[u8; 8] = b"ANNLSNAP";
const SNAPSHOT_VERSION: u8 = 1;

impl SnapshotStore {
    fn open(location: SnapshotLocation) -> io::Result<Self> {
        let newest = match &location {
            SnapshotLocation::Memory => None,
            #[cfg(test)]
            SnapshotLocation::Kept(kept) => {
                kept.lock().expect("the kept snapshot lock is not poisoned").clone()
            }
            SnapshotLocation::File(path) => match std::fs::read(path) {
                Ok(bytes) => Some(
                    snapshot_from_bytes(bytes.into())
                        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?,
                ),
                Err(error) if error.kind() == io::ErrorKind::NotFound => None,
                Err(error) => return Err(error),
            },
        };
        Ok(Self { location, newest: Mutex::new(newest) })
    }

    fn newest(&self) -> Option<Snapshot> {
        self.newest.lock().expect("the snapshot lock is not poisoned").clone()
    }

    /// Keeps the newer of the stored snapshot and this one.
    async fn keep(&self, snapshot: &Snapshot, retry: &StorageRetry) -> io::Result<()> {
        let kept = retry.run("writing a snapshot", is_transient, || self.save(snapshot)).await;
        kept.map_err(|error| retry.record_fatal(error))
    }

    fn save(&self, snapshot: &Snapshot) -> Result<(), Error> {
        let mut newest = self.newest.lock().expect("the snapshot lock is not poisoned");
        if newest.as_ref().is_some_and(|kept| kept.meta.last_log_id >= snapshot.meta.last_log_id) {
            return Ok(());
        }
        match &self.location {
            SnapshotLocation::File(path) => {
                let begun = std::time::Instant::now();
                write_durably(path, &snapshot_to_bytes(snapshot)).map_err(|error| storage(path, &error))?;
                DISK_TIMES.snapshots.add(begun.elapsed());
            }
            SnapshotLocation::Memory => {}
            #[cfg(test)]
            SnapshotLocation::Kept(kept) => {
                *kept.lock().expect("the kept snapshot lock is not poisoned") = Some(snapshot.clone());
            }
        }
        *newest = Some(snapshot.clone());
        Ok(())
    }
}

/// `magic 8 | version u8 | last log id? | membership | state bytes | BLAKE3 of all before, 32`
pub(crate) fn snapshot_to_bytes(snapshot: &Snapshot) -> Bytes {
    let mut out = BytesMut::new();
    out.put_slice(SNAPSHOT_MAGIC);
    out.put_u8(SNAPSHOT_VERSION);
    codec::put_optional_log_id(&mut out, snapshot.meta.last_log_id.as_ref());
    codec::put_stored_membership(&mut out, &snapshot.meta.last_membership);
    put_bytes(&mut out, &snapshot.snapshot);
    let digest = blake3::hash(&out);
    out.put_slice(digest.as_bytes());
    out.freeze()
}

/// # Errors
/// The bytes are corrupt or were written by an unknown version.
pub(crate) fn snapshot_from_bytes(bytes: Bytes) -> Result<Snapshot, Malformed> {
    let body_length = bytes.len().checked_sub(blake3::OUT_LEN).ok_or(Malformed::Short)?;
    if blake3::hash(&bytes[..body_length]).as_bytes()[..] != bytes[body_length..] {
        return Err(Malformed::Unknown { what: "snapshot digest", tag: 0 });
    }
    let mut reader = Reader::new(bytes.slice(..body_length));
    if reader.array::<8>()? != *SNAPSHOT_MAGIC {
        return Err(Malformed::Unknown { what: "snapshot magic", tag: 0 });
    }
    match reader.u8()? {
        SNAPSHOT_VERSION => {}
        version => return Err(Malformed::Unknown { what: "snapshot version", tag: version.into() }),
    }
    let last_log_id = codec::get_optional_log_id(&mut reader)?;
    let last_membership = codec::get_stored_membership(&mut reader)?;
    let snapshot = reader.bytes()?;
    reader.end()?;
    Ok(Snapshot { meta: SnapshotMeta { last_log_id, last_membership }, snapshot })
}

#[cfg(test)]
mod tests;
