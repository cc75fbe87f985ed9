//! CSV output with a header line. [`annals_formats::csv`] defines the cells.

use std::io::Write;

use annals_client::Row;
use annals_client::answer::Shape;
use annals_formats::csv;
use annals_wire::v1;

use super::{Out, Printer, column_names};

/// Prints a header line, then one line per row.
pub struct CsvPrinter {
    out: Out,
    /// The lines that have not been printed. The header waits for the first row or the end.
    pending: Vec<u8>,
}

impl CsvPrinter {
    pub fn new(out: Out, header: &v1::ResultHeader) -> CsvPrinter {
        let mut pending = Vec::new();
        csv::write_header(&mut pending, column_names(header));
        CsvPrinter { out, pending }
    }

    fn print_pending(&mut self) -> std::io::Result<()> {
        let written = self.out.write_all(&self.pending);
        self.pending.clear();
        written
    }
}

impl Printer for CsvPrinter {
    fn row(&mut self, _shape: &Shape, row: Row) -> std::io::Result<()> {
        csv::write_forms(&mut self.pending, &row);
        self.print_pending()
    }

    fn end(&mut self) -> std::io::Result<()> {
        self.print_pending()?;
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use annals_files::cell;

    use super::*;

    #[test]
    fn results_and_exports_guard_and_quote_alike() {
        let parts = ["", "=", "@", "+", "-", "5", "a", " ", "\t", "\r", "\n", "\u{a0}", ",", "\""];
        let pairs = parts.iter().flat_map(|first| parts.map(|second| format!("{first}{second}")));
        for text in pairs.flat_map(|pair| parts.map(|third| format!("{pair}{third}"))) {
            let guarded = if cell::is_formula(&text) { cell::write(&text) } else { text.clone() };
            let mut line = Vec::new();
            csv::write_header(&mut line, ["x", text.as_str()]);
            assert_eq!(String::from_utf8(line).unwrap(), format!("x,{}\r\n", cell::quoted(&guarded, ',')));
        }
    }
}
