//! Evaluates a nested query for many argument tuples in one run. `[:find (max ?t) . :in $ ?g :where …]` becomes `[:find
//! ?g (max ?t) :in $ [[?g]] :where …]`. The varying arguments become an input relation that the planner can join
//! anywhere. They are returned with the result, which is then partitioned by them.
//!
//! Decimals of different scales are identical, so they cannot partition the result, and a pattern could replace one with
//! another. If an argument has decimals or tuples, the result is partitioned by row numbers instead, and patterns join
//! on a copy of the argument.

use std::sync::Arc;

use annals_db::Column;
use annals_edn::{Code, Edn, Error, Symbol};

use super::answers::FoundRows;
use super::cache::has_scales;
use super::value_places::join_alike;
use crate::batches::frame::{DataFrame, FrameColumn, is_identity};
use crate::batches::key_table::{KeyTable, NONE, RowGroups};
use crate::batches::pace::Check;
use crate::functions::Operand;
use crate::optimizations::Optimization;
use crate::prepared::dialects::Dialects;
use crate::prepared::{Parsed, Prepared, bind, parsed};
use crate::result::builder::SortedRows;
use crate::result::group::is_random;
use crate::result::rows::Rows;
use crate::result::shape::{Mode, ShapedPlan};
use crate::run::budget::QueryCtx;
use crate::syntax::ast::{At, Binding, Clause, FindElem, FindShape, Input, Query, Term, Var, VarId};
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn};
use crate::values::saturating_usize;

/// The batched form of a query, which takes its varying arguments as one relation.
pub(super) struct AtOnce {
    /// `None` if each row must be evaluated individually
    prepared: Option<Prepared>,
    /// the indexes of the varying arguments
    varying: Vec<usize>,
    /// the indexes into `varying` of those that have scales
    scaled: Vec<usize>,
    part: AnswerPart,
}

/// The offset of the result of each argument tuple, and the number of rows after it that are needed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AnswerPart {
    skip: usize,
    most: usize,
}

impl AtOnce {
    /// The estimated memory of the query and its plans.
    pub(super) fn bytes(&self) -> usize {
        self.prepared.as_ref().map_or(0, Prepared::bytes)
    }

