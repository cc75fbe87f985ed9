//! One database of a peer: its newest value, how that advances, and the readers that wait for it.

use annals_wire::db::incarnation_to_wire;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use annals_db::database::Adoption;
use annals_db::segment::Base;
use annals_db::{Db, Incarnation, Lineage, TxBody};
use annals_edn::{Code, Error};
use annals_transactions::catalog::options_to_wire;
use annals_wire::v1;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::Result;

/// One database: its newest value, and the readers that wait for a later one.
pub struct Database {
    /// its name
    pub name: String,
    /// distinguishes databases that have had the same name
    pub incarnation: Incarnation,
    /// locked only to copy the pointer; replacing an `ArcSwap` takes time in proportion to the number of threads
    value: RwLock<Arc<Newest>>,
    basis: watch::Sender<u64>,
    /// the newest t that the cluster is known to have committed
    committed: AtomicU64,
    /// not set if the peer has no maintenance worker
    wake_maintainer: OnceLock<Wake>,
    /// set if no feed advances the value
    poll: Option<Poll>,
    /// the catalog hides the database until it has reached this t
    floor: u64,
    /// the clock of the catalog at the last lookup by a reader
    used_at: AtomicU64,
}

/// Checks a store for new transactions for as long as the returned future is polled.
pub(crate) type Poll = Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// Wakes the maintenance worker; see [`Db::attach_maintainer`].
type Wake = Arc<dyn Fn() -> bool + Send + Sync>;

/// A database value and its lineage hash.
struct Newest {
    db: Db,
    lineage: Lineage,
}

/// The outcome of applying frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FramesTaken {
    /// The value includes all of them.
    All,
    /// They do not follow on from the value: the missing transactions must be requested.
    Gap,
}

impl Database {
    pub(crate) fn new(name: String, db: Db, lineage: Lineage) -> Database {
        let (incarnation, basis) = (db.incarnation(), db.basis().0);
        Database {
            name,
            incarnation,
            value: RwLock::new(Arc::new(Newest { db, lineage })),
            basis: watch::Sender::new(basis),
            committed: AtomicU64::new(basis),
            wake_maintainer: OnceLock::new(),
            poll: None,
            floor: 0,
            used_at: AtomicU64::new(0),
        }
    }

    /// Hides the database from readers until it has reached `floor`.
    pub(crate) fn readable_from(self, floor: u64) -> Database {
        Database { floor, ..self }
    }

    pub(crate) fn is_readable(&self) -> bool {
        self.floor == 0 || self.basis() >= self.floor
    }

    pub(crate) fn used_at(&self) -> u64 {
        self.used_at.load(Ordering::Relaxed)
    }

    pub(crate) fn mark_used(&self, stamp: u64) {
        self.used_at.store(stamp, Ordering::Relaxed);
    }

    /// Makes readers run `poll` while they wait for a later t.
    pub(crate) fn polled_by(self, poll: Poll) -> Database {
        Database { poll: Some(poll), ..self }
    }

    /// From now on, the maintenance worker sorts and builds for the readers of this database.
    pub(crate) fn maintain_with(&self, wake: Wake) {
        self.wake_maintainer.get_or_init(|| wake);
        self.attach_maintainer(&self.db());
    }

    fn attach_maintainer(&self, db: &Db) {
        if let Some(wake) = self.wake_maintainer.get() {
            db.attach_maintainer(wake.clone());
        }
    }

    /// The newest value. Never waits.
    #[must_use]
    pub fn db(&self) -> Db {
        self.newest().db.clone()
    }

    /// The newest t.
    #[must_use]
    pub fn basis(&self) -> u64 {
        *self.basis.borrow()
    }

    /// The number of transactions by which it lags the newest known commit.
    #[must_use]
    pub fn lag(&self) -> u64 {
        self.committed.load(Ordering::Acquire).saturating_sub(self.basis())
    }

    /// Waits until the value has reached `t`.
    ///
    /// # Errors
    /// `BASIS_NOT_REACHED` if `timeout` expires first.
    pub async fn reached(&self, t: u64, timeout: Duration) -> Result<Db> {
        if *self.basis.borrow() >= t {
            return Ok(self.db());
        }
        let mut basis = self.basis.subscribe();
        let polling = async {
            match &self.poll {
                Some(poll) => poll().await,
                None => std::future::pending().await,
            }
        };
        let arrival = async {
            tokio::select! {
                biased;
                arrived = basis.wait_for(|basis| *basis >= t) => arrived.is_ok(),
                () = polling => false,
            }
        };
        match tokio::time::timeout(timeout, arrival).await {
            Ok(true) => Ok(self.db()),
            _ => Err(Error::new(
                Code::BasisNotReached,
                format!(
                    "database {} is at t {} and did not reach t {t} within {timeout:?}",
                    self.name,
                    self.basis()
                ),
            )
            .with("basis", self.basis())),
        }
    }

