//! Garbage collection while some roots or inner nodes cannot be read.
//!
//! The segments below those are unknown. A database that was created empty refers only to segments with its own
//! incarnation in their header, so all of those are kept. Any other database may refer to any segment.

use std::collections::HashMap;
use std::sync::PoisonError;
use std::time::Duration;

use annals_db::Incarnation;
use annals_db::segment::{Hash, SegmentPort};
use annals_edn::{Code, Error};

use super::{Collected, Marks, root_files};
use crate::Result;
use crate::backend::Listed;
use crate::damage::{is_damage, is_self_contained};
use crate::disk::writer_of;
use crate::parallel::for_each;
use crate::store::Store;
use crate::walk::AT_A_TIME;

/// The database of each root.
pub(super) type Owners = HashMap<Hash, Incarnation>;

/// Like [`Store::collect`], but keeps every segment that an unreadable root might refer to instead of failing. `owners`
/// has the database of those roots that the store may have no record of.
///
/// # Errors
/// `NOT_READY` if an unreadable root might refer to any segment; otherwise as [`Store::collect`].
pub fn collect_around_damage(
    store: &Store,
    roots: &[Hash],
    owners: HashMap<Hash, Incarnation>,
    quiet: Duration,
    dry_run: bool,
) -> Result<Option<Collected>> {
    store.collect_with(roots, Some(owners), quiet, dry_run)
}

impl Store {
    /// Marks the readable segments of `roots`, and the databases that have others. `databases` are this cluster's.
    pub(super) fn mark_readable(
        &self,
        roots: &[Hash],
        mut owners: Owners,
        databases: &[Listed],
        marks: &mut Marks,
    ) -> Result<()> {
        let files = root_files(databases);
        let recorded = for_each(&files, self.concurrency(), |(id, number)| self.root(*id, *number));
        for ((id, _), root) in files.iter().zip(recorded) {
            if let Ok(Some(root)) = root {
                owners.entry(root).or_insert(*id);
            }
        }
        let mut roots = roots.to_vec();
        // A node that a fork shares with its origin is then attributed to the origin, which has written all below it.
        roots.sort_by_cached_key(|root| !owners.get(root).is_some_and(|id| is_self_contained(*id)));
        for some in roots.chunks(AT_A_TIME) {
            // This only overlaps the requests. An error recurs below.
            drop(self.port.get(some));
            for root in some {
                if let Err(error) = self.mark_needed(std::iter::once(root), &mut marks.needed) {
                    marks.add_damaged(owners.get(root).copied(), error)?;
                }
            }
        }
        Ok(())
    }

    /// Marks those of `segments` that a damaged database has written, or may have.
    pub(super) fn mark_written_by_damaged(
        &self,
        segments: impl Iterator<Item = Hash>,
        Marks { needed, damaged, .. }: &mut Marks,
    ) -> Result<()> {
        let mut kept = self.claims.writers.lock().unwrap_or_else(PoisonError::into_inner);
        let known = std::mem::take(&mut *kept);
        if damaged.is_empty() {
            return Ok(());
        }
        let unmarked = Vec::from_iter(segments.filter(|hash| !needed.contains(hash)));
        let read_writer = |hash: &Hash| match known.get(hash) {
            Some(writer) => Ok(Some(*writer)),
            None => self.read_writer(hash),
        };
        for (hash, writer) in unmarked.iter().zip(for_each(&unmarked, self.concurrency(), read_writer)) {
            let writer = writer?;
            if writer.is_none_or(|writer| damaged.contains(&writer)) {
                needed.insert(*hash);
                kept.extend(writer.map(|writer| (*hash, writer)));
            }
        }
        Ok(())
    }

    /// The database that has written a segment; `None` if the segment is damaged, so that its header may be wrong.
    fn read_writer(&self, hash: &Hash) -> Result<Option<Incarnation>> {
        match self.backend.read(&[*hash]).pop().transpose() {
            Ok(stored) => Ok(stored.filter(|stored| Hash::of(stored) == *hash).and_then(|it| writer_of(&it))),
            Err(error) if is_damage(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl Marks {
    /// Records that a root of `owner` cannot be read.
    ///
    /// # Errors
    /// The root might refer to any segment, or the store has failed.
    pub(super) fn add_damaged(&mut self, owner: Option<Incarnation>, cause: Error) -> Result<()> {
        if !is_damage(&cause) {
            return Err(cause);
        }
        let Some(owner) = owner.filter(|owner| is_self_contained(*owner)) else {
            let message = format!("an unreadable index might refer to any segment: {}", cause.message());
            return Err(Error::new(Code::NotReady, message).hint("repair or delete the corrupt database"));
        };
        self.damaged.insert(owner);
        Ok(())
    }
}
