//! Flattens nested calls. `[(> (- ?a ?b) 0)]` becomes `[(- ?a ?b) ?_] [(> ?_ 0)]`, with a generated variable.
//!
//! This works on forms, so that the analyses of stored functions and of policies see the clauses that the parser does.
//! [`crate::syntax::check::expressions`] later handles nil and the arguments that a conditional skips.
//!
//! The name of a generated variable is `?_`, a tag, and the text of its call, so no query can spell it. An *intermediate*
//! variable is the argument of one call, and has a unique tag. The *operand* of an aggregate or a window has none, so equal
//! expressions share their variable.

use std::fmt::Display;

use annals_edn::{Code, Edn, Error, Node, Symbol};

use super::clauses::quoted;
use super::constructs::contains;
use super::{called, is_symbol, plain_symbol, variable};
use crate::functions::{Aggregate, Function, MATH_CONTEXT, makes_callee};
use crate::syntax::ast::{Query, Var, VarId};
use crate::syntax::clause_text::shortened;

/// The maximum number of calls that enclose another.
pub(crate) const MAX_CALL_DEPTH: usize = 32;

const PREFIX: &str = "?_";

/// The clauses that replace `clause`, innermost first; `None` unless it is a call with nested calls. `tag` must differ for
/// all clauses of a query.
///
/// # Errors
/// `QUERY_TOO_COMPLEX`, and `INVALID_CLAUSE` for an aggregate among the nested calls.
pub(crate) fn flatten(clause: &Edn, tag: &dyn Display) -> Result<Option<Vec<Edn>>, Error> {
    let Some([call, binding @ ..]) = clause.as_seq() else { return Ok(None) };
    if nested_positions(call).is_empty() || is_window(call) {
        return Ok(None);
    }
    let mut flattener = Flattener { tag, clauses: Vec::new() };
    let call = flattener.call(call, 0)?;
    let node = Node::Vector([&[call], binding].concat());
    flattener.clauses.push(Edn { node, span: clause.span });
    Ok(Some(flattener.clauses))
}

/// The indexes of the elements of `call` that are calls themselves.
pub(crate) fn nested_positions(call: &Edn) -> Vec<usize> {
    let Some(items) = called(call) else { return Vec::new() };
    let mut positions = Vec::from_iter((1..items.len()).filter(|at| is_call(&items[*at])));
    if !positions.is_empty()
        && let Some(first_input) = first_input(&items[0], items.len() - 1)
    {
        positions.retain(|at| *at >= first_input && is_computed_input(&items[*at]));
    }
    positions
}

/// The variable for `call` as the operand of an aggregate or a window.
pub(super) fn operand_name(call: &Edn) -> Symbol {
    Symbol::new(format!("{PREFIX}{call}"))
}

/// The clause `[call variable]`, at the location of `call`.
pub(super) fn binding_clause(call: Edn, name: Symbol) -> Edn {
    let span = call.span;
    Edn { node: Node::Vector(vec![call, Edn { node: Node::Symbol(name), span }]), span }
}

/// The tag and the text of the call, if `name` is that of a generated variable.
pub(crate) fn split_name(name: &Symbol) -> Option<(&str, &str)> {
    let rest = name.as_str().strip_prefix(PREFIX)?;
    Some(rest.split_at(rest.find(['(', '['])?))
}

/// The error for an expression that is nested too deeply.
pub(crate) fn too_deep() -> Error {
    Error::new(Code::QueryTooComplex, format!("calls exceed the maximum nesting depth of {MAX_CALL_DEPTH}"))
        .with("limit", MAX_CALL_DEPTH)
        .hint("bind a part of the expression to a variable in a clause of its own")
}

impl Var {
    /// Whether it stands for a nested call.
    pub(crate) fn is_generated(&self) -> bool {
        split_name(&self.name).is_some()
    }

    /// Whether it stands for a call that is the argument of another.
    pub(crate) fn is_intermediate(&self) -> bool {
        split_name(&self.name).is_some_and(|(tag, _)| !tag.is_empty())
    }

    /// What the user wrote for it: its name, or the nested call that it stands for.
    #[must_use]
    pub fn label(&self) -> &str {
        split_name(&self.name).map_or(self.name.as_str(), |(_, text)| text)
    }
}

impl Query {
    /// A variable.
    #[must_use]
    pub fn var(&self, var: VarId) -> &Var {
        &self.vars[var.0 as usize]
    }
}

