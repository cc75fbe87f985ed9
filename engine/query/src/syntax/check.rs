//! Validates a query before execution: bindings, arity, safety, rules and inputs.
//!
//! Reading order: [`arguments`] (inputs and their arguments), [`calls`] (rules and rule calls), [`components`]
//! (recursion and stratification), [`scopes`] (the variables of `optional`, `given` and windows), [`safety`] (required
//! bindings), [`defaults`] (those of `coalesce`), [`mistakes`] (comparisons and joins that cannot be meant),
//! [`multiplicity`] (the rows that an aggregate counts), [`expressions`] (nested calls), [`nullable`] (what a nil does),
//! [`canonical`] (result order) and [`given`] (inputs that identify entities).

mod arguments;
mod calls;
mod canonical;
mod components;
mod defaults;
pub(crate) mod expressions;
mod given;
mod local_inputs;
pub(crate) mod mistakes;
mod multiplicity;
pub(crate) mod nullable;
mod safety;
mod scopes;
#[cfg(test)]
mod tests;

pub(crate) use arguments::span;
pub(crate) use calls::visit;
pub use mistakes::column_types;
pub use multiplicity::{pull_departures, reject_ignored_warning};
pub(crate) use scopes::tie_order;

use std::sync::Arc;

use annals_db::{Schema, ValueType};
use annals_edn::{Dialect, Edn, Error, Span};

use crate::syntax::ast::{ConstId, OrderKey, Query, SourceId, VarId};
pub use crate::values::identify::Role;

/// The properties of an argument that affect validation and planning.
#[derive(Clone, Debug)]
pub enum InputShape {
    /// a database value
    Db(Arc<Schema>),
    /// the limit or the offset, whose value has been written into the query
    Count,
    /// the datoms that a filter or a policy tests, with the type of each column if it has one
    Columns(Vec<Option<ValueType>>),
    /// anything else
    Data,
}

/// A validated query. It is normalized, includes its rules, and has no unbound variables.
#[derive(Clone, Debug)]
pub struct CheckedQuery {
    /// the query, with [`Query::rules`] filled and called rules resolved
    pub query: Query,
    /// Input variables that are used where a database expects an entity, an attribute or a typed value. Clauses use
    /// `resolved`, while functions and the result use `given`.
    pub given: Vec<Given>,
    /// Constants in rule calls that are used where a database expects an entity, an attribute or a typed value.
    pub identifiers: Vec<Identifier>,
    /// The sort keys that apply after `order_by`: all basis variables (see [`Query::basis`]), entities first
    /// (tests/conformance/annals/order.edn). `column` is an index into the basis.
    pub canonical: Vec<OrderKey>,
    /// The indexes of the collections and relations that only `given` and `optional` clauses use.
    pub local_inputs: Vec<usize>,
    /// for each source, whether it is a database
    pub databases: Vec<bool>,
    /// The parts of its own text and its rules for which 0.3.0 can give another result. Preparing it adds those of its
    /// literal subqueries.
    pub departures: Vec<Departure>,
    pub(crate) expectations: mistakes::Expectations,
    /// Whether a pattern has a constant that each run must resolve.
    pub(crate) has_pattern_identifiers: bool,
}

/// A part of a query for which 0.3.0 can give another result. A stored body with one must be installed again.
#[derive(Clone, Debug)]
pub struct Departure {
    /// What is different, as a sentence without a full stop.
    pub message: String,
    /// The source location.
    pub span: Span,
}

/// An input variable in its original and resolved forms. When inputs are bound, each value is resolved against the data
/// source. A value that does not resolve yields no row.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Given {
    /// The original value, which only the input binds.
    pub given: VarId,
    /// The resolved value.
    pub resolved: VarId,
    /// the database
    pub source: SourceId,
    /// How the value is resolved.
    pub role: Role,
}

/// A constant rule argument that is used as an identifier. If it does not resolve, it matches nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Identifier {
    /// as written
    pub constant: ConstId,
    /// the database
    pub source: SourceId,
    /// How the value is resolved.
    pub role: Role,
}

/// Validates `query` against the shapes of its arguments and the rules passed for `%`, if it has that input.
///
/// # Errors
/// `UNBOUND_QUERY_VARIABLES`, `INSUFFICIENT_BINDING`, `UNKNOWN_RULE`, `INVALID_RULE`, `UNSTRATIFIABLE`,
/// `TOO_FEW_INPUTS`, `ARGS_MISMATCH` or a related code, with a span and a hint.
pub fn check(query: &Query, rules: Option<&Edn>, inputs: &[InputShape]) -> Result<CheckedQuery, Error> {
    check_for_views(query, rules, inputs, &[])
}

/// As [`check`]. `recent` lists the inputs that are views with `since`, all of whose datoms a pattern may match.
pub(crate) fn check_for_views(
    query: &Query,
    rules: Option<&Edn>,
    inputs: &[InputShape],
    recent: &[usize],
) -> Result<CheckedQuery, Error> {
    let mut query = query.clone();
    let databases = arguments::check(&query, inputs)?;
    let names = calls::add_rules(&mut query, rules)?;
    calls::limit(&query)?;
    calls::resolve(&mut query, &names)?;
    components::find(&mut query)?;
    arguments::check_sources(&query, &databases)?;
    let mut departures = Vec::new();
    scopes::check(&mut query, inputs, &mut departures)?;
    safety::check(&query, &databases, recent)?;
    let local_inputs = local_inputs::find(&query);
    defaults::convert(&mut query, inputs);
    let mut expectations = mistakes::Expectations::default();
    if query.dialect == Dialect::Native {
        let type_tests;
        (expectations, type_tests) = mistakes::check(&mut query, inputs, &mut departures)?;
        multiplicity::resolve(&mut query, inputs, &mut departures)?;
        type_tests.apply(&mut query);
    }
    expressions::resolve(&mut query, &mut departures)?;
    nullable::add_tests(&mut query, &mut departures);
    let canonical = canonical::order(&query, &databases);
    let given = given::split(&mut query, &databases, inputs);
    let identifiers = given::constants(&query, &databases, inputs);
    let has_pattern_identifiers = given::has_pattern_identifiers(&query);
    Ok(CheckedQuery {
        query,
        given,
        identifiers,
        canonical,
        local_inputs,
        databases,
        departures,
        expectations,
        has_pattern_identifiers,
    })
}
