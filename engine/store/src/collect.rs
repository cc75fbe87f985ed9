//! Garbage collection: removes the segments that no root needs.
//!
//! A segment that no retained root refers to stays garbage, because two index jobs never write the same hash. But some
//! segments have no root yet: those that a job is writing, those uploaded for a restore, and those of a root that is
//! about to be published. They are *claimed* until a collection sees their root among the retained ones, for at most a
//! day. [`unpublished`] has the claims that end sooner.
//!
//! Finding the garbage takes long in a large store, so roots are copied here in the meantime. Copying pauses only while a
//! batch is removed, and the claims are checked again before each batch.

pub(crate) mod unpublished;
pub(crate) mod unreadable;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, Instant, SystemTime};

use annals_db::Incarnation;
use annals_db::segment::{Hash, Segment};
use annals_edn::{Code, Error};

use crate::Result;
use crate::backend::{self, Listed};
use crate::cache::fetcher::Background;
use crate::inventory;
use crate::parallel::for_each;
use crate::store::Store;
use crate::traffic::{Event, happened};
use crate::walk::{AT_A_TIME, Walk};
use unpublished::UploadClaims;
use unreadable::Owners;

/// A claim expires after this long: its holder is assumed to have given up.
const CLAIM: Duration = Duration::from_secs(86_400);
/// The time in which a member usually builds or copies a root, and adopts it.
const RECENT: Duration = Duration::from_secs(60);
/// How far the file system's clock may lag behind the process's.
const SKEW: Duration = Duration::from_secs(60);
/// The number of segments removed per batch.
const BATCH: usize = 1_000;
/// How long a batch waits for a moment in which no root is being copied.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The result of a garbage collection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Collected {
    /// retained segments
    pub kept: u64,
    /// their bytes
    pub kept_bytes: u64,
    /// unreferenced segments
    pub removed: u64,
    /// their bytes
    pub removed_bytes: u64,
}

/// The data that must be kept although no published root references it yet.
#[derive(Default)]
pub(crate) struct Claims {
    claimed: Mutex<Claimed>,
    /// held shared while a root is copied here, because the copy relies on existing segments
    bringing: RwLock<()>,
    /// held during a collection, because a second one would release claims on which the first relies
    collecting: Mutex<()>,
    /// the database that has written each segment that is kept for an unreadable root, so that it is read only once
    writers: Mutex<HashMap<Hash, Incarnation>>,
}

/// What a collection keeps.
#[derive(Default)]
struct Marks {
    needed: HashSet<Hash>,
    /// the databases that have an unreadable root or inner node
    damaged: HashSet<Incarnation>,
    /// whether root files are the only record of their roots, as in a backup, so that each must be readable
    needs_root_files: bool,
}

#[derive(Default)]
struct Claimed {
    /// the start time of each job that is writing
    writing: BTreeMap<u64, SystemTime>,
    next: u64,
    roots: HashMap<Hash, Instant>,
    segments: HashMap<Hash, Instant>,
    uploads: HashMap<u128, UploadClaims>,
}

/// Registers a writing job until it is dropped.
pub(crate) struct Writing<'a> {
    claims: &'a Claims,
    number: u64,
}

