//! Nested queries: `[(q '[:find …] $ ?x) ?result]`.
//!
//! Each distinct argument tuple of a call is numbered and evaluated once per run. New tuples are evaluated in one batch
//! ([`at_once`]) if that gives the same results ([`value_places`]). A batch that fails is bisected until the failing
//! tuple is found.

mod allowance;
mod answers;
mod at_once;
mod value_places;

use std::cell::{Cell, RefCell};
use std::sync::{Arc, OnceLock};

use annals_edn::{Code, Edn, Error};

use crate::functions::{Evaluated, Nested, Operand, stops};
use crate::prepared::Prepared;
use crate::prepared::prepared_cell::{PreparedCell, PreparedWithNote};
use crate::result::rows::{RowBatch, Rows};
use crate::run::budget::{Budget, Counters, QueryCtx};
use crate::run::nested::{NestedQueries, NestedRun};
use crate::run::resources::Resources;
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn};
use allowance::Allowance;
use answers::{NumberedAnswers, SHARE, columns, taken_apart};
use at_once::{AtOnce, split};

/// The maximum nesting depth of queries.
const MAX_NESTED: usize = 16;

/// The maximum number of calls whose results are cached.
const CALLS: usize = 64;

/// The fixed overhead of a run, in nanoseconds.
const RUN: f64 = 15_000.0;

/// The one-time cost of preparing the batched form of a query, in nanoseconds.
const PREPARING: f64 = 100_000.0;

/// Nested queries, prepared once for all runs of the outer one.
pub(crate) type NestedCell = PreparedCell<NestedQuery>;

/// The note stored with a prepared nested query.
pub(crate) struct NestedQuery {
    form: Edn,
    /// the batched form, prepared on first use
    at_once: OnceLock<AtOnce>,
}

/// Runs nested queries under the cancellation flag and the limits of the outer query.
pub(crate) struct NestedQueryRunner<'a> {
    ctx: QueryCtx<'a>,
    prepared: Arc<NestedCell>,
    resources: Option<Arc<Resources>>,
    /// the cached results of each call
    known: RefCell<Vec<NumberedAnswers>>,
    /// recorded only in a measured run
    runs: RefCell<Vec<NestedRun>>,
    /// rows read and produced: all nested queries of a run share its budgets
    spent: Cell<(u64, u64)>,
}

thread_local! {
    static DEPTH: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Increments the nesting depth until it is dropped.
struct NestingGuard;

impl NestingGuard {
    fn enter() -> Result<NestingGuard, Error> {
        let depth = DEPTH.get() + 1;
        if depth > MAX_NESTED {
            let message = format!("nested queries exceed the maximum depth of {MAX_NESTED}");
            return Err(Error::new(Code::QueryTooComplex, message).with("limit", MAX_NESTED));
        }
        DEPTH.set(depth);
        Ok(NestingGuard)
    }
}

impl Drop for NestingGuard {
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
    }
}

impl<'a> NestedQueryRunner<'a> {
    /// Creates a runner for the outer query's `ctx`.
    pub(crate) fn new(
        ctx: QueryCtx<'a>,
        prepared: Arc<NestedCell>,
        resources: Option<Arc<Resources>>,
    ) -> NestedQueryRunner<'a> {
        NestedQueryRunner {
            ctx,
            prepared,
            resources,
            known: RefCell::default(),
            runs: RefCell::default(),
            spent: Cell::default(),
        }
    }
}

impl NestedQueries for NestedQueryRunner<'_> {
    fn spent(&self) -> (u64, u64) {
        self.spent.get()
    }

    fn runs(&self) -> Vec<NestedRun> {
        self.runs.borrow().clone()
    }

    fn fork(&self) -> Box<dyn NestedQueries + '_> {
        Box::new(NestedQueryRunner::new(self.ctx, self.prepared.clone(), self.resources.clone()))
    }
}

