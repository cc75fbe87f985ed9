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

/// A query that takes what differs from row to row together.
pub(super) struct AtOnce {
    /// none where each row has to be asked by itself
    prepared: Option<Prepared>,
    /// numbers of the arguments that differ
    varying: Vec<usize>,
    part: AnswerPart,
}

/// What an answer shows of its rows: so many are passed over, then so many given.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AnswerPart {
    skip: usize,
    most: usize,
}

impl AtOnce {
    /// Of `query`; `args` are those of one row.
    pub(super) fn new(
        query: &Edn,
        operands: &[Operand<'_>],
        args: &[Argument],
        resources: Option<Arc<Resources>>,
    ) -> AtOnce {
        let varying: Vec<usize> = varying(operands).collect();
        // What is wrong with it is said when it runs for one row.
        let prepared = Prepared::over_rows(query, &without(args, &varying), &varying);
        let (prepared, part) = prepared.ok().flatten().unzip();
        let prepared = prepared.map(|prepared| Prepared { resources, ..prepared });
        AtOnce { prepared, varying, part: part.unwrap_or_default() }
    }

    /// True where arguments like these differ from row to row in the same places.
    pub(super) fn is_for(&self, operands: &[Operand<'_>]) -> bool {
        varying(operands).eq(self.varying.iter().copied())
    }

    /// What is found for all `questions`, unless that is expected to take longer than `most` nanoseconds or each has to be
    /// asked by itself. `args` are those of one row.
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

    /// What an answer shows of its rows.
    pub(super) fn shown<'r>(&self, rows: &'r [u32]) -> &'r [u32] {
        let AnswerPart { skip, most } = self.part;
        let rows = &rows[skip.min(rows.len())..];
        &rows[..most.min(rows.len())]
    }
}

/// The numbers of the arguments that differ from row to row.
fn varying(operands: &[Operand<'_>]) -> impl Iterator<Item = usize> {
    (0..operands.len()).filter(|at| matches!(operands[*at], Operand::Column(_)))
}

/// The arguments without those that differ. What takes none of these must still be given something.
fn without(args: &[Argument], varying: &[usize]) -> Vec<Argument> {
    let mut args = args.to_vec();
    varying.iter().for_each(|at| args[*at] = Argument::Data(Datum::bool(true)));
    args
}

/// `found` without the `questions` that its rows answer, and which rows answer each.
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
    /// Prepares `query` for the arguments at `varying` as rows of the first of them. They are the first columns of its
    /// result, which holds all that each of them finds, whatever part its answer shows. None for a query that has to be
    /// asked row by row.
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

    /// What a run on `args` is expected to take, nanoseconds.
    ///
    /// # Errors
    /// As [`Prepared::run`].
    pub(crate) fn expected(&self, args: &[Argument]) -> Result<f64, Error> {
        let bound = bind::bind(&self.checked, &self.logic, args)?;
        let ShapedPlan { plan, shape } = self.planned(&bound, None)?.0;
        let query = &self.checked.query;
        let once = matches!(query.find.shape, FindShape::Scalar | FindShape::Tuple);
        let most = if once { 1 } else { query.limit.unwrap_or(u64::MAX) };
        // Rows that leave as they are found end the run when there are enough.
        let share = if shape.mode == Mode::Whole { 1.0 } else { most as f64 / plan.root.rows.max(1.0) };
        Ok(plan.root.cost * share.min(1.0))
    }
}

/// `query` with the inputs at `varying` as one relation, whose columns come first in the result.
fn taking_rows(mut query: Query, varying: &[usize]) -> Option<Query> {
    // What is drawn depends on the arguments as a whole.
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
