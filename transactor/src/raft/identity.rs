//! The ownership of a data directory. A lock excludes a second process, and `node.json` records the member and group
//! that wrote it, so that a member that lost its log is rejected instead of voting twice.
//!
//! A member has a *number*, which the operator assigns, and an *id*, which Raft uses. The id is generated when the
//! directory is first used. A member that restarts with an empty directory therefore has a new id and cannot vote, and
//! no id is ever reused.
//!
//! ```text
//! DIR/lock        held for the life of the process
//! DIR/node.json   format, cluster_id, node_id, instance, initialized, raft_id?, group?, relocation?
//! DIR/diverged    exists once a quorum has contradicted the history of this member
//! DIR/raft/       the log          DIR/snapshot   the newest snapshot
//! ```

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};
use annals_transport::auth::CLUSTER_VERSION;
use serde::{Deserialize, Serialize};

use super::log_store::DiskLog;
use super::relocation::Relocation;
use super::types::NodeId;
use crate::machine::FIRST_VERSION;

/// The latest version of the directory layout and its formats. Earlier versions are readable. A directory has the
/// format of its cluster version, so the previous release can open it until the upgrade is finalized.
pub const DATA_FORMAT: u32 = format_of(CLUSTER_VERSION);
/// The bits of an id that are the member's number.
const NUMBER_BITS: u32 = 32;
const DIVERGED_FILE: &str = "diverged";

/// The format of a data directory in a cluster of this version.
const fn format_of(cluster_version: u32) -> u32 {
    cluster_version + 1
}

/// The number of the member that has this id.
#[must_use]
pub fn number_of(id: NodeId) -> u64 {
    id & ((1 << NUMBER_BITS) - 1)
}

/// Generates an unused id for this member number.
fn draw_id(number: u64) -> NodeId {
    // The first 32 bits of the UUID are all random. The top bit stays clear, and the random part is never 0, which is
    // reserved for members whose id is their number.
    let drawn = (uuid::Uuid::new_v4().as_fields().0 >> 1).max(1);
    u64::from(drawn) << NUMBER_BITS | number_of(number)
}

/// The identity that `node.json` records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    format: u32,
    cluster_id: String,
    node_id: u64,
    /// A random id generated when the directory was first used.
    instance: String,
    /// Durably set before the first vote. From then on, an empty log means that data was lost.
    initialized: bool,
    /// The Raft id, if it differs from the member number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    raft_id: Option<NodeId>,
    /// The random id of the group that admitted it, which distinguishes clusters with the same name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    group: Option<String>,
    #[serde(default, skip_serializing_if = "Relocation::is_none")]
    relocation: Relocation,
}

/// A locked data directory of a known member.
pub(crate) struct DataDir {
    dir: PathBuf,
    identity: Identity,
    /// The log in it, once it is open.
    pub(crate) log: Option<DiskLog>,
    /// Dropping it unlocks the directory.
    _lock: File,
}

impl DataDir {
    /// Locks `dir`, creating it if needed, and checks that it belongs to this member. A new directory gets a new id.
    ///
    /// # Errors
    /// `DATA_DIR_LOCKED`, `DATA_DIR_INVALID` (it belongs to another member), `FORMAT_UNSUPPORTED`, `STORAGE`.
    pub(crate) fn open(dir: &Path, cluster_id: &str, number: u64) -> Result<Self, Error> {
        annals_store::make_folder(dir).map_err(|error| storage(dir, &error))?;
        let lock = lock(dir)?;
        let identity = match read_identity(dir)? {
            Some(identity) => checked(identity, dir, cluster_id, number)?,
            None => Identity {
                format: format_of(FIRST_VERSION),
                cluster_id: cluster_id.to_owned(),
                node_id: number,
                instance: uuid::Uuid::new_v4().to_string(),
                initialized: false,
                raft_id: Some(draw_id(number)),
                group: None,
                relocation: Relocation::default(),
            },
        };
        let this = Self { dir: dir.to_owned(), identity, log: None, _lock: lock };
        this.save()?;
        Ok(this)
    }

    pub(crate) fn log_dir(&self) -> PathBuf {
        self.dir.join("raft")
    }

    pub(crate) fn snapshot_path(&self) -> PathBuf {
        self.dir.join("snapshot")
    }

    /// This member's Raft id.
    pub(crate) fn raft_id(&self) -> NodeId {
        self.identity.raft_id.unwrap_or(self.identity.node_id)
    }

