//! What a member has applied, in a form that it can compare with another member. See
//! docs/design/failures.md#comparing-histories.
//!
//! Raft identifies an entry by its term and index. After members are restored from older copies, both can be used again
//! for other entries. Two records distinguish such histories:
//!
//! - The *timeline* has a span for each term and each epoch, and an epoch has a random id. It reaches far back, and
//!   snapshots include it from cluster version 5.
//! - A *checksum* of the state after each recent entry also reveals members that applied the same entries differently.
//!
//! ```text
//! timeline  spans u32 { start u64 | term u64 | epoch_id u64 }
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use annals_db::Incarnation;
use annals_wire::Message;
use annals_wire::v1::{AppliedEntry, HistoryComparison};
use bytes::BufMut;

use super::LogPosition;
use super::apply::Action;
use super::command::OpenEpoch;
use super::state::{Database, State, options_to_byte};
use crate::encoding::{Malformed, Reader, put_count};

/// An election usually adds two spans.
const MAX_SPANS: usize = 4096;
const MAX_CHECKSUMS: usize = 16_384;
/// The epoch id of a span that began before a snapshot without a timeline.
const UNKNOWN_EPOCH: u64 = 0;
/// The epoch id of the entries of a term that precede its first epoch.
const NO_EPOCH: u64 = 1;

/// The history of one member. The state machine extends it, and any thread can read it.
#[derive(Debug, Default)]
pub(crate) struct History(Mutex<Records>);

/// The spans of the log up to some entry, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timeline {
    spans: VecDeque<Span>,
    last_index: u64,
}

/// Consecutive entries that one process has written as the leader.
#[derive(Clone, Copy, Debug)]
struct Span {
    start: u64,
    term: u64,
    epoch_id: u64,
}

#[derive(Debug, Default)]
struct Records {
    timeline: Timeline,
    /// The checksums after the latest entries, oldest first. Each is the sum of those of the databases and the rules.
    checksums: VecDeque<u64>,
    databases: BTreeMap<Incarnation, u64>,
    sum_of_databases: u64,
    /// `None` until it has been computed for the current rules.
    rules: Option<u64>,
}

impl History {
    /// Records an entry, given the state after it and its actions. O(databases that it changes).
    pub(super) fn push(
        &self,
        position: LogPosition,
        epoch: Option<&OpenEpoch>,
        state: &State,
        actions: &[Action],
    ) {
        let mut records = self.lock();
        records.timeline.push(position, epoch.map(epoch_id));
        let mut previous = None;
        for action in actions {
            let changed = match action {
                Action::Committed(tx) => tx.incarnation,
                Action::Created(id) | Action::Dropped(id) | Action::Published(id, _) => *id,
                Action::Epoch(_) => continue,
                Action::RulesChanged => {
                    records.rules = None;
                    continue;
                }
            };
            if previous.replace(changed) != Some(changed) {
                records.update_database(changed, state.databases.get(&changed));
            }
        }
        records.push_checksum(state);
    }

    /// Starts again from a snapshot, whose `timeline` is empty before cluster version 5.
    pub(super) fn reset(&self, position: LogPosition, state: &State, mut timeline: Timeline) {
        if timeline.spans.is_empty() {
            timeline.spans.push_back(Span {
                start: position.index,
                term: position.term,
                epoch_id: UNKNOWN_EPOCH,
            });
        }
        timeline.last_index = position.index;
        let mut records = Records { timeline, ..Records::default() };
        state.databases.iter().for_each(|(id, database)| records.update_database(*id, Some(database)));
        records.push_checksum(state);
        *self.lock() = records;
    }

    /// Encodes the timeline up to `index`.
    pub(super) fn put_timeline(&self, out: &mut impl BufMut, index: u64) {
        let spans = &self.lock().timeline.spans;
        let count = spans.partition_point(|span| span.start <= index);
        put_count(out, count);
        for span in spans.range(..count) {
            [span.start, span.term, span.epoch_id].into_iter().for_each(|field| out.put_u64_le(field));
        }
    }

    /// The last applied entry.
    pub(crate) fn last(&self) -> Option<AppliedEntry> {
        self.at_most(u64::MAX)
    }

    /// The applied entry at `index`, or the last one if `index` is not applied yet.
    pub(crate) fn at_most(&self, index: u64) -> Option<AppliedEntry> {
        let records = self.lock();
        let index = index.min(records.timeline.last_index);
        let Span { start, term, epoch_id } = records.timeline.span_at(index)?;
        Some(AppliedEntry {
            index,
            span_start: start,
            term,
            epoch_id,
            state_checksum: records.checksum_at(index),
        })
    }

