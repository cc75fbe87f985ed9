//! Garbage collection. Clocks decide only how long readers of a replaced root can continue, never what is safe.
//!
//! A new root consists of segments of its predecessor and new ones. So a segment that an older root needs and the newest
//! does not is garbage forever, and index jobs remove those without listing the store. Segments that no root ever
//! referred to, which killed jobs leave behind, are found only by [`Standalone::collect`].

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use annals_db::segment::Hash;

use super::Standalone;
use super::format::{RootFile, decode_retired, encode_retired};
use super::log_files::{self, Listing, LogFiles, is_gone};
use crate::backend::shared::SharedBackend;
use crate::collect::Collected;
use crate::traffic::{Event, happened};
use crate::{Result, backend};

/// Temporary files are kept at least this long, because a running process may be about to rename them.
const MIN_DRAFT_AGE: Duration = Duration::from_secs(60);

impl Standalone {
    /// Indexes every database, and removes the log entries, roots and segments that are no longer needed. Segments are
    /// kept if they were written or in use within `grace`, by default that of the configuration. A dry run writes
    /// nothing, and counts only the segments that are garbage without a new index.
    ///
    /// # Errors
    /// `DATA_LOSS` or `SEGMENT_UNAVAILABLE` if a database is unreadable, so that its segments cannot be determined;
    /// backend errors.
    pub fn collect(&self, grace: Option<Duration>, dry_run: bool) -> Result<Collected> {
        let (backend, grace) = (&*self.0.backend, grace.unwrap_or(self.0.policy.grace));
        if !self.exists()? {
            return Ok(Collected::default());
        }
        // The order matters. A job that wrote a listed segment extends a root that is read afterwards, or an older one.
        // A new root then takes the number that the job needs, unless the job has already published.
        let segments = backend.segments()?;
        let names = self.names()?;
        if !dry_run {
            // This comes first, because the new indexes may need the space.
            let then =
                SystemTime::now().checked_sub(grace.max(MIN_DRAFT_AGE)).unwrap_or(SystemTime::UNIX_EPOCH);
            backend.remove(backend.leftovers(then)?)?;
            names.iter().try_for_each(|name| remove_expired(&LogFiles::new(self.0.clone(), name)?, grace))?;
        }
        // One unreadable database does not keep the others from being indexed.
        let of_each: Vec<_> = names.iter().map(|name| self.needed_by(name, grace, dry_run)).collect();
        let needed: HashSet<Hash> =
            of_each.into_iter().collect::<Result<Vec<_>>>()?.into_iter().flatten().collect();
        let listed: HashSet<Hash> = segments.iter().map(|segment| segment.hash).collect();
        let (mut collected, mut garbage) = (Collected::default(), Vec::new());
        for segment in segments {
            if !needed.contains(&segment.hash) && has_expired(segment.written, grace) {
                collected.removed += 1;
                collected.removed_bytes += segment.bytes;
                garbage.push(segment.hash);
            } else {
                collected.kept += 1;
                collected.kept_bytes += segment.bytes;
            }
        }
        if !dry_run {
            remove_segments(backend, &garbage)?;
            for segment in backend.segments()?.iter().filter(|segment| !listed.contains(&segment.hash)) {
                collected.kept += 1;
                collected.kept_bytes += segment.bytes;
            }
        }
        Ok(collected)
    }

    /// Indexes a log, and returns the segments of its newest root and of those that were replaced within `grace`.
    fn needed_by(&self, name: &str, grace: Duration, dry_run: bool) -> Result<HashSet<Hash>> {
        let mut log = self.log(name)?;
        if !dry_run {
            log.supersede_jobs(grace)?;
            log.refresh()?;
            remove_replaced(log.files(), log.root(), &log.files().list_all()?)?;
            remove_expired(log.files(), grace)?;
        }
        let mut needed = reachable(log.files(), log.root())?;
        for (_, segments) in retired(log.files(), |written| !has_expired(written, grace))? {
            needed.extend(segments);
        }
        Ok(needed)
    }
}

/// Removes the listed entries that the confirmed root `newest` covers, and the older roots, whose segments are retired.
pub(super) fn remove_replaced(files: &LogFiles, newest: &RootFile, listing: &Listing) -> Result<()> {
    let backend = files.backend();
    // The process that published the root may have died before it was durable.
    backend.sync(&files.roots_folder())?;
    let covered = listing.entries.iter().flat_map(|entries| entries.range(..=newest.position));
    backend.remove(covered.map(|position| files.entry(*position)).collect())?;
    for &number in listing.roots.range(..newest.number) {
        let segments = files.read_root(number).and_then(|root| {
            let needed = reachable(files, newest)?;
            Ok(reachable(files, &root)?.difference(&needed).copied().collect())
        });
        let segments: Vec<Hash> = match segments {
            // Another process has retired this root, or it is a stray whose segments are partly collected.
            Err(error) if is_gone(&error) => Vec::new(),
            segments => segments?,
        };
        if !segments.is_empty() {
            backend.create_or_get(&files.retired(number), &encode_retired(number, &segments))?;
        }
        backend.remove(vec![files.root(number)])?;
    }
    Ok(())
}

/// Removes the segments that were retired more than `grace` ago.
pub(super) fn remove_expired(files: &LogFiles, grace: Duration) -> Result<()> {
    let (names, segments): (Vec<String>, Vec<Vec<Hash>>) =
        retired(files, |written| has_expired(written, grace))?.into_iter().unzip();
    remove_segments(files.backend(), &segments.concat())?;
    files.backend().remove(names)
}

pub(super) fn remove_segments(backend: &dyn SharedBackend, segments: &[Hash]) -> Result<()> {
    backend.remove(segments.iter().map(backend::segment).collect())?;
    happened(Event::Collected, segments.len());
    Ok(())
}

/// The lists of retired segments whose write time is `wanted`, by file name. A corrupt list counts as empty.
fn retired(files: &LogFiles, wanted: impl Fn(SystemTime) -> bool) -> Result<Vec<(String, Vec<Hash>)>> {
    let listed = files.backend().write_times(&files.retired_folder())?.into_iter();
    let listed = listed.filter(|(_, written)| wanted(*written));
    let numbers: Vec<u64> = listed.filter_map(|(name, _)| log_files::number(&name)).collect();
    let names: Vec<String> = numbers.iter().map(|number| files.retired(*number)).collect();
    let contents = numbers.into_iter().zip(files.backend().get(&names)?);
    let segments = contents.map(|(number, bytes)| decode_retired(number, &bytes?));
    Ok(names.into_iter().zip(segments.map(Option::unwrap_or_default)).collect())
}

fn reachable(files: &LogFiles, root: &RootFile) -> Result<HashSet<Hash>> {
    let Some(index) = &root.index else { return Ok(HashSet::new()) };
    Ok(files.open(index)?.reachable()?.into_iter().collect())
}

/// Without a grace period, the store's clock may be ahead of this one.
fn has_expired(written: SystemTime, grace: Duration) -> bool {
    written.elapsed().unwrap_or_default() >= grace
}
