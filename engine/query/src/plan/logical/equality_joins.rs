//! Rewrites equality predicates as joins. `[(= ?x ?y)]` on two values bound by patterns is equivalent to using one
//! variable in both patterns, and `[(= ?x 5)]` is equivalent to a constant in the pattern.
//!
//! A predicate is evaluated for every pair of rows, whereas a join can use an index or a hash table. The rewrite
//! applies only to types for which `=` is the same as identity. This excludes fractional numbers, whose equality
//! ignores the scale and the sign of zero, and tuples, which can contain them.

use annals_db::ValueType;
use rustc_hash::FxHashMap;

use super::{AttributeTerm, Call, CallArg, Conjunction, Fixed, LogicalPlan, Node};
use crate::functions::Function;
use crate::values::variable::VarId;

/// The value types of the variables bound by patterns with known attributes.
type VariableTypes = FxHashMap<VarId, ValueType>;

/// Rewrites the equalities of `logic`, including those inside `not` and `or`. Recursive rules are not changed.
pub(crate) fn join(logic: &mut LogicalPlan) {
    let mut main = std::mem::take(&mut logic.main);
    let mut stages = std::mem::take(&mut logic.stages);
    let mut types = VariableTypes::default();
    for nodes in [&mut main].into_iter().chain(stages.iter_mut().map(|stage| &mut stage.nodes)) {
        types = conjunction(logic, nodes, &types);
    }
    (logic.main, logic.stages) = (main, stages);
}

/// Returns the types of the variables after `nodes`.
fn conjunction(logic: &mut LogicalPlan, nodes: &mut Conjunction, outer: &VariableTypes) -> VariableTypes {
    let mut types = outer.clone();
    types.extend(nodes.iter().filter_map(value_of));
    for at in 0..nodes.len() {
        match &mut nodes[at] {
            Node::Not(not) => _ = conjunction(logic, &mut not.body, &types),
            Node::Or(or) => or.branches.iter_mut().for_each(|branch| _ = conjunction(logic, branch, &types)),
            Node::Filter(call) => {
                if let Some((x, y)) = sides(call) {
                    equality(logic, nodes, at, &types, x, y);
                }
            }
            _ => {}
        }
    }
    types
}

/// Replaces the equality of `x` and `y` at index `at` with a join, if possible.
fn equality(
    logic: &mut LogicalPlan,
    nodes: &mut Conjunction,
    at: usize,
    types: &VariableTypes,
    x: VarId,
    y: VarId,
) {
    let fixed = |var: VarId| logic.fixed.iter().any(|(known, _)| *known == var);
    let (var, given) = match (fixed(x), fixed(y)) {
        (false, false) if types.contains_key(&x) && types.get(&x) == types.get(&y) => {
            nodes[at] = Node::Same(x, y);
            return;
        }
        (false, true) => (x, y),
        (true, false) => (y, x),
        _ => return,
    };
    let Some((_, ty)) = nodes.iter().filter_map(value_of).find(|(known, _)| *known == var) else { return };
    let twin = VarId(logic.width as u32);
    logic.width += 1;
    logic.fixed.push((twin, Fixed::Typed(given, ty)));
    for node in nodes.iter_mut() {
        if value_of(node) == Some((var, ty))
            && let Node::Data(pattern) = node
        {
            pattern.v = Some(twin);
        }
    }
    nodes[at] = Node::Same(var, twin);
}

/// The two variables of an equality.
fn sides(call: &Call) -> Option<(VarId, VarId)> {
    match (call.function, call.args.as_slice()) {
        (Function::Equal, [CallArg::Var(x), CallArg::Var(y)]) if x != y => Some((*x, *y)),
        _ => None,
    }
}

/// The value variable of a pattern and its type, if equality is the same as identity for that type.
fn value_of(node: &Node) -> Option<(VarId, ValueType)> {
    use ValueType::{Boolean, Instant, Keyword, Long, Ref, String, Uuid};
    let Node::Data(pattern) = node else { return None };
    let AttributeTerm::Known(attribute) = &pattern.a else { return None };
    let ty = attribute.value_type?;
    matches!(ty, Boolean | Instant | Keyword | Long | Ref | String | Uuid).then_some((pattern.v?, ty))
}
