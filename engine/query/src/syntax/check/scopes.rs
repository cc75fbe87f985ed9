//! Decides which variables an `optional` or a `given` shares with other clauses, and checks the places of windows.
//!
//! A variable that another clause binds is a *key* of an `optional`, and the others are its outputs. In a `given`, the
//! others are local. The clauses after a window do not count for those before it.

use annals_edn::{Code, Error};

use super::calls::visit;
use crate::functions::Function;
use crate::syntax::ast::{Arg, Binding, Clause, Input, Or, Query, Rule, Term, Var, VarId, visit_vars};
use crate::syntax::constructs::{given, optional};
use crate::syntax::parse::free;
use crate::values::variable::VarSet;

/// Completes the constructs of `query`, whose rule calls need not be resolved.
pub(super) fn resolve(query: &mut Query) -> Result<(), Error> {
    if query.find_call(Function::marks_construct).is_none() {
        return Ok(());
    }
    check_windows(query)?;
    let mut scope = Scope { bound: inputs(query), exported: VarSet::default(), is_in_rule: false };
    let Query { clauses, rules, vars, .. } = query;
    let mut resolver = Resolver { vars, binding_params: rules.iter().map(binding_params).collect() };
    for stage in clauses.split_inclusive_mut(|clause| clause.as_window().is_some()) {
        scope.bound = resolver.conjunction(stage, &scope)?;
    }
    for Rule { branches, required, .. } in rules {
        for branch in branches {
            let bound = branch.head.iter().zip(&*required).filter(|(_, required)| **required);
            let (bound, exported) =
                (bound.map(|(var, _)| *var).collect(), branch.head.iter().copied().collect());
            resolver.conjunction(&mut branch.clauses, &Scope { bound, exported, is_in_rule: true })?;
        }
    }
    Ok(())
}

fn inputs(query: &Query) -> VarSet {
    let bindings = query.inputs.iter().filter_map(|input| match input {
        Input::Binding(binding, _) => Some(binding.vars()),
        _ => None,
    });
    bindings.flatten().collect()
}

fn check_windows(query: &Query) -> Result<(), Error> {
    let reject = &mut |clause: &Clause| match clause.as_window() {
        Some(_) => {
            Err(Error::new(Code::InvalidClause, "a window is allowed only at the top level of :where")
                .at(clause.span())
                .hint("move it there, or into a subquery: [(q [:find … :where … [(over …) ?x]] $) [[…]]]"))
        }
        None => Ok(()),
    };
    query
        .rules
        .iter()
        .flat_map(|rule| &rule.branches)
        .try_for_each(|branch| visit(&branch.clauses, reject))?;
    let mut used = inputs(query);
    for clause in &query.clauses {
        match clause.as_window() {
            None => visit(std::slice::from_ref(clause), reject)?,
            Some((call, result)) if used.has(result) || call.vars().any(|var| var == result) => {
                let message = format!("{} is used before the window that binds it", query.name(result));
                return Err(Error::new(Code::InvalidClause, message)
                    .at(clause.span())
                    .hint("a window sees the rows of the clauses before it; use its result only after it"));
            }
            Some(_) => {}
        }
        visit_vars(clause, &mut |var| used.extend([var]));
    }
    Ok(())
}

/// Whether `rule` can bind each of its arguments, instead of only testing it.
fn binding_params(rule: &Rule) -> Vec<bool> {
    let mut binds = Vec::from_iter(rule.required.iter().map(|required| !required));
    for branch in &rule.branches {
        let bound = Binders { params: &[], with_optionals: true }.of(&branch.clauses);
        binds.iter_mut().zip(&branch.head).for_each(|(binds, var)| *binds &= bound.has(*var));
    }
    binds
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
                Clause::Or(or) if self.with_optionals || or.as_optional().is_none() => {
                    let shared: VarSet = or.join[or.required..].iter().copied().collect();
                    bound.join(
                        &or.branches.iter().fold(shared, |shared, branch| shared.within(&self.of(branch))),
                    );
                }
                Clause::Or(_) | Clause::Not(_) | Clause::Predicate(_) => {}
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

struct Resolver<'q> {
    vars: &'q mut Vec<Var>,
    binding_params: Vec<Vec<bool>>,
}

