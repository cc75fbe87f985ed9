//! Checks the subqueries that a native query contains as literals, so that their errors do not depend on whether a row
//! reaches them. The bodies of stored functions are checked when they are installed.

use annals_edn::{Edn, Error, Node, Span};

use crate::functions::Function;
use crate::prepared::dialects::Dialects;
use crate::prepared::{Prepared, parsed};
use crate::syntax::ast::{Arg, Call, Clause, Input, Query, SourceId, VarId, visit_clauses, visit_vars};
use crate::syntax::check::mistakes::check_correlation;
use crate::syntax::check::{CheckedQuery, Departure};
use crate::syntax::parse::parse_inputs;
use crate::values::argument::Argument;
use crate::values::datum::Datum;
use crate::values::variable::VarSet;

/// A call of `q`.
struct Site<'q> {
    call: &'q Call,
    /// the database of its rule
    caller: Option<SourceId>,
    /// the variables of its query or rule, except its own results
    outer: VarSet,
}

/// Returns the departures of the subqueries, at any depth.
///
/// # Errors
/// The first error of a subquery, with its position in the outer query.
pub(super) fn check(
    checked: &CheckedQuery,
    dialects: &Dialects,
    args: &[Argument],
) -> Result<Vec<Departure>, Error> {
    let query = &checked.query;
    let mut departures = Vec::new();
    for Site { call, caller, outer } in calls(checked) {
        let Arg::Const(id) = call.args[0] else { continue };
        let form = query.constant(id);
        if dialects.of_body(form).is_some() {
            continue;
        }
        // A position inside a string is not one in the text around it.
        let is_string = matches!(form.node, Node::Str(_));
        let located = |span: Option<Span>| {
            let candidates = span.filter(|_| !is_string).into_iter().chain([form.span, call.at.0]);
            candidates.into_iter().find(|span| !span.is_none()).unwrap_or_default()
        };
        let prepare = || {
            let Some(args) = arguments(query, call, caller, form, args)? else { return Ok(None) };
            let parsed = parsed(form, &args, dialects.of_nested(form))?;
            if let Some(Argument::Db(db)) = args.iter().find(|arg| matches!(arg, Argument::Db(_))) {
                let is_outer = |name: &str| outer.iter().any(|var| query.name(var).as_str() == name);
                check_correlation(&parsed.query, db.schema(), is_outer)?;
            }
            Prepared::of(parsed, &args).map(Some)
        };
        let prepared = prepare().map_err(|error: Error| {
            let span = located(error.span());
            error.without_span().at(span)
        })?;
        for departure in prepared.iter().flat_map(|prepared| &prepared.checked.departures) {
            departures.push(Departure { span: located(Some(departure.span)), ..departure.clone() });
        }
    }
    Ok(departures)
}

fn calls(checked: &CheckedQuery) -> Vec<Site<'_>> {
    let query = &checked.query;
    let inputs = query.inputs.iter().filter_map(|input| match input {
        Input::Binding(binding, _) => Some(binding.vars()),
        _ => None,
    });
    let mut found = calls_in(&query.clauses, None, inputs.flatten());
    for (rule, source) in query.rules.iter().zip(&checked.expectations.rule_sources) {
        for branch in &rule.branches {
            found.extend(calls_in(&branch.clauses, *source, branch.head.iter().copied()));
        }
    }
    found
}

fn calls_in(
    clauses: &[Clause],
    caller: Option<SourceId>,
    parameters: impl Iterator<Item = VarId>,
) -> Vec<Site<'_>> {
    let mut calls = Vec::new();
    visit_clauses(clauses, &mut |clause| match clause {
        Clause::Predicate(call) if call.function == Function::Query => calls.push((call, VarSet::default())),
        Clause::Function(call, binding) if call.function == Function::Query => {
            calls.push((call, binding.vars().collect()));
        }
        _ => {}
    });
    if calls.is_empty() {
        return Vec::new();
    }
    let mut vars = VarSet::from_iter(parameters);
    visit_clauses(clauses, &mut |clause| visit_vars(clause, &mut |var| vars.extend([var])));
    calls.into_iter().map(|(call, results)| Site { call, caller, outer: vars.without(&results) }).collect()
}

/// Arguments that stand for those of any row; `None` if the rules or a database are known only when it runs.
fn arguments(
    outer: &Query,
    call: &Call,
    caller: Option<SourceId>,
    form: &Edn,
    outer_args: &[Argument],
) -> Result<Option<Vec<Argument>>, Error> {
    let inputs = parse_inputs(form)?.inputs;
    let argument = |(at, arg): (usize, &Arg)| match (arg, inputs.get(at)) {
        (Arg::Source(source), _) => {
            let source = if *source == SourceId::CALLER { caller? } else { *source };
            Some(outer_args[outer.sources[usize::from(source.0)].input].clone())
        }
        (Arg::Const(id), _) => Some(Argument::Form(outer.constant(*id).clone())),
        (Arg::Var(_), Some(Input::Rules(_))) => None,
        (Arg::Var(_), Some(Input::Pull(..))) => {
            Some(Argument::Form(Edn::vector(vec![Edn::keyword("db/id")])))
        }
        // It is valid as a limit, and unlike nil it does not turn a `given` off.
        (Arg::Var(_), _) => Some(Argument::Data(Datum::long(1))),
    };
    Ok(call.args[1..].iter().enumerate().map(argument).collect())
}
