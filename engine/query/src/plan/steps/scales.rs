//! Finds out whether rows that are equal can still differ in the scale of a decimal, as `1.0M` and `1.00M` do.
//!
//! A deduplication within a pipeline must keep both: a later call can distinguish them, and the result has the smallest scale.

use annals_db::ValueType;

use crate::functions::Function;
use crate::plan::logical::{AttributeTerm, DataPattern, Node};
use crate::syntax::ast::Binding;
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
        Node::Bind(call, binding) => {
            let has_one_row = !matches!(binding, Binding::Collection(_) | Binding::Relation(_));
            let is_determined = matches!(call.function, Function::Arithmetic(_))
                || (has_one_row && call.vars().all(|var| kept.has(var)));
            if !is_determined || call.vars().any(|var| varying.has(var)) {
                varying.extend(binding.vars());
            }
        }
        Node::Same(x, y) if varying.has(*x) || varying.has(*y) => varying.extend([*x, *y]),
        Node::Tuple(_) | Node::Rows(_) | Node::Rule(_) | Node::Table(_) => varying.join(&node.vars()),
        Node::Or(or) => {
            for node in or.branches.iter().flat_map(|branch| branch.iter()) {
                add_varying(node, true, &VarSet::default(), varying);
            }
        }
        _ => {}
    }
}

/// The variables that one of the patterns among `nodes` restricts to a type without scales.
pub(super) fn never_decimal(nodes: &[Node]) -> VarSet {
    let mut vars = VarSet::default();
    for node in nodes {
        if let Node::Data(pattern) = node {
            vars.extend(pattern.e.into_iter().chain(pattern.v.filter(|_| !may_have_decimals(pattern))));
        }
    }
    vars
}

fn may_have_decimals(pattern: &DataPattern) -> bool {
    let AttributeTerm::Known(attribute) = &pattern.a else { return true };
    matches!(attribute.value_type, None | Some(ValueType::BigDec | ValueType::Tuple))
}
