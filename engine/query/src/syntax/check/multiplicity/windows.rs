//! Decides which rows a window counts. Every variable before it tells rows apart already, so only blanks and the equal
//! elements of lists are in question.

use annals_edn::Error;

use super::aggregates::Kind;
use super::dependencies::Trust;
use super::hints;
use super::model::RowModel;
use super::rewrite::Additions;
use crate::functions::Aggregate;
use crate::functions::window::{Frame, WindowFunction};
use crate::syntax::ast::WindowClause;
use crate::values::variable::{VarId, VarSet};

/// The blanks and positions that need a variable for the window. `model` has the clauses before it.
///
/// # Errors
/// `AMBIGUOUS_AGGREGATE`.
pub(super) fn row_keys(
    model: &RowModel<'_>,
    over: &WindowClause,
    additions: &Additions,
) -> Result<Vec<VarId>, Error> {
    let window = &over.window;
    let named: VarSet = (0..model.query().vars.len() as u32).map(VarId).chain(additions.named()).collect();
    let (aggregate, value) = match (&window.function, window.value) {
        (WindowFunction::DenseRank, _) => return Ok(Vec::new()),
        (WindowFunction::Percentile(_), Some(value)) => (Aggregate::Median, value),
        (WindowFunction::Aggregate(Aggregate::Min | Aggregate::Max, frame @ Frame::Rows(..)), _)
            if *frame != Frame::PARTITION =>
        {
            return ordering_keys(model, over, &named);
        }
        (WindowFunction::Aggregate(aggregate, _), Some(value)) => (*aggregate, value),
        _ => return ordering_keys(model, over, &named),
    };
    match Kind::of(model, aggregate, value) {
        None => Ok(Vec::new()),
        Some(Kind::EntityCount) => check_entity_count(model, over, &named).map(|()| Vec::new()),
        Some(kind) => aggregate_keys(model, over, &named, (kind, value)),
    }
}

/// If rows differ only in a blank, the count could be that of the rows, or that of the entities.
fn check_entity_count(model: &RowModel<'_>, over: &WindowClause, named: &VarSet) -> Result<(), Error> {
    let mut blanks = model.keys(named, &model.rows, Trust::Assumed(named));
    blanks.retain(|var| !model.is_position(*var));
    if blanks.is_empty() { Ok(()) } else { Err(hints::ambiguous_window(model, over, &blanks, &blanks)) }
}

fn aggregate_keys(
    model: &RowModel<'_>,
    over: &WindowClause,
    named: &VarSet,
    (kind, value): (Kind, VarId),
) -> Result<Vec<VarId>, Error> {
    let (holders, trust) = (model.occurrences(value), Trust::Assumed(named));
    if let Some(hidden) = &holders.hidden {
        return Err(hints::hidden_in_window(model, over, hidden, &holders.vars));
    }
    let (mut rows, mut known) = (model.rows.clone(), named.clone());
    rows.join(&holders.vars);
    known.join(&holders.vars);
    let keys = model.keys(named, &rows, Trust::Present(value));
    let blanks = Vec::from_iter(keys.iter().copied().filter(|var| !model.is_position(*var)));
    let others = model.keys(&known, &rows, trust);
    if !others.is_empty() || (kind == Kind::ValueCount && !blanks.is_empty()) {
        return Err(hints::ambiguous_window(model, over, &blanks, &others));
    }
    Ok(keys)
}

/// For a function of the order of the rows. It is as common to rank distinct values as to rank their holders.
fn ordering_keys(model: &RowModel<'_>, over: &WindowClause, named: &VarSet) -> Result<Vec<VarId>, Error> {
    let mut holders = VarSet::default();
    for var in over.window.vars() {
        if !model.entities.has(var) && !over.window.partition.contains(&var) {
            holders.join(&model.holders(var).vars);
        }
    }
    let keys = model.keys(named, &holders, Trust::Assumed(named));
    let blanks = Vec::from_iter(keys.iter().copied().filter(|var| !model.is_position(*var)));
    if blanks.is_empty() { Ok(keys) } else { Err(hints::ambiguous_window(model, over, &blanks, &blanks)) }
}
