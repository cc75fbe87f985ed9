//! Confirms linearizable reads with one round trip to a majority of the transactors
//! (docs/design/reading.md#confirming-reads).
//!
//! The reads that are waiting form a *batch*, whatever their databases. A read joins only a batch that has not been sent
//! yet, so the result covers every commit that preceded the read. One task sends the batches over the streams of `quorum`
//! and `link`, until the peer stops. If it finds no quorum, the reads ask a single transactor instead.

mod link;
mod quorum;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_transactions::catalog::MAX_NAME;
use annals_wire::v1;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};

pub(crate) use quorum::Members;

/// The time after which a batch is given up.
const ROUND_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a batch waits for the previous one. Over a slow link, several are therefore in flight.
const MAX_BATCH_DELAY: Duration = Duration::from_millis(2);
/// The maximum number of batches in flight.
const MAX_ROUNDS: usize = 32;
/// The interval between batches while they find no quorum.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The reads of one peer that wait for a confirmation.
#[derive(Default)]
pub(crate) struct Confirmations {
    queue: Mutex<Queue>,
    has_batch: Notify,
}

#[derive(Default)]
struct Queue {
    unsent: Option<Batch>,
    /// The latest batch has found no quorum. Reads then do not wait, but still cause further attempts.
    is_failing: bool,
}

#[derive(Default)]
struct Batch {
    /// The index of each database in the request.
    databases: HashMap<String, usize>,
    /// Dropped without a value if the batch fails.
    positions: watch::Sender<Vec<v1::FeedPosition>>,
}

impl Confirmations {
    /// The position of `database` after every commit that preceded the call, which is empty if the database does not
    /// exist. Returns `None` if no quorum responds, or if `limit` expires.
    pub(crate) async fn request(&self, database: &str, limit: Duration) -> Option<v1::FeedPosition> {
        let (index, mut positions) = self.join(database)?;
        timeout(limit.min(2 * ROUND_TIMEOUT), positions.changed()).await.ok()?.ok()?;
        positions.borrow().get(index).cloned()
    }

    /// Sends the batches with `confirm`, which returns the positions of their databases. Runs until dropped.
    pub(crate) async fn run<F>(self: Arc<Self>, confirm: impl Fn(v1::ConfirmRequest) -> F)
    where
        F: Future<Output = Option<Vec<v1::FeedPosition>>>,
    {
        let (mut rounds, mut sent) = (FuturesUnordered::new(), Instant::now());
        loop {
            let delay = match self.queue().is_failing {
                true => Some(RETRY_INTERVAL),
                false => (!rounds.is_empty()).then_some(MAX_BATCH_DELAY),
            };
            tokio::select! {
                biased;
                Some(is_confirmed) = rounds.next() => self.record(is_confirmed),
                batch = self.next_batch(delay.map(|delay| sent + delay)), if rounds.len() < MAX_ROUNDS => {
                    sent = Instant::now();
                    rounds.push(batch.resolve(&confirm));
                }
            }
        }
    }

    fn join(&self, database: &str) -> Option<(usize, watch::Receiver<Vec<v1::FeedPosition>>)> {
        // An oversized request would fail the other reads of its batch.
        if database.len() > MAX_NAME {
            return None;
        }
        let mut queue = self.queue();
        let batch = queue.unsent.get_or_insert_with(|| {
            self.has_batch.notify_one();
            Batch::default()
        });
        let joined = (batch.index_of(database), batch.positions.subscribe());
        (!queue.is_failing).then_some(joined)
    }

    /// Takes the next batch, but not before `earliest`. Cancel-safe.
    async fn next_batch(&self, earliest: Option<Instant>) -> Batch {
        while self.queue().unsent.is_none() {
            self.has_batch.notified().await;
        }
        match earliest {
            Some(earliest) => sleep_until(earliest).await,
            // Requests that have already arrived can still join.
            None => tokio::task::yield_now().await,
        }
        self.queue().unsent.take().expect("only this task removes a batch")
    }

    fn record(&self, is_confirmed: bool) {
        let mut queue = self.queue();
        queue.is_failing = !is_confirmed;
        if queue.is_failing {
            // Its reads must not wait for the next attempt.
            queue.unsent = None;
        }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Batch {
    fn index_of(&mut self, database: &str) -> usize {
        self.databases.get(database).copied().unwrap_or_else(|| {
            let index = self.databases.len();
            self.databases.insert(database.to_owned(), index);
            index
        })
    }

    /// Passes the result of `confirm` to the reads, and returns whether there was one.
    async fn resolve<F>(self, confirm: impl FnOnce(v1::ConfirmRequest) -> F) -> bool
    where
        F: Future<Output = Option<Vec<v1::FeedPosition>>>,
    {
        let mut databases = vec![String::new(); self.databases.len()];
        self.databases.into_iter().for_each(|(name, index)| databases[index] = name);
        let confirmed = timeout(ROUND_TIMEOUT, confirm(v1::ConfirmRequest { databases })).await;
        confirmed.ok().flatten().map(|positions| self.positions.send_replace(positions)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;
    use std::sync::atomic::Ordering::SeqCst;

    use tokio::time::sleep;

    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(40);

    /// Confirmations whose positions have the number of their batch as t, and their name as incarnation. The first
    /// `failures` batches find no quorum.
    fn numbered(failures: u64) -> Arc<Confirmations> {
        let (confirmations, count) = (Arc::<Confirmations>::default(), AtomicU64::new(1));
        tokio::spawn(confirmations.clone().run(move |request| {
            let t = count.fetch_add(1, SeqCst);
            let position =
                move |name: String| v1::FeedPosition { incarnation: name.into(), t, ..Default::default() };
            async move {
                sleep(ROUND_TRIP).await;
                (t > failures).then(|| request.databases.into_iter().map(position).collect())
            }
        }));
        confirmations
    }

    async fn batch_of(confirmations: &Confirmations, database: &str) -> Option<u64> {
        let position = confirmations.request(database, Duration::MAX).await?;
        assert_eq!(position.incarnation, database);
        Some(position.t)
    }

    #[tokio::test(start_paused = true)]
    async fn reads_of_all_databases_share_a_batch_until_it_is_sent() {
        let (confirmations, started) = (numbered(0), Instant::now());
        let read = |database| batch_of(&confirmations, database);
        let later = async {
            sleep(ROUND_TRIP / 4).await;
            read("a").await
        };
        assert_eq!(
            tokio::join!(read("a"), read("b"), read("a"), later),
            (Some(1), Some(1), Some(1), Some(2))
        );
        assert_eq!(started.elapsed(), ROUND_TRIP / 4 + ROUND_TRIP, "a read waits for one round trip");
        assert_eq!(batch_of(&confirmations, &"a".repeat(MAX_NAME + 1)).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_failure_reads_do_not_wait_until_a_batch_has_succeeded() {
        let (confirmations, started) = (numbered(1), Instant::now());
        assert_eq!((batch_of(&confirmations, "a").await, batch_of(&confirmations, "a").await), (None, None));
        assert_eq!(started.elapsed(), ROUND_TRIP);
        sleep(RETRY_INTERVAL + ROUND_TRIP).await;
        assert_eq!(batch_of(&confirmations, "a").await, Some(3));
    }
}
