//! Copies all segments of some roots into a store. The roots share their requests and their syncs.
//!
//! Leaves are made durable before the directory segments that refer to them, and the root last, so a stored segment
//! implies everything below it. A new root therefore costs only what it does not share with earlier ones, and an
//! interrupted fill resumes. A thorough fill does not rely on this, and checks every segment. A segment that a
//! read has found corrupt is replaced in either case.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Condvar, Mutex, PoisonError};

use annals_db::segment::port::missing;
use annals_db::segment::{Hash, Segment};
use annals_edn::{Code, Error};
use bytes::Bytes;

use crate::Result;
use crate::backend::Backend;
use crate::cache::CachedPort;
use crate::damage::is_damage;
use crate::remote_segments::{self, RemoteSegments};

/// The number of segments requested at a time.
const BATCH: usize = 32;

/// Segments by name, each with its height.
type SegmentHeights = BTreeMap<Hash, u8>;

/// The roots that are being copied. Concurrent fills of one root would fetch the same segments twice.
#[derive(Default)]
pub(crate) struct Filling {
    roots: Mutex<HashSet<Hash>>,
    ended: Condvar,
}

/// The exclusive right to copy some roots.
pub(crate) struct Turn<'a>(&'a Filling, &'a [Hash]);

impl Filling {
    /// Waits until no other thread is copying any of `roots`.
    pub(crate) fn enter<'a>(&'a self, roots: &'a [Hash]) -> Turn<'a> {
        let running = self.roots.lock().unwrap_or_else(PoisonError::into_inner);
        let running =
            self.ended.wait_while(running, |running| roots.iter().any(|root| running.contains(root)));
        running.unwrap_or_else(PoisonError::into_inner).extend(roots);
        Turn(self, roots)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut running = self.0.roots.lock().unwrap_or_else(PoisonError::into_inner);
        for root in self.1 {
            running.remove(root);
        }
        self.0.ended.notify_all();
    }
}

/// One copy of some roots.
struct Fill<'a> {
    backend: &'a dyn Backend,
    port: &'a CachedPort,
    others: &'a RemoteSegments,
    thorough: bool,
    /// Why each segment that is still in the backend cannot be read.
    errors: HashMap<Hash, Error>,
}

pub(crate) fn fill(
    backend: &dyn Backend,
    port: &CachedPort,
    others: &RemoteSegments,
    roots: &[Hash],
    thorough: bool,
) -> Result<()> {
    let mut fill = Fill { backend, port, others, thorough, errors: HashMap::new() };
    let mut sink = backend.sink();
    // The fetched inner nodes, by depth below the root.
    let (mut directories, mut gap, mut written) = (Vec::new(), None, Vec::new());
    let mut level = SegmentHeights::from_iter(roots.iter().map(|root| (*root, u8::MAX)));
    while !level.is_empty() {
        let mut below = SegmentHeights::new();
        let lacking = fill.check(level, &mut below)?;
        written.extend(lacking.iter().map(|(hash, _)| *hash));
        let mut fetched = Vec::new();
        for wanted in lacking.chunks(BATCH) {
            let left = fill.fetch(wanted, |hash, height, stored, segment| {
                if height == 0 {
                    return sink.put(hash, &stored);
                }
                below.extend(segment.names(height));
                fetched.push((hash, stored));
                Ok(())
            })?;
            gap = gap.or(left);
        }
        directories.push(fetched);
        level = below;
    }
    sink.flush()?;
    if let Some(hash) = gap {
        // Keep the leaves that were fetched, but never store an inner node without all its children.
        return Err(fill.error(&hash));
    }
    for some in directories.into_iter().rev().filter(|some| !some.is_empty()) {
        some.iter().try_for_each(|(hash, stored)| sink.put(*hash, stored))?;
        sink.flush()?;
    }
    written.iter().for_each(|hash| port.suspects().remove(hash));
    if thorough && backend.is_afar() { expect_readable(backend, &written) } else { Ok(()) }
}

