//! Searches the log for facts that the indexes have dropped, without occupying the writer.
//!
//! A revert reads every transaction since the reverted one, and a write to an id without facts reads those that no earlier
//! such write has. A writer reads only a short part of that. If it is not enough, the evaluation fails and leaves its scans in
//! [`LogScans`]. The writer then runs them on another thread, and evaluates the request again. Committed transactions never
//! change, so that evaluation reads only those that have followed.
//!
//! A scan has no limit, because unrelated writes would then make a revert expire.

use std::sync::atomic::Ordering;

use annals_edn::{Code, Error};
use rustc_hash::FxHashSet;

use crate::Result;
use crate::database::{Db, Incarnation, rest_of};
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::value::Value;
use crate::transaction::TxBody;
use crate::tx::functions::Caller;

/// The datoms that one evaluation in a writer may scan, which takes a few milliseconds.
const WRITER_DATOMS: u64 = if cfg!(test) { 8 } else { 20_000 };
/// The number of transactions that are read at a time outside the writer.
const LOG_BATCH: usize = 16;

/// The scans that one request needs, and how far they have got.
#[derive(Default)]
pub struct LogScans {
    scans: Vec<LogScan>,
    /// whether it also needs [`Db::read_retractions`], whose progress the database keeps
    reads_retractions: bool,
    /// whether the last evaluation failed for lack of them
    is_needed: bool,
    /// the number of runs since the last new scan
    runs: u32,
    /// the error of the last run
    failure: Option<Error>,
    /// the number of datoms that the current evaluation may still scan
    budget: u64,
}

/// The search for facts of `entities` that were asserted before `t`, and retracted after it.
#[derive(Clone)]
struct LogScan {
    incarnation: Incarnation,
    t: T,
    entities: FxHashSet<EntityId>,
    /// the first transaction that has not been read
    next: T,
    /// the facts that were asserted from `t` on, and not retracted
    asserted: FxHashSet<(EntityId, AttrId, Value)>,
    /// the retractions of older facts
    found: Vec<Datom>,
}

impl LogScans {
    /// Prepares for an evaluation. If [`LogScans::is_needed`] after that, its result must be discarded.
    pub fn begin(&mut self) {
        // The budget grows while the log outruns the scans, so that every request ends.
        self.budget = WRITER_DATOMS << self.runs.saturating_sub(1).min(32);
        self.is_needed = false;
    }

    /// Whether the request must wait for [`LogScans::run`], and then be evaluated again.
    #[must_use]
    pub fn is_needed(&self) -> bool {
        self.is_needed
    }

    /// Leaves it to the next evaluation whether the request must wait. The progress of the scans is kept.
    pub fn postpone(&mut self) {
        self.is_needed = false;
    }

    /// Continues the scans to the basis of `committed`. The next evaluation reports a failure.
    pub fn run(&mut self, committed: &Db, is_cancelled: impl Fn() -> bool) {
        (self.is_needed, self.runs) = (false, self.runs + 1);
        let mut scans = self.scans.iter_mut().filter(|scan| scan.incarnation == committed.incarnation());
        let advance = |scan: &mut LogScan| scan.advance(committed, LOG_BATCH, |_| !is_cancelled()).map(drop);
        self.failure = scans.try_for_each(advance).err();
        if self.reads_retractions && self.failure.is_none() {
            self.failure = committed.read_retractions(LOG_BATCH, |_| !is_cancelled()).err();
        }
    }

    /// Finishes `scan` within the budget, or else records it and finds nothing. `db` may be speculative, so no progress on it
    /// is kept.
    fn finish(&mut self, db: &Db, scan: LogScan) -> Result<Vec<Datom>> {
        self.failure.take().map_or(Ok(()), Err)?;
        let known = self.scans.iter().find(|known| known.covers(&scan));
        let (is_new, mut rest) = (known.is_none(), known.unwrap_or(&scan).clone());
        let is_affordable =
            |body: &TxBody| spend(&mut self.budget, if body.t == scan.t { 0 } else { cost(body) });
        if rest.advance(db, 1, is_affordable)? {
            return Ok(rest.found);
        }
        self.is_needed = true;
        if is_new {
            self.scans.push(scan);
            self.runs = 0;
        }
        Ok(Vec::new())
    }