impl Nested for NestedQueryRunner<'_> {
    fn called(&self, calls: usize, bytes: usize) -> Result<(), Error> {
        let (datoms, produced) = self.spent.get();
        let produced = produced + calls as u64;
        self.spent.set((datoms, produced));
        let budget = self.budget();
        budget.check()?;
        budget.check_rows(produced)?;
        budget.check_bytes(bytes)
    }

    fn run(&self, query: &Edn, args: &[Operand<'_>]) -> Result<Datum, Error> {
        self.single(query, &arguments(args, 0))
    }

    fn run_each(&self, query: &Edn, args: &[Operand<'_>], rows: usize) -> Evaluated {
        let mut known = self.known.borrow_mut();
        let at = known.iter().position(|known| known.are_of(query, args));
        let mut answers = at.map_or_else(|| NumberedAnswers::new(query, args), |at| known.swap_remove(at));
        // Queries nested in this one have their own runner.
        drop(known);
        let asked = answers.number(args, rows, self.ctx.limits.bytes);
        let budget = self.budget();
        let mut allowance = Allowance::new(&budget);
        answers.add(self.answer(&DistinctArguments { query, args, rows: &asked.new }, &mut allowance));
        let alone = |row| allowance.ask(|| self.single(query, &arguments(args, row as usize)));
        let evaluated = answers.of(&asked, alone);
        let mut known = self.known.borrow_mut();
        known.push(answers);
        let is_much = |known: &[NumberedAnswers]| {
            known.iter().map(NumberedAnswers::bytes).sum::<usize>() > self.ctx.limits.bytes / SHARE
        };
        while known.len() > CALLS || (known.len() > 1 && is_much(&known)) {
            known.remove(0);
        }
        evaluated
    }
}

/// Rows that pass distinct argument tuples to a query.
#[derive(Clone, Copy)]
struct DistinctArguments<'q> {
    query: &'q Edn,
    args: &'q [Operand<'q>],
    rows: &'q [u32],
}

