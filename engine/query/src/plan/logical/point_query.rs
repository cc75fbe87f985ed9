//! Recognizes point queries, which start at one entity, identified by id or unique value, and navigate from entity to
//! value. They have only one sensible plan at any database size, so they need no statistics and are never replanned.

use annals_db::Unique;

use super::{AttributeTerm, DataPattern, LogicalPlan, Node};
use crate::values::variable::VarSet;

/// True when every pattern of `logic` is reached from a fixed entity or a fixed unique value. In a history view, an
/// entity has any number of versions.
pub(crate) fn is_point(logic: &LogicalPlan) -> bool {
    if logic.reads_history || !logic.stages.is_empty() {
        return false;
    }
    let mut known: VarSet = logic.fixed.iter().map(|(var, _)| *var).collect();
    let mut left: Vec<&Node> = logic.main.iter().collect();
    loop {
        let before = left.len();
        left.retain(|node| {
            let reached = is_reached(node, &known);
            if reached {
                known.join(&node.vars());
            }
            !reached
        });
        if left.is_empty() || left.len() == before {
            return left.is_empty();
        }
    }
}

fn is_reached(node: &Node, known: &VarSet) -> bool {
    match node {
        Node::Data(pattern) => has_entity(pattern, known),
        Node::Bind(call, _) if call.search().is_some() => false,
        Node::Filter(_) | Node::Bind(..) => known.covers(&node.needs()),
        Node::Same(x, y) => known.has(*x) || known.has(*y),
        _ => false,
    }
}

fn has_entity(pattern: &DataPattern, known: &VarSet) -> bool {
    let AttributeTerm::Known(attribute) = &pattern.a else { return false };
    let unique = matches!(attribute.unique, Some(Unique::Identity | Unique::Value));
    pattern.e.is_some_and(|e| known.has(e)) || (unique && pattern.v.is_some_and(|v| known.has(v)))
}
