//! Reads the data directory of a stopped member, for `annals clone`.
//!
//! Nothing is written, so the directory may be on a read-only mount. The snapshot and the log are replayed through the
//! state machine, including the entries after the commit mark: the mark is synced late, so they may have been
//! acknowledged. No segment is read. The caller combines the roots with the transactions of the log.

mod replay;

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_server::auth::unguard_policy;
use annals_wire::v1;
use serde::Deserialize;

use super::identity::{DATA_FORMAT, has_identity, storage};
use super::log_store::read_only::LogContents;
use super::state_machine::snapshot_from_bytes;
use crate::machine::{LogPosition, Machine};
use replay::{Checkpoint, replay};

pub use replay::{LoggedDatabase, LoggedTransaction};

/// The state of a member at the end of its log. The member cannot start while this exists.
pub struct StoppedMember {
    /// The id of its cluster.
    pub cluster_id: String,
    /// Its number.
    pub number: u64,
    /// The last entry that was replayed. Of several members, the one with the greatest has the most recent history.
    pub log_end: LogPosition,
    /// The index up to which the replayed entries are known to be committed.
    pub committed_index: u64,
    /// The URL of the shared store that it last had all its indexes in, if it has recorded one.
    pub shared_store: Option<String>,
    /// Its databases, by name.
    pub databases: Vec<LoggedDatabase>,
    /// The names of the databases that an entry after the commit mark deletes.
    pub uncommitted_deletions: BTreeMap<Incarnation, String>,
    /// The access rules as clients list them, without the token secret.
    pub rules: v1::AccessRules,
    /// Why the replay ended before the end of the log. Any database may then be missing transactions.
    pub log_damage: Option<Error>,
    _lock: Option<File>,
}

/// The fields of `node.json` that every release has.
#[derive(Deserialize)]
struct MemberIdentity {
    format: u32,
    cluster_id: String,
    node_id: u64,
    initialized: bool,
}

/// Whether a member has run in `dir`.
#[must_use]
pub fn is_data_directory(dir: &Path) -> bool {
    has_identity(dir)
}

impl StoppedMember {
    /// Reads the data directory `dir`. The log is held in memory.
    ///
    /// # Errors
    /// `DATA_DIR_LOCKED` if the member is running; `DATA_DIR_INVALID`; `FORMAT_UNSUPPORTED`; `DAMAGED_LOG` if neither
    /// the snapshot nor the start of the log is readable; `STORAGE`.
    pub fn read(dir: &Path) -> Result<StoppedMember, Error> {
        let lock = lock_shared(dir)?;
        let MemberIdentity { cluster_id, node_id: number, .. } = read_identity(dir)?;
        let log_dir = dir.join("raft");
        let log = LogContents::read(&log_dir).map_err(|error| storage(&log_dir, &error))?;
        let checkpoint = match read_snapshot(dir) {
            Ok(Some(checkpoint)) => Some(checkpoint),
            // A log that has all its entries needs no snapshot.
            _ if log.entries.first().is_some_and(|(position, _)| position.index == 0) => None,
            Ok(None) => return Err(unrecoverable(dir, "there is none")),
            Err(error) => return Err(error),
        };
        let replayed = replay(checkpoint, &log).map_err(|error| {
            let message =
                format!("the raft log in {} cannot be read by this version: {error}", dir.display());
            Error::new(Code::FormatUnsupported, message).hint("run the version that wrote it, or a newer one")
        })?;
        let log_damage = (log.is_end_unknown || Some(replayed.end) < log.last).then(|| {
            let (dir, index) = (dir.display(), replayed.end.index);
            Error::new(
                Code::DamagedLog,
                format!("the raft log in {dir} is corrupt or missing after entry {index}"),
            )
            .hint("later transactions and access changes are lost; clone another member if there is one")
        });
        let mut rules = replayed.rules;
        rules.grants.iter_mut().for_each(unguard_policy);
        Ok(StoppedMember {
            cluster_id,
            number,
            log_end: replayed.end,
            committed_index: replayed.committed_index,
            shared_store: read_shared_store(dir)?,
            databases: replayed.databases,
            uncommitted_deletions: replayed.uncommitted_deletions,
            rules,
            log_damage,
            _lock: lock,
        })
    }
}

/// Excludes a running member. A copy of a directory may have no lock file, and then has no member either.
fn lock_shared(dir: &Path) -> Result<Option<File>, Error> {
    let path = dir.join("lock");
    let Some(file) = if_found(&path, File::open(&path))? else { return Ok(None) };
    match file.try_lock_shared() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => {
            let message = format!("data directory {} is in use by a running member", dir.display());
            Err(Error::new(Code::DataDirLocked, message)
                .hint("stop the member first; 'annals clone cluster LOCATION' copies a running cluster"))
        }
        Err(TryLockError::Error(error)) => Err(storage(&path, &error)),
    }
}

fn read_identity(dir: &Path) -> Result<MemberIdentity, Error> {
    let path = dir.join("node.json");
    let text = fs::read(&path).map_err(|error| storage(&path, &error))?;
    let identity: MemberIdentity = serde_json::from_slice(&text).map_err(|error| {
        Error::new(Code::DataDirInvalid, format!("{} cannot be read: {error}", path.display()))
    })?;
    if identity.format > DATA_FORMAT {
        let (dir, format) = (dir.display(), identity.format);
        let message =
            format!("{dir} has data format {format}, but this version supports formats up to {DATA_FORMAT}");
        return Err(Error::new(Code::FormatUnsupported, message)
            .hint("run the release that wrote it, or a newer one"));
    }
    if !identity.initialized {
        let message =
            format!("the member in {} has never joined a cluster, so it has no data", dir.display());
        return Err(
            Error::new(Code::DataDirInvalid, message).hint("specify the data directory of another member")
        );
    }
    Ok(identity)
}

fn read_snapshot(dir: &Path) -> Result<Option<Checkpoint>, Error> {
    let path = dir.join("snapshot");
    let Some(bytes) = if_found(&path, fs::read(&path))? else { return Ok(None) };
    let corrupt = |error| unrecoverable(dir, &format!("it is corrupt ({error})"));
    let snapshot = snapshot_from_bytes(bytes.into()).map_err(corrupt)?;
    let (state, adopted) = Machine::read_checkpoint(snapshot.snapshot).map_err(corrupt)?;
    let position = snapshot.meta.last_log_id.map_or_else(LogPosition::default, |id| LogPosition {
        term: id.committed_leader_id().term,
        index: id.index(),
    });
    Ok(Some(Checkpoint { position, state, adopted }))
}

/// Reads the marker that the engine writes: a URL, or `own`.
fn read_shared_store(dir: &Path) -> Result<Option<String>, Error> {
    let path = dir.join("store-in-use");
    let marker = if_found(&path, fs::read(&path))?.unwrap_or_default();
    Ok(String::from_utf8(marker).ok().filter(|url| !url.is_empty() && url != "own"))
}

fn unrecoverable(dir: &Path, snapshot: &str) -> Error {
    let message =
        format!("the raft log in {} cannot be replayed without a snapshot, and {snapshot}", dir.display());
    Error::new(Code::DamagedLog, message)
        .hint("clone another member, or this member's store, which has the transactions that were indexed")
}

fn if_found<T>(path: &Path, result: io::Result<T>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(|error| storage(path, &error)),
    }
}
