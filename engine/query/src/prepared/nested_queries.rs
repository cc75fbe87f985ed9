//! Nested queries: `[(q '[:find …] $ ?x) ?result]`.
//!
//! Each distinct argument tuple of a call is numbered and evaluated once per run. New tuples are evaluated in one batch
//! ([`at_once`]) if that gives the same results ([`value_places`]). A batch that fails is bisected until the failing
//! tuple is found. Results are cached ([`cache`]) in columns ([`answers`]).

mod allowance;
mod answers;
mod at_once;
mod cache;
mod value_places;

use std::cell::{Cell, RefCell};
use std::sync::{Arc, OnceLock};

use annals_db::outside_attempt;
use annals_edn::{Code, Edn, Error};

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::identity::{packed, shared_tuples};
use crate::batches::nils::is_nil;
use crate::functions::{Evaluated, Nested, Operand, stops};
use crate::optimizations::Optimization;
use crate::prepared::Prepared;
use crate::prepared::dialects::Dialects;
use crate::prepared::planning::Plans;
use crate::prepared::prepared_cell::{PreparedCell, PreparedWithNote};
use crate::result::rows::complete::with_all_rows;
use crate::result::rows::{RowBatch, Rows};
use crate::run::budget::{Budget, Counters, QueryCtx};
use crate::run::nested::{NestedQueries, NestedRows, NestedRun};
use crate::run::paced::{self, RowPairs};
use crate::run::resources::Resources;
use crate::syntax::ast::{Binding, Input};
use crate::syntax::check::nullable::check_computed_subquery;
use crate::syntax::parse::mentions_construct;
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn};
use allowance::Allowance;
use answers::{AnswerForm, Answers, FoundRows};
use at_once::AtOnce;
use cache::{CallCache, SHARE, columns};

/// The maximum nesting depth of queries.
const MAX_NESTED: usize = 16;

/// The maximum number of calls whose results are cached.
const CALLS: usize = 64;

/// The fixed overhead of a run, in nanoseconds.
const RUN: f64 = 15_000.0;

/// The one-time cost of preparing the batched form of a query, in nanoseconds.
const PREPARING: f64 = 100_000.0;

/// Nested queries, prepared once for all runs of the outer one.
pub(crate) struct NestedCell {
    queries: PreparedCell<NestedQuery>,
    /// runs on different databases use it
    is_shared: bool,
}

/// The note stored with a prepared nested query.
struct NestedQuery {
    form: Edn,
    /// the batched form, prepared on first use
    at_once: OnceLock<AtOnce>,
}

impl NestedCell {
    pub(super) fn new(is_shared: bool) -> NestedCell {
        NestedCell { queries: PreparedCell::default(), is_shared }
    }

    /// The estimated memory of the queries, with the batched forms that have been prepared.
    pub(super) fn bytes(&self) -> usize {
        self.queries.bytes_with_notes(|note| note.at_once.get().map_or(0, AtOnce::bytes))
    }
}

/// Runs nested queries under the cancellation flag and the limits of the outer query.
pub(crate) struct NestedQueryRunner<'a> {
    ctx: QueryCtx<'a>,
    prepared: Arc<NestedCell>,
    /// those of the outer query
    dialects: Dialects,
    resources: Option<Arc<Resources>>,
    /// the cached results of each call
    known: RefCell<Vec<CallCache>>,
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
        dialects: Dialects,
        resources: Option<Arc<Resources>>,
    ) -> NestedQueryRunner<'a> {
        NestedQueryRunner {
            ctx,
            prepared,
            dialects,
            resources,
            known: RefCell::default(),
            runs: RefCell::default(),
            spent: Cell::default(),
        }
    }
}

impl NestedQueries for NestedQueryRunner<'_> {
    fn join_each(
        &self,
        budget: &Budget<'_>,
        query: &Edn,
        args: &[Operand<'_>],
        rows: usize,
        binding: &Binding,
    ) -> Result<Option<NestedRows>, Error> {
        let prepared = self.prepared(query, &arguments(args, 0)).ok();
        let form = prepared.and_then(|kept| AnswerForm::rows_for(&kept.prepared.checked().query, binding));
        let join = |cache: &CallCache, of_row: &[u32]| joined(budget, cache, of_row, binding);
        form.map(|form| self.with_answers(query, args, rows, form, join)).transpose()
    }

    fn spent(&self) -> (u64, u64) {
        self.spent.get()
    }

    fn runs(&self) -> Vec<NestedRun> {
        self.runs.borrow().clone()
    }

    fn fork(&self) -> Box<dyn NestedQueries + '_> {
        Box::new(NestedQueryRunner::new(
            self.ctx,
            self.prepared.clone(),
            self.dialects.clone(),
            self.resources.clone(),
        ))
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
        let answers = self.single(query, &arguments(args, 0), AnswerForm::Values)?;
        Ok(answers.column(0).map_or(Datum::Nil, |values| values.get(0)))
    }

    fn run_each(&self, query: &Edn, args: &[Operand<'_>], rows: usize) -> Evaluated {
        self.with_answers(query, args, rows, AnswerForm::Values, |cache, of_row| {
            let values = cache.answers.column(0).unwrap_or(&FrameColumn::Absent);
            let values = of_row.iter().map(|number| values.get(*number as usize)).collect();
            Evaluated { column: shared_tuples(values), errors: cache.errors(of_row) }
        })
    }
}

