//! The times at which databases are indexed because of the age of their novelty, so that the store alone is at most an
//! hour behind.
//!
//! The age is that of the oldest transaction that no root covers, by its `:db/txInstant`. A new or restarted leader
//! therefore finds the same deadline. A database without novelty has none, and every update is O(log databases).

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use annals_db::{Incarnation, TxBody};
use tokio::time::{Instant, sleep_until};

use crate::clock::now_ms;
use crate::engine::Engine;
use crate::replica::committed::DatabaseSlot;
use crate::replica::ring::Read;

/// The age at which novelty is indexed. The rest of the hour is left for the job.
const MAX_AGE: Duration = Duration::from_secs(50 * 60);
/// Databases that are due within this time share the batch of one that is due now.
const BATCH_WINDOW: Duration = Duration::from_secs(5 * 60);
/// An import of history sets instants in the past, and must not start a job with every transaction.
const MIN_DELAY: Duration = Duration::from_secs(10);

/// The deadlines of the databases that have novelty.
#[derive(Default)]
pub(super) struct IndexDeadlines {
    /// Each deadline, with the t of the root after which it was computed.
    by_database: HashMap<Incarnation, (Instant, u64)>,
    by_time: BTreeSet<(Instant, Incarnation)>,
}

impl IndexDeadlines {
    /// Sets the deadline of a database with novelty, unless it has one for its latest root.
    pub(super) fn schedule<E: Engine>(&mut self, slot: &DatabaseSlot<E>) {
        let covered_t = slot.root().map_or(0, |root| root.covers_t);
        if self.by_database.get(&slot.incarnation).is_none_or(|(_, t)| *t != covered_t) {
            self.insert(slot.incarnation, covered_t, now_ms().saturating_sub(oldest_instant(slot)));
        }
    }

    pub(super) fn remove(&mut self, id: Incarnation) {
        if let Some((deadline, _)) = self.by_database.remove(&id) {
            self.by_time.remove(&(deadline, id));
        }
    }

    /// The databases that have a deadline.
    pub(super) fn databases(&self) -> Vec<Incarnation> {
        self.by_database.keys().copied().collect()
    }

    /// The databases to index now, earliest deadline first.
    pub(super) fn due(&self) -> impl Iterator<Item = Incarnation> {
        let now = Instant::now();
        let is_due = self.by_time.first().is_some_and(|(deadline, _)| *deadline <= now);
        let batch = self.by_time.iter().take_while(move |(at, _)| is_due && *at <= now + BATCH_WINDOW);
        batch.map(|(_, id)| *id)
    }

    /// Waits until a database is due.
    pub(super) async fn wait(&self) {
        match self.by_time.first() {
            Some((deadline, _)) => sleep_until(*deadline).await,
            None => std::future::pending().await,
        }
    }

    fn insert(&mut self, id: Incarnation, covered_t: u64, age_ms: i64) {
        // The clock of an earlier leader may have been ahead.
        let age = Duration::from_millis(u64::try_from(age_ms).unwrap_or(0));
        let deadline = Instant::now() + MAX_AGE.saturating_sub(age).max(MIN_DELAY);
        self.remove(id);
        self.by_database.insert(id, (deadline, covered_t));
        self.by_time.insert((deadline, id));
    }
}

/// The instant of the first transaction after the latest root, or of the last one if that is not at hand.
fn oldest_instant<E: Engine>(slot: &DatabaseSlot<E>) -> i64 {
    let tip = slot.tip();
    let (t, lineage) = tip.root.map(|root| (root.covers_t, root.lineage)).unwrap_or_default();
    let Read::Frames(frames) = slot.ring().read(t, lineage, (tip.t, tip.lineage), 0) else {
        return tip.instant;
    };
    // Another engine has another encoding.
    let head = frames.first().and_then(|frame| TxBody::head(&frame.body).ok());
    head.filter(|head| head.t.0 == t + 1).map_or(tip.instant, |head| head.instant)
}

#[cfg(test)]
mod tests {
    use tokio::time::{advance, timeout};

    use super::*;

    const MINUTE_MS: i64 = 60_000;

    fn due(deadlines: &IndexDeadlines) -> Vec<u128> {
        deadlines.due().map(|id| id.0).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn databases_of_similar_age_are_due_together_within_the_hour() {
        let (mut deadlines, begun) = (IndexDeadlines::default(), Instant::now());
        for (id, minutes) in [(1, 0), (2, 27), (3, 30), (4, -600)] {
            deadlines.insert(Incarnation(id), 0, minutes * MINUTE_MS);
        }
        assert!(due(&deadlines).is_empty());
        deadlines.wait().await;
        assert_eq!((begun.elapsed().as_secs() / 60, due(&deadlines)), (20, vec![3, 2]));
        [2, 3].into_iter().for_each(|id| deadlines.remove(Incarnation(id)));
        deadlines.wait().await;
        assert_eq!((begun.elapsed().as_secs() / 60, due(&deadlines)), (50, vec![1, 4]));
    }

    #[tokio::test(start_paused = true)]
    async fn backdated_novelty_waits_and_an_indexed_database_has_no_timer() {
        let mut deadlines = IndexDeadlines::default();
        deadlines.insert(Incarnation(1), 0, i64::MAX);
        assert!(due(&deadlines).is_empty());
        advance(MIN_DELAY).await;
        assert_eq!(due(&deadlines), [1]);
        deadlines.insert(Incarnation(1), 7, 0);
        assert!(due(&deadlines).is_empty());
        deadlines.remove(Incarnation(1));
        assert!(timeout(10 * MAX_AGE, deadlines.wait()).await.is_err());
    }
}
