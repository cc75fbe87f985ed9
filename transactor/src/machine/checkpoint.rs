//! Determines which past state can become a snapshot.
//!
//! A snapshot at log index L replaces all entries up to L, but its scalars and root hashes represent only the
//! transactions that roots cover. The journal therefore keeps the commands since the last checkpoint, without
//! transaction bodies, and finds the latest index at which every database's t is covered by its adopted root.
//!
//! No root ever covers the last transactions of a deleted database. If such databases overlap in the log, no index may
//! be covered, so a snapshot is also taken at a deletion. It refers to the others, which a later entry deletes, by
//! [`NO_ROOT`]. As with any root that no longer exists, a member replays their entries without reading them.
//!
//! Nor does a root cover the last transactions of a damaged database. The leader appends copies of them, and a snapshot
//! before the copies may replace the originals. It refers to that database by [`NO_ROOT`] too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use annals_db::Incarnation;
use bytes::{Bytes, BytesMut};

use super::LogPosition;
use super::apply::{Machine, apply};
use super::command::{Command, RestoreDb, Section};
use super::history::Timeline;
use super::rules::{RECOVERY_VERSION, TENANTS_VERSION};
use super::state::{
    Database, Lineage, RootHash, RootRef, State, get_incarnation, get_root, put_incarnation, put_root,
};
use crate::encoding::{Malformed, Reader, put_count};

/// A hash that no segment has.
pub(crate) const NO_ROOT: RootHash = [0; 32];

/// A compact summary of what one entry changed.
#[derive(Debug)]
enum Change {
    /// Nothing replicated.
    Nothing,
    /// A batch: the scalars that its sections left.
    Advanced(Vec<Advance>),
    /// Any other command, applied again.
    Command(Box<Command>),
}

#[derive(Debug)]
struct Advance {
    incarnation: Incarnation,
    t: u64,
    lineage: Lineage,
    next_counter: u64,
    last_instant: i64,
}

/// A run of copies, which has all transactions of a database from `first_t`, which its latest root reaches, up to `last_t`.
#[derive(Debug)]
struct Copies {
    /// The position of its first entry.
    start: LogPosition,
    first_t: u64,
    last_t: u64,
}

/// The state at the last checkpoint and what happened since.
#[derive(Debug, Default)]
pub(super) struct Journal {
    base: State,
    base_position: LogPosition,
    changes: VecDeque<Entry>,
    /// The last deletion of each database among the changes.
    drops: BTreeMap<Incarnation, LogPosition>,
    /// The last run of copies of each database among the changes.
    copies: BTreeMap<Incarnation, Copies>,
    /// The size of the log entries after the base.
    bytes: usize,
}

/// One entry after the base.
#[derive(Debug)]
struct Entry {
    position: LogPosition,
    bytes: usize,
    change: Change,
}

impl Journal {
    pub(super) fn starting_at(base_position: LogPosition, base: State) -> Self {
        Self { base, base_position, ..Self::default() }
    }

    pub(super) fn skip(&mut self, position: LogPosition) {
        self.push(position, 0, Change::Nothing);
    }

    /// Records a command that is not a batch.
    pub(super) fn record(&mut self, position: LogPosition, bytes: usize, command: Command) {
        if let Command::DropDb { incarnation, .. } = command {
            self.drops.insert(incarnation, position);
        }
        self.push(position, bytes, Change::Command(Box::new(command)));
    }

    fn push(&mut self, position: LogPosition, bytes: usize, change: Change) {
        self.bytes += bytes;
        self.changes.push_back(Entry { position, bytes, change });
    }

    /// Records a batch by the scalars it left in `state`.
    pub(super) fn advance(
        &mut self,
        position: LogPosition,
        bytes: usize,
        state: &State,
        sections: &[Section],
    ) {
        let touched: BTreeSet<Incarnation> = sections.iter().map(|section| section.incarnation).collect();
        let advance = |incarnation: Incarnation| {
            let database = state.databases.get(&incarnation)?;
            Some(Advance {
                incarnation,
                t: database.t,
                lineage: database.lineage,
                next_counter: database.next_counter,
                last_instant: database.last_instant,
            })
        };
        let advanced = touched.into_iter().filter_map(advance).collect();
        self.push(position, bytes, Change::Advanced(advanced));
    }