/// Pairs each row with the rows of its result, whose number is in `of_row`.
fn joined(
    budget: &Budget<'_>,
    cache: &CallCache,
    of_row: &[u32],
    binding: &Binding,
) -> Result<NestedRows, Error> {
    let (answers, mut pairs) = (&cache.answers, RowPairs::default());
    let total = of_row.iter().map(|number| answers.rows_of(*number).len()).sum();
    budget.check_size(total, binding.vars().count())?;
    // A scalar binding rejects nil.
    let scalars = answers.column(0).filter(|_| matches!(binding, Binding::Scalar(_)));
    for (row, number) in (0..).zip(of_row) {
        let rows = answers.rows_of(*number);
        if rows.is_empty() || !scalars.is_some_and(|col| is_nil(col, rows.start as usize)) {
            pairs.add_range(budget, row, rows.start, rows.end)?;
        }
    }
    let positions: Vec<usize> = match binding {
        Binding::Tuple(slots) | Binding::Relation(slots) => {
            (0..slots.len()).filter(|at| slots[*at].is_some()).collect()
        }
        _ => binding.vars().map(|_| 0).collect(),
    };
    let mut columns = Vec::with_capacity(positions.len());
    for at in positions {
        columns.push(
            match answers.column(at).map(|col| paced::frame_column(budget, col, &pairs.right)).transpose()? {
                Some(FrameColumn::Data(DatumColumn::Any(values))) => {
                    packed(DatumColumn::from_computed(values))
                }
                Some(typed) => typed,
                None => FrameColumn::Data(DatumColumn::empty()),
            },
        );
    }
    Ok(NestedRows { rows: pairs.left, columns, errors: cache.errors(of_row) })
}

/// Rows that pass distinct argument tuples to a query.
#[derive(Clone, Copy)]
struct DistinctArguments<'q> {
    query: &'q Edn,
    args: &'q [Operand<'q>],
    rows: &'q [u32],
}

