//! Enforces `NOT NULL`, and finds the rows that violate the constraints of their own database.

use annals_edn::{Edn, counted};

use super::{Plan, TablePlan};
use crate::selection::Selected;
use crate::survey::Survey;

/// The forms that enforce the spec of each table on every entity with one of its attributes, once its rows are imported.
#[must_use]
pub fn required_rules(plan: &Plan) -> Vec<Edn> {
    let rule = |table: &TablePlan| {
        let spec = table.spec.as_ref().filter(|spec| spec.get("db.entity/attrs").is_some())?;
        let attributes = table.attributes.iter().filter(|attribute| !attribute.is_composite());
        let idents = attributes.map(|attribute| Edn::keyword(attribute.ident.as_str()));
        let entries =
            [("db/id", spec.get("db/ident")?.clone()), ("db.entity/always", Edn::vector(idents.collect()))];
        Some(Edn::map(entries.map(|(key, value)| (Edn::keyword(key), value)).into()))
    };
    plan.tables.iter().filter(|_| plan.has_constraints).filter_map(rule).collect()
}

/// The constraints of a table that its rows violate, one phrase each. SQLite checks foreign keys only on request, and
/// PostgreSQL not those that are `NOT VALID`.
pub(super) fn violations(
    selection: &[Selected],
    Selected { table, links, .. }: &Selected,
    survey: &Survey,
) -> Vec<String> {
    let (name, mut found) = (table.label(), Vec::new());
    for (column, values) in table.columns.iter().zip(&survey.columns) {
        if column.is_required && values.nulls > 0 {
            found.push(format!(
                "{name}.{} is NOT NULL, but NULL in {}",
                column.name,
                counted(values.nulls, "row")
            ));
        }
    }
    // The other partitions are not bound by the constraint.
    for (at, link) in
        links.iter().enumerate().filter(|(at, link)| survey.orphans[*at] > 0 && !link.is_partial)
    {
        let columns = Vec::from_iter(link.columns.iter().map(|at| table.columns[*at].name.as_str()));
        found.push(format!(
            "{name}.{} refers to no row of {} in {} (first: {})",
            columns.join(", "),
            selection[link.target].table.label(),
            counted(survey.orphans[at], "row"),
            survey.first_orphans[at]
        ));
    }
    found
}
