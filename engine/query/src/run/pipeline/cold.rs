//! Saves round trips in a pipeline whose steps fetch segments (docs/design/reading.md#fetching-segments).
//!
//! A batch of ascending entities needs only one or two new leaves of an attribute. A step that fetches therefore gets
//! larger batches, and lookups of the same entities are fetched together. None of this runs before the first fetch.

use annals_db::{Attempts, fetches_started, overlapped};
use annals_db::{AttrId, Column, Db};

use super::RunningPipeline;
use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::radix_sort;
use crate::functions::Function;
use crate::plan::logical::{AttributeTerm, Call, CallArg};
use crate::plan::steps::{LookupBy, Step, StepKind};
use crate::run::context::Execution;
use crate::run::lookup::{BUFFERED_ROW_BYTES, most_buffered_rows};
use crate::sources::SourceKind;
use crate::values::datum::DatumColumn;
use crate::values::identify;

/// The number of segments that one batch should fetch.
const BATCH_FETCHES: usize = 64;
/// The most rows of a step's first batch, whose output may be wide.
const FIRST_BATCH_ROWS: usize = 8192;
/// A lookup is fetched early only if the steps before it are expected to keep this share of the rows.
const KEPT_ROWS: f64 = 0.7;
/// The attributes of so few entities are read from the same leaves of EAVT anyway.
const FEW_ROWS: usize = 2;

/// The state of a pipeline since its first fetch.
pub(super) struct ColdRun {
    /// the fetches of all steps
    pub(super) fetches: usize,
    steps: Vec<ColdStep>,
    /// see [`RunningPipeline::may_resize_batches`]
    pub(super) may_buffer: bool,
}

#[derive(Default)]
struct ColdStep {
    /// a batch has arrived
    has_begun: bool,
    /// the size of its batches is chosen here
    is_sized: bool,
    /// an earlier step fetches its leaves
    is_fetched_early: bool,
    /// its input rows, the rows that it read or produced for them (a wide one counts as several), and its fetches
    taken: usize,
    made: usize,
    fetches: usize,
    /// the leaves that the following lookups need for the last batch
    held: Attempts,
}

/// The counters of a thread before a step.
#[derive(Clone, Copy)]
pub(super) struct Usage {
    fetches: usize,
    datoms: u64,
}

/// A lookup of one attribute for a column of entities.
struct EntityLookup<'e> {
    db: &'e Db,
    a: AttrId,
    entities: &'e [u64],
}

impl Usage {
    #[inline]
    pub(super) fn now(run: Execution<'_, '_>) -> Usage {
        Usage { fetches: fetches_started(), datoms: run.budget.counters.borrow().datoms }
    }
}

