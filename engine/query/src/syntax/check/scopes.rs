//! Decides which variables an `optional` or a `given` shares with other clauses, and checks the places of windows.
//!
//! A variable that another clause binds is a *key* of an `optional`, and the others are its outputs. In a `given`, the
//! others are local. The clauses after a window do not count for those before it.
//!
//! No other order matters. [`rows`] and [`links`] describe a conjunction, from which [`owners`] decides between two
//! `optional` clauses, and [`keys`] between an `optional` and another clause. [`ties`] orders the rows of a window.

mod keys;
mod links;
mod owners;
mod rows;
mod ties;

use annals_edn::{Code, Error};

use super::calls::visit;
use super::{Departure, InputShape, local_inputs};
use crate::syntax::ast::{
    Arg, Binding, Clause, GivenClause, Input, OptionalClause, Query, Rule, Term, VarId, visit_vars,
};
use crate::syntax::parse::free;
use crate::values::variable::VarSet;
use rows::Conjunction;
pub(crate) use ties::tie_order;

/// Completes the constructs of `query`, and rejects those that have two meanings.
pub(super) fn check(
    query: &mut Query,
    shapes: &[InputShape],
    departures: &mut Vec<Departure>,
) -> Result<(), Error> {
    complete(query, Some(shapes), departures)
}

/// Completes the constructs of a subquery as [`check`] will, if that accepts it. Its rule calls need not be resolved.
pub(super) fn resolve(query: &mut Query, departures: &mut Vec<Departure>) -> Result<(), Error> {
    complete(query, None, departures)
}

fn complete(
    query: &mut Query,
    shapes: Option<&[InputShape]>,
    departures: &mut Vec<Departure>,
) -> Result<(), Error> {
    if !query.has_constructs() {
        return Ok(());
    }
    check_windows(query)?;
    let mut resolver = Resolver {
        inputs: inputs(query),
        results: results(query),
        binding_params: binding_params(&query.rules),
        shapes,
        departures,
        query,
    };
    let mut clauses = std::mem::take(&mut resolver.query.clauses);
    let mut rules = std::mem::take(&mut resolver.query.rules);
    let mut scope = Scope { bound: resolver.inputs.clone(), exported: VarSet::default(), is_in_rule: false };
    for stage in clauses.split_inclusive_mut(Clause::is_window) {
        scope.bound = resolver.conjunction(stage, &scope)?;
    }
    for Rule { branches, required, .. } in &mut rules {
        for branch in branches {
            let bound = branch.head.iter().zip(&*required).filter(|(_, required)| **required);
            let (bound, exported) =
                (bound.map(|(var, _)| *var).collect(), branch.head.iter().copied().collect());
            resolver.conjunction(&mut branch.clauses, &Scope { bound, exported, is_in_rule: true })?;
        }
    }
    resolver.query.clauses = clauses;
    resolver.query.rules = rules;
    let of_ties = ties::departure(resolver.catalog());
    departures.extend(of_ties.into_iter().chain(local_inputs::departure(query)));
    Ok(())
}

/// The variables that the query or a rule returns, or that a window reads.
fn results(query: &Query) -> VarSet {
    let mut vars = VarSet::from_iter(query.basis());
    vars.extend(
        query.rules.iter().flat_map(|rule| &rule.branches).flat_map(|branch| branch.head.iter().copied()),
    );
    for window in query.clauses.iter().filter(|clause| clause.is_window()) {
        visit_vars(window, &mut |var| vars.extend([var]));
    }
    vars
}

fn inputs(query: &Query) -> VarSet {
    let bindings = query.inputs.iter().filter_map(|input| match input {
        Input::Binding(binding, _) => Some(binding.vars()),
        _ => None,
    });
    bindings.flatten().collect()
}

fn check_windows(query: &Query) -> Result<(), Error> {
    let reject = &mut |clause: &Clause| match clause {
        Clause::Window(_) => {
            Err(Error::new(Code::InvalidClause, "a window is allowed only at the top level of :where")
                .at(clause.span())
                .hint("move it there, or into a subquery: [(q [:find … :where … [(over …) ?x]] $) [[…]]]"))
        }
        _ => Ok(()),
    };
    query
        .rules
        .iter()
        .flat_map(|rule| &rule.branches)
        .try_for_each(|branch| visit(&branch.clauses, reject))?;
    let mut used = inputs(query);
    for clause in &query.clauses {
        match clause {
            Clause::Window(over)
                if used.has(over.result) || over.window.vars().any(|var| var == over.result) =>
            {
                let message = format!("{} is used before the window that binds it", query.name(over.result));
                return Err(Error::new(Code::InvalidClause, message)
                    .at(clause.span())
                    .hint("a window sees the rows of the clauses before it; use its result only after it"));
            }
            Clause::Window(_) => {}
            _ => visit(std::slice::from_ref(clause), reject)?,
        }
        visit_vars(clause, &mut |var| used.extend([var]));
    }
    Ok(())
}

