//! Whether this member still leads. One that was deposed and has not heard of it judges on an old value, so a refusal waits
//! until a majority has confirmed leadership behind it. Those that come together share one round.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;

use super::Shared;
use super::actor::Actor;
use super::gate::Phase;
use crate::engine::Engine;
use crate::raft::RaftHandle;

/// Between attempts while no majority answers.
const RETRY: Duration = Duration::from_millis(20);

/// What waits for the next round.
struct ConfirmationRequests<E: Engine> {
    tickets: u64,
    by: Vec<Arc<Actor<E>>>,
}

/// The confirmations, counted.
pub(super) struct Leadership<E: Engine> {
    requests: Mutex<ConfirmationRequests<E>>,
    confirmed: AtomicU64,
    news: Notify,
}

impl<E: Engine> Default for Leadership<E> {
    fn default() -> Self {
        let requests = Mutex::new(ConfirmationRequests { tickets: 0, by: Vec::new() });
        Self { requests, confirmed: AtomicU64::new(0), news: Notify::new() }
    }
}

impl<E: Engine> Leadership<E> {
    /// Asks for leadership to be confirmed from now on; `actor` gets a turn when it is.
    pub(super) fn ask(&self, actor: &Arc<Actor<E>>) -> u64 {
        let mut requests = self.lock();
        if !requests.by.iter().any(|other| Arc::ptr_eq(other, actor)) {
            requests.by.push(Arc::clone(actor));
        }
        requests.tickets += 1;
        self.news.notify_one();
        requests.tickets
    }

    /// Whether it has been confirmed since.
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

/// One round for all that ask at its beginning.
async fn confirm<E: Engine>(shared: &Shared<E>, raft: &RaftHandle) {
    let (tickets, actors) = {
        let mut requests = shared.leadership.lock();
        (requests.tickets, std::mem::take(&mut requests.by))
    };
    while let Err(error) = raft.read_index_as_leader().await {
        // Who follows turns its requests away, whatever became of them here.
        if !matches!(shared.gate.phase(), Phase::Serving(_)) || shared.workers.is_stopped() {
            return;
        }
        tracing::debug!(%error, "delaying rejections until a majority confirms leadership");
        tokio::time::sleep(RETRY).await;
    }
    shared.leadership.confirmed.store(tickets, Ordering::Release);
    actors.iter().for_each(|actor| shared.workers.schedule(actor));
}
