//! Formats the plan of a SQL import, and rejects a source that violates its own constraints.

use annals_edn::{Code, Error, counted};
use annals_files::spelling::Zone;
use annals_sql::{Import, Plan};
use comfy_table::Table;
use comfy_table::presets::NOTHING;

/// One line per attribute, then the zone of local times and the warnings.
pub fn describe(import: &Import, zone: Zone) -> String {
    let (plan, mut table) = (import.plan(), Table::new());
    table.load_style(NOTHING).set_header(["table", "rows", "column", "attribute", "type"]);
    for of_table in &plan.tables {
        let mut start = [of_table.name.clone(), of_table.rows.to_string()];
        for attribute in &of_table.attributes {
            let rest = [attribute.columns.clone(), attribute.ident.to_string(), attribute.summary()];
            table.add_row(std::mem::take(&mut start).into_iter().chain(rest));
        }
    }
    let (tables, rows) = (counted(plan.tables.len(), "table"), counted(import.rows(), "row"));
    let mut lines = vec![format!("{}: {tables}, {rows}", import.name()), table.trim_fmt()];
    lines.extend((!plan.local_times.is_empty()).then(|| zone.assumption(&plan.local_times)));
    lines.extend(plan.warnings.iter().map(|warning| format!("warning: {warning}")));
    lines.join("\n")
}

/// # Errors
/// `INVALID_ARGUMENT` if the constraints of `plan` would not hold for its own rows.
pub fn check_constraints(plan: &Plan) -> Result<(), Error> {
    if plan.violations.is_empty() {
        return Ok(());
    }
    let message = format!("the source violates its own constraints: {}", plan.violations.join("; "));
    Err(Error::new(Code::InvalidArgument, message).hint(
        "nothing was written; correct those rows, or import them as they are: --foreign-keys enforces the constraints \
         for later writes, except a NOT NULL that rows violate; --no-constraints enforces none",
    ))
}
