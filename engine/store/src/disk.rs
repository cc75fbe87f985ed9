//! A disk cache of remote segments, which survives restarts.
//!
//! The directory or any file in it may be lost at any time, and files are verified when they are read. Segments that
//! are rarely read are evicted first.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use annals_db::Incarnation;
use annals_db::segment::{Hash, Segment};
use bytes::Bytes;
use moka::notification::RemovalCause;
use moka::sync::Cache;

use crate::Result;
use crate::backend::files::trouble;
use crate::traffic::{Origin, Tier, came, evicted};
use crate::watchdog::{TIMEOUT, Watchdog};

/// The prefix of temporary files, followed by a number.
const DRAFT: &str = "draft-";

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
    folder: PathBuf,
    /// by name: the size in KiB, and the database once a cleanup has read it from the file
    sizes: Cache<Hash, (u32, Arc<OnceLock<Incarnation>>)>,
    /// makes temporary names unique within the process
    next: AtomicU64,
    /// while the disk hangs, nothing is read from it or added to it
    pub(crate) watchdog: Watchdog,
}

impl CachedFiles {
    /// Opens the cache, including the files that an earlier process left.
    ///
    /// # Errors
    /// If the directory cannot be created or read.
    pub(crate) fn open(config: &DiskCache) -> Result<CachedFiles> {
        let failed = |error: std::io::Error| trouble(&config.folder, &error);
        fs::create_dir_all(&config.folder).map_err(failed)?;
        let backend = config.folder.clone();
        let sizes = Cache::builder()
            .max_capacity(config.bytes >> 10)
            .weigher(|_: &Hash, entry: &(u32, _)| entry.0)
            .eviction_listener(move |hash, _, cause| {
                evicted(Tier::Disk, usize::from(cause == RemovalCause::Size));
                // Two readers that fetch a segment concurrently both insert it; the file then belongs to the second
                // entry.
                if cause != RemovalCause::Replaced {
                    // A file that cannot be removed is counted again at the next start.
                    fs::remove_file(path(&backend, &hash)).unwrap_or_default();
                }
            })
            .build();
        for entry in fs::read_dir(&config.folder).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if let (Some(hash), Ok(about)) = (Hash::from_hex(&name), entry.metadata()) {
                sizes.insert(hash, (size(about.len()), Arc::default()));
            } else if name.strip_prefix(DRAFT).is_some_and(|number| number.parse::<u64>().is_ok()) {
                fs::remove_file(entry.path()).unwrap_or_default();
            }
        }
        Ok(CachedFiles {
            folder: config.folder.clone(),
            sizes,
            next: AtomicU64::new(0),
            watchdog: Watchdog::default(),
        })
    }

    /// Its size and capacity, in bytes.
    pub(crate) fn bytes(&self) -> [u64; 2] {
        self.sizes.run_pending_tasks();
        [self.sizes.weighted_size(), self.sizes.policy().max_capacity().unwrap_or(0)].map(|kib| kib << 10)
    }

    pub(crate) fn has(&self, hash: &Hash) -> bool {
        self.sizes.contains_key(hash)
    }

    pub(crate) fn get(&self, hash: &Hash) -> Option<Segment> {
        self.sizes.get(hash)?;
        let read = self.read(hash)?.ok();
        let segment = read.and_then(|stored| {
            let segment = Segment::decode(hash, &stored).ok()?;
            came(Origin::Disk, stored.len());
            Some(segment)
        });
        if segment.is_none() {
            self.sizes.invalidate(hash);
        }
        segment
    }

    /// The stored bytes of a segment, if they are here and intact.
    pub(crate) fn stored(&self, hash: &Hash) -> Option<Bytes> {
        self.read(hash)?.ok().filter(|stored| Hash::of(stored) == *hash).map(Bytes::from)
    }

    /// Returns `None` if the disk hangs.
    fn read(&self, hash: &Hash) -> Option<std::io::Result<Vec<u8>>> {
        let file = path(&self.folder, hash);
        self.watchdog.run(TIMEOUT, move || fs::read(file))
    }

    /// Evicts the segments that a database wrote and that are not `needed`.
    pub(crate) fn tidy(&self, incarnation: Incarnation, needed: &HashSet<Hash>) {
        for (hash, (_, known)) in self.sizes.iter().filter(|(hash, _)| !needed.contains(&**hash)) {
            let read = || writer(&path(&self.folder, &hash)).map(|found| known.get_or_init(|| found));
            if known.get().or_else(read) == Some(&incarnation) {
                self.sizes.invalidate(&*hash);
            }
        }
        self.sizes.run_pending_tasks();
    }

    /// Caches a segment, ignoring failures: nothing depends on it.
    pub(crate) fn put(&self, hash: Hash, stored: &Bytes) {
        let draft = self.folder.join(format!("{DRAFT}{}", self.next.fetch_add(1, Ordering::Relaxed)));
        let (file, stored, sizes) = (path(&self.folder, &hash), stored.clone(), self.sizes.clone());
        self.watchdog.run(TIMEOUT, move || {
            match fs::write(&draft, &stored).and_then(|()| fs::rename(&draft, file)) {
                Ok(()) => sizes.insert(hash, (size(stored.len() as u64), Arc::default())),
                Err(_) => fs::remove_file(&draft).unwrap_or_default(),
            }
        });
    }
}

