//! A directory for the rows that queries cannot hold in memory.
//!
//! Its files are anonymous, so other processes cannot open them and a killed process leaves nothing behind.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use annals_query::{SpillFile, SpillSpace};

/// For [`annals_query::Resources::with_spill`].
pub struct SpillFolder {
    path: PathBuf,
    /// the remaining space for all files together, in bytes
    free: Arc<AtomicU64>,
}

struct CountedFile {
    file: File,
    taken: u64,
    free: Arc<AtomicU64>,
}

impl SpillFolder {
    /// Uses an existing directory, in which all queries together may store `bytes`.
    #[must_use]
    pub fn new(path: PathBuf, bytes: u64) -> SpillFolder {
        SpillFolder { path, free: Arc::new(AtomicU64::new(bytes)) }
    }
}

impl SpillSpace for SpillFolder {
    fn create(&self) -> io::Result<Box<dyn SpillFile>> {
        Ok(Box::new(CountedFile {
            file: tempfile::tempfile_in(&self.path)?,
            taken: 0,
            free: self.free.clone(),
        }))
    }
}

impl Write for CountedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = bytes.len() as u64;
        let taken = self.free.try_update(Relaxed, Relaxed, |free| free.checked_sub(len));
        taken.map_err(|_| {
            io::Error::new(
                io::ErrorKind::QuotaExceeded,
                "queries have used all of the configured spill space",
            )
        })?;
        self.taken += len;
        self.file.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Read for CountedFile {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.file.read(bytes)
    }
}

impl Seek for CountedFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

impl Drop for CountedFile {
    fn drop(&mut self) {
        self.free.fetch_add(self.taken, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_share_the_quota_give_it_back_and_are_not_to_be_seen() {
        let dir = tempfile::tempdir().unwrap();
        let folder = SpillFolder::new(dir.path().into(), 10);
        let (mut first, mut second) = (folder.create().unwrap(), folder.create().unwrap());
        first.write_all(&[1; 6]).unwrap();
        assert_eq!(second.write_all(&[2; 6]).unwrap_err().kind(), io::ErrorKind::QuotaExceeded);
        drop(first);
        second.write_all(&[2; 10]).unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
