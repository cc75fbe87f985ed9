//! Confirms that this member is still the leader.
//!
//! A deposed leader that does not know it yet evaluates against a stale value. A rejection is therefore deferred until
//! a majority has confirmed leadership after the evaluation. Concurrent rejections share one round.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use annals_db::Incarnation;
use tokio::sync::Notify;

use super::Shared;
use super::actor::Actor;
use super::gate::Phase;
use crate::engine::Engine;
use crate::raft::RaftHandle;

/// The delay between attempts while no majority responds.
const RETRY: Duration = Duration::from_millis(20);

/// The requests for the next round.
struct ConfirmationRequests<E: Engine> {
    tickets: u64,
    by: BTreeMap<Incarnation, Arc<Actor<E>>>,
}

/// Numbers the confirmation requests, and tracks the last one confirmed.
pub(super) struct Leadership<E: Engine> {
    requests: Mutex<ConfirmationRequests<E>>,
    confirmed: AtomicU64,
    news: Notify,
}

impl<E: Engine> Default for Leadership<E> {
    fn default() -> Self {
        let requests = Mutex::new(ConfirmationRequests { tickets: 0, by: BTreeMap::new() });
        Self { requests, confirmed: AtomicU64::new(0), news: Notify::new() }
    }
}

impl<E: Engine> Leadership<E> {
    /// Requests a confirmation and returns its ticket. `actor` is scheduled when it succeeds.
    pub(super) fn ask(&self, actor: &Arc<Actor<E>>) -> u64 {
        let mut requests = self.lock();
        requests.by.insert(actor.slot.incarnation, Arc::clone(actor));
        requests.tickets += 1;
        self.news.notify_one();
        requests.tickets
    }

    /// Whether leadership has been confirmed since `ticket` was issued.
    pub(super) fn is_confirmed(&self, ticket: u64) -> bool {
        ticket <= self.confirmed.load(Ordering::Acquire)
    }

    fn lock(&self) -> MutexGuard<'_, ConfirmationRequests<E>> {
        self.requests.lock().expect("the confirmation lock is not poisoned")
    }
}

pub(super) fn spawn<E: Engine>(shared: Arc<Shared<E>>, raft: &RaftHandle) {
    let (host, tasks) = (raft.clone(), shared.tasks.clone());
    raft.spawn(tasks.entered("leadership confirmation", async move {
        while !shared.workers.is_stopped() {
            shared.leadership.news.notified().await;
            confirm(&shared, &host).await;
        }
    }));
}

/// Runs one round for all requests made before it starts.
async fn confirm<E: Engine>(shared: &Shared<E>, raft: &RaftHandle) {
    let (tickets, actors) = {
        let mut requests = shared.leadership.lock();
        (requests.tickets, std::mem::take(&mut requests.by))
    };
    while let Err(error) = raft.read_index_as_leader().await {
        // A follower rejects its queued requests regardless of how they were evaluated.
        if !matches!(shared.gate.phase(), Phase::Serving(_)) || shared.workers.is_stopped() {
            return;
        }
        tracing::debug!(%error, "delaying rejections until a majority confirms leadership");
        tokio::time::sleep(RETRY).await;
    }
    shared.leadership.confirmed.store(tickets, Ordering::Release);
    actors.values().for_each(|actor| shared.workers.schedule(actor));
}