impl Claims {
    pub(crate) fn write(&self) -> Writing<'_> {
        let mut claimed = self.lock();
        claimed.next += 1;
        let number = claimed.next;
        claimed.writing.insert(number, SystemTime::now());
        Writing { claims: self, number }
    }

    /// Nothing is collected until the guard is dropped.
    pub(crate) fn bring(&self) -> RwLockReadGuard<'_, ()> {
        self.bringing.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps roots from being copied until the guard is dropped. It polls, because a waiting writer would stop all
    /// copies for as long as the slowest one takes.
    fn pause_copies(&self) -> Result<RwLockWriteGuard<'_, ()>> {
        let deadline = Instant::now() + PAUSE_TIMEOUT;
        while Instant::now() < deadline {
            match self.bringing.try_write() {
                Ok(paused) => return Ok(paused),
                Err(_) => std::thread::sleep(PAUSE_POLL_INTERVAL),
            }
        }
        Err(Error::new(Code::NotReady, "garbage collection stopped early: the store is receiving segments"))
    }

    /// Protects all segments of a root that is complete in this store.
    pub(crate) fn claim_root(&self, root: Hash) {
        self.lock().roots.insert(root, Instant::now());
    }

    /// Whether a root was recently complete in this store, and is still protected.
    pub(crate) fn has_root(&self, root: &Hash) -> bool {
        self.lock().roots.get(root).is_some_and(|since| since.elapsed() < RECENT)
    }

    /// Releases the claims on roots that were published and are now obsolete.
    pub(crate) fn release_roots(&self, roots: &[Hash]) {
        let mut claimed = self.lock();
        for root in roots {
            claimed.roots.remove(root);
        }
    }

    /// Protects segments that a caller relies on.
    pub(crate) fn claim_segments(&self, segments: impl IntoIterator<Item = Hash>) {
        let now = Instant::now();
        self.lock().segments.extend(segments.into_iter().map(|hash| (hash, now)));
    }

    /// The write time after which segments are spared, and the claimed roots that are not among `published`.
    fn spared(&self, published: &[Hash], quiet: Duration) -> (SystemTime, Vec<Hash>) {
        let since_epoch = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let (mut claimed, until) = (self.lock(), SystemTime::UNIX_EPOCH + since_epoch.saturating_sub(quiet));
        let published: HashSet<&Hash> = published.iter().collect();
        claimed.roots.retain(|root, since| since.elapsed() < CLAIM && !published.contains(root));
        claimed.segments.retain(|_, since| since.elapsed() < CLAIM);
        let first = claimed.writing.values().min();
        let written_before = first.map_or(until, |first| until.min(*first - SKEW));
        (written_before, claimed.roots.keys().copied().collect())
    }

    fn lock(&self) -> MutexGuard<'_, Claimed> {
        self.claimed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        self.claims.lock().writing.remove(&self.number);
    }
}

impl Store {
    /// Releases the claims on roots that were copied here and are no longer needed, since no collection may have seen
    /// them.
    pub fn release(&self, roots: &[Hash]) {
        self.claims.release_roots(roots);
    }

    /// Removes the segments that none of `roots` needs, and the records of other roots. Segments that are claimed or
    /// were written within `quiet` are retained. In a shared store, so are the segments of databases that this process
    /// has never read, which belong or belonged to another cluster. A dry run changes nothing. Returns `None` and does
    /// nothing while a root is being copied here.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` or `DATA_LOSS` if a root is incomplete, so that its segments cannot be determined;
    /// `NOT_READY` if a copy that began later takes long; `DIVERGED` during a store conflict; backend errors.
    pub fn collect(&self, roots: &[Hash], quiet: Duration, dry_run: bool) -> Result<Option<Collected>> {
        self.collect_with(roots, None, quiet, dry_run)
    }

    /// With `owners`, tolerates unreadable roots.
    fn collect_with(
        &self,
        roots: &[Hash],
        mut owners: Option<Owners>,
        quiet: Duration,
        dry_run: bool,
    ) -> Result<Option<Collected>> {
        let _background = Background::begin();
        let _alone = self.claims.collecting.lock().unwrap_or_else(PoisonError::into_inner);
        if self.claims.bringing.try_write().is_err() {
            return Ok(None);
        }
        self.refuse_copy()?;
        let go_on: &dyn Fn() -> Result<()> = &|| self.check_no_conflict();
        go_on()?;
        let listed = backend::databases(&*self.backend)?;
        let (ours, others): (Vec<_>, Vec<_>) =
            listed.into_iter().partition(|database| self.is_ours(database.incarnation));
        let (mut roots, mut marks, files) = (roots.to_vec(), Marks::default(), root_files(&others));
        let recorded = for_each(&files, self.concurrency(), |(id, number)| self.root(*id, *number));
        for ((id, _), root) in files.iter().zip(recorded) {
            match root {
                Ok(Some(root)) => {
                    roots.push(root);
                    owners.iter_mut().for_each(|owners| _ = owners.entry(root).or_insert(*id));
                }
                // A root that was removed since the listing may have a successor that was not listed.
                Ok(None) => return Ok(None),
                Err(error) if owners.is_some() => marks.add_damaged(Some(*id), error)?,
                Err(error) => return Err(error),
            }
        }
        if let Some(owners) = owners {
            self.mark_readable(&roots, owners, &ours, &mut marks)?;
        }
        self.sweep_unmarked(marks, &roots, &ours, quiet, (!dry_run).then_some(go_on)).map(Some)
    }

