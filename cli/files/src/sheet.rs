//! A sheet as delimited text that keeps the type of each cell: text cells are always quoted, and other cells never are.
//!
//! It does not depend on the format of the workbook, or on a library that reads one.

use crate::record::Datum;

/// From 2^53 on, a double cannot represent every whole number.
pub const MAX_EXACT: f64 = 9_007_199_254_740_992.0;
/// The significant digits that a spreadsheet keeps of a number that is typed in.
const KEPT_DIGITS: usize = 15;

/// One sheet as delimited text.
#[derive(Debug)]
pub struct Sheet {
    /// Its name.
    pub name: String,
    /// The names of the other sheets.
    pub others: Vec<String>,
    /// One line per row, including empty rows.
    pub text: String,
    /// The separator in `text`.
    pub separator: u8,
    /// The offset of each row in `text`; a cell may contain line breaks.
    pub rows: Vec<usize>,
    /// What was skipped or interpreted, as messages for the user.
    pub notes: Vec<String>,
    /// Whether [`may_be_rounded`] is true for any number.
    pub has_rounded_numbers: bool,
    /// Whether a cell is empty only because its formula was never calculated.
    pub has_missing_results: bool,
}

/// The value of a cell in [`Sheet::text`].
pub fn datum(text: &str, is_quoted: bool) -> Datum {
    match is_quoted {
        // An export that was saved as a workbook has JSON arrays in its text cells.
        true if text.starts_with('[') => Datum::Cell(text.to_owned()),
        true => Datum::Text(text.to_owned()),
        false => {
            let number = text.parse().map(Datum::Long);
            let number =
                number.or_else(|_| text.replace(',', ".").parse().map(|double| Datum::Double(double, None)));
            number.unwrap_or_else(|_| Datum::Cell(text.to_owned()))
        }
    }
}

/// True for a number that may be a long identifier whose last digits were lost. `6.02e23` is not one.
pub fn may_be_rounded(number: f64) -> bool {
    let digits =
        || format!("{number:e}").bytes().take_while(|byte| *byte != b'e').filter(u8::is_ascii_digit).count();
    number.abs() >= MAX_EXACT && (number.abs() < 1e20 || digits() >= KEPT_DIGITS)
}