    /// As [`LogScans::finish`], for [`Db::read_retractions`].
    fn finish_retractions(&mut self, db: &Db) -> Result<()> {
        self.failure.take().map_or(Ok(()), Err)?;
        if db.read_retractions(1, |body| spend(&mut self.budget, cost(body)))? {
            return Ok(());
        }
        (self.is_needed, self.reads_retractions) = (true, true);
        Err(waiting())
    }
}

fn cost(body: &TxBody) -> u64 {
    1 + body.datoms.len() as u64
}

/// Returns whether some of `budget` is left.
fn spend(budget: &mut u64, amount: u64) -> bool {
    *budget = budget.saturating_sub(amount);
    *budget > 0
}

fn waiting() -> Error {
    Error::new(Code::Overloaded, "the transaction is waiting for a scan of the log")
}

fn cancelled() -> Error {
    Error::new(Code::Cancelled, "the scan of the log was cancelled")
}

/// The retractions after `t` of facts that `entities` had before it. In a writer, they may be incomplete, which
/// [`check_complete`] reports once all scans are known.
///
/// # Errors
/// `CANCELLED`, and store errors.
pub(super) fn ended_older_facts(
    db: &Db,
    t: T,
    entities: FxHashSet<EntityId>,
    caller: &Caller<'_>,
) -> Result<Vec<Datom>> {
    let (incarnation, asserted) = (db.incarnation(), FxHashSet::default());
    let mut scan = LogScan { incarnation, t, entities, next: t, asserted, found: Vec::new() };
    if let Some(scans) = caller.log_scans {
        return scans.borrow_mut().finish(db, scan);
    }
    let is_complete = scan.advance(db, LOG_BATCH, |_| !is_cancelled(caller))?;
    if is_complete { Ok(scan.found) } else { Err(cancelled()) }
}

/// Completes [`Db::read_retractions`].
///
/// # Errors
/// As [`ended_older_facts`] and [`check_complete`].
pub(in crate::tx) fn read_retractions(db: &Db, caller: &Caller<'_>) -> Result<()> {
    if let Some(scans) = caller.log_scans {
        return scans.borrow_mut().finish_retractions(db);
    }
    let is_complete = db.read_retractions(LOG_BATCH, |_| !is_cancelled(caller))?;
    if is_complete { Ok(()) } else { Err(cancelled()) }
}

/// # Errors
/// `OVERLOADED`, which the writer does not deliver, if a scan was too long for it.
pub(in crate::tx) fn check_complete(caller: &Caller<'_>) -> Result<()> {
    if caller.log_scans.is_some_and(|scans| scans.borrow().is_needed) { Err(waiting()) } else { Ok(()) }
}

fn is_cancelled(caller: &Caller<'_>) -> bool {
    caller.supervisor.is_some_and(|supervisor| supervisor.cancellation().load(Ordering::Relaxed))
}

impl LogScan {
    fn covers(&self, other: &LogScan) -> bool {
        (self.incarnation, self.t) == (other.incarnation, other.t)
            && self.entities.is_superset(&other.entities)
    }

    /// Reads the log of `db`, `batch` transactions at a time, while `proceed` accepts them. Returns true at its end.
    fn advance(&mut self, db: &Db, batch: usize, mut proceed: impl FnMut(&TxBody) -> bool) -> Result<bool> {
        for start in (self.next.0..=db.basis().0).step_by(batch) {
            for body in db.log(T(start), T(db.basis().0 + 1), batch)? {
                if !proceed(&body) {
                    return Ok(false);
                }
                self.read(db, &body)?;
            }
        }
        Ok(true)
    }

    fn read(&mut self, db: &Db, body: &TxBody) -> Result<()> {
        if body.datoms.iter().any(|datom| self.entities.contains(&datom.e)) {
            // Without the retractions that only end an excised fact.
            let changes = rest_of(&[], db, body)?;
            let datoms = changes.as_ref().unwrap_or(body).datoms.iter();
            for datom in datoms.filter(|datom| self.entities.contains(&datom.e)) {
                let fact = (datom.e, datom.a, datom.v.clone());
                if datom.added {
                    self.asserted.insert(fact);
                } else if body.t > self.t && !self.asserted.remove(&fact) {
                    self.found.push(datom.clone());
                }
            }
        }
        self.next = T(body.t.0 + 1);
        Ok(())
    }
}
