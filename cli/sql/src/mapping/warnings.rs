//! Describes the values and constraints that an import does not carry over exactly.

use annals_files::Type;

use annals_edn::counted;

use super::differences::Difference::{Changed, OmittedData, OmittedRule};
use super::differences::Differences;
use super::{Attribute, Origin, TablePlan};
use crate::catalog::{Column, Omitted, SEQUENCES};
use crate::options::Options;
use crate::selection::Selected;
use crate::survey::{Survey, Values};
use crate::value::Scalar;

pub(super) fn of_table(
    selected: &Selected,
    survey: &Survey,
    plan: &TablePlan,
    differences: &mut Differences,
) {
    let (table, name) = (&selected.table, &plan.name);
    for (column, reason) in &table.omitted_data {
        differences.add(OmittedData, &format!("{name}.{column}"), reason);
    }
    for attribute in &plan.attributes {
        let label = format!("{name}.{}", attribute.columns);
        match attribute.origin {
            Origin::Column(at, _) => {
                let (column, values) = (&table.columns[at], &survey.columns[at]);
                let exact = plan.attributes.iter().find(|it| matches!(it.origin, Origin::Exact(of, _) if of == at));
                let exact = exact.filter(|_| values.needs_exact_text());
                let kept = |it: &Attribute| format!("{label}: {} has {}; {} has the text of each value", attribute.ident, what_is_kept(values), it.ident);
                differences.warnings.extend(exact.map(kept));
                let losses = of_column(&label, column, values, exact.is_some());
                losses.iter().for_each(|loss| differences.add(Changed, &label, loss));
            }
            Origin::Link(at, ref target) if survey.orphans[at] > 0 => differences.add(Changed, &label, &format!(
                "orphan keys in {}, for which no constraint finds a row of {target}; they keep the key, and get no {}",
                counted(survey.orphans[at], "row"), attribute.ident
            )),
            _ => {}
        }
    }
    if survey.empty_rows > 0 {
        let rows = counted(survey.empty_rows, "row");
        differences.warnings.push(format!("{name}: no entity is created for {rows} with only NULLs"));
        differences.name(OmittedData, format!("{rows} of {name}"));
    }
    table
        .omitted
        .iter()
        .for_each(|what| differences.add_rule(name, format!("{name}: not carried over: {what}")));
}

fn what_is_kept(values: &Values) -> &'static str {
    if values.form().is_array { "a set" } else { "an instant in milliseconds" }
}

/// What the values of a column lose. If it `has_text` in a second attribute, they keep their digits and their order.
fn of_column(label: &str, column: &Column, values: &Values, has_text: bool) -> Vec<String> {
    let (form, inexact) = (values.form(), if has_text { 0 } else { values.inexact() });
    let (value_type, rows) = (form.scalar.value_type(), counted(inexact, "row"));
    let keep = format!("--type {label}=string keeps them");
    let mut losses = column.caveats.clone();
    losses.extend(values.keeps_arrays_as_text.then(|| {
        format!("arrays are stored as their text, because a set would lose their order, repeated values or digits; --array {label} stores both")
    }));
    if let Some(misfit) = values.misfit.as_ref().filter(|_| !column.declared.is_empty() && !form.is_chosen) {
        let may_count = column.forms[0].scalar == Scalar::Instant && misfit.parse::<f64>().is_ok();
        let hint = if may_count {
            format!("; --type {label}=instant reads numbers as times")
        } else {
            String::new()
        };
        let declared = &column.declared;
        losses.push(format!(
            "declared as {declared}, but imported as {value_type} because of the value {misfit}{hint}"
        ));
    }
    losses.extend(match form.scalar {
        Scalar::JulianDays => Some("numbers are read as Julian days".to_owned()),
        Scalar::Seconds => Some("numbers are read as seconds since 1970".to_owned()),
        Scalar::Millis if values.possible_seconds > 0 => Some(format!(
            "numbers are read as milliseconds since 1970, also in {} where they may be seconds",
            counted(values.possible_seconds, "row")
        )),
        Scalar::Millis => Some("numbers are read as milliseconds since 1970".to_owned()),
        _ => None,
    });
    losses.extend(match value_type {
        _ if inexact == 0 => None,
        Type::Instant if form.is_array => {
            Some(format!("order, repeated values or microseconds are lost in {rows}; {keep}"))
        }
        _ if form.is_array => Some(format!("order and repeated values are lost in {rows}; {keep}")),
        Type::Instant => Some(format!("microseconds are lost in {rows}; {keep}")),
        Type::Double => Some(format!("the number is rounded in {rows}")),
        _ => Some(format!("a number or blob becomes a string in {rows}")),
    });
    if form.is_array && values.empty_arrays > 0 && !has_text {
        losses.push(format!(
            "an empty array is no value, like NULL, in {}",
            counted(values.empty_arrays, "row")
        ));
    }
    losses
}

pub(super) fn of_database(
    selection: &[Selected],
    omitted: &[Omitted],
    options: &Options,
    differences: &mut Differences,
) {
    let any = |test: fn(&Column) -> bool| selection.iter().flat_map(|it| &it.table.columns).any(test);
    let omits = options.omits_constraints;
    let rules = [
        (omits && any(|column| column.is_required), "NOT NULL"),
        (!omits && any(|column| column.is_required && column.forms[0].is_array), "NOT NULL of arrays"),
        (any(|column| column.is_limited), "limits of length and precision"),
        (any(|column| column.has_default), "defaults, sequences and generated columns"),
        (omits && selection.iter().any(|it| !it.links.is_empty()), "foreign key checks and ON DELETE"),
    ];
    let rules: Vec<&str> = rules.into_iter().filter(|(is_used, _)| *is_used).map(|(_, rule)| rule).collect();
    if !rules.is_empty() {
        differences.warnings.push(format!("not applied to later writes: {}", rules.join("; ")));
    }
    rules.into_iter().for_each(|rule| differences.name(OmittedRule, rule.to_owned()));
    for Omitted { heading, names } in omitted {
        differences.warnings.push(format!("{heading}: {}", names.join(", ")));
        match *heading {
            SEQUENCES => differences.name(OmittedRule, "the positions of sequences".to_owned()),
            _ => names.iter().for_each(|name| differences.name(OmittedData, name.clone())),
        }
    }
    options.excluded.iter().for_each(|name| differences.name(OmittedData, name.clone()));
    if !options.tables.is_empty() {
        differences.name(OmittedData, "what --table does not select".to_owned());
    }
}