    /// Compares an entry that another member has applied with this history.
    pub(crate) fn compare(&self, other: &AppliedEntry) -> HistoryComparison {
        let records = self.lock();
        if records.timeline.contradicts(other) {
            return HistoryComparison::Diverged;
        }
        match records.checksum_at(other.index).zip(other.state_checksum) {
            Some((own, other)) if own == other => HistoryComparison::Equal,
            Some(_) => HistoryComparison::Diverged,
            None => HistoryComparison::Unspecified,
        }
    }

    /// Whether this member has applied an entry of another term at that index.
    pub(crate) fn has_other_term(&self, LogPosition { term, index }: LogPosition) -> bool {
        let timeline = &self.lock().timeline;
        timeline.span_at(index).is_some_and(|span| span.term != term)
    }

    fn lock(&self) -> MutexGuard<'_, Records> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Timeline {
    /// Reads the timeline of a snapshot.
    pub(super) fn decode(reader: &mut Reader) -> Result<Timeline, Malformed> {
        let mut spans = VecDeque::new();
        for _ in 0..reader.count(24)? {
            spans.push_back(Span { start: reader.u64()?, term: reader.u64()?, epoch_id: reader.u64()? });
        }
        Ok(Timeline { spans, last_index: 0 })
    }

    /// The same timeline, for the snapshot at `last_index`.
    pub(crate) fn ending_at(self, last_index: u64) -> Timeline {
        Timeline { last_index, ..self }
    }

    /// Whether `other` has another term or epoch at the last index that both describe.
    pub(crate) fn contradicts(&self, other: &AppliedEntry) -> bool {
        let index = other.index.min(self.last_index);
        self.span_at(index).filter(|_| index >= other.span_start).is_some_and(|own| {
            let is_known = own.epoch_id != UNKNOWN_EPOCH && other.epoch_id != UNKNOWN_EPOCH;
            own.term != other.term || (is_known && own.epoch_id != other.epoch_id)
        })
    }

    fn span_at(&self, index: u64) -> Option<Span> {
        let at = self.spans.partition_point(|span| span.start <= index).checked_sub(1)?;
        (index <= self.last_index).then(|| self.spans[at])
    }

    fn push(&mut self, LogPosition { term, index }: LogPosition, epoch_id: Option<u64>) {
        if epoch_id.is_some() || self.spans.back().is_none_or(|last| last.term != term) {
            if self.spans.len() >= MAX_SPANS {
                self.spans.pop_front();
            }
            self.spans.push_back(Span { start: index, term, epoch_id: epoch_id.unwrap_or(NO_EPOCH) });
        }
        self.last_index = index;
    }
}

impl Records {
    fn update_database(&mut self, id: Incarnation, database: Option<&Database>) {
        let checksum = database.map(|database| database_checksum(id, database));
        let before = match checksum {
            Some(checksum) => self.databases.insert(id, checksum),
            None => self.databases.remove(&id),
        };
        let rest = self.sum_of_databases.wrapping_sub(before.unwrap_or(0));
        self.sum_of_databases = rest.wrapping_add(checksum.unwrap_or(0));
    }

    fn push_checksum(&mut self, state: &State) {
        let rules = *self.rules.get_or_insert_with(|| checksum(&[&state.rules().to_wire().encode_to_vec()]));
        if self.checksums.len() >= MAX_CHECKSUMS {
            self.checksums.pop_front();
        }
        self.checksums.push_back(self.sum_of_databases.wrapping_add(rules));
    }

    fn checksum_at(&self, index: u64) -> Option<u64> {
        let age = usize::try_from(self.timeline.last_index.checked_sub(index)?).ok()?;
        self.checksums.iter().nth_back(age).copied()
    }
}

fn epoch_id(epoch: &OpenEpoch) -> u64 {
    checksum(&[&epoch.boot_id.to_le_bytes(), &epoch.wall_ms.to_le_bytes()]).max(NO_EPOCH + 1)
}

fn database_checksum(id: Incarnation, Database { name, options, t, lineage, .. }: &Database) -> u64 {
    checksum(&[&id.to_bytes(), &t.to_le_bytes(), &lineage.0, &[options_to_byte(*options)], name.as_bytes()])
}

/// Members of different releases compare the results, so their derivation is frozen.
fn checksum(parts: &[&[u8]]) -> u64 {
    let mut hasher = blake3::Hasher::new();
    parts.iter().for_each(|part| _ = hasher.update(part));
    let mut first = [0; 8];
    first.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
    u64::from_le_bytes(first)
}

#[cfg(test)]
mod tests;
