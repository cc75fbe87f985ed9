//! Keeps a file in the data directory that an operator can delete when the disk is full, so that the member can start
//! and free more space.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate, statvfs};

const FILE_NAME: &str = "reserve";
/// The reserve is a hundredth of the disk, up to this size.
const MAX_BYTES: u64 = 256 << 20;
/// It is created only if the free space is this many times its size, so that it never fills the disk itself.
const FREE_FACTOR: u64 = 4;
const CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// Runs until dropped.
pub(super) async fn maintain(data_dir: PathBuf) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let data_dir = data_dir.clone();
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || create(&data_dir)).await {
            tracing::debug!(%error, "cannot reserve disk space");
        }
    }
}

fn create(data_dir: &Path) -> io::Result<()> {
    let (path, disk) = (data_dir.join(FILE_NAME), statvfs(data_dir)?);
    let bytes = (disk.f_blocks * disk.f_frsize / 100).min(MAX_BYTES);
    if fs::metadata(&path).is_ok_and(|file| file.len() > 0)
        || disk.f_bavail * disk.f_frsize < FREE_FACTOR * bytes
    {
        return Ok(());
    }
    Ok(fallocate(File::create(path)?, FallocateFlags::empty(), 0, bytes)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn the_reserve_occupies_space_and_returns_after_its_deletion() {
        let dir = tempfile::tempdir().unwrap();
        for _ in 0..2 {
            create(dir.path()).unwrap();
            let file = fs::metadata(dir.path().join(FILE_NAME)).unwrap();
            assert!((1..=MAX_BYTES).contains(&file.len()) && file.blocks() * 512 >= file.len(), "{file:?}");
            fs::remove_file(dir.path().join(FILE_NAME)).unwrap();
        }
    }
}
