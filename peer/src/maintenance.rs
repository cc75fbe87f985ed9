//! The background worker that merges novelty and builds columns and folds, so that readers do not have to.
//!
//! One worker serves all databases of a peer, one at a time and in the order in which they asked. A database is queued
//! at most once, and only when the engine signals that it has work, so an idle database costs nothing. The work never
//! affects results. The worker ends with the peer's tasks, after which readers do the work themselves.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::mpsc;

use crate::database::Database;

/// The sending side of the worker's queue.
#[derive(Clone)]
pub(crate) struct MaintenanceQueue(mpsc::UnboundedSender<Arc<Registration>>);

/// The place of one database in the worker's queue.
struct Registration {
    database: Weak<Database>,
    queue: MaintenanceQueue,
    /// bounds the queue by the number of databases
    is_queued: AtomicBool,
}

/// A queue, and the worker that serves it. The worker ends only if the engine panics or every queue handle is dropped.
pub(crate) fn worker() -> (MaintenanceQueue, impl Future<Output = ()> + Send + 'static) {
    let (sender, mut receiver) = mpsc::unbounded_channel::<Arc<Registration>>();
    let work = async move {
        while let Some(registration) = receiver.recv().await {
            if tokio::task::spawn_blocking(move || registration.maintain()).await.is_err() {
                return;
            }
        }
    };
    (MaintenanceQueue(sender), work)
}

impl MaintenanceQueue {
    /// Makes the worker the maintainer of `database`.
    pub(crate) fn register(&self, database: &Arc<Database>) {
        let (queue, is_queued) = (self.clone(), AtomicBool::new(false));
        let registration = Arc::new(Registration { database: Arc::downgrade(database), queue, is_queued });
        database.maintain_with(Arc::new(move || registration.wake()));
    }
}

impl Registration {
    /// Queues the database unless it is queued already. Returns false if the worker has ended. Never blocks.
    fn wake(self: &Arc<Self>) -> bool {
        match self.is_queued.swap(true, Ordering::SeqCst) {
            true => !self.queue.0.is_closed(),
            false => self.queue.0.send(self.clone()).is_ok(),
        }
    }

    fn maintain(&self) {
        // Cleared first, so that a request made during the work queues the database again.
        self.is_queued.store(false, Ordering::SeqCst);
        if let Some(database) = self.database.upgrade() {
            database.db().maintain();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use annals_db::{Context, Db, Incarnation, Index, Keyword, Limits, Lineage, Options, transact};

    use super::*;

    fn apply(db: &Db, text: &str) -> Db {
        let limits = Limits::default();
        let context = Context { now: 1, limits, ..Context::default() };
        db.apply(&transact(db, &annals_edn::read_one(text).unwrap(), &context).unwrap()).unwrap()
    }

    #[tokio::test]
    async fn the_worker_builds_the_columns_that_a_reader_requests() {
        let db = Db::empty(Incarnation(1), Options::default());
        let db =
            apply(&db, "[{:db/ident :n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]");
        let db = apply(&db, &format!("[{}]", (0..2000).map(|i| format!("{{:n {i}}}")).collect::<String>()));
        let a = db.schema().attribute_of(&Keyword::new("n")).unwrap().id;
        let database = Arc::new(Database::new("shop".to_owned(), db.clone(), Lineage::default()));
        let (queue, work) = worker();
        queue.register(&database);

        let rows = || db.dense(Index::Aevt, a, |facts| facts.entities().len());
        (0..1000).for_each(|_| db.warm(Index::Aevt, a));
        assert_eq!(rows(), None, "the reader builds nothing");
        tokio::spawn(work);
        let built = async {
            while rows().is_none() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), built).await.unwrap();
        assert_eq!(rows(), Some(2000));
    }
}
