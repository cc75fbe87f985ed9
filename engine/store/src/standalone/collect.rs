//! Garbage collection. Clocks decide only how long readers of a replaced root can continue, never what is safe.
//!
//! A new root consists of segments of its predecessor and new ones. So a segment that an older root needs and the newest
//! does not is garbage forever, and index jobs remove those without listing the store. Segments that no root ever
//! referred to, which killed jobs leave behind, are found only by [`Standalone::collect`], which deletes them if
//! [`super::survey`] accounts for all of them.

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use annals_db::segment::{Hash, Segment, SegmentPort};
use annals_edn::Error;

use super::Standalone;
use super::catalog;
use super::format::{Index, RootFile, decode_retired, encode_retired};
use super::log_files::{self, Listing, LogFiles, is_gone};
use super::survey::Survey;
use crate::backend::shared::SharedBackend;
use crate::collect::Collected;
use crate::traffic::{Event, happened};
use crate::{Result, backend};

/// Temporary files and unfinished restores are kept at least this long, because a running process may be writing them.
const MIN_DRAFT_AGE: Duration = Duration::from_secs(60);

/// The arguments of one collection.
#[derive(Clone, Copy)]
struct Settings {
    grace: Duration,
    dry_run: bool,
    deletes_unowned: bool,
}

impl Standalone {
    /// Indexes every database, and removes the log entries, roots and segments that are no longer needed. Segments are
    /// kept if they were written or in use within `grace`, by default that of the configuration. A dry run writes
    /// nothing, and counts only the segments that are garbage without a new index.
    ///
    /// # Errors
    /// `DATA_LOSS`, `DIVERGED` or `SEGMENT_UNAVAILABLE` if a log is unreadable or missing, or the store has conflict
    /// copies or segments that no log accounts for. No segment is deleted then unless it was retired. Backend errors.
    pub fn collect(&self, grace: Option<Duration>, dry_run: bool) -> Result<Collected> {
        self.collect_as(Settings {
            grace: grace.unwrap_or(self.0.policy.grace),
            dry_run,
            deletes_unowned: false,
        })
    }

    /// Like [`Standalone::collect`], but gives up the databases whose logs are missing: it deletes the segments that no
    /// log accounts for, whatever their age, and lets their names be used again.
    ///
    /// # Errors
    /// As [`Standalone::collect`], for unreadable logs and conflict copies.
    pub fn collect_unowned(&self, grace: Option<Duration>, dry_run: bool) -> Result<Collected> {
        self.collect_as(Settings {
            grace: grace.unwrap_or(self.0.policy.grace),
            dry_run,
            deletes_unowned: true,
        })
    }

    fn collect_as(&self, settings: Settings) -> Result<Collected> {
        if !self.exists()? {
            return Ok(Collected::default());
        }
        first_error(self.conflict_copies()?)?;
        // The order matters. A job that wrote a listed segment extends a root that is read afterwards, or an older one.
        // A new root then takes the number that the job needs, unless the job has already published.
        let mut survey = Survey::take(self, settings.deletes_unowned)?;
        let mut logs = std::mem::take(&mut survey.logs);
        // A new root would take the number of the one that is missing.
        logs.retain(|name, _| settings.deletes_unowned || !survey.is_behind(name));
        if !settings.dry_run {
            if settings.deletes_unowned && survey.unreadable.is_empty() {
                self.forget_losses(&survey)?;
            }
            // This comes first, because the new indexes may need the space.
            self.remove_leftovers(&mut survey, logs.keys(), settings.grace)?;
        }
        // One unreadable database does not keep the others from being indexed.
        let of_each: Vec<_> = logs.iter().map(|(name, last)| self.needed_by(name, *last, settings)).collect();
        first_error(survey.unreadable.clone())?;
        let mut needed: HashSet<Hash> =
            of_each.into_iter().collect::<Result<Vec<_>>>()?.into_iter().flatten().collect();
        needed.extend(survey.restores.iter().flat_map(|(_, segments)| segments));
        if !settings.deletes_unowned {
            first_error(survey.missing.values().cloned().chain(survey.losses(&self.0.location)))?;
        }
        self.sweep(&survey, &needed, settings)
    }

