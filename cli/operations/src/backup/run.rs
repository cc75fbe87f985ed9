//! Copies any number of databases to one location, in time that is linear in their number.
//!
//! Databases whose current root the location has already are only checked. The others are copied concurrently, so that
//! the cluster can index them together, and the [`Destination`] can write them together. A database that fails does not
//! stop the others, unless the source or the location appears to be unusable.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use annals_client::{Code, Error};
use annals_store::{Location, Store};
use tokio::task::JoinHandle;

use super::copy::{self, Copied, Index, SourceDatabase, is_empty_or_deleted};
use super::destination::{CONCURRENCY, Destination};
use super::history::{Existing, concerns_one_database};
use super::progress::{Event, Reporter};
use super::source::{Mode, Source};
use super::{REST_FACTOR, blocking};

/// The minimum interval between writes of the listing during a run.
const LISTING_INTERVAL: Duration = Duration::from_secs(5);
/// A run ends after this many consecutive failures that have nothing to do with their databases.
const MAX_FAILURES: usize = 8;

type CopyResult = Result<Copied, Error>;

/// What the copies of a run share.
struct Run {
    source: Source,
    /// A snapshot of the source, if that is a store and several databases are copied.
    snapshot: Option<Store>,
    to: Arc<Destination>,
    mode: Mode,
    reporter: Reporter,
    databases: Vec<SourceDatabase>,
    /// The number of databases that are finished.
    done: AtomicUsize,
}

impl Source {
    /// Copies `databases` to the existing backup in `to`, and calls `on_result` for each of them, in order. Returns an
    /// error only if the whole run has failed.
    pub(super) async fn copy_each<E: From<Error>>(
        &self,
        databases: Vec<SourceDatabase>,
        to: &Location,
        mode: Mode,
        reporter: &Reporter,
        on_result: impl FnMut(&SourceDatabase, CopyResult) -> Result<(), E>,
    ) -> Result<(), E> {
        if databases.is_empty() {
            return Ok(());
        }
        let transfer = reporter.start_transfer();
        let (source, to, reporter, count) = (self.clone(), to.clone(), reporter.clone(), transfer.counter());
        let start = blocking(move || {
            let snapshot = match &source {
                Source::Store(store) if databases.len() > 1 => Some(store.snapshot()?),
                _ => None,
            };
            let to = Arc::new(Destination::open(&to, source.segments()?, count, reporter.clone())?);
            let run = Run { source, snapshot, to, mode, reporter, databases, done: AtomicUsize::new(0) };
            Ok((run.known_results()?, Arc::new(run)))
        });
        let (known, run) = start.await?;
        let mut running = VecDeque::new();
        let copied = run.copy_rest(known, &mut running, on_result).await;
        // An abandoned copy would leave its lock behind, or overlap with the next run.
        for task in running {
            drop(task.await);
        }
        let listed = run.write_listing().await;
        copied.and(listed.map_err(E::from))
    }

    /// Copies one database to the existing backup in `to`.
    pub(super) async fn copy(
        &self,
        database: SourceDatabase,
        to: &Location,
        mode: Mode,
        reporter: &Reporter,
    ) -> CopyResult {
        let mut copied = None;
        let keep = |_: &SourceDatabase, result: CopyResult| result.map(|result| copied = Some(result));
        self.copy_each(vec![database], to, mode, reporter, keep).await?;
        Ok(copied.expect("a run that succeeds has a result for each database"))
    }
}

impl Run {
    /// For each database, its result if it needs no copy.
    fn known_results(&self) -> Result<Vec<Option<CopyResult>>, Error> {
        let (mut known, mut positions, mut candidates) = (Vec::new(), Vec::new(), Vec::new());
        // A continuous backup that trusts its earlier copies asks only for databases that have changed.
        let may_skip = self.mode != Mode::Continuous(Existing::Trust);
        for (at, database) in self.databases.iter().enumerate() {
            known.push(None);
            match &database.index {
                Index::Missing(error) => {
                    known[at] = Some(Err(error.clone()));
                    self.advance();
                }
                Index::Root(root) if may_skip && !self.to.losses.affect(database.incarnation) => {
                    positions.push(at);
                    candidates.push((database.incarnation, database.name.as_str(), *root));
                }
                _ => {}
            }
        }
        let unchanged = self.to.store.are_unchanged(&candidates, || self.advance())?;
        for (at, _) in positions.into_iter().zip(unchanged).filter(|(_, is_unchanged)| *is_unchanged) {
            let SourceDatabase { name, t, .. } = &self.databases[at];
            known[at] = Some(Ok(Copied { name: name.clone(), t: *t, bytes: 0 }));
        }
        Ok(known)
    }