    /// Prepares the batched form of `query`. `args` are the arguments of one row. `adopt` configures the result.
    pub(super) fn new(
        query: &Edn,
        dialects: &Dialects,
        operands: &[Operand<'_>],
        args: &[Argument],
        adopt: impl FnOnce(Prepared) -> Prepared,
    ) -> AtOnce {
        let (varying, scaled): (Vec<usize>, Vec<usize>) =
            (varying(operands).collect(), scaled(operands).collect());
        // Errors are reported when the query runs for a single row.
        let prepared =
            Prepared::over_scaled_rows(query, &without(args, &varying), dialects.clone(), &varying, &scaled);
        let (prepared, part) = prepared.ok().flatten().unzip();
        let prepared = prepared.map(adopt);
        AtOnce { prepared, varying, scaled, part: part.unwrap_or_default() }
    }

    /// True if the same arguments vary in `operands`.
    pub(super) fn is_for(&self, operands: &[Operand<'_>]) -> bool {
        varying(operands).eq(self.varying.iter().copied()) && scaled(operands).eq(self.scaled.iter().copied())
    }

    /// The columns of the input relation, given the values of the varying arguments.
    pub(super) fn input(&self, mut questions: Vec<DatumColumn>) -> Vec<DatumColumn> {
        if !self.scaled.is_empty() {
            let copies: Vec<DatumColumn> = self.scaled.iter().map(|slot| questions[*slot].clone()).collect();
            let numbers = Column::Long((0..questions[0].len() as i64).collect());
            questions.extend(copies.into_iter().chain([numbers.into()]));
        }
        questions
    }

    /// Runs the query for the input relation `questions`. `None` if its estimated cost exceeds `most` nanoseconds or
    /// each tuple must be evaluated individually. `args` are the arguments of one row.
    pub(super) fn run<R>(
        &self,
        questions: &[DatumColumn],
        args: &[Argument],
        ctx: QueryCtx<'_>,
        most: f64,
        take: impl FnOnce(Rows<'_>) -> R,
    ) -> Result<Option<R>, Error> {
        let (Some(prepared), Some(input)) = (&self.prepared, self.varying.first()) else { return Ok(None) };
        // One run has one plan, but whether an input is nil decides which clauses there are.
        let has_nil =
            |column: &DatumColumn| matches!(column, DatumColumn::Any(items) if items.contains(&Datum::Nil));
        if questions.iter().any(has_nil) || !join_alike(&prepared.logic, *input, questions, &self.scaled) {
            return Ok(None);
        }
        let args = without(args, &self.varying);
        let bound = bind::bind_rows(&prepared.checked, &prepared.logic, &args, *input, questions)?;
        let mut plan = prepared.planned(&bound, ctx, None)?;
        let wanted = self.part.skip.saturating_add(self.part.most);
        let is_limited = wanted < usize::MAX && plan.shape.mode == Mode::Whole && !plan.shape.aggregates;
        if Optimization::GroupLimit.applies(is_limited) {
            let keys = if self.scaled.is_empty() { self.varying.len() } else { 1 };
            Arc::make_mut(&mut plan.shape).group_limit = Some((keys, wanted));
        }
        let worth_it = plan.plan.root.cost <= most;
        Ok(worth_it.then(|| take(prepared.rows(plan, bound, &args, ctx, None))))
    }

    /// Divides the result for the input relation `questions` by input row, and makes each part the result of `single`, the
    /// query for one row. Also returns the input rows for which that has too many rows.
    pub(super) fn split(
        &self,
        single: &Query,
        questions: &[DatumColumn],
        mut frame: DataFrame,
        check: Check<'_>,
    ) -> Result<(FoundRows, Vec<u32>), Error> {
        let keys = if self.scaled.is_empty() { questions } else { &questions[questions.len() - 1..] };
        let count = keys[0].len();
        let groups = RowGroups::new(&question_numbers(keys, &mut frame)?, count, check)?;
        let no_matches = SortedRows::of_no_matches(single).map(|row| {
            frame.append(DataFrame { rows: 1, cols: row.cols, marks: Vec::new() });
            frame.rows as u32 - 1
        });
        let returned = saturating_usize(single.rows_returned());
        let (mut order, mut ends) = (Vec::with_capacity(frame.rows), Vec::with_capacity(count));
        let mut overfull = Vec::new();
        for number in 0..count as u32 {
            let rows =
                Some(groups.of(number)).filter(|rows| !rows.is_empty()).unwrap_or(no_matches.as_slice());
            let rows = rows.get(self.part.skip..).unwrap_or_default();
            if single.multiplicity.rejects_second_row && rows.len() > 1 {
                overfull.push(number);
            }
            order.extend(rows.iter().take(returned));
            ends.push(order.len() as u32);
        }
        let order = Some(order).filter(|order| order.len() != frame.rows || !is_identity(order));
        Ok((FoundRows { frame, order, ends }, overfull))
    }
}

/// Among the varying arguments, the indexes of those that have scales.
fn scaled(operands: &[Operand<'_>]) -> impl Iterator<Item = usize> {
    let has = |at: usize| matches!(operands[at], Operand::Column(column) if has_scales(column));
    varying(operands).enumerate().filter(move |(_, at)| has(*at)).map(|(slot, _)| slot)
}

/// The indexes of the arguments that differ from row to row.
fn varying(operands: &[Operand<'_>]) -> impl Iterator<Item = usize> {
    (0..operands.len()).filter(|at| matches!(operands[*at], Operand::Column(_)))
}

/// Replaces the varying arguments with a placeholder, since even a blank input requires an argument.
fn without(args: &[Argument], varying: &[usize]) -> Vec<Argument> {
    let mut args = args.to_vec();
    varying.iter().for_each(|at| args[*at] = Argument::Data(Datum::bool(true)));
    args
}

/// Removes the key columns from `found`, and returns the row of `keys` that each of its rows belongs to.
fn question_numbers(keys: &[DatumColumn], found: &mut DataFrame) -> Result<Vec<u32>, Error> {
    if found.rows == 0 {
        return Ok(Vec::new());
    }
    let asked: Vec<FrameColumn> = keys.iter().cloned().map(FrameColumn::Data).collect();
    let mut numbers = KeyTable::new(asked.len());
    numbers.insert(&asked.iter().collect::<Vec<_>>(), 0..keys[0].len(), |_, _, _| {});
    let answered: Vec<FrameColumn> = found.cols.drain(..asked.len()).collect();
    let ids = numbers.find(&answered.iter().collect::<Vec<_>>(), found.rows);
    if ids.contains(&NONE) {
        let message = "a nested query returned a result for arguments that it was not given";
        return Err(Error::new(Code::Internal, message));
    }
    Ok(ids)
}

impl Prepared {
    /// Prepares `query` to take the arguments at `varying` as one relation, in place of the first of them. They become
    /// the first columns of the result, to which no offset or limit is applied. `None` if the query must run row by
    /// row.
    ///
    /// # Errors
    /// As [`Prepared::new`].
    pub(crate) fn over_rows(
        query: &Edn,
        args: &[Argument],
        dialects: Dialects,
        varying: &[usize],
    ) -> Result<Option<(Prepared, AnswerPart)>, Error> {
        Prepared::over_scaled_rows(query, args, dialects, varying, &[])
    }

    /// As [`Prepared::over_rows`], where the arguments at the indexes `scaled` of `varying` have scales.
    fn over_scaled_rows(
        query: &Edn,
        args: &[Argument],
        dialects: Dialects,
        varying: &[usize],
        scaled: &[usize],
    ) -> Result<Option<(Prepared, AnswerPart)>, Error> {
        let Parsed { query, rules, stored, dialects, depends_on_facts, counts } =
            parsed(query, args, dialects)?;
        // The query is not validated yet, so a second row may have to be detected.
        let most =
            if query.wants_one_row() { query.limit.unwrap_or(2).min(2) } else { query.rows_returned() };
        let part = AnswerPart { skip: saturating_usize(query.offset), most: saturating_usize(most) };
        let Some(query) = taking_rows(query, varying, scaled).filter(|_| counts.is_empty()) else {
            return Ok(None);
        };
        let prepared =
            Prepared::of(Parsed { query, rules, stored, dialects, depends_on_facts, counts }, args)?;
        Ok(Some((prepared, part)))
    }

    /// The estimated time of a run on `args`, in nanoseconds.
    ///
    /// # Errors
    /// As [`Prepared::run`].
    pub(crate) fn expected(&self, args: &[Argument], ctx: QueryCtx<'_>) -> Result<f64, Error> {
        let bound = bind::bind(&self.checked, &self.logic, args)?;
        let ShapedPlan { plan, shape } = self.planned(&bound, ctx, None)?;
        let most = self.checked.query.rows_needed().unwrap_or(u64::MAX);
        // A streamed run stops as soon as it reaches the limit.
        let share = if shape.mode == Mode::Whole { 1.0 } else { most as f64 / plan.root.rows.max(1.0) };
        Ok(plan.root.cost * share.min(1.0))
    }
}

/// `query` with the inputs at `varying` as one relation, whose columns come first in the result.
fn taking_rows(mut query: Query, varying: &[usize], scaled: &[usize]) -> Option<Query> {
    // The random seed depends on all arguments, so batching would change the result.
    if query.find.elements.iter().any(is_random) {
        return None;
    }
    let var = |at: &usize| match query.inputs.get(*at) {
        Some(Input::Binding(Binding::Scalar(var), _)) => Some(*var),
        _ => None,
    };
    let mut slots: Vec<VarId> = varying.iter().map(var).collect::<Option<_>>()?;
    let vars =
        if scaled.is_empty() { slots.clone() } else { vec![keep_scales(&mut query, &mut slots, scaled)] };
    for clause in &mut query.clauses {
        if let Clause::Window(over) = clause {
            // A parameter of a window has one value in a run.
            if over
                .window
                .parameters
                .iter()
                .any(|(_, parameter)| slots.contains(parameter) || vars.contains(parameter))
            {
                return None;
            }
            over.window.partition.extend(&vars);
        }
    }
    let mut rows = Some(Binding::Relation(slots.into_iter().map(Some).collect()));
    for at in varying {
        if let Input::Binding(binding, _) = &mut query.inputs[*at] {
            *binding = rows.take().unwrap_or(Binding::Blank);
        }
    }
    query.multiplicity.batched_input = varying.first().copied();
    query.find.shape = FindShape::Relation;
    query.find.elements.splice(0..0, vars.iter().map(|var| FindElem::Var(*var, At::default())));
    query.order_by.iter_mut().for_each(|key| key.column += vars.len());
    (query.return_map, query.limit, query.offset) = (None, None, 0);
    Some(query)
}

/// Adds a copy of each of the `scaled` slots, for patterns to join on, and a slot for the row number, which it returns.
fn keep_scales(query: &mut Query, slots: &mut Vec<VarId>, scaled: &[usize]) -> VarId {
    const VALUE: usize = 2;
    for slot in scaled {
        let (var, copy) = (slots[*slot], VarId(query.vars.len() as u32));
        query.vars.push(query.vars[var.0 as usize].clone());
        for clause in &mut query.clauses {
            if let Clause::Pattern(pattern) = clause
                && pattern.term(VALUE) == Term::Var(var)
            {
                pattern.terms[VALUE] = Term::Var(copy);
            }
        }
        slots.push(copy);
    }
    let number = VarId(query.vars.len() as u32);
    query.vars.push(Var { name: Symbol::new("?row") });
    slots.push(number);
    number
}