    /// The group id; `None` before admission, and in clusters that have no group id.
    pub(crate) fn group(&self) -> Option<&str> {
        self.identity.group.as_deref()
    }

    /// Whether it has participated in a cluster.
    pub(crate) fn has_begun(&self) -> bool {
        self.identity.initialized
    }

    /// Records the group that it belongs to.
    ///
    /// # Errors
    /// `STORAGE`.
    pub(crate) fn join(&mut self, group: &str) -> Result<(), Error> {
        self.identity.group = Some(group.to_owned());
        self.save()
    }

    pub(super) fn relocation(&self) -> &Relocation {
        &self.identity.relocation
    }

    /// Durably records a relocation.
    ///
    /// # Errors
    /// `STORAGE`.
    pub(super) fn relocate(&mut self, relocation: Relocation) -> Result<(), Error> {
        self.identity.relocation = relocation;
        self.save()
    }

    /// Whether a quorum has contradicted the history of this member.
    pub(super) fn has_diverged(&self) -> bool {
        self.dir.join(DIVERGED_FILE).exists()
    }

    /// Durably records [`DataDir::has_diverged`].
    ///
    /// # Errors
    /// `STORAGE`.
    pub(super) fn mark_diverged(&mut self) -> Result<(), Error> {
        let text =
            b"This member has applied transactions that its cluster does not have. See 'annals doctor'.\n";
        write_durably(&self.dir.join(DIVERGED_FILE), text).map_err(|error| storage(&self.dir, &error))
    }

    /// Durably records that it participates. Must be called before its first vote.
    ///
    /// # Errors
    /// `STORAGE`.
    pub(crate) fn begin(&mut self) -> Result<(), Error> {
        if self.identity.initialized {
            return Ok(());
        }
        self.identity.initialized = true;
        self.save()
    }

    /// Durably records that only releases that support `cluster_version` may open it.
    ///
    /// # Errors
    /// `STORAGE`.
    pub(crate) fn require(&mut self, cluster_version: u32) -> Result<(), Error> {
        let before = self.identity.format;
        if before >= format_of(cluster_version) {
            return Ok(());
        }
        self.identity.format = format_of(cluster_version);
        self.save().inspect_err(|_| self.identity.format = before)
    }

    fn save(&self) -> Result<(), Error> {
        let text = serde_json::to_vec_pretty(&self.identity).expect("an identity has only plain fields");
        write_durably(&self.dir.join("node.json"), &text).map_err(|error| storage(&self.dir, &error))
    }
}

