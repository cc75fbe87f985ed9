//! Copies all segments of some roots into a store. The roots share their requests and their syncs.
//!
//! Leaves are made durable before the directory segments that refer to them, and the root last, so a stored segment
//! implies everything below it. A new root therefore costs only what it does not share with earlier ones, and an
//! interrupted fill resumes. A thorough fill does not rely on this, and checks every segment. A segment that a
//! read has found corrupt is replaced in either case.

mod batches;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use annals_db::build::SegmentSink;
use annals_db::segment::port::missing;
use annals_db::segment::{Hash, Segment};
use annals_edn::{Code, Error};
use bytes::Bytes;

use crate::Result;
use crate::backend::Backend;
use crate::cache::CachedPort;
use crate::damage::is_damage;
use crate::remote_segments::RemoteSegments;
use batches::{Batch, fetch_ahead};

/// How often a slow copy makes its leaves durable, so that little is fetched again after an interruption.
const FLUSH_INTERVAL: Duration = Duration::from_secs(2);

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
        let left = fill.fetch(&lacking, &mut *sink, |hash, height, stored, segment| {
            below.extend(segment.names(height));
            fetched.push((hash, stored));
        })?;
        gap = gap.or(left);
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

impl Fill<'_> {
    /// Returns the segments of `level` that must be fetched, and adds the children of those that it reads to `below`.
    fn check(&mut self, level: SegmentHeights, below: &mut SegmentHeights) -> Result<Vec<(Hash, u8)>> {
        let (backend, suspects, mut lacking) = (self.backend, self.port.suspects(), Vec::new());
        let here = backend.have(&level.keys().copied().collect::<Vec<_>>())?;
        let mut unverified = Vec::new();
        for ((hash, height), is_here) in level.into_iter().zip(here) {
            if !is_here {
                lacking.push((hash, height));
            } else if (self.thorough && (height > 0 || backend.verifies_leaves())) || suspects.contains(&hash)
            {
                unverified.push((hash, height));
            }
        }
        for some in unverified.chunks(backend.concurrency()) {
            let read = backend.read(&Vec::from_iter(some.iter().map(|(hash, _)| *hash)));
            for (&(hash, height), stored) in some.iter().zip(read) {
                match stored.and_then(|stored| Segment::decode(&hash, &stored)) {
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

    /// Fetches and verifies the available segments of `wanted`. Writes the leaves to `sink`, and passes the others to
    /// `take`. Returns one that no source has, if any.
    fn fetch(
        &self,
        wanted: &[(Hash, u8)],
        sink: &mut dyn SegmentSink,
        mut take: impl FnMut(Hash, u8, Bytes, Segment),
    ) -> Result<Option<Hash>> {
        let (mut gap, mut flushed_at) = (None, Instant::now());
        fetch_ahead(self.port, self.others, wanted, |Batch { found, left, failure }| {
            for (hash, height, stored) in found {
                let segment = Segment::decode(&hash, &stored)?;
                if height == 0 { sink.put(hash, &stored)? } else { take(hash, height, stored, segment) }
            }
            let suspects = self.port.suspects();
            let failure = left.first().zip(failure);
            let failure = failure.map(|(first, error)| suspects.unresolved(first, &self.error(first), error));
            if self.thorough {
                left.iter().for_each(|hash| suspects.confirm(*hash));
            }
            if failure.is_some() || flushed_at.elapsed() >= FLUSH_INTERVAL {
                sink.flush()?;
                flushed_at = Instant::now();
            }
            gap = gap.or(left.first().copied());
            failure.map_or(Ok(()), Err)
        })?;
        Ok(gap)
    }

    /// Why the backend does not provide a segment.
    fn error(&self, hash: &Hash) -> Error {
        self.errors.get(hash).cloned().unwrap_or_else(|| missing(hash))
    }
}
