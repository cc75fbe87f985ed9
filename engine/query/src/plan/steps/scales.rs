//! Finds out whether rows that are equal can still differ in the scale of a decimal, as `1.0M` and `1.00M` do.
//!
//! A deduplication within a pipeline must keep both: a later call can distinguish them, and the result has the smallest scale.

use annals_db::ValueType;

use crate::plan::logical::{AttributeTerm, DataPattern, Node};
use crate::values::variable::VarSet;

/// Adds the variables of `node` whose scales can differ between rows that are equal on `kept`. Nodes must be visited in the
/// order of their execution.
pub(super) fn add_varying(node: &Node, is_history: bool, kept: &VarSet, varying: &mut VarSet) {
    match node {
        Node::Data(pattern) if may_have_decimals(pattern) => {
            // At one time, an attribute of an entity has no two equal values.
            let is_one_fact = !is_history
                && matches!(pattern.a, AttributeTerm::Known(_))
                && pattern.e.is_some_and(|e| kept.has(e));
            varying.extend(pattern.v.filter(|_| !is_one_fact));
        }
        Node::Bind(call, binding) if call.vars().any(|var| varying.has(var) || !kept.has(var)) => {
            varying.extend(binding.vars());
        }
        Node::Same(x, y) if varying.has(*x) || varying.has(*y) => varying.extend([*x, *y]),
        Node::Tuple(_) | Node::Rows(_) if !kept.covers(&node.vars()) => varying.join(&node.vars()),
        Node::Or(or) => {
            for node in or.branches.iter().flat_map(|branch| branch.iter()) {
                add_varying(node, true, &VarSet::default(), varying);
            }
        }
        _ => {}
    }
}

fn may_have_decimals(pattern: &DataPattern) -> bool {
    let AttributeTerm::Known(attribute) = &pattern.a else { return true };
    matches!(attribute.value_type, None | Some(ValueType::BigDec | ValueType::Tuple))
}
