//! Recognizes directories on network file systems, from Linux's table of mounts.

use std::fs;
use std::path::Path;

/// The types whose clients may cache the contents of a directory.
const NETWORK_TYPES: [&str; 8] = ["nfs", "nfs4", "cifs", "smb3", "9p", "afs", "fuse.sshfs", "fuse.rclone"];

/// The type of the file system that has `directory`, or will have it, if it is a network file system.
pub(super) fn network_type_of(directory: &Path) -> Option<String> {
    let mounts = fs::read_to_string("/proc/self/mounts").ok()?;
    let nearest = directory.ancestors().find_map(|ancestor| ancestor.canonicalize().ok())?;
    network_type(&mounts, &nearest).map(str::to_owned)
}

/// The same for a canonical path and the content of `/proc/self/mounts`.
fn network_type<'a>(mounts: &'a str, path: &Path) -> Option<&'a str> {
    let containing = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        let (point, kind) = (fields.next()?.replace("\\040", " "), fields.next()?);
        path.starts_with(&point).then_some((point.len(), kind))
    });
    // Of several mounts at one point, the last one is visible.
    containing
        .max_by_key(|(length, _)| *length)
        .map(|(_, kind)| kind)
        .filter(|kind| NETWORK_TYPES.contains(kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_mount_determines_the_file_system() {
        let mounts = "/dev/sda1 / ext4 rw 0 0\nsystemd-1 /mnt/team\\040data autofs rw 0 0\n\
                      files:/export /mnt/team\\040data nfs4 rw 0 0\ntmpfs /mnt/team\\040data/tmp tmpfs rw 0 0\n";
        let paths = ["/mnt/team data/store", "/mnt/team data/tmp/store", "/mnt/team data2", "/home"];
        assert_eq!(paths.map(|path| network_type(mounts, Path::new(path))), [Some("nfs4"), None, None, None]);
    }
}
