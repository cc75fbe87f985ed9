//! Prints the changes of a watched result, and flushes each one. The first change adds the whole result.

use std::io::{BufWriter, Result, Write};

use annals_client::answer::Shape;
use annals_client::live::RowsChange;
use annals_client::{Edn, Row};
use annals_edn::counted;
use annals_edn::{Code, Error};
use annals_formats::csv;
use annals_operations::formats::to_json;
use annals_wire::v1;

use super::escape::Escaping;
use super::{column_names, line, stdout, table};
use crate::args::Format;

/// Prints changes in a format that can be streamed.
pub struct ChangePrinter {
    format: Format,
    is_first: bool,
}

impl ChangePrinter {
    /// `format` is `None` for Parquet.
    ///
    /// # Errors
    /// A format whose output is valid only once it is complete.
    pub fn new(format: Option<Format>) -> std::result::Result<ChangePrinter, Error> {
        match format {
            None | Some(Format::Json) => {
                let name = if format.is_some() { "json" } else { "parquet" };
                let message = format!("the format {name} cannot stream the changes of a result");
                Err(Error::new(Code::InvalidArgument, message)
                    .hint("use the format ndjson, edn, csv or table"))
            }
            Some(format) => Ok(ChangePrinter { format, is_first: true }),
        }
    }

    /// Prints a change at basis `t`, unless it is empty and not the first.
    pub fn print(&mut self, t: u64, header: &v1::ResultHeader, change: RowsChange) -> Result<()> {
        let is_first = std::mem::take(&mut self.is_first);
        if !is_first && change == RowsChange::default() {
            return Ok(());
        }
        match self.format {
            Format::Edn => line(as_map(t, header, change)),
            Format::Json | Format::Ndjson => line(to_json(&as_map(t, header, change))),
            Format::Csv => print_csv(t, header, change, is_first),
            Format::Table => print_table(t, header, change, is_first),
        }
    }
}

/// `{:t 5 :removed [ROW …] :added [ROW …]}`
fn as_map(t: u64, header: &v1::ResultHeader, change: RowsChange) -> Edn {
    let shape = Shape::of(header);
    let rows = |rows: Vec<Row>| Edn::vector(rows.into_iter().map(|row| shape.row(row)).collect());
    Edn::map(vec![
        (Edn::keyword("t"), Edn::long(t as i64)),
        (Edn::keyword("removed"), rows(change.removed)),
        (Edn::keyword("added"), rows(change.added)),
    ])
}

/// The removed and then the added rows, each after the cells that `prefix` returns for `added`.
fn marked(change: RowsChange, prefix: impl Fn(bool) -> Row) -> impl Iterator<Item = Row> {
    let removed = change.removed.into_iter().map(|row| (false, row));
    let rows = removed.chain(change.added.into_iter().map(|row| (true, row)));
    rows.map(move |(added, row)| [prefix(added), row].concat())
}

fn print_csv(t: u64, header: &v1::ResultHeader, change: RowsChange, is_first: bool) -> Result<()> {
    let mut text = Vec::new();
    if is_first {
        csv::write_header(
            &mut text,
            [vec!["t".to_owned(), "added".to_owned()], column_names(header)].concat(),
        );
    }
    for row in marked(change, |added| vec![Edn::long(t as i64), Edn::bool(added)]) {
        csv::write_forms(&mut text, &row);
    }
    let mut out = BufWriter::new(Escaping::on_terminal(std::io::stdout()));
    out.write_all(&text)?;
    out.flush()
}

fn print_table(t: u64, header: &v1::ResultHeader, change: RowsChange, is_first: bool) -> Result<()> {
    let (mut out, names) = (stdout(), column_names(header));
    let (removed, added) = (change.removed.len(), change.added.len());
    if is_first {
        writeln!(out, "t {t}: {}", counted(added, "row"))?;
        table::write(&mut out, &names, change.added)?;
    } else {
        writeln!(out, "t {t}: {removed} removed, {added} added")?;
        let rows = marked(change, |added| vec![Edn::string(if added { "+" } else { "-" })]);
        table::write(&mut out, &[vec![String::new()], names].concat(), rows)?;
    }
    out.flush()
}
