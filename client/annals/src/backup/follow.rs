//! Continuous backup: each pass copies new transactions and prunes old restore points.
//!
//! The process may be killed at any time. The copy stays consistent, and the next process resumes from it.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use annals_client::{Code, Error, Kind};
use annals_db::{Incarnation, T};
use annals_store::Location;

use super::copy::Copied;
use super::history::Existing;
use super::progress::{Event, Reporter};
use super::prune::{prune, retention};
use super::source::{Mode, Source};
use super::{blocking, location};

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
    copied_up_to: HashMap<Incarnation, T>,
    /// The backup is created only once, so that a volume that is unmounted later causes an error.
    is_created: bool,
    last_check: Option<Instant>,
}

impl ContinuousBackup {
    /// A backup of `source` in `to`. Nothing is written before the first pass.
    pub fn new(source: Source, to: Location, keep: usize, reporter: Reporter) -> ContinuousBackup {
        let copied_up_to = HashMap::new();
        ContinuousBackup { source, to, keep, reporter, copied_up_to, is_created: false, last_check: None }
    }

    /// Runs one pass, and returns the databases that had new data.
    pub async fn pass(&mut self) -> Result<Vec<Copied>, Error> {
        let mut existing = Existing::Trust;
        if self.last_check.is_none_or(|checked| checked.elapsed() >= CHECK_INTERVAL) {
            if !self.is_created {
                location::create_if_missing(&self.to, &self.reporter)?;
                self.is_created = true;
            }
            self.source.repair_ends(&self.to, &self.reporter).await?;
            self.copied_up_to.clear();
            existing = Existing::Check;
        }
        let mode = Mode::Continuous(existing);
        let new = self.source.copy_new(&self.to, &mut self.copied_up_to, mode, &self.reporter).await?;
        if existing == Existing::Check {
            self.last_check = Some(Instant::now());
        }
        if !new.is_empty()
            && let Err(error) = self.prune().await
        {
            self.reporter.report(Event::PruneDeferred(&error));
        }
        Ok(new)
    }

    /// Prunes once more than `keep` restore points can be removed.
    async fn prune(&self) -> Result<(), Error> {
        let (store, keep) = (location::open(&self.to)?, self.keep);
        blocking(move || {
            if retention(&store, keep, GRACE_PERIOD)?.removed > keep {
                prune(&store, keep, GRACE_PERIOD, false)?;
            }
            Ok(())
        })
        .await
    }
}

/// Whether a later pass may succeed: a server or the storage is unavailable, full or overloaded.
pub fn is_transient(error: &Error) -> bool {
    error.kind() == Kind::Unavailable
        || matches!(error.code(), Code::Storage | Code::DiskFull | Code::Overloaded)
}
