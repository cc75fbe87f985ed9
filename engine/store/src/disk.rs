//! A disk cache of remote segments, which survives restarts.
//!
//! The directory or any file in it may be lost at any time, and files are verified when they are read. It has the
//! eviction policy of the memory cache. No read fails because of it, so [`CachedFiles::check_writable`] reports its errors.

mod excisions;

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use annals_db::Incarnation;
use annals_db::segment::{Hash, Segment};
use annals_edn::{Code, Error};
use bytes::Bytes;

use crate::Result;
use crate::backend::files::permissions::{create_private_file, make_folder};
use crate::backend::files::trouble;
use crate::cache::policy::Residents;
use crate::traffic::{Origin, Tier, came, evicted};
use crate::watchdog::{TIMEOUT, Watchdog};
use excisions::{Cleaned, Replaced};

/// The prefix of temporary files, followed by a number.
const DRAFT: &str = "draft-";
/// The file with the hashes of the hot leaves, 32 bytes each.
const HOT_LIST: &str = "hot-segments";
/// The unit in which file systems allocate space.
const BLOCK_BYTES: u64 = 4 << 10;

/// The location and maximum size of a disk cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskCache {
    /// a dedicated directory
    pub folder: PathBuf,
    /// the maximum total size of its files
    pub bytes: u64,
}

/// The files of one cache.
pub(crate) struct CachedFiles {
    index: Arc<Index>,
    capacity: u64,
    /// makes temporary names unique within the process
    next: AtomicU64,
    cleaned: Mutex<Cleaned>,
    /// while the disk hangs, nothing is read from it or added to it
    pub(crate) watchdog: Watchdog,
}

/// The segments in a directory.
struct Index {
    folder: PathBuf,
    files: Mutex<Residents<Hash, Arc<CachedFile>>>,
    replaced: Replaced,
    /// the size of the last write that has failed since the last successful test
    failed_bytes: AtomicUsize,
}

struct CachedFile {
    hash: Hash,
    /// its database, once a cleanup has read that from the file
    writer: OnceLock<Incarnation>,
}

