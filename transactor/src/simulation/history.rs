//! The events that clients and members record. Everything runs on one thread, so the recorded order is the actual
//! order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use annals_db::Incarnation;
use bytes::Bytes;

use super::engine::EngineKind;
use super::model::{Contents, Operation};
use super::net::Id;
use super::workload::Record;
use crate::machine::{Command, CommandResult, Lineage, LogPosition, RootRef, Rules, SectionResult, State};

/// The book of one run. Clones are one.
#[derive(Clone)]
pub(super) struct History {
    /// Determines how transactions are encoded.
    kind: EngineKind,
    inner: Arc<Mutex<Book>>,
}

/// What is in it.
#[derive(Debug, Default)]
pub(super) struct Book {
    /// Counts events; an earlier event has a smaller number.
    pub(super) clock: u64,
    pub(super) writes: Vec<Write>,
    pub(super) reads: Vec<Read>,
    pub(super) observations: Vec<Observation>,
    /// What each index of the log was when first applied, and what it answered.
    pub(super) log: BTreeMap<u64, (Bytes, CommandResult)>,
    /// What is committed, by database and t.
    pub(super) logs: BTreeMap<Incarnation, BTreeMap<u64, Committed>>,
    /// How far each member has applied each database, in its present run.
    pub(super) applied: BTreeMap<(Id, Incarnation), u64>,
    /// What the readers of the feed have come to.
    pub(super) readers: Vec<Following>,
    /// Indexes that followers wrote for a leader.
    pub(super) built_by_followers: usize,
    /// The certificates whose revocation was acknowledged.
    pub(super) revoked: BTreeSet<String>,
    /// The access rules of each member in the end.
    pub(super) rules: BTreeMap<Id, Arc<Rules>>,
    /// Who belongs to the group in the end.
    pub(super) members: BTreeSet<Id>,
    /// Where members still have excised data in the end.
    pub(super) unerased: Vec<String>,
    /// What was done to the world, for people.
    pub(super) story: Vec<String>,
    /// Contradictions, noted when they were seen.
    pub(super) contradictions: Vec<String>,
    /// The newest t that any client knows of, by database.
    known: BTreeMap<Incarnation, u64>,
}

/// A transaction that a client sent until it had an answer.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) db: Incarnation,
    pub(super) id: u128,
    pub(super) operation: Operation,
    pub(super) attempts: u32,
    /// What was known to be committed before the first attempt.
    pub(super) floor: u64,
    pub(super) answer: Option<Answer>,
}

/// What a client was told in the end.
#[derive(Clone, Debug)]
pub(super) enum Answer {
    Committed {
        t: u64,
    },
    /// Refused, because the sum was this; and when.
    Refused {
        sum: i64,
        at: u64,
    },
}

/// A linearizable read.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) db: Incarnation,
    /// What was known to be committed before the call.
    pub(super) floor: u64,
    /// The t that a quorum confirmed, unless it used a read index. A peer server may read at exactly this t.
    pub(super) confirmed_t: Option<u64>,
    pub(super) contents: Contents,
}

/// The contents of a database value that a member, a subscriber or an index has.
#[derive(Debug)]
pub(super) struct Observation {
    /// For people.
    pub(super) holder: String,
    pub(super) db: Incarnation,
    /// The t that the holder claims to be at.
    pub(super) t: u64,
    pub(super) contents: Contents,
}

/// A committed transaction.
#[derive(Clone, Debug)]
pub(super) struct Committed {
    pub(super) lineage: Lineage,
    pub(super) id: u128,
    pub(super) instant: i64,
    pub(super) operation: Operation,
    /// The sum that its body sets, if any.
    pub(super) recorded_sum: Option<i64>,
    /// The contents of the model after it.
    pub(super) after: Contents,
    /// When the first member applied it.
    pub(super) at: u64,
}

/// Where a reader of the feed stands.
#[derive(Clone, Debug)]
pub(super) struct Following {
    pub(super) db: Incarnation,
    pub(super) t: u64,
    pub(super) lineage: Lineage,
}

impl History {
    pub(super) fn new(kind: EngineKind) -> Self {
        Self { kind, inner: Arc::default() }
    }

