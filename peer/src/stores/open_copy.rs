//! One database of a backup, a published copy or the store of a cluster, which another process may extend.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use annals_db::{Db, Incarnation, Lineage};
use annals_store::Store;
use tokio::sync::Mutex;

use super::{Freshness, blocking};
use crate::Result;
use crate::database::{Database, Poll};
use crate::databases::Databases;

/// How stale a read may be unless it asks for more, and the interval between refreshes while a reader waits.
const STALENESS: Duration = Duration::from_secs(1);

/// The handle of one database in a store that is not standalone.
pub(super) struct OpenCopy {
    /// The index of its store.
    pub(super) source: usize,
    name: String,
    incarnation: Incarnation,
    store: Store,
    catalog: Arc<Databases>,
    /// When the last successful refresh began and ended. It is locked during a refresh.
    refreshed: Mutex<(Instant, Instant)>,
}

impl OpenCopy {
    /// Publishes a value, whose loading began at `started`, in `catalog`.
    pub(super) fn new(
        name: &str,
        (source, store): (usize, Store),
        (db, lineage): (Db, Lineage),
        started: Instant,
        catalog: &Arc<Databases>,
    ) -> Arc<OpenCopy> {
        let this = Arc::new(OpenCopy {
            source,
            name: name.to_owned(),
            incarnation: db.incarnation(),
            store,
            catalog: catalog.clone(),
            refreshed: Mutex::new((started, Instant::now())),
        });
        let polled = Arc::downgrade(&this);
        let poll: Poll = Arc::new(move || Box::pin(OpenCopy::poll(polled.clone())));
        catalog.add(Database::new(name.to_owned(), db, lineage).polled_by(poll));
        this
    }

    /// Makes the published value as fresh as a request that began at `asked` requires.
    pub(super) async fn refresh(self: &Arc<Self>, freshness: Freshness, asked: Instant) -> Result<()> {
        let mut refreshed = self.refreshed.lock().await;
        let is_fresh = match freshness {
            Freshness::Current => refreshed.0 > asked,
            Freshness::Within(limit) => asked.saturating_duration_since(refreshed.0) < limit,
            Freshness::Default => refreshed.1.elapsed() < STALENESS,
        };
        if !is_fresh {
            let (this, started, database) = (self.clone(), Instant::now(), self.catalog.get(&self.name)?);
            let held = database.db();
            if let Some((db, lineage)) = blocking(move || this.newer_than(&held)).await? {
                database.advance(db, lineage);
            }
            *refreshed = (started, Instant::now());
        }
        Ok(())
    }

    /// The newest value, if it has more transactions than `held` or another index. Blocks.
    fn newer_than(&self, held: &Db) -> Result<Option<(Db, Lineage)>> {
        let root = held.base().map(|base| base.hash);
        let end = self.store.end(self.incarnation)?;
        if end.is_none_or(|end| end.position.t <= held.basis() && Some(end.root.root) == root) {
            return Ok(None);
        }
        Ok(self.store.open_newest(self.incarnation)?.filter(|(db, _)| db.basis() >= held.basis()))
    }

    /// Refreshes periodically until it is dropped.
    async fn poll(this: Weak<OpenCopy>) {
        while let Some(copy) = this.upgrade() {
            if let Err(error) = copy.refresh(Freshness::Default, Instant::now()).await {
                tracing::debug!(%error, "could not poll the store");
            }
            tokio::time::sleep(STALENESS).await;
        }
        std::future::pending().await
    }
}
