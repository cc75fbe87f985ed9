//! `optional`, `given` and `over`. Validation later decides which variables the first two share with other clauses.
//!
//! Their names are not reserved. The arguments of a rule are never clauses, so a rule of that name remains callable.

use annals_edn::{Code, Edn, Error, Node, Span, read_one};

use super::clauses::{conjunction, operand, written_vars};
use super::names::Names;
use super::{aggregate_hint, called, is_symbol, variable};
use crate::syntax::ast::{At, Clause, GivenClause, OptionalClause, WindowClause};
use crate::syntax::window::Window;

pub(super) const WINDOW: &str = "over";
const NAMES: [&str; 3] = ["optional", "given", WINDOW];

/// The guard, if any, and the clauses, if `items` are an `optional` or a `given`.
pub(super) fn parts(items: &[Edn]) -> Option<(Option<&Edn>, &[Edn])> {
    let (guard, body) = match items {
        [head, body @ ..] if is_symbol(head, "optional") => (None, body),
        [head, guard, body @ ..] if is_symbol(head, "given") && variable(guard).is_some() => {
            (Some(guard), body)
        }
        _ => return None,
    };
    let has_variable = |form| contains(form, &|it| variable(it).is_some());
    (body.iter().all(|form| form.as_seq().is_some()) && body.iter().any(has_variable))
        .then_some((guard, body))
}

/// The clause with the result of [`parts`].
pub(super) fn clause(
    form: &Edn,
    (guard, body): (Option<&Edn>, &[Edn]),
    names: &mut Names,
) -> Result<Clause, Error> {
    let (guard, body) = (guard.and_then(variable).map(|name| names.var(name)), conjunction(body, names)?);
    let (vars, at) = (written_vars(&body, names), At(form.span));
    Ok(match guard {
        Some(guard) => Clause::Given(GivenClause::new(guard, vars, body, at)),
        None => Clause::Optional(OptionalClause {
            keys: Vec::new(),
            outputs: vars,
            nil_keys: Vec::new(),
            clauses: body,
            at,
        }),
    })
}

/// The clause `form`, given the arguments of `over` and what follows that call. Appends the clauses that compute its
/// operands to `before`.
pub(super) fn window(
    form: &Edn,
    (args, at): (&[Edn], Span),
    rest: &[Edn],
    names: &mut Names,
    before: &mut Vec<Clause>,
) -> Result<Clause, Error> {
    let window = Window::parse(args, at, &mut |form, is_parameter| {
        let varies = |part: &Edn| variable(part).is_some() && !names.is_single_input(part);
        if is_parameter && contains(form, &varies) {
            return Err(Error::new(Code::InvalidClause, format!("{form} must be the same for all rows"))
                .at(form.span)
                .hint("write a literal, or an input of :in that has a single value"));
        }
        operand(form, names, before)
    })?;
    let result = if let [result] = rest { variable(result) } else { None };
    let result = result.ok_or_else(|| {
        Error::new(Code::InvalidClause, "a window must bind one variable")
            .at(form.span)
            .hint("write [(over …) ?result], and filter by ?result in a later clause")
    })?;
    let text = Vec::from_iter(args.iter().map(Edn::to_string)).join(" ");
    Ok(Clause::Window(Box::new(WindowClause { window, text, result: names.var(result), at: At(form.span) })))
}

/// Whether a query may use one of these constructs, or aggregate a call, whose result may be optional. It is much faster than
/// parsing it.
pub(crate) fn mentions_construct(query: &Edn) -> bool {
    contains(query, &|form| match &form.node {
        Node::Symbol(name) => NAMES.contains(&name.as_str()),
        Node::Str(text) => {
            NAMES.iter().any(|name| text.contains(name))
                || (text.contains(":find") && read_one(text).is_ok_and(|query| mentions_construct(&query)))
        }
        _ => {
            matches!(called(form), Some([_, .., last]) if called(last).is_some() && aggregate_hint(form).is_some())
        }
    })
}

/// Whether `form` or any part of it satisfies `is_wanted`.
pub(super) fn contains(form: &Edn, is_wanted: &dyn Fn(&Edn) -> bool) -> bool {
    let in_part = |part: &Edn| contains(part, is_wanted);
    is_wanted(form)
        || match &form.node {
            Node::List(items) | Node::Vector(items) | Node::Set(items) => items.iter().any(in_part),
            Node::Map(entries) => entries.iter().any(|(key, value)| in_part(key) || in_part(value)),
            _ => false,
        }
}
