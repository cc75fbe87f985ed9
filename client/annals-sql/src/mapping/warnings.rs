//! Describes the values and constraints that an import does not carry over exactly.

use super::{Origin, TablePlan, counted};
use crate::catalog::Column;
use crate::selection::Selected;
use crate::survey::{Survey, Values};
use crate::value::Scalar;

pub(super) fn of_table(selected: &Selected, survey: &Survey, plan: &TablePlan, warnings: &mut Vec<String>) {
    let (table, name) = (&selected.table, &plan.name);
    for attribute in &plan.attributes {
        let label = format!("{name}.{}", attribute.columns);
        match attribute.origin {
            Origin::Column(at, _) => {
                let losses = of_column(&label, &table.columns[at], &survey.columns[at]);
                warnings.extend(losses.into_iter().map(|loss| format!("{label}: {loss}")));
            }
            Origin::Link(at, ref target) if survey.orphans[at] > 0 => warnings.push(format!(
                "{label}: orphan keys in {}, for which no constraint finds a row of {target}; they keep the key, and get no {}",
                counted(survey.orphans[at], "row"), attribute.ident
            )),
            _ => {}
        }
    }
    if survey.empty_rows > 0 {
        warnings.push(format!(
            "{name}: no entity is created for {} with only NULLs",
            counted(survey.empty_rows, "row")
        ));
    }
    warnings.extend(table.omitted.iter().map(|what| format!("{name}: not carried over: {what}")));
}

fn of_column(label: &str, column: &Column, values: &Values) -> Vec<String> {
    let (form, inexact) = (values.form(), values.inexact());
    let rows = counted(inexact, "row");
    let keep = format!("--type {label}=string keeps them");
    let mut losses = Vec::from_iter(column.caveat.map(str::to_owned));
    if let Some(misfit) = values.misfit.as_ref().filter(|_| !column.declared.is_empty() && !form.is_chosen) {
        let value_type = form.scalar.value_type();
        losses.push(format!(
            "declared as {}, but imported as {value_type} because of the value {misfit}",
            column.declared
        ));
    }
    losses.extend(match form.scalar {
        Scalar::Seconds => Some("numbers are read as seconds since 1970".to_owned()),
        Scalar::Millis => Some("numbers are read as milliseconds since 1970".to_owned()),
        _ if inexact == 0 => None,
        Scalar::Instant if form.is_array => {
            Some(format!("order, repeated values or microseconds are lost in {rows}; {keep}"))
        }
        _ if form.is_array => Some(format!("order and repeated values are lost in {rows}; {keep}")),
        Scalar::Instant => Some(format!("microseconds are lost in {rows}; {keep}")),
        Scalar::Double => Some(format!("the number is rounded in {rows}")),
        _ => Some(format!("a number or blob becomes a string in {rows}")),
    });
    losses
}

pub(super) fn of_database(selection: &[Selected], skipped: &[String]) -> Vec<String> {
    let any = |test: fn(&Column) -> bool| selection.iter().flat_map(|it| &it.table.columns).any(test);
    let rules = [
        (any(|column| column.is_required), "NOT NULL"),
        (any(|column| column.has_default), "defaults, sequences and generated columns"),
        (selection.iter().any(|selected| !selected.links.is_empty()), "ON DELETE"),
    ];
    let rules: Vec<&str> = rules.into_iter().filter(|(is_used, _)| *is_used).map(|(_, rule)| rule).collect();
    let rules = (!rules.is_empty()).then(|| format!("not applied to later writes: {}", rules.join("; ")));
    let skipped = (!skipped.is_empty())
        .then(|| format!("not imported, because they are not tables: {}", skipped.join(", ")));
    rules.into_iter().chain(skipped).collect()
}
