//! Opens databases at the roots that a snapshot or a restore refers to.
//!
//! A root that is gone or damaged strands its database, and fails nothing else. A member that replays its log or was
//! down for long also encounters superseded roots, and continues from the latest root in the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use annals_db::segment::Hash;
use annals_db::{Incarnation, Options};
use annals_edn::{Code, Error};
use annals_store::parallel::for_each;
use annals_store::{is_damage, unavailable};
use tokio::time::Instant;

use super::Replica;
use super::committed::{DatabaseSlot, Tip};
use crate::engine::Engine;
use crate::machine::{Database, NO_ROOT, RootRef, State};

/// How many times a member tries to open the root of a restored database before it stops.
const OPENING_ATTEMPTS: u32 = 60;
const OPENING_PAUSE: Duration = Duration::from_secs(1);
/// A root that takes this long to fail has waited for a member that is down.
const SLOW_FAILURE: Duration = Duration::from_secs(1);

/// A database opened from a snapshot, with its slot and its new tip.
pub(super) struct OpenedDatabase<E: Engine> {
    pub(super) slot: Arc<DatabaseSlot<E>>,
    pub(super) tip: Tip<E::Value>,
    /// The t that its root covers.
    pub(super) covered_t: u64,
    pub(super) stranded: bool,
    /// The root that could not be opened, and why.
    pub(super) failure: Option<(RootRef, Error)>,
}

impl<E: Engine> Replica<E> {
    /// Retries, because this member may not be in the majority that stores the root. Returns `None` if the root is
    /// gone or damaged.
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

    fn open_if_there(
        &self,
        incarnation: Incarnation,
        options: Options,
        root: &RootRef,
    ) -> Result<Option<E::Value>, Error> {
        match self.engine.open(incarnation, options, root) {
            Err(error) if is_damage(&error) => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// Opens each database of a snapshot at its root. A database that is already known keeps its slot.
    pub(super) fn open_all(
        &self,
        state: &State,
        adopted: &BTreeMap<Incarnation, RootRef>,
    ) -> Result<Vec<OpenedDatabase<E>>, Error> {
        let (store, is_member_down) = (&*self.engine, AtomicBool::new(false));
        let open = |&(incarnation, database): &(&Incarnation, &Database)| {
            let options: Options = database.options;
            let (mut failure, begun) = (None, Instant::now());
            let value = match adopted.get(incarnation) {
                Some(root) if root.hash == NO_ROOT => None,
                // Each such root could wait for that member again.
                Some(root) if is_member_down.load(Ordering::Relaxed) && !store.contains(&root.hash) => {
                    failure = Some((*root, unavailable(&Hash(root.hash))));
                    None
                }
                Some(root) => match self.engine.open(*incarnation, options, root) {
                    Err(error) if is_damage(&error) => {
                        is_member_down.fetch_or(begun.elapsed() > SLOW_FAILURE, Ordering::Relaxed);
                        failure = Some((*root, error));
                        None
                    }
                    opened => Some(opened?),
                },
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
            Ok(OpenedDatabase { slot, tip, covered_t, stranded, failure })
        };
        let databases = Vec::from_iter(&state.databases);
        for_each(&databases, store.concurrency(), open).into_iter().collect()
    }
}