    pub(super) fn book(&self) -> MutexGuard<'_, Book> {
        self.inner.lock().unwrap()
    }

    /// A client begins to send a transaction. Answers its place in the book.
    pub(super) fn sends(&self, db: Incarnation, id: u128, operation: Operation) -> usize {
        let mut book = self.book();
        let floor = book.known(db);
        book.clock += 1;
        book.writes.push(Write { db, id, operation, attempts: 0, floor, answer: None });
        book.writes.len() - 1
    }

    pub(super) fn tries(&self, write: usize) {
        self.book().writes[write].attempts += 1;
    }

    pub(super) fn committed(&self, write: usize, t: u64) {
        let mut book = self.book();
        book.writes[write].answer = Some(Answer::Committed { t });
        let db = book.writes[write].db;
        book.knows(db, t);
    }

    pub(super) fn refused(&self, write: usize, sum: i64) {
        let mut book = self.book();
        book.clock += 1;
        let at = book.clock;
        book.writes[write].answer = Some(Answer::Refused { sum, at });
    }

    /// What is known to be committed before a read begins.
    pub(super) fn floor(&self, db: Incarnation) -> u64 {
        self.book().known(db)
    }

    pub(super) fn read(&self, read: Read) {
        let mut book = self.book();
        book.knows(read.db, read.contents.t);
        book.reads.push(read);
    }

    pub(super) fn observes(&self, holder: String, db: Incarnation, t: u64, contents: Contents) {
        self.book().observations.push(Observation { holder, db, t, contents });
    }

    pub(super) fn contradicts(&self, text: String) {
        self.book().contradictions.push(text);
    }

    /// A member applied an entry.
    pub(super) fn applied(&self, member: Id, at: LogPosition, command: &Bytes, result: &CommandResult) {
        let mut book = self.book();
        let book = &mut *book;
        book.clock += 1;
        let told = (command.clone(), result.clone());
        let first = book.log.entry(at.index).or_insert_with(|| told.clone());
        if *first != told {
            let text =
                format!("member {member} applied another entry at {} than others, or otherwise", at.index);
            book.contradictions.push(text);
        }
        let (Ok(Command::Batch { sections, .. }), CommandResult::Batch(results)) =
            (Command::decode(command.clone()), result)
        else {
            return;
        };
        for (section, result) in sections.into_iter().zip(results) {
            if !matches!(result, SectionResult::Applied(_)) {
                continue;
            }
            let mut lineage = section.prev_lineage;
            for (t, tx) in (section.first_t..).zip(&section.txs) {
                lineage = lineage.next(&tx.body);
                book.commits(member, section.incarnation, (t, lineage), &self.kind.decode(&tx.body));
            }
        }
    }

    /// A member took over a snapshot.
    pub(super) fn installed(&self, member: Id, state: &State) {
        let mut book = self.book();
        book.applied.retain(|(id, _), _| *id != member);
        for (db, database) in &state.databases {
            book.applied.insert((member, *db), database.t);
            let known = book.logs.get(db).and_then(|log| log.get(&database.t));
            if known.is_some_and(|known| known.lineage != database.lineage) {
                let text =
                    format!("the snapshot of member {member} is of another history at t {}", database.t);
                book.contradictions.push(text);
            }
        }
    }

    /// A member starts with nothing in memory.
    pub(super) fn restarted(&self, member: Id) {
        self.book().applied.retain(|(id, _), _| *id != member);
    }
}

impl Book {
    fn known(&self, db: Incarnation) -> u64 {
        self.known.get(&db).copied().unwrap_or_default()
    }

    fn knows(&mut self, db: Incarnation, t: u64) {
        self.clock += 1;
        let known = self.known.entry(db).or_default();
        *known = t.max(*known);
    }

    fn commits(&mut self, member: Id, db: Incarnation, (t, lineage): (u64, Lineage), record: &Record) {
        let before = self.applied.insert((member, db), t).unwrap_or_default();
        if before + 1 != t {
            self.contradictions.push(format!("member {member} applied t {t} after {before}"));
        }
        match self.committed(db, t) {
            Some(first) if first.lineage == lineage => {}
            Some(_) => self.contradictions.push(format!("member {member} has another t {t} than others")),
            None => {
                let Record { id, instant, sum: recorded_sum } = *record;
                let write = self.writes.iter().rfind(|write| (write.db, write.id) == (db, id));
                let operation = write.expect("only clients send transactions").operation;
                let after = self.model(db, t - 1).unwrap_or_default().after(id, operation);
                let committed =
                    Committed { lineage, id, instant, operation, recorded_sum, after, at: self.clock };
                self.logs.entry(db).or_default().insert(t, committed);
            }
        }
    }

    fn committed(&self, db: Incarnation, t: u64) -> Option<&Committed> {
        self.logs.get(&db)?.get(&t)
    }

    /// The contents of the model at `t`, if that is committed.
    fn model(&self, db: Incarnation, t: u64) -> Option<Contents> {
        if t == 0 { Some(Contents::default()) } else { Some(self.committed(db, t)?.after.clone()) }
    }

    /// Compares `contents` with those of the model at `t`.
    pub(super) fn compare(&self, db: Incarnation, t: u64, contents: &Contents) -> Result<(), String> {
        match self.model(db, t) {
            Some(expected) if expected == *contents => Ok(()),
            Some(expected) => Err(format!("{contents:?} in database {} instead of {expected:?}", db.0)),
            None => Err(format!("t {t} of database {}, which is not committed", db.0)),
        }
    }

    /// The t of each excision in a database, in order.
    pub(super) fn excisions(&self, db: Incarnation) -> impl Iterator<Item = u64> {
        let log = self.logs.get(&db).into_iter().flatten();
        log.filter(|(_, committed)| matches!(committed.operation, Operation::Excise { .. })).map(|(t, _)| *t)
    }

    /// The roots that became the newest: the index at which each did, its build, and itself.
    pub(super) fn roots(&self) -> Vec<(u64, Incarnation, u64, RootRef)> {
        let published = |(index, (command, result)): (&u64, &(Bytes, CommandResult))| {
            let Ok(Command::PublishRoot(publish)) = Command::decode(command.clone()) else { return None };
            let done = *result == CommandResult::Done;
            done.then_some((*index, publish.incarnation, publish.build, publish.root))
        };
        self.log.iter().filter_map(published).collect()
    }

    /// Stands for the whole: equal for equal runs.
    pub(super) fn digest(&self) -> String {
        let mut hasher = blake3::Hasher::new();
        let told =
            (&self.writes, &self.reads, &self.logs, &self.readers, &self.revoked, &self.story, self.clock);
        hasher.update(format!("{told:?} {:?}", self.roots()).as_bytes());
        hasher.finalize().to_hex().to_string()
    }
}
