//! Normalizes comparisons, and brings tests for the latest or greatest of a group into the form that
//! [`crate::plan::logical::extremum`] recognizes.

use annals_db::ValueType;

use super::{Rewriter, pair, test, type_of, variables};
use crate::functions::{Comparison, Function};
use crate::plan::logical::extremum::{is_plain, is_sort_key};
use crate::plan::logical::{Call, Conjunction, DataPattern, Node, NotNode};
use crate::syntax::ast::Binding;
use crate::values::variable::{VarId, VarSet};

/// A `not` is split by the branches of an `or` only up to this many, because each part is planned and run on its own.
const MAX_SORT_KEYS: usize = 16;

impl Rewriter<'_> {
    /// Replaces `.before` and `.after` on instants with `<` and `>`, and a negated `=` with `!=`.
    pub(super) fn normalize_comparisons(&mut self, nodes: &mut Conjunction, scope: &[DataPattern]) {
        for node in nodes {
            match node {
                Node::Filter(call) | Node::Bind(call, _) => {
                    self.normalize_method(call, scope);
                    call.is_sort_key = self.makes_sort_key(call, scope);
                }
                Node::Not(not) => {
                    if let [Node::Filter(call)] = not.body.as_slice()
                        && call.function == Function::Equal
                        && let Some((x, y)) = pair(call)
                        && call.vars().all(|var| self.fixed.has(var) || type_of(var, scope).is_some())
                    {
                        *node = test(Function::NotEqual, x, y, not.origin);
                    }
                }
                _ => {}
            }
        }
    }

    fn normalize_method(&mut self, call: &mut Call, scope: &[DataPattern]) {
        let comparison = match call.function.name() {
            ".before" => Comparison::Less,
            ".after" => Comparison::Greater,
            _ => return,
        };
        // The methods fail on other types, whereas the operators accept all.
        let is_instant = |var: VarId| match self.fixed.has(var) {
            true => self.optimistic,
            false => type_of(var, scope) == Some(ValueType::Instant),
        };
        if pair(call).is_some() && call.vars().all(is_instant) {
            let assumed = call.vars().filter(|var| self.fixed.has(*var));
            self.logic.assumed_types.extend(assumed.map(|var| (var, ValueType::Instant)));
            call.function = Function::Compare(comparison);
        }
    }

    /// True for the milliseconds of an instant, and for a tuple of stored values without floating-point numbers.
    fn makes_sort_key(&self, call: &Call, scope: &[DataPattern]) -> bool {
        use ValueType::{Double, Float, Instant, Tuple};
        let suits: fn(ValueType) -> bool = match call.function.name() {
            "inst-ms" => |ty| ty == Instant,
            "tuple" | "vector" | "list" => |ty| !matches!(ty, Double | Float | Tuple),
            _ => return false,
        };
        call.vars().filter(|var| !self.fixed.has(*var) && type_of(*var, scope).is_some_and(suits)).count()
            == call.args.len()
    }

    /// Moves the sort keys that the body of a `not` computes from its join variables in front of it.
    pub(super) fn hoist_sort_keys(&mut self, nodes: &mut Conjunction, scope: &[DataPattern]) {
        let mut hoisted = Conjunction::new();
        for node in nodes.iter_mut() {
            let Node::Not(not) = node else { continue };
            if !not.body.iter().any(|node| matches!(node, Node::Data(_))) {
                continue;
            }
            let join: VarSet = not.join.iter().copied().collect();
            for node in std::mem::take(&mut not.body) {
                match &node {
                    // The types of the arguments must be known outside the `not`.
                    Node::Bind(call, Binding::Scalar(key))
                        if call.vars().all(|var| join.has(var))
                            && self.makes_sort_key(call, scope)
                            && !not.join.contains(key)
                            && !self.fixed.has(*key) =>
                    {
                        not.join.push(*key);
                        hoisted.push(node);
                    }
                    _ => not.body.push(node),
                }
            }
        }
        nodes.append(&mut hoisted);
    }

    /// Splits each `not` that compares by several keys, and drops inequalities that a strict comparison implies.
    pub(super) fn simplify_group_tests(&mut self, nodes: &mut Conjunction, scope: &[DataPattern]) {
        let strict: Vec<(VarId, VarId)> = nodes.iter().filter_map(strictly_compared).collect();
        for node in std::mem::take(nodes) {
            match node {
                Node::Filter(call) if self.is_implied_inequality(&call, &strict, scope) => {}
                Node::Not(not) => {
                    let parts = self.split(&not).unwrap_or_else(|| vec![not]);
                    nodes.extend(parts.into_iter().map(Node::Not));
                }
                node => nodes.push(node),
            }
        }
    }

    /// True for `(!= x y)` if `x` and `y`, or their values of one cardinality-one attribute, are strictly ordered.
    fn is_implied_inequality(&self, call: &Call, strict: &[(VarId, VarId)], scope: &[DataPattern]) -> bool {
        let Some((x, y)) = pair(call).filter(|_| call.function == Function::NotEqual) else { return false };
        let reading = |e: VarId, v: VarId| scope.iter().filter(move |at| (at.e, at.v) == (Some(e), Some(v)));
        let differ = |u: VarId, v: VarId| {
            (u, v) == (x, y) || reading(x, u).any(|a| reading(y, v).any(|b| self.same_single_attribute(a, b)))
        };
        strict.iter().any(|(u, v)| differ(*u, *v) || differ(*v, *u))
    }

    /// One `not` per branch, if the body has an `or` that breaks ties, as in `(or [(> ?u ?t)] (and [(= ?u ?t)]
    /// [(> ?m ?n)]))`. Each is then an extremum test, and the later ones see only the rows that tie.
    fn split(&self, not: &NotNode) -> Option<Vec<NotNode>> {
        let is_simple = |node: &&Node| is_plain(node) || is_sort_key(node);
        let mut others = not.body.iter().filter(|node| !is_simple(node));
        let (Some(Node::Or(or)), None) = (others.next(), others.next()) else { return None };
        let compares_rows = |node: &Node| match node {
            Node::Filter(call @ Call { function: Function::Compare(_), .. }) => {
                !call.vars().any(|var| self.fixed.has(var))
            }
            _ => false,
        };
        let is_key = |branch: &Conjunction| branch.iter().all(is_plain) && branch.iter().any(compares_rows);
        let reads = not.body.iter().any(|node| matches!(node, Node::Data(_)));
        if !reads || or.branches.len() > MAX_SORT_KEYS || !or.branches.iter().all(is_key) {
            return None;
        }
        let with = |branch: &Conjunction| {
            let body = not.body.iter().filter(is_simple).chain(branch).cloned().collect();
            NotNode { join: not.join.clone(), body, origin: not.origin }
        };
        Some(or.branches.iter().map(with).collect())
    }
}

/// Removes the join variables that the body of a `not` does not use, so that it runs for fewer distinct seeds.
pub(super) fn prune_joins(nodes: &mut Conjunction) {
    for node in nodes {
        if let Node::Not(not) = node {
            let used = variables(&not.body);
            not.join.retain(|var| used.has(*var));
        }
    }
}

fn strictly_compared(node: &Node) -> Option<(VarId, VarId)> {
    match node {
        Node::Filter(
            call @ Call { function: Function::Compare(Comparison::Less | Comparison::Greater), .. },
        ) => pair(call),
        _ => None,
    }
}