    /// Removes everything that `roots` do not need, starting with the root files and names of `databases`, and stops if
    /// `go_on` fails. Without `go_on` it is a dry run that only counts.
    pub(crate) fn sweep(
        &self,
        roots: &[Hash],
        databases: &[Listed],
        quiet: Duration,
        go_on: Option<&dyn Fn() -> Result<()>>,
    ) -> Result<Collected> {
        self.sweep_unmarked(
            Marks { needs_root_files: true, ..Marks::default() },
            roots,
            databases,
            quiet,
            go_on,
        )
    }

    /// Like [`Store::sweep`], and also keeps what `marks` has.
    fn sweep_unmarked(
        &self,
        mut marks: Marks,
        roots: &[Hash],
        databases: &[Listed],
        quiet: Duration,
        go_on: Option<&dyn Fn() -> Result<()>>,
    ) -> Result<Collected> {
        let (written_before, claimed_roots) = self.claims.spared(roots, quiet);
        self.mark_needed(roots.iter().chain(&claimed_roots), &mut marks.needed)?;
        let (mut garbage, mut sizes, mut collected) = (Vec::new(), HashMap::new(), Collected::default());
        let found = self.backend.segments()?;
        let old = found.iter().filter(|segment| segment.written <= written_before);
        self.mark_written_by_damaged(old.map(|segment| segment.hash), &mut marks)?;
        let mut needed = marks.needed;
        {
            let mut claimed = self.claims.lock();
            claimed.segments.retain(|hash, _| !needed.contains(hash));
            for segment in found {
                let stays = needed.contains(&segment.hash)
                    || segment.written > written_before
                    || claimed.has_segment(&segment.hash);
                if stays {
                    collected.kept += 1;
                    collected.kept_bytes += segment.bytes;
                } else {
                    collected.removed += 1;
                    collected.removed_bytes += segment.bytes;
                    garbage.push(segment.hash);
                    sizes.insert(segment.hash, segment.bytes);
                }
            }
        }
        let Some(go_on) = go_on else { return Ok(collected) };
        let (names, idle) = self.idle(databases, &needed, marks.needs_root_files)?;
        self.put_in_order(&mut garbage, idle);
        // Remove root files first, so that any root that can be found is complete.
        go_on()?;
        self.backend.remove(names)?;
        for some in garbage.chunks(BATCH) {
            go_on()?;
            for spared in self.remove_unclaimed(some, &mut needed)? {
                (collected.removed, collected.kept) = (collected.removed - 1, collected.kept + 1);
                collected.removed_bytes -= sizes[&spared];
                collected.kept_bytes += sizes[&spared];
            }
        }
        self.backend.remove(self.backend.leftovers(written_before - SKEW)?)?;
        Ok(collected)
    }

