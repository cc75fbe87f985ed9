//! Optimizes clauses that test whether a greater or lesser value exists. For example, `(not-join [?c ?t] [?o
//! :order/customer ?c] [?o :order/at ?u] [(< ?t ?u)])` keeps the latest order of each customer.
//!
//! Whether a greater value exists depends only on the maximum. The clauses therefore run without the comparison, once
//! per value of their other join variables, instead of comparing all pairs of a customer's orders. If they also
//! require another order, with `(not= ?o ?this)`, the maximum and the greatest value of any other order decide.
//!
//! [`isolate`] finds such clauses among others, as in `(not-join [?o] [?o :order/customer ?c] [?o :order/at ?t] [?p
//! :order/customer ?c] [?p :order/at ?u] [(< ?t ?u)])`, and combines them into one node.

use super::{AttributeTerm, Call, CallArg, ClauseId, Conjunction, MAX_WORK, Node, OrNode};
use crate::functions::{Comparison, Function};
use crate::optimizations::Optimization;
use crate::syntax::ast::Binding;
use crate::values::variable::{VarId, VarSet};

/// A comparison that a solution must satisfy, between its own `inner` and the input row's `outer`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExtremumTest {
    /// bound by the clauses
    pub inner: VarId,
    /// the operator
    pub comparison: Comparison,
    /// bound outside, and not otherwise used in the clauses
    pub outer: VarId,
    /// another such inner and outer variable; solutions in which they are equal do not count
    pub except: Option<(VarId, VarId)>,
}

impl ExtremumTest {
    /// The variables that it reads from a solution.
    pub(crate) fn inners(&self) -> impl Iterator<Item = VarId> {
        std::iter::once(self.inner).chain(self.except.map(|(inner, _)| inner))
    }

    /// The variables that it reads from the input row.
    pub(crate) fn outers(&self) -> impl Iterator<Item = VarId> {
        std::iter::once(self.outer).chain(self.except.map(|(_, outer)| outer))
    }

    /// True if the test looks for a lesser value, so that the minimum decides.
    pub(crate) fn is_least(&self) -> bool {
        matches!(self.comparison, Comparison::Less | Comparison::LessOrEqual)
    }
}

/// Finds a comparison in `body`, and possibly an inequality, between local variables and variables of `join` that occur
/// nowhere else in `body`. Returns the other nodes and the test.
pub(crate) fn extremum(body: &[Node], join: &[VarId], fixed: &VarSet) -> Option<(Conjunction, ExtremumTest)> {
    // Clauses that can fail or are expensive per row should run on as few rows as possible.
    if !body.iter().all(|node| is_plain(node) || is_sort_key(node)) {
        return None;
    }
    let across = |x: VarId, y: VarId| {
        [(x, y), (y, x)]
            .into_iter()
            .find(|(inner, outer)| !join.contains(inner) && !fixed.has(*inner) && join.contains(outer))
    };
    if is_range_test(body, join, across) {
        return None;
    }
    let unequal = body.iter().enumerate().find_map(|(at, node)| match node {
        Node::Filter(Call { function: Function::NotEqual, args, .. })
            if let [CallArg::Var(x), CallArg::Var(y)] = args[..] =>
        {
            Some((at, across(x, y)?))
        }
        _ => None,
    });
    let test_at = |at: usize, unequal: Option<(usize, (VarId, VarId))>| {
        let (left, comparison, right) = comparison(&body[at])?;
        let ((inner, outer), (skipped, except)) = (across(left, right)?, unequal.unzip());
        let comparison = if inner == left { comparison } else { comparison.flipped() };
        let test = ExtremumTest { inner, comparison, outer, except };
        let rest =
            (0..body.len()).filter(|other| *other != at && Some(*other) != skipped).map(|at| &body[at]);
        let is_apart = rest.clone().all(|node| test.outers().all(|var| !node.vars().has(var)));
        is_apart.then(|| (rest.cloned().collect(), test))
    };
    let excepting = |at| Optimization::RunnersUp.attempt(|| test_at(at, Some(unequal?)));
    (0..body.len()).find_map(|at| excepting(at).or_else(|| test_at(at, None)))
}

