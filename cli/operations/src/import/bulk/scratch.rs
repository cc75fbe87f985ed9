//! The temporary file of a load, which holds its segments. It has no name, so it cannot be left behind.

use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use annals_db::Scratch;
use annals_db::segment::Hash;
use annals_db::segment::port::missing;
use annals_edn::Error;

use super::declined;

/// See the module.
pub struct TemporaryFile {
    file: File,
    length: AtomicU64,
    /// The offset and the length of each segment.
    segments: Mutex<HashMap<Hash, (u64, usize)>>,
    is_local: bool,
}

impl TemporaryFile {
    /// `is_local` is false if the segments are for a bucket.
    pub fn new(is_local: bool) -> Result<TemporaryFile, Error> {
        let file = tempfile::tempfile().map_err(failed)?;
        Ok(TemporaryFile { file, length: AtomicU64::new(0), segments: Mutex::default(), is_local })
    }

    /// The size of a segment, if it is here.
    pub fn size(&self, hash: &Hash) -> Option<u64> {
        self.segments().get(hash).map(|(_, length)| *length as u64)
    }

    /// The stored bytes of a segment.
    pub fn segment(&self, hash: &Hash) -> Result<Vec<u8>, Error> {
        let (offset, length) = self.segments().get(hash).copied().ok_or_else(|| missing(hash))?;
        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, offset).map_err(failed).map(|()| bytes)
    }

    fn segments(&self) -> MutexGuard<'_, HashMap<Hash, (u64, usize)>> {
        self.segments.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Scratch for TemporaryFile {
    fn put(&self, hash: Hash, stored: &[u8]) -> Result<(), Error> {
        let offset = self.length.fetch_add(stored.len() as u64, Ordering::Relaxed);
        self.file.write_all_at(stored, offset).map_err(failed)?;
        self.segments().insert(hash, (offset, stored.len()));
        Ok(())
    }

    fn is_local(&self) -> bool {
        self.is_local
    }
}

/// Transactions need no temporary space.
fn failed(error: std::io::Error) -> Error {
    declined(format!(
        "cannot use the temporary directory {}, which TMPDIR sets: {error}",
        std::env::temp_dir().display()
    ))
}
