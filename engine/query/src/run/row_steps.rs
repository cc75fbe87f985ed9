//! Steps that use only the values already in a row: equalities, predicates, functions and deduplication.

mod columns;
mod search;
mod subquery;

use std::sync::Arc;

use annals_edn::{Code, Error};
use smallvec::SmallVec;

use crate::batches::frame::{DataFrame, FrameColumn, is_identity, materialize};
use crate::batches::identity::{identical_rows, scales, shared_tuples};
use crate::batches::key_table::KeyTable;
use crate::batches::nils;
use crate::batches::selection::filtered;
use crate::functions::kernels::TypedOperand;
use crate::functions::{Evaluated, Function, Operand, get_else_column};
use crate::plan::logical::{Call, CallArg};
use crate::plan::steps::BindStep;
use crate::run::context::{Execution, RunContext};
use crate::run::paced;
use crate::run::pipeline::BatchOperator;
use crate::syntax::ast::Binding;
use crate::values::datum::{Datum, DatumColumn};
use crate::values::variable::{VarId, VarSet};
use subquery::SubqueryJoin;

/// Tests that two variables are identical, or binds one to the other's value.
pub(crate) struct UnifyVariables {
    x: VarId,
    y: VarId,
}

impl UnifyVariables {
    /// Creates the operator for `x` and `y`.
    pub(crate) fn new(x: VarId, y: VarId) -> UnifyVariables {
        UnifyVariables { x, y }
    }
}

impl BatchOperator for UnifyVariables {
    fn apply(
        &mut self,
        _: Execution<'_, '_>,
        mut frame: DataFrame,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let (x, y) = (self.x, self.y);
        match (frame.col(x), frame.col(y)) {
            (FrameColumn::Absent, FrameColumn::Absent) => {
                return Err(Error::new(Code::Internal, "two variables are compared before either is bound"));
            }
            (FrameColumn::Absent, other) => {
                let col = other.clone();
                frame.set(x, col);
            }
            (other, FrameColumn::Absent) => {
                let col = other.clone();
                frame.set(y, col);
            }
            (left, right) => {
                let same = identical_rows(left, right, frame.rows);
                return Ok(filtered(frame, &same, keep));
            }
        }
        frame.keep(keep);
        Ok(frame)
    }
}

/// Removes rows that are duplicates on some variables.
pub(crate) struct DistinctRows {
    vars: Arc<[VarId]>,
    by_scale: bool,
    seen: KeyTable,
}

impl DistinctRows {
    /// Creates an operator that deduplicates on `vars`, and optionally on the scales of their decimals.
    pub(crate) fn new(vars: Arc<[VarId]>, by_scale: bool) -> DistinctRows {
        let seen = KeyTable::new(vars.len() + usize::from(by_scale));
        DistinctRows { vars, by_scale, seen }
    }
}

impl BatchOperator for DistinctRows {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let cols = frame.all_bound(self.vars.iter())?;
        let scales = self.by_scale.then(|| scales(&cols, frame.rows));
        let keys: Vec<&FrameColumn> = cols.iter().copied().chain(&scales).collect();
        let rows = paced::unseen(run.budget, &mut self.seen, &keys, &frame)?;
        if run.context.tolerates_repeats && !run.budget.may_keep(self.seen.bytes()) {
            *self = DistinctRows::new(self.vars.clone(), self.by_scale);
        }
        run.budget.check_bytes(self.seen.bytes())?;
        Ok(frame.select(&rows, keep))
    }
}

/// Filters rows by a predicate.
pub(crate) struct FilterRows {
    call: Arc<Call>,
}

impl FilterRows {
    /// Creates an operator that keeps the rows for which `call` holds.
    pub(crate) fn new(call: Arc<Call>) -> FilterRows {
        FilterRows { call }
    }
}

impl BatchOperator for FilterRows {
    fn apply(
        &mut self,
        run: Execution<'_, '_>,
        mut frame: DataFrame,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let call = &*self.call;
        if let (Function::IS_PRESENT, Some(var)) = (call.function, call.vars().next())
            && let Some(rows) = nils::present_rows(frame.col(var))
        {
            // Without nil, the column has a type again, which later steps need to be fast.
            let mut frame = frame.select(&rows, keep);
            let col = std::mem::take(&mut frame.cols[var.0 as usize]);
            frame.set(var, nils::typed(col));
            return Ok(frame);
        }
        if let Some(truths) =
            typed(call, &frame).and_then(|args| call.function.test_kernel(&args, frame.rows))
        {
            return Ok(filtered(frame, &truths, keep));
        }
        let calls = CallableRows::new(call, &frame);
        let (mut rows, errors) = calls.with(run.context, &frame, |operands, rows| {
            call.function.filter_batch(operands, rows, run.context.nested.as_ref())
        })?;
        if let Some(good) = &calls.good {
            rows.iter_mut().for_each(|row| *row = good[*row as usize]);
            rows.extend((0..frame.rows as u32).filter(|row| good.binary_search(row).is_err()));
        }
        for (row, error) in errors {
            let row = calls.good.as_ref().map_or(row, |good| good[row as usize]);
            fail(run, call, &mut frame, row, error)?;
            rows.push(row);
        }
        if !rows.is_sorted() {
            rows.sort_unstable();
        }
        rows.dedup();
        Ok(frame.select(&rows, keep))
    }
}