/// An upload does not always make an archived segment readable: the new object may inherit its storage class.
fn expect_readable(backend: &dyn Backend, written: &[Hash]) -> Result<()> {
    let Some(at) = backend.have(written)?.iter().position(|is_here| !is_here) else { return Ok(()) };
    let message =
        format!("segment {} was uploaded but cannot be read: it is archived or deleted", written[at]);
    Err(Error::new(Code::Storage, message).hint(
        "exclude this prefix from lifecycle rules and restore its archived objects, or use a new prefix",
    ))
}

/// Reads and verifies a segment from the backend.
pub(crate) fn read(backend: &dyn Backend, hash: &Hash) -> Result<Segment> {
    let stored = backend.read(&[*hash]).pop().ok_or_else(|| missing(hash))??;
    Segment::decode(hash, &stored)
}

impl Fill<'_> {
    /// Returns the segments of `level` that must be fetched, and adds the children of those that it reads to `below`.
    fn check(&mut self, level: SegmentHeights, below: &mut SegmentHeights) -> Result<Vec<(Hash, u8)>> {
        let (backend, suspects, mut lacking) = (self.backend, self.port.suspects(), Vec::new());
        let here = backend.have(&level.keys().copied().collect::<Vec<_>>())?;
        for ((hash, height), is_here) in level.into_iter().zip(here) {
            if !is_here {
                lacking.push((hash, height));
            } else if (self.thorough && (height > 0 || backend.verifies_leaves())) || suspects.contains(&hash)
            {
                match read(backend, &hash) {
                    Ok(segment) => {
                        suspects.remove(&hash);
                        below.extend(segment.names(height));
                    }
                    Err(error) if is_damage(&error) => {
                        self.reject(hash, error)?;
                        lacking.push((hash, height));
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(lacking)
    }

    /// Records a segment that exists, but cannot be read.
    fn reject(&mut self, hash: Hash, error: Error) -> Result<()> {
        // A file with an I/O error stays, because the error may pass.
        let is_corrupt = error.code() == Code::DataLoss;
        if is_corrupt && self.backend.have(&[hash])? == [true] {
            self.backend.set_aside(&hash)?;
        }
        if !is_corrupt || self.port.suspects().is_store_shared() {
            self.errors.insert(hash, error);
        }
        Ok(())
    }

    /// Fetches and verifies the available segments of `wanted` and passes them to `take`. Returns one that no source
    /// has, if any.
    fn fetch(
        &self,
        wanted: &[(Hash, u8)],
        mut take: impl FnMut(Hash, u8, Bytes, Segment) -> Result<()>,
    ) -> Result<Option<Hash>> {
        let mut left: SegmentHeights = wanted.iter().copied().collect();
        let mut accept = |left: &mut SegmentHeights, hash: Hash, stored: Bytes| {
            let Some(height) = left.remove(&hash) else { return Ok(()) };
            let segment = Segment::decode(&hash, &stored)?;
            take(hash, height, stored, segment)
        };
        for (hash, _) in wanted {
            self.port.cached_bytes(hash).map_or(Ok(()), |stored| accept(&mut left, *hash, stored))?;
        }
        let remote = Vec::from_iter(left.keys().copied());
        let Some(first) = remote.first() else { return Ok(None) };
        let failure = match remote_segments::fetch(self.others, &remote) {
            Ok(mut found) => {
                found.try_for_each(|(hash, stored)| accept(&mut left, hash, stored)).map(|()| None)?
            }
            Err(error) => Some(self.port.suspects().unresolved(first, &self.error(first), error)),
        };
        if self.thorough {
            left.keys().for_each(|hash| self.port.suspects().confirm(*hash));
        }
        failure.map_or(Ok(left.into_keys().next()), Err)
    }

    /// Why the backend does not provide a segment.
    fn error(&self, hash: &Hash) -> Error {
        self.errors.get(hash).cloned().unwrap_or_else(|| missing(hash))
    }
}
