//! Publishes one database: a continuous backup of it alone, which keeps only its newest restore point.
//!
//! An older restore point stays for [`GRACE_PERIOD`], for the readers that are still using it, unless it contains data
//! that has since been excised. Every source delivers an excision as a root without that data, which also replaces the
//! tail. The process may be killed at any time, and the next one resumes.

use std::time::{Duration, Instant};

use annals_client::{Code, Error};
use annals_db::{Db, Incarnation};
use annals_store::{Location, Store};

use super::copy::{Copied, Index, SourceDatabase};
use super::follow::{CHECK_INTERVAL, GRACE_PERIOD};
use super::history::Existing;
use super::progress::Reporter;
use super::prune::prune;
use super::source::{Mode, Source};
use super::{blocking, location};

/// The state of a publication between passes.
pub struct Publication {
    source: Source,
    /// The database, and the t that the copy has reached.
    database: SourceDatabase,
    to: Location,
    reporter: Reporter,
    last_check: Instant,
    last_prune: Option<Instant>,
    /// The number of the copy's newest root when it was last checked for excisions.
    inspected_root: u64,
}

impl Publication {
    /// Reserves `to` for the database `name`, and copies everything that is committed.
    pub async fn start(
        source: Source,
        name: &str,
        to: Location,
        reporter: Reporter,
    ) -> Result<(Publication, Copied), Error> {
        // This comes first, so that a mistyped name or a denied request reserves nothing.
        let mut database = source.find(name).await?;
        let (url, incarnation) = (to.url(), database.incarnation);
        blocking(move || Store::open(&url)?.take_for_publication(incarnation)).await?;
        source.repair_ends(&to, &reporter).await?;
        let copied = source.copy(database.clone(), &to, Mode::Checkpoint, &reporter).await?;
        database.t = copied.t;
        let (last_check, last_prune, inspected_root) = (Instant::now(), None, 0);
        let mut this = Publication { source, database, to, reporter, last_check, last_prune, inspected_root };
        this.remove_superseded().await?;
        Ok((this, copied))
    }

    /// Copies what has been committed since the last pass. Returns `None` if nothing was new.
    pub async fn pass(&mut self) -> Result<Option<Copied>, Error> {
        let t = self.source.newest_t(&self.database).await?.ok_or_else(|| {
            Error::new(Code::DbNotFound, format!("the database '{}' has been deleted", self.database.name))
                .hint(format!("its published copy stays readable until you delete {}", self.to))
        })?;
        let goal = SourceDatabase { t, lineage: Vec::new(), index: Index::Unknown, ..self.database.clone() };
        let is_check_due = self.last_check.elapsed() >= CHECK_INTERVAL;
        let mut new = None;
        // A lesser t can mean a rollback, which the copy reports.
        if goal.t != self.database.t || is_check_due {
            let mode = Mode::Continuous(if is_check_due { Existing::Check } else { Existing::Trust });
            let copied = self.source.copy(goal, &self.to, mode, &self.reporter).await?;
            self.database.t = copied.t;
            new = Some(copied).filter(|copied| copied.bytes > 0);
        }
        if is_check_due {
            self.last_check = Instant::now();
        }
        self.remove_superseded().await?;
        Ok(new)
    }

    /// Prunes at once if the newest root has excised data, and otherwise once per grace period.
    async fn remove_superseded(&mut self) -> Result<(), Error> {
        let (to, incarnation, inspected) = (self.to.clone(), self.database.incarnation, self.inspected_root);
        let is_due = self.last_prune.is_none_or(|pruned| pruned.elapsed() >= GRACE_PERIOD);
        let work = move || {
            let store = location::open(&to)?;
            let (number, _) = store.newest_state(incarnation)?;
            if number != inspected && keeps_excised_data(&store, incarnation)? {
                prune(&store, 1, Duration::ZERO, false)?;
            } else if is_due {
                prune(&store, 1, GRACE_PERIOD, false)?;
            }
            Ok(number)
        };
        self.inspected_root = blocking(work).await?;
        if is_due {
            self.last_prune = Some(Instant::now());
        }
        Ok(())
    }
}

/// Whether a restore point is older than an excision that the newest one has applied.
fn keeps_excised_data(store: &Store, incarnation: Incarnation) -> Result<bool, Error> {
    let database = store.list()?.into_iter().find(|database| database.incarnation == incarnation);
    let Some([oldest, .., newest]) = database.as_ref().map(|database| &database.roots[..]) else {
        return Ok(false);
    };
    Ok(Db::open(store.open_root(incarnation, newest.root)?.0).last_excision()? > oldest.t)
}
