//! Finds the bounds that comparisons between variables put on a value, once the other variable is bound.

use std::ops::Bound;

use crate::functions::{Comparison, Function};
use crate::plan::logical::{Call, CallArg, Node};
use crate::values::variable::VarId;

/// The comparisons of `var` in `nodes`, each as the operator and the variable to its right.
pub(crate) fn comparisons(nodes: &[Node], var: VarId) -> impl Iterator<Item = (Comparison, VarId)> {
    nodes.iter().filter_map(move |node| {
        let Node::Filter(Call { function: Function::Compare(comparison), args, .. }) = node else {
            return None;
        };
        match args.as_slice() {
            [CallArg::Var(left), CallArg::Var(right)] if *left == var => Some((*comparison, *right)),
            [CallArg::Var(left), CallArg::Var(right)] if *right == var => Some((comparison.flipped(), *left)),
            _ => None,
        }
    })
}

/// The lower and upper bound of `var` among the variables for which `is_bound` holds.
pub(crate) fn row_bounds(
    nodes: &[Node],
    var: VarId,
    is_bound: impl Fn(VarId) -> bool,
) -> (Bound<VarId>, Bound<VarId>) {
    let mut bounds = (Bound::Unbounded, Bound::Unbounded);
    for (comparison, other) in comparisons(nodes, var).filter(|(_, other)| is_bound(*other)) {
        match comparison {
            Comparison::Less => bounds.1 = Bound::Excluded(other),
            Comparison::LessOrEqual => bounds.1 = Bound::Included(other),
            Comparison::Greater => bounds.0 = Bound::Excluded(other),
            Comparison::GreaterOrEqual => bounds.0 = Bound::Included(other),
        }
    }
    bounds
}
