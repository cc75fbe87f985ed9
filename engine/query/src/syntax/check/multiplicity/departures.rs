//! The parts of a query whose results differ from those of 0.3.0, and the rejection of a query that relies on them.

use annals_db::{Attribute, Cardinality, Schema, ValueType};
use annals_edn::{Code, Error, Span};

use super::model::RowModel;
use crate::functions::Aggregate;
use crate::functions::window::WindowFunction;
use crate::syntax::ast::{At, Clause, FindElem, VarId};
use crate::syntax::check::Departure;
use crate::syntax::pull_pattern::{Limit, Pattern, Spec, Sub};

/// The first word of the comment with which a query accepted a warning of 0.3.0.
const IGNORE_WARNING: &str = "ignore-warning";

/// Rejects the query or pull pattern `text` if it has an `ignore-warning` comment and any `departures`. Such a comment
/// says that the result of 0.3.0 is intended.
///
/// # Errors
/// `INVALID_QUERY`, at the comment.
pub fn reject_ignored_warning(text: &str, departures: &[Departure]) -> Result<(), Error> {
    let Some(departure) = departures.first() else { return Ok(()) };
    let Some(comment) = ignore_warning_comment(text) else { return Ok(()) };
    let message =
        format!("the comment {IGNORE_WARNING} no longer keeps the result of 0.3.0: {}", departure.message);
    Err(Error::new(Code::InvalidQuery, message).at(comment).hint(
        "remove the comment; to aggregate distinct values, add :with ?value, and to cut a pull, write :limit 1000",
    ))
}

fn ignore_warning_comment(text: &str) -> Option<Span> {
    if !text.contains(IGNORE_WARNING) {
        return None;
    }
    let (mut is_in_string, mut is_in_query) = (false, false);
    let mut bytes = text.bytes().enumerate();
    while let Some((start, byte)) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => {
                // A string that holds a subquery has comments of its own.
                let is_query =
                    text[start + 1..].trim_start().trim_start_matches(['[', '{']).starts_with(":find");
                match (is_in_string, is_in_query) {
                    (false, true) => is_in_query = false,
                    (false, false) if is_query => is_in_query = true,
                    _ => is_in_string = !is_in_string,
                }
            }
            b';' if !is_in_string => {
                let line_end = bytes.find(|(_, byte)| matches!(byte, b'\n' | b'\r'));
                let end = line_end.map_or(text.len(), |(end, _)| end);
                if text[start..end].trim_start_matches([';', ' ', '\t']).starts_with(IGNORE_WARNING) {
                    return Some(Span { start: start as u32, end: end as u32 });
                }
            }
            _ => {}
        }
    }
    None
}

/// The departure of a native pull of `pattern`, if it can return more values than the default limit of 0.3.0.
#[must_use]
pub fn pull_departures(pattern: &Pattern, schema: &Schema) -> Vec<Departure> {
    let message = "a pull without :limit returns all values, instead of the first 1,000";
    Vec::from_iter(has_unlimited_list(pattern, schema).then(|| departure(message, At::default())))
}

fn has_unlimited_list(pattern: &Pattern, schema: &Schema) -> bool {
    let is_many = |attribute: &Attribute| attribute.cardinality == Cardinality::Many;
    // The lists of the built-in attributes are short.
    let is_built_in = |attribute: &Attribute| {
        matches!(attribute.ident.namespace().and_then(|it| it.split('.').next()), Some("db" | "annals"))
    };
    let wildcard_has_list = || schema.attributes().any(|it| is_many(it) && !is_built_in(it));
    let has_list = |spec: &Spec| {
        let Some((attribute, is_reverse)) = spec.attribute(schema) else { return false };
        let is_list = if is_reverse { !attribute.component } else { is_many(attribute) };
        (is_list && spec.limit == Limit::Default)
            || match &spec.sub {
                Some(Sub::Pattern(inner)) => has_unlimited_list(inner, schema),
                Some(Sub::Recur(_)) => false,
                None => attribute.component && !is_reverse && wildcard_has_list(),
            }
    };
    (pattern.wildcard.is_some() && wildcard_has_list()) || pattern.specs.iter().any(has_list)
}

pub(super) fn of_pull_input(at: At) -> Departure {
    departure("a pull whose pattern is an input returns all values, instead of the first 1,000", at)
}

pub(super) fn of_unknown_subquery(at: At) -> Departure {
    departure("a subquery that is not known in advance follows the current rules", at)
}

pub(super) fn of_added_keys(keys: &[VarId], at: At) -> Option<Departure> {
    (!keys.is_empty()).then(|| departure("equal values are no longer merged before they are aggregated", at))
}

/// Adds the departures of the columns and the shape of the result.
pub(super) fn of_result(model: &RowModel<'_>, rejects_second_row: bool, departures: &mut Vec<Departure>) {
    let query = model.query();
    let (FindElem::Var(_, first) | FindElem::Pull { at: first, .. } | FindElem::Aggregate { at: first, .. }) =
        query.find.elements[0];
    if rejects_second_row {
        departures.push(departure("a query for one value or tuple fails if it finds a second row", first));
    }
    if query.row_of_no_matches().is_some() {
        departures.push(departure("a count of nothing is 0, instead of no result", first));
    }
    let of_columns = query.find.elements.iter().filter_map(|element| match *element {
        FindElem::Aggregate { aggregate: Aggregate::Median, var, at } => Some((var, at)),
        _ => None,
    });
    let of_windows = query.clauses.iter().filter_map(|clause| match clause {
        Clause::Window(over)
            if let WindowFunction::Aggregate(Aggregate::Median, _) = over.window.function =>
        {
            Some((over.window.value?, over.at))
        }
        _ => None,
    });
    for (value, at) in of_columns.chain(of_windows) {
        let ty = model.origin(value).and_then(|origin| origin.attribute?.value_type);
        if !matches!(ty, Some(ValueType::Double | ValueType::Float | ValueType::BigDec)) {
            departures.push(departure("the median of integers keeps its fraction", at));
        }
    }
}

fn departure(message: &str, at: At) -> Departure {
    Departure { message: message.to_owned(), span: at.0 }
}
