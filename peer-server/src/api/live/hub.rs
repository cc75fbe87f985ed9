//! The registry of each database that has live streams, and the task that advances it.
//!
//! The task ends with the last stream. It ends all streams if the database is deleted or the server is cut off from the
//! transactors, because their results would silently stop following the database.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_live::{Changes, Registry};
use annals_peer::Database;
use annals_peer::databases::incarnation_of;
use annals_peer::db::{Db, Incarnation, T};
use annals_transport::CancellationToken;
use tokio::sync::watch;

use super::definition::Definition;
use crate::Result;
use crate::api::read::request::BASIS_TIMEOUT;
use crate::api::{Api, recreated};

/// How often an idle hub checks that its database still exists, and releases the value of an older index root.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// More new datoms than this are matched on a worker thread.
const INLINE_DATOMS: u64 = 2048;

/// A database and its backup can be served under two names, and have the same incarnation.
type HubKey = (String, Incarnation);

/// The hubs of a server.
pub(super) struct Hubs {
    by_database: Mutex<HashMap<HubKey, Weak<Hub>>>,
    used_bytes: Arc<AtomicUsize>,
}

/// The subscriptions to one database.
pub(super) struct Hub {
    pub(super) database: Arc<Database>,
    registry: Mutex<Registry<Definition>>,
    /// The basis of the registry.
    matched: watch::Sender<u64>,
    /// The t of the latest excision.
    excised_t: AtomicU64,
    failure: Mutex<Option<Error>>,
    has_failed: CancellationToken,
    used_bytes: Arc<AtomicUsize>,
}

impl Hubs {
    pub(super) fn new(used_bytes: Arc<AtomicUsize>) -> Hubs {
        Hubs { by_database: Mutex::default(), used_bytes }
    }

    /// The hub of `database`, which is started if necessary.
    pub(super) fn of(&self, api: &Arc<Api>, database: Arc<Database>) -> Arc<Hub> {
        let mut hubs = self.by_database.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (database.name.clone(), database.incarnation);
        let known = hubs.get(&key).and_then(Weak::upgrade);
        if let Some(hub) = known.filter(|hub| !hub.has_failed.is_cancelled()) {
            return hub;
        }
        let db = database.db();
        let hub = Arc::new(Hub {
            database,
            matched: watch::Sender::new(db.basis().0),
            registry: Mutex::new(Registry::new(db)),
            excised_t: 0.into(),
            failure: Mutex::default(),
            has_failed: CancellationToken::new(),
            used_bytes: self.used_bytes.clone(),
        });
        hubs.insert(key.clone(), Arc::downgrade(&hub));
        tokio::spawn(supervise(api.clone(), key, Arc::downgrade(&hub), hub.has_failed.clone()));
        hub
    }

    /// Removes a hub whose task has ended, unless another one has replaced it.
    fn remove(&self, key: &HubKey, hub: &Weak<Hub>) {
        let mut hubs = self.by_database.lock().unwrap_or_else(PoisonError::into_inner);
        if hubs.get(key).is_some_and(|known| known.ptr_eq(hub)) {
            hubs.remove(key);
        }
    }

    pub(super) fn views(&self) -> usize {
        let hubs = self.by_database.lock().unwrap_or_else(PoisonError::into_inner);
        hubs.values().filter_map(Weak::upgrade).map(|hub| hub.with(|registry| registry.views())).sum()
    }
}

impl Hub {
    /// Runs `change` under the lock of the registry.
    pub(super) fn with<R>(&self, change: impl FnOnce(&mut Registry<Definition>) -> R) -> R {
        let mut registry = self.registry.lock().unwrap_or_else(|poisoned| {
            self.has_failed.cancel();
            poisoned.into_inner()
        });
        let (before, result) = (registry.bytes(), change(&mut registry));
        if registry.bytes() != before {
            self.used_bytes.fetch_add(registry.bytes().wrapping_sub(before), Relaxed);
        }
        result
    }

