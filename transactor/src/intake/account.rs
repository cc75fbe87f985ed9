//! What the writer remembers of a database while it has no actor: its load, and its recent cancellations.

use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::time::Instant;

/// The time constant of the moving averages, in seconds.
const AVERAGE_SECONDS: f64 = 60.0;
/// How long the id of a cancelled transaction stays cancelled. A peer server may have been about to resend it.
pub(super) const CANCELLED_FOR: Duration = Duration::from_secs(10);

/// A transaction id and the hash of its data. A live stream reuses the id of a rejected transaction for an empty one.
pub(super) type RequestKey = (u128, u64);

/// The state of one database that outlives its actors.
#[derive(Default)]
pub(super) struct Account {
    /// Whether the last turn that evaluated a request was long.
    pub(super) was_long: AtomicBool,
    history: Mutex<History>,
}

/// The load of one database on this member's writer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WriteLoad {
    pub(crate) transactions_per_second: f64,
    pub(crate) bytes_per_second: f64,
    /// The total since this member started.
    pub(crate) evaluation_time: Duration,
}

#[derive(Default)]
struct History {
    load: WriteLoad,
    /// The time that the averages refer to.
    updated: Option<Instant>,
    /// The key, the canceller and the expiry of each cancelled transaction, oldest first.
    cancelled: VecDeque<(RequestKey, Arc<str>, Instant)>,
}

impl Account {
    pub(super) fn evaluated(&self, time: Duration) {
        self.lock().load.evaluation_time += time;
    }

    pub(super) fn committed(&self, transactions: usize, bytes: usize) {
        let mut history = self.lock();
        let load = history.current_load();
        load.transactions_per_second += transactions as f64 / AVERAGE_SECONDS;
        load.bytes_per_second += bytes as f64 / AVERAGE_SECONDS;
    }

    pub(super) fn load(&self) -> WriteLoad {
        *self.lock().current_load()
    }

    /// Remembers a cancellation. A resend extends it, because the clients of earlier releases resend until they time out.
    pub(super) fn cancelled(&self, key: RequestKey, by: Arc<str>) {
        let mut history = self.lock();
        history.cancelled.retain(|(other, ..)| *other != key);
        history.cancelled.push_back((key, by, Instant::now() + CANCELLED_FOR));
    }

    /// Who has recently cancelled the transaction with this key.
    pub(super) fn canceller(&self, key: RequestKey) -> Option<Arc<str>> {
        let mut history = self.lock();
        while history.cancelled.pop_front_if(|(_, _, expiry)| *expiry <= Instant::now()).is_some() {}
        history.cancelled.iter().find(|(other, ..)| *other == key).map(|(_, by, _)| Arc::clone(by))
    }

    fn lock(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("the account lock is not poisoned")
    }
}

impl History {
    fn current_load(&mut self) -> &mut WriteLoad {
        let now = Instant::now();
        let elapsed = self.updated.replace(now).map_or(Duration::ZERO, |updated| now - updated);
        let decay = (-elapsed.as_secs_f64() / AVERAGE_SECONDS).exp();
        self.load.transactions_per_second *= decay;
        self.load.bytes_per_second *= decay;
        &mut self.load
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_cancellation_lasts_while_the_transaction_is_resent() {
        let account = Account::default();
        for _ in 0..10 {
            account.cancelled((7, 0), "ann".into());
            tokio::time::advance(CANCELLED_FOR * 3 / 4).await;
            assert_eq!(account.canceller((7, 0)).as_deref(), Some("ann"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rates_follow_recent_commits_and_cancellations_expire() {
        let account = Account::default();
        account.cancelled((7, 0), "ann".into());
        assert_eq!((account.canceller((7, 0)).as_deref(), account.canceller((7, 1))), (Some("ann"), None));
        for _ in 0..600 {
            account.committed(10, 1000);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!((account.load().transactions_per_second.round(), account.canceller((7, 0))), (10.0, None));
        tokio::time::advance(Duration::from_secs(600)).await;
        assert!(account.load().bytes_per_second < 1.0);
    }
}
