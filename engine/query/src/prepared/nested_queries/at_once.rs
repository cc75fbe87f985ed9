//! Evaluates a nested query for many argument tuples in one run. `[:find (max ?t) . :in $ ?g :where …]` becomes `[:find
//! ?g (max ?t) :in $ [[?g]] :where …]`. The varying arguments become an input relation that the planner can join
//! anywhere. They are returned with the result, which is then partitioned by them.

use std::sync::Arc;

use annals_edn::{Code, Edn, Error};

use super::value_places::join_alike;
use crate::batches::frame::FrameColumn;
use crate::batches::key_table::{KeyTable, NONE, RowGroups};
use crate::batches::pace::Check;
use crate::functions::Operand;
use crate::prepared::{Parsed, Prepared, bind, parsed};
use crate::result::group::is_random;
use crate::result::rows::{RowBatch, Rows};
use crate::result::shape::{Mode, ShapedPlan};
use crate::run::budget::QueryCtx;
use crate::run::resources::Resources;
use crate::syntax::ast::{At, Binding, FindElem, FindShape, Input, Query, VarId};
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn};

/// The batched form of a query, which takes its varying arguments as one relation.
pub(super) struct AtOnce {
    /// `None` if each row must be evaluated individually
    prepared: Option<Prepared>,
    /// the indexes of the varying arguments
    varying: Vec<usize>,
    part: AnswerPart,
}

/// The offset and limit that apply to the result of each argument tuple.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AnswerPart {
    skip: usize,
    most: usize,
}

impl AtOnce {
    /// Prepares the batched form of `query`. `args` are the arguments of one row.
    pub(super) fn new(
        query: &Edn,
        operands: &[Operand<'_>],
        args: &[Argument],
        resources: Option<Arc<Resources>>,
    ) -> AtOnce {
        let varying: Vec<usize> = varying(operands).collect();
        // Errors are reported when the query runs for a single row.
        let prepared = Prepared::over_rows(query, &without(args, &varying), &varying);
        let (prepared, part) = prepared.ok().flatten().unzip();
        let prepared = prepared.map(|prepared| Prepared { resources, ..prepared });
        AtOnce { prepared, varying, part: part.unwrap_or_default() }
    }

    /// True if the same arguments vary in `operands`.
    pub(super) fn is_for(&self, operands: &[Operand<'_>]) -> bool {
        varying(operands).eq(self.varying.iter().copied())
    }

    /// Runs the query for all `questions`. `None` if its estimated cost exceeds `most` nanoseconds or each tuple must
    /// be evaluated individually. `args` are the arguments of one row.
    pub(super) fn run<R>(
        &self,
        questions: &[DatumColumn],
        args: &[Argument],
        ctx: QueryCtx<'_>,
        most: f64,
        take: impl FnOnce(Rows<'_>) -> R,
    ) -> Result<Option<R>, Error> {
        let (Some(prepared), Some(input)) = (&self.prepared, self.varying.first()) else { return Ok(None) };
        if !join_alike(&prepared.logic, *input, questions) {
            return Ok(None);
        }
        let args = without(args, &self.varying);
        let bound = bind::bind_rows(&prepared.checked, &prepared.logic, &args, *input, questions)?;
        let (plan, _) = prepared.planned(&bound, None)?;
        let worth_it = plan.plan.root.cost <= most;
        Ok(worth_it.then(|| take(prepared.rows(plan, bound, &args, ctx, None))))
    }

    /// Applies the offset and limit to the rows of one result.
    pub(super) fn shown<'r>(&self, rows: &'r [u32]) -> &'r [u32] {
        let AnswerPart { skip, most } = self.part;
        let rows = &rows[skip.min(rows.len())..];
        &rows[..most.min(rows.len())]
    }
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

/// Removes the argument columns from `found`, and groups its rows by the tuple in `questions` that they belong to.
pub(super) fn split(
    questions: &[DatumColumn],
    mut found: RowBatch,
    check: Check<'_>,
) -> Result<(RowBatch, RowGroups), Error> {
    let asked: Vec<FrameColumn> = questions.iter().cloned().map(FrameColumn::Data).collect();
    let count = questions.first().map_or(0, DatumColumn::len);
    let mut numbers = KeyTable::new(asked.len());
    numbers.insert(&asked.iter().collect::<Vec<_>>(), 0..count, |_, _, _| {});
    let mut ids = Vec::new();
    if found.rows > 0 {
        let answered: Vec<FrameColumn> = found.columns.drain(..asked.len()).map(FrameColumn::Data).collect();
        ids = numbers.find(&answered.iter().collect::<Vec<_>>(), found.rows);
    }
    if ids.contains(&NONE) {
        return Err(Error::new(
            Code::Internal,
            "a nested query returned a result for arguments that it was not given",
        ));
    }
    Ok((found, RowGroups::new(&ids, count, check)?))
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
        varying: &[usize],
    ) -> Result<Option<(Prepared, AnswerPart)>, Error> {
        let Parsed { query, rules, stored } = parsed(query, args)?;
        let once = matches!(query.find.shape, FindShape::Scalar | FindShape::Tuple);
        let most = query.limit.unwrap_or(u64::MAX).min(if once { 1 } else { u64::MAX });
        let count = |rows: u64| usize::try_from(rows).unwrap_or(usize::MAX);
        let part = AnswerPart { skip: count(query.offset), most: count(most) };
        let Some(query) = taking_rows(query, varying) else { return Ok(None) };
        let prepared = Prepared::of(Parsed { query, rules, stored }, args)?;
        Ok(Some((prepared, part)))
    }

    /// The estimated time of a run on `args`, in nanoseconds.
    ///
    /// # Errors
    /// As [`Prepared::run`].
    pub(crate) fn expected(&self, args: &[Argument]) -> Result<f64, Error> {
        let bound = bind::bind(&self.checked, &self.logic, args)?;
        let ShapedPlan { plan, shape } = self.planned(&bound, None)?.0;
        let query = &self.checked.query;
        let once = matches!(query.find.shape, FindShape::Scalar | FindShape::Tuple);
        let most = if once { 1 } else { query.limit.unwrap_or(u64::MAX) };
        // A streamed run stops as soon as it reaches the limit.
        let share = if shape.mode == Mode::Whole { 1.0 } else { most as f64 / plan.root.rows.max(1.0) };
        Ok(plan.root.cost * share.min(1.0))
    }
}

/// `query` with the inputs at `varying` as one relation, whose columns come first in the result.
fn taking_rows(mut query: Query, varying: &[usize]) -> Option<Query> {
    // The random seed depends on all arguments, so batching would change the result.
    if query.find.elements.iter().any(is_random) {
        return None;
    }
    let var = |at: &usize| match query.inputs.get(*at) {
        Some(Input::Binding(Binding::Scalar(var), _)) => Some(*var),
        _ => None,
    };
    let vars: Vec<VarId> = varying.iter().map(var).collect::<Option<_>>()?;
    let mut rows = Some(Binding::Relation(vars.iter().copied().map(Some).collect()));
    for at in varying {
        if let Input::Binding(binding, _) = &mut query.inputs[*at] {
            *binding = rows.take().unwrap_or(Binding::Blank);
        }
    }
    query.find.shape = FindShape::Relation;
    query.find.elements.splice(0..0, vars.iter().map(|var| FindElem::Var(*var, At::default())));
    query.order_by.iter_mut().for_each(|key| key.column += vars.len());
    (query.return_map, query.limit, query.offset) = (None, None, 0);
    Some(query)
}
