//! Computes the variables that a conjunction binds, and those that must be bound before an `or` or a rule can run.

use super::Lowering;
use crate::plan::logical::{Conjunction, Node, RecursiveRule, RuleBranch};
use crate::values::variable::{VarId, VarSet};

impl Lowering<'_> {
    /// Adds to `required` each variable that some branch cannot bind even if all others are bound, then each variable
    /// that it cannot bind from the required ones.
    pub(super) fn require(&self, join: &[VarId], branches: &[Conjunction], required: &mut VarSet) {
        for var in join {
            let others: VarSet = join.iter().copied().filter(|other| other != var).collect();
            if branches.iter().any(|branch| !self.binds(branch, &others).has(*var)) {
                required.add(*var);
            }
        }
        for branch in branches {
            let bound = self.binds(branch, required);
            required.extend(join.iter().copied().filter(|var| !bound.has(*var)));
        }
    }

    /// The variables that a conjunction can bind from `given`.
    pub(super) fn binds(&self, body: &[Node], given: &VarSet) -> VarSet {
        self.binds_with(body, given, &[])
    }

    /// As [`Lowering::binds`], given the `required` arguments of the component's rules.
    fn binds_with(&self, body: &[Node], given: &VarSet, required: &[Vec<bool>]) -> VarSet {
        let mut bound: VarSet = self.fixed.iter().map(|(var, _)| *var).collect();
        bound.join(given);
        loop {
            let before = bound.clone();
            for node in body {
                let ready = match node {
                    Node::Filter(_) | Node::Not(_) => false,
                    Node::Same(x, y) => bound.has(*x) || bound.has(*y),
                    Node::Table(call) => {
                        let needs = required.get(call.pred).into_iter().flatten().zip(&call.args);
                        needs.into_iter().all(|(needed, arg)| !needed || bound.has(*arg))
                    }
                    _ => bound.covers(&node.needs()),
                };
                if ready {
                    bound.join(&node.vars());
                }
            }
            if bound == before {
                return bound;
            }
        }
    }

    /// As [`Lowering::require`], for the rules of a component. Requirements propagate to callers, up to a fixpoint.
    pub(super) fn require_arguments(&self, preds: &mut [RecursiveRule]) {
        loop {
            let required: Vec<Vec<bool>> = preds.iter().map(|pred| pred.required.clone()).collect();
            for pred in preds.iter_mut() {
                for RuleBranch { head, body } in &pred.branches {
                    // A call binds all its arguments once the required ones are bound.
                    let binds = |given: &VarSet| self.binds_with(body, given, &required);
                    let others = |at: usize| (0..head.len()).filter(move |other| *other != at);
                    for at in 0..head.len() {
                        let given = others(at).map(|other| head[other]).collect();
                        pred.required[at] |= !binds(&given).has(head[at]);
                    }
                    let given = (0..head.len()).filter(|at| pred.required[*at]).map(|at| head[at]).collect();
                    let bound = binds(&given);
                    (0..head.len()).for_each(|at| pred.required[at] |= !bound.has(head[at]));
                }
            }
            if preds.iter().zip(&required).all(|(pred, before)| pred.required == *before) {
                return;
            }
        }
    }
}
