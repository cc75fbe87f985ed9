//! Who a data directory belongs to. The directory is locked against a second process, and `node.json` in it says which
//! member of which group wrote it, so that a member whose log vanished is refused instead of voting twice.
//!
//! A member has a number, which people give it, and an id, which Raft knows it by. The id belongs to the folder: it is
//! drawn when the folder is first used, so that a member that comes back with an empty one comes as somebody new, who
//! has no vote, and no id is ever used again.
//!
//! ```text
//! DIR/lock        held for the life of the process
//! DIR/node.json   format, cluster_id, node_id, instance, initialized, raft_id?, group?
//! DIR/raft/       the log          DIR/snapshot   the newest snapshot
//! ```

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};
use serde::{Deserialize, Serialize};

use super::log_store::DiskLog;
use super::types::NodeId;

/// The number of this directory layout and of the formats in it. Lower ones are read too; a directory is of this one
/// from the first start on, for what is written then an older version would misread.
pub const DATA_FORMAT: u32 = 2;
/// The bits of an id that are the member's number.
const NUMBER_BITS: u32 = 32;

/// The number of the member that has this id.
#[must_use]
pub fn number_of(id: NodeId) -> u64 {
    id & ((1 << NUMBER_BITS) - 1)
}

/// An id of this number that nobody has had.
fn draw_id(number: u64) -> NodeId {
    // The first 32 bits are random throughout. The top bit stays free, and the drawn part is never 0: that is the id of
    // a member whose number is its id.
    let drawn = (uuid::Uuid::new_v4().as_fields().0 >> 1).max(1);
    u64::from(drawn) << NUMBER_BITS | number_of(number)
}

/// The identity that `node.json` records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    format: u32,
    cluster_id: String,
    node_id: u64,
    /// Random, drawn when the directory was first used.
    instance: String,
    /// Set, durably, before the first vote: from then on an empty log means a lost one.
    initialized: bool,
    /// What Raft knows it by, where that is not its number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    raft_id: Option<NodeId>,
    /// The group that let it in, random: clusters of one name are told apart by it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    group: Option<String>,
}

/// A locked data directory of a known member.
pub(crate) struct DataDir {
    dir: PathBuf,
    identity: Identity,
    /// The log in it, once it is open.
    pub(crate) log: Option<DiskLog>,
    /// Dropping it lets the next process in.
    _lock: File,
}

impl DataDir {
    /// Locks `dir`, creating it if needed, and checks that it is this member's. A new one gets an id of its own.
    ///
    /// # Errors
    /// `DATA_DIR_LOCKED`, `DATA_DIR_INVALID` (another member's), `FORMAT_UNSUPPORTED`, `STORAGE`.
    pub(crate) fn open(dir: &Path, cluster_id: &str, number: u64) -> Result<Self, Error> {
        annals_store::make_folder(dir).map_err(|error| storage(dir, &error))?;
        let lock = lock(dir)?;
        let identity = match read_identity(dir)? {
            Some(identity) => checked(identity, dir, cluster_id, number)?,
            None => Identity {
                format: DATA_FORMAT,
                cluster_id: cluster_id.to_owned(),
                node_id: number,
                instance: uuid::Uuid::new_v4().to_string(),
                initialized: false,
                raft_id: Some(draw_id(number)),
                group: None,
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

    /// What Raft knows this member by.
    pub(crate) fn raft_id(&self) -> NodeId {
        self.identity.raft_id.unwrap_or(self.identity.node_id)
    }

    /// The group that it is a member of; none before one has let it in, and none in folders of groups without a name.
    pub(crate) fn group(&self) -> Option<&str> {
        self.identity.group.as_deref()
    }

    /// Whether it has taken part in a group.
    pub(crate) fn has_begun(&self) -> bool {
        self.identity.initialized
    }

    /// Notes the group that it belongs to from now on.
    ///
    /// # Errors
    /// `STORAGE`.
    pub(crate) fn join(&mut self, group: &str) -> Result<(), Error> {
        self.identity.group = Some(group.to_owned());
        self.save()
    }

    /// Notes, durably, that it takes part from now on: to be called before its first vote.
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

    fn save(&self) -> Result<(), Error> {
        let text = serde_json::to_vec_pretty(&self.identity).expect("an identity has only plain fields");
        write_durably(&self.dir.join("node.json"), &text).map_err(|error| storage(&self.dir, &error))
    }
}

/// Moves what a member that its group has let go kept in `dir` into the folder `former` there, in the place of what an
/// earlier one left: the next process begins as a new member. Segments stay, for they are the same to everybody.
///
/// # Errors
/// `STORAGE`.
pub fn set_aside(dir: &Path) -> Result<PathBuf, Error> {
    let former = dir.join("former");
    let moved = (|| {
        if former.exists() {
            fs::remove_dir_all(&former)?;
        }
        fs::create_dir(&former)?;
        // The identity last: a log without one would be taken for a new member's.
        for name in ["raft", "snapshot", "node.json"] {
            match fs::rename(dir.join(name), former.join(name)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        File::open(dir)?.sync_all()
    })();
    moved.map(|()| former).map_err(|error| storage(dir, &error))
}

/// The way back for a member that has lost its log. It keeps its number, its certificate and its configuration.
pub(crate) fn replace_hint(number: u64) -> String {
    format!(
        "in a multi-member cluster, move the data directory away, start the member with an empty one, and \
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
        return Err(Error::new(Code::FormatUnsupported, message));
    }
    if identity.cluster_id != cluster_id || identity.node_id != node_id {
        let owner = format!("node {} of cluster {}", identity.node_id, identity.cluster_id);
        let message =
            format!("{} belongs to {owner}, not to node {node_id} of cluster {cluster_id}", dir.display());
        return Err(Error::new(Code::DataDirInvalid, message));
    }
    Ok(Identity { format: DATA_FORMAT, ..identity })
}

/// Replaces the file at `path` so that after a crash either the old or the new content is there, whole.
pub(crate) fn write_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut file = File::create(&temporary)?;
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
