//! Creates databases from existing roots, for restores and forks, and publishes the roots that backups copy.

use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use annals_db::segment::{Hash, Segment};
use annals_edn::{Code, Error};
use annals_store::is_self_contained;
use annals_wire::db::not_found;

use super::adoption::adopt;
use super::index_job::{MAX_JOBS, build};
use super::repair::copy_novelty;
use crate::engine::{Engine, Restored, SegmentStore};
use crate::group::new_databases::CopySource;
use crate::group::{GroupMember, blocking, check_name};
use crate::machine::{Command, CommandResult, Refusal, RestoreDb, RootHash};
use crate::raft::unknown_outcome;
use crate::replica::committed::DatabaseSlot;

/// The time for a new leader to apply what its predecessor committed.
const CATCH_UP: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_millis(50);
/// After this long, callers no longer retry until a member returns that may have a missing segment.
const UNAVAILABLE_SEGMENT_TIMEOUT: Duration = Duration::from_secs(20);

impl<E: Engine> GroupMember<E> {
    /// Publishes an index of everything committed to a database so far, and adopts it.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `NOT_LEADER`, `UNREACHABLE`; `INVALID_ARGUMENT` for an empty database; `DATA_LOSS`; errors
    /// of the store.
    pub async fn checkpoint(&self, name: &str) -> Result<Arc<DatabaseSlot<E>>, Error> {
        // A new or deposed leader may be behind, which would make an earlier backup appear to have diverged.
        self.parts().raft.read_index(CATCH_UP).await?;
        let slot = self.database(name, None)?;
        let t = slot.t();
        if t == 0 {
            let message = format!("database '{name}' has no transactions");
            return Err(Error::new(Code::InvalidArgument, message).with("database", name));
        }
        let has_novelty = slot.root().is_some_and(|root| root.covers_t < t);
        if let Some(damage) = slot.damage().filter(|damage| !(damage.is_replaceable && has_novelty)) {
            // The caller may be a member that must purge its log.
            copy_novelty(self, &slot).await;
            return Err(match damage.is_loss() || damage.since.elapsed() < UNAVAILABLE_SEGMENT_TIMEOUT {
                true => damage.error,
                // A backup of all databases must continue with the others.
                false => Error::new(Code::Storage, damage.error.message()).with("database", name),
            });
        }
        let (jobs, id, was_damaged) = (self.index_jobs(), slot.incarnation, slot.is_damaged());
        let is_indexed = || slot.root().is_some_and(|root| root.covers_t >= t);
        while !is_indexed() {
            // The caller that gets the turn also serves those that wait for it.
            jobs.requested().insert(id);
            let class = self.committed().usage().ledger().class(id);
            let turn = jobs.turn(class).await;
            let is_of_class = |other: &Incarnation| self.committed().usage().ledger().class(*other) == class;
            jobs.requested().remove(&id);
            if is_indexed() {
                break;
            }
            let others: Vec<_> = jobs.requested().extract_if(.., is_of_class).take(MAX_JOBS - 1).collect();
            let others: Vec<_> = others.into_iter().filter_map(|other| self.committed().get(other)).collect();
            let outcomes = build(self, [slot.clone()].into_iter().chain(others)).await;
            drop(turn);
            match outcomes.into_iter().find(|(built, _)| built.incarnation == id) {
                Some((_, outcome)) => drop(outcome?),
                // A job of the other class has it.
                None => tokio::time::sleep(RETRY).await,
            }
        }
        // Another job may have published the root just now. Its excisions count as pending until it is adopted.
        adopt(self, std::slice::from_ref(&slot)).await.map_err(|error| error.with("database", name))?;
        // The root that replaces a lost one is adopted by the repair.
        slot.damage().filter(|_| !was_damaged).map_or(Ok(slot.clone()), |damage| Err(damage.error))
    }