    /// Removes temporary files and expired segments, and withdraws the protection of restores that have ended.
    fn remove_leftovers<'a>(
        &self,
        survey: &mut Survey,
        names: impl Iterator<Item = &'a String>,
        grace: Duration,
    ) -> Result<()> {
        let backend = &*self.0.backend;
        self.0.check_listings()?;
        let then = SystemTime::now().checked_sub(grace.max(MIN_DRAFT_AGE)).unwrap_or(SystemTime::UNIX_EPOCH);
        backend.remove(backend.leftovers(then)?)?;
        for name in names {
            remove_expired(&LogFiles::new(self.0.clone(), name)?, grace, &survey.in_use)?;
        }
        self.settle_restores(survey, then)
    }

    /// Ends the restores that have written nothing since `then`. Those of one database are settled together, because they
    /// protect the same segments.
    fn settle_restores(&self, survey: &mut Survey, then: SystemTime) -> Result<()> {
        let (mut ended, mut running) = (Vec::new(), HashSet::new());
        for (record, segments) in std::mem::take(&mut survey.restores) {
            let catalog::Event::Restoring(position) = record.event else { continue };
            let written =
                survey.segments.iter().filter(|it| segments.contains(&it.hash)).map(|it| it.written);
            let is_abandoned = written.chain([record.written]).all(|written| written < then);
            if let Ok(mut log) = self.log(&record.name)
                && log.end_restore(position, is_abandoned)?
            {
                ended.push((record, segments, position, log));
            } else {
                running.insert(record.incarnation);
                survey.restores.push((record, segments));
            }
        }
        for (record, segments, position, mut log) in ended {
            if running.contains(&record.incarnation) {
                continue;
            }
            // Without the record, the root of a load that has not committed would show that the log has lost entries.
            log.refresh()?;
            let last = log.head().map(|head| head.db.basis());
            let is_ahead = |hash: &Hash| {
                let root = self.0.port.get(&[*hash]).ok().and_then(|mut found| found.pop());
                matches!(root.as_deref(), Some(Segment::Root(_, root)) if Some(root.t) > last)
            };
            let ahead = survey.loaded_roots.intersection(&segments).copied().filter(is_ahead);
            remove_segments(&*self.0.backend, &Vec::from_iter(ahead))?;
            log.settle_restore(record.incarnation, position)?;
            if !survey.is_live(record.incarnation) && log.incarnation() == Some(record.incarnation) {
                survey.restores.push((record, segments));
            }
        }
        Ok(())
    }

    /// Indexes a log, and returns the segments of its newest root and of those that were replaced within the grace
    /// period. The survey found its last entry at position `last`.
    fn needed_by(&self, name: &str, last: u64, settings: Settings) -> Result<HashSet<Hash>> {
        let (mut log, grace) = (self.log_as_found(name, settings.deletes_unowned)?, settings.grace);
        if log.position() < last {
            return Err(log.files().lost(&log.files().entry(last), "missing"));
        }
        if !settings.dry_run {
            log.supersede_jobs(grace)?;
            log.refresh()?;
            remove_replaced(log.files(), log.root(), &log.files().list_all()?)?;
        }
        let mut needed = reachable(log.files(), log.root().index.as_ref())?;
        // No root may cover the entry of a restore yet.
        if let Some(base) = log.head().and_then(|head| head.db.base()) {
            needed.extend(base.reachable()?);
        }
        if !settings.dry_run {
            remove_expired(log.files(), grace, &needed)?;
        }
        for (_, segments) in retired(log.files(), |written| !has_expired(written, grace))? {
            needed.extend(segments);
        }
        Ok(needed)
    }

    /// Removes the records that show files of logs to be missing, and the lists of retired segments of missing logs.
    fn forget_losses(&self, survey: &Survey) -> Result<()> {
        for name in survey.rolled_back.keys() {
            let log = self.log_as_found(name, true)?;
            log.files().forget_missing_roots()?;
            if let Some(head) = log.head() {
                log.files().remove_record(head.db.incarnation(), catalog::Event::Deleted)?;
            }
        }
        for name in survey.missing.keys() {
            let files = LogFiles::new(self.0.clone(), name)?;
            files.backend().remove(retired(&files, |_| true)?.into_iter().map(|(file, _)| file).collect())?;
            files.remove_records(files.records()?, |event| {
                matches!(event, catalog::Event::Indexed(_) | catalog::Event::Created)
            })?;
        }
        Ok(())
    }

    /// Removes the surveyed segments that are not `needed`, and counts all segments.
    fn sweep(&self, survey: &Survey, needed: &HashSet<Hash>, settings: Settings) -> Result<Collected> {
        let backend = &*self.0.backend;
        let unowned: HashSet<&Hash> = survey.unowned.values().flatten().collect();
        let (mut collected, mut garbage) = (Collected::default(), Vec::new());
        for segment in &survey.segments {
            let is_due = has_expired(segment.written, settings.grace) || unowned.contains(&segment.hash);
            if is_due && !needed.contains(&segment.hash) {
                collected.removed += 1;
                collected.removed_bytes += segment.bytes;
                garbage.push(segment.hash);
            } else {
                collected.kept += 1;
                collected.kept_bytes += segment.bytes;
            }
        }
        if !settings.dry_run {
            remove_segments(backend, &garbage)?;
            let listed: HashSet<Hash> = survey.segments.iter().map(|segment| segment.hash).collect();
            for segment in backend.segments()?.iter().filter(|segment| !listed.contains(&segment.hash)) {
                collected.kept += 1;
                collected.kept_bytes += segment.bytes;
            }
        }
        Ok(collected)
    }
}

