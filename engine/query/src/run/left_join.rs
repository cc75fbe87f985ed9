//! The `optional` step.

use std::sync::Arc;

use annals_edn::Error;
use smallvec::SmallVec;

use crate::batches::frame::{DataFrame, FrameColumn, is_identity, selected};
use crate::batches::key_table::{IntegerColumn, NONE};
use crate::batches::nils::{self, gather_or, is_nil, may_have_nil};
use crate::batches::radix_sort;
use crate::functions::Function;
use crate::functions::kernels::TypedOperand;
use crate::plan::logical::{Call, CallArg};
use crate::plan::steps::{StepKind, UnionStep};
use crate::run::context::Execution;
use crate::run::paced::{self, RowPairs};
use crate::run::pipeline::BatchOperator;
use crate::run::row_steps::unify;
use crate::run::union::{Solutions, seeds_of};
use crate::syntax::ast::Binding;
use crate::values::datum::Datum;
use crate::values::variable::{VarId, VarSet};

/// A join that keeps the rows without a match, with nil for its outputs.
pub(crate) struct LeftJoin {
    body: Arc<UnionStep>,
    /// if there are any, a row without a match is kept only if one of these is nil
    nil_keys: Arc<[VarId]>,
}

impl LeftJoin {
    /// Creates the operator for an optional step.
    pub(crate) fn new(body: Arc<UnionStep>, nil_keys: Arc<[VarId]>) -> LeftJoin {
        LeftJoin { body, nil_keys }
    }

    /// The call and its result, if the body only calls a function, after it has tested the `nil_keys`.
    fn only_call(&self) -> Option<(&Call, VarId)> {
        let (last, tests) = self.body.branches.first()?.steps.split_last()?;
        let StepKind::Bind(bind) = &last.kind else { return None };
        let Binding::Scalar(result) = bind.binding else { return None };
        let is_test =
            |kind: &StepKind| matches!(kind, StepKind::Filter(call) if call.function == Function::IS_PRESENT);
        let is_call = !self.nil_keys.is_empty() && tests.iter().all(|step| is_test(&step.kind));
        is_call.then_some((&bind.call, result))
    }

    /// The results of `call` for all rows, if a kernel can compute those of the rows without nil.
    fn by_kernel(&self, call: &Call, frame: &DataFrame) -> Option<FrameColumn> {
        let mut is_present = vec![true; frame.rows];
        for col in self.nil_keys.iter().map(|var| frame.col(*var)) {
            match col {
                FrameColumn::Optional(optional) => {
                    is_present
                        .iter_mut()
                        .zip(&optional.places)
                        .for_each(|(all, place)| *all &= *place != NONE);
                }
                _ if may_have_nil(col) => return None,
                _ => {}
            }
        }
        let present = selected(is_present.into_iter());
        let column = |arg: &CallArg| match arg {
            CallArg::Var(var) => Some(nils::only_rows(frame.col(*var), &present)),
            CallArg::Source(_) | CallArg::Form(_) => None,
        };
        let columns: SmallVec<FrameColumn, 3> = call.args.iter().map(column).collect::<Option<_>>()?;
        let operands: SmallVec<TypedOperand<'_>, 3> =
            columns.iter().map(TypedOperand::of_column).collect::<Option<_>>()?;
        let results = call.function.eval_kernel(&operands, present.len())?;
        Some(nils::spread(results.into(), present.iter().map(|row| *row as usize), frame.rows))
    }

    /// The row of each solution, if no row has several, they are in the order of the rows, and no row is dropped.
    fn extended_rows<'s>(&self, frame: &DataFrame, solutions: &'s Solutions) -> Option<&'s [u64]> {
        let Solutions { all, of_row: None, .. } = solutions else { return None };
        let has_free_outputs =
            self.body.outs.iter().all(|var| matches!(frame.col(*var), FrameColumn::Absent));
        let Ok(IntegerColumn::Refs(rows)) = seeds_of(all, self.body.seed) else { return None };
        let is_plain = self.nil_keys.is_empty() && all.marks.is_empty() && has_free_outputs;
        (is_plain && radix_sort::ascend(rows, 1)).then_some(rows)
    }

    fn join(
        &self,
        run: Execution<'_, '_>,
        frame: DataFrame,
        solutions: Solutions,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let (all, RowPairs { mut left, mut right, .. }) = solutions.pairs(run, &self.body, &[NONE])?;
        if !self.nil_keys.is_empty() {
            let has_nil = |row: u32| self.nil_keys.iter().any(|var| is_nil(frame.col(*var), row as usize));
            (left, right) =
                left.into_iter().zip(right).filter(|(row, found)| *found != NONE || has_nil(*row)).unzip();
        }
        paced::check_copies(run.budget, &all, right.len())?;
        let column = |var: &VarId| (*var, gather_or(all.col(*var), &right, &Datum::Nil));
        let columns = self.body.outs.iter().map(column).collect();
        let needed = keep.iter().chain(self.body.outs.iter().copied()).collect();
        let mut joined = if left.len() == frame.rows && is_identity(&left) {
            frame
        } else {
            paced::gather(run.budget, &frame, &left, &needed)?
        };
        for (row, solution) in right.iter().enumerate().filter(|_| !all.marks.is_empty()) {
            all.marks.get(*solution as usize).into_iter().for_each(|mark| joined.mark(row, *mark));
        }
        // A rule can have an output that its caller has bound already.
        let rows = Vec::from_iter(0..joined.rows as u32);
        unify(run, joined, &rows, columns, keep)
    }
}

impl BatchOperator for LeftJoin {
    fn apply(
        &mut self,
        run: Execution<'_, '_>,
        mut frame: DataFrame,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        if self.body.outs.is_empty() && self.nil_keys.is_empty() {
            frame.keep(keep);
            return Ok(frame);
        }
        if let Some((call, result)) = self.only_call()
            && matches!(frame.col(result), FrameColumn::Absent)
            && let Some(results) = self.by_kernel(call, &frame)
        {
            frame.set(result, results);
        } else {
            let solutions = Solutions::of(run, &self.body, &frame)?;
            match self.extended_rows(&frame, &solutions) {
                Some(rows) => self.body.outs.iter().for_each(|var| {
                    let values = solutions.all.col(*var).clone();
                    frame.set(*var, nils::spread(values, rows.iter().map(|row| *row as usize), frame.rows));
                }),
                None => frame = self.join(run, frame, solutions, keep)?,
            }
        }
        frame.keep(keep);
        run.budget.check_bytes(frame.bytes()).map(|()| frame)
    }

    fn joins(&self) -> (Vec<VarId>, Vec<VarId>) {
        (self.body.bound.clone(), self.body.outs.clone())
    }
}