impl RunningPipeline<'_> {
    /// Called before rows enter step `at`. Chooses the size of its first batch.
    #[cold]
    pub(super) fn prepare_cold_step(&mut self, run: Execution<'_, '_>, at: usize) {
        let is_free = self.waiting.iter().all(|waiting| waiting.step != at);
        let gains = self.is_complete && is_free && self.gains_by_large_batches(at);
        let ColdRun { steps, may_buffer, .. } = self.cold_run(run);
        let step = &mut steps[at];
        let is_first = !std::mem::replace(&mut step.has_begun, true);
        if is_first && gains && *may_buffer && !step.is_fetched_early {
            step.is_sized = true;
            self.buffer(at, self.most(run, at).min(FIRST_BATCH_ROWS));
        }
    }

    /// Records that step `at` has turned `taken` rows into `made`. Returns the size of its next batch, if it is chosen here.
    #[inline]
    pub(super) fn cold_batch_rows(
        &mut self,
        run: Execution<'_, '_>,
        at: usize,
        before: Usage,
        (taken, made): (usize, &DataFrame),
    ) -> Option<usize> {
        let fetches = fetches_started().wrapping_sub(before.fetches);
        if fetches == 0 && self.cold.is_none() {
            return None;
        }
        let (gains, is_complete) = (self.gains_by_large_batches(at), self.is_complete);
        let read = Usage::now(run).datoms.saturating_sub(before.datoms) as usize;
        let cold = self.cold_run(run);
        cold.fetches += fetches;
        let step = &mut cold.steps[at];
        step.has_begun = true;
        step.is_sized |= fetches > 0 && gains && cold.may_buffer;
        step.taken = step.taken.saturating_add(taken);
        step.made = step.made.saturating_add(made.rows.max(read).max(made.bytes() / BUFFERED_ROW_BYTES));
        step.fetches += fetches;
        let useful = step.taken.saturating_mul(BATCH_FETCHES).checked_div(step.fetches).filter(|_| gains);
        // If the caller stops early, at most a third of the work is wasted.
        let needed = if is_complete { usize::MAX } else { step.taken / 2 };
        let most = most_buffered_rows(run.budget, step.taken, step.made);
        step.is_sized.then_some(useful.unwrap_or(0).min(needed).min(most))
    }

    /// If step `at` and later ones look up attributes of entities that `frame` binds, fetches their leaves together.
    #[cold]
    pub(super) fn fetch_lookups(&mut self, run: Execution<'_, '_>, at: usize, frame: &DataFrame) {
        if frame.rows <= FEW_ROWS || self.cold_run(run).steps[at].is_fetched_early {
            return;
        }
        let (mut lookups, least) = (Vec::new(), self.estimated_input(at) * KEPT_ROWS);
        for (number, (step, operator)) in self.after.iter().enumerate().skip(at) {
            let lookup = entity_lookup(run, step, frame).filter(|_| operator.allows_large_batches());
            lookups.extend(lookup.map(|lookup| (number, lookup)));
            let passes_rows =
                matches!(step.kind, StepKind::Lookup(_) | StepKind::Bind(_) | StepKind::Filter(_));
            if lookups.is_empty() || !passes_rows || step.rows < least {
                break;
            }
        }
        if lookups.len() < 2 {
            return;
        }
        let probe = |(_, EntityLookup { db, a, entities }): &&(usize, EntityLookup<'_>)| {
            db.probe_entities_packed(*a, &radix_sort::distinct(entities.to_vec()).0, false).map(drop)
        };
        // The steps themselves report errors.
        let mut held = Attempts::default();
        held.attempt(|| overlapped(&lookups, probe).all(|found| found.is_ok()));
        held.wait();
        let steps = &mut self.cold_run(run).steps;
        steps[at].held = held;
        lookups[1..].iter().for_each(|(number, _)| steps[*number].is_fetched_early = true);
    }

    fn cold_run(&mut self, run: Execution<'_, '_>) -> &mut ColdRun {
        let may_buffer = self.cold.is_none() && self.may_resize_batches(run);
        self.cold.get_or_insert_with(|| {
            let steps = self.after.iter().map(|_| ColdStep::default()).collect();
            Box::new(ColdRun { fetches: 0, steps, may_buffer })
        })
    }

    /// False if the size of batches has an effect that must not depend on the cache. It decides the fuel that a stored
    /// function uses, what a run that stops early has read, and how many rows precede an error under a policy.
    fn may_resize_batches(&self, run: Execution<'_, '_>) -> bool {
        let is_affected = |kind: &SourceKind<'_>| {
            let SourceKind::Database(db) = kind else { return false };
            (db.0.is_restricted() && !self.is_patient) || (db.0.is_recorded() && !self.is_complete)
        };
        let is_metered = run.budget.ctx.limits.datoms < u64::MAX;
        !is_metered && !run.context.sources.kinds.iter().any(is_affected)
    }

    /// True if step `at` reads the database for each batch.
    fn gains_by_large_batches(&self, at: usize) -> bool {
        let reads = |call: &Call| {
            call.function.reads() && !matches!(call.function, Function::Query | Function::Fulltext)
        };
        let (step, operator) = &self.after[at];
        operator.allows_large_batches()
            && match &step.kind {
                StepKind::Lookup(_) | StepKind::Not(_) | StepKind::Exists(_) => true,
                StepKind::Union(_) | StepKind::Optional(..) => true,
                StepKind::Bind(bind) => reads(&bind.call),
                StepKind::Filter(call) => reads(call),
                _ => false,
            }
    }
}

/// The lookup that `step` will make, if `frame` has its entities, and making it twice has no effect.
fn entity_lookup<'e, 'a: 'e>(
    run: Execution<'_, 'a>,
    step: &Step,
    frame: &'e DataFrame,
) -> Option<EntityLookup<'e>> {
    let (db, a, key) = match &step.kind {
        StepKind::Lookup(lookup) if lookup.by == LookupBy::Entity && !lookup.many => {
            let AttributeTerm::Known(attribute) = &lookup.pattern.a else { return None };
            // A constant value may be looked up in AVET, and a transaction in the log.
            if lookup.pattern.v.is_some_and(|v| frame.constant(v).is_some()) || lookup.entity_cost.is_some() {
                return None;
            }
            (run.context.sources.database(lookup.pattern.source)?, attribute.id, lookup.key)
        }
        StepKind::Bind(bind) if bind.call.function == Function::GetElse => {
            let [CallArg::Source(source), CallArg::Var(e), CallArg::Var(a), _] = &bind.call.args[..] else {
                return None;
            };
            let db = run.context.sources.database(*source)?;
            (db, identify::attribute(db, frame.constant(*a)?).ok()?.id, *e)
        }
        _ => return None,
    };
    let FrameColumn::Data(DatumColumn::Stored(Column::Ref(entities))) = frame.col(key) else { return None };
    let is_plain = !db.view().history && !db.is_recorded() && !db.is_filtered();
    is_plain.then_some(EntityLookup { db, a, entities })
}
