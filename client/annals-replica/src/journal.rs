//! Decides what is written to the store, and tracks which outcomes are not yet durable.
//!
//! The store has a snapshot and the records since. A new snapshot replaces them when they have outgrown it, and when
//! data must disappear from the device.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use crate::forms;
use crate::queue::Queue;
use crate::v1::{Record, StoreWrite};

/// Records may exceed the size of their snapshot by this much.
const SLACK_BYTES: usize = 64 << 10;
/// The maximum number of records after a snapshot, which bounds the time to start.
const MAX_RECORDS: usize = 512;
/// How long the records may keep an entity that has left its scopes, for example because a policy now hides it.
const ERASURE_DELAY_MS: i64 = 60_000;
/// After this many failures in a row, the queue no longer waits for the store.
const MAX_FAILURES: u32 = 3;

/// The state of the store.
#[derive(Default)]
pub(crate) struct Journal {
    /// The size of the snapshot, and of the records that loaded a new scope.
    base_bytes: usize,
    change_bytes: usize,
    records: usize,
    /// Set if the stored records no longer lead to the state in memory.
    pub(crate) needs_snapshot: bool,
    /// The latest transaction that the replica has rejected without sending it.
    pub(crate) unsent: Option<u128>,
    /// Whether the records have data that was removed since.
    pub(crate) has_removals: bool,
    /// Since when they have an entity that has left its scopes, or a dismissed rejection.
    left_ms: Option<i64>,
    /// The number of snapshots that were requested since the last successful write.
    pub(crate) failures: u32,
    last_write: u64,
    /// The transactions whose outcome is not yet durable, each with the number of its write.
    undurable: VecDeque<(u64, Dequeued)>,
}

/// The entry of a transaction that has an outcome.
#[derive(Default)]
pub(crate) struct Dequeued {
    pub(crate) id: u128,
    pub(crate) bytes: usize,
    pub(crate) dependencies: BTreeSet<u128>,
    /// Whether it was committed, and resolves no rejection.
    pub(crate) is_done: bool,
}

impl Journal {
    /// Counts a record of `bytes` that is or will be in the store. `is_load` is true if it has a new scope.
    pub(crate) fn count(&mut self, record: &Record, bytes: usize, is_load: bool, now_ms: i64) {
        if record.is_snapshot {
            (self.base_bytes, self.change_bytes, self.records, self.needs_snapshot) = (0, 0, 0, false);
            (self.has_removals, self.left_ms) = (false, None);
        }
        let mut changes = record.changes.iter().filter_map(|it| it.change.as_ref());
        let has_left = !record.dismissed.is_empty() || changes.clone().any(|change| !change.left.is_empty());
        self.left_ms = self.left_ms.or(has_left.then_some(now_ms));
        self.has_removals |= has_left || changes.any(|change| change.retracted.is_some());
        *(if record.is_snapshot || is_load { &mut self.base_bytes } else { &mut self.change_bytes }) += bytes;
        self.records += 1;
    }

    pub(crate) fn is_snapshot_due(&self) -> bool {
        self.needs_snapshot || self.records > MAX_RECORDS || self.change_bytes > self.base_bytes + SLACK_BYTES
    }

    pub(crate) fn is_erasure_due(&self, now_ms: i64) -> bool {
        self.left_ms.is_some_and(|left_ms| !(left_ms..left_ms + ERASURE_DELAY_MS).contains(&now_ms))
    }

    /// Whether the store keeps failing, for example because the queue fills its quota.
    pub(crate) fn is_failing(&self) -> bool {
        self.failures >= MAX_FAILURES
    }

    /// The write of an encoded record, which has the outcomes of the transactions `settled`.
    pub(crate) fn write(&mut self, record: Bytes, is_snapshot: bool, settled: Vec<Dequeued>) -> StoreWrite {
        self.last_write += 1;
        // A snapshot also makes up for the writes that have failed.
        let first = if is_snapshot { 0 } else { self.undurable.len() };
        self.undurable.extend(settled.into_iter().map(|entry| (self.last_write, entry)));
        let dequeue = self.undurable.range(first..).map(|(_, entry)| forms::id_bytes(entry.id)).collect();
        StoreWrite { record, is_snapshot, dequeue, number: self.last_write, removable: Vec::new() }
    }

    /// The transactions that can leave the store's queue without their outcomes, because nothing in it needs those.
    pub(crate) fn removable(&self, queue: &Queue) -> Vec<Bytes> {
        let settled = || self.undurable.iter().map(|(_, entry)| entry);
        let pending = queue.entries.iter().flat_map(|entry| &entry.dependencies);
        let needed: BTreeSet<&u128> =
            pending.chain(settled().flat_map(|entry| &entry.dependencies)).collect();
        let removable = settled().filter(|entry| entry.is_done && !needed.contains(&entry.id));
        removable.map(|entry| forms::id_bytes(entry.id)).collect()
    }

    /// Records that the write `number` is durable, and so the outcomes of all earlier ones.
    pub(crate) fn written(&mut self, number: u64) {
        self.failures = 0;
        self.undurable.drain(..self.undurable.partition_point(|(write, _)| *write <= number));
    }

    /// The transactions that have an outcome and are still in the store's queue.
    pub(crate) fn undurable(&self) -> impl ExactSizeIterator<Item = u128> {
        self.undurable.iter().map(|(_, entry)| entry.id)
    }

    /// The size of the entries of [`Journal::undurable`].
    pub(crate) fn undurable_bytes(&self) -> usize {
        self.undurable.iter().map(|(_, entry)| entry.bytes).sum()
    }

    /// Forgets the writes of this replica, because it has read the store from its start.
    pub(crate) fn restart(&mut self) {
        *self = Journal { last_write: self.last_write, ..Journal::default() };
    }
}
