//! Gives the clauses of a flattened expression the meaning of the expression.
//!
//! A function clause drops its row if the result is nil, and fails the query if the call fails. That is right for most nested
//! calls, which therefore keep the plan of their flat form. The others move into an `optional` of their own:
//!
//! - a call that may return nil to a function that accepts it, or to an aggregate or a window, which skips it;
//! - a call that may fail, in an argument that a conditional may skip. Its `optional` also has the tests that select it.
//!
//! This runs after the other checks, so that they see only ordinary function clauses.

use annals_edn::{Code, Dialect, Error};
use rustc_hash::FxHashMap;

use super::Departure;
use crate::functions::Function;
use crate::functions::conditionals::{self, Test};
use crate::syntax::ast::{
    Arg, At, Binding, Call, Clause, Input, OptionalClause, Query, Var, VarId, visit_clauses,
};
use crate::syntax::parse::expressions::{MAX_CALL_DEPTH, too_deep};
use crate::syntax::parse::free;
use crate::values::variable::VarSet;

/// The maximum number of arguments before one that a conditional must not always evaluate. Each can add a test.
const MAX_SKIPPED_POSITION: usize = 128;

/// Completes the nested calls of `query`.
///
/// # Errors
/// `QUERY_TOO_COMPLEX`.
pub(super) fn resolve(query: &mut Query, departures: &mut Vec<Departure>) -> Result<(), Error> {
    if !query.vars.iter().any(Var::is_generated) {
        return Ok(());
    }
    departures.extend(departure(query));
    let destructured = destructured(query);
    let mut clauses = std::mem::take(&mut query.clauses);
    let mut rules = std::mem::take(&mut query.rules);
    let bodies = rules.iter_mut().flat_map(|rule| &mut rule.branches).map(|branch| &mut branch.clauses);
    let enclosed = bodies.chain([&mut clauses]).try_for_each(|body| enclose_in(query, &destructured, body));
    query.clauses = clauses;
    query.rules = rules;
    enclosed
}

/// Rejects nested calls in the compatible dialect, because Datomic and Datahike do not evaluate them.
///
/// # Errors
/// `INVALID_CLAUSE`.
pub(crate) fn check_dialect(query: &Query) -> Result<(), Error> {
    if query.dialect == Dialect::Native {
        return Ok(());
    }
    let is_nested = |clause: &Clause| generated_result(query, clause).is_some();
    let Some(clause) = query.find_clause(is_nested) else { return Ok(()) };
    let var = generated_result(query, clause).expect("it was selected by its result");
    Err(Error::new(Code::InvalidClause, "function calls cannot be nested")
        .at(clause.span())
        .hint(format!("bind the inner result first: [{} ?y]", query.var(var).label())))
}

/// The call that computes an input of a subquery or of a stored function, if there is one. In 0.3.0, it was a literal.
fn departure(query: &Query) -> Option<Departure> {
    let clause = query.find_clause(|clause| match clause {
        Clause::Predicate(call) | Clause::Function(call, _) => {
            call.function == Function::Query && call.vars().any(|var| query.var(var).is_generated())
        }
        _ => false,
    })?;
    let message = "an argument of a subquery or a stored function is a call, which 0.3.0 passed as a list";
    Some(Departure { message: message.to_owned(), span: clause.span() })
}

/// Whether `optional` only computes the argument of a call from values that cannot be missing. Its nil is then an ordinary
/// value, so the enclosing clause drops its row if its own result is nil.
pub(super) fn is_plain_argument(query: &Query, optional: &OptionalClause, nullable: &VarSet) -> bool {
    optional.outputs.iter().all(|var| query.var(*var).is_intermediate())
        && !optional.keys.iter().any(|var| nullable.has(*var))
}

/// The variables for the elements of a collection, which can be nil as an ordinary value.
fn destructured(query: &Query) -> VarSet {
    let mut vars = VarSet::default();
    let mut add = |binding: &Binding| {
        if !matches!(binding, Binding::Scalar(_)) {
            vars.extend(binding.vars());
        }
    };
    for input in &query.inputs {
        if let Input::Binding(binding, _) = input {
            add(binding);
        }
    }
    let bodies = query.rules.iter().flat_map(|rule| &rule.branches).map(|branch| &branch.clauses);
    for clauses in bodies.chain([&query.clauses]) {
        visit_clauses(clauses, &mut |clause| {
            if let Clause::Function(_, binding) = clause {
                add(binding);
            }
        });
    }
    vars
}

fn enclose_in(query: &Query, destructured: &VarSet, clauses: &mut Vec<Clause>) -> Result<(), Error> {
    let mut conjunction =
        Conjunction { query, destructured, clauses: Vec::new(), unused: FxHashMap::default() };
    for mut clause in std::mem::take(clauses) {
        clause.bodies_mut().iter_mut().try_for_each(|body| enclose_in(query, destructured, body))?;
        conjunction.push(clause)?;
    }
    clauses.extend(conjunction.clauses.into_iter().flatten());
    Ok(())
}