    /// Creates the database `name` from a root whose segments the cluster has. Idempotent for the same incarnation.
    /// `source_name` is the name of the root's database in a backup.
    ///
    /// # Errors
    /// `DB_NAME`, `DB_EXISTS`, `ACCESS_WIDENED`, `NOT_LEADER`, `UNKNOWN_OUTCOME`; `SEGMENT_UNAVAILABLE` if a segment
    /// is missing.
    pub async fn restore(
        &self,
        name: &str,
        root: RootHash,
        incarnation: Incarnation,
        source_name: Option<String>,
    ) -> Result<Arc<DatabaseSlot<E>>, Error> {
        check_name(name)?;
        // A root that is written but not published keeps its segments for a day. So a restore waits for another one of the
        // same name, and continues if its caller stops waiting.
        let turn = self.index_jobs().restore_turn(name).await;
        let (group, name) = (self.clone(), name.to_owned());
        let restore = tokio::spawn(async move {
            let _turn = turn;
            group.restore_alone(&name, root, incarnation, source_name.as_deref()).await
        });
        restore.await.unwrap_or_else(|_| Err(unknown_outcome()))
    }

    async fn restore_alone(
        &self,
        name: &str,
        root: RootHash,
        incarnation: Incarnation,
        source_name: Option<&str>,
    ) -> Result<Arc<DatabaseSlot<E>>, Error> {
        let exists = || {
            let hint = "delete the existing database first, or choose another name";
            Error::new(Code::DbExists, format!("database '{name}' already exists"))
                .hint(hint)
                .with("database", name)
        };
        match self.committed().named(name) {
            // The earlier call may have been interrupted before it registered the root.
            Some(slot) if slot.incarnation == incarnation => return Ok(self.named(slot).await),
            Some(_) => return Err(exists()),
            None => {}
        }
        if is_self_contained(incarnation) {
            let message = "that incarnation is reserved for a database that is created empty";
            return Err(Error::new(Code::InvalidArgument, message).hint("generate another one"));
        }
        let store = self.store().clone();
        let restored = blocking(self, move || store.restore_root(incarnation, &root)).await?;
        let store = self.store().clone();
        let source = blocking(self, move || incarnation_in(&*store, root)).await?;
        let Restored { root, options, next_counter, last_instant } = restored;
        let source = CopySource { incarnation: source, name: source_name };
        let release = |_: &Error| self.store().release_roots(&[root.hash]);
        self.check_copy(source, name).await.inspect_err(release)?;
        self.replicate_roots(&[root.hash], true).await?;
        // The grants may have changed in the meantime, and must not change again before the copy is recorded.
        let turn = self.review_turn().await;
        let provenance = self.check_copy(source, name).await.inspect_err(release)?;
        let restore = RestoreDb {
            incarnation,
            name: name.to_owned(),
            options,
            root,
            next_counter,
            last_instant,
            provenance,
        };
        match self.command(&Command::RestoreDb(restore)).await? {
            CommandResult::Created(_) => {}
            CommandResult::Refused(Refusal::Exists(existing)) if existing == incarnation => {}
            _ => return Err(exists()),
        }
        drop(turn);
        let slot = self.committed().get(incarnation).ok_or_else(|| not_found(name))?;
        Ok(self.named(slot).await)
    }

    /// Registers the root of `slot` in the store, so that another cluster on the same store does not collect it.
    pub(super) async fn named(&self, slot: Arc<DatabaseSlot<E>>) -> Arc<DatabaseSlot<E>> {
        let Some(root) = slot.tip().root else { return slot };
        let (store, restored) = (self.store().clone(), slot.clone());
        let name = move || store.register_root(restored.incarnation, &root, &restored.name);
        if let Err(error) = blocking(self, name).await {
            tracing::warn!(%error, "could not register the restored database in the store; will retry");
        }
        slot
    }
}

/// The database that wrote `root`. Blocks.
fn incarnation_in(store: &dyn SegmentStore, root: RootHash) -> Result<Option<Incarnation>, Error> {
    let Some(store) = store.backing_store() else { return Ok(None) };
    Ok(match store.port().get(&[Hash(root)])?.first().map(|segment| &**segment) {
        Some(Segment::Root(build, _)) => Some(build.incarnation),
        _ => None,
    })
}
