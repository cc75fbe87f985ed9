//! Recognizes the depth counters of recursive rules, and applies their limits before the recursive call.
//!
//! The body `[?x :next ?t] (r ?t ?y ?c) [(< ?c 4)] [(inc ?c) ?d]` counts on the way back from the call. With `?x` bound,
//! it demands the answers of every node that is reachable at any depth. The counter depends only on the number of
//! steps, so it can count on the way into the call instead, in a further argument. The limit then ends the demand, and
//! the call usually becomes a [tail call](super::tail_recursion). On a cycle it counts to the limit even if there are no
//! answers, so with a high limit it needs a [fallback](super::FixpointStep::fallback). The start must be small.

use std::ops::Bound;

use crate::functions::{Comparison, Function};
use crate::plan::logical::{
    Call, ClauseId, Node, RecursiveRule, RuleBranch, RuleComponent, RuleNode, RuleParam, TableDelta,
    TableNode,
};
use crate::plan::search::Search;
use crate::plan::search::cost::{comparisons, row_bounds};
use crate::syntax::ast::Binding;
use crate::values::variable::VarId;

/// More calls than this are faster if they share the answers of the nodes that they reach.
const MANY_CALLS: f64 = 256.0;
/// The index of the rule with the further argument. The goal has index 0.
const COUNTING: usize = 1;

/// What a recursive branch does with a counter.
#[derive(PartialEq)]
struct CounterStep {
    stride: i64,
    /// the comparisons of the counter before the step, and after it
    limits: [Vec<(Comparison, Limit)>; 2],
}

#[derive(PartialEq)]
enum Limit {
    Literal(i64),
    /// a bound argument that every call passes on unchanged
    Argument(usize),
}

/// A recursive branch and its only recursive call.
type LinearBranch<'r> = (&'r RuleBranch, &'r TableNode);

impl Search<'_, '_> {
    /// By argument: whether `call` fixes a counter or a limit to a small integer. Empty for mutual recursion.
    pub(super) fn small_counters(&mut self, call: &RuleNode) -> Vec<bool> {
        let [rule] = call.program.preds.as_slice() else { return Vec::new() };
        let is_small = |(at, arg): (usize, &VarId)| {
            self.fixed.has(*arg) && rule.is_counter(at) && self.statistics.is_shallow(*arg)
        };
        call.args.iter().enumerate().map(is_small).collect()
    }

    /// True if all recursive calls that change argument `at` count it in the same way towards a small literal.
    pub(super) fn has_small_limit(&self, rule: &RecursiveRule, at: usize) -> bool {
        agree(rule.branches.iter().flat_map(|branch| {
            let changing = recursive_calls(branch).filter(move |call| call.args[at] != branch.head[at]);
            changing.map(move |call| self.stride_to_small_limit((branch, call), at))
        }))
    }

    fn stride_to_small_limit(&self, (branch, call): LinearBranch<'_>, at: usize) -> Option<i64> {
        self.limited_stride(&branch.body, branch.head[at], call.args[at], |var| self.statistics.is_small(var))
    }

    /// An equivalent of the called rule that counts before it recurses, if that reduces the demand of `calls` calls with
    /// these arguments bound. With `small`, the limit must be small too.
    pub(super) fn counting_forward(
        &mut self,
        call: &RuleNode,
        bound: &[bool],
        small: Option<&[bool]>,
        calls: f64,
    ) -> Option<RuleComponent> {
        let [rule] = call.program.preds.as_slice() else { return None };
        let (mut bases, mut steps) = (Vec::new(), Vec::new());
        for branch in &rule.branches {
            match recursive_calls(branch).collect::<Vec<_>>()[..] {
                [] => bases.push(branch),
                [call] => steps.push((branch, call)),
                _ => return None,
            }
        }
        let is_passed_on = |at: usize| steps.iter().all(|(branch, call)| branch.head[at] == call.args[at]);
        let constant: Vec<bool> = (0..rule.arity).map(|at| bound[at] && is_passed_on(at)).collect();
        let is_finite = (0..rule.arity).any(|at| {
            small.is_some_and(|small| small[at])
                && agree(steps.iter().map(|step| self.stride_to_small_limit(*step, at)))
        });
        let counter = (0..rule.arity).find(|at| {
            agree(bases.iter().map(|base| self.counter_start(base, *at).map(|(_, start)| start)))
                && agree(steps.iter().map(|step| self.counter_step(*step, *at, &constant, small, is_finite)))
        })?;
        let demand_moves = (0..rule.arity).any(|at| bound[at] && !constant[at] && !rule.is_counter(at));
        let has_one_target = (0..rule.arity).all(|at| !is_passed_on(at) || self.fixed.has(call.args[at]));
        if !demand_moves || (has_one_target && calls > MANY_CALLS) {
            return None;
        }
        let (start, _) = self.counter_start(bases[0], counter)?;
        Some(self.with_accumulator(rule, counter, &bases[0].head, start))
    }

