//! Binds the result of a nested query as a join with its columns, without creating a collection for each call. A
//! constant list of `ground` is joined in the same way.

use annals_edn::Error;

use super::{CallableRows, UnnestedResults, fail, unify};
use crate::batches::frame::DataFrame;
use crate::batches::identity::packed;
use crate::functions::{Function, Operand};
use crate::optimizations::Optimization;
use crate::plan::logical::{Call, CallArg};
use crate::plan::steps::BindStep;
use crate::run::context::Execution;
use crate::run::join::JoinTable;
use crate::run::nested::NestedRows;
use crate::syntax::ast::Binding;
use crate::syntax::check::nullable::check_computed_subquery;
use crate::values::variable::{VarId, VarSet};

/// Joins rows with the results of a nested query.
#[derive(Default)]
pub(super) struct SubqueryJoin {
    /// the result of a query with constant arguments, indexed by the variables that are already bound, and the other
    /// variables
    table: Option<(JoinTable, Vec<VarId>)>,
}

impl SubqueryJoin {
    /// Applies `step`, taking the rows out of `frame`. `None` if the results must be created and destructured as values.
    pub(super) fn apply(
        &mut self,
        run: Execution<'_, '_>,
        step: &BindStep,
        frame: &mut DataFrame,
        keep: &VarSet,
    ) -> Result<Option<DataFrame>, Error> {
        let call = &step.call;
        let is_list = call.function == Function::Ground
            && matches!(step.binding, Binding::Collection(_) | Binding::Relation(_));
        let has_rows = call.function == Function::Query || (is_list && frame.rows > 1);
        if !Optimization::SubqueryJoin.applies(has_rows && frame.marks.is_empty()) {
            return Ok(None);
        }
        let take = |frame: &mut DataFrame| std::mem::replace(frame, DataFrame::empty(0));
        if self.table.is_none() {
            self.table = indexed(run, step, frame)?;
        }
        if let Some((table, outs)) = &self.table {
            return table.join(run, take(frame), outs, keep).map(Some);
        }
        let Some(found) = results(run, step, frame, frame.rows)? else { return Ok(None) };
        for (row, error) in found.errors {
            fail(run, call, frame, row, error)?;
        }
        unify(run, take(frame), &found.rows, step.binding.vars().zip(found.columns).collect(), keep).map(Some)
    }
}

/// The results for the first `rows` rows of `frame`.
fn results(
    run: Execution<'_, '_>,
    step: &BindStep,
    frame: &DataFrame,
    rows: usize,
) -> Result<Option<NestedRows>, Error> {
    CallableRows::new(&step.call, frame).with(run.context, frame, |operands, _| match operands {
        [Operand::Form(query), args @ ..] => {
            run.context.nested.join_each(run.budget, query, args, rows, &step.binding)
        }
        _ => Ok(None),
    })?
}

/// The rows of a constant list; `None` if it does not fit its binding.
fn list(run: Execution<'_, '_>, step: &BindStep) -> Option<NestedRows> {
    let mut unnested = UnnestedResults::new(&step.binding);
    unnested.take(0, run.context.constants.constant(step.call.vars().next()?)?).ok()?;
    let (rows, columns) = unnested.finish();
    let columns = columns.into_iter().map(|(_, column)| packed(column)).collect();
    Some(NestedRows { rows, columns, errors: Vec::new() })
}

/// The build side of a hash join, if the result is the same for all rows, and is a list or must match some of their
/// variables.
fn indexed(
    run: Execution<'_, '_>,
    step: &BindStep,
    frame: &DataFrame,
) -> Result<Option<(JoinTable, Vec<VarId>)>, Error> {
    if !step.call.vars().all(|var| run.context.constants.constant(var).is_some()) {
        return Ok(None);
    }
    let (keys, outs): (Vec<VarId>, Vec<VarId>) =
        step.binding.vars().partition(|var| frame.bound(*var).is_ok());
    let distinct = step.binding.vars().collect::<VarSet>().iter().count();
    let is_list = step.call.function == Function::Ground;
    if (keys.is_empty() && !is_list) || distinct < keys.len() + outs.len() {
        return Ok(None);
    }
    let found = if is_list { list(run, step) } else { results(run, step, frame, 1)? };
    let found = found.filter(|found| found.errors.is_empty() && !found.rows.is_empty());
    let Some(found) = found else { return Ok(None) };
    let mut rows = DataFrame { rows: found.rows.len(), ..DataFrame::empty(frame.cols.len()) };
    step.binding.vars().zip(found.columns).for_each(|(var, col)| rows.set(var, col));
    Ok(Some((JoinTable::new(run, rows, keys)?, outs)))
}

/// Checks the queries that `call` takes from a variable, if it is a call of `q`.
pub(super) fn check_computed(call: &Call, frame: &DataFrame) -> Result<(), Error> {
    let (Function::Query, [CallArg::Var(var), args @ ..]) = (call.function, call.args.as_slice()) else {
        return Ok(());
    };
    let args = Vec::from_iter(
        args.iter().map(|arg| if let CallArg::Form(form) = arg { Some(&**form) } else { None }),
    );
    let queries = frame.col(*var);
    let rows = (0..if queries.is_data() { frame.rows } else { 1 }).filter(|row| !queries.failed(*row));
    rows.into_iter().try_for_each(|row| {
        check_computed_subquery(&queries.get(row).to_edn(), &args).map_err(|error| error.at(call.at))
    })
}