/// Moves the state of a removed member into `dir/former`, replacing any earlier content, so that the next process
/// starts as a new member. Segments stay in place, because they are the same for every member.
///
/// # Errors
/// `STORAGE`.
pub fn set_aside(dir: &Path) -> Result<PathBuf, Error> {
    let former = dir.join("former");
    let moved = (|| {
        if former.exists() {
            fs::remove_dir_all(&former)?;
        }
        annals_store::make_folder(&former)?;
        // The identity is moved last, because a log without one would be mistaken for a new member's.
        for name in ["raft", "snapshot", DIVERGED_FILE, "node.json"] {
            match fs::rename(dir.join(name), former.join(name)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        File::open(dir)?.sync_all()
    })();
    moved.map(|()| former).map_err(|error| storage(dir, &error))
}

/// Whether a member has run in `dir` before.
pub(crate) fn has_identity(dir: &Path) -> bool {
    dir.join("node.json").exists()
}

/// Reads the relocation of the member in `dir`, which may be running.
pub(super) fn read_relocation(dir: &Path) -> Result<Relocation, Error> {
    Ok(read_identity(dir)?.map(|identity| identity.relocation).unwrap_or_default())
}

/// The recovery hint for a member that has lost its log. It keeps its number, certificate and configuration.
pub(crate) fn replace_hint(number: u64) -> String {
    format!(
        "in a multi-member cluster, move the data directory aside, start the member with an empty one, and \
         run 'annals cluster replace {number}'; it then catches up from the other members"
    )
}

fn lock(dir: &Path) -> Result<File, Error> {
    let path = dir.join("lock");
    let file = File::options().create(true).truncate(false).write(true).open(&path);
    let file = file.map_err(|error| storage(&path, &error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            let message = format!("data directory {} is in use by another process", dir.display());
            Err(Error::new(Code::DataDirLocked, message)
                .hint("stop that process or choose another directory"))
        }
        Err(TryLockError::Error(error)) => Err(storage(&path, &error)),
    }
}

fn read_identity(dir: &Path) -> Result<Option<Identity>, Error> {
    let path = dir.join("node.json");
    let text = match fs::read(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(storage(&path, &error)),
    };
    let identity = serde_json::from_slice(&text).map_err(|error| {
        Error::new(Code::DataDirInvalid, format!("{} cannot be read: {error}", path.display()))
    })?;
    Ok(Some(identity))
}

fn checked(identity: Identity, dir: &Path, cluster_id: &str, node_id: u64) -> Result<Identity, Error> {
    if identity.format > DATA_FORMAT {
        let message = format!(
            "{} has data format {}, but this version supports formats up to {DATA_FORMAT}",
            dir.display(),
            identity.format
        );
        let hint = "run the release that wrote it, or a newer one: a finalized upgrade cannot be rolled back";
        return Err(Error::new(Code::FormatUnsupported, message).hint(hint));
    }
    if identity.cluster_id != cluster_id || identity.node_id != node_id {
        let owner = format!("node {} of cluster {}", identity.node_id, identity.cluster_id);
        let message =
            format!("{} belongs to {owner}, not to node {node_id} of cluster {cluster_id}", dir.display());
        return Err(Error::new(Code::DataDirInvalid, message));
    }
    Ok(Identity { format: identity.format.max(format_of(FIRST_VERSION)), ..identity })
}

/// Atomically and durably replaces the file at `path`.
pub(crate) fn write_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut file = annals_store::create_private_file(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(parent)?.sync_all()
}

pub(crate) fn storage(path: &Path, error: &io::Error) -> Error {
    annals_store::trouble(path, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_serves_one_process_and_one_member() {
        let dir = tempfile::tempdir().unwrap();
        let held = DataDir::open(dir.path(), "c", 1).unwrap();
        let code = |result: Result<DataDir, Error>| result.map(drop).unwrap_err().code();
        assert_eq!(code(DataDir::open(dir.path(), "c", 1)), Code::DataDirLocked);
        drop(held);
        assert_eq!(code(DataDir::open(dir.path(), "c", 2)), Code::DataDirInvalid);
        assert_eq!(code(DataDir::open(dir.path(), "other", 1)), Code::DataDirInvalid);
        DataDir::open(dir.path(), "c", 1).unwrap();
    }

    #[test]
    fn a_directory_remembers_that_its_member_took_part() {
        let dir = tempfile::tempdir().unwrap();
        let mut first = DataDir::open(dir.path(), "c", 1).unwrap();
        assert!(!first.has_begun());
        first.begin().unwrap();
        drop(first);
        assert!(DataDir::open(dir.path(), "c", 1).unwrap().has_begun());
    }

    #[test]
    fn a_directory_has_the_format_of_its_cluster_version() {
        let dir = tempfile::tempdir().unwrap();
        let open = || DataDir::open(dir.path(), "c", 1);
        for (version, format) in [(1, 2), (2, 3), (1, 3)] {
            open().unwrap().require(version).unwrap();
            assert_eq!(open().unwrap().identity.format, format);
        }
        open().unwrap().require(CLUSTER_VERSION + 1).unwrap();
        assert_eq!(open().map(drop).unwrap_err().code(), Code::FormatUnsupported);
    }

    #[test]
    fn what_a_member_left_that_was_let_go_is_set_aside() {
        let dir = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            let mut former = DataDir::open(dir.path(), "c", 4).unwrap();
            former.begin().unwrap();
            fs::create_dir_all(former.log_dir()).unwrap();
            let id = former.raft_id();
            drop(former);
            let kept = set_aside(dir.path()).unwrap();
            assert!(kept.join("raft").exists() && kept.join("node.json").exists());
            let new = DataDir::open(dir.path(), "c", 4).unwrap();
            assert!(!new.has_begun() && new.raft_id() != id && !new.log_dir().exists());
        }
    }

    #[test]
    fn an_emptied_folder_comes_back_as_somebody_new_of_the_same_number() {
        let dir = tempfile::tempdir().unwrap();
        let id = |path: &Path| DataDir::open(path, "c", 3).unwrap().raft_id();
        let first = id(dir.path());
        assert_eq!(id(dir.path()), first, "a folder keeps its id");
        fs::remove_dir_all(dir.path()).unwrap();
        assert_ne!(id(dir.path()), first);
        assert_eq!((number_of(first), number_of(id(dir.path()))), (3, 3));
    }
}
