//! Opens databases at the roots that a snapshot or a restore refers to.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use annals_db::{Incarnation, Options};
use annals_edn::{Code, Error};
use annals_store::parallel::for_each;

use super::Replica;
use super::committed::{DatabaseSlot, Tip};
use crate::engine::Engine;
use crate::machine::{Database, NO_ROOT, RootRef, State};

/// How many times a member tries to open the root of a restored database before it stops.
const OPENING_ATTEMPTS: u32 = 60;
const OPENING_PAUSE: Duration = Duration::from_secs(1);

/// A database opened from a snapshot, with its slot and its new tip.
pub(super) struct OpenedDatabase<E: Engine> {
    pub(super) slot: Arc<DatabaseSlot<E>>,
    pub(super) tip: Tip<E::Value>,
    /// The t that its root covers.
    pub(super) covered_t: u64,
    pub(super) stranded: bool,
}

impl<E: Engine> Replica<E> {
    /// Retries, because this member may not be in the majority that stores the root. Returns `None` if the root no
    /// longer exists.
    pub(super) fn open_with_retries(
        &self,
        incarnation: Incarnation,
        options: Options,
        root: &RootRef,
    ) -> Result<Option<E::Value>, Error> {
        for _ in 1..OPENING_ATTEMPTS {
            match self.open_if_there(incarnation, options, root) {
                Err(error) if matches!(error.code(), Code::SegmentUnavailable | Code::Storage) => {
                    tracing::warn!(%error, "cannot read a restored database yet; retrying");
                    std::thread::sleep(OPENING_PAUSE);
                }
                opened => return opened,
            }
        }
        self.open_if_there(incarnation, options, root)
    }

    /// Opens a database at a root, or returns `None` if no member has that root. A member that replays its log or was
    /// down for long encounters superseded roots, and continues from the latest root in the log.
    fn open_if_there(
        &self,
        incarnation: Incarnation,
        options: Options,
        root: &RootRef,
    ) -> Result<Option<E::Value>, Error> {
        match self.engine.open(incarnation, options, root) {
            Err(error) if is_gone(&error) => {
                tracing::info!(%error, "root no longer exists; the database will be read from a newer root");
                Ok(None)
            }
            opened => opened.map(Some),
        }
    }

    /// Opens each database of a snapshot at its root. A database that is already known keeps its slot.
    pub(super) fn open_all(
        &self,
        state: &State,
        adopted: &BTreeMap<Incarnation, RootRef>,
    ) -> Result<Vec<OpenedDatabase<E>>, Error> {
        let open = |&(incarnation, database): &(&Incarnation, &Database)| {
            let options: Options = database.options;
            let value = match adopted.get(incarnation) {
                Some(root) if root.hash == NO_ROOT => None,
                Some(root) => self.open_if_there(*incarnation, options, root)?,
                None => Some(self.engine.empty(*incarnation, options)),
            };
            let stranded = value.is_none();
            let value = value.unwrap_or_else(|| self.engine.empty(*incarnation, options));
            let (t, lineage, instant) = (database.t, database.lineage, database.last_instant);
            let tip = Tip { value, t, lineage, instant, root: database.root().copied() };
            let slot = self.committed.get(*incarnation).unwrap_or_else(|| {
                Arc::new(DatabaseSlot::new(*incarnation, database.name.clone(), options, tip.clone()))
            });
            let covered_t = adopted.get(incarnation).map_or(0, |root| root.covers_t);
            Ok(OpenedDatabase { slot, tip, covered_t, stranded })
        };
        let databases = Vec::from_iter(&state.databases);
        for_each(&databases, self.engine.segment_store().concurrency(), open).into_iter().collect()
    }
}

/// Whether every node that could have a segment has responded that it does not.
fn is_gone(error: &Error) -> bool {
    error.code() == Code::SegmentUnavailable && error.detail("segment").is_some()
}
