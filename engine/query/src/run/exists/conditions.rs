//! Evaluates existence tests that read no data directly on the columns of a batch, without seeds or nested pipelines.
//!
//! Only kernels are used, and a kernel declines a batch in which any row would fail. The caller then runs the bodies as
//! pipelines, so failures are handled in one place.

use std::borrow::Cow;

use annals_edn::Error;
use smallvec::SmallVec;

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::identity::{identical_rows, packed};
use crate::batches::key_table::{KeyTable, NONE};
use crate::batches::selection::selection;
use crate::functions::Function;
use crate::functions::kernels::TypedOperand;
use crate::plan::logical::{Call, CallArg};
use crate::plan::steps::{BindStep, Pipeline, StepKind};
use crate::run::context::Execution;
use crate::syntax::ast::Binding;
use crate::values::datum::{Datum, DatumColumn};
use crate::values::variable::VarId;

/// With fewer rows, testing the rejected ones again is cheaper than removing them.
const FEW: usize = 64;
/// Rejected rows are removed once at most one row in this many is left.
const SPARSE: usize = 3;

/// Why there is no result.
enum Stop {
    /// a call has no kernel for these values
    Declined,
    Failed(Error),
}

/// The variables that a body can read, apart from the constants.
struct Scope<'c> {
    constants: &'c DataFrame,
    cols: SmallVec<(VarId, Cow<'c, FrameColumn>), 4>,
    rows: usize,
}

/// True if the bodies consist only of calls, equalities and tests of the same kind.
pub(super) fn are_conditions(bodies: &[Pipeline]) -> bool {
    bodies.iter().flat_map(|body| &body.steps).all(|step| match &step.kind {
        StepKind::Same(..) | StepKind::Distinct { .. } => true,
        StepKind::Filter(call) => !call.function.reads(),
        StepKind::Bind(bind) if listed(bind).is_some() => true,
        StepKind::Bind(bind) => !bind.call.function.reads() && matches!(bind.binding, Binding::Scalar(_)),
        StepKind::Not(not) => are_conditions(std::slice::from_ref(&not.body)),
        StepKind::Exists(exists) => are_conditions(&exists.bodies),
        _ => false,
    })
}

/// The variable that `bind` binds to the elements of a literal list.
fn listed(bind: &BindStep) -> Option<VarId> {
    if let Binding::Collection(var) = bind.binding { bind.call.listed_rows.and(var) } else { None }
}

/// For each row, whether one of `bodies` holds for its values of `join`. `None` if they must run as pipelines.
///
/// # Errors
/// Budget errors and `CANCELLED`.
pub(super) fn evaluate(
    run: Execution<'_, '_>,
    bodies: &[Pipeline],
    join: &[VarId],
    frame: &DataFrame,
) -> Result<Option<Vec<bool>>, Error> {
    let cols = join.iter().map(|var| (*var, Cow::Borrowed(frame.col(*var)))).collect();
    match (Scope { constants: &run.context.constants, cols, rows: frame.rows }).any(run, bodies, join) {
        Ok(truths) => Ok(Some(truths)),
        Err(Stop::Declined) => Ok(None),
        Err(Stop::Failed(error)) => Err(error),
    }
}