impl Resolver<'_> {
    /// Returns the variables that are bound after `clauses`.
    fn conjunction(&mut self, clauses: &mut [Clause], outer: &Scope) -> Result<VarSet, Error> {
        let mut scope = outer.clone();
        scope.bound.join(&self.binders(false).of(clauses));
        let (mut optionals, others): (Vec<usize>, Vec<usize>) =
            (0..clauses.len()).partition(|at| has_optional(&clauses[*at]));
        while !optionals.is_empty() {
            // One `optional` can join on the output of another.
            let has_key = |at: &usize| matches!(&clauses[*at], Clause::Or(or) if or.join.iter().any(|var| scope.bound.has(*var)));
            let at = optionals.remove(optionals.iter().position(has_key).unwrap_or(0));
            self.clause(&mut clauses[at], &scope)?;
            scope.bound.join(&self.binders(true).of(&clauses[at..=at]));
        }
        others.into_iter().try_for_each(|at| self.clause(&mut clauses[at], &scope))?;
        Ok(scope.bound)
    }

    fn binders(&self, with_optionals: bool) -> Binders<'_> {
        Binders { params: &self.binding_params, with_optionals }
    }

    fn clause(&mut self, clause: &mut Clause, scope: &Scope) -> Result<(), Error> {
        match clause {
            Clause::Or(or) if or.as_optional().is_some() => *or = self.optional(or, scope)?,
            Clause::Or(or) if let Some((guard, _)) = or.as_given() => *or = self.given(guard, or, scope)?,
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

    fn optional(&mut self, or: &mut Or, scope: &Scope) -> Result<Or, Error> {
        let mut body = or.branches.swap_remove(0);
        self.conjunction(&mut body, scope)?;
        let (keys, outputs): (Vec<VarId>, Vec<VarId>) =
            free(&body).into_iter().partition(|var| scope.bound.has(*var));
        let invalid =
            |message: &str, hint: &str| Err(Error::new(Code::InvalidClause, message).at(or.at.0).hint(hint));
        if outputs.is_empty() {
            let hint = "a pattern that continues from an optional value belongs inside the optional";
            return invalid("the optional has no effect, because other clauses bind all its variables", hint);
        }
        if keys.is_empty() && scope.is_in_rule {
            let hint =
                "bind one in another clause of the rule, or require it in the head: (rule [?e] ?value)";
            return invalid("the optional has no variable to join on", hint);
        }
        Ok(optional(keys, outputs, body, or.at))
    }

    fn given(&mut self, guard: VarId, or: &mut Or, scope: &Scope) -> Result<Or, Error> {
        let (mut body, mut inner) = (or.branches.swap_remove(1).split_off(1), scope.clone());
        // The body cannot bind these, so it requires them.
        inner.bound.extend(scope.exported.iter().chain([guard]));
        self.conjunction(&mut body, &inner)?;
        let (shared, locals): (Vec<VarId>, Vec<VarId>) =
            free(&body).into_iter().partition(|var| inner.bound.has(*var));
        let first = self.vars.len();
        locals.iter().for_each(|var| self.vars.push(self.vars[var.0 as usize].clone()));
        rename(&mut body, &|var| {
            *var = locals.iter().position(|local| local == var).map_or(*var, |at| VarId((first + at) as u32));
        });
        Ok(given(guard, shared, body, or.at))
    }
}

/// Whether an `optional` in `clause` can bind a variable for its conjunction.
fn has_optional(clause: &Clause) -> bool {
    let Clause::Or(or) = clause else { return false };
    or.as_optional().is_some() || (or.as_given().is_none() && or.branches.iter().flatten().any(has_optional))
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
            Clause::Not(not) => {
                not.join.iter_mut().for_each(replace);
                rename(&mut not.clauses, replace);
            }
            Clause::Or(or) => {
                or.join.iter_mut().for_each(replace);
                or.branches.iter_mut().for_each(|branch| rename(branch, replace));
            }
        }
    }
}