impl NestedQueryRunner<'_> {
    /// Evaluates all argument tuples, until `allowance` is exhausted.
    fn answer(
        &self,
        asked: &DistinctArguments<'_>,
        allowance: &mut Allowance<'_, '_>,
    ) -> Vec<Result<Datum, Error>> {
        match allowance.check().and_then(|()| self.at_once(asked)) {
            Ok(Some(answers)) => answers.into_iter().map(|answer| allowance.ask(|| Ok(answer))).collect(),
            Ok(None) => {
                let single = |row: &u32| self.single(asked.query, &arguments(asked.args, *row as usize));
                asked.rows.iter().map(|row| allowance.ask(|| single(row))).collect()
            }
            // Bisect: one tuple may have failed, or the whole batch may not fit in memory.
            Err(error) if !stops(&error) && allowance.check().is_ok() => {
                let (first, second) = asked.rows.split_at(asked.rows.len() / 2);
                let mut answers = self.answer(&DistinctArguments { rows: first, ..*asked }, allowance);
                answers.extend(self.answer(&DistinctArguments { rows: second, ..*asked }, allowance));
                answers
            }
            Err(error) => asked.rows.iter().map(|_| allowance.ask(|| Err(error.clone()))).collect(),
        }
    }

    /// A budget with the outer query's limits, for checking results.
    fn budget(&self) -> Budget<'_> {
        Budget { ctx: self.ctx, counters: RefCell::default(), meter: None }
    }

    /// Evaluates all tuples in one run. `None` if they must be evaluated individually, or that is estimated to be
    /// faster.
    fn at_once(&self, asked: &DistinctArguments<'_>) -> Result<Option<Vec<Datum>>, Error> {
        let Some(first) = asked.rows.first().filter(|_| asked.rows.len() > 1) else { return Ok(None) };
        let _level = NestingGuard::enter()?;
        let args = arguments(asked.args, *first as usize);
        let Ok(kept) = self.prepared(asked.query, &args) else { return Ok(None) };
        let singly = asked.rows.len() as f64 * (RUN + kept.prepared.expected(&args)?);
        if singly < PREPARING && kept.note.at_once.get().is_none() {
            return Ok(None);
        }
        let new = || AtOnce::new(asked.query, asked.args, &args, self.resources.clone());
        let (known, other) = (kept.note.at_once.get_or_init(new), OnceLock::new());
        let at_once = if known.is_for(asked.args) { known } else { other.get_or_init(new) };
        let questions: Vec<DatumColumn> =
            columns(asked.args).map(|column| column.gather(asked.rows)).collect();
        let take = |rows: Rows<'_>| self.taken(asked.query, rows, true);
        let found = match at_once.run(&questions, &args, self.left(), singly, take)? {
            Some(Err(error)) if error.code() == Code::RowsBudgetExceeded => return Ok(None),
            Some(found) => found?,
            None => return Ok(None),
        };
        let (found, groups) = split(&questions, found, &self.budget().pace())?;
        let shown = |at: u32| at_once.shown(groups.of(at));
        let groups: Vec<&[u32]> = (0..asked.rows.len() as u32).map(shown).collect();
        taken_apart(&kept.prepared, &args, self.ctx.cancel, &found, &groups).map(Some)
    }

    fn single(&self, query: &Edn, args: &[Argument]) -> Result<Datum, Error> {
        let _level = NestingGuard::enter()?;
        let kept = self.prepared(query, args)?;
        let rows = kept.prepared.run(args, self.left())?;
        let found = self.taken(query, rows, false)?;
        let all: Vec<u32> = (0..found.rows as u32).collect();
        let mut answers = taken_apart(&kept.prepared, args, self.ctx.cancel, &found, &[&all])?;
        Ok(answers.pop().unwrap_or(Datum::Nil))
    }

    fn prepared(&self, query: &Edn, args: &[Argument]) -> Result<Arc<PreparedWithNote<NestedQuery>>, Error> {
        let prepare = || {
            let note = NestedQuery { form: query.clone(), at_once: OnceLock::new() };
            Ok((Prepared { resources: self.resources.clone(), ..Prepared::new(query, args)? }, note))
        };
        self.prepared.get(args, |known| known.form == *query, prepare)
    }

    /// The context with the limits that remain for this run's nested queries.
    fn left(&self) -> QueryCtx<'_> {
        let ((datoms, produced), mut ctx) = (self.spent.get(), self.ctx);
        ctx.limits.datoms = ctx.limits.datoms.saturating_sub(datoms);
        ctx.limits.rows = ctx.limits.rows.saturating_sub(produced);
        ctx
    }

    /// Collects all rows of a run and charges its usage, unless it fails and, with `tried`, will be retried another
    /// way.
    fn taken(&self, query: &Edn, mut rows: Rows<'_>, tried: bool) -> Result<RowBatch, Error> {
        let (mut all, budget) = (RowBatch::default(), self.budget());
        let end = loop {
            match rows.next() {
                Ok(Some(batch)) => {
                    all.append(batch);
                    if let Err(error) = budget.check_bytes(all.rows * all.columns.len() * size_of::<Datum>())
                    {
                        break Err(error);
                    }
                }
                Ok(None) => break Ok(all),
                Err(error) => break Err(error),
            }
        };
        if self.ctx.reads.is_some() {
            rows.as_nested(query.clone()).add_to(&mut self.runs.borrow_mut());
        }
        if !tried || end.as_ref().err().is_none_or(stops) {
            let Counters { datoms, produced, .. } = rows.counters();
            let spent = self.spent.get();
            // Charge one extra row, so that a call with an empty result is not free.
            self.spent.set((spent.0 + datoms, spent.1 + produced + 1));
        }
        end
    }
}

/// The arguments of a nested query for one row.
fn arguments(args: &[Operand<'_>], row: usize) -> Vec<Argument> {
    let argument = |arg: &Operand<'_>| match arg {
        Operand::Db(db) => Argument::Db((*db).clone()),
        Operand::Form(form) => Argument::Form((*form).clone()),
        arg => Argument::Data(arg.at(row)),
    };
    args.iter().map(argument).collect()
}