/// True if only comparisons in both directions connect `body` to the rows. An extremum would leave one of them to compare
/// all pairs, whereas a join can search the range. `across` orders two variables as the inner and the outer one.
fn is_range_test(
    body: &[Node],
    join: &[VarId],
    across: impl Fn(VarId, VarId) -> Option<(VarId, VarId)>,
) -> bool {
    let is_upper_bound = |node: &Node| {
        let (left, comparison, right) = comparison(node)?;
        let (inner, _) = across(left, right)?;
        Some(matches!(comparison, Comparison::Less | Comparison::LessOrEqual) == (inner == left))
    };
    let connecting = body.iter().filter(|node| join.iter().any(|var| node.vars().has(*var)));
    let bounds: Option<Vec<bool>> = connecting.map(is_upper_bound).collect();
    bounds.is_some_and(|bounds| bounds.contains(&true) && bounds.contains(&false))
}

fn comparison(node: &Node) -> Option<(VarId, Comparison, VarId)> {
    let Node::Filter(Call { function: Function::Compare(comparison), args, .. }) = node else { return None };
    let [CallArg::Var(left), CallArg::Var(right)] = args.as_slice() else { return None };
    Some((*left, *comparison, *right))
}

/// True for patterns and comparisons.
pub(crate) fn is_plain(node: &Node) -> bool {
    match node {
        Node::Data(_) | Node::Same(..) => true,
        Node::Filter(call) => {
            matches!(call.function, Function::Compare(_) | Function::Equal | Function::NotEqual)
        }
        _ => false,
    }
}

/// True for a call that binds a sort key.
pub(crate) fn is_sort_key(node: &Node) -> bool {
    matches!(node, Node::Bind(call, Binding::Scalar(_)) if call.is_sort_key)
}

/// Combines clauses that only test for a greater or lesser value into one node, in `main` and inside its `not` and `or`
/// nodes. `out` holds the variables that are needed afterwards.
pub(crate) fn isolate(main: &mut Conjunction, out: &VarSet, fixed: &VarSet) {
    let mut budget = MAX_WORK;
    isolate_in(main, OuterVariables { given: &VarSet::default(), out, fixed }, &mut budget);
}

/// The variables in the context of a conjunction.
#[derive(Clone, Copy)]
struct OuterVariables<'v> {
    /// bound before it runs
    given: &'v VarSet,
    /// needed after it
    out: &'v VarSet,
    /// constant for the whole run
    fixed: &'v VarSet,
}

fn isolate_in(nodes: &mut Conjunction, around: OuterVariables<'_>, budget: &mut usize) {
    let (fixed, nothing) = (around.fixed, VarSet::default());
    for node in nodes.iter_mut() {
        match node {
            Node::Not(not) => {
                let given: VarSet = not.join.iter().copied().collect();
                isolate_in(&mut not.body, OuterVariables { given: &given, out: &nothing, fixed }, budget);
            }
            Node::Or(or) => {
                let out: VarSet = or.join.iter().copied().collect();
                for branch in &mut or.branches {
                    isolate_in(branch, OuterVariables { given: &or.required, out: &out, fixed }, budget);
                }
            }
            _ => {}
        }
    }
    let mut next = |nodes: &[Node]| {
        let compares_rows =
            |at: &usize| comparison(&nodes[*at]).is_some_and(|(x, _, y)| !fixed.has(x) && !fixed.has(y));
        (0..nodes.len()).filter(compares_rows).find_map(|at| {
            *budget = budget.checked_sub(nodes.len().pow(2))?;
            beyond(nodes, at, around)
        })
    };
    while let Some((members, join)) = next(nodes) {
        let branch = members.iter().map(|at| nodes[*at].clone()).collect();
        let mut at = 0..nodes.len();
        nodes.retain(|_| !at.next().is_some_and(|at| members.contains(&at)));
        let required = join.iter().copied().collect();
        let (gives, branches) = (Vec::new(), vec![branch]);
        nodes.push(Node::Or(OrNode { join, required, gives, branches, origin: ClauseId::NONE }));
    }
}

