//! A database in memory that takes transactions and index jobs.

use std::sync::Arc;

use annals_db::segment::MemoryPort;
use annals_db::{Context, Db, Incarnation, Options, transact};
use annals_edn::{Error, read_one};
use annals_query::Datalog;

use crate::segments::write_index;

/// The newest value of a database, and its segments.
pub struct Timeline {
    pub db: Db,
    port: Arc<MemoryPort>,
}

impl Timeline {
    /// Continues from `db`.
    pub fn at(db: Db) -> Timeline {
        Timeline { db, port: Arc::default() }
    }

    /// A new database after `transactions`.
    pub fn of(options: Options, transactions: &[&str]) -> Timeline {
        let mut timeline = Timeline::at(Db::empty(Incarnation(7), options));
        transactions.iter().for_each(|text| timeline.commit(text));
        timeline
    }

    /// Commits a transaction whose instant and client id are its t.
    pub fn try_commit(&mut self, text: &str) -> Result<(), Error> {
        let (t, functions) = (self.db.basis().0 + 1, &Datalog::default());
        let (now, client_id) = (t as i64, Some(t.into()));
        let context = Context { now, functions, client_id, ..Context::default() };
        let form = read_one(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        self.db = self.db.apply(&transact(&self.db, &form, &context)?)?;
        Ok(())
    }

    pub fn commit(&mut self, text: &str) {
        self.try_commit(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    }

    /// Moves all novelty to segments.
    pub fn index(&mut self) {
        let base = write_index(&self.db, self.port.clone());
        self.db = self.db.adopt(base).expect("the index is of this database");
    }
}
