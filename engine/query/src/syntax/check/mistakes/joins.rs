//! Rejects variables and clauses that were meant to be joined with the rest of their query.
//!
//! A variable that occurs once is common and harmless, so it is rejected only together with further evidence: a similar
//! name, an unused input, a namesake outside its subquery ([`correlation`]), or clauses that share no variable with the
//! others ([`products`]).

mod correlation;
mod products;

use annals_db::ValueType;
use annals_edn::{Code, Error, Symbol};
use rustc_hash::FxHashMap;

use super::inference::Inference;
use super::spelling::{Spellings, is_typo};
use super::types::{Relation, Types};
use crate::syntax::ast::{Binding, Clause, Input, Not, Or, Query, Term, VarId, visit_clauses, visit_vars};
use crate::syntax::check::InputShape;
use crate::values::variable::VarSet;
pub(crate) use correlation::check_correlation;

struct Joins<'i, 'q> {
    inference: &'i Inference<'q>,
    occurrences: Occurrences<'q>,
    inputs: VarSet,
    /// the types of the pattern positions of a variable
    types: FxHashMap<VarId, Types>,
    spellings: Spellings,
}

/// How often each variable occurs, not counting the lists of join variables.
struct Occurrences<'q> {
    query: &'q Query,
    counts: Vec<u32>,
    /// the part of each count that is the guard of a `given`
    guards: FxHashMap<VarId, u32>,
}

pub(super) fn check(inference: &Inference<'_>) -> Result<(), Error> {
    let query = inference.query;
    let mut occurrences = Occurrences::of(query);
    for (input, shape) in query.inputs.iter().zip(inference.inputs) {
        if let (Input::Binding(binding, _), InputShape::Count) = (input, shape) {
            binding.vars().for_each(|var| occurrences.add(var));
        }
    }
    let inputs: VarSet = bindings(query).flat_map(Binding::vars).collect();
    let has_singles = (0..query.vars.len() as u32).any(|var| occurrences.is_single(VarId(var)));
    let spellings = Spellings::new(if has_singles { &query.vars } else { &[] });
    let joins = Joins { inference, occurrences, inputs, types: position_types(inference), spellings };
    if has_singles {
        joins.names(&query.clauses, &joins.inputs)?;
        for branch in query.rules.iter().flat_map(|rule| &rule.branches) {
            joins.names(&branch.clauses, &branch.head.iter().copied().collect())?;
        }
    }
    joins.unused_inputs()?;
    // A predicate on datoms returns nothing of what it matches, so a separate test multiplies no rows.
    match inference.inputs.iter().any(|shape| matches!(shape, InputShape::Columns(_))) {
        true => Ok(()),
        false => products::check(&joins),
    }
}

/// Rejects a misspelling of one of the parameters of a stored function that its query does not mention.
///
/// # Errors
/// `UNJOINED_VARIABLE`.
pub(crate) fn check_parameters(query: &Query, unused: &[Symbol]) -> Result<(), Error> {
    let occurrences = Occurrences::of(query);
    let mut result = Ok(());
    visit_clauses(&query.clauses, &mut |clause| {
        visit_vars(clause, &mut |var| {
            let name = query.name(var).as_str();
            if occurrences.is_single(var)
                && let Some(meant) = unused.iter().find(|parameter| is_typo(name, parameter.as_str()))
            {
                result = Err(misspelt(name, meant.as_str()).at(clause.span()));
            }
        });
    });
    result
}

