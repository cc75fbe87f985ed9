//! Makes many files durable with one system call. Syncing them one by one flushes the disk's cache for each, which is
//! about ten times slower for small files, and delays the commits on the same disk.

use std::fs::File;
use std::io;

/// Syncs the whole file system of `files`, which are in the order in which they were opened. Returns false and does
/// nothing if they are few, or if that would not be as reliable as syncing each of them.
#[cfg(target_os = "linux")]
pub(super) fn sync_file_system(files: &[File]) -> io::Result<bool> {
    /// Fewer files do not justify waiting for what other programs have written.
    const MIN_FILES: usize = 24;
    /// ext4, XFS and Btrfs. A network or FUSE file system may ignore the call.
    const RELIABLE_TYPES: [u32; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];
    let is_reliable = || {
        rustix::fs::fstatfs(&files[0]).is_ok_and(|about| RELIABLE_TYPES.contains(&(about.f_type as u32)))
            && reports_errors(&rustix::system::uname().release().to_string_lossy())
    };
    if files.len() < MIN_FILES || !is_reliable() {
        return Ok(false);
    }
    // This reports the write errors of all files since the descriptor was opened.
    rustix::fs::syncfs(&files[0])?;
    Ok(true)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn sync_file_system(_: &[File]) -> io::Result<bool> {
    Ok(false)
}

/// Whether `syncfs` returns every error in this release of Linux. It reports those of data since 5.8, and those of the
/// journal since 5.17.
#[cfg(target_os = "linux")]
fn reports_errors(release: &str) -> bool {
    let numbers: Vec<u32> = release.split(['.', '-']).map_while(|number| number.parse().ok()).collect();
    numbers >= vec![5, 17]
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    #[test]
    fn old_and_unknown_kernels_sync_each_file() {
        let releases = ["4.19.0-26-amd64", "5.15.0", "5.17", "6.1.0-rc3", "10.0.1", "custom"];
        assert_eq!(releases.map(super::reports_errors), [false, false, true, true, true, false]);
    }
}