/// For each rule, whether it can bind each of its arguments, instead of only testing it.
fn binding_params(rules: &[Rule]) -> Vec<Vec<bool>> {
    let unless_required = |rule: &Rule| Vec::from_iter(rule.required.iter().map(|required| !required));
    let mut params = Vec::from_iter(rules.iter().map(unless_required));
    loop {
        let before = params.clone();
        // The rules are in the order of their first calls, so callees tend to be last.
        for (number, rule) in rules.iter().enumerate().rev() {
            for branch in &rule.branches {
                let bound = Binders { params: &params, with_optionals: true }.of(&branch.clauses);
                params[number]
                    .iter_mut()
                    .zip(&branch.head)
                    .for_each(|(binds, var)| *binds &= bound.has(*var));
            }
        }
        if params == before {
            return params;
        }
    }
}

/// Finds the variables that clauses bind, regardless of what they need.
#[derive(Clone, Copy)]
struct Binders<'b> {
    /// by rule: [`binding_params`]. A rule that is not listed binds all its arguments
    params: &'b [Vec<bool>],
    with_optionals: bool,
}

impl Binders<'_> {
    fn of(self, clauses: &[Clause]) -> VarSet {
        let mut bound = VarSet::default();
        for clause in clauses {
            match clause {
                Clause::Pattern(_) => visit_vars(clause, &mut |var| bound.extend([var])),
                Clause::Function(_, binding) => bound.extend(binding.vars()),
                Clause::Rule(call) => {
                    let binds = |at: usize| self.params.get(call.rule).is_none_or(|params| params[at]);
                    let args = call.args.iter().enumerate().filter(|(at, _)| binds(*at));
                    bound.extend(
                        args.filter_map(|(_, arg)| if let Term::Var(var) = arg { Some(*var) } else { None }),
                    );
                }
                Clause::Or(or) => {
                    let shared: VarSet = or.join[or.required..].iter().copied().collect();
                    bound.join(
                        &or.branches.iter().fold(shared, |shared, branch| shared.within(&self.of(branch))),
                    );
                }
                Clause::Optional(optional) if self.with_optionals => {
                    let outputs: VarSet = optional.outputs.iter().copied().collect();
                    bound.join(&outputs.within(&self.of(&optional.clauses)));
                }
                Clause::Window(over) => bound.extend([over.result]),
                Clause::Optional(_) | Clause::Given(_) | Clause::Not(_) | Clause::Predicate(_) => {}
            }
        }
        bound
    }
}

/// The context of a conjunction.
#[derive(Clone)]
struct Scope {
    bound: VarSet,
    /// the variables of the enclosing rule head and `or` clauses
    exported: VarSet,
    is_in_rule: bool,
}

/// What is known about the whole query.
#[derive(Clone, Copy)]
struct Catalog<'q> {
    query: &'q Query,
    /// `None` while a subquery is analyzed for its caller
    shapes: Option<&'q [InputShape]>,
    inputs: &'q VarSet,
    /// see [`results`]
    results: &'q VarSet,
    binding_params: &'q [Vec<bool>],
}

impl Catalog<'_> {
    /// The variables that `clause` can bind.
    fn binders(self, with_optionals: bool, clause: &Clause) -> VarSet {
        Binders { params: self.binding_params, with_optionals }.of(std::slice::from_ref(clause))
    }

    /// The schema can rule out a second meaning, so nothing is rejected without it. It never changes the meaning.
    fn rejects_ambiguity(self) -> bool {
        self.shapes.is_some()
    }
}

/// Completes the clauses that have been taken out of `query`.
struct Resolver<'q> {
    query: &'q mut Query,
    shapes: Option<&'q [InputShape]>,
    inputs: VarSet,
    results: VarSet,
    binding_params: Vec<Vec<bool>>,
    departures: &'q mut Vec<Departure>,
}