impl<'q> Occurrences<'q> {
    fn of(query: &'q Query) -> Occurrences<'q> {
        let mut all = Occurrences { query, counts: vec![0; query.vars.len()], guards: FxHashMap::default() };
        query.basis().into_iter().chain(bindings(query).flat_map(Binding::vars)).for_each(|var| all.add(var));
        all.add_clauses(&query.clauses);
        for branch in query.rules.iter().flat_map(|rule| &rule.branches) {
            branch.head.iter().for_each(|var| all.add(*var));
            all.add_clauses(&branch.clauses);
        }
        all
    }

    fn add(&mut self, var: VarId) {
        self.counts[var.0 as usize] += 1;
    }

    fn add_clauses(&mut self, clauses: &[Clause]) {
        visit_clauses(clauses, &mut |clause| match clause {
            Clause::Or(_) | Clause::Not(_) | Clause::Optional(_) => {}
            Clause::Given(given) => {
                self.add(given.guard);
                *self.guards.entry(given.guard).or_default() += 1;
            }
            _ => visit_vars(clause, &mut |var| self.add(var)),
        });
    }

    /// Whether `var` occurs once, and is not named like a blank.
    fn is_single(&self, var: VarId) -> bool {
        self.counts[var.0 as usize] == 1 && !self.is_exempt(var)
    }

    fn single(&self, term: Term) -> Option<VarId> {
        if let Term::Var(var) = term { self.is_single(var).then_some(var) } else { None }
    }

    /// Whether the input `var` occurs only as a guard.
    fn is_only_guard(&self, var: VarId) -> bool {
        !self.is_exempt(var) && self.guards.get(&var) == Some(&(self.counts[var.0 as usize] - 1))
    }

    fn is_exempt(&self, var: VarId) -> bool {
        let name = self.query.name(var).as_str();
        name.starts_with("?_") || name.starts_with("?annals/")
    }
}

impl<'q> Joins<'_, 'q> {
    fn name(&self, var: VarId) -> &'q str {
        self.inference.query.name(var).as_str()
    }

    /// Compares the variables of a conjunction with each other, and with those of the `outer` scopes.
    fn names(&self, clauses: &[Clause], outer: &VarSet) -> Result<(), Error> {
        let mut visible = outer.clone();
        clauses.iter().for_each(|clause| visit_vars(clause, &mut |var| visible.extend([var])));
        for clause in clauses {
            clause.bodies().iter().try_for_each(|body| self.names(body, &visible))?;
            self.declared_variables(clause)?;
            if clause.bodies().is_empty() {
                let neighbors = variables(clause);
                let checked =
                    neighbors.iter().try_for_each(|var| self.lookalikes(*var, &neighbors, &visible));
                checked.map_err(|error| error.at(clause.span()))?;
            }
        }
        Ok(())
    }

    /// Rejects a variable that matches anything in a body that ignores a join variable. A branch of an `or` can be
    /// about some of them only, so it must ignore all.
    fn declared_variables(&self, clause: &Clause) -> Result<(), Error> {
        let (Clause::Not(Not { join, .. }) | Clause::Or(Or { join, .. })) = clause else { return Ok(()) };
        for body in clause.bodies() {
            let used: VarSet = body.iter().flat_map(variables).collect();
            let unused = Vec::from_iter(join.iter().copied().filter(|var| !used.has(*var)));
            if matches!(clause, Clause::Or(_)) && unused.len() < join.len() {
                continue;
            }
            for pattern in body {
                let Clause::Pattern(pattern) = pattern else { continue };
                let singles = [pattern.v(), pattern.e()].map(|term| self.occurrences.single(term));
                for var in singles.into_iter().flatten() {
                    if let Some(meant) = unused.iter().find(|meant| self.may_join(var, **meant)) {
                        let (name, meant) = (self.name(var), self.name(*meant));
                        let message =
                            format!("the join variable {meant} is not used, and {name} matches anything");
                        return Err(unjoined(message, replacement_hint(name, meant)).at(pattern.at.0));
                    }
                }
            }
        }
        Ok(())
    }

    /// The `neighbors` of a variable are in the same clause, where their names differ on purpose.
    fn lookalikes(&self, var: VarId, neighbors: &[VarId], visible: &VarSet) -> Result<(), Error> {
        if self.inputs.has(var) || self.occurrences.is_exempt(var) {
            return Ok(());
        }
        let (name, is_single) = (self.name(var), self.occurrences.is_single(var));
        let others = self.spellings.near(name).filter(|other| *other != var && visible.has(*other));
        for other in others.filter(|other| self.may_join(var, *other)) {
            let is_unused_input = self.inputs.has(other) && self.occurrences.is_single(other);
            if self.name(other) == name && (is_single || is_unused_input) {
                let message = format!("{name} is not a join variable, so it differs from the {name} outside");
                return Err(unjoined(
                    message,
                    format!("add {name} to the or-join or not-join, or rename it"),
                ));
            }
            if is_single && !neighbors.contains(&other) && self.is_misspelling(var, other) {
                return Err(misspelt(name, self.name(other)));
            }
        }
        Ok(())
    }

    fn may_join(&self, x: VarId, y: VarId) -> bool {
        let types = |var| self.types.get(&var).copied().unwrap_or(Types::ANY);
        types(x).relates_to(types(y), Relation::Equality)
    }

    /// Of two variables that both occur once, the later is reported, unless it is the plural of the other.
    fn is_misspelling(&self, var: VarId, meant: VarId) -> bool {
        let (x, y) = (self.name(var), self.name(meant));
        let is_plural = x.strip_suffix('s') == Some(y) || y.strip_suffix('s') == Some(x);
        is_typo(x, y) && (!self.occurrences.is_single(meant) || (meant < var && !is_plural))
    }

    /// Rejects an input that nothing uses, next to a value that nothing constrains.
    fn unused_inputs(&self) -> Result<(), Error> {
        let query = self.inference.query;
        let unused = bindings(query).find_map(|binding| match binding {
            Binding::Scalar(var) | Binding::Collection(Some(var)) => self.occurrences.single(Term::Var(*var)),
            _ => None,
        });
        if let Some(input) = unused {
            self.unconstrained_value(input, &query.clauses)?;
        }
        for clause in conjuncts(&query.clauses) {
            if let Clause::Given(given) = clause
                && self.inputs.has(given.guard)
                && self.occurrences.is_only_guard(given.guard)
            {
                self.unconstrained_value(given.guard, &given.clauses)?;
            }
        }
        Ok(())
    }

    fn unconstrained_value(&self, input: VarId, clauses: &[Clause]) -> Result<(), Error> {
        for clause in conjuncts(clauses) {
            if let Clause::Pattern(pattern) = clause
                && let Some(var) = self.occurrences.single(pattern.v())
            {
                let (input, name) = (self.name(input), self.name(var));
                let message = format!("the input {input} is not used, and {name} matches anything");
                return Err(unjoined(message, replacement_hint(name, input)).at(pattern.at.0));
            }
        }
        Ok(())
    }
}