impl Scope<'_> {
    fn col(&self, var: VarId) -> &FrameColumn {
        let own = self.cols.iter().rfind(|(known, _)| *known == var);
        own.map_or_else(|| self.constants.col(var), |(_, col)| col.as_ref())
    }

    /// The disjunction of `bodies`. Each is evaluated for all rows, since it could fail on a row that another accepts.
    fn any(&self, run: Execution<'_, '_>, bodies: &[Pipeline], join: &[VarId]) -> Result<Vec<bool>, Stop> {
        let mut any = vec![false; self.rows];
        for body in bodies {
            let cols = join.iter().map(|var| (*var, Cow::Borrowed(self.col(*var)))).collect();
            Scope { constants: self.constants, cols, rows: self.rows }.accept(run, body, &mut any)?;
        }
        Ok(any)
    }

    /// Sets `accepted` for the rows that pass all steps of `body`.
    fn accept(mut self, run: Execution<'_, '_>, body: &Pipeline, accepted: &mut [bool]) -> Result<(), Stop> {
        // `origins` maps rows to their original numbers once some have been removed.
        let (mut passed, mut left, mut origins) = (vec![true; self.rows], self.rows, None::<Vec<u32>>);
        for step in &body.steps {
            // An earlier condition may guard a function against the rows on which it fails.
            let is_guarded =
                left < self.rows && matches!(&step.kind, StepKind::Bind(bind) if listed(bind).is_none());
            if is_guarded || (self.rows >= FEW && left * SPARSE <= self.rows) {
                let rows = selection(&passed);
                self.cols.iter_mut().for_each(|(_, col)| *col = Cow::Owned(col.gather(&rows)));
                let origin = |row: &u32| origins.as_ref().map_or(*row, |origins| origins[*row as usize]);
                let kept = rows.iter().map(origin).collect();
                (self.rows, passed, origins) = (left, vec![true; left], Some(kept));
            }
            let taken = left;
            if let Some(truths) = run.budget.measure(step.id, || self.step(run, &step.kind))? {
                passed.iter_mut().zip(&truths).for_each(|(passed, holds)| *passed &= *holds);
                left = passed.iter().map(|passed| u32::from(*passed)).sum::<u32>() as usize;
            }
            run.budget.count(step.id, taken, left).and_then(|()| run.budget.check()).map_err(Stop::Failed)?;
            if left == 0 {
                return Ok(());
            }
        }
        match origins {
            Some(origins) => origins.iter().zip(passed).for_each(|(row, it)| accepted[*row as usize] |= it),
            None => accepted.iter_mut().zip(&passed).for_each(|(accepted, passed)| *accepted |= *passed),
        }
        Ok(())
    }

    /// Which rows pass a step; `None` if all do.
    fn step(&mut self, run: Execution<'_, '_>, kind: &StepKind) -> Result<Option<Vec<bool>>, Stop> {
        Ok(match kind {
            StepKind::Distinct { .. } => None,
            StepKind::Filter(call) => {
                let truths = self.operands(call).and_then(|args| call.function.test_kernel(&args, self.rows));
                Some(truths.ok_or(Stop::Declined)?)
            }
            StepKind::Same(x, y) => match (self.col(*x), self.col(*y)) {
                (FrameColumn::Absent, _) | (_, FrameColumn::Absent) => return Err(Stop::Declined),
                (x, y) => Some(identical_rows(x, y, self.rows)),
            },
            StepKind::Bind(bind) if let Some(var) = listed(bind) => {
                Some(self.members(&bind.call, var).ok_or(Stop::Declined)?)
            }
            StepKind::Bind(bind) => {
                let (var, col) = self.result(bind).ok_or(Stop::Declined)?;
                if !matches!(self.col(var), FrameColumn::Absent) {
                    return Ok(Some(identical_rows(self.col(var), &col, self.rows)));
                }
                run.budget.check_bytes(col.bytes()).map_err(Stop::Failed)?;
                self.cols.push((var, Cow::Owned(col)));
                None
            }
            StepKind::Not(not) => {
                let found = self.any(run, std::slice::from_ref(&not.body), &not.join)?;
                Some(found.into_iter().map(|found| !found).collect())
            }
            StepKind::Exists(exists) => Some(self.any(run, &exists.bodies, &exists.join)?),
            _ => return Err(Stop::Declined),
        })
    }

    /// For each row, whether the list of `call` has its value of `var`.
    fn members(&self, call: &Call, var: VarId) -> Option<Vec<bool>> {
        let col = Some(self.col(var)).filter(|col| TypedOperand::of_column(col).is_some())?;
        let items = self.constants.constant(call.vars().next()?)?.items()?;
        let (mut list, rows) = (KeyTable::new(1), 0..items.len());
        list.insert(&[&packed(DatumColumn::from_computed(items))], rows, |_, _, _| {});
        Some(list.find(&[col], self.rows).iter().map(|id| *id != NONE).collect())
    }

    /// The variable that `bind` binds, and its values.
    fn result(&self, BindStep { call, binding, .. }: &BindStep) -> Option<(VarId, FrameColumn)> {
        let Binding::Scalar(var) = binding else { return None };
        let col = match (call.function, self.operands(call)?.as_slice()) {
            (Function::Ground, [TypedOperand::Const(datum @ Datum::Value(_))]) => {
                FrameColumn::Const((*datum).clone())
            }
            (function, args) => function.eval_kernel(args, self.rows)?.into(),
        };
        Some((*var, col))
    }

    fn operands(&self, call: &Call) -> Option<SmallVec<TypedOperand<'_>, 3>> {
        let operand = |arg: &CallArg| match arg {
            CallArg::Var(var) => TypedOperand::of_column(self.col(*var)),
            CallArg::Source(_) | CallArg::Form(_) => None,
        };
        call.args.iter().map(operand).collect()
    }
}
