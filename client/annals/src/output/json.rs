//! JSON and NDJSON output: keywords as "ns/name", instants as RFC 3339, big numbers as strings, ids as numbers.

use std::io::Write;

use annals_client::answer::Shape;
use annals_client::{Edn, Row};
use annals_formats::json::{self, Style};
use annals_wire::v1::ResultShape;

use super::{Out, Printer, Sequence};

/// One value as JSON text. Sets become arrays; map keys, not-a-number and infinities become strings.
pub fn to_json(form: &Edn) -> String {
    json::to_string(form, Style::Untagged)
}

/// Prints one JSON value: an array of arrays, of objects or of values, or a single value.
pub struct JsonPrinter {
    out: Out,
    sequence: Sequence,
}

impl JsonPrinter {
    pub fn new(out: Out, shape: ResultShape) -> JsonPrinter {
        let (open, separator, close, nothing) = match shape {
            ResultShape::Tuple | ResultShape::Scalar => ("", "\n", "", "null"),
            _ => ("[", ",\n ", "]", "[]"),
        };
        JsonPrinter { out, sequence: Sequence { open, separator, close, nothing, rows: 0 } }
    }
}

impl Printer for JsonPrinter {
    fn row(&mut self, shape: &Shape, row: Row) -> std::io::Result<()> {
        self.sequence.before(&mut self.out)?;
        self.out.write_all(to_json(&shape.row(row)).as_bytes())
    }

    fn end(&mut self) -> std::io::Result<()> {
        self.sequence.end(&mut self.out)
    }
}

/// Prints one JSON value per line.
pub struct NdjsonPrinter {
    out: Out,
}

impl NdjsonPrinter {
    pub fn new(out: Out) -> NdjsonPrinter {
        NdjsonPrinter { out }
    }
}

impl Printer for NdjsonPrinter {
    fn row(&mut self, shape: &Shape, row: Row) -> std::io::Result<()> {
        writeln!(self.out, "{}", to_json(&shape.row(row)))
    }

    fn end(&mut self) -> std::io::Result<()> {
        self.out.flush()
    }
}