/// Records that `call` failed on `row`.
///
/// # Errors
/// `error`, if a nested query or a search exceeded a limit. One failed row would stand for an unknown number of rows, and an offset
/// could skip it.
fn fail(
    run: Execution<'_, '_>,
    call: &Call,
    frame: &mut DataFrame,
    row: u32,
    error: Error,
) -> Result<(), Error> {
    let error = error.at(call.at);
    if matches!(call.function, Function::Query | Function::Fulltext)
        && matches!(error.code(), Code::MemoryBudgetExceeded | Code::RowsBudgetExceeded)
    {
        return Err(error);
    }
    frame.mark(row as usize, run.context.fail(call.number, error));
    Ok(())
}

/// The arguments of a call as typed kernel operands.
fn typed<'f>(call: &Call, frame: &'f DataFrame) -> Option<SmallVec<TypedOperand<'f>, 3>> {
    let operand = |arg: &CallArg| match arg {
        CallArg::Var(var) => TypedOperand::of_column(frame.col(*var)),
        CallArg::Source(_) | CallArg::Form(_) => None,
    };
    call.args.iter().map(operand).collect()
}

/// The rows of a frame on which a call can be evaluated: those without a failed argument.
struct CallableRows<'c> {
    call: &'c Call,
    good: Option<Vec<u32>>,
}