    /// Splits `rule` into a goal that runs `start` on the variables of `head`, and a rule that takes the count so far.
    fn with_accumulator(
        &mut self,
        rule: &RecursiveRule,
        counter: usize,
        head: &[VarId],
        start: &Node,
    ) -> RuleComponent {
        let (total, reached) = (self.fresh(), self.fresh());
        let arguments = |args: &[VarId], count: Option<VarId>| -> Vec<VarId> {
            let replaced = args.iter().enumerate().map(|(at, arg)| if at == counter { total } else { *arg });
            replaced.chain(count).collect()
        };
        let call = |args: &[VarId], count: VarId, origin| {
            let args = arguments(args, Some(count));
            Node::Table(TableNode { pred: COUNTING, part: TableDelta::Whole, args, keys: Vec::new(), origin })
        };
        let mut counting = rule.clone();
        for RuleBranch { head, body } in &mut counting.branches {
            let mut before = None;
            for node in body.iter_mut() {
                if let Node::Table(table) = node {
                    before = Some(table.args[counter]);
                    *node = call(&table.args, head[counter], table.origin);
                }
            }
            body.extend(before.is_none().then_some(Node::Same(reached, total)));
            *head = arguments(head, Some(before.unwrap_or(reached)));
        }
        counting.arity += 1;
        counting.required.push(true);
        counting.params.push(RuleParam::default());
        let body = vec![start.clone(), call(head, head[counter], ClauseId::NONE)];
        let branches = vec![RuleBranch { head: arguments(head, None), body }];
        RuleComponent { preds: vec![RecursiveRule { branches, ..rule.clone() }, counting] }
    }

    /// The node that binds argument `at` of a base case to a small literal, and that literal.
    fn counter_start<'r>(&self, base: &'r RuleBranch, at: usize) -> Option<(&'r Node, i64)> {
        base.body.iter().find_map(|node| {
            let call = binder(node, base.head[at])?;
            let literal =
                call.vars().next().filter(|_| matches!(call.function.name(), "ground" | "identity"))?;
            Some((node, self.statistics.rule_literal(literal).filter(|_| self.statistics.is_small(literal))?))
        })
    }

    /// `None` unless argument `at` counts towards a small limit and has no other use. `constant` marks the possible limits.
    /// It needs none if another argument ensures that the recursion `is_finite`.
    fn counter_step(
        &self,
        (branch, call): LinearBranch<'_>,
        at: usize,
        constant: &[bool],
        small: Option<&[bool]>,
        is_finite: bool,
    ) -> Option<CounterStep> {
        let (RuleBranch { head, body }, before, after) = (branch, call.args[at], branch.head[at]);
        let limit = |var: VarId| match head.iter().position(|arg| *arg == var) {
            Some(at) => constant[at].then_some(Limit::Argument(at)),
            None => self.statistics.rule_literal(var).map(Limit::Literal),
        };
        let limits_of = |var| -> Option<Vec<_>> {
            comparisons(body, var).map(|(comparison, other)| Some((comparison, limit(other)?))).collect()
        };
        let limits = [limits_of(before)?, limits_of(after)?];
        let is_small = |var| match (limit(var), small) {
            (limit, None) => limit.is_some(),
            (Some(Limit::Argument(at)), Some(small)) => small[at],
            _ => self.statistics.is_small(var),
        };
        let stride = match is_finite {
            true => self.stride(body, before, after)?,
            false => self.limited_stride(body, before, after, is_small)?,
        };
        let users = body.iter().filter(|node| node.vars().has(before) || node.vars().has(after)).count();
        // The other two users are the recursive call and the addition.
        let is_separate = users == limits[0].len() + limits[1].len() + 2
            && !(head.contains(&before) || self.fixed.has(before) || call.args.contains(&after));
        is_separate.then_some(CounterStep { stride, limits })
    }

    /// The literal that `body` adds to `before` to get `after`, if a comparison ends the repetition of that step.
    fn limited_stride(
        &self,
        body: &[Node],
        before: VarId,
        after: VarId,
        is_limit: impl Fn(VarId) -> bool,
    ) -> Option<i64> {
        let stride = self.stride(body, before, after)?;
        let is_limited = |var: &VarId| {
            let (lower, upper) = row_bounds(body, *var, &is_limit);
            Bound::Unbounded != if stride > 0 { upper } else { lower }
        };
        [before, after].iter().any(is_limited).then_some(stride)
    }

    fn stride(&self, body: &[Node], before: VarId, after: VarId) -> Option<i64> {
        let call = body.iter().find_map(|node| binder(node, after))?;
        let args: Vec<VarId> = call.vars().collect();
        Some(match (call.function.name(), &args[..]) {
            ("inc", [x]) if *x == before => 1,
            ("dec", [x]) if *x == before => -1,
            ("+", [x, y] | [y, x]) if *x == before => self.statistics.rule_literal(*y)?,
            ("-", [x, y]) if *x == before => self.statistics.rule_literal(*y)?.checked_neg()?,
            _ => return None,
        })
    }
}

