//! Rejects literals that cannot do what they seem to: a nil that is bound, a collection with a variable in it, and an
//! operator in a pattern.

use annals_edn::{Code, Edn, Error, Node};

use super::inference::{Inference, Scope};
use crate::syntax::ast::{Arg, Binding, Clause, Pattern, Query, Term};
use crate::syntax::parse::variable;

pub(super) fn check(inference: &Inference<'_>, scope: &Scope<'_>, clause: &Clause) -> Result<(), Error> {
    let query = inference.query;
    match clause {
        // A collection of tuples can have any symbols as data.
        Clause::Pattern(pattern) if inference.database(pattern.source, scope.caller).is_some() => {
            check_operator(query, pattern)?;
            check_terms(query, &pattern.terms)
        }
        Clause::Rule(call) => check_terms(query, &call.args),
        Clause::Function(call, Binding::Scalar(var))
            if matches!(call.function.name(), "ground" | "identity")
                && matches!(call.args[..], [Arg::Const(id)] if query.constant(id).is_nil()) =>
        {
            let name = query.name(*var);
            let hint = format!(
                "to keep the rows without a value, write (optional [?e :some/attribute {name}]); to bind nil as a \
                 value, write [(ground [nil]) [{name}]]"
            );
            let message = "binding nil drops the row, so this clause never matches";
            Err(Error::new(Code::InvalidClause, message).at(call.at.0).hint(hint))
        }
        _ => Ok(()),
    }
}

/// Rejects `[?x > 2]` as a comparison, before its variable is reported for not being an entity.
fn check_operator(query: &Query, pattern: &Pattern) -> Result<(), Error> {
    let Term::Const(id) = pattern.a() else { return Ok(()) };
    match query.constant(id).as_symbol() {
        Some(name) if name.as_str().starts_with(['<', '>', '=', '!']) => {
            Err(Error::new(Code::InvalidClause, format!("{name} is not an attribute"))
                .at(pattern.at.0)
                .hint(format!("a comparison is a call, whose operator comes first: [({name} ?x ?y)]")))
        }
        _ => Ok(()),
    }
}

fn check_terms(query: &Query, terms: &[Term]) -> Result<(), Error> {
    for term in terms {
        let Term::Const(id) = term else { continue };
        let literal = query.constant(*id);
        let Some(inner) = enclosing_variable(literal) else { continue };
        let items = inner.as_seq().or(inner.as_set()).unwrap_or_default();
        let item = items.iter().find(|item| variable(item).is_some()).unwrap_or(inner);
        let function = if inner.as_set().is_some() { "hash-set" } else { "tuple" };
        let arguments = Vec::from_iter(items.iter().map(Edn::to_string)).join(" ");
        let message =
            format!("{item} is inside a literal, so it is a symbol and not the value of the variable");
        let is_call = matches!(&inner.node, Node::List(_))
            && items[0].as_symbol().is_some()
            && variable(&items[0]).is_none();
        let call = if is_call { inner.to_string() } else { format!("({function} {arguments})") };
        let hint = format!("bind the value first, with [{call} ?key], and write ?key in its place");
        return Err(Error::new(Code::InvalidClause, message).at(item.span).hint(hint));
    }
    Ok(())
}

/// The collection in `form` that has a variable as an element. A query or a set of rules is data with variables.
fn enclosing_variable(form: &Edn) -> Option<&Edn> {
    let (Node::Vector(items) | Node::List(items) | Node::Set(items)) = &form.node else { return None };
    let is_find = |item: &Edn| item.as_keyword().is_some_and(|name| name.as_str() == "find");
    let is_rule =
        |item: &Edn| item.as_seq().and_then(<[Edn]>::first).is_some_and(|head| head.as_seq().is_some());
    if items.iter().any(|item| is_find(item) || is_rule(item)) {
        return None;
    }
    match items.iter().any(|item| variable(item).is_some()) {
        true => Some(form),
        false => items.iter().find_map(enclosing_variable),
    }
}