fn writer(file: &Path) -> Option<Incarnation> {
    let mut header = [0; 24];
    File::open(file).and_then(|mut file| file.read_exact(&mut header)).ok()?;
    writer_of(&header)
}

/// The database incarnation in a segment's header; see docs/format.md.
pub(crate) fn writer_of(stored: &[u8]) -> Option<Incarnation> {
    Some(Incarnation(u128::from_le_bytes(stored.get(8..24)?.try_into().ok()?)))
}

fn path(folder: &Path, hash: &Hash) -> PathBuf {
    folder.join(hash.to_hex())
}

/// A file size in KiB, at least 1.
fn size(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(1 << 10)).unwrap_or(u32::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A segment of some kilobytes; its name is right, and nobody reads it.
    fn segment(number: u8) -> (Hash, Bytes) {
        let stored = Bytes::from(vec![number; 10 << 10]);
        (Hash::of(&stored), stored)
    }

    #[test]
    fn it_keeps_to_its_bounds_and_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let config = DiskCache { folder: dir.path().join("cache"), bytes: 100 << 10 };
        let files = || fs::read_dir(&config.folder).unwrap().count();
        let kept = CachedFiles::open(&config).unwrap();
        for number in 0..50 {
            let (hash, stored) = segment(number);
            kept.put(hash, &stored);
            kept.sizes.run_pending_tasks();
            assert!(files() <= 10, "{} files of 10 KiB", files());
        }
        let left = files();
        assert!(left >= 5);
        drop(kept);
        fs::write(config.folder.join("draft-7"), "cut off").unwrap();
        let kept = CachedFiles::open(&config).unwrap();
        kept.sizes.run_pending_tasks();
        assert_eq!((kept.sizes.entry_count(), files()), (left as u64, left));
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
            kept.put(hash, &stored);
        }
        kept.sizes.run_pending_tasks();
        assert_eq!(fs::read(path(dir.path(), &hash)).unwrap(), stored);
    }

    #[test]
    fn what_a_database_needs_no_more_goes() {
        let dir = tempfile::tempdir().unwrap();
        let kept = CachedFiles::open(&DiskCache { folder: dir.path().into(), bytes: 1 << 20 }).unwrap();
        let segments = [1, 1, 2].map(|number| {
            let (mut stored, count) = (vec![number; 100], kept.sizes.iter().count());
            stored[99] = count as u8;
            let (hash, stored) = (Hash::of(&stored), Bytes::from(stored));
            kept.put(hash, &stored);
            hash
        });
        let one = Incarnation(u128::from_le_bytes([1; 16]));
        kept.tidy(one, &[segments[0]].into_iter().collect());
        assert_eq!(segments.map(|hash| path(dir.path(), &hash).exists()), [true, false, true]);
    }

    #[test]
    fn a_damaged_file_counts_as_none() {
        let dir = tempfile::tempdir().unwrap();
        let kept = CachedFiles::open(&DiskCache { folder: dir.path().into(), bytes: 1 << 20 }).unwrap();
        let (hash, stored) = segment(1);
        kept.put(hash, &stored);
        assert!(kept.has(&hash));
        assert!(kept.get(&hash).is_none(), "these bytes are no segment");
        assert!(!kept.has(&hash));
    }
}