/// The nodes that only test, through the comparison at `at`, whether a value exceeds one that the other nodes bind, and
/// the variables that the two groups share.
fn beyond(nodes: &[Node], at: usize, around: OuterVariables<'_>) -> Option<(Vec<usize>, Vec<VarId>)> {
    let (left, _, right) = comparison(&nodes[at]).filter(|(left, _, right)| left != right)?;
    [(left, right), (right, left)].into_iter().find_map(|(inner, outer)| {
        // The group is anchored at the entity that has the compared value.
        let entity = nodes.iter().find_map(|node| match node {
            Node::Data(pattern) if pattern.v == Some(inner) || pattern.e == Some(inner) => pattern.e,
            _ => None,
        })?;
        let hinge: VarSet = [inner, entity].into_iter().collect();
        if hinge.meets(around.fixed) || hinge.meets(around.given) || hinge.meets(around.out) {
            return None;
        }
        let mut known = around.given.clone();
        known.join(around.out);
        let (members, known) = apart(nodes, known, &hinge, around.fixed);
        let vars: VarSet =
            members.iter().flat_map(|at| nodes[*at].vars().iter().collect::<Vec<_>>()).collect();
        let join: Vec<VarId> = vars.iter().filter(|var| known.has(*var) && !around.fixed.has(*var)).collect();
        let others = (0..nodes.len()).filter(|at| !members.contains(at));
        let bound = bound_by(others.map(|at| &nodes[at]).collect(), around);
        // Any further comparison with an outer variable would need a separate evaluation per row.
        let is_own =
            |node: &Node| matches!(node, Node::Data(_)) || !join.iter().any(|var| node.vars().has(*var));
        let body: Vec<Node> = members.iter().map(|at| nodes[*at].clone()).collect();
        let found = known.has(outer)
            && join.iter().all(|var| bound.has(*var))
            && members.len() < nodes.len()
            && extremum(&body, &join, around.fixed).is_some_and(|(rest, _)| rest.iter().all(is_own))
            && (!around.given.is_empty() || (!vars.meets(around.fixed) && repeats(nodes, &members)));
        found.then_some((members, join))
    })
}

/// The variables that `nodes` can bind on their own, running each node once its inputs are bound.
fn bound_by(mut nodes: Vec<&Node>, around: OuterVariables<'_>) -> VarSet {
    let mut bound = around.given.clone();
    bound.join(around.fixed);
    let is_ready = |bound: &VarSet, node: &Node| match node {
        Node::Same(x, y) => bound.has(*x) || bound.has(*y),
        _ => bound.covers(&node.needs()),
    };
    while let Some(at) = nodes.iter().position(|node| is_ready(&bound, node)) {
        bound.join(&nodes.remove(at).vars());
    }
    bound
}

/// The nodes that are reachable from `known` only through `hinge`, ascending, and the variables reached without it.
fn apart(nodes: &[Node], mut known: VarSet, hinge: &VarSet, fixed: &VarSet) -> (Vec<usize>, VarSet) {
    let vars: Vec<VarSet> = nodes.iter().map(|node| node.vars().without(fixed)).collect();
    let mut members: Vec<usize> = (0..nodes.len()).collect();
    loop {
        let reached = |at: &usize| vars[*at].meets(&known) && !vars[*at].meets(hinge);
        let Some(place) = members.iter().position(reached) else { return (members, known) };
        known.join(&vars[members.remove(place)]);
    }
}

/// True if the attribute of each pattern in `members` also occurs in another node. If no member has a constant, the
/// plan then loses nothing by not starting with them.
fn repeats(nodes: &[Node], members: &[usize]) -> bool {
    let attribute = |at: usize| match &nodes[at] {
        Node::Data(pattern) => match &pattern.a {
            AttributeTerm::Known(attribute) if pattern.tx.is_none() && pattern.op.is_none() => {
                Some((pattern.source, attribute.id))
            }
            _ => None,
        },
        _ => None,
    };
    let others = |found| (0..nodes.len()).any(|at| !members.contains(&at) && attribute(at) == Some(found));
    let is_pattern = |at: &&usize| matches!(nodes[**at], Node::Data(_));
    members.iter().filter(is_pattern).all(|at| attribute(*at).is_some_and(others))
}
