//! Compiles recursive rules to tables: one answer table and one demand table for each rule and set of bound arguments.
//!
//! This is the demand transformation ("magic sets"). The bound arguments of a call seed the demand table. Every rule of
//! an answer table starts from its demand, and every recursive call adds to the demand of the table that it reads. The
//! variables bound before a call are found by connectivity, so the written order of the clauses does not matter. A call
//! without bound arguments evaluates the whole rule. If all recursive calls are tail calls, [`super::tail_recursion`]
//! provides a better plan.
//!
//! A rule that reads tables is compiled to one version per table. Each version reads the newest rows of that table, all
//! rows of the preceding tables, and all but the newest rows of the following tables.

use std::collections::VecDeque;

use annals_edn::Error;

use super::counters::binder;
use super::{FixpointPlan, FixpointRule};
use crate::optimizations::Optimization;
use crate::plan::logical::TableDelta;
use crate::plan::logical::{ClauseId, Conjunction, Node, RuleBranch, RuleComponent, TableNode};
use crate::plan::search::{Search, Seeds};
use crate::values::variable::{VarId, VarSet};

/// A rule with some of its arguments bound, and its tables.
#[derive(Clone)]
struct AdornedRule {
    /// index into [`RuleComponent::preds`]
    pred: usize,
    /// which arguments are bound
    bound: Vec<bool>,
    /// its answer table
    answers: usize,
    /// its demand table, if any argument is bound
    demand: Option<usize>,
}

impl AdornedRule {
    /// The bound ones among `args`, without counters, which have few values.
    fn keys(&self, program: &RuleComponent, args: &[VarId]) -> Vec<VarId> {
        let is_key = |at: &usize| self.bound[*at] && !program.preds[self.pred].is_counter(*at);
        (0..args.len()).filter(is_key).map(|at| args[at]).collect()
    }
}

/// The tables, allocated on first use.
struct DemandTables {
    known: Vec<AdornedRule>,
    arities: Vec<usize>,
    open: VecDeque<usize>,
}

impl DemandTables {
    /// Finds or creates the adorned rule with these arguments bound.
    fn of(&mut self, pred: usize, bound: &[bool], arity: usize) -> &AdornedRule {
        let is_it = |known: &AdornedRule| known.pred == pred && known.bound == bound;
        if let Some(at) = self.known.iter().position(is_it) {
            return &self.known[at];
        }
        let answers = self.arities.len();
        self.arities.push(arity);
        let keys = bound.iter().filter(|bound| **bound).count();
        let demand = (keys > 0).then_some(answers + 1);
        if keys > 0 {
            self.arities.push(keys);
        }
        let at = self.known.len();
        self.open.push_back(at);
        self.known.push(AdornedRule { pred, bound: bound.to_vec(), answers, demand });
        &self.known[at]
    }
}

/// A rule before it is planned.
pub(crate) struct RuleDraft {
    pub(crate) table: usize,
    pub(crate) head: Vec<VarId>,
    pub(crate) body: Conjunction,
}

impl Search<'_, '_> {
    /// The tables and rules for a call of rule number `goal` with these arguments bound. `small` marks the counters that
    /// start at a small value.
    pub(crate) fn fixpoint(
        &mut self,
        program: &RuleComponent,
        goal: usize,
        bound: &[bool],
        small: &[bool],
    ) -> Result<FixpointPlan, Error> {
        if let Some(plan) = self.tail_plan(program, goal, bound)? {
            return Ok(plan);
        }
        let mut tables = DemandTables { known: Vec::new(), arities: Vec::new(), open: VecDeque::new() };
        let demand = tables.of(goal, bound, program.preds[goal].arity).demand;
        let mut drafts = Vec::new();
        while let Some(next) = tables.open.pop_front() {
            let rule = tables.known[next].clone();
            for branch in &program.preds[rule.pred].branches {
                self.branch(program, &rule, branch, small, &mut tables, &mut drafts);
            }
        }
        let mut rules = Vec::new();
        for draft in drafts {
            self.versions(draft, &mut rules)?;
        }
        Ok(FixpointPlan { arities: tables.arities, demand, rules })
    }

