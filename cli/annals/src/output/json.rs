//! JSON and NDJSON output: keywords as "ns/name", instants as RFC 3339, big numbers as strings, ids as numbers.

use std::io::Write;

use annals_client::Row;
use annals_client::answer::Shape;
use annals_operations::formats::to_json;

use super::{Out, Printer};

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