    /// Copies the databases whose result is not `known`. If that ends early, unfinished copies are left in `running`.
    async fn copy_rest<E: From<Error>>(
        self: &Arc<Self>,
        known: Vec<Option<CopyResult>>,
        running: &mut VecDeque<JoinHandle<CopyResult>>,
        mut on_result: impl FnMut(&SourceDatabase, CopyResult) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut waiting = Vec::from_iter((0..known.len()).filter(|at| known[*at].is_none())).into_iter();
        let (mut failures, mut listing_due) = (0, Instant::now() + LISTING_INTERVAL);
        for (database, known) in self.databases.iter().zip(known) {
            if let Some(result) = known {
                on_result(database, self.reported(database, result))?;
                continue;
            }
            if Instant::now() >= listing_due {
                let begun = Instant::now();
                self.write_listing().await?;
                listing_due = Instant::now() + LISTING_INTERVAL.max(begun.elapsed() * REST_FACTOR);
            }
            let started = waiting.by_ref().take(CONCURRENCY - running.len());
            running.extend(started.map(|at| tokio::spawn(self.clone().copy(at))));
            let joined = running.pop_front().expect("the copy of this database has been started").await;
            let result = joined.unwrap_or_else(|panic| Err(Error::new(Code::Internal, panic.to_string())));
            match &result {
                Err(error) if !concerns_one_database(error) && !is_empty_or_deleted(error) => {
                    failures += 1;
                    if failures == MAX_FAILURES {
                        return Err(error.clone().into());
                    }
                }
                _ => failures = 0,
            }
            on_result(database, self.reported(database, result))?;
        }
        Ok(())
    }

    async fn copy(self: Arc<Self>, at: usize) -> CopyResult {
        let (run, database) = (self.clone(), &self.databases[at]);
        let copied = match (&self.source, self.mode) {
            (Source::Cluster(cluster), Mode::Checkpoint) => cluster.copy(database, &self.to).await,
            (Source::Cluster(cluster), Mode::Continuous(existing)) => {
                cluster.follow(database, &self.to, existing).await
            }
            (Source::Store(store), _) => {
                let store = store.clone();
                blocking(move || run.copy_from_store(&store, &run.databases[at])).await
            }
        };
        self.advance();
        copied
    }

    fn copy_from_store(&self, store: &Store, database: &SourceDatabase) -> CopyResult {
        let existing = if let Mode::Continuous(existing) = self.mode { existing } else { Existing::Check };
        let mut bytes = 0;
        let mut attempt =
            |from: &Store| copy::from_store(from, database, &self.to, existing, &self.reporter, &mut bytes);
        let t = match self.snapshot.as_ref().map(&mut attempt) {
            Some(Ok(t)) if t >= database.t => t,
            // The source may have replaced the files of the snapshot.
            _ => attempt(store)?,
        };
        Ok(Copied { name: database.name.clone(), t, bytes })
    }

    async fn write_listing(&self) -> Result<(), Error> {
        let to = self.to.clone();
        blocking(move || to.write_listing()).await
    }

    /// Reports a failure among several databases, because a command ends with only one error.
    fn reported(&self, database: &SourceDatabase, result: CopyResult) -> CopyResult {
        result.inspect_err(|error| {
            if self.databases.len() > 1 && !is_empty_or_deleted(error) {
                self.reporter.report(Event::Failed { database: &database.name, error });
            }
        })
    }

    fn advance(&self) {
        let (done, total) = (self.done.fetch_add(1, Ordering::Relaxed) + 1, self.databases.len());
        if total > 1 {
            self.reporter.report(Event::Finished { done, total });
        }
    }
}
