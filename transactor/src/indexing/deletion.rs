//! Deletes a database after a final index, whose root can restore it for as long as its segments are retained.

use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::Error;
use annals_store::Hash;
use annals_wire::db::not_found;
use annals_wire::v1;
use bytes::Bytes;
use tokio::time::{Instant, timeout_at};

use super::ownership;
use crate::engine::Engine;
use crate::group::GroupMember;
use crate::machine::CommandResult;
use crate::raft::unknown_outcome;
use crate::replica::committed::DatabaseSlot;

/// How long a deletion waits for the final index.
pub(crate) const FINAL_INDEX_TIMEOUT: Duration = Duration::from_secs(10);

impl<E: Engine> GroupMember<E> {
    /// Tries to index a database until `index_deadline`, and then deletes it in any case.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `NOT_LEADER`, `UNKNOWN_OUTCOME`.
    pub(crate) async fn index_and_delete(
        &self,
        name: &str,
        index_deadline: Instant,
    ) -> Result<(Incarnation, v1::DeletedDatabase), Error> {
        let slot = self.find(name, None).await?;
        let failure = self.index_finally(&slot, index_deadline).await.err();
        // The log must get the root, and the store its record, even if the caller stops waiting.
        let group = self.clone();
        let deletion = tokio::spawn(async move { group.delete(&slot, failure).await });
        deletion.await.unwrap_or_else(|_| Err(unknown_outcome()))
    }

    /// `failure` is the reason why the index is not complete.
    async fn delete(
        &self,
        slot: &DatabaseSlot<E>,
        failure: Option<String>,
    ) -> Result<(Incarnation, v1::DeletedDatabase), Error> {
        // The deletion removes the mark.
        let loss = slot.damage().filter(|damage| damage.is_loss()).map(|damage| damage.error);
        let CommandResult::Dropped(incarnation) = self.command(&self.deletion_of(slot.incarnation)).await?
        else {
            return Err(not_found(&slot.name));
        };
        self.remember_deletion(incarnation, &slot.name);
        let remains = self.remains(slot, failure, loss);
        if self.store().shared().is_some() {
            self.parts().collector.deleted().insert(incarnation, slot.root());
            if slot.root().is_some() {
                ownership::record_deletion(self, incarnation).await;
            }
        }
        Ok((incarnation, remains))
    }

    /// Returns the reason if the index is not complete.
    async fn index_finally(&self, slot: &DatabaseSlot<E>, deadline: Instant) -> Result<(), String> {
        if slot.root().map_or(0, |root| root.covers_t) == slot.t() {
            return Ok(());
        }
        if !self.parts().engine.indexes() {
            return Err("the server runs in memory".to_owned());
        }
        match timeout_at(deadline, Box::pin(self.checkpoint(&slot.name))).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(format!("the final index failed: {}", error.message())),
            Err(_) => Err("the final index did not finish in time".to_owned()),
        }
    }

    /// Describes and logs what can be recovered of a deleted database. Its slot no longer changes, so it also has the
    /// transactions that were committed after the final index.
    fn remains(
        &self,
        slot: &DatabaseSlot<E>,
        failure: Option<String>,
        loss: Option<Error>,
    ) -> v1::DeletedDatabase {
        let (t, root) = (slot.t(), slot.root());
        let reason =
            failure.unwrap_or_else(|| "the database was written to after its final index".to_owned());
        let (root, loss_reason) = match (root, loss) {
            (_, Some(loss)) => (None, loss.message().to_owned()),
            _ if root.map_or(0, |root| root.covers_t) == t => (root, String::new()),
            (Some(_), _) if self.parts().replica.may_have_excised(slot) => {
                (None, format!("the last index may contain excised data, and {reason}"))
            }
            _ => (root, reason),
        };
        let (root_t, hash) =
            (root.map_or(0, |root| root.covers_t), root.map(|root| Hash(root.hash).to_hex()));
        // The client may never get the response.
        tracing::info!(database = slot.name, t, recoverable_t = root_t, root = hash, "database deleted");
        v1::DeletedDatabase {
            t,
            root_hash: root.map_or_else(Bytes::new, |root| Bytes::copy_from_slice(&root.hash)),
            root_t,
            retain_seconds: self.parts().collector.retention.as_secs(),
            loss_reason,
        }
    }
}