    /// Records the sections of a batch of copies.
    pub(super) fn record_copies(&mut self, position: LogPosition, state: &State, sections: &[Section]) {
        for section in sections {
            let (id, last_t) = (section.incarnation, section.last_t());
            let Some(root) = state.databases.get(&id).and_then(Database::root) else { continue };
            if section.first_t <= root.covers_t + 1 {
                self.copies.insert(id, Copies { start: position, first_t: section.first_t, last_t });
            } else if let Some(run) = self.copies.get_mut(&id).filter(|run| run.last_t + 1 == section.first_t)
            {
                run.last_t = last_t;
            }
        }
    }

    /// Whether a snapshot at `position` would lose transaction `t`, because no root and no later copy has it.
    fn is_uncovered(
        &self,
        adopted: &BTreeMap<Incarnation, RootRef>,
        position: LogPosition,
        (id, t): (&Incarnation, u64),
    ) -> bool {
        let covers_t = adopted.get(id).map_or(0, |root| root.covers_t);
        // Copies do not replace the transactions from which a lost root can be rebuilt, unless the base has omitted some.
        let has_gap = || self.base.databases.get(id).is_some_and(|database| database.t > covers_t);
        let has_copy = |run: &Copies| {
            run.start > position && t <= run.last_t && (run.first_t <= covers_t + 1 || has_gap())
        };
        t > covers_t && !self.copies.get(id).is_some_and(has_copy)
    }

    /// The databases with transactions that the base does not cover.
    fn uncovered_in_base(&self, adopted: &BTreeMap<Incarnation, RootRef>) -> BTreeSet<Incarnation> {
        let databases = self.base.databases.iter();
        let uncovered =
            databases.filter(|(id, it)| self.is_uncovered(adopted, self.base_position, (id, it.t)));
        uncovered.map(|(id, _)| *id).collect()
    }

    /// Moves the base to the latest covered index. O(databases + entries up to the first that pins the log).
    fn settle(&mut self, now: &State, adopted: &BTreeMap<Incarnation, RootRef>) {
        // The databases that have an uncovered transaction. Only their deletion makes a later index covered.
        let mut open = self.uncovered_in_base(adopted);
        let mut is_pinned = open.iter().any(|id| !self.drops.contains_key(id));
        let (mut covered, omits_deleted) = (0, now.rules().cluster_version() >= TENANTS_VERSION);
        for (count, entry) in self.changes.iter().enumerate() {
            let uncovered = |id: &Incarnation, t: u64| self.is_uncovered(adopted, entry.position, (id, t));
            let is_deleted_later = |id| self.drops.get(id).is_some_and(|at| *at > entry.position);
            match &entry.change {
                _ if is_pinned => break,
                Change::Advanced(advances) => {
                    for advance in advances.iter().filter(|it| uncovered(&it.incarnation, it.t)) {
                        open.insert(advance.incarnation);
                        is_pinned |= !is_deleted_later(&advance.incarnation);
                    }
                }
                Change::Command(command) => match &**command {
                    Command::DropDb { incarnation: id, .. } if open.remove(id) && omits_deleted => {
                        covered = count + 1
                    }
                    // Its root is gone, and no later one is adopted yet. A rejected restore has created no database.
                    Command::RestoreDb(RestoreDb { incarnation: id, root, .. })
                        if uncovered(id, root.covers_t)
                            && (is_deleted_later(id) || now.databases.contains_key(id)) =>
                    {
                        open.insert(*id);
                        is_pinned |= !is_deleted_later(id);
                    }
                    _ => {}
                },
                Change::Nothing => {}
            }
            if open.is_empty() {
                covered = count + 1;
            }
        }
        for Entry { position, bytes, change } in self.changes.drain(..covered) {
            self.bytes -= bytes;
            redo(&mut self.base, position, &change);
            self.base_position = position;
        }
        self.drops.retain(|_, position| *position > self.base_position);
        self.copies.retain(|_, run| run.start > self.base_position);
    }