impl<'c> CallableRows<'c> {
    fn new(call: &'c Call, frame: &DataFrame) -> CallableRows<'c> {
        let unsound: Vec<&FrameColumn> =
            call.vars().map(|var| frame.col(var)).filter(|col| !col.sound()).collect();
        let good = (!frame.marks.is_empty() && !unsound.is_empty()).then(|| {
            let sound = |row: &u32| !unsound.iter().any(|col| col.failed(*row as usize));
            (0..frame.rows as u32).filter(sound).collect()
        });
        CallableRows { call, good }
    }

    /// Calls `eval` with the operands of the good rows.
    fn with<R>(
        &self,
        context: &RunContext<'_>,
        frame: &DataFrame,
        eval: impl FnOnce(&[Operand<'_>], usize) -> R,
    ) -> Result<R, Error> {
        let narrowed: Vec<Option<DatumColumn>> =
            self.call.args.iter().map(|arg| narrow(frame, arg, self.good.as_deref())).collect();
        let mut operands = Vec::with_capacity(self.call.args.len());
        for (i, arg) in self.call.args.iter().enumerate() {
            operands.push(match arg {
                CallArg::Var(var) => match (narrowed.get(i), frame.col(*var)) {
                    (Some(Some(data)), _) => Operand::Column(data),
                    (_, FrameColumn::Data(data)) => Operand::Column(data),
                    (_, FrameColumn::Const(datum)) => Operand::Const(datum),
                    (_, FrameColumn::Absent | FrameColumn::Decimals(_) | FrameColumn::Optional(_)) => {
                        return Err(defect("a call has an unbound argument"));
                    }
                },
                CallArg::Source(source) => {
                    match (context.sources.database(*source), context.sources.relation(*source)) {
                        (Some(db), _) => Operand::Db(db),
                        (None, Some(relation)) => Operand::Relation(&relation.datum),
                        (None, None) => return Err(defect("a call refers to an unknown data source")),
                    }
                }
                CallArg::Form(form) => Operand::Form(form),
            });
        }
        Ok(eval(&operands, self.good.as_ref().map_or(frame.rows, Vec::len)))
    }
}

fn defect(what: &str) -> Error {
    Error::new(Code::Internal, what)
}

/// An argument's column restricted to the `good` rows; `None` if the frame's column can be used directly.
fn narrow(frame: &DataFrame, arg: &CallArg, good: Option<&[u32]>) -> Option<DatumColumn> {
    let CallArg::Var(var) = arg else { return None };
    match (frame.col(*var), good) {
        (col, Some(good)) if col.is_data() => Some(col.gather(good).into_data(good.len())),
        (col @ (FrameColumn::Decimals(_) | FrameColumn::Optional(_)), _) => {
            Some(materialize(col, frame.rows))
        }
        _ => None,
    }
}

/// Evaluates a function and binds its result.
pub(crate) struct BindResults {
    /// the number of the step
    id: usize,
    step: Arc<BindStep>,
    subquery: SubqueryJoin,
}

impl BindResults {
    /// Creates the operator for a bind step.
    pub(crate) fn new(id: usize, step: Arc<BindStep>) -> BindResults {
        BindResults { id, step, subquery: SubqueryJoin::default() }
    }
}

impl BatchOperator for BindResults {
    fn apply(
        &mut self,
        run: Execution<'_, '_>,
        mut frame: DataFrame,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let call = &self.step.call;
        if let Binding::Scalar(var) = self.step.binding
            && matches!(frame.col(var), FrameColumn::Absent)
            && let Some(column) = vectorized(run, call, &frame)?
        {
            frame.set(var, column);
            frame.keep(keep);
            run.budget.check_bytes(frame.bytes())?;
            return Ok(frame);
        }
        if call.function == Function::Fulltext {
            return search::apply(run, (self.id, &self.step), frame, keep, &|frame| {
                self.call_each(run, frame, keep)
            });
        }
        subquery::check_computed(call, &frame)?;
        if let Some(joined) = self.subquery.apply(run, &self.step, &mut frame, keep)? {
            return run.budget.check_bytes(joined.bytes()).map(|()| joined);
        }
        self.call_each(run, frame, keep)
    }
}

impl BindResults {
    /// Calls the function for each row, and destructures its results.
    fn call_each(
        &self,
        run: Execution<'_, '_>,
        mut frame: DataFrame,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let call = &self.step.call;
        let calls = CallableRows::new(call, &frame);
        let Evaluated { column, errors } = calls.with(run.context, &frame, |operands, rows| {
            call.function.eval_batch(operands, rows, run.context.nested.as_ref())
        })?;
        let mut results = widen(column, &calls, frame.rows);
        for (row, error) in errors {
            let row = calls.good.as_ref().map_or(row, |good| good[row as usize]);
            fail(run, call, &mut frame, row, error)?;
            results = put_failed(results, row as usize);
        }
        let bound = self.bind(run, frame, results, keep)?;
        run.budget.check_bytes(bound.bytes())?;
        Ok(bound)
    }

    fn bind(
        &self,
        run: Execution<'_, '_>,
        mut frame: DataFrame,
        results: DatumColumn,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        let BindStep { call, binding, .. } = &*self.step;
        let (rows, columns) = match binding {
            Binding::Blank => ((0..frame.rows as u32).collect(), Vec::new()),
            Binding::Scalar(var) => match &results {
                DatumColumn::Stored(_) => ((0..frame.rows as u32).collect(), vec![(*var, results)]),
                DatumColumn::Any(items) => {
                    let some = |row: &u32| !matches!(items[*row as usize], Datum::Nil);
                    let rows: Vec<u32> = (0..frame.rows as u32).filter(some).collect();
                    let kept = rows.iter().map(|row| items[*row as usize].clone()).collect();
                    (rows, vec![(*var, shared_tuples(kept))])
                }
            },
            _ => {
                let mut spread = UnnestedResults::new(binding);
                for row in 0..frame.rows {
                    run.budget.check()?;
                    run.budget.check_size(spread.rows.len(), binding.vars().count())?;
                    if let Err(error) = spread.take(row as u32, &results.get(row)) {
                        frame.mark(row, run.context.fail(call.number, error.at(call.at)));
                        spread.failed(row as u32);
                    }
                }
                spread.finish()
            }
        };
        let columns = columns.into_iter().map(|(var, column)| (var, FrameColumn::Data(column))).collect();
        unify(run, frame, &rows, columns, keep)
    }
}

/// The results of `call`, if they can be computed for the whole batch and none is nil or a failure.
fn vectorized(run: Execution<'_, '_>, call: &Call, frame: &DataFrame) -> Result<Option<FrameColumn>, Error> {
    if call.function == Function::GetElse && frame.marks.is_empty() {
        return CallableRows::new(call, frame)
            .with(run.context, frame, |operands, _| get_else_column(operands));
    }
    let results = typed(call, frame).and_then(|args| call.function.eval_kernel(&args, frame.rows));
    Ok(results.map(FrameColumn::from).or_else(|| columns::evaluate(call, frame)))
}

/// Adds `columns` to the `rows` of `frame`. If a variable is already bound, keeps only the rows with the same value.
pub(crate) fn unify(
    run: Execution<'_, '_>,
    frame: DataFrame,
    rows: &[u32],
    columns: Vec<(VarId, FrameColumn)>,
    keep: &VarSet,
) -> Result<DataFrame, Error> {
    let mut wide = match rows.len() == frame.rows && is_identity(rows) {
        true => frame,
        false => {
            let needed = keep.iter().chain(columns.iter().map(|(var, _)| *var)).collect();
            paced::gather(run.budget, &frame, rows, &needed)?
        }
    };
    let mut passed: Option<Vec<bool>> = None;
    for (var, column) in columns {
        if matches!(wide.col(var), FrameColumn::Absent) {
            wide.set(var, column);
            continue;
        }
        let same = identical_rows(wide.col(var), &column, wide.rows);
        let passed = passed.get_or_insert_with(|| vec![true; same.len()]);
        passed.iter_mut().zip(same).for_each(|(passed, same)| *passed &= same);
    }
    let Some(passed) = passed else {
        wide.keep(keep);
        return Ok(wide);
    };
    Ok(filtered(wide, &passed, keep))
}

/// Scatters the results of the good rows over all rows, and marks the others as failed.
fn widen(column: DatumColumn, calls: &CallableRows<'_>, rows: usize) -> DatumColumn {
    let Some(good) = &calls.good else { return column };
    let mut all = vec![Datum::Failed; rows];
    for (i, row) in good.iter().enumerate() {
        all[*row as usize] = column.get(i);
    }
    DatumColumn::Any(all)
}

fn put_failed(column: DatumColumn, row: usize) -> DatumColumn {
    let mut items = match column {
        DatumColumn::Any(items) => items,
        stored => (0..stored.len()).map(|i| stored.get(i)).collect(),
    };
    items[row] = Datum::Failed;
    DatumColumn::Any(items)
}

/// Collection results unnested into rows.
struct UnnestedResults<'b> {
    binding: &'b Binding,
    rows: Vec<u32>,
    columns: Vec<Vec<Datum>>,
}

impl<'b> UnnestedResults<'b> {
    fn new(binding: &'b Binding) -> UnnestedResults<'b> {
        let columns = binding.vars().map(|_| Vec::new()).collect();
        UnnestedResults { binding, rows: Vec::new(), columns }
    }

    fn take(&mut self, row: u32, result: &Datum) -> Result<(), Error> {
        if matches!(result, Datum::Failed) {
            self.failed(row);
            return Ok(());
        }
        if matches!(result, Datum::Nil) {
            return Ok(());
        }
        let items = result.items().ok_or_else(|| {
            Error::new(Code::FunctionFailed, "the function must return a collection for this binding")
        })?;
        match self.binding {
            Binding::Tuple(slots) => self.row(row, slots, &items),
            Binding::Collection(var) => {
                for item in items {
                    self.rows.push(row);
                    if var.is_some() {
                        self.columns[0].push(item);
                    }
                }
                Ok(())
            }
            Binding::Relation(slots) => {
                for item in items {
                    let tuple = item.items().ok_or_else(|| {
                        Error::new(Code::FunctionFailed, "the function must return a collection of tuples")
                    })?;
                    self.row(row, slots, &tuple)?;
                }
                Ok(())
            }
            Binding::Blank | Binding::Scalar(_) => {
                Err(defect("a scalar binding was used to bind several values"))
            }
        }
    }

    fn row(&mut self, row: u32, slots: &[Option<VarId>], items: &[Datum]) -> Result<(), Error> {
        if items.len() < slots.len() {
            let message = format!(
                "a tuple of length {} is too short for a binding of length {}",
                items.len(),
                slots.len()
            );
            return Err(Error::new(Code::FunctionFailed, message));
        }
        self.rows.push(row);
        let bound = slots.iter().zip(items).filter(|(slot, _)| slot.is_some());
        for (column, (_, item)) in self.columns.iter_mut().zip(bound) {
            column.push(item.clone());
        }
        Ok(())
    }

    fn failed(&mut self, row: u32) {
        self.rows.push(row);
        self.columns.iter_mut().for_each(|column| column.push(Datum::Failed));
    }

    fn finish(self) -> (Vec<u32>, Vec<(VarId, DatumColumn)>) {
        let columns = self.columns.into_iter().map(DatumColumn::from_computed);
        (self.rows, self.binding.vars().zip(columns).collect())
    }
}