    /// Waits until the registry has reached `t`.
    ///
    /// # Errors
    /// `BASIS_NOT_REACHED`.
    pub(super) async fn reach(&self, t: u64) -> Result<()> {
        if *self.matched.borrow() < t {
            self.database.reached(t, BASIS_TIMEOUT).await?;
            let _ = self.matched.subscribe().wait_for(|matched| *matched >= t).await;
        }
        Ok(())
    }

    /// Waits until the streams of this hub must end.
    pub(super) async fn failed(&self) -> Error {
        self.has_failed.cancelled().await;
        let failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner).clone();
        failure
            .unwrap_or_else(|| Error::new(Code::NotReady, "the subscriptions to this database have failed"))
    }

    pub(super) fn excised_t(&self) -> u64 {
        self.excised_t.load(Relaxed)
    }

    /// Can block. If the store fails, the next change of the schema or the next hub notices the excision.
    fn note_excisions(&self, db: &Db) {
        self.excised_t.fetch_max(db.last_excision().map_or(0, |t| t.0), Relaxed);
    }

    fn advance(&self, since: T, db: Db) {
        let (basis, changes) = (db.basis().0, Changes::read(since, db.clone()));
        if changes.is_everything() {
            self.note_excisions(&db);
        }
        self.with(|registry| registry.advance(changes));
        self.matched.send_replace(basis);
    }
}

async fn supervise(api: Arc<Api>, key: HubKey, hub: Weak<Hub>, has_failed: CancellationToken) {
    // Also if this task panics.
    let _guard = has_failed.drop_guard();
    if let (Err(error), Some(hub)) = (api.forward.unless_cut_off(follow(&api, &hub)).await, hub.upgrade()) {
        *hub.failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
    }
    api.live.hubs.remove(&key, &hub);
}

/// Advances the hub for as long as it has streams.
async fn follow(api: &Api, weak: &Weak<Hub>) -> Result<()> {
    let Some((database, mut matched)) =
        weak.upgrade().map(|hub| (hub.database.clone(), hub.with(|it| it.db().clone())))
    else {
        return Ok(());
    };
    let (hub, db) = (weak.upgrade(), matched.clone());
    let _ = tokio::task::spawn_blocking(move || hub.inspect(|hub| hub.note_excisions(&db)).is_some()).await;
    loop {
        let since = matched.basis();
        let db = match database.reached(since.0 + 1, CHECK_INTERVAL).await {
            Ok(db) => db,
            Err(_) => still_served(api, &database).await?,
        };
        let Some(hub) = weak.upgrade() else { return Ok(()) };
        // The log is in memory only after the index root.
        let is_quick = db.base().is_none_or(|base| base.t() <= since)
            && db.novelty_datoms().saturating_sub(matched.novelty_datoms()) <= INLINE_DATOMS;
        let before = std::mem::replace(&mut matched, db.clone());
        if is_quick {
            hub.advance(since, db);
            continue;
        }
        let advance = move || continues(&before, &db).then(|| hub.advance(since, db));
        match tokio::task::spawn_blocking(advance).await {
            Ok(Some(())) => {}
            Ok(None) => return Err(reloaded(&database.name)),
            Err(_) => return Ok(()),
        }
    }
}

/// The newest value of `database`, if that is still the one that the peer updates.
async fn still_served(api: &Api, database: &Arc<Database>) -> Result<Db> {
    api.peer.refresh(&database.name, BASIS_TIMEOUT).await?;
    let name = &database.name;
    // A new database of that name may not be loaded.
    if incarnation_of(&api.peer.describe(name)?.incarnation) != Some(database.incarnation) {
        return Err(recreated(name));
    }
    match Arc::ptr_eq(&api.peer.database(name)?, database) {
        true => Ok(database.db()),
        false => Err(reloaded(name)),
    }
}

/// False if `db` has another history than `before`, as when a peer has jumped to a root after a rollback. Can block.
fn continues(before: &Db, db: &Db) -> bool {
    let row = db.transaction(before.basis()).ok().flatten();
    row.is_none_or(|row| (row.instant, row.next_counter) == (before.last_instant(), before.next_counter()))
}

pub(super) fn reloaded(name: &str) -> Error {
    Error::new(Code::NotReady, format!("this peer server has reloaded database '{name}'"))
}
