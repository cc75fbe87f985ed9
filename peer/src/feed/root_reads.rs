//! The queue of roots to read. Reads run on other threads, so a slow store delays neither frames nor access rules.
//!
//! A database is queued at most once, and its read opens whichever root is the newest when it starts. If roots are
//! published faster than they can be read, the peer therefore skips roots instead of accumulating work.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use annals_db::database::Adoption;
use annals_db::segment::Base;
use annals_db::{Incarnation, Lineage};

use crate::Result;
use crate::databases::Databases;

/// The maximum number of concurrent reads in each [`Lane`]. A root takes several round trips to a bucket.
const CONCURRENCY: [usize; 3] = [32, 48, 4];
/// The maximum number of heartbeats between two attempts to read a root.
const MAX_PAUSE_HEARTBEATS: u32 = 16;
/// A database with this many datoms of novelty adopts a root ahead of the others, and blocks while it does.
pub(super) const LARGE_NOVELTY_DATOMS: u64 = 8192;

/// The urgency of a read. Each lane has its own threads, so none starves another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    /// A reader waits for it, or it releases much memory or excised data.
    Urgent,
    /// A preload, or the routine adoption of a root.
    Background,
    /// The database is not loaded, and only the disk cache needs the root.
    Cleanup,
}

/// The databases whose roots are queued, being read, or waiting for a retry.
#[derive(Default)]
pub(super) struct RootReads {
    due: HashMap<Incarnation, Due>,
    /// The queue of each lane, by ticket.
    queues: [BTreeMap<u64, Incarnation>; 3],
    running: [usize; 3],
    failures: BTreeMap<Incarnation, Failures>,
    last_ticket: u64,
    /// The sum of the backlogs in `due`.
    backlog_bytes: u64,
}

struct Due {
    lane: Lane,
    /// Orders the queue, and distinguishes the result of a cancelled read.
    ticket: u64,
    /// The feed must resume afterwards, because frames are missing.
    resumes: bool,
    /// The memory of the transactions that the database has applied since it was queued.
    backlog_bytes: u64,
}

#[derive(Default)]
struct Failures {
    count: u32,
    /// The heartbeats until the next attempt; 0 once that is queued.
    pause: u32,
}

/// Identifies a read that has started.
#[derive(Clone, Copy)]
pub(super) struct Ticket {
    pub(super) database: Incarnation,
    lane: Lane,
    number: u64,
}

/// One attempt to read a root.
pub(super) struct RootRead {
    pub(super) ticket: Ticket,
    pub(super) databases: Arc<Databases>,
    pub(super) hash: Vec<u8>,
    /// The disk cache may contain data that was excised before this root.
    pub(super) tidies: bool,
}

/// The outcome of a [`RootRead`].
pub(super) type ReadOutcome = (Ticket, Result<Root>);

/// A root that has been read.
pub(super) struct Root {
    pub(super) base: Base,
    pub(super) lineage: Lineage,
    /// Moving much novelty to the root would stall the feed.
    pub(super) prepared: Option<Adoption>,
}

impl RootRead {
    /// Blocks.
    pub(super) fn run(self) -> ReadOutcome {
        let id = self.ticket.database;
        let root = self.databases.read_root(id, &self.hash, self.tidies).map(|(base, lineage)| {
            let db = self.databases.of(id).map(|database| database.db());
            let large = db.filter(|db| db.novelty_datoms() >= LARGE_NOVELTY_DATOMS);
            Root { prepared: large.and_then(|db| db.prepare_adoption(base.clone()).ok()), base, lineage }
        });
        (self.ticket, root)
    }
}

impl RootReads {
    /// Queues a database, or moves it to a more urgent lane, which ends its pause.
    pub(super) fn request(&mut self, id: Incarnation, lane: Lane) {
        let Some(due) = self.due.get_mut(&id) else {
            self.last_ticket += 1;
            self.due.insert(id, Due { lane, ticket: self.last_ticket, resumes: false, backlog_bytes: 0 });
            self.queues[lane as usize].insert(self.last_ticket, id);
            return;
        };
        if lane < due.lane {
            let pause = self.failures.get_mut(&id).map_or(0, |failures| std::mem::take(&mut failures.pause));
            if self.queues[due.lane as usize].remove(&due.ticket).is_some() || pause > 0 {
                self.queues[lane as usize].insert(due.ticket, id);
            }
            due.lane = lane;
        }
    }

