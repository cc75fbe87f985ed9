//! Attaches rules to a query, and resolves every rule call.

use annals_edn::counted;
use annals_edn::suggest::nearest;
use annals_edn::{Code, Edn, Error, Symbol};

use crate::functions::{Aggregate, Function};
use crate::syntax::ast::{Clause, Input, Query, Rule, RuleCall};
use crate::syntax::parse::names::Names;
use crate::syntax::parse::rules::{self, Rules};

/// Parses the rules passed for `%` and adds those that are called to the query. Returns the names of all rules.
pub(crate) fn add_rules(query: &mut Query, rules: Option<&Edn>) -> Result<Vec<Symbol>, Error> {
    let takes_rules = query.inputs.iter().any(|input| matches!(input, Input::Rules(_)));
    let Some(form) = rules.filter(|_| takes_rules) else { return Ok(Vec::new()) };
    let mut calls = 0;
    visit(&query.clauses, &mut |clause| {
        if let Clause::Predicate(call) | Clause::Function(call, _) = clause {
            calls = calls.max(call.number + 1);
        }
        Ok(())
    })?;
    let (vars, constants) = (std::mem::take(&mut query.vars), std::mem::take(&mut query.constants));
    let mut names = Names::for_rules(vars, constants, calls);
    let parsed = rules::parse(form, &mut names, &query.clauses);
    (query.vars, query.constants) = (names.vars, names.constants);
    let Rules { called, names } = parsed?;
    query.rules = called;
    Ok(names)
}

/// The maximum number of clauses in a query and its rules. The checks take quadratic time in the worst case.
const MAX_CLAUSES: usize = 4_000;

/// Rejects a query with too many clauses.
pub(crate) fn limit(query: &Query) -> Result<(), Error> {
    let mut count = 0;
    let rules = query.rules.iter().flat_map(|rule| &rule.branches).map(|branch| branch.clauses.as_slice());
    for clauses in std::iter::once(query.clauses.as_slice()).chain(rules) {
        visit(clauses, &mut |_| {
            count += 1;
            Ok(())
        })?;
    }
    if count <= MAX_CLAUSES {
        return Ok(());
    }
    let message = format!("the query has {count} clauses, which exceeds the maximum of {MAX_CLAUSES}");
    Err(Error::new(Code::QueryTooComplex, message).with("limit", MAX_CLAUSES))
}

/// Sets [`RuleCall::rule`] of every call. `names` are those of all rules, called or not.
pub(crate) fn resolve(query: &mut Query, names: &[Symbol]) -> Result<(), Error> {
    let Query { rules, clauses, inputs, .. } = query;
    let known: Vec<(Symbol, usize)> = rules.iter().map(|rule| (rule.name.clone(), rule.arity)).collect();
    let takes_rules = inputs.iter().any(|input| matches!(input, Input::Rules(_)));
    let mut set = |call: &mut RuleCall| match known.iter().position(|(name, _)| *name == call.name) {
        Some(at) if known[at].1 != call.args.len() => Err(arity(call, known[at].1)),
        Some(at) => {
            call.rule = at;
            Ok(())
        }
        None => Err(unknown(call, takes_rules, names.iter().map(Symbol::as_str))),
    };
    set_rules(clauses, &mut set)?;
    for branch in rules.iter_mut().flat_map(|rule: &mut Rule| &mut rule.branches) {
        set_rules(&mut branch.clauses, &mut set)?;
    }
    Ok(())
}

fn arity(call: &RuleCall, takes: usize) -> Error {
    let arguments = counted(takes, "argument");
    let message = format!("rule {} takes {arguments}, not {}", call.name, call.args.len());
    Error::new(Code::ArgsMismatch, message)
        .at(call.at.0)
        .with("rule", &call.name)
        .hint("pass one argument for each variable in the rule head; use _ to match any value")
}

fn unknown<'a>(call: &RuleCall, takes_rules: bool, known: impl Iterator<Item = &'a str>) -> Error {
    let error = Error::new(Code::UnknownRule, format!("unknown rule {}", call.name)).at(call.at.0);
    let error = error.with("rule", &call.name);
    match nearest(call.name.as_str(), known) {
        Some(near) => error.hint(format!("did you mean {near}?")),
        // The name is a function, so the clause is missing its enclosing vector.
        None if Function::resolve(&call.name, call.args.len()).is_ok() => {
            error.hint(format!("enclose a function call in a vector: [({} …)]", call.name))
        }
        None if Aggregate::is_named(&call.name) => error.hint(Aggregate::placement_hint(&call.name)),
        None if matches!(call.name.as_str(), "optional" | "left-join" | "maybe") => {
            error.hint("a left join encloses clauses: (optional [?e :some/attribute ?x])")
        }
        None if call.name.as_str() == "given" => {
            error.hint("an optional filter has an input and clauses: (given ?x [?e :some/attribute ?x])")
        }
        None if !takes_rules => {
            error.hint("add % to :in and pass the rules; to call a function, enclose the call in a vector")
        }
        None => error.hint("call one of the rules passed for %"),
    }
}

fn set_rules(
    clauses: &mut [Clause],
    set: &mut impl FnMut(&mut RuleCall) -> Result<(), Error>,
) -> Result<(), Error> {
    for clause in clauses {
        match clause {
            Clause::Rule(call) => set(call)?,
            _ => clause.bodies_mut().iter_mut().try_for_each(|body| set_rules(body, set))?,
        }
    }
    Ok(())
}

/// Calls `visit_one` for every clause, including nested ones, in pre-order.
pub(crate) fn visit(
    clauses: &[Clause],
    visit_one: &mut impl FnMut(&Clause) -> Result<(), Error>,
) -> Result<(), Error> {
    for clause in clauses {
        visit_one(clause)?;
        clause.bodies().iter().try_for_each(|body| visit(body, visit_one))?;
    }
    Ok(())
}