impl CachedFiles {
    /// Opens the cache, including the files that an earlier process left.
    ///
    /// # Errors
    /// If the directory cannot be created or read.
    pub(crate) fn open(config: &DiskCache) -> Result<CachedFiles> {
        let failed = |error: io::Error| trouble(&config.folder, &error);
        make_folder(&config.folder).map_err(failed)?;
        let mut found = Vec::new();
        for entry in fs::read_dir(&config.folder).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if let (Some(hash), Ok(about)) = (Hash::from_hex(&name), entry.metadata()) {
                found.push((about.modified().ok(), hash, about.len()));
            } else if name.strip_prefix(DRAFT).is_some_and(|number| number.parse::<u64>().is_ok()) {
                fs::remove_file(entry.path()).unwrap_or_default();
            }
        }
        let files = Mutex::new(Residents::new(config.bytes));
        let (replaced, failed_bytes) = Default::default();
        let index = Index { folder: config.folder.clone(), files, replaced, failed_bytes };
        found.sort_unstable();
        found.into_iter().for_each(|(_, hash, bytes)| index.add(hash, bytes, false));
        let (next, watchdog) = Default::default();
        let cleaned = Mutex::new(Cleaned::read(&config.folder));
        Ok(CachedFiles { index: Arc::new(index), capacity: config.bytes, next, cleaned, watchdog })
    }

    /// Its size and capacity, in bytes.
    pub(crate) fn bytes(&self) -> [u64; 2] {
        [self.index.files().weight(), self.capacity]
    }

    pub(crate) fn has(&self, hash: &Hash) -> bool {
        self.index.files().peek(hash).is_some()
    }

    /// A segment, and its stored size.
    pub(crate) fn get(
        &self,
        hash: &Hash,
        decode: impl FnOnce(&Bytes) -> Result<Segment>,
    ) -> Option<(Segment, usize)> {
        self.index.files().get(hash)?;
        let read = self.read(path(&self.index.folder, hash))?.ok().map(Bytes::from);
        let segment = read.and_then(|stored| {
            let segment = decode(&stored).ok()?;
            came(Origin::Disk, stored.len());
            Some((segment, stored.len()))
        });
        if segment.is_none() {
            self.index.remove(hash);
        }
        segment
    }

    /// The stored bytes of a segment, if they are here and intact.
    pub(crate) fn stored(&self, hash: &Hash) -> Option<Bytes> {
        let stored = self.read(path(&self.index.folder, hash))?.ok()?;
        (Hash::of(&stored) == *hash).then(|| stored.into())
    }

    /// Caches a segment, ignoring failures: nothing depends on it. `is_passing` if it is part of a long read.
    pub(crate) fn put(&self, hash: Hash, stored: &Bytes, is_passing: bool) {
        let (index, bytes) = (self.index.clone(), stored.len() as u64);
        self.write(path(&self.index.folder, &hash), stored.clone(), move || {
            index.add(hash, bytes, is_passing);
            // In this order, a concurrent cleanup either sees the file or is seen here.
            if index.replaced.has(&hash) {
                index.remove(&hash);
            }
        });
    }

    /// Counts a segment as being in use.
    pub(crate) fn protect(&self, hash: &Hash) {
        self.index.files().protect(hash);
    }

    /// Makes a segment the first to be evicted.
    pub(crate) fn retire(&self, hash: &Hash) {
        self.index.files().retire(hash);
    }

    /// What [`CachedFiles::save_hot_list`] has saved.
    pub(crate) fn hot_list(&self) -> Option<Vec<u8>> {
        self.read(self.index.folder.join(HOT_LIST))?.ok()
    }

    /// Saves the hashes of the hot leaves, ignoring failures.
    pub(crate) fn save_hot_list(&self, hashes: Bytes) {
        self.write(self.index.folder.join(HOT_LIST), hashes, || {});
    }

    /// Tests a write, as large as the last that has failed, because a full disk may have room for a small one. A missing
    /// directory is reported, and created again for the next test. The watchdog reports a disk that hangs.
    pub(crate) fn check_writable(&self) -> Result<()> {
        let (index, draft) = (self.index.clone(), self.next_draft());
        let tested = self.watchdog.run(TIMEOUT, move || index.test_write(&draft)).unwrap_or(Ok(()));
        tested.map_err(|error| {
            let message =
                format!("cannot write to the disk cache in {}: {error}", self.index.folder.display());
            Error::new(Code::Storage, message)
        })
    }

    fn next_draft(&self) -> PathBuf {
        self.index.folder.join(format!("{DRAFT}{}", self.next.fetch_add(1, Ordering::Relaxed)))
    }

    /// Returns `None` if the disk hangs.
    fn read(&self, file: PathBuf) -> Option<io::Result<Vec<u8>>> {
        self.watchdog.run(TIMEOUT, move || fs::read(file))
    }

    /// Replaces a file, and calls `on_success` even if that takes too long to wait for.
    fn write(&self, file: PathBuf, content: Bytes, on_success: impl FnOnce() + Send + 'static) {
        let (index, draft) = (self.index.clone(), self.next_draft());
        self.watchdog.run(TIMEOUT, move || {
            let written = create_private_file(&draft).and_then(|mut draft| draft.write_all(&content));
            match written.and_then(|()| fs::rename(&draft, file)) {
                Ok(()) => on_success(),
                Err(_) => {
                    index.failed_bytes.store(content.len(), Ordering::Relaxed);
                    fs::remove_file(&draft).unwrap_or_default();
                }
            }
        });
    }
}

impl Index {
    /// Records a file of this size, and deletes those that it displaces.
    fn add(&self, hash: Hash, bytes: u64, is_passing: bool) {
        let file = Arc::new(CachedFile { hash, writer: OnceLock::new() });
        let displaced =
            self.files().insert(hash, file, bytes.max(1).next_multiple_of(BLOCK_BYTES), is_passing);
        evicted(Tier::Disk, displaced.len());
        displaced.iter().for_each(|file| self.delete(&file.hash));
    }

    fn test_write(&self, draft: &Path) -> io::Result<()> {
        let content = vec![0; self.failed_bytes.load(Ordering::Relaxed).max(1)];
        let written = create_private_file(draft).and_then(|mut draft| draft.write_all(&content));
        fs::remove_file(draft).unwrap_or_default();
        match &written {
            Ok(()) => self.failed_bytes.store(0, Ordering::Relaxed),
            Err(error) if error.kind() == ErrorKind::NotFound => make_folder(&self.folder)?,
            Err(_) => {}
        }
        written
    }

    fn remove(&self, hash: &Hash) {
        self.files().remove(hash);
        self.delete(hash);
    }

    /// A file that cannot be deleted is counted again at the next start.
    fn delete(&self, hash: &Hash) {
        fs::remove_file(path(&self.folder, hash)).unwrap_or_default();
    }

