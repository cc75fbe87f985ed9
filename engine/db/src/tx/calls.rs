//! Rejects a transaction in which a call of a stored function would lose an update
//! (docs/design/writing.md#calls-that-depend-on-each-other).
//!
//! Every call reads db-before. That is right only if it would return the same after the forms that precede it. Expansion
//! logs the calls in [`Calls`], and the checks run when the datoms are known:
//!
//! - [`stale`] runs a call again if an earlier form has changed what it read.
//! - [`overlaps`] finds the changes that several parts of the transaction make, and that would merge into one.
//!
//! [`branch`] holds the database value for such runs, [`numbers`] prepares those of a call with numbered tempids, and
//! [`conflict`] has the errors.

mod branch;
mod conflict;
mod numbers;
mod overlaps;
mod stale;

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;

use annals_edn::Edn;
use rustc_hash::FxHashSet;

use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId};
use crate::reads::{Read, Recorder, Region};
use crate::schema::{Cardinality, TupleKind};
use crate::transaction::TxBody;
use crate::tx::functions::{Caller, Function, Update};
use crate::tx::op::ResolvedFact;
use crate::tx::paths::{Order, Place};
use crate::tx::places::FactPlaces;
use crate::tx::temp::TempidEntities;
pub(super) use conflict::explain_conflicting_datoms;

/// What the calls of one transaction have read.
#[derive(Default)]
pub(super) struct Calls {
    has_any: bool,
    /// several rows of a call have resulted in one form, which may be a call that updates a value
    has_repeated_rows: bool,
    /// the calls that a check may run again, by ascending place
    logged: Vec<LoggedCall>,
    reads: Vec<Read>,
    built_in_reads: Vec<BuiltInRead>,
    /// db-before with its recorder, once a call has needed it
    recorded: Option<(Db, Arc<Recorder>)>,
}

struct LoggedCall {
    place: Place,
    function: Function,
    args: Vec<Edn>,
    /// its part of [`Calls::reads`]
    reads: Range<usize>,
    /// its query has taken a tempid for an entity without facts
    reads_tempid: bool,
    updates: Vec<Update>,
}

/// A built-in operation whose effect depends on the values of one attribute of an entity.
#[derive(Clone, Copy)]
pub(super) struct BuiltInRead {
    pub(super) place: Place,
    pub(super) e: EntityId,
    pub(super) a: AttrId,
}

/// A transaction that has passed all other checks.
pub(super) struct Evaluated<'a> {
    /// what the caller can read of db-before, with the attributes that the transaction creates on first use
    pub(super) db: &'a Db,
    pub(super) creates_attributes: bool,
    pub(super) body: &'a TxBody,
    pub(super) places: &'a FactPlaces,
    pub(super) deleted: &'a FxHashSet<EntityId>,
    pub(super) tempids: &'a TempidEntities,
    pub(super) caller: &'a Caller<'a>,
}

/// A call that is about to run.
pub(super) struct PendingCall<'a> {
    pub(super) place: Place,
    pub(super) function: Function,
    pub(super) args: &'a [Edn],
    /// whether an earlier form may have changed something
    pub(super) follows_writes: bool,
}

impl Calls {
    /// Runs `call` on `db`, and returns its tx-data.
    pub(super) fn run(&mut self, db: &Db, caller: &Caller<'_>, call: PendingCall<'_>) -> Result<Edn> {
        self.has_any = true;
        let (first_read, reads_tempid) = (self.reads.len(), Cell::new(false));
        let note_tempid = |_: &Edn| {
            reads_tempid.set(true);
            None
        };
        let expansion = if !call.follows_writes {
            caller.call(db, &call.function, call.args, &note_tempid)?
        } else if db.is_recorded() {
            // A value has one recorder, and that of a serializable transaction must see these reads.
            self.reads.push(Read::Region(Box::new(Region::of(None))));
            caller.call(db, &call.function, call.args, &note_tempid)?
        } else {
            let (db, recorder) = self.recorded.get_or_insert_with(|| {
                let recorder = Arc::new(Recorder::new(usize::MAX));
                (db.recorded(recorder.clone()), recorder)
            });
            let expansion = caller.call(db, &call.function, call.args, &note_tempid);
            recorder.drain_into(&mut self.reads);
            expansion?
        };
        self.has_repeated_rows |= expansion.updates.iter().any(|update| update.is_repeated);
        if call.follows_writes
            || reads_tempid.get()
            || self.has_repeated_rows
            || !expansion.updates.is_empty()
            || call.args.iter().any(|arg| numbers::has_negative(arg, &|_| true))
        {
            self.logged.push(LoggedCall {
                place: call.place,
                function: call.function,
                args: call.args.to_vec(),
                reads: first_read..self.reads.len(),
                reads_tempid: reads_tempid.get(),
                updates: expansion.updates,
            });
        }
        Ok(expansion.tx_data)
    }