    /// Returns the first database with an uncovered transaction, which prevents truncating the log beyond it.
    fn pinned_by(&self, adopted: &BTreeMap<Incarnation, RootRef>) -> Option<Incarnation> {
        self.uncovered_in_base(adopted).first().copied().or_else(|| {
            self.changes.iter().find_map(|entry| {
                let Change::Advanced(advances) = &entry.change else { return None };
                let is_uncovered =
                    |it: &&Advance| self.is_uncovered(adopted, entry.position, (&it.incarnation, it.t));
                advances.iter().find(is_uncovered).map(|advance| advance.incarnation)
            })
        })
    }
}

fn redo(state: &mut State, position: LogPosition, change: &Change) {
    match change {
        Change::Nothing => {}
        Change::Command(command) => drop(apply(state, position.index, command, &mut Vec::new())),
        Change::Advanced(advances) => {
            for advance in advances {
                let Some(database) = state.databases.get_mut(&advance.incarnation) else { continue };
                database.t = advance.t;
                database.lineage = advance.lineage;
                database.next_counter = advance.next_counter;
                database.last_instant = advance.last_instant;
            }
        }
    }
}

impl Machine {
    /// Returns the size of the log after the last checkpoint, in bytes, and the database whose novelty pins it.
    pub fn pinned(&self, adopted: &BTreeMap<Incarnation, RootRef>) -> (usize, Option<Incarnation>) {
        (self.journal.bytes, self.journal.pinned_by(adopted))
    }

    /// Returns the position and encoding of the latest state that the `adopted` roots fully cover, including those
    /// roots. Returns `None` if no entry is covered yet.
    pub fn checkpoint(&mut self, adopted: &BTreeMap<Incarnation, RootRef>) -> Option<(LogPosition, Bytes)> {
        self.journal.settle(&self.state, adopted);
        if self.journal.base_position == LogPosition::default() {
            return None;
        }
        let base = &self.journal.base;
        let root_of = |(id, database): (&Incarnation, &Database)| {
            let root = adopted.get(id).copied();
            let is_lost = database.t > root.map_or(0, |root| root.covers_t);
            let none = RootRef { number: 0, hash: NO_ROOT, covers_t: database.t, lineage: database.lineage };
            Some((*id, if is_lost { none } else { root? }))
        };
        let reading: Vec<_> = base.databases.iter().filter_map(root_of).collect();
        let mut out = BytesMut::from(&base.encode()[..]);
        put_count(&mut out, reading.len());
        for (incarnation, root) in reading {
            put_incarnation(&mut out, incarnation);
            put_root(&mut out, &root);
        }
        if base.rules().cluster_version() >= RECOVERY_VERSION {
            self.history.put_timeline(&mut out, self.journal.base_position.index);
        }
        Some((self.journal.base_position, out.freeze()))
    }

    /// Whether a database exists now or existed at the latest checkpoint.
    pub(crate) fn remembers(&self, incarnation: Incarnation) -> bool {
        let states = [self.state(), &self.journal.base];
        states.into_iter().any(|state| state.databases.contains_key(&incarnation))
    }

    /// Decodes the output of [`Machine::checkpoint`]: the state, and the adopted root of each database that has one.
    ///
    /// # Errors
    /// The bytes are corrupt or were written by an unknown version.
    pub fn read_checkpoint(bytes: Bytes) -> Result<(State, BTreeMap<Incarnation, RootRef>), Malformed> {
        Self::read_snapshot(bytes).map(|(state, reading, _)| (state, reading))
    }

    /// Like [`Machine::read_checkpoint`], and also returns the timeline.
    pub(crate) fn read_snapshot(
        bytes: Bytes,
    ) -> Result<(State, BTreeMap<Incarnation, RootRef>, Timeline), Malformed> {
        let mut reader = Reader::new(bytes);
        let state = State::decode(&mut reader)?;
        let mut reading = BTreeMap::new();
        for _ in 0..reader.count(80)? {
            reading.insert(get_incarnation(&mut reader)?, get_root(&mut reader)?);
        }
        let has_timeline = state.rules().cluster_version() >= RECOVERY_VERSION;
        let timeline = if has_timeline { Timeline::decode(&mut reader)? } else { Timeline::default() };
        reader.end()?;
        Ok((state, reading, timeline))
    }
}
