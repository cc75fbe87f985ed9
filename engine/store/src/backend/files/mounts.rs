//! Recognizes directories on local and network file systems, from Linux's table of mounts.

use std::fs;
use std::path::Path;

/// The types whose clients may cache the contents of a directory.
const NETWORK_TYPES: [&str; 8] = ["nfs", "nfs4", "cifs", "smb3", "9p", "afs", "fuse.sshfs", "fuse.rclone"];
/// The types that only one kernel writes to.
const LOCAL_TYPES: [&str; 9] = ["ext2", "ext3", "ext4", "xfs", "btrfs", "zfs", "f2fs", "tmpfs", "overlay"];

/// The mounted file systems, in the format of `/proc/self/mounts`.
pub(super) struct Mounts(String);

impl Mounts {
    /// Empty if the table is unavailable.
    pub(super) fn read() -> Mounts {
        Mounts(String::from_utf8_lossy(&fs::read("/proc/self/mounts").unwrap_or_default()).into_owned())
    }

    /// The type of the file system of the canonical `path` if it is a network file system.
    pub(super) fn network_type(&self, path: &Path) -> Option<&str> {
        self.type_of(path).filter(|kind| NETWORK_TYPES.contains(kind))
    }

    /// Whether the canonical `path` is known to be on a local file system.
    pub(super) fn is_local(&self, path: &Path) -> bool {
        self.type_of(path).is_some_and(|kind| LOCAL_TYPES.contains(&kind))
    }

    fn type_of(&self, path: &Path) -> Option<&str> {
        let containing = self.0.lines().filter_map(|line| {
            let mut fields = line.split(' ').skip(1);
            let (point, kind) = (fields.next()?.replace("\\040", " "), fields.next()?);
            path.starts_with(&point).then_some((point.len(), kind))
        });
        // Of several mounts at one point, the last one is visible.
        containing.max_by_key(|(length, _)| *length).map(|(_, kind)| kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_mount_determines_the_file_system() {
        let table = "/dev/sda1 / ext4 rw 0 0\nsystemd-1 /mnt/team\\040data autofs rw 0 0\n\
                     files:/export /mnt/team\\040data nfs4 rw 0 0\ntmpfs /mnt/team\\040data/tmp tmpfs rw 0 0\n";
        let mounts = Mounts(table.to_owned());
        let paths = ["/mnt/team data/store", "/mnt/team data/tmp/store", "/mnt/team data2", "/home"];
        assert_eq!(paths.map(|path| mounts.network_type(Path::new(path))), [Some("nfs4"), None, None, None]);
        assert_eq!(paths.map(|path| mounts.is_local(Path::new(path))), [false, true, true, true]);
    }

    #[test]
    fn an_unknown_file_system_is_not_local() {
        for table in ["", "/dev/sda1 / ext4 rw 0 0\nvolume /backup fuse.juicefs rw 0 0\n"] {
            assert!(!Mounts(table.to_owned()).is_local(Path::new("/backup")), "{table}");
        }
    }
}