    /// Makes the feed resume after the pending read of a database. Returns false if there is none.
    pub(super) fn resume_after(&mut self, id: Incarnation) -> bool {
        let Some(due) = self.due.get_mut(&id) else { return false };
        due.resumes = true;
        true
    }

    /// Counts new novelty of a database, if it is waiting for a root.
    pub(super) fn add_backlog(&mut self, id: Incarnation, bytes: u64) {
        if let Some(due) = self.due.get_mut(&id) {
            due.backlog_bytes += bytes;
            self.backlog_bytes += bytes;
        }
    }

    pub(super) fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes
    }

    pub(super) fn is_due(&self, id: Incarnation) -> bool {
        self.due.contains_key(&id)
    }

    /// Whether a read is due that has not failed yet.
    pub(super) fn is_in_progress(&self, id: Incarnation) -> bool {
        self.is_due(id) && !self.failures.contains_key(&id)
    }

    /// The databases whose last read failed.
    pub(super) fn failing(&self) -> impl Iterator<Item = Incarnation> {
        self.failures.keys().copied()
    }

    /// Starts the next read for which its lane has room.
    pub(super) fn start(&mut self) -> Option<Ticket> {
        [Lane::Urgent, Lane::Background, Lane::Cleanup].into_iter().find_map(|lane| {
            let at = lane as usize;
            if self.running[at] >= CONCURRENCY[at] {
                return None;
            }
            let (number, database) = self.queues[at].pop_first()?;
            self.running[at] += 1;
            Some(Ticket { database, lane, number })
        })
    }

    /// Ends a read, and returns whether its result is still needed. If so, the caller must call
    /// [`RootReads::remove`] or [`RootReads::retry`].
    pub(super) fn end(&mut self, ticket: Ticket) -> bool {
        self.running[ticket.lane as usize] -= 1;
        self.due.get(&ticket.database).is_some_and(|due| due.ticket == ticket.number)
    }

    /// Removes a database, after its read or to cancel it. Returns whether the feed must resume.
    pub(super) fn remove(&mut self, id: Incarnation) -> bool {
        self.failures.remove(&id);
        let Some(due) = self.due.remove(&id) else { return false };
        self.queues[due.lane as usize].remove(&due.ticket);
        self.backlog_bytes -= due.backlog_bytes;
        due.resumes
    }

    /// Schedules another attempt, and returns the number of failures so far.
    pub(super) fn retry(&mut self, id: Incarnation) -> u32 {
        let failures = self.failures.entry(id).or_default();
        failures.count += 1;
        failures.pause = failures.count.min(MAX_PAUSE_HEARTBEATS);
        failures.count
    }

    /// Counts `heartbeats` towards the pauses, and queues the databases whose pause has ended.
    pub(super) fn pass(&mut self, heartbeats: u32) {
        for (id, failures) in self.failures.iter_mut().filter(|(_, failures)| failures.pause > 0) {
            failures.pause = failures.pause.saturating_sub(heartbeats);
            if let Some(due) = self.due.get_mut(id).filter(|_| failures.pause == 0) {
                // At the front of the queue, reads that fail slowly would occupy all threads.
                self.last_ticket += 1;
                due.ticket = self.last_ticket;
                self.queues[due.lane as usize].insert(due.ticket, *id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A queue in which database 1 has failed and is paused.
    fn after_failure(lane: Lane) -> RootReads {
        let mut reads = RootReads::default();
        reads.request(Incarnation(1), lane);
        let ticket = reads.start().unwrap();
        assert!(reads.end(ticket));
        reads.retry(ticket.database);
        reads
    }

    fn started(reads: &mut RootReads) -> Vec<u128> {
        std::iter::from_fn(|| reads.start()).map(|ticket| ticket.database.0).collect()
    }

    #[test]
    fn a_retry_does_not_overtake_queued_reads() {
        let mut reads = after_failure(Lane::Urgent);
        reads.request(Incarnation(2), Lane::Urgent);
        reads.pass(1);
        assert_eq!(started(&mut reads), [2, 1]);
    }

    #[test]
    fn a_load_does_not_wait_for_the_pause_of_a_failed_cleanup() {
        let mut reads = after_failure(Lane::Cleanup);
        reads.request(Incarnation(1), Lane::Urgent);
        assert_eq!(started(&mut reads), [1]);
        reads.pass(1);
        assert!(reads.start().is_none());
    }
}
