//! Rewrites the clauses that use nullable variables, so that later stages need no special case.
//!
//! A predicate, a rule, a pattern or a join on one gets a test for nil, and a function becomes an `optional` of its own.

use super::{Analysis, arguments, counts, matched, stages};
use crate::syntax::ast::{At, Clause, Input, OptionalClause, Query, VarId};
use crate::syntax::check::Departure;
use crate::syntax::constructs::is_present;
use crate::values::variable::VarSet;

/// Adds the tests for nil to `query`.
pub(in crate::syntax::check) fn add_tests(query: &mut Query, departures: &mut Vec<Departure>) {
    let Some(analysis) = Analysis::of(query) else { return };
    departures.extend(analysis.departure());
    let mut bodies = Vec::new();
    for (number, rule) in query.rules.iter().enumerate() {
        for branch in &rule.branches {
            // A caller that passes a value for an output tests it itself.
            let outputs = analysis.nullable(&branch.clauses, VarSet::default());
            let guards = analysis.received_guards(number, branch).without(&outputs);
            bodies.push(analysis.tested(&branch.clauses, analysis.received(number, branch), &guards));
        }
    }
    let mut inputs = VarSet::default();
    for input in &query.inputs {
        if let Input::Binding(binding, _) = input {
            inputs.extend(binding.vars());
        }
    }
    query.clauses = analysis.tested(&query.clauses, analysis.guards.clone(), &inputs);
    let branches = query.rules.iter_mut().flat_map(|rule| &mut rule.branches);
    branches.zip(bodies).for_each(|(branch, clauses)| branch.clauses = clauses);
    counts::add_empty_results(query, departures);
}

impl Analysis<'_> {
    /// `clauses` with their tests. Their context has the variables `nullable`, and binds those in `bound` itself.
    fn tested(&self, clauses: &[Clause], mut nullable: VarSet, bound: &VarSet) -> Vec<Clause> {
        let (mut all, mut bound) = (Vec::with_capacity(clauses.len()), bound.clone());
        for stage in stages(clauses) {
            let mut missing = nullable.within(&bound);
            nullable = self.nullable_in_stage(stage, nullable);
            stage.iter().for_each(|clause| missing.join(&self.outputs(clause, &nullable)));
            // A pattern on a collection could match nil.
            let mut joined = missing.within(&matched(stage));
            // Two clauses that bind one variable are joined on it, and a missing value equals no other.
            for clause in stage.iter().filter(|clause| !matches!(clause, Clause::Or(_))) {
                let outputs = self.outputs(clause, &nullable).within(&nullable);
                joined.extend(outputs.iter().filter(|var| !bound.add(*var) || binds_twice(clause, *var)));
            }
            let mut tested = Vec::with_capacity(stage.len());
            stage.iter().for_each(|clause| self.push_tested(clause, &nullable, &mut bound, &mut tested));
            for clause in stage {
                let Clause::Function(_, binding) = clause else { continue };
                let ordinary = VarSet::from_iter(binding.vars()).without(&self.outputs(clause, &nullable));
                joined.join(&ordinary.within(&nullable).within(&bound));
            }
            let window = tested.pop_if(|last| last.is_window());
            tested.extend(joined.iter().map(|var| is_present(var, At(stage[0].span()))));
            all.extend(tested.into_iter().chain(window));
        }
        all
    }

    /// Appends `original` with the tests of its arguments and of its nested clauses.
    fn push_tested(&self, original: &Clause, nullable: &VarSet, bound: &mut VarSet, all: &mut Vec<Clause>) {
        let (at, mut clause) = (At(original.span()), original.clone());
        match &mut clause {
            Clause::Not(not) => not.clauses = self.tested(&not.clauses, nullable.clone(), nullable),
            // Each branch tests its own joins, because another may accept nil.
            Clause::Or(or) => {
                let is_own =
                    |var: &VarId| or.branches.iter().all(|it| it.iter().any(|clause| binds(clause, *var)));
                let own: VarSet =
                    self.outputs(original, nullable).without(bound).iter().filter(is_own).collect();
                let outer = nullable.without(&own);
                or.branches
                    .iter_mut()
                    .for_each(|branch| *branch = self.tested(branch, outer.clone(), &outer));
                bound.join(&own);
            }
            Clause::Optional(optional) => {
                let inner = nullable.without(&optional.outputs.iter().copied().collect());
                optional.clauses = self.tested(&optional.clauses, inner.clone(), &inner);
            }
            Clause::Given(given) => {
                let inner = nullable.without(&VarSet::from_iter([given.guard]));
                given.clauses = self.tested(&given.clauses, inner.clone(), &inner);
            }
            _ => {}
        }
        let strict = self.strict_arguments(original, nullable);
        let body = strict.iter().map(|var| is_present(var, at)).chain([clause]);
        match original {
            Clause::Function(call, binding) if self.is_optional(original, nullable) => {
                let [keys, outputs] = [call.vars().collect(), binding.vars().collect()]
                    .map(|vars: VarSet| vars.iter().collect());
                let (nil_keys, clauses) = (strict.iter().collect(), body.collect());
                all.push(Clause::Optional(OptionalClause { keys, outputs, nil_keys, clauses, at }));
            }
            _ => all.extend(body),
        }
    }
}

/// Whether `clause` can give `var` a value.
fn binds(clause: &Clause, var: VarId) -> bool {
    match clause {
        Clause::Pattern(_) => matched(std::slice::from_ref(clause)).has(var),
        Clause::Function(_, binding) => binding.vars().any(|it| it == var),
        Clause::Rule(_) => arguments(clause).iter().any(|(_, it)| *it == var),
        Clause::Or(or) => or.branches.iter().all(|branch| branch.iter().any(|clause| binds(clause, var))),
        Clause::Optional(optional) => {
            optional.outputs.contains(&var) && optional.clauses.iter().any(|clause| binds(clause, var))
        }
        _ => false,
    }
}

fn binds_twice(clause: &Clause, var: VarId) -> bool {
    match clause {
        Clause::Function(_, binding) => binding.vars().filter(|it| *it == var).count() > 1,
        Clause::Rule(_) => arguments(clause).iter().filter(|(_, it)| *it == var).count() > 1,
        _ => false,
    }
}
