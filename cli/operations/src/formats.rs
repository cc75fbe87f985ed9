//! The parts of file formats that exports share with the results of a command.

#[cfg_attr(not(feature = "parquet"), path = "formats/without_parquet.rs")]
pub mod parquet;

use std::io::Write;

use annals_edn::Edn;
use annals_formats::csv;
use annals_formats::json::{self, Style};

/// One value as JSON text. Sets become arrays; map keys, not-a-number and infinities become strings.
pub fn to_json(form: &Edn) -> String {
    json::to_string(form, Style::Untagged)
}

/// Writes one line of cells that are already guarded.
pub fn csv_line(out: &mut impl Write, separator: u8, cells: &[String]) -> std::io::Result<()> {
    let mut line = Vec::new();
    csv::write_line(&mut line, separator, cells);
    out.write_all(&line)
}
