//! EDN and JSON output: one value in the shape of the find spec, with one row per line.

use std::io::Write;

use annals_client::answer::Shape;
use annals_client::{Edn, Row};
use annals_operations::formats::to_json;
use annals_wire::v1::ResultShape;

use super::{Out, Printer};

/// Prints rows between the delimiters of a collection. A single value has no delimiters.
pub struct SequencePrinter {
    out: Out,
    /// The text before the first row, between rows, after the last row, and in place of no rows.
    delimiters: [&'static str; 4],
    /// Writes one row to an empty string.
    write: fn(&mut String, &Edn),
    text: String,
    is_empty: bool,
}

impl SequencePrinter {
    pub fn edn(out: Out, shape: ResultShape) -> SequencePrinter {
        let delimiters = match shape {
            ResultShape::Tuple | ResultShape::Scalar => ["", "\n", "", "nil"],
            ResultShape::Set => ["#{", "\n  ", "}", "#{}"],
            _ => ["[", "\n ", "]", "[]"],
        };
        let write = annals_edn::writer::write;
        SequencePrinter { out, delimiters, write, text: String::new(), is_empty: true }
    }

    pub fn json(out: Out, shape: ResultShape) -> SequencePrinter {
        let delimiters = match shape {
            ResultShape::Tuple | ResultShape::Scalar => ["", "\n", "", "null"],
            _ => ["[", ",\n ", "]", "[]"],
        };
        let write: fn(&mut String, &Edn) = |text, form| *text = to_json(form);
        SequencePrinter { out, delimiters, write, text: String::new(), is_empty: true }
    }
}

impl Printer for SequencePrinter {
    fn row(&mut self, shape: &Shape, row: Row) -> std::io::Result<()> {
        let [open, separator, ..] = self.delimiters;
        let before = if std::mem::take(&mut self.is_empty) { open } else { separator };
        self.out.write_all(before.as_bytes())?;
        self.text.clear();
        (self.write)(&mut self.text, &shape.row(row));
        self.out.write_all(self.text.as_bytes())
    }

    fn end(&mut self) -> std::io::Result<()> {
        let [.., close, nothing] = self.delimiters;
        writeln!(self.out, "{}", if self.is_empty { nothing } else { close })?;
        self.out.flush()
    }
}
