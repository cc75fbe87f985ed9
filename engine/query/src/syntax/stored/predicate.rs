//! The parts of a predicate, from which filters and policies build a query about many datoms at once.

use annals_db::{Function, Schema};
use annals_edn::{Code, Edn, Error, Keyword, Node, Symbol, read_one};

use super::body::{Body, FunctionKind};
use super::renames::following_renames;

/// The data sources that a write policy can read in addition to `$`.
pub(crate) const STATES: [&str; 2] = ["$before", "$after"];

/// The prefix of the variables that stand for claims in a policy.
const CLAIM: &str = "?claim/";

/// A function that returns true or nothing.
pub(crate) struct Predicate {
    /// the binding form of each parameter; `None` if the clauses do not use it
    pub(crate) params: Vec<Option<Edn>>,
    pub(crate) clauses: Vec<Edn>,
    pub(crate) rules: Option<Edn>,
    /// whether the clauses name one of [`STATES`]
    pub(crate) names_states: bool,
    /// the name and the body, if it is stored
    stored: Option<(Keyword, Body)>,
}

impl Predicate {
    /// Compiles the body of a stored predicate.
    ///
    /// # Errors
    /// `NOT_A_DATA_FUNCTION` if the function is not a predicate, and errors in the body.
    pub(crate) fn of(function: &Function, schema: &Schema) -> Result<Predicate, Error> {
        let body = Body::parse(&following_renames(&read_one(&function.body)?, schema))
            .map_err(|error| error.without_span().with("function", &function.name))?;
        let (FunctionKind::Predicate, Some(ask)) = (&body.kind, &body.ask) else {
            let message = format!("{} is not a predicate because it has :tx or :find", function.name);
            return Err(Error::new(Code::NotADataFunction, message).with("function", &function.name));
        };
        let is_used = |number| ask.params.iter().any(|(used, _)| *used == number);
        Ok(Predicate {
            params: body
                .params
                .iter()
                .map(|param| is_used(param.number).then(|| param.form.clone()))
                .collect(),
            clauses: body.clauses.clone(),
            rules: ask.rules().cloned(),
            names_states: body.names_states,
            stored: Some((function.name.clone(), body)),
        })
    }

    /// The predicate whose only clause is the call `(name args…)`, and the arguments for its parameters: the distinct
    /// symbols and claims among `args`.
    pub(crate) fn built_in(name: &Symbol, args: &[Edn]) -> (Predicate, Vec<Edn>) {
        let mut passed: Vec<Edn> = Vec::new();
        for arg in args {
            if (arg.as_symbol().is_some() || claim_name(arg).is_some()) && !passed.contains(arg) {
                passed.push(arg.clone());
            }
        }
        let param = |arg: &Edn| {
            claim_name(arg).map_or_else(|| arg.clone(), |name| Edn::symbol(format!("{CLAIM}{name}")))
        };
        let call = std::iter::once(Edn::new(Node::Symbol(name.clone()))).chain(args.iter().map(param));
        let clauses = vec![Edn::vector(vec![Edn::list(call.collect())])];
        let params = passed.iter().map(param).map(Some).collect();
        (Predicate { params, clauses, rules: None, names_states: false, stored: None }, passed)
    }

    /// The variables of the parameters that no clause mentions.
    pub(crate) fn unused(&self) -> Vec<Symbol> {
        let unused = |(_, body): &(Keyword, Body)| body.ask.as_ref().map(|ask| body.unused_parameters(ask));
        self.stored.as_ref().and_then(unused).unwrap_or_default()
    }

    /// # Errors
    /// `ARGS_MISMATCH` for another number of arguments than it takes.
    pub(crate) fn check_arity(&self, given: usize) -> Result<(), Error> {
        self.stored.as_ref().map_or(Ok(()), |(name, body)| super::body::check_arity(name, body, given))
    }
}

/// The claim that an argument of a policy stands for: `?claim/NAME` or `(claim "NAME")`.
pub(crate) fn claim_name(arg: &Edn) -> Option<&str> {
    match arg.as_list() {
        Some([head, name]) if *head == Edn::symbol("claim") => name.as_str(),
        _ => arg.as_symbol()?.as_str().strip_prefix(CLAIM),
    }
}

/// `clauses` with `$` in place of [`STATES`], except in nested queries, which name their own sources.
pub(super) fn without_states(clauses: &Edn) -> Edn {
    let is_query =
        |items: &[Edn]| items.iter().any(|item| item.as_keyword().is_some_and(|key| key.as_str() == "find"));
    let all = |items: &[Edn]| items.iter().map(without_states).collect();
    match &clauses.node {
        Node::Symbol(name) if STATES.contains(&name.as_str()) => Edn::symbol("$"),
        Node::List(items) if !is_query(items) => Edn::list(all(items)),
        Node::Vector(items) if !is_query(items) => Edn::vector(all(items)),
        _ => clauses.clone(),
    }
}
