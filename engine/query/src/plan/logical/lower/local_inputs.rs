//! Joins a local input (see [`crate::syntax::check::CheckedQuery::local_inputs`]) where it is used, instead of at the top
//! level of the query.

use crate::functions::Function;
use crate::plan::logical::{Call, ClauseId, Conjunction, InputPattern, Node};
use crate::values::variable::VarSet;

/// The node that an inlined `given` leaves for its `guard` test, which keeps the input from moving further inward.
pub(super) fn marker(guard: Call) -> Node {
    debug_assert_eq!(guard.function, Function::IS_PRESENT, "a marker is recognized by its function");
    Node::Filter(Call { origin: ClauseId::NONE, ..guard })
}

/// Adds `input` to the innermost conjunctions of `nodes` that enclose its uses. Each of several `optional` nodes, and each
/// branch of an `or`, matches any element on its own.
pub(super) fn place(nodes: &mut Conjunction, input: &InputPattern) {
    let vars = VarSet::from_iter(input.vars());
    let users = Vec::from_iter((0..nodes.len()).filter(|at| nodes[*at].vars().meets(&vars)));
    let is_optional = |at: &usize| matches!(&nodes[*at], Node::Or(or) if or.as_optional().is_some());
    let is_enclosed = users.iter().all(|at| encloses(&nodes[*at], &vars))
        && (users.len() == 1 || users.iter().all(is_optional));
    if !is_enclosed {
        remove_markers(nodes, &vars);
        nodes.insert(0, Node::Rows(input.clone()));
        return;
    }
    for at in users {
        match &mut nodes[at] {
            Node::Not(not) => {
                not.join.retain(|var| !vars.has(*var));
                place(&mut not.body, input);
            }
            Node::Or(or) => {
                let kept = or.join.iter().zip(&or.gives).filter(|(var, _)| !vars.has(**var));
                (or.join, or.gives) = kept.unzip();
                or.required = or.required.without(&vars);
                or.branches.iter_mut().for_each(|branch| place(branch, input));
            }
            _ => unreachable!("no other node encloses a conjunction"),
        }
    }
}

/// Whether the input of `vars` can move into `node`.
fn encloses(node: &Node, vars: &VarSet) -> bool {
    match node {
        // Otherwise it would mean "none of them", and not "not one of them" as it does outside a `given`.
        Node::Not(not) => has_marker(&not.body, vars),
        // An `optional` that stands for a function needs its arguments to tell whether one is nil.
        Node::Or(or) => or.as_optional().is_none() || !or.branches[1][0].vars().meets(vars),
        _ => false,
    }
}

fn is_marker(node: &Node, vars: &VarSet) -> bool {
    matches!(node, Node::Filter(call @ Call { function: Function::IS_PRESENT, origin: ClauseId::NONE, .. })
        if call.vars().any(|var| vars.has(var)))
}

fn has_marker(nodes: &[Node], vars: &VarSet) -> bool {
    nodes.iter().any(|node| match node {
        Node::Not(not) => has_marker(&not.body, vars),
        Node::Or(or) => or.branches.iter().any(|branch| has_marker(branch, vars)),
        _ => is_marker(node, vars),
    })
}

fn remove_markers(nodes: &mut Conjunction, vars: &VarSet) {
    nodes.retain(|node| !is_marker(node, vars));
    for node in nodes {
        match node {
            Node::Not(not) => remove_markers(&mut not.body, vars),
            Node::Or(or) => or.branches.iter_mut().for_each(|branch| remove_markers(branch, vars)),
            _ => {}
        }
    }
}
