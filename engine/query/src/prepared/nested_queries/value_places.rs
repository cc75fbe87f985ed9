//! Decides whether a batched run of a nested query gives the same results as one run per argument tuple.
//!
//! A pattern coerces a scalar input: ":a/b" to a keyword, :a/b to the entity with that ident, and 8 to 8N. The values
//! of a relation input are joined without coercion. If the attribute is known, such values have already been resolved
//! ([`crate::syntax::check::Given`]). The remaining cases are keyword attributes and patterns with a variable
//! attribute.

use annals_db::ValueType;

use crate::plan::logical::{AttributeTerm, LogicalPlan, Node};
use crate::values::datum::DatumColumn;
use crate::values::variable::VarId;

/// True if a join with `questions`, the columns of input `input`, gives the same results as one run per row. The
/// values in the slots `scaled` have scales.
pub(super) fn join_alike(
    logic: &LogicalPlan,
    input: usize,
    questions: &[DatumColumn],
    scaled: &[usize],
) -> bool {
    let rows = logic.main.iter().find_map(|node| match node {
        Node::Rows(rows) if rows.input == input => Some(rows),
        _ => None,
    });
    let Some(rows) = rows else { return true };
    if scaled.iter().filter_map(|slot| rows.slots[*slot]).any(|var| is_bound_elsewhere(logic, input, var)) {
        return false;
    }
    let mut places = Vec::new();
    add_places(&logic.main, &mut places);
    logic.stages.iter().for_each(|stage| add_places(&stage.nodes, &mut places));
    questions.iter().enumerate().all(|(slot, questions)| {
        let is_resolved = |var: VarId| rows.resolved.iter().any(|(of, _, twin)| (*of, *twin) == (slot, var));
        let is_it = |var: VarId| rows.slots.get(slot) == Some(&Some(var)) || is_resolved(var);
        let attributes = places.iter().filter(|(var, _)| is_it(*var)).map(|(_, attribute)| *attribute);
        are_taken_as_they_are(attributes, questions)
    })
}

/// True if a clause other than `input` could bind `var`, possibly to a decimal of another scale.
fn is_bound_elsewhere(logic: &LogicalPlan, input: usize, var: VarId) -> bool {
    let mut others = logic.nodes().filter(|node| !matches!(node, Node::Rows(rows) if rows.input == input));
    others.any(|node| node.vars().has(var) && !node.needs().has(var))
}

/// Collects the variables in the value position of patterns, with their attributes.
fn add_places<'l>(nodes: &'l [Node], places: &mut Vec<(VarId, &'l AttributeTerm)>) {
    for node in nodes {
        match node {
            Node::Data(pattern) => places.extend(pattern.v.map(|var| (var, &pattern.a))),
            Node::Not(not) => add_places(&not.body, places),
            Node::Or(or) => or.branches.iter().for_each(|branch| add_places(branch, places)),
            _ => {}
        }
    }
}

fn are_taken_as_they_are<'l>(
    mut attributes: impl Iterator<Item = &'l AttributeTerm>,
    questions: &DatumColumn,
) -> bool {
    let are = |ty: ValueType| {
        let value = |at: usize| questions.get_ref(at);
        (0..questions.len()).all(|at| value(at).is_some_and(|value| value.value_type() == ty))
    };
    // A number is resolved for only one attribute type.
    let mut number = None;
    attributes.all(|attribute| match attribute {
        AttributeTerm::Known(attribute) => match attribute.value_type {
            Some(ValueType::Keyword) => are(ValueType::Keyword),
            Some(ValueType::Bytes) => false,
            Some(ty @ (ValueType::Long | ValueType::BigInt | ValueType::Float)) => {
                *number.get_or_insert(ty) == ty
            }
            _ => true,
        },
        AttributeTerm::Var(_) | AttributeTerm::Blank => are(ValueType::Ref),
    })
}