    /// Adds the segments of `roots` to `needed`. Reads no leaves, and nothing below a segment that is there already.
    fn mark_needed<'a>(
        &self,
        roots: impl Iterator<Item = &'a Hash>,
        needed: &mut HashSet<Hash>,
    ) -> Result<()> {
        let mut waiting: Vec<_> =
            roots.filter(|root| needed.insert(**root)).map(|root| (*root, u8::MAX)).collect();
        while !waiting.is_empty() {
            let (hashes, heights): (Vec<_>, Vec<_>) =
                waiting.drain(waiting.len().saturating_sub(AT_A_TIME)..).unzip();
            for ((segment, hash), height) in
                self.port.get_in_series(&hashes, usize::MAX)?.iter().zip(hashes).zip(heights)
            {
                let is_expected = match **segment {
                    Segment::Root(..) => height == u8::MAX,
                    Segment::Inner(_) => height < u8::MAX,
                    _ => false,
                };
                if !is_expected {
                    let message = format!("segment {hash} is not of the expected kind");
                    return Err(Error::new(Code::DataLoss, message).with("segment", hash));
                }
                let below = segment.names(height).into_iter();
                waiting.extend(below.filter(|(hash, height)| needed.insert(*hash) && *height > 0));
            }
        }
        Ok(())
    }

    /// Removes segments, except those that have been claimed since they were found to be garbage. Returns these.
    fn remove_unclaimed(&self, garbage: &[Hash], needed: &mut HashSet<Hash>) -> Result<Vec<Hash>> {
        let _paused = self.claims.pause_copies()?;
        let roots: Vec<Hash> = self.claims.lock().roots.keys().copied().collect();
        self.mark_needed(roots.iter(), needed)?;
        let claimed = self.claims.lock();
        let is_spared = |hash: &Hash| needed.contains(hash) || claimed.has_segment(hash);
        let (spared, garbage): (Vec<Hash>, Vec<Hash>) = garbage.iter().partition(|hash| is_spared(hash));
        drop(claimed);
        self.backend.remove(garbage.iter().map(backend::segment).collect())?;
        happened(Event::Collected, garbage.len());
        Ok(spared)
    }

    /// The files of unneeded roots and of databases that have no other root, and the hashes of those roots.
    fn idle(
        &self,
        databases: &[Listed],
        needed: &HashSet<Hash>,
        needs_root_files: bool,
    ) -> Result<(Vec<String>, Vec<Hash>)> {
        let (mut names, mut roots) = (Vec::new(), Vec::new());
        let read =
            for_each(&root_files(databases), self.concurrency(), |(id, number)| self.root(*id, *number));
        let mut read = read.into_iter();
        for Listed { incarnation, numbers, name } in databases {
            let mut left = numbers.len();
            for (number, root) in numbers.iter().zip(&mut read) {
                let root = match root {
                    Ok(None) if needs_root_files => {
                        let file = backend::root(*incarnation, *number);
                        return Err(Error::new(
                            Code::Storage,
                            format!("{file} is listed, but cannot be read"),
                        ));
                    }
                    // A corrupt root file refers to nothing.
                    Err(error) if error.code() == Code::DataLoss && !needs_root_files => None,
                    root => root?,
                };
                if !root.is_some_and(|root| needed.contains(&root)) {
                    names.push(backend::root(*incarnation, *number));
                    roots.extend(root);
                    left -= 1;
                }
            }
            if left == 0 {
                names.extend(inventory::name_files(*incarnation, name.as_deref()));
            }
        }
        Ok((names, roots))
    }

    /// Sorts parents before their children, as far as they are reachable from the `idle` roots, so that an interrupted
    /// collection leaves no inner node that wrongly appears complete. Unreachable segments come first, because they may
    /// refer to the rest.
    fn put_in_order(&self, garbage: &mut [Hash], idle: Vec<Hash>) {
        let mut heights: HashMap<Hash, u8> = garbage.iter().map(|hash| (*hash, u8::MAX)).collect();
        let mut walk = Walk::new(idle);
        loop {
            let mut level = walk.step(usize::MAX);
            if level.is_empty() {
                break;
            }
            level.retain(|(hash, height)| match heights.get_mut(hash) {
                Some(known) => {
                    *known = *height;
                    *height > 0
                }
                None => false,
            });
            for some in level.chunks(AT_A_TIME) {
                let read = self.backend.read(&some.iter().map(|(hash, _)| *hash).collect::<Vec<_>>());
                for ((hash, height), read) in some.iter().zip(read) {
                    // The children of an unreadable node need no ordering.
                    if let Ok(directory) = read.and_then(|stored| Segment::decode(hash, &stored)) {
                        walk.descend(&directory, *height);
                    }
                }
            }
        }
        garbage.sort_by_key(|hash| Reverse(heights[hash]));
    }
}

/// The database and the number of each root file.
fn root_files(databases: &[Listed]) -> Vec<(Incarnation, u64)> {
    databases.iter().flat_map(|it| it.numbers.iter().map(|number| (it.incarnation, *number))).collect()
}

#[cfg(test)]
mod tests;