    /// Waits until the value includes every transaction that the cluster is known to have committed.
    ///
    /// # Errors
    /// As [`Database::reached`].
    pub async fn caught_up(&self, timeout: Duration) -> Result<Db> {
        self.reached(self.committed.load(Ordering::Acquire), timeout).await
    }

    /// The position of this value in the feed.
    #[must_use]
    pub fn position(&self) -> v1::FeedPosition {
        let held = self.newest();
        v1::FeedPosition {
            incarnation: incarnation_to_wire(self.incarnation),
            t: held.db.basis().0,
            lineage: held.lineage.0.to_vec().into(),
        }
    }

    /// Whether its newest value is at `t`, with another lineage. Transactors up to release 0.2.0 report none.
    pub(crate) fn contradicts(&self, t: u64, lineage: &[u8]) -> bool {
        let held = self.newest();
        held.db.basis().0 == t && !lineage.is_empty() && held.lineage.0 != lineage
    }

    /// Its catalog entry at the newest value, without the root.
    #[must_use]
    pub fn describe(&self) -> v1::DatabaseInfo {
        let v1::FeedPosition { incarnation, t, lineage } = self.position();
        let (name, options) = (self.name.clone(), Some(options_to_wire(self.newest().db.options())));
        v1::DatabaseInfo { name, incarnation, options, t, lineage, ..v1::DatabaseInfo::default() }
    }

    /// Applies frames of this database in order, skipping those already applied.
    ///
    /// # Errors
    /// `DATA_LOSS` if a frame is corrupt or has another format version.
    pub(crate) fn take(&self, frames: &[v1::Frame]) -> Result<FramesTaken> {
        let held = self.newest();
        let (mut db, mut lineage) = (held.db.clone(), held.lineage);
        let mut taken = Ok(FramesTaken::All);
        for frame in frames {
            if frame.t <= db.basis().0 {
                continue;
            }
            let next = lineage.next(&frame.tx_body);
            let follows = frame.t == db.basis().0 + 1 && frame.prev_lineage[..] == lineage.0;
            if !follows || frame.lineage[..] != next.0 {
                taken = Ok(FramesTaken::Gap);
                break;
            }
            match TxBody::decode(&frame.tx_body).and_then(|body| db.apply(&Arc::new(body))) {
                Ok(after) => (db, lineage) = (after, next),
                Err(error) => {
                    taken = Err(error);
                    break;
                }
            }
        }
        if db.basis() > held.db.basis() {
            self.replace(db, lineage);
        }
        taken
    }

    /// Moves to a published root. An older value restarts from the root; any other adopts it, which releases the
    /// novelty that the root covers.
    ///
    /// # Errors
    /// If the value cannot be read from the root.
    pub(crate) fn take_root(&self, base: Base, lineage: Lineage, prepared: Option<Adoption>) -> Result<()> {
        let held = self.newest();
        if held.db.basis().0 < base.t().0 {
            let db = Db::open(base).following(held.db.upgrade());
            self.attach_maintainer(&db);
            self.replace(db, lineage);
            held.db.detach_maintainer();
        } else if held.db.base().is_none_or(|held| held.t() < base.t()) {
            let adopted = prepared.map_or_else(|| held.db.adopt(base), |it| held.db.finish_adoption(it));
            self.replace(adopted?, held.lineage);
        }
        Ok(())
    }

    /// Moves to the same or a later value of a timeline that a log owns.
    pub(crate) fn advance(&self, db: Db, lineage: Lineage) {
        let (held, root) = (self.db(), |db: &Db| db.base().map(|base| base.hash));
        if root(&held) != root(&db) {
            self.attach_maintainer(&db);
            self.replace(db, lineage);
            held.detach_maintainer();
        } else if held.basis() < db.basis() {
            self.replace(db, lineage);
        }
    }

    fn newest(&self) -> Arc<Newest> {
        self.value.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn replace(&self, db: Db, lineage: Lineage) {
        let basis = db.basis().0;
        let newest = Arc::new(Newest { db, lineage });
        // The old value is freed after the lock is released.
        let _old =
            std::mem::replace(&mut *self.value.write().unwrap_or_else(PoisonError::into_inner), newest);
        // A waiter checks the value after it has subscribed, so without one there is nobody to notify.
        self.basis.send_if_modified(|known| {
            *known = basis;
            self.basis.receiver_count() > 0
        });
        self.knows_committed(basis);
    }

    /// Records that the cluster has committed `t`.
    pub(crate) fn knows_committed(&self, t: u64) {
        self.committed.fetch_max(t, Ordering::AcqRel);
    }
}