impl RecursiveRule {
    /// True if argument `at` is only counted or compared, as a depth and its limit are.
    pub(super) fn is_counter(&self, at: usize) -> bool {
        let is_numeric = |node: &Node| match node {
            Node::Filter(call) | Node::Bind(call, _) => {
                matches!(call.function, Function::Compare(_))
                    || matches!(call.function.name(), "inc" | "dec" | "+" | "-")
            }
            _ => false,
        };
        let counts = |at: usize| self.users(at).any(is_numeric) && !self.is_matched(at);
        let copies_counter = |RuleBranch { head, body }: &RuleBranch| {
            let mut inputs = body.iter().filter_map(|node| binder(node, head[at])).flat_map(Call::vars);
            inputs.any(|var| head.iter().position(|arg| *arg == var).is_some_and(counts))
        };
        counts(at) || (!self.is_matched(at) && self.branches.iter().any(copies_counter))
    }

    /// True if argument `at` occurs in a node that can read facts.
    fn is_matched(&self, at: usize) -> bool {
        self.users(at)
            .any(|node| matches!(node, Node::Data(_) | Node::Tuple(_) | Node::Or(_) | Node::Rule(_)))
    }

    fn users(&self, at: usize) -> impl Iterator<Item = &Node> {
        let branches = self.branches.iter();
        branches
            .flat_map(move |branch| branch.body.iter().filter(move |node| node.vars().has(branch.head[at])))
    }
}

impl RuleNode {
    /// True if the bound arguments narrow what the rule reads. A depth limit alone does not.
    pub(crate) fn is_narrowed(&self, is_bound: impl Fn(VarId) -> bool) -> bool {
        let rule = &self.program.preds[self.goal];
        let reads = (0..rule.arity).any(|at| rule.is_matched(at));
        self.args.iter().enumerate().any(|(at, arg)| is_bound(*arg) && !(reads && rule.is_counter(at)))
    }
}

fn recursive_calls(branch: &RuleBranch) -> impl Iterator<Item = &TableNode> {
    branch.body.iter().filter_map(|node| if let Node::Table(call) = node { Some(call) } else { None })
}

/// The call of `node`, if its whole result is bound to `var`.
pub(super) fn binder(node: &Node, var: VarId) -> Option<&Call> {
    match node {
        Node::Bind(call, Binding::Scalar(bound)) if *bound == var => Some(call),
        _ => None,
    }
}

/// True if there are items, and all are present and equal.
fn agree<T: PartialEq>(mut items: impl Iterator<Item = Option<T>>) -> bool {
    items.next().is_some_and(|first| first.is_some() && items.all(|item| item == first))
}
