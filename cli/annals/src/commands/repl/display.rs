//! Prints results with the printers of `annals query`, in bounded memory.

use std::io::Result;

use annals_client::answer::Shape;
use annals_client::{Edn, Error, Report, Row};
use annals_edn::counted;
use annals_wire::v1;

use crate::args::Format;
use crate::output::changes::ChangePrinter;
use crate::output::{Printer, format_or_default, keyed_header, line, printer};

/// A table holds its rows until it is printed, so a longer result is printed as several tables.
const TABLE_ROWS: usize = 1_000;
/// The amount of text after which a table is printed with fewer rows.
const TABLE_BYTES: usize = 1 << 20;

/// The output format.
#[derive(Clone, Copy)]
pub struct Display {
    format: Format,
}

/// One result that is being printed.
pub struct Rows {
    display: Display,
    header: v1::ResultHeader,
    shape: Shape,
    printer: Box<dyn Printer>,
    total: usize,
    /// The rows and bytes that the current table holds.
    held: (usize, usize),
}

impl Display {
    pub fn new(format: Option<Format>) -> Display {
        Display { format: format_or_default(format) }
    }

    /// Starts printing the changes of a result.
    pub fn changes(&self) -> std::result::Result<ChangePrinter, Error> {
        ChangePrinter::new(Some(self.format))
    }

    /// Starts printing a result.
    pub fn rows(&self, header: v1::ResultHeader) -> Rows {
        let (shape, printer) = (Shape::of(&header), printer(self.format, &header));
        Rows { display: *self, header, shape, printer, total: 0, held: (0, 0) }
    }

    /// Prints rows with named columns.
    pub fn table(&self, columns: &[&str], rows: impl IntoIterator<Item = Row>) -> Result<()> {
        self.all(v1::ResultShape::Bag, columns, rows)
    }

    /// Prints a pulled map or nil; in a table, with one row per attribute.
    pub fn entity(&self, entity: Edn) -> Result<()> {
        if self.format != Format::Table {
            return self.all(v1::ResultShape::Scalar, &["entity"], [vec![entity]]);
        }
        let entries = entity.as_map().unwrap_or_default().iter();
        self.table(&["attribute", "value"], entries.map(|(key, value)| vec![key.clone(), value.clone()]))
    }

    /// Prints a transaction report; instead of a table, a summary and the tempids.
    pub fn report(&self, report: &Report) -> Result<()> {
        if self.format != Format::Table {
            return self.all(v1::ResultShape::Scalar, &["report"], [vec![report.to_edn()]]);
        }
        line(format_args!("committed at t {}: {}", report.t, counted(report.datom_count, "datom")))?;
        if report.tempids.is_empty() {
            return Ok(());
        }
        let row =
            |(name, entity): &(String, u64)| vec![Edn::string(name.as_str()), Edn::long(*entity as i64)];
        self.table(&["tempid", "entity"], report.tempids.iter().map(row))
    }

    fn all(
        &self,
        shape: v1::ResultShape,
        columns: &[&str],
        rows: impl IntoIterator<Item = Row>,
    ) -> Result<()> {
        let mut output = self.rows(keyed_header(shape, columns));
        rows.into_iter().try_for_each(|row| output.push(row))?;
        output.finish()
    }
}

impl Rows {
    pub fn push(&mut self, row: Row) -> Result<()> {
        let format = self.display.format;
        if format == Format::Table {
            if self.held.0 >= TABLE_ROWS || self.held.1 >= TABLE_BYTES {
                self.printer.end()?;
                (self.printer, self.held) = (printer(format, &self.header), (0, 0));
            }
            self.held.0 += 1;
            self.held.1 += row.iter().map(|value| value.to_string().len()).sum::<usize>();
        }
        self.total += 1;
        self.printer.row(&self.shape, row)
    }

    pub fn finish(mut self) -> Result<()> {
        self.printer.end()?;
        if self.display.format == Format::Table && self.total > self.held.0 {
            line(format_args!("{} rows in total", self.total))?;
        }
        Ok(())
    }
}
