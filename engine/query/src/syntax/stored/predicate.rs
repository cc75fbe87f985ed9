//! Converts stored predicates to rules, so that they can be evaluated for many arguments at once.

use annals_db::Function;
use annals_edn::{Code, Edn, Error, Node, Symbol, read_one};

use super::body::{Body, FunctionKind};

/// The name of the rule that a filter's predicate becomes. Entity identifiers passed to it are resolved to ids
/// throughout.
pub(crate) const SHOWN: &str = "annals/shown";

/// A stored function that returns true or nothing.
pub(crate) struct Predicate {
    function: Function,
    body: Body,
}

impl Predicate {
    /// Compiles the body.
    ///
    /// # Errors
    /// `NOT_A_DATA_FUNCTION` if the function is not a predicate, and errors in the body.
    pub(crate) fn of(function: &Function) -> Result<Predicate, Error> {
        let body = Body::parse(&read_one(&function.body)?)
            .map_err(|error| error.without_span().with("function", &function.name))?;
        match body.kind {
            FunctionKind::Predicate => Ok(Predicate { function: function.clone(), body }),
            _ => {
                let message = format!("{} is not a predicate because it has :tx or :find", function.name);
                Err(Error::new(Code::NotADataFunction, message).with("function", &function.name))
            }
        }
    }

    /// How many arguments it takes.
    pub(crate) fn arity(&self) -> usize {
        self.body.params.len()
    }

    /// # Errors
    /// `ARGS_MISMATCH` for another number of arguments than it takes.
    pub(crate) fn check_arity(&self, given: usize) -> Result<(), Error> {
        super::body::check_arity(&self.function.name, &self.body, given)
    }

    /// The equivalent rule, named `rule`, followed by the body's own rules. `None` if a parameter is destructured,
    /// which a rule head cannot do.
    pub(crate) fn as_rules(&self, rule: &str) -> Option<Edn> {
        let ask = self.body.ask.as_ref()?;
        let vars: Option<Vec<Edn>> = self
            .body
            .params
            .iter()
            .map(|param| param.scalar.clone().map(|name| Edn::new(Node::Symbol(name))))
            .collect();
        let mut head = vec![Edn::new(Node::Symbol(Symbol::new(rule)))];
        match vars? {
            vars if vars.is_empty() => return None,
            vars => head.push(Edn::vector(vars)),
        }
        let mut own = vec![Edn::new(Node::List(head))];
        own.extend_from_slice(ask.query.get("where")?.as_seq()?);
        let mut rules = vec![Edn::vector(own)];
        rules.extend_from_slice(ask.rules().and_then(Edn::as_seq).unwrap_or_default());
        Some(Edn::vector(rules))
    }
}
