//! Removes excised data from a disk cache, and keeps it out.
//!
//! Any leaf that a database no longer needs may hold such data. Its header names the database that wrote it, which for a
//! restored or forked database can be another one.
//!
//! A leaf that a new root has replaced is not written again for a while, because a read of the old root would bring
//! excised data back.

use std::collections::{HashMap, HashSet, VecDeque};
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use annals_db::segment::Hash;
use annals_db::{Incarnation, T};

use super::{CachedFiles, path, writer_of};

/// The file with the last excision of each database that has been cleaned up: 16 bytes of incarnation, and 8 of t.
const CLEANED_LIST: &str = "excisions";
/// How long a read may still use a root from before an excision: the longest call that a server allows.
const OLD_ROOT_LIFETIME: Duration = Duration::from_secs(3_600);

/// The last excision of each database whose data has left the cache.
pub(super) struct Cleaned(HashMap<Incarnation, T>);

/// The leaves that new roots have replaced, and when. A read of an older root could fetch them again after an excision.
#[derive(Default)]
pub(super) struct Replaced(Mutex<ReplacedLeaves>);

#[derive(Default)]
struct ReplacedLeaves {
    set: HashSet<Hash>,
    /// oldest first
    queue: VecDeque<(Instant, Hash)>,
}

impl CachedFiles {
    /// Whether the data that `database` has excised up to `t` has left the cache.
    pub(crate) fn is_cleaned(&self, database: Incarnation, t: T) -> bool {
        self.cleaned().0.get(&database) == Some(&t)
    }

    /// Records that [`CachedFiles::is_cleaned`] holds, also after a restart.
    pub(crate) fn set_cleaned(&self, database: Incarnation, t: T) {
        let mut cleaned = self.cleaned();
        cleaned.0.insert(database, t);
        let record = |(id, t): (&Incarnation, &T)| id.0.to_le_bytes().into_iter().chain(t.0.to_le_bytes());
        let content = Vec::from_iter(cleaned.0.iter().flat_map(record));
        self.write(self.index.folder.join(CLEANED_LIST), content.into(), || {});
    }

    /// Does not cache `leaves` again for as long as a read of an older root can ask for them.
    pub(crate) fn keep_out(&self, leaves: &[Hash]) {
        let (mut replaced, now) = (self.index.replaced.current(), Instant::now());
        for leaf in leaves {
            if replaced.set.insert(*leaf) {
                replaced.queue.push_back((now, *leaf));
            }
        }
    }

    /// Evicts the segments that are not `needed`, unless `is_spared` holds for their writer and no root has replaced them.
    pub(crate) fn evict_except(&self, needed: &HashSet<Hash>, is_spared: &dyn Fn(Incarnation) -> bool) {
        let others: Vec<_> =
            self.index.files().values().filter(|file| !needed.contains(&file.hash)).cloned().collect();
        for file in others {
            let read = || writer(&path(&self.index.folder, &file.hash));
            let writer = file.writer.get().or_else(|| read().map(|it| file.writer.get_or_init(|| it)));
            if !writer.is_some_and(|writer| is_spared(*writer)) || self.index.replaced.has(&file.hash) {
                self.index.remove(&file.hash);
            }
        }
    }

    fn cleaned(&self) -> MutexGuard<'_, Cleaned> {
        self.cleaned.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cleaned {
    /// A missing or corrupt file only causes another cleanup.
    pub(super) fn read(folder: &Path) -> Cleaned {
        let content = fs::read(folder.join(CLEANED_LIST)).unwrap_or_default();
        let entry = |record: &[u8; 24]| {
            let (id, t) =
                (u128::from_le_bytes(*record.first_chunk()?), u64::from_le_bytes(*record.last_chunk()?));
            Some((Incarnation(id), T(t)))
        };
        Cleaned(content.as_chunks().0.iter().filter_map(entry).collect())
    }
}

impl Replaced {
    pub(super) fn has(&self, hash: &Hash) -> bool {
        self.current().set.contains(hash)
    }

    fn current(&self) -> MutexGuard<'_, ReplacedLeaves> {
        let mut leaves = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some((_, leaf)) =
            leaves.queue.pop_front_if(|(since, _)| since.elapsed() > OLD_ROOT_LIFETIME)
        {
            leaves.set.remove(&leaf);
        }
        leaves
    }
}

fn writer(file: &Path) -> Option<Incarnation> {
    let mut header = [0; 24];
    File::open(file).and_then(|mut file| file.read_exact(&mut header)).ok()?;
    writer_of(&header)
}
