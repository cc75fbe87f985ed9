//! Makes a subquery that counts the matches of a missing value return 0, where any other function returns nil.

use annals_edn::{Dialect, Edn, Symbol};

use super::{arguments, matched};
use crate::functions::Function;
use crate::functions::conditionals::accepts_nil;
use crate::syntax::ast::{
    Arg, Call, Clause, ConstId, Constant, FindShape, Input, OptionalClause, Or, Query, VarId,
};
use crate::syntax::check::Departure;
use crate::syntax::constructs::{implied_call, is_present};
use crate::syntax::parse::parse;
use crate::values::datum::Datum;
use crate::values::variable::VarSet;

/// Rewrites the calls of such subqueries in `query`, which has its tests for nil.
pub(super) fn add_empty_results(query: &mut Query, departures: &mut Vec<Departure>) {
    if query.dialect != Dialect::Native {
        return;
    }
    let bodies = query.rules.iter_mut().flat_map(|rule| &mut rule.branches).map(|branch| &mut branch.clauses);
    for clauses in bodies.chain([&mut query.clauses]) {
        rewrite(clauses, &mut query.constants, departures);
    }
}

fn rewrite(clauses: &mut [Clause], constants: &mut Vec<Constant>, departures: &mut Vec<Departure>) {
    for clause in clauses {
        clause.bodies_mut().iter_mut().for_each(|body| rewrite(body, constants, departures));
        if let Clause::Optional(optional) = clause
            && let Some(or) = with_empty_result(optional, constants)
        {
            let message = "a subquery that counts the matches of a missing value returns 0, instead of nil";
            departures.push(Departure { message: message.to_owned(), span: or.at.0 });
            *clause = Clause::Or(or);
        }
    }
}

/// If `optional` encloses the call of such a subquery, returns an `or` that has a branch for each missing value.
fn with_empty_result(optional: &OptionalClause, constants: &mut Vec<Constant>) -> Option<Or> {
    let (clause, at) = (optional.clauses.last().filter(|_| !optional.nil_keys.is_empty())?, optional.at);
    let Clause::Function(call, binding) = clause else { return None };
    let (Function::Query, Some(Arg::Const(form))) = (call.function, call.args.first()) else { return None };
    let subquery = parse(&constants[form.0 as usize].form).ok()?;
    let result = result_of_no_matches(&subquery)?;
    let required = arguments(clause)
        .into_iter()
        .filter(|(position, var)| optional.nil_keys.contains(var) && requires_input(&subquery, position - 1));
    let required = Vec::from_iter(VarSet::from_iter(required.map(|(_, var)| var)).iter());
    if required.is_empty() {
        return None;
    }
    let built_in = |name: &str| Function::resolve(&Symbol::new(name), 1).expect("it is built in");
    let args = vec![Arg::Const(ConstId(constants.len() as u32))];
    constants.push(Constant { form: result, structural: true });
    let empty = Clause::Function(Call { function: built_in("ground"), args, ..*call }, binding.clone());
    let of_missing =
        |var: &VarId| vec![Clause::Predicate(implied_call(built_in("nil?"), [*var], at)), empty.clone()];
    let mut of_present = Vec::from_iter(required.iter().map(|var| is_present(*var, at)));
    of_present.push(match required.len() == optional.nil_keys.len() {
        true => clause.clone(),
        false => Clause::Optional(optional.clone()),
    });
    Some(Or {
        join: [&optional.keys[..], &optional.outputs[..]].concat(),
        required: optional.keys.len(),
        branches: [of_present].into_iter().chain(required.iter().map(of_missing)).collect(),
        at,
    })
}

/// What `query` returns if nothing matches. `None` if that has no row, or is a map.
fn result_of_no_matches(query: &Query) -> Option<Edn> {
    if query.return_map.is_some() || query.offset > 0 || query.limit == Some(0) {
        return None;
    }
    let mut row = Vec::from_iter(query.row_of_no_matches()?.iter().map(Datum::to_edn));
    match query.find.shape {
        FindShape::Scalar => row.pop(),
        FindShape::Tuple | FindShape::Collection => Some(Edn::vector(row)),
        FindShape::Relation => Some(Edn::set(vec![Edn::vector(row)])),
    }
}

/// Whether nothing matches `query` if the input at `index` is missing.
fn requires_input(query: &Query, index: usize) -> bool {
    let Some(Input::Binding(binding, _)) = query.inputs.get(index) else { return false };
    requires(&query.clauses, binding.vars().collect())
}

/// Whether `clauses` have no solution if the variables `missing` are nil.
fn requires(clauses: &[Clause], mut missing: VarSet) -> bool {
    let is_skipped = |call: &Call, missing: &VarSet| {
        call.function != Function::Query
            && !accepts_nil(call.function)
            && call.vars().any(|var| missing.has(var))
    };
    loop {
        let before = missing.clone();
        for clause in clauses {
            match clause {
                Clause::Function(call, binding) if is_skipped(call, &missing) => {
                    missing.extend(binding.vars())
                }
                _ => {}
            }
        }
        if before.covers(&missing) {
            break;
        }
    }
    matched(clauses).meets(&missing)
        || clauses.iter().any(|clause| match clause {
            Clause::Predicate(call) => is_skipped(call, &missing),
            Clause::Rule(_) => arguments(clause).iter().any(|(_, var)| missing.has(*var)),
            Clause::Or(or) => {
                let shared = missing.within(&or.join.iter().copied().collect());
                or.branches.iter().all(|branch| requires(branch, shared.clone()))
            }
            _ => false,
        })
}
