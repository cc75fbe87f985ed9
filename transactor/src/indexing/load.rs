//! Publishes the root of a bulk load, which a client has built and uploaded (docs/design/storage.md#bulk-loads).

use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};

use crate::engine::{Engine, Restored};
use crate::group::{GroupMember, blocking};
use crate::machine::{Command, CommandResult, Provenance, RestoreDb, RootHash};
use crate::replica::committed::DatabaseSlot;

/// The time for a new leader to apply what its predecessor committed.
const CATCH_UP: Duration = Duration::from_secs(60);

impl<E: Engine> GroupMember<E> {
    /// Checks that this cluster accepts loads, and returns the time for the transactions of one.
    ///
    /// # Errors
    /// `NOT_LEADER`; `UNSUPPORTED` without a store; `NOT_READY` while the clock is suspect.
    pub(crate) async fn begin_load(&self) -> Result<i64, Error> {
        self.parts().raft.read_index(CATCH_UP).await?;
        if !self.parts().engine.indexes() {
            return Err(Error::new(Code::Unsupported, "the server runs in memory"));
        }
        let now_ms = self.parts().raft.health().clock.timestamp_ms();
        now_ms.ok_or_else(|| Error::new(Code::NotReady, "the clock of the leader differs from the others"))
    }

    /// Advances the database `name` to `root`, whose segments the cluster has. Idempotent until its next root.
    /// [`GroupMember::begin_load`] must have succeeded.
    ///
    /// # Errors
    /// `TX_CONFLICT` unless the root follows the latest state of the database;
    /// `SEGMENT_UNAVAILABLE` if a segment is missing; `DB_NOT_FOUND`, `UNKNOWN_OUTCOME`.
    pub(crate) async fn load(&self, name: &str, root: RootHash) -> Result<Arc<DatabaseSlot<E>>, Error> {
        let slot = self.database(name, None)?;
        let is_loaded = || slot.root().is_some_and(|latest| latest.hash == root);
        let changed = || {
            let message = format!("database '{name}' has changed during the bulk load");
            Error::new(Code::TransactionConflict, message).with("database", name)
        };
        if is_loaded() {
            return Ok(self.named(slot).await);
        }
        let base = slot.root().filter(|base| base.covers_t == slot.t()).ok_or_else(changed)?;
        let (store, incarnation) = (self.store().clone(), slot.incarnation);
        let loaded = blocking(self, move || store.loaded_root(incarnation, &base, &root)).await?;
        let Restored { root: next, options, next_counter, last_instant } = loaded.ok_or_else(changed)?;
        self.replicate_roots(&[root], true).await?;
        let name = name.to_owned();
        let provenance = Provenance::default();
        let load =
            RestoreDb { incarnation, name, options, root: next, next_counter, last_instant, provenance };
        match self.command(&Command::RestoreDb(load)).await? {
            CommandResult::Refused(_) if !is_loaded() => Err(changed()),
            _ => Ok(self.named(slot).await),
        }
    }
}