    pub(super) fn note_built_in(&mut self, read: BuiltInRead) {
        self.built_in_reads.push(read);
    }

    /// O(datoms + reads), unless a call must run again.
    ///
    /// # Errors
    /// `CALL_CONFLICT`; `FUEL_EXHAUSTED`; store errors.
    pub(super) fn check(&self, tx: &Evaluated<'_>) -> Result<()> {
        if !self.has_any {
            return Ok(());
        }
        overlaps::check(self, tx)?;
        stale::check(self, tx)
    }
}

impl Evaluated<'_> {
    fn order(&self, place: Place) -> Order {
        self.places.paths().order(place)
    }

    /// The innermost call that has returned the form at `place`.
    fn owner(&self, place: Place) -> Option<Place> {
        self.places.paths().calls(place).next().map(|(call, _)| call)
    }

    /// Whether an argument of `call` contains a negative number that the transaction uses as a tempid.
    fn has_numbered_tempid(&self, call: &LoggedCall) -> bool {
        let is_tempid = |number: &Edn| self.tempids.get(number).is_some();
        self.tempids.temps.has_numbers() && call.args.iter().any(|arg| numbers::has_negative(arg, &is_tempid))
    }

    fn is_many(&self, a: AttrId) -> bool {
        self.db.schema().attribute(a).is_some_and(|attribute| attribute.cardinality == Cardinality::Many)
    }

    /// The datoms about one attribute of an entity.
    fn datoms(&self, e: EntityId, a: AttrId) -> &[Datom] {
        let datoms = &self.body.datoms;
        let rest = &datoms[datoms.partition_point(|datom| (datom.e, datom.a) < (e, a))..];
        &rest[..rest.partition_point(|datom| (datom.e, datom.a) == (e, a))]
    }

    /// False for a fact that db-before already agrees with.
    fn is_change(&self, fact: &ResolvedFact) -> bool {
        let compare = |datom: &Datom| {
            datom.added.cmp(&fact.added).then_with(|| datom.v.as_ref().cmp_class(&fact.v.as_ref()))
        };
        self.datoms(fact.e, fact.a).binary_search_by(compare).is_ok()
    }

    /// The first form that causes `datom`. The datoms that the database adds, such as the principal, have none.
    fn origin(&self, datom: &Datom) -> Option<Place> {
        let attribute = self.db.schema().attribute(datom.a)?;
        if let Some(TupleKind::Composite(members)) = &attribute.tuple {
            let changes = members.iter().flat_map(|member| self.datoms(datom.e, *member));
            return changes.filter_map(|change| self.origin(change)).min_by_key(|place| self.order(*place));
        }
        let mut facts = self.places.about(datom.e, datom.a);
        // The assertion of a single value also causes the retraction of the old one.
        if datom.added || attribute.cardinality == Cardinality::Many {
            let compare = |fact: &ResolvedFact| {
                fact.added.cmp(&datom.added).then_with(|| fact.v.as_ref().cmp_class(&datom.v.as_ref()))
            };
            facts = &facts[facts.partition_point(|fact| compare(fact).is_lt())..];
            facts = &facts[..facts.partition_point(|fact| compare(fact).is_eq())];
        }
        facts.iter().map(|fact| fact.place).min_by_key(|place| self.order(*place))
    }
}