fn bindings(query: &Query) -> impl Iterator<Item = &Binding> {
    query
        .inputs
        .iter()
        .filter_map(|input| if let Input::Binding(binding, _) = input { Some(binding) } else { None })
}

fn variables(clause: &Clause) -> Vec<VarId> {
    let mut vars = Vec::new();
    visit_vars(clause, &mut |var| vars.push(var));
    vars
}

/// `clauses`, each followed by its body if it is an `optional` or a `given`.
fn conjuncts(clauses: &[Clause]) -> Vec<&Clause> {
    let mut all = Vec::with_capacity(clauses.len());
    for clause in clauses {
        all.push(clause);
        if matches!(clause, Clause::Optional(_) | Clause::Given(_)) {
            all.extend(conjuncts(&clause.bodies()[0]));
        }
    }
    all
}

fn position_types(inference: &Inference<'_>) -> FxHashMap<VarId, Types> {
    let mut types: FxHashMap<VarId, Types> = FxHashMap::default();
    for (clauses, caller) in inference.bodies() {
        visit_clauses(clauses, &mut |clause| {
            let Clause::Pattern(pattern) = clause else { return };
            let Some(attribute) = inference.attribute_of(pattern, caller) else { return };
            let value = attribute.value_type.map_or(Types::ANY, Types::from);
            for (term, own) in [(pattern.e(), ValueType::Ref.into()), (pattern.v(), value)] {
                if let Term::Var(var) = term {
                    types.entry(var).and_modify(|known| *known = *known | own).or_insert(own);
                }
            }
        });
    }
    types
}

fn misspelt(name: &str, meant: &str) -> Error {
    unjoined(format!("{name} occurs only once, so it matches anything"), replacement_hint(name, meant))
}

fn replacement_hint(name: &str, meant: &str) -> String {
    format!("did you mean {meant}? If the value is not needed, write _ instead of {name}")
}

fn unjoined(message: impl Into<String>, hint: impl Into<String>) -> Error {
    Error::new(Code::UnjoinedVariable, message).hint(hint)
}
