//! Reads the transactions from which an earlier state of a database is built.
//!
//! In release 27955b6 and earlier, an excision with a cutoff removed too much from the log of data without history: also
//! the retractions of facts that were asserted after the cutoff. A replay would make those facts current again. When
//! they ended is unknown, so their assertions are omitted, as history that was not kept.

use std::sync::{Arc, Mutex, PoisonError};

use rustc_hash::{FxHashMap, FxHashSet};

use crate::Result;
use crate::database::Db;
use crate::database::log_ahead::LogAhead;
use crate::datoms::datom::Datom;
use crate::datoms::id::T;
use crate::datoms::range::{Batch, Columns, Range};
use crate::excision::Excision;
use crate::schema::bootstrap::attr;
use crate::segment::attempt::overlapped;
use crate::transaction::TxBody;

/// The log of a database, without the assertions whose retractions it has lost.
pub struct Replay<'a> {
    db: &'a Db,
    omitted: FxHashSet<Datom>,
    /// continues from one batch to the next
    ahead: Mutex<LogAhead>,
}

impl<'a> Replay<'a> {
    /// Prepares to replay the log of `db`. If an excision had a cutoff, this reads the log from there.
    ///
    /// # Errors
    /// If the store fails.
    pub fn of(db: &'a Db) -> Result<Replay<'a>> {
        let excisions = excisions_with_cutoff(db)?;
        let (mut omitted, ahead) = (FxHashSet::default(), Mutex::new(LogAhead::new(true)));
        let Some(first) = excisions.iter().map(|excision| excision.before).min() else {
            return Ok(Replay { db, omitted, ahead });
        };
        let is_exposed = |datom: &Datom| {
            let spans = |excision: &&Excision| (excision.before..excision.t).contains(&datom.t);
            datom.added && excisions.iter().filter(spans).any(|excision| excision.names(&datom.as_ref()))
        };
        let mut open = FxHashMap::default();
        db.visit_log(first, db.basis(), |datom| {
            let fact = (datom.e, datom.a, datom.v.clone());
            // A fact that is asserted twice in a row was retracted in between.
            omitted.extend(open.remove(&fact).filter(|_| datom.added));
            if is_exposed(datom) {
                open.insert(fact, datom.clone());
            }
        })?;
        let ended = |it: &Datom| Ok(db.holds(it.e, it.a, &it.v.as_ref())?.is_none().then(|| it.clone()));
        for assertion in overlapped(open.into_values(), ended) {
            omitted.extend(assertion?);
        }
        Ok(Replay { db, omitted, ahead })
    }

    /// At most `limit` transactions of `start..end`, as [`Db::log`] returns them.
    ///
    /// # Errors
    /// If the store fails.
    pub fn log(&self, start: T, end: T, limit: usize) -> Result<Vec<Arc<TxBody>>> {
        self.ahead.lock().unwrap_or_else(PoisonError::into_inner).advance(self.db, start, end);
        let mut bodies = self.db.log(start, end, limit)?;
        if !self.omitted.is_empty() {
            for body in &mut bodies {
                Arc::make_mut(body).datoms.retain(|datom| !self.omitted.contains(datom));
            }
        }
        Ok(bodies)
    }
}

fn excisions_with_cutoff(db: &Db) -> Result<Vec<Excision>> {
    let (past, mut batch, mut ts) = (db.history(), Batch::new(None), FxHashSet::default());
    let mut scan = past.scan(&Range::attr(attr::EXCISE_BEFORE_T), Columns::T);
    while scan.next(&mut batch)? {
        ts.extend(batch.t.iter().copied());
    }
    let mut excisions = Vec::new();
    for t in ts {
        for body in db.log(T(t), T(t + 1), 1)? {
            excisions.extend(Excision::all_of(&body, db.schema()));
        }
    }
    Ok(excisions)
}
