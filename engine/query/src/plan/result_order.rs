//! Determines the required order of the result, and whether a scan can produce it.

use annals_db::ValueType;

use crate::plan::logical::{AttributeTerm, LogicalPlan, Node};
use crate::plan::steps::Plan;
use crate::syntax::ast::{OrderKey, Query};
use crate::syntax::check::CheckedQuery;
use crate::values::variable::VarId;

/// The result's first sort variable, if a scan could produce that order.
pub(crate) fn wanted_lead(checked: &CheckedQuery, logic: &LogicalPlan) -> Option<VarId> {
    let fixed = |var: &VarId| logic.fixed.iter().any(|(fixed, _)| fixed == var);
    if checked.query.aggregates() {
        return None;
    }
    if let Some(key) = checked.query.order_by.first() {
        return scanned(&checked.query, logic, key).filter(|var| !fixed(var));
    }
    let basis = checked.query.basis();
    let vars = checked.canonical.iter().map(|key| basis[key.column]);
    vars.into_iter().find(|var| !fixed(var))
}

/// The sort variable, if rows can be streamed in its order as they are produced.
pub(crate) fn streamed_lead(checked: &CheckedQuery, logic: &LogicalPlan, plan: &Plan) -> Option<VarId> {
    let ascends = checked.query.order_by.first().is_none_or(|key| !key.descending);
    wanted_lead(checked, logic).filter(|var| ascends && plan.lead == Some(*var))
}

/// The variable of `key`, if the query has a limit and a scan by value produces the requested order.
fn scanned(query: &Query, logic: &LogicalPlan, key: &OrderKey) -> Option<VarId> {
    query.limit?;
    let var = match query.find.elements.get(key.column) {
        Some(elem) => elem.var(),
        None => query.with[key.column - query.find.elements.len()],
    };
    let delivers = |node: &Node| match node {
        Node::Data(pattern) if pattern.v == Some(var) => match &pattern.a {
            AttributeTerm::Known(attribute) if attribute.kept_in_avet() => match attribute.value_type {
                Some(ValueType::Long | ValueType::Instant) => true,
                Some(ValueType::String) => !key.descending,
                _ => false,
            },
            _ => false,
        },
        _ => false,
    };
    logic.main.iter().any(delivers).then_some(var)
}
