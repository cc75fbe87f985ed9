//! Continuous backup: each pass copies new transactions and prunes old restore points.
//!
//! The process may be killed at any time. The copy stays consistent, and the next process resumes from it.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use annals_client::{Code, Error, Kind};
use annals_store::{Location, Store};

use super::copy::Copied;
use super::history::Existing;
use super::progress::{Event, Reporter};
use super::prune::{prune, retention};
use super::recording::CopyPlan;
use super::source::{Mode, Seen, Source, goals};
use super::{REST_FACTOR, blocking, location};

/// How long a superseded restore point is kept for readers that are still using it.
pub(super) const GRACE_PERIOD: Duration = Duration::from_secs(600);
/// How often to check that the segments that were copied earlier are still readable.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(86_400);

/// The state of a continuous backup between passes.
pub struct ContinuousBackup {
    source: Source,
    to: Location,
    /// The number of restore points to keep per database name.
    keep: usize,
    reporter: Reporter,
    seen: Seen,
    /// The backup is created only once, so that a volume that is unmounted later causes an error.
    is_created: bool,
    last_check: Option<Instant>,
    /// [`Existing::Check`] from the start of a check until a pass succeeds.
    existing: Existing,
    prune_due: Instant,
}

impl ContinuousBackup {
    /// A backup of `source` in `to`. Nothing is written before the first pass.
    pub fn new(source: Source, to: Location, keep: usize, reporter: Reporter) -> ContinuousBackup {
        ContinuousBackup {
            source,
            to,
            keep,
            reporter,
            seen: Seen::default(),
            is_created: false,
            last_check: None,
            existing: Existing::Check,
            prune_due: Instant::now(),
        }
    }

    /// Runs one pass, and adds the databases that had new data to `new`, even if others fail.
    pub async fn pass(&mut self, new: &mut Vec<Copied>) -> Result<(), Error> {
        if self.last_check.is_none_or(|checked| checked.elapsed() >= CHECK_INTERVAL) {
            if !self.is_created {
                location::create_if_missing(&self.to, &self.reporter)?;
                self.is_created = true;
            }
            self.source.expect_access().await?;
            self.source.repair_ends(&self.to, &self.reporter).await?;
            (self.seen, self.existing, self.last_check) =
                (Seen::default(), Existing::Check, Some(Instant::now()));
        }
        let copied = self.copy_changes(new).await;
        if copied.is_ok() {
            self.existing = Existing::Trust;
        }
        let begun = Instant::now();
        if !new.is_empty() && begun >= self.prune_due {
            if let Err(error) = self.prune().await {
                self.reporter.report(Event::PruneDeferred(&error));
            }
            self.prune_due = Instant::now() + begun.elapsed() * REST_FACTOR;
        }
        copied
    }

    /// Records the access rules and the deletions, and then copies the new transactions.
    async fn copy_changes(&mut self, new: &mut Vec<Copied>) -> Result<(), Error> {
        let mut databases = self.source.changed_databases(&mut self.seen).await?;
        // The backup may always be one pass behind, so only the first copy of a database has a goal.
        let first = goals(&databases).filter(|(incarnation, _)| !self.seen.has_copied(*incarnation));
        let recorded = self.source.record(&self.to, CopyPlan::all(first)).await;
        if let Err(error) = &recorded {
            // A cluster without a majority cannot confirm its rules, but a member may still have new transactions.
            if !is_transient(error) {
                return recorded;
            }
            databases.retain(|database| self.seen.has_copied(database.incarnation));
        }
        let mode = Mode::Continuous(self.existing);
        self.source
            .copy_changed(databases, &self.to, mode, &self.reporter, new)
            .await?
            .update(&mut self.seen)?;
        recorded
    }

    /// Prunes once more than `keep` restore points can be removed.
    async fn prune(&self) -> Result<(), Error> {
        let (store, keep) = (location::open(&self.to)?, self.keep);
        blocking(move || {
            if surplus(&store, keep)? > keep && retention(&store, keep, GRACE_PERIOD)?.removed > keep {
                prune(&store, keep, GRACE_PERIOD, false)?;
            }
            Ok(())
        })
        .await
    }
}

/// An upper bound of the number of restore points that a prune removes. Unlike [`retention`], it reads none of them.
fn surplus(store: &Store, keep: usize) -> Result<usize, Error> {
    let mut by_name: HashMap<Option<String>, usize> = HashMap::new();
    for database in store.databases()? {
        *by_name.entry(database.name).or_default() += database.numbers.len();
    }
    Ok(by_name.into_values().map(|count| count.saturating_sub(keep)).sum())
}

/// Whether a later pass may succeed: a server or the storage is unavailable, slow, full or overloaded.
pub fn is_transient(error: &Error) -> bool {
    error.kind() == Kind::Unavailable
        || matches!(error.code(), Code::Storage | Code::DiskFull | Code::Overloaded | Code::DeadlineExceeded)
}