impl NestedQueryRunner<'_> {
    /// Evaluates the argument tuples that are not cached. Calls `read` with the cache and the result number of each row.
    fn with_answers<R>(
        &self,
        query: &Edn,
        args: &[Operand<'_>],
        rows: usize,
        form: AnswerForm,
        read: impl FnOnce(&CallCache, &[u32]) -> R,
    ) -> R {
        let share = self.ctx.limits.bytes / SHARE;
        let mut known = self.known.borrow_mut();
        let cache =
            known.iter().position(|known| known.is_of(query, args, form)).map(|at| known.swap_remove(at));
        // Queries nested in this one have their own runner.
        drop(known);
        let cache = cache.filter(|cache| cache.bytes() <= share);
        let mut cache = cache.unwrap_or_else(|| CallCache::new(query, args, form));
        let (numbered, budget) = (cache.number(args, rows), self.budget());
        let (batched, alone) = numbered.new.split_at(numbered.batched);
        let mut allowance = Allowance::new(&budget);
        self.answer(&DistinctArguments { query, args, rows: batched }, &mut allowance, &mut cache.answers);
        self.answer_singly(
            &DistinctArguments { query, args, rows: alone },
            &mut allowance,
            &mut cache.answers,
        );
        let result = read(&cache, &numbered.of_row);
        let mut known = self.known.borrow_mut();
        known.push(cache);
        while known.len() > CALLS
            || (known.len() > 1 && known.iter().map(CallCache::bytes).sum::<usize>() > share)
        {
            known.remove(0);
        }
        result
    }

    /// Appends the results of all argument tuples to `answers`. They fail once `allowance` is exhausted.
    fn answer(
        &self,
        asked: &DistinctArguments<'_>,
        allowance: &mut Allowance<'_, '_>,
        answers: &mut Answers,
    ) {
        match allowance.check().and_then(|()| self.at_once(asked, answers.form())).transpose() {
            None => self.answer_singly(asked, allowance, answers),
            // Bisect: one tuple may have failed, or the whole batch may not fit in memory.
            Some(Err(error)) if !stops(&error) && allowance.check().is_ok() => {
                let (first, second) = asked.rows.split_at(asked.rows.len() / 2);
                self.answer(&DistinctArguments { rows: first, ..*asked }, allowance, answers);
                self.answer(&DistinctArguments { rows: second, ..*asked }, allowance, answers);
            }
            Some(found) => answers.append(allowance.ask(|| found), asked.rows.len()),
        }
    }

    /// As [`Self::answer`], with one run per tuple.
    fn answer_singly(
        &self,
        asked: &DistinctArguments<'_>,
        allowance: &mut Allowance<'_, '_>,
        answers: &mut Answers,
    ) {
        let form = answers.form();
        for row in asked.rows {
            let single = || self.single(asked.query, &arguments(asked.args, *row as usize), form);
            answers.append(allowance.ask(single), 1);
        }
    }

    /// A budget with the outer query's limits, for checking results.
    fn budget(&self) -> Budget<'_> {
        Budget::new(self.ctx)
    }

    /// Evaluates all tuples in one run. `None` if they must be evaluated individually, or that is estimated to be
    /// faster.
    fn at_once(&self, asked: &DistinctArguments<'_>, form: AnswerForm) -> Result<Option<Answers>, Error> {
        let Some(first) = asked
            .rows
            .first()
            .filter(|_| asked.rows.len() > 1 && Optimization::BatchedSubqueries.is_enabled())
        else {
            return Ok(None);
        };
        let _level = NestingGuard::enter()?;
        let args = arguments(asked.args, *first as usize);
        let Ok(kept) = self.prepared(asked.query, &args) else { return Ok(None) };
        let singly = asked.rows.len() as f64 * (RUN + kept.prepared.expected(&args, self.ctx)?);
        if singly < PREPARING && kept.note.at_once.get().is_none() {
            return Ok(None);
        }
        let adopt = |prepared| self.adopt(prepared);
        let new = || {
            outside_attempt(|| AtOnce::new(asked.query, &kept.prepared.dialects, asked.args, &args, adopt))
        };
        let (known, other) = (kept.note.at_once.get_or_init(new), OnceLock::new());
        let at_once = if known.is_for(asked.args) { known } else { other.get_or_init(new) };
        let questions = at_once.input(columns(asked.args).map(|column| column.gather(asked.rows)).collect());
        let take = |rows: Rows<'_>| self.taken(asked.query, rows, true);
        let found = match at_once.run(&questions, &args, self.left(), singly, take)? {
            Some(Err(error)) if error.code() == Code::RowsBudgetExceeded => return Ok(None),
            Some(found) => found?,
            None => return Ok(None),
        };
        Optimization::BatchedSubqueries.count();
        let single = &kept.prepared.checked.query;
        let (found, overfull) = at_once.split(single, &questions, found, &self.budget().pace())?;
        let mut answers = Answers::of(form, &kept.prepared, &args, self.ctx, found)?;
        answers.fail(&overfull, || single.too_many_rows());
        Ok(Some(answers))
    }

    fn single(&self, query: &Edn, args: &[Argument], form: AnswerForm) -> Result<Answers, Error> {
        let _level = NestingGuard::enter()?;
        let kept = self.prepared(query, args)?;
        let frame = self.taken(query, with_all_rows(kept.prepared.run(args, self.left())?), false)?;
        let found = FoundRows { ends: vec![frame.rows as u32], frame, order: None };
        Answers::of(form, &kept.prepared, args, self.ctx, found)
    }

    fn prepared(&self, query: &Edn, args: &[Argument]) -> Result<Arc<PreparedWithNote<NestedQuery>>, Error> {
        let prepare = || {
            let note = NestedQuery { form: query.clone(), at_once: OnceLock::new() };
            let prepared = Prepared::with_dialects(query, args, self.dialects.of_nested(query))?;
            let computed_rules = |(input, arg): (&Input, &Argument)| match (input, arg) {
                (Input::Rules(_), Argument::Data(rules)) => Some(rules.to_edn()).filter(mentions_construct),
                _ => None,
            };
            let rules = Vec::from_iter(prepared.checked.query.inputs.iter().zip(args).map(computed_rules));
            if rules.iter().any(Option::is_some) {
                check_computed_subquery(query, &Vec::from_iter(rules.iter().map(Option::as_ref)))?;
            }
            Ok((self.adopt(prepared), note))
        };
        self.prepared.queries.get(args, |known| known.form == *query, prepare)
    }

    /// Makes a new query use the resources of the outer one, and share its plans if the outer one does.
    fn adopt(&self, prepared: Prepared) -> Prepared {
        Prepared { resources: self.resources.clone(), plans: Plans::new(self.prepared.is_shared), ..prepared }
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
    fn taken(&self, query: &Edn, mut rows: Rows<'_>, tried: bool) -> Result<DataFrame, Error> {
        let end = all_rows(&self.budget(), &mut rows);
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

/// All rows of a result, by find element.
fn all_rows(budget: &Budget<'_>, rows: &mut Rows<'_>) -> Result<DataFrame, Error> {
    let mut all = DataFrame::empty(0);
    loop {
        all.append(match rows.next_sorted() {
            Some(frame) => DataFrame {
                cols: frame.cols.into_iter().map(|col| explicit(col, frame.rows)).collect(),
                ..frame
            },
            None => match rows.next()? {
                Some(RowBatch { rows, columns }) => {
                    DataFrame { rows, cols: columns.into_iter().map(packed).collect(), marks: Vec::new() }
                }
                None => return Ok(all),
            },
        });
        budget.check_bytes(all.rows * all.cols.len() * size_of::<Datum>())?;
    }
}

/// `col` with a value for each row. A constant of one run is not constant for the outer query.
fn explicit(col: FrameColumn, rows: usize) -> FrameColumn {
    if col.is_data() { col } else { packed(col.into_data(rows)) }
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
