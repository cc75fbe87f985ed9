//! Finds the state of a database that is as recent as the read level requires.

use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_edn::{Code, Kind};
use annals_peer::Database;
use annals_peer::db::{Db, Mark, T};
use annals_wire::v1;
use annals_wire::v1::read_level::Level;
use tokio::time::sleep;

use super::{BASIS_TIMEOUT, Resolver, is_another, level_of};
use crate::Result;
use crate::api::position::{diverged, is_copy, visible};
use crate::api::recreated;

/// How often reads at a fixed t check a store for a new index, and how long they wait for that.
const PINNED_STALENESS: Duration = Duration::from_secs(1);
const PINNED_REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a read waits for a t that its client has seen, before it also asks whether that t still exists.
const USUAL_LAG: Duration = Duration::from_millis(50);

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

    /// The value that satisfies the read level. It replaces `database` if this server has had another history.
    pub(super) async fn fresh(&self, database: &mut Arc<Database>, wanted: &v1::DatabaseValue) -> Result<Db> {
        match level_of(wanted) {
            // The t refers to a deleted database, and this one is up to date.
            Some(Level::AtLeastT(_)) if is_another(&wanted.seen_incarnation, database) => Ok(database.db()),
            Some(Level::AtLeastT(t)) if !wanted.seen_incarnation.is_empty() => {
                self.including(database, *t, wanted).await
            }
            Some(Level::ExactlyT(t)) if wanted.seen_mark != 0 => self.exactly(database, *t, wanted).await,
            Some(Level::AtLeastT(t)) => self.reached(database, *t).await,
            Some(Level::ExactlyT(t)) => self.reached(database, *t).await?.at(T(*t)),
            None | Some(Level::Linearizable(_) | Level::MaxStalenessMs(_)) => Ok(database.db()),
        }
    }

    /// A value with the transaction `t` that the client has seen or, if that is lost, with all that are acknowledged.
    async fn including(
        &self,
        database: &mut Arc<Database>,
        t: u64,
        wanted: &v1::DatabaseValue,
    ) -> Result<Db> {
        let (db, mark) = (database.db(), self.seen_mark(wanted));
        if db.may_have(T(t), mark) {
            return Ok(db);
        }
        *database = Box::pin(self.caught_up(database, t, mark)).await?;
        match is_another(&wanted.incarnation, database) {
            true => Err(recreated(&wanted.name)),
            false => Ok(database.db()),
        }
    }

    /// The value after the transaction `t` that the client has seen.
    async fn exactly(&self, database: &mut Arc<Database>, t: u64, wanted: &v1::DatabaseValue) -> Result<Db> {
        let db = self.including(database, t, wanted).await?;
        let exact = (t <= db.basis().0).then(|| db.at(T(t))).transpose()?;
        exact.filter(|exact| exact.mark().matches(self.seen_mark(wanted))).ok_or_else(|| {
            diverged(&wanted.name, t).hint("get the current value of the database, and read that")
        })
    }

    fn seen_mark(&self, wanted: &v1::DatabaseValue) -> Mark {
        visible(&self.caller, &wanted.name, Mark(wanted.seen_mark))
    }

    /// The database once it has the transaction `t` with `mark`, or else every acknowledged one. Only the latter needs
    /// a majority.
    async fn caught_up(&self, database: &Arc<Database>, t: u64, mark: Mark) -> Result<Arc<Database>> {
        let name = &database.name;
        let confirmed = async {
            sleep(USUAL_LAG).await;
            self.api.peer.synced(name, self.wait()).await
        };
        let db = tokio::select! {
            biased;
            db = self.reached(database, t) => db?,
            Ok(current) = confirmed, if !is_copy(self.api, name) => return Ok(current),
        };
        match db.may_have(T(t), mark) {
            true => Ok(database.clone()),
            false => self.api.peer.synced(name, self.wait()).await,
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
