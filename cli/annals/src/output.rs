//! Prints results. EDN, JSON, NDJSON and CSV are streamed as rows arrive; a table is buffered to compute column widths.
//!
//! Commands write to standard output through [`stdout()`], [`print()`], [`line()`] or a [`Printer`]. These [`escape`]
//! control characters. Unlike the standard macros, which panic, they return write errors, and a closed pipe ends the
//! command successfully.

pub mod changes;
pub mod csv;
pub mod escape;
pub mod history;
pub mod json;
pub mod layout;
pub mod progress;
pub mod reporter;
mod sequence;
pub mod steps;
pub mod table;

use std::fmt::Display;
use std::io::{BufWriter, IsTerminal, Write};

use annals_client::Row;
use annals_client::answer::Shape;
use annals_edn::{Code, Error};
use annals_wire::v1;

use crate::args::Format;
use escape::Escaping;
use sequence::SequencePrinter;

/// Buffered standard output.
pub type Out = BufWriter<Escaping<std::io::Stdout>>;

const BUFFER_BYTES: usize = 1 << 16;

/// Opens standard output. The caller must flush it to see write errors.
pub fn stdout() -> Out {
    BufWriter::with_capacity(BUFFER_BYTES, Escaping::always(std::io::stdout()))
}

/// Writes `text` to standard output without adding a newline.
pub fn print(text: impl Display) -> std::io::Result<()> {
    let mut out = Escaping::always(std::io::stdout().lock());
    out.write_all(text.to_string().as_bytes())?;
    out.flush()
}

/// Writes one line to standard output.
pub fn line(text: impl Display) -> std::io::Result<()> {
    print(format_args!("{text}\n"))
}

/// Writes a line to standard error, and ignores write errors.
pub fn note(text: impl Display) {
    progress::around(|| {
        let _ = writeln!(Escaping::always(std::io::stderr().lock()), "{text}");
    });
}

/// Asks whether to do `what`.
///
/// # Errors
/// `CANCELLED` unless the user agrees; `INVALID_ARGUMENT` with `hint` without a terminal.
pub fn confirm(what: &str, hint: &str) -> Result<(), Error> {
    if !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
        let message = format!("this would {what}, which needs confirmation");
        return Err(Error::new(Code::InvalidArgument, message).hint(hint));
    }
    note(format_args!("{what}? [y/N]"));
    let mut answer = String::new();
    let _ = std::io::stdin().read_line(&mut answer);
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Error::new(Code::Cancelled, "cancelled; nothing was changed")),
    }
}

/// Prints the rows of one result to standard output.
pub trait Printer {
    /// Prints or buffers one row.
    fn row(&mut self, shape: &Shape, row: Row) -> std::io::Result<()>;
    /// Prints the buffered rows and the end of the result.
    fn end(&mut self) -> std::io::Result<()>;
}

/// The printer of a format for a result with that header.
pub fn printer(format: Format, header: &v1::ResultHeader) -> Box<dyn Printer> {
    let out = match format {
        // CSV has no escape sequences, so escaping would change the data for a program that reads it.
        Format::Csv => BufWriter::with_capacity(BUFFER_BYTES, Escaping::on_terminal(std::io::stdout())),
        _ => stdout(),
    };
    match format {
        Format::Edn => Box::new(SequencePrinter::edn(out, header.shape())),
        Format::Json => Box::new(SequencePrinter::json(out, header.shape())),
        Format::Ndjson => Box::new(json::NdjsonPrinter::new(out)),
        Format::Csv => Box::new(csv::CsvPrinter::new(out, header)),
        Format::Table => Box::new(table::TablePrinter::new(out, header)),
    }
}

/// The default format is a table on a terminal and EDN elsewhere.
pub fn format_or_default(format: Option<Format>) -> Format {
    format.unwrap_or(if std::io::stdout().is_terminal() { Format::Table } else { Format::Edn })
}

/// Prints rows with named columns as the result of a query with `:keys`.
pub fn print_rows(
    format: Format,
    columns: &[&str],
    rows: impl IntoIterator<Item = Row>,
) -> std::io::Result<()> {
    let header = keyed_header(v1::ResultShape::Bag, columns);
    let (mut printer, shape) = (printer(format, &header), Shape::of(&header));
    rows.into_iter().try_for_each(|row| printer.row(&shape, row))?;
    printer.end()
}

/// The header of a result whose rows are maps with `columns` as their keywords.
pub fn keyed_header(shape: v1::ResultShape, columns: &[&str]) -> v1::ResultHeader {
    let names = columns.iter().map(ToString::to_string).collect();
    let return_keys = Some(v1::ReturnKeys { kind: v1::ReturnKeyKind::Keyword.into(), names });
    v1::ResultHeader { shape: shape.into(), return_keys, ..v1::ResultHeader::default() }
}

/// The names of a result's columns.
pub fn column_names(header: &v1::ResultHeader) -> Vec<String> {
    match &header.return_keys {
        Some(keys) => keys.names.clone(),
        None => header.columns.iter().map(|column| column.name.clone()).collect(),
    }
}