struct Flattener<'a> {
    tag: &'a dyn Display,
    clauses: Vec<Edn>,
}

impl Flattener<'_> {
    /// `call` with a variable in place of each nested call. Adds the clauses that bind those.
    fn call(&mut self, call: &Edn, depth: usize) -> Result<Edn, Error> {
        if depth > MAX_CALL_DEPTH {
            return Err(too_deep().at(call.span));
        }
        let mut items = call.as_seq().expect("a call is a sequence").to_vec();
        for at in nested_positions(call) {
            let nested = &items[at];
            reject_aggregate(nested)?;
            let flat = self.call(nested, depth + 1)?;
            let text = shortened(nested.to_string());
            let name = Symbol::new(format!("{PREFIX}{}-{}{text}", self.tag, self.clauses.len()));
            self.clauses.push(binding_clause(flat, name.clone()));
            items[at].node = Node::Symbol(name);
        }
        Ok(Edn { node: Node::List(items), span: call.span })
    }
}

/// Rejects what can only be meant as an aggregate or a window. The functions `min` and `max` of one value do nothing.
pub(super) fn reject_aggregate(call: &Edn) -> Result<(), Error> {
    let invalid = |message: &str| Error::new(Code::InvalidClause, message).at(call.span);
    if is_window(call) {
        return Err(invalid("a window cannot be an argument").hint(format!("bind it first: [{call} ?y]")));
    }
    let Some([head, args @ ..]) = call.as_seq() else { return Ok(()) };
    let Some(name) = head.as_symbol().filter(|name| Aggregate::is_named(name)) else { return Ok(()) };
    let is_function = Function::resolve(name, args.len())
        .is_ok_and(|function| args.len() > 1 || !matches!(function.name(), "min" | "max"));
    match is_function {
        true => Ok(()),
        false => Err(invalid("an aggregate cannot be an argument").hint(Aggregate::placement_hint(name))),
    }
}

fn is_window(call: &Edn) -> bool {
    matches!(call.as_seq(), Some([head, ..]) if is_symbol(head, super::constructs::WINDOW))
}

/// Whether an argument is a call. Some forms, such as `(:a :b)`, `[inc 1]` and `(partial + 1)`, are also valid literals.
/// They are calls only if they have something to evaluate.
pub(crate) fn is_call(form: &Edn) -> bool {
    let Some([head, args @ ..]) = form.as_seq() else { return false };
    match &head.node {
        _ if quoted(form).is_some() || is_symbol(head, "fn") => false,
        _ if plain_symbol(head).is_some() => needs_evaluation(form),
        Node::Keyword(_) | Node::Set(_) | Node::Map(_) => {
            form.as_list().is_some() && args.len() <= 2 && args.iter().any(needs_evaluation)
        }
        _ => false,
    }
}

fn needs_evaluation(form: &Edn) -> bool {
    contains(form, &|part| variable(part).is_some() || is_never_literal(part))
}

/// Whether `form` is a list that starts with a symbol, other than a call whose constant form is a value.
pub(super) fn is_never_literal(form: &Edn) -> bool {
    let head = form.as_list().and_then(<[Edn]>::first).and_then(Edn::as_symbol);
    head.is_some_and(|name| !makes_callee(name) && name.as_str() != MATH_CONTEXT)
}

/// The index of the first element that is an input of a query, if `head` runs one: `q`, `pull` or a stored function.
fn first_input(head: &Edn, args: usize) -> Option<usize> {
    let name = head.as_symbol()?;
    match Function::resolve(name, args) {
        Ok(function) => (function == Function::Query).then_some(2),
        Err(_) => (is_pull(name) || name.namespace().is_some()).then_some(1),
    }
}

/// Every constant list is a valid input of a query, so a call is recognized by its function and its variables.
fn is_computed_input(call: &Edn) -> bool {
    let Some([head, args @ ..]) = call.as_seq() else { return false };
    let is_function = |name: &Symbol| {
        is_pull(name) || name.namespace().is_some() || Function::resolve(name, args.len()).is_ok()
    };
    head.as_symbol().is_none_or(is_function) && contains(call, &|part| variable(part).is_some())
}

pub(super) fn is_pull(name: &Symbol) -> bool {
    matches!(name.as_str(), "pull" | "datomic.api/pull")
}
