//! Optimizes recursive rules in which every recursive call is a tail call, whose answers are also the answers of its
//! caller.
//!
//! With one argument bound, the rule `(r ?x ?y)` with the body `[?x :next ?t] (r ?t ?y)` demands the reachable set of
//! every node on the path. Magic sets alone compute each of these sets, which is quadratic on a chain. Here the answers
//! of a tail call are recorded directly under the original call. Each demand is stored with the arguments that it
//! originates from, and only branches without a recursive call produce answers. The cost is linear on a chain, even for
//! mutually recursive rules.

use std::collections::VecDeque;

use super::magic_sets::{RuleDraft, absorb};
use crate::plan::logical::TableDelta;
use crate::plan::logical::{ClauseId, Node, RuleBranch, RuleComponent, TableNode};
use crate::plan::search::Search;
use crate::values::variable::{VarId, VarSet};

/// Table arities and rules. Table 0 holds the answers and table 1 the goal's demand. The rest hold demands, each paired
/// with the goal arguments that it originates from.
pub(crate) struct TailForm {
    pub(crate) arities: Vec<usize>,
    pub(crate) drafts: Vec<RuleDraft>,
}

/// A tail form under construction.
struct TailTables {
    form: TailForm,
    known: Vec<(usize, Vec<bool>)>,
    open: VecDeque<usize>,
}

/// The demand on a rule.
struct RuleDemand<'d> {
    /// the table that holds it
    table: usize,
    /// which arguments of the rule are bound
    mask: &'d [bool],
    /// which arguments of the goal are bound
    goal: &'d [bool],
    /// the variables for the goal's bound arguments
    seeds: &'d [VarId],
}

/// The number of the first demand table after the goal's.
const FIRST: usize = 2;

impl TailTables {
    /// The demand table of a rule with these arguments bound. `seeds` is the number of bound goal arguments.
    fn of(&mut self, pred: usize, mask: &[bool], seeds: usize) -> usize {
        let is_it = |(known, bound): &(usize, Vec<bool>)| *known == pred && bound == mask;
        if let Some(at) = self.known.iter().position(is_it) {
            return FIRST + at;
        }
        self.form.arities.push(seeds + mask.iter().filter(|bound| **bound).count());
        self.open.push_back(self.known.len());
        self.known.push((pred, mask.to_vec()));
        FIRST + self.known.len() - 1
    }
}

impl Search<'_, '_> {
    /// The tail form for a call of rule `goal` with these arguments bound; `None` if some call is not a tail call.
    pub(crate) fn tail_form(
        &mut self,
        program: &RuleComponent,
        goal: usize,
        bound: &[bool],
    ) -> Option<TailForm> {
        let seeds: Vec<VarId> = bound.iter().filter(|bound| **bound).map(|_| self.fresh()).collect();
        if seeds.is_empty() {
            return None;
        }
        let form = TailForm { arities: vec![bound.len(), seeds.len()], drafts: Vec::new() };
        let mut tables = TailTables { form, known: Vec::new(), open: VecDeque::new() };
        let first = tables.of(goal, bound, seeds.len());
        let head = seeds.iter().chain(&seeds).copied().collect();
        tables.form.drafts.push(RuleDraft { table: first, head, body: vec![read(1, seeds.clone())] });
        while let Some(next) = tables.open.pop_front() {
            let (pred, mask) = tables.known[next].clone();
            let asked = RuleDemand { table: FIRST + next, mask: &mask, goal: bound, seeds: &seeds };
            for branch in &program.preds[pred].branches {
                let draft = self.tail_branch(&mut tables, &asked, branch)?;
                tables.form.drafts.push(draft);
            }
        }
        Some(tables.form)
    }

    fn tail_branch(
        &self,
        tables: &mut TailTables,
        asked: &RuleDemand<'_>,
        branch: &RuleBranch,
    ) -> Option<RuleDraft> {
        let RuleDemand { table, mask, goal, seeds } = *asked;
        let RuleBranch { head, body } = branch;
        let (keys, free) = split(head, mask);
        let args = seeds.iter().chain(&keys).copied().collect();
        let mut done = vec![read(table, args)];
        let is_call = |node: &&Node| matches!(node, Node::Table(_));
        let mut calls = body.iter().filter(is_call);
        let Some(Node::Table(call)) = calls.next() else {
            // An answer of the goal: bound arguments come from the original call, and the others from this branch.
            let (mut asked, mut found) = (seeds.iter(), free.iter());
            let column = |bound: &bool| if *bound { asked.next() } else { found.next() }.copied();
            let head = goal.iter().map(column).collect::<Option<Vec<VarId>>>()?;
            done.extend(body.iter().cloned());
            return Some(RuleDraft { table: 0, head, body: done });
        };
        if calls.next().is_some() {
            return None;
        }
        let mut known: VarSet = keys.iter().copied().collect();
        known.join(&self.fixed);
        let mut left: Vec<&Node> = body.iter().filter(|node| !is_call(node)).collect();
        absorb(&mut left, &mut known, &mut done, false);
        let bound: Vec<bool> = call.args.iter().map(|arg| known.has(*arg)).collect();
        let (asked, passed) = split(&call.args, &bound);
        if !left.is_empty() || passed != free || asked.is_empty() {
            return None;
        }
        let table = tables.of(call.pred, &bound, seeds.len());
        let head = seeds.iter().chain(&asked).copied().collect();
        Some(RuleDraft { table, head, body: done })
    }
}

/// Splits `args` into bound and free arguments.
fn split(args: &[VarId], mask: &[bool]) -> (Vec<VarId>, Vec<VarId>) {
    let (bound, free): (Vec<_>, Vec<_>) = args.iter().zip(mask).partition(|(_, bound)| **bound);
    let vars = |pairs: Vec<(&VarId, &bool)>| pairs.into_iter().map(|(var, _)| *var).collect();
    (vars(bound), vars(free))
}

fn read(table: usize, args: Vec<VarId>) -> Node {
    Node::Table(TableNode {
        pred: table,
        part: TableDelta::Whole,
        args,
        keys: Vec::new(),
        origin: ClauseId::NONE,
    })
}
