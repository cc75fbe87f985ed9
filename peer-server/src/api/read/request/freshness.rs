//! Finds the state of a database that is as recent as the read level requires.

use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_edn::{Code, Kind};
use annals_peer::Database;
use annals_peer::db::{Db, T};
use annals_wire::v1;
use annals_wire::v1::read_level::Level;

use super::{BASIS_TIMEOUT, Resolver, is_another, level_of};
use crate::Result;

/// How often reads at a fixed t check a store for a new index, and how long they wait for that.
const PINNED_STALENESS: Duration = Duration::from_secs(1);
const PINNED_REFRESH_TIMEOUT: Duration = Duration::from_secs(3);

impl Resolver<'_> {
    pub(super) fn wait(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now()).min(BASIS_TIMEOUT)
    }

    /// Looks up the database by name, with the freshness that the read level requires.
    pub(super) async fn named(&self, wanted: &v1::DatabaseValue) -> Result<Arc<Database>> {
        let (peer, name) = (&self.api.peer, wanted.name.as_str());
        if !self.is_pinned(wanted) {
            self.api.forward.check_not_replaceable()?;
        }
        match level_of(wanted) {
            _ if self.fixed.is_some() => self.known(wanted).await,
            None | Some(Level::Linearizable(_)) => self.latest(name).await,
            Some(Level::MaxStalenessMs(ms)) => {
                Box::pin(peer.recent(name, Duration::from_millis((*ms).into()), self.wait())).await
            }
            _ => self.known(wanted).await,
        }
    }

    /// Looks up the database in the local catalog. A lagging peer may not have it yet, or may still have an earlier
    /// database of that name, or the database may not be loaded. On a miss, the peer therefore catches up first.
    async fn known(&self, wanted: &v1::DatabaseValue) -> Result<Arc<Database>> {
        let peer = &self.api.peer;
        // A read at a fixed t needs no later transactions from a store, but must learn of new indexes and excisions.
        let is_pinned = self.is_pinned(wanted);
        let timeout = self.deadline.saturating_duration_since(Instant::now());
        if is_pinned && peer.stores_of(&wanted.name).is_some() {
            // If the store is unavailable, the cache may still suffice.
            match Box::pin(peer.recent(&wanted.name, PINNED_STALENESS, timeout.min(PINNED_REFRESH_TIMEOUT)))
                .await
            {
                Err(error) if error.kind() != Kind::Unavailable => return Err(error),
                _ => {}
            }
        } else {
            peer.refresh(&wanted.name, timeout).await?;
        }
        let here = peer.database(&wanted.name);
        let is_meant = |database: &Arc<Database>| {
            !is_another(&wanted.incarnation, database) && !is_another(&wanted.seen_incarnation, database)
        };
        if here.as_ref().is_ok_and(is_meant) {
            return here;
        }
        match (Box::pin(peer.synced(&wanted.name, self.wait())).await, here) {
            // A load needs a transactor, but no leader.
            (Err(error), Err(unknown)) if !matches!(error.code(), Code::DbNotFound | Code::DataLoss) => {
                peer.database(&wanted.name).ok().filter(is_meant).ok_or(unknown)
            }
            (there, _) => there,
        }
    }

    pub(super) async fn fresh(&self, database: &Database, wanted: &v1::DatabaseValue) -> Result<Db> {
        match level_of(wanted) {
            // The t refers to a deleted database, and this one is up to date.
            Some(Level::AtLeastT(_)) if is_another(&wanted.seen_incarnation, database) => Ok(database.db()),
            Some(Level::AtLeastT(t)) => self.reached(database, *t).await,
            Some(Level::ExactlyT(t)) => self.reached(database, *t).await?.at(T(*t)),
            None | Some(Level::Linearizable(_) | Level::MaxStalenessMs(_)) => Ok(database.db()),
        }
    }

    /// The database once it includes `t`.
    pub(super) async fn reached(&self, database: &Database, t: u64) -> Result<Db> {
        if database.basis() >= t {
            return Ok(database.db());
        } else if self.api.forward.is_last_resort() {
            // Its client tries each server once, instead of reconnecting until its timeout.
            return Box::pin(database.reached(t, Duration::ZERO)).await;
        }
        Box::pin(self.api.forward.await_basis(database.reached(t, self.wait()))).await
    }

    /// Whether the read is at a fixed t.
    fn is_pinned(&self, wanted: &v1::DatabaseValue) -> bool {
        self.fixed.is_some() || matches!(level_of(wanted), Some(Level::ExactlyT(_)))
    }
}