    /// As [`Search::fixpoint`], if every recursive call is a tail call.
    pub(super) fn tail_plan(
        &mut self,
        program: &RuleComponent,
        goal: usize,
        bound: &[bool],
    ) -> Result<Option<FixpointPlan>, Error> {
        let tail = self.dice.as_mut().is_none_or(|dice| dice.roll(2) == 0);
        let form =
            Optimization::TailRecursion.attempt(|| tail.then(|| self.tail_form(program, goal, bound))?);
        let Some(form) = form else { return Ok(None) };
        let mut rules = Vec::new();
        for draft in form.drafts {
            self.versions(draft, &mut rules)?;
        }
        Ok(Some(FixpointPlan { arities: form.arities, demand: Some(1), rules }))
    }

    /// Drafts one branch of an adorned rule: a rule for its answers, and a demand rule for each call in it.
    fn branch(
        &self,
        program: &RuleComponent,
        rule: &AdornedRule,
        branch: &RuleBranch,
        small: &[bool],
        tables: &mut DemandTables,
        drafts: &mut Vec<RuleDraft>,
    ) {
        let (RuleBranch { head, body }, demand) = (branch, rule.demand);
        let keys: Vec<VarId> =
            head.iter().zip(&rule.bound).filter(|(_, bound)| **bound).map(|(v, _)| *v).collect();
        let mut known: VarSet = keys.iter().copied().collect();
        known.join(&self.fixed);
        let read = |table, args, keys, origin| {
            Node::Table(TableNode { pred: table, part: TableDelta::Whole, args, keys, origin })
        };
        let demanded = demand.map(|table| read(table, keys, rule.keys(program, head), ClauseId::NONE));
        let mut done: Conjunction = demanded.into_iter().collect();
        // A call that repeats the demand comes first. Binding more of its arguments would only add tables.
        let counters = demand.and_then(|_| self.repeated_demand(program, rule, branch, small));
        let split = counters.and_then(|counters| split_at_call(body, &known, &counters));
        let (mut left, mut deferred) = split.unwrap_or_else(|| (body.iter().collect(), Vec::new()));
        loop {
            absorb(&mut left, &mut known, &mut done, demand.is_none());
            left.append(&mut deferred);
            let Some(at) = next_call(&left, &known) else { break };
            let Node::Table(call) = left.remove(at) else { break };
            let callee = &program.preds[call.pred];
            let is_bound = |arg: &VarId| demand.is_some() && known.has(*arg);
            let mask: Vec<bool> = call.args.iter().map(is_bound).collect();
            let called = tables.of(call.pred, &mask, callee.arity);
            if let Some(wanted) = called.demand {
                let args = call.args.iter().zip(&mask).filter(|(_, bound)| **bound);
                let head = args.map(|(arg, _)| *arg).collect();
                drafts.push(RuleDraft { table: wanted, head, body: done.clone() });
            }
            done.push(read(called.answers, call.args.clone(), called.keys(program, &call.args), call.origin));
            known.extend(call.args.iter().copied());
        }
        done.extend(left.into_iter().cloned());
        drafts.push(RuleDraft { table: rule.answers, head: head.clone(), body: done });
    }

    /// If the only recursive call of a branch passes on each bound argument unchanged or counted for a few steps: the
    /// variables of those counters.
    fn repeated_demand(
        &self,
        program: &RuleComponent,
        rule: &AdornedRule,
        RuleBranch { head, body }: &RuleBranch,
        small: &[bool],
    ) -> Option<VarSet> {
        let mut calls = body.iter().filter(|node| matches!(node, Node::Table(_)));
        let (Some(Node::Table(call)), None) = (calls.next(), calls.next()) else { return None };
        let args = (call.pred == rule.pred).then_some(&call.args)?;
        let mut counters = VarSet::default();
        for at in (0..head.len()).filter(|at| rule.bound[*at] && head[*at] != args[*at]) {
            // A depth that is computed from the answer of the call only filters that answer.
            let is_result =
                |node| binder(node, head[at]).is_some_and(|call| call.vars().any(|var| var == args[at]));
            if body.iter().any(is_result) && !program.preds[rule.pred].required[at] {
                continue;
            }
            if small.get(at) != Some(&true) || !self.has_small_limit(&program.preds[rule.pred], at) {
                return None;
            }
            counters.extend([head[at], args[at]]);
        }
        Some(counters)
    }

