//! Table output for terminals. Cells are wrapped between words to fit the terminal. If there are too many columns for
//! that, each row is printed as a record, with one field per line.

use std::io::Write;

use annals_client::answer::Shape;
use annals_client::{Edn, Row};
use annals_edn::Node;
use annals_edn::counted;
use annals_wire::v1;
use comfy_table::presets::UTF8_FULL_CONDENSED;
use comfy_table::{Cell, ColumnConstraint, ContentArrangement, Table, Width};

use super::escape::escaped;
use super::layout::{columns, stdout_width, width_of};
use super::{Out, Printer, column_names};

/// A column needs no more than this, even if a longer word must then be split. A UUID fits.
const MAX_WORD_WIDTH: u16 = 40;
/// The spaces on both sides of a cell.
const PADDING: u16 = 2;

/// Collects rows, then prints them with aligned columns.
pub struct TablePrinter {
    out: Out,
    table: Table,
}

impl TablePrinter {
    pub fn new(out: Out, header: &v1::ResultHeader) -> TablePrinter {
        let mut table = Table::new();
        table.set_header(column_names(header).iter().map(|name| one_line(name)));
        TablePrinter { out, table }
    }
}

impl Printer for TablePrinter {
    fn row(&mut self, _shape: &Shape, row: Row) -> std::io::Result<()> {
        self.table.add_row(row.iter().map(cell));
        Ok(())
    }

    fn end(&mut self) -> std::io::Result<()> {
        write_fitted(&mut self.out, &mut self.table, stdout_width())?;
        writeln!(self.out, "{}", counted(self.table.row_count(), "row"))?;
        self.out.flush()
    }
}

/// Writes a table of `rows`, without a row count.
pub fn write(
    out: &mut impl Write,
    names: &[String],
    rows: impl IntoIterator<Item = Row>,
) -> std::io::Result<()> {
    let mut table = Table::new();
    table.set_header(names.iter().map(|name| one_line(name)));
    for row in rows {
        table.add_row(row.iter().map(cell));
    }
    write_fitted(out, &mut table, stdout_width())
}

fn write_fitted(out: &mut impl Write, table: &mut Table, width: Option<u16>) -> std::io::Result<()> {
    table.load_style(UTF8_FULL_CONDENSED);
    if let Some(width) = width {
        if let Some(widths) = column_widths(table, width) {
            let fixed = |width: u16| ColumnConstraint::Absolute(Width::Fixed(width + PADDING));
            table.set_constraints(widths.into_iter().map(fixed));
        } else if table.column_count() > 2 {
            return write_records(out, table, width);
        } else {
            // A record has two columns itself, so it would not leave more room.
            table.set_content_arrangement(ContentArrangement::Dynamic).set_width(width);
        }
    }
    writeln!(out, "{table}")
}

/// The widths at which the table fits in `width` without splitting a word, if there are any.
fn column_widths(table: &Table, width: u16) -> Option<Vec<u16>> {
    let full = table.column_max_content_widths();
    let total = |widths: &[u16]| widths.iter().map(|width| usize::from(*width)).sum::<usize>();
    let room = usize::from(width).checked_sub(full.len() * usize::from(PADDING + 1) + 1)?;
    if total(&full) <= room {
        return Some(full);
    }
    let longest_word = |column| {
        let cells = table.column_cells_with_header_iter(column).flatten();
        let longest = cells.map(|cell| width_of(&cell.content().replace(' ', "\n"))).max();
        longest.unwrap_or(1).min(MAX_WORD_WIDTH)
    };
    let mut widths: Vec<u16> = (0..full.len()).map(longest_word).collect();
    for _ in 0..room.checked_sub(total(&widths))? {
        let wrapped = widths.iter_mut().zip(&full).filter(|(width, full)| **width < **full);
        *wrapped.map(|(width, _)| width).min()? += 1;
    }
    Some(widths)
}

fn write_records(out: &mut impl Write, table: &Table, width: u16) -> std::io::Result<()> {
    let contents = |row: &comfy_table::Row| row.cell_iter().map(Cell::content).collect::<Vec<_>>();
    let names = table.header().map(contents).unwrap_or_default();
    let name_width = width_of(&names.join("\n")).min(width / 2);
    let widths = [name_width, PADDING, width.saturating_sub(name_width + PADDING)];
    for (at, row) in table.row_iter().enumerate() {
        writeln!(out, "{:─<1$}", format!("─ row {} ", at + 1), usize::from(width))?;
        let values = contents(row);
        let fields = names.iter().zip(&values).map(|(name, value)| [name.as_str(), "", value.as_str()]);
        writeln!(out, "{}", columns(fields, widths))?;
    }
    Ok(())
}

fn cell(form: &Edn) -> String {
    match &form.node {
        Node::Str(text) => one_line(text),
        Node::Nil => String::new(),
        _ => one_line(&form.to_string()),
    }
}

/// Escapes `text` before it is measured, including the characters that would break the alignment.
pub fn one_line(text: &str) -> String {
    escaped(&text.replace('\n', r"\n").replace('\r', r"\r").replace('\t', r"\t")).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(width: Option<u16>) -> String {
        let (mut table, mut out) = (Table::new(), Vec::new());
        table.set_header(["?e", "?title", "?year"]).add_row(["13194139534335", "Tide Tables 潮汐", "2001"]);
        write_fitted(&mut out, &mut table, width).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(cell(&Edn::string("\x1b[31mred\r\n\t")), r"\u001b[31mred\r\n\t");
    }

    #[test]
    fn a_table_is_wrapped_between_words_or_printed_as_records() {
        assert_eq!(printed(Some(45)), printed(None));
        assert!(printed(Some(35)).contains("│ 13194139534335 ┆ Tide   ┆ 2001  │\n"));
        let records =
            "─ row 1 ────────────────\n?e      13194139534335\n?title  Tide Tables 潮汐\n?year   2001\n";
        assert_eq!(printed(Some(24)), records);
    }

    #[test]
    fn no_line_exceeds_the_terminal() {
        for width in 10..50 {
            assert!(width_of(&printed(Some(width))) <= width, "{}", printed(Some(width)));
        }
    }
}
