//! CSV (RFC 4180) with a header line. Strings are written without JSON quotes, all other values as in JSON. Any cell other
//! than a number that a spreadsheet would evaluate is written as a JSON string, with its quotes, as in an export.

use std::io::Write;

use annals_client::answer::Shape;
use annals_client::{Edn, Row};
use annals_edn::Node;
use annals_files::cell::{self, is_formula, quoted};
use annals_wire::v1;
use serde_json::Value;

use super::json::to_json;
use super::{Out, Printer, column_names};

/// Prints a header line, then one line per row.
pub struct CsvPrinter {
    out: Out,
    names: Option<Vec<String>>,
}

impl CsvPrinter {
    pub fn new(out: Out, header: &v1::ResultHeader) -> CsvPrinter {
        CsvPrinter { out, names: Some(column_names(header)) }
    }

    fn names(&mut self) -> std::io::Result<()> {
        match self.names.take() {
            Some(names) => line(&mut self.out, ',', names.into_iter().map(guarded)),
            None => Ok(()),
        }
    }
}

impl Printer for CsvPrinter {
    fn row(&mut self, _shape: &Shape, row: Row) -> std::io::Result<()> {
        self.names()?;
        line(&mut self.out, ',', row.iter().map(cell))
    }

    fn end(&mut self) -> std::io::Result<()> {
        self.names()?;
        self.out.flush()
    }
}

fn cell(form: &Edn) -> String {
    match to_json(form) {
        Value::Null => String::new(),
        Value::String(text) if is_number(form) => text,
        Value::String(text) => guarded(text),
        other => other.to_string(),
    }
}

fn guarded(text: String) -> String {
    if is_formula(&text) { cell::write(&text) } else { text }
}

/// True for a number of any type. A number is never guarded, even if JSON writes it as a string.
pub fn is_number(form: &Edn) -> bool {
    matches!(form.node, Node::Long(_) | Node::Double(_) | Node::BigInt(_) | Node::BigDec(_))
        || form.as_tagged().is_some_and(|(tag, _)| tag == "float")
}

/// Writes one line. A single cell without text is quoted, since readers skip an empty line.
pub fn line(
    out: &mut impl Write,
    separator: char,
    cells: impl Iterator<Item = String>,
) -> std::io::Result<()> {
    let (mut count, mut length) = (0, 0);
    for cell in cells {
        if count > 0 {
            write!(out, "{separator}")?;
        }
        write!(out, "{}", quoted(&cell, separator))?;
        (count, length) = (count + 1, length + cell.len());
    }
    out.write_all(if (count, length) == (1, 0) { b"\"\"\r\n" } else { b"\r\n" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(cells: &[&str]) -> String {
        let mut out = Vec::new();
        line(&mut out, ',', cells.iter().map(|cell| (*cell).to_owned())).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn quotes_only_where_needed() {
        assert_eq!(written(&["plain", "a,\"b\"", ""]), "plain,\"a,\"\"b\"\"\",\r\n");
        assert_eq!(written(&[""]), "\"\"\r\n");
    }

    #[test]
    fn formulas_stay_texts() {
        let text = |text: &str| cell(&Edn::string(text));
        assert_eq!(
            (text("=1+1"), text("+49 30 1"), text("-5")),
            ("\"=1+1\"".into(), "\"+49 30 1\"".into(), "-5".into())
        );
    }
}