    /// Plans a draft once for each table that it reads.
    fn versions(&mut self, draft: RuleDraft, rules: &mut Vec<FixpointRule>) -> Result<(), Error> {
        let is_table = |(_, node): &(usize, &Node)| matches!(node, Node::Table(_));
        let reads: Vec<usize> = draft.body.iter().enumerate().filter(is_table).map(|(i, _)| i).collect();
        let out: VarSet = draft.head.iter().copied().collect();
        if reads.is_empty() {
            let body = self.pipeline(&draft.body, Seeds::unit(), &out)?;
            rules.push(FixpointRule { table: draft.table, head: draft.head, body, delta: None });
            return Ok(());
        }
        for delta in &reads {
            let mut body = draft.body.clone();
            let mut newest = None;
            for i in &reads {
                let Node::Table(node) = &mut body[*i] else { continue };
                node.part = match i.cmp(delta) {
                    std::cmp::Ordering::Less => TableDelta::Whole,
                    std::cmp::Ordering::Equal => TableDelta::Delta,
                    std::cmp::Ordering::Greater => TableDelta::Old,
                };
                if node.part == TableDelta::Delta {
                    newest = Some(node.pred);
                }
            }
            let body = self.pipeline(&body, Seeds::unit(), &out)?;
            rules.push(FixpointRule { table: draft.table, head: draft.head.clone(), body, delta: newest });
        }
        Ok(())
    }
}

/// Moves to `done` every runnable node that is connected to `known`, or every runnable node if `all` is set.
pub(crate) fn absorb(left: &mut Vec<&Node>, known: &mut VarSet, done: &mut Conjunction, all: bool) {
    loop {
        let ready = |node: &&Node| {
            let vars = node.vars();
            !matches!(node, Node::Table(_))
                && known.covers(&node.needs())
                && (all || vars.is_empty() || vars.meets(known))
        };
        let Some(at) = left.iter().position(ready) else { return };
        let node = left.remove(at);
        known.join(&node.vars());
        done.push(node.clone());
    }
}

/// Splits `body` into its only recursive call with the nodes that guard it, and the nodes that are connected to its free
/// arguments. `None` if one of the latter uses a counter, because it could end the recursion.
fn split_at_call<'n>(
    body: &'n [Node],
    known: &VarSet,
    counters: &VarSet,
) -> Option<(Vec<&'n Node>, Vec<&'n Node>)> {
    let (mut first, mut rest): (Vec<&Node>, Vec<&Node>) =
        body.iter().partition(|node| matches!(node, Node::Table(_)));
    // Without counters, the call adds no demand.
    if counters.is_empty() {
        return Some((first, rest));
    }
    let free_in = |node: &Node| -> VarSet {
        node.vars().iter().filter(|var| !known.has(*var) && !counters.has(*var)).collect()
    };
    let (mut free, mut deferred) = (free_in(first.first()?), Vec::new());
    while let Some(at) = rest.iter().position(|node| node.vars().meets(&free)) {
        free.join(&free_in(rest[at]));
        deferred.push(rest.remove(at));
    }
    first.append(&mut rest);
    deferred.iter().all(|node| !node.vars().meets(counters)).then_some((first, deferred))
}

/// The table call with the most bound arguments.
fn next_call(left: &[&Node], known: &VarSet) -> Option<usize> {
    let calls = left.iter().enumerate().filter_map(|(i, node)| match node {
        Node::Table(call) => Some((i, call.args.iter().filter(|arg| known.has(**arg)).count())),
        _ => None,
    });
    calls.max_by_key(|(i, bound)| (*bound, usize::MAX - i)).map(|(i, _)| i)
}
