//! Decides how often a native query counts each row, and how many rows it may return
//! (docs/design/planning.md#which-rows-an-aggregate-counts).
//!
//! The [`model`] of a conjunction has its variables, the functional [`dependencies`] between them, and the entity that
//! holds each value. [`tables`] summarize rules, `or` and [`subqueries`] for it. From these, [`aggregates`] and [`windows`]
//! choose the variables that keep equal values apart, which [`rewrite`] adds, or reject the query with [`hints`].
//! [`departures`] has the other differences from 0.3.0. Only the text and the schema are read.
//!
//! Dependencies come from cardinality, uniqueness, components, composites and functions. Some hold only where an
//! `optional` has matched, or within each branch of an `or`. Those suffice to accept a query, but not to omit a
//! variable from `:with`. Each aggregate must pass on its own, so one cannot multiply another. A recursive rule has no
//! dependencies through its own calls, and two branches of an `or` that yield the same entity and value yield one row,
//! as in `UNION`.

mod aggregates;
mod departures;
mod dependencies;
mod hints;
mod model;
mod rewrite;
mod subqueries;
mod tables;
mod windows;

use annals_edn::Error;

use self::dependencies::Trust;
use self::model::{Catalog, Database, RowModel};
use self::rewrite::Additions;
use super::{Departure, InputShape};
use crate::syntax::ast::{Clause, FindElem, PullSpec, Query, SourceId};
pub use departures::{pull_departures, reject_ignored_warning};
pub(super) use subqueries::nil_columns;

/// Makes the aggregates of `query` count every row, and decides whether it must look for a second row.
///
/// # Errors
/// `AMBIGUOUS_AGGREGATE`, and the errors of an invalid pull pattern.
pub(super) fn resolve(
    query: &mut Query,
    inputs: &[InputShape],
    departures: &mut Vec<Departure>,
) -> Result<(), Error> {
    let database = |input: usize| {
        let InputShape::Db(schema) = &inputs[input] else { return None };
        Some(Database { schema, view: query.multiplicity.views.get(input).copied().unwrap_or_default() })
    };
    let mut catalog = Catalog::new(query, query.sources.iter().map(|it| database(it.input)).collect());
    check_pulls(&catalog, departures)?;
    departures.extend(subqueries::unknown(query).map(|call| departures::of_unknown_subquery(call.at)));
    let may_find_second = query.wants_one_row() && query.limit.is_none_or(|limit| limit > 1);
    if !(may_find_second || query.aggregates() || query.has_windows()) {
        return Ok(());
    }
    subqueries::add_tables(&mut catalog, 0);
    tables::add_rules(&mut catalog);
    let mut model = RowModel::new(&catalog, SourceId::CALLER);
    let additions = row_keys(&mut model, departures)?;
    let rejects_second_row = may_find_second && !has_one_row(&model);
    departures::of_result(&model, rejects_second_row, departures);
    query.multiplicity.rejects_second_row = rejects_second_row;
    additions.apply(query);
    rewrite::use_exact_medians(query);
    Ok(())
}

/// Fills `model` with its query, and returns the variables that the windows and aggregates of that need.
fn row_keys(model: &mut RowModel<'_>, departures: &mut Vec<Departure>) -> Result<Additions, Error> {
    let mut additions = Additions::default();
    model.add_inputs();
    for stage in model.query().clauses.split_inclusive(Clause::is_window) {
        model.add_conjunction(stage);
        if let Some(Clause::Window(over)) = stage.last() {
            let added = windows::row_keys(model, over, &additions)?;
            departures.extend(departures::of_added_keys(&added, over.at));
            additions.name(model, &added);
            model.add_window(over);
        }
    }
    for (added, at) in aggregates::row_keys(model)? {
        departures.extend(departures::of_added_keys(&added, at));
        additions.add_to_with(model, &added);
    }
    Ok(additions)
}

/// Whether the constraints of the schema allow at most one row in the result.
fn has_one_row(model: &RowModel<'_>) -> bool {
    let (query, fixed) = (model.query(), model.determined_by([], Trust::Certain));
    let mut columns = query.find.elements.iter().filter(|element| element.aggregate().is_none());
    columns.all(|column| fixed.has(column.var()))
        && (query.aggregates() || query.with.iter().all(|var| fixed.has(*var)))
}

fn check_pulls(catalog: &Catalog<'_>, departures: &mut Vec<Departure>) -> Result<(), Error> {
    for element in &catalog.query.find.elements {
        let FindElem::Pull { source, pattern, at, .. } = element else { continue };
        let Some(Database { schema, view }) = catalog.database(*source) else { continue };
        match pattern {
            PullSpec::Literal(pattern) => {
                pattern.check(schema, view.is_schema_on_write).map_err(|error| error.at(at.0))?;
                let found = pull_departures(pattern, schema).into_iter();
                departures.extend(found.map(|departure| Departure { span: at.0, ..departure }));
            }
            PullSpec::Input(_) => departures.push(departures::of_pull_input(*at)),
        }
    }
    Ok(())
}