fn first_error(errors: impl IntoIterator<Item = Error>) -> Result<()> {
    errors.into_iter().next().map_or(Ok(()), Err)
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
            let Some(index) = &root.index else { return Ok(Vec::new()) };
            let mut needed = reachable(files, newest.index.as_ref())?;
            for twin in files.twins(index.incarnation, root.origin.as_deref())? {
                if twin.is_absent {
                    return Ok(Vec::new());
                }
                needed.extend(reachable(files, twin.index.as_ref())?);
            }
            Ok(reachable(files, Some(index))?.difference(&needed).copied().collect())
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

/// Removes the segments that were retired more than `grace` ago. Any of them is `in_use` only if a log was copied, or
/// replaced with an older copy.
pub(super) fn remove_expired(files: &LogFiles, grace: Duration, in_use: &HashSet<Hash>) -> Result<()> {
    let (names, segments): (Vec<String>, Vec<Vec<Hash>>) =
        retired(files, |written| has_expired(written, grace))?.into_iter().unzip();
    let unused: Vec<Hash> = segments.into_iter().flatten().filter(|hash| !in_use.contains(hash)).collect();
    remove_segments(files.backend(), &unused)?;
    files.backend().remove(names)
}

pub(super) fn remove_segments(backend: &dyn SharedBackend, segments: &[Hash]) -> Result<()> {
    backend.remove(segments.iter().map(backend::segment).collect())?;
    happened(Event::Collected, segments.len());
    Ok(())
}

/// The lists of retired segments whose write time is `wanted`, by file name. A corrupt list counts as empty.
pub(super) fn retired(
    files: &LogFiles,
    wanted: impl Fn(SystemTime) -> bool,
) -> Result<Vec<(String, Vec<Hash>)>> {
    let listed = files.backend().write_times(&files.retired_folder())?.into_iter();
    let listed = listed.filter(|(_, written)| wanted(*written));
    let numbers: Vec<u64> = listed.filter_map(|(name, _)| log_files::number(&name)).collect();
    let names: Vec<String> = numbers.iter().map(|number| files.retired(*number)).collect();
    let contents = numbers.into_iter().zip(files.backend().get(&names)?);
    let segments = contents.map(|(number, bytes)| decode_retired(number, &bytes?));
    Ok(names.into_iter().zip(segments.map(Option::unwrap_or_default)).collect())
}

pub(super) fn reachable(files: &LogFiles, index: Option<&Index>) -> Result<HashSet<Hash>> {
    let Some(index) = index else { return Ok(HashSet::new()) };
    Ok(files.open(index)?.reachable()?.into_iter().collect())
}

/// Without a grace period, the store's clock may be ahead of this one.
fn has_expired(written: SystemTime, grace: Duration) -> bool {
    written.elapsed().unwrap_or_default() >= grace
}