/// The variable that `clause` binds, if it is a nested call.
fn generated_result(query: &Query, clause: &Clause) -> Option<VarId> {
    match clause {
        Clause::Function(_, Binding::Scalar(var)) if query.var(*var).is_generated() => Some(*var),
        _ => None,
    }
}

/// A conjunction in which each nested call precedes the call that uses it.
struct Conjunction<'q> {
    query: &'q Query,
    destructured: &'q VarSet,
    /// `None` for a clause that has moved into an `optional`
    clauses: Vec<Option<Clause>>,
    /// the expressions whose enclosing call has not been reached
    unused: FxHashMap<VarId, Expression>,
}

/// A call with the calls that are nested in it.
#[derive(Default)]
struct Expression {
    /// the indexes of its clauses, of which the last binds its result
    clauses: Vec<usize>,
    depth: usize,
    may_be_nil: bool,
    may_fail: bool,
}

impl Conjunction<'_> {
    fn push(&mut self, clause: Clause) -> Result<(), Error> {
        let mut expression = match &clause {
            Clause::Predicate(call) | Clause::Function(call, _) => self.arguments(call)?,
            _ => Expression::default(),
        };
        let result = generated_result(self.query, &clause);
        expression.clauses.push(self.clauses.len());
        self.clauses.push(Some(clause));
        match result {
            Some(var) if self.query.var(var).is_intermediate() => drop(self.unused.insert(var, expression)),
            Some(_) if expression.may_be_nil => self.enclose(&mut expression, Vec::new()),
            _ => {}
        }
        Ok(())
    }

    /// Encloses the nested arguments of `call` that need it. The result lacks the clause of `call` itself.
    fn arguments(&mut self, call: &Call) -> Result<Expression, Error> {
        let mut whole =
            Expression { may_fail: conditionals::may_fail(call.function), ..Expression::default() };
        let mut nil_args = Vec::with_capacity(call.args.len());
        for (position, arg) in call.args.iter().enumerate() {
            let nested = if let Arg::Var(var) = arg { self.unused.remove(var) } else { None };
            let Some(mut nested) = nested else {
                nil_args.push(match arg {
                    // Any other function fails on such a nil, or has a result for it.
                    Arg::Var(var) => self.destructured.has(*var) && conditionals::accepts_nil(call.function),
                    Arg::Const(id) => self.query.constant(*id).is_nil(),
                    Arg::Source(_) => false,
                });
                continue;
            };
            let tests = if nested.may_fail { selecting_tests(call, position)? } else { Vec::new() };
            if !tests.is_empty() || (nested.may_be_nil && conditionals::accepts_nil(call.function)) {
                self.enclose(&mut nested, tests);
            }
            nil_args.push(nested.may_be_nil);
            whole.clauses.append(&mut nested.clauses);
            whole.depth = whole.depth.max(nested.depth + 1);
            whole.may_fail |= nested.may_fail;
        }
        // A query that is passed as a value can spell generated names, and so avoid the limit of the parser.
        if whole.depth > MAX_CALL_DEPTH {
            return Err(too_deep().at(call.at.0));
        }
        let has_else = matches!(call.args[..], [.., Arg::Const(id), _] if self.query.constant(id).as_keyword().is_some());
        whole.may_be_nil = conditionals::may_return_nil(call.function, &nil_args, has_else);
        Ok(whole)
    }

    /// Replaces the clauses of `expression` with one `optional`, which starts with `tests`.
    fn enclose(&mut self, expression: &mut Expression, tests: Vec<Clause>) {
        let last = *expression.clauses.last().expect("an expression has a call");
        let own = Vec::from_iter(expression.clauses.drain(..).filter_map(|at| self.clauses[at].take()));
        let mut results = VarSet::default();
        for clause in &own {
            match clause {
                Clause::Function(_, binding) => results.extend(binding.vars()),
                Clause::Optional(inner) => results.extend(inner.outputs.iter().copied()),
                _ => unreachable!("an expression consists of calls"),
            }
        }
        let at = At(own[own.len() - 1].span());
        let clauses = [tests, own].concat();
        let (outputs, keys) = free(&clauses).into_iter().partition(|var| results.has(*var));
        let optional = OptionalClause { keys, outputs, nil_keys: Vec::new(), clauses, at };
        self.clauses[last] = Some(Clause::Optional(optional));
        expression.clauses.push(last);
    }
}

/// The predicates that hold if `call` uses its argument at `position`. There are none unless it is a conditional.
fn selecting_tests(call: &Call, position: usize) -> Result<Vec<Clause>, Error> {
    let tests = conditionals::selecting_tests(call.function, position);
    if !tests.is_empty() && position > MAX_SKIPPED_POSITION {
        let message = format!("a conditional with nested calls exceeds {MAX_SKIPPED_POSITION} arguments");
        return Err(Error::new(Code::QueryTooComplex, message)
            .at(call.at.0)
            .with("limit", MAX_SKIPPED_POSITION)
            .hint("look the value up in a map, or split the conditional"));
    }
    let predicate = |(tested, test): (usize, Test)| {
        Clause::Predicate(Call { function: test.function(), args: vec![call.args[tested]], ..*call })
    };
    Ok(tests.into_iter().map(predicate).collect())
}
