//! Rejects workbook numbers that may have lost digits.
//!
//! A workbook stores every number as a double, so long identifiers that differ in their last digits become equal. Such
//! a number is imported only into a floating-point attribute that the user chose and that is not unique.

use std::collections::HashSet;

use annals_edn::{Code, Error};

use crate::names::{Header, folded};
use crate::plan::Described;
use crate::sheet::may_be_rounded;
use crate::{Choices, Datum, Plan, Source, Type};

/// Checks the numbers of `source` against the attributes that `plan` assigns to them.
///
/// # Errors
/// `INVALID_ARGUMENT` for the first number that may have lost digits that its attribute needs.
pub fn check(source: &Source, plan: &Plan, choices: &Choices) -> Result<(), Error> {
    if !source.has_rounded_numbers() {
        return Ok(());
    }
    let exact = plan.columns.iter().filter(|column| needs_all_digits(column, choices));
    let exact: HashSet<&str> = exact.map(|column| column.column.as_str()).collect();
    for (at, record) in source.parsed() {
        for (name, datum) in record {
            if let Datum::Double(number, _) = datum
                && may_be_rounded(number)
                && exact.contains(&*name)
            {
                let row = source.line(at);
                let message = format!(
                    "{number:e} in row {row}, column {name:?}, is too large for a numeric cell to keep all its digits"
                );
                return Err(Error::new(Code::InvalidArgument, message).hint(
                    "store identifiers in text cells, or import them from CSV; for approximate values that are not \
                     keys, specify --type COLUMN=double",
                ));
            }
        }
    }
    Ok(())
}

fn needs_all_digits(column: &Described, choices: &Choices) -> bool {
    let header = Header::read(&column.column);
    let is_chosen = !column.is_new
        || header.value_type.is_some()
        || choices.types.iter().any(|(name, _)| folded(name) == folded(header.name));
    column.attribute.as_ref().is_some_and(|attribute| {
        !is_chosen
            || attribute.unique.is_some()
            || !matches!(attribute.value_type, Type::Double | Type::Float)
    })
}
