//! The permissions of new files and directories that hold data.
//!
//! They are private to their owner whatever the umask, unless the operator has shared their directory with its group.
//! The umask can only restrict them further, and an existing directory that the operator has chosen is never changed.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

const OWNER: u32 = 0o700;
const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;
const SET_GROUP_ID: u32 = 0o2000;
const READ_WRITE: u32 = 0o666;

/// The mode of new directories. Files get the same without the execute bits.
#[derive(Clone, Copy)]
pub(crate) struct Permissions(u32);

impl Permissions {
    /// Leaves the decision to the umask.
    pub(crate) const UMASK: Permissions = Permissions(OWNER | GROUP | OTHERS);

    /// For the contents of the directory `dir`. Its group keeps its rights if they were granted deliberately: with the
    /// set-group-ID bit, or in a directory that is closed to other users.
    pub(crate) fn within(dir: &Path) -> Permissions {
        let mode = mode_of(dir);
        let is_shared = mode & SET_GROUP_ID != 0 || mode & OTHERS == 0;
        Permissions(if is_shared { OWNER | (mode & GROUP) } else { OWNER })
    }

    /// For a new directory in `parent`, which may be a home directory that every local user's group can enter.
    fn inherited_from(parent: &Path) -> Permissions {
        if mode_of(parent) & SET_GROUP_ID != 0 { Permissions::within(parent) } else { Permissions(OWNER) }
    }

    /// Options for writing a file, which gets these permissions if it is created.
    pub(crate) fn file_options(self) -> OpenOptions {
        let mut options = File::options();
        options.write(true).mode(self.0 & READ_WRITE);
        options
    }

    /// A builder of directories with these permissions.
    pub(crate) fn directory_builder(self) -> DirBuilder {
        let mut builder = DirBuilder::new();
        builder.mode(self.0);
        builder
    }

    /// Durably creates a directory and its parents, unless it exists.
    pub(crate) fn create_directory(self, dir: &Path) -> io::Result<()> {
        if dir.is_dir() {
            return Ok(());
        }
        let parent = parent_of(dir);
        // The working directory has no parent to create, even if it has been removed.
        if parent != dir {
            self.create_directory(parent)?;
        }
        match self.directory_builder().create(dir) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            _ => File::open(parent)?.sync_all(),
        }
    }
}

/// Durably creates a private directory, unless it exists. Missing parents follow the umask, as with `mkdir -p`.
///
/// # Errors
/// File system errors.
pub fn make_folder(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    let parent = parent_of(dir);
    Permissions::UMASK.create_directory(parent)?;
    Permissions::inherited_from(parent).create_directory(dir)
}

/// Like [`make_folder`], for a directory that only Annals uses. One that an earlier release left open is made private.
///
/// # Errors
/// File system errors.
pub fn make_private_folder(dir: &Path) -> io::Result<()> {
    make_folder(dir)?;
    let mode = mode_of(dir);
    if mode & OTHERS != 0 {
        let private = Permissions::within(dir).0 | (mode & SET_GROUP_ID);
        // Only the owner can do this, and some file systems have fixed modes.
        fs::set_permissions(dir, fs::Permissions::from_mode(private)).unwrap_or_default();
    }
    Ok(())
}

/// Creates or truncates a private file in a directory that holds data.
///
/// # Errors
/// File system errors.
pub fn create_private_file(path: &Path) -> io::Result<File> {
    Permissions::within(parent_of(path)).file_options().create(true).truncate(true).open(path)
}

/// The mode of `dir`, or 0 if it is unknown.
fn mode_of(dir: &Path) -> u32 {
    fs::metadata(dir).map_or(0, |metadata| metadata.mode())
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_keeps_only_the_rights_that_were_granted_deliberately() {
        let dir = tempfile::tempdir().unwrap();
        for (mode, contents, new_directory) in [
            (0o755, 0o700, 0o700),
            (0o777, 0o700, 0o700),
            (0o750, 0o750, 0o700),
            (0o2770, 0o770, 0o770),
            (0o2775, 0o770, 0o770),
        ] {
            fs::set_permissions(dir.path(), fs::Permissions::from_mode(mode)).unwrap();
            let modes = (Permissions::within(dir.path()).0, Permissions::inherited_from(dir.path()).0);
            assert_eq!(modes, (contents, new_directory), "{mode:o}");
        }
    }

    #[test]
    fn only_a_directory_that_annals_owns_is_made_private_afterwards() {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
        make_folder(dir.path()).unwrap();
        assert_eq!(mode_of(dir.path()) & 0o777, 0o755);
        make_private_folder(dir.path()).unwrap();
        assert_eq!(mode_of(dir.path()) & 0o777, 0o700);
    }
}
