//! Gives a native query its one sensible meaning where Datomic's rules would give a constant outcome, and rejects it
//! where there is none (docs/design/planning.md#mistaken-queries). It reads only the text and the schemas.
//!
//! Reading order: [`types`] (what is known about a value), [`results`] (what functions return), [`inference`] (the types
//! of variables), [`subqueries`], [`comparisons`] (the checks), [`conversion`] (of literals), [`edits`] (of the query),
//! [`usage`] (what inputs must be), [`literals`] (nil and variables in literals), [`joins`] (unjoined variables),
//! [`spelling`] and [`columns`] (the types in the header of a result).
//!
//! Nothing is checked about a value of unknown type, such as the result of a function without a listed one. The
//! elements of a tuple are known only if it is the value of an attribute, or a call builds it. Those of a collection
//! are known to be references only if a subquery returns it, or one call lists them. A subquery is checked in advance
//! only if it and its rules are literals.

mod columns;
mod comparisons;
mod conversion;
mod edits;
mod inference;
mod joins;
mod literals;
mod results;
mod spelling;
mod subqueries;
mod types;
mod usage;

use annals_edn::Error;

use super::{Departure, InputShape};
use crate::syntax::ast::{Query, SourceId};
pub use columns::column_types;
pub(crate) use conversion::{equals_no_float, identifier_in_tuple, incomparable};
use edits::TypeTests;
use inference::Inference;
pub(crate) use joins::{check_correlation, check_parameters};
pub(crate) use types::{Relation, Types};
pub(crate) use usage::{Expected, InputTest, LiteralTest, Part, Use};

/// The tests that need a database or the arguments, and what else preparing a query needs from this analysis.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expectations {
    /// They are applied when the query is prepared.
    pub literals: Vec<LiteralTest>,
    /// They are applied to the arguments of each run.
    pub inputs: Vec<InputTest>,
    /// By rule, a database that it is called on, if all of them have the same schema.
    pub rule_sources: Vec<Option<SourceId>>,
}

/// Checks `query`, whose rule calls and scopes are resolved, and rewrites its comparisons. The caller adds the type tests
/// once it knows which rows the aggregates count.
///
/// # Errors
/// `INCOMPARABLE_TYPES`, `UNJOINED_VARIABLE` or `INVALID_CLAUSE`.
pub(super) fn check(
    query: &mut Query,
    inputs: &[InputShape],
    departures: &mut Vec<Departure>,
) -> Result<(Expectations, TypeTests), Error> {
    let inference = Inference::new(query, inputs);
    inference.walk(&mut |scope, _, clause| literals::check(&inference, scope, clause))?;
    joins::check(&inference)?;
    let (edits, expectations) = comparisons::check(&inference)?;
    Ok((expectations, edits.apply(query, departures)))
}