    fn files(&self) -> MutexGuard<'_, Residents<Hash, Arc<CachedFile>>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The database incarnation in a segment's header; see docs/format.md.
pub(crate) fn writer_of(stored: &[u8]) -> Option<Incarnation> {
    Some(Incarnation(u128::from_le_bytes(stored.get(8..24)?.try_into().ok()?)))
}

fn path(folder: &Path, hash: &Hash) -> PathBuf {
    folder.join(hash.to_hex())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A segment of some kilobytes; its name is right, and nobody reads it.
    fn segment(number: u8) -> (Hash, Bytes) {
        let stored = Bytes::from(vec![number; 12 << 10]);
        (Hash::of(&stored), stored)
    }

    #[test]
    fn it_keeps_to_its_bounds_and_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let config = DiskCache { folder: dir.path().join("cache"), bytes: 120 << 10 };
        let files = || fs::read_dir(&config.folder).unwrap().count();
        let kept = CachedFiles::open(&config).unwrap();
        for number in 0..50 {
            let (hash, stored) = segment(number);
            kept.put(hash, &stored, false);
            assert!(files() <= 10, "{} files of 12 KiB", files());
        }
        let left = files();
        assert!(left >= 5);
        drop(kept);
        fs::write(config.folder.join("draft-7"), "cut off").unwrap();
        let kept = CachedFiles::open(&config).unwrap();
        assert_eq!((kept.index.files().values().count(), files()), (left, left));
    }

    #[test]
    fn a_long_read_leaves_the_other_segments_and_replaced_ones_go_first() {
        let dir = tempfile::tempdir().unwrap();
        let kept = CachedFiles::open(&DiskCache { folder: dir.path().into(), bytes: 768 << 10 }).unwrap();
        let put = |(hash, stored), is_passing| kept.put(hash, &stored, is_passing);
        let is_there = |number| path(dir.path(), &segment(number).0).exists();
        (0..50).for_each(|number| put(segment(number), false));
        kept.retire(&segment(49).0);
        (50..=255).for_each(|number| put(segment(number), true));
        assert!((0..49).all(is_there) && !is_there(49));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 64);
    }

    #[test]
    fn files_of_others_in_its_folder_stay() {
        let dir = tempfile::tempdir().unwrap();
        let files = ["peer.toml", "draft-of-a-thesis.txt"].map(|name| dir.path().join(name));
        files.iter().for_each(|file| fs::write(file, "not ours").unwrap());
        CachedFiles::open(&DiskCache { folder: dir.path().into(), bytes: 1 << 20 }).unwrap();
        assert!(files.iter().all(|file| file.exists()));
    }

    #[test]
    fn what_comes_twice_at_a_time_stays() {
        let dir = tempfile::tempdir().unwrap();
        let kept = CachedFiles::open(&DiskCache { folder: dir.path().into(), bytes: 1 << 20 }).unwrap();
        let (hash, stored) = segment(1);
        for _ in 0..2 {
            kept.put(hash, &stored, false);
        }
        assert_eq!(fs::read(path(dir.path(), &hash)).unwrap(), stored);
    }

    #[test]
    fn an_unusable_directory_is_reported_and_a_missing_one_is_created_again() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("cache");
        let cache = CachedFiles::open(&DiskCache { folder: folder.clone(), bytes: 1 << 20 }).unwrap();
        cache.check_writable().unwrap();
        fs::remove_dir(&folder).expect("the test has left no file");
        fs::write(&folder, "a file").unwrap();
        let failure = || cache.check_writable().unwrap_err();
        for _ in 0..2 {
            assert!(failure().message().contains(folder.to_str().unwrap()));
        }
        fs::remove_file(&folder).unwrap();
        assert_eq!(failure().code(), Code::Storage);
        cache.check_writable().unwrap();
        let (hash, stored) = segment(1);
        cache.put(hash, &stored, false);
        assert_eq!(cache.stored(&hash), Some(stored));
    }

    #[test]
    fn a_damaged_file_counts_as_none() {
        let dir = tempfile::tempdir().unwrap();
        let kept = CachedFiles::open(&DiskCache { folder: dir.path().into(), bytes: 1 << 20 }).unwrap();
        let (hash, stored) = segment(1);
        kept.put(hash, &stored, false);
        assert!(kept.has(&hash));
        assert!(
            kept.get(&hash, |stored| Segment::decode(&hash, stored)).is_none(),
            "these bytes are no segment"
        );
        assert!(!kept.has(&hash));
    }
}
