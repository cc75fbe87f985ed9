//! Parses EDN into a syntax tree. The parser does not use a database, so attribute names remain constants.
//!
//! Reading order: [`sections`] splits a query into sections, [`names`] numbers its names, and the remaining files parse
//! one section each. [`expressions`] flattens nested calls.

mod clauses;
mod constructs;
pub(crate) mod expressions;
mod find;
mod inputs;
pub(crate) mod names;
pub(crate) mod order;
pub(crate) mod rules;
mod sections;
pub(crate) mod sql;

use annals_edn::{Code, Dialect, Edn, Error, Node, Span, Symbol};
pub(crate) use clauses::free;
pub(crate) use constructs::mentions_construct;
pub(crate) use find::{STORED as STORED_AGGREGATE, fraction};

use crate::functions::Aggregate;
use crate::syntax::ast::{Find, FindShape, Query};
use names::Names;
use sections::Sections;
use sql::read_query;

/// Parses a query in list form, in map form or as a string.
///
/// # Errors
/// `INVALID_QUERY`, `INVALID_CLAUSE`, `NOT_A_BINDING_FORM`, `UNKNOWN_FUNCTION`, `INVALID_AGGREGATE`, `INVALID_PULL` or
/// a related code, with a span. A string can also cause an `EDN_…` error.
pub fn parse(form: &Edn) -> Result<Query, Error> {
    if let Node::Str(text) = &form.node {
        return parse_text(text);
    }
    let sections = Sections::of(form)?;
    let mut names = Names::default();
    let inputs = inputs::parse(&sections, &mut names)?;
    let mut clauses = match sections.where_ {
        Some(part) => clauses::conjunction(part.forms, &mut names)?,
        None => Vec::new(),
    };
    let find = find::parse(&sections, &mut names, &inputs, &mut clauses)?;
    let with = find::with(&sections, &mut names)?;
    let return_map = find::return_map(&sections, &find)?;
    let order_by = order::order_by(&sections, &find, &with, &names)?;
    let limit = order::limit(&sections)?;
    let offset = order::offset(&sections)?;
    Ok(Query {
        find,
        return_map,
        with,
        inputs,
        clauses,
        order_by,
        limit,
        offset,
        vars: names.vars,
        sources: names.sources,
        constants: names.constants,
        rules: Vec::new(),
        dialect: Dialect::Native,
        multiplicity: Default::default(),
    })
}

/// Parses only the inputs and data sources of a query. The rest is ignored, because it can call stored functions that
/// only a database can resolve.
///
/// # Errors
/// The errors of [`parse`] that concern the sections and `:in`.
pub fn parse_inputs(form: &Edn) -> Result<Query, Error> {
    let held;
    let form = match &form.node {
        Node::Str(text) => {
            held = read_query(text)?;
            &held
        }
        _ => form,
    };
    let sections = Sections::of(form)?;
    let mut names = Names::default();
    let inputs = inputs::parse(&sections, &mut names)?;
    Ok(Query {
        find: Find { shape: FindShape::Relation, elements: Vec::new() },
        return_map: None,
        with: Vec::new(),
        inputs,
        clauses: Vec::new(),
        order_by: Vec::new(),
        limit: None,
        offset: 0,
        vars: names.vars,
        sources: names.sources,
        constants: names.constants,
        rules: Vec::new(),
        dialect: Dialect::Native,
        multiplicity: Default::default(),
    })
}

/// Parses a query from a string.
///
/// # Errors
/// The same as [`parse`], and `QUERY_EMPTY` if the string contains no form.
pub fn parse_text(text: &str) -> Result<Query, Error> {
    if annals_edn::Forms::new(text).next().is_none() {
        return Err(Error::new(Code::QueryEmpty, "the query is empty").hint("write [:find … :where …]"));
    }
    let form = read_query(text)?;
    match form.node {
        Node::Str(_) => Err(invalid(form.span, "a query must be a vector or a map, not a quoted string")),
        _ => parse(&form),
    }
}

/// An `INVALID_QUERY` error at `span`.
pub(crate) fn invalid(span: Span, message: impl Into<String>) -> Error {
    Error::new(Code::InvalidQuery, message).at(span)
}

/// A variable: a symbol that starts with a question mark.
pub(crate) fn variable(form: &Edn) -> Option<&Symbol> {
    form.as_symbol().filter(|name| name.as_str().starts_with('?'))
}

/// A source: a symbol that starts with a dollar sign.
pub(crate) fn source(form: &Edn) -> Option<&Symbol> {
    form.as_symbol().filter(|name| name.as_str().starts_with('$'))
}

/// `_`
pub(crate) fn is_blank(form: &Edn) -> bool {
    is_symbol(form, "_")
}

/// Whether `form` is the symbol `name`.
pub(crate) fn is_symbol(form: &Edn, name: &str) -> bool {
    form.as_symbol().is_some_and(|symbol| symbol.as_str() == name)
}

/// A symbol that is a name, rather than a variable, source, blank or other syntax.
pub(crate) fn plain_symbol(form: &Edn) -> Option<&Symbol> {
    form.as_symbol().filter(|name| {
        !name.as_str().starts_with(['?', '$', '%']) && !matches!(name.as_str(), "_" | "..." | ".")
    })
}

/// A call, written as `(f ?x)` or `[f ?x]`.
pub(crate) fn called(form: &Edn) -> Option<&[Edn]> {
    match &form.node {
        Node::List(items) => Some(items),
        Node::Vector(items) if items.first().is_some_and(|head| plain_symbol(head).is_some()) => Some(items),
        _ => None,
    }
}

/// If `form` is the call of an aggregate: the hint that says where aggregates belong.
pub(crate) fn aggregate_hint(form: &Edn) -> Option<String> {
    let name = called(form)?.first()?.as_symbol()?;
    Aggregate::is_named(name).then(|| Aggregate::placement_hint(name))
}

#[cfg(test)]
mod tests;
