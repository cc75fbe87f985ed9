//! What a database must contain after a sequence of operations. It uses neither engine.

use std::collections::BTreeSet;

/// The number of people who have notes.
pub(super) const PEOPLE: u128 = 5;

/// A transaction of the workload.
#[derive(Clone, Copy, Debug)]
pub(super) enum Operation {
    InstallSchema,
    CreateEntities,
    Add(i64),
    /// Sets the sum, and is rejected unless that is `from`.
    Swap {
        from: i64,
        to: i64,
    },
    /// Erases the current and all former notes of a person.
    Excise {
        person: u128,
    },
}

/// The contents of a database at one t.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Contents {
    pub(super) t: u64,
    pub(super) sum: i64,
    /// `None` in a database without the schema, such as those of the toy engine.
    pub(super) notes: Option<Notes>,
}

/// The notes in a database, each identified by the id of the transaction that wrote it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Notes {
    pub(super) current: BTreeSet<u128>,
    pub(super) in_history: BTreeSet<u128>,
    pub(super) in_log: BTreeSet<u128>,
}

/// The person whose note the transaction `id` replaces.
pub(super) fn person_of(id: u128) -> u128 {
    id % PEOPLE
}

impl Contents {
    /// The contents after the transaction `id` has committed `operation`.
    pub(super) fn after(&self, id: u128, operation: Operation) -> Self {
        let mut after = Self { t: self.t + 1, ..self.clone() };
        match operation {
            Operation::InstallSchema => after.notes = Some(Notes::default()),
            Operation::CreateEntities => {}
            Operation::Add(amount) => after.write(id, self.sum + amount),
            Operation::Swap { to, .. } => after.write(id, to),
            Operation::Excise { person } => after.excise(person),
        }
        after
    }

    fn write(&mut self, id: u128, sum: i64) {
        self.sum = sum;
        let Some(Notes { current, in_history, in_log }) = &mut self.notes else { return };
        current.retain(|note| person_of(*note) != person_of(id));
        for notes in [current, in_history, in_log] {
            notes.insert(id);
        }
    }

    fn excise(&mut self, person: u128) {
        let Some(Notes { current, in_history, in_log }) = &mut self.notes else { return };
        for notes in [current, in_history, in_log] {
            notes.retain(|note| person_of(*note) != person);
        }
    }
}