impl Resolver<'_> {
    /// Returns the variables that are bound after `clauses`.
    fn conjunction(&mut self, clauses: &mut [Clause], outer: &Scope) -> Result<VarSet, Error> {
        let mut scope = outer.clone();
        scope.bound.join(&Binders { params: &self.binding_params, with_optionals: false }.of(clauses));
        let owned = self.outputs(clauses, &outer.bound)?;
        owned.iter().for_each(|outputs| scope.bound.join(outputs));
        let mut owned = owned.into_iter();
        for clause in clauses {
            match has_optional(clause).then(|| owned.next()).flatten() {
                Some(outputs) => {
                    self.clause(clause, &Scope { bound: scope.bound.without(&outputs), ..scope.clone() })?
                }
                None => self.clause(clause, &scope)?,
            }
        }
        Ok(scope.bound)
    }

    /// The variables that each of `clauses` with an `optional` binds for the others.
    fn outputs(&mut self, clauses: &[Clause], outer: &VarSet) -> Result<Vec<VarSet>, Error> {
        if !clauses.iter().any(has_optional) {
            return Ok(Vec::new());
        }
        let mut conjunction = Conjunction::new(self.catalog(), clauses, outer);
        let mut owned = conjunction.owners()?;
        let mut departures = Vec::from_iter(conjunction.departure_of_owners(&owned));
        conjunction.add_tested_outputs(&mut owned, &mut departures)?;
        self.departures.append(&mut departures);
        Ok(owned)
    }

    fn catalog(&self) -> Catalog<'_> {
        let Resolver { query, shapes, inputs, results, binding_params, .. } = self;
        Catalog { query, shapes: *shapes, inputs, results, binding_params }
    }

    fn clause(&mut self, clause: &mut Clause, scope: &Scope) -> Result<(), Error> {
        match clause {
            Clause::Optional(optional) => self.optional(optional, scope)?,
            Clause::Given(given) => self.given(given, scope)?,
            Clause::Or(or) => {
                let mut inner = scope.clone();
                inner.bound.extend(or.join[..or.required].iter().copied());
                inner.exported.extend(or.join.iter().copied());
                or.branches.iter_mut().try_for_each(|branch| self.conjunction(branch, &inner).map(drop))?;
            }
            Clause::Not(not) => {
                let mut inner = scope.clone();
                inner.bound.extend(not.join.iter().copied());
                self.conjunction(&mut not.clauses, &inner)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn optional(&mut self, optional: &mut OptionalClause, scope: &Scope) -> Result<(), Error> {
        self.conjunction(&mut optional.clauses, scope)?;
        let (keys, outputs): (Vec<VarId>, Vec<VarId>) =
            free(&optional.clauses).into_iter().partition(|var| scope.bound.has(*var));
        let invalid = |message: &str, hint: &str| {
            Err(Error::new(Code::InvalidClause, message).at(optional.at.0).hint(hint))
        };
        if outputs.is_empty() {
            let hint = "to keep the rows without a match, move the clauses that continue from an optional value into \
                        the optional; to drop them, write its clauses without optional";
            return invalid("the optional has no effect, because other clauses bind all its variables", hint);
        }
        if keys.is_empty() && scope.is_in_rule {
            let hint =
                "bind one in another clause of the rule, or require it in the head: (rule [?e] ?value)";
            return invalid("the optional has no variable to join on", hint);
        }
        (optional.keys, optional.outputs) = (keys, outputs);
        Ok(())
    }

    fn given(&mut self, given: &mut GivenClause, scope: &Scope) -> Result<(), Error> {
        let (guard, mut body) = (given.guard, std::mem::take(&mut given.clauses));
        let mut inner = scope.clone();
        // The body cannot bind these, so it requires them.
        inner.bound.extend(scope.exported.iter().chain([guard]));
        self.conjunction(&mut body, &inner)?;
        let (shared, locals): (Vec<VarId>, Vec<VarId>) =
            free(&body).into_iter().partition(|var| inner.bound.has(*var));
        let vars = &mut self.query.vars;
        let first = vars.len();
        locals.iter().for_each(|var| vars.push(vars[var.0 as usize].clone()));
        rename(&mut body, &|var| {
            *var = locals.iter().position(|local| local == var).map_or(*var, |at| VarId((first + at) as u32));
        });
        *given = GivenClause::new(guard, shared, body, given.at);
        Ok(())
    }
}

/// Whether an `optional` in `clause` can bind a variable for its conjunction.
fn has_optional(clause: &Clause) -> bool {
    match clause {
        Clause::Optional(_) => true,
        Clause::Or(or) => or.branches.iter().flatten().any(has_optional),
        _ => false,
    }
}

/// Calls `replace` for every occurrence of a variable.
fn rename(clauses: &mut [Clause], replace: &dyn Fn(&mut VarId)) {
    let in_term = |term: &mut Term| {
        if let Term::Var(var) = term {
            replace(var)
        }
    };
    let in_arg = |arg: &mut Arg| {
        if let Arg::Var(var) = arg {
            replace(var)
        }
    };
    for clause in clauses {
        match clause {
            Clause::Pattern(pattern) => pattern.terms.iter_mut().for_each(in_term),
            Clause::Rule(call) => call.args.iter_mut().for_each(in_term),
            Clause::Predicate(call) => call.args.iter_mut().for_each(in_arg),
            Clause::Function(call, binding) => {
                call.args.iter_mut().for_each(in_arg);
                match binding {
                    Binding::Blank => {}
                    Binding::Scalar(var) => replace(var),
                    Binding::Collection(var) => var.iter_mut().for_each(replace),
                    Binding::Tuple(vars) | Binding::Relation(vars) => {
                        vars.iter_mut().flatten().for_each(replace)
                    }
                }
            }
            Clause::Not(not) => not.join.iter_mut().for_each(replace),
            Clause::Or(or) => or.join.iter_mut().for_each(replace),
            Clause::Optional(OptionalClause { keys, outputs, nil_keys, .. }) => {
                keys.iter_mut().chain(outputs).chain(nil_keys).for_each(replace);
            }
            Clause::Given(given) => given.shared.iter_mut().chain([&mut given.guard]).for_each(replace),
            Clause::Window(_) => unreachable!("a nested window has been rejected"),
        }
        clause.bodies_mut().iter_mut().for_each(|body| rename(body, replace));
    }
}
