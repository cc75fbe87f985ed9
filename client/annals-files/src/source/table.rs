//! Reads delimited text as a header and rows.
//!
//! One pass assigns every non-empty row to exactly one of three groups: skipped (above the header), the header, or the
//! records. Quoting that is invalid, or that may have joined rows, fails the whole file: after it, no row boundary can
//! be trusted.

use std::ops::Range;
use std::sync::Arc;

use annals_edn::Error;

use super::cells::{BadQuote, Cell, Dialect, MAX_COLUMNS};
use super::layout::{self, Row};
use super::lines::Lines;
use super::{Datum, Quotes, Reading, Record, excerpt, malformed};
use crate::names::Header;
use crate::workbook;

/// The number of skipped lines that are listed individually.
const LISTED: usize = 10;

/// The layout of a table.
pub struct Table {
    /// How its cells are written.
    pub dialect: Dialect,
    /// The header row: as in the file, or made of the names that the user specified.
    pub header: String,
    /// The number of lines above the header.
    pub above: usize,
    /// The column names; empty for an unnamed column.
    names: Vec<Arc<str>>,
    /// It was converted from a sheet, so its cells have types.
    is_sheet: bool,
}

impl Table {
    /// Returns the layout of a table and the position of each non-empty row, and adds what it skips to `notes`.
    /// `expected` is the separator that the file name suggests. `has_mark` is true if a UTF-8 byte order mark
    /// preceded the text.
    ///
    /// # Errors
    /// For an ambiguous layout, a missing header, and invalid or ambiguous quoting.
    pub fn find(
        lines: Lines<'_>,
        reading: &Reading,
        expected: Option<u8>,
        has_mark: bool,
        notes: &mut Vec<String>,
    ) -> Result<(Table, Vec<Range<usize>>), Error> {
        let (text, quotes) = (lines.text, reading.quotes.unwrap_or_default());
        let (top, declared) = layout::declared_separator(text);
        let start =
            reading.header.map_or(Ok(top), |line| lines.start(line).ok_or_else(|| no_header(line)))?;
        let columns = Some(reading.columns.len()).filter(|count| *count > 0);
        let exported = (has_mark && start == 0).then(|| layout::export_separator(text)).flatten();
        let single = || {
            reading
                .header
                .filter(|_| columns.is_none())
                .and_then(|_| layout::single_column(&text[start..], quotes))
        };
        let separator = match reading.separator.or(declared).or(exported).or_else(single) {
            Some(separator) => separator,
            None => layout::separator(&text[start..], quotes, columns, expected)?,
        };
        let dialect = Dialect { separator, quotes };
        let sample = layout::sample(text, start, dialect);
        let header = match exported.filter(|_| columns.is_none()) {
            Some(_) => sample.first(),
            None => header_row(&sample, lines, reading)?,
        };
        let names: Vec<Arc<str>> = match header.filter(|_| columns.is_none()) {
            Some(row) => row.cells.iter().map(|cell| Arc::from(&*cell.text)).collect(),
            None => reading.columns.iter().map(|name| Arc::from(name.trim())).collect(),
        };
        if names.len() > MAX_COLUMNS {
            let message = format!("the table has more than {MAX_COLUMNS} columns");
            return Err(malformed(message).hint("specify the character between the cells with --separator"));
        }
        let first = header.map_or(start, |row| row.range.start);
        list_skipped(lines, top.min(first)..first, separator, notes);
        let table = Table {
            dialect,
            header: match header.filter(|_| columns.is_none()) {
                Some(row) => text[row.range.clone()].to_owned(),
                None => dialect.join(names.iter().map(|name| name.to_string())),
            },
            above: lines.at(first).saturating_sub(1),
            names,
            is_sheet: lines.rows.is_some(),
        };
        let mut rows = table.rows(lines, first)?;
        if reading.quotes.is_none() && !table.is_sheet && exported.is_none() {
            table.check_joined_rows(lines, &rows, usual_width(&sample, first), notes)?;
        }
        rows.drain(..rows.len().min(usize::from(header.is_some())));
        Ok((table, rows))
    }

    /// The column names.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(|name| &**name)
    }

    /// True if every column is named after an attribute, as `annals export` names them.
    pub fn names_attributes(&self) -> bool {
        !self.names.is_empty() && self.names().all(|name| Header::read(name).is_attribute())
    }

    /// Rewrites a row, replacing each cell by `change(column name, cell)`.
    pub fn rewrite(&self, row: &str, change: impl Fn(&str, &str) -> String) -> String {
        let mut cells = Vec::new();
        if self.dialect.split(row, 0, &mut cells).is_err() {
            return row.to_owned();
        }
        let name = |column: usize| self.names.get(column).map_or("", |name| &**name);
        self.dialect.join(cells.iter().enumerate().map(|(column, cell)| change(name(column), &cell.text)))
    }

    /// The values of a row by column name. `cells` is a reusable buffer.
    ///
    /// # Errors
    /// For a value beyond the last column.
    pub fn record<'a>(
        &self,
        row: &'a str,
        cells: &mut Vec<Cell<'a>>,
        nulls: &[String],
    ) -> Result<Record, Error> {
        self.dialect.split(row, 0, cells).map_err(|bad| bad_quote(Lines { text: row, rows: None }, bad))?;
        let mut record = Vec::with_capacity(self.names.len());
        for (column, cell) in cells.iter().enumerate() {
            if cell.text.is_empty() || nulls.iter().any(|null| *null == cell.text) {
                continue;
            }
            let Some(name) = self.names.get(column) else {
                let message = format!("the row has a value outside the table's {} columns", self.names.len());
                return Err(malformed(message).hint(match self.is_sheet {
                    true => "name the column, or remove the value",
                    false => "put quotes around a value that contains the separator",
                }));
            };
            let datum = match self.is_sheet {
                true => workbook::datum(&cell.text, cell.is_quoted),
                false => Datum::Cell(cell.text.to_string()),
            };
            record.push((Arc::clone(name), datum));
        }
        Ok(record)
    }

    /// The position of each non-empty row from `start` on.
    fn rows(&self, lines: Lines<'_>, mut start: usize) -> Result<Vec<Range<usize>>, Error> {
        let (mut rows, mut cells) = (Vec::new(), Vec::new());
        let failed = |bad| bad_quote(lines, bad);
        while let Some(row) = self.dialect.next_row(lines.text, start, &mut cells).map_err(failed)? {
            start = row.end;
            rows.push(row);
        }
        Ok(rows)
    }

    /// Two stray quotes can form a valid cell that contains all rows between them. Fails if any row looks like that.
    /// `width` is the usual number of cells in a row.
    fn check_joined_rows(
        &self,
        lines: Lines<'_>,
        rows: &[Range<usize>],
        width: usize,
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        let spanning: Vec<_> =
            rows.iter().filter(|row| lines.text[(*row).clone()].contains(['\r', '\n'])).collect();
        let span = |row: &Range<usize>| format!("lines {} to {}", lines.at(row.start), lines.at(row.end));
        if let Some(row) = spanning.iter().find(|row| self.looks_joined(lines.text, row, width)) {
            let message = format!("quotes join {} into one row, but they look like separate rows", span(row));
            return Err(malformed(message)
                .hint("--quotes none reads them as separate rows, --quotes double as one row"));
        }
        if let Some(row) = spanning.first() {
            let count = spanning.len();
            notes
                .push(format!("{count} rows have a quoted cell with line breaks, for example {}", span(row)));
        }
        Ok(())
    }

    /// True if most lines of a row are as wide as the header, the usual row or the row itself, and if they are
    /// separated and end as the rows of the table do.
    fn looks_joined(&self, text: &str, row: &Range<usize>, usual: usize) -> bool {
        let (before, after) = (&text[..row.start], &text[row.end..]);
        let is_crlf = after.starts_with("\r\n") || (after.is_empty() && before.ends_with("\r\n"));
        let (row, separator, mut cells) =
            (&text[row.clone()], char::from(self.dialect.separator), Vec::new());
        if self.dialect.split(row, 0, &mut cells).is_err() || (is_crlf && !row.contains("\r\n")) {
            return false;
        }
        // In an address or a sentence a space follows each comma, unlike the commas between the cells.
        let unspaced =
            |text: &str| text.split(separator).skip(1).filter(|rest| !rest.starts_with(' ')).count();
        let is_prose = unspaced(row) + 1 == cells.len() && cells.iter().all(|cell| unspaced(&cell.text) == 0);
        let lines = || row.split(['\r', '\n']).filter(|line| !line.trim().is_empty());
        let widths = lines().map(|line| line.split(separator).count());
        let fitting =
            widths.filter(|width| *width > 1 && [self.names.len(), usual, cells.len()].contains(width));
        !is_prose && fitting.count() * 2 > lines().count()
    }
}

/// The most frequent number of cells in the rows that begin after `first`.
fn usual_width(sample: &[Row<'_>], first: usize) -> usize {
    let widths = || sample.iter().filter(|row| row.range.start > first).map(|row| row.cells.len());
    widths().max_by_key(|width| widths().filter(|other| other == width).count()).unwrap_or_default()
}

/// The row that holds the column names, if there is one.
fn header_row<'r, 'a>(
    sample: &'r [Row<'a>],
    lines: Lines<'_>,
    reading: &Reading,
) -> Result<Option<&'r Row<'a>>, Error> {
    match (reading.header, sample.first()) {
        (Some(line), Some(row)) if lines.at(row.range.start) == line => Ok(Some(row)),
        (Some(line), _) => Err(no_header(line)),
        (None, None) => Ok(None),
        (None, Some(_)) if reading.columns.is_empty() => {
            layout::header(sample, lines).map(|at| sample.get(at))
        }
        // A file of rejected rows has the specified names as its header, and is imported by the same command.
        (None, Some(row)) => {
            let names = reading.columns.iter().map(|name| name.trim());
            Ok(row.cells.iter().map(|cell| &*cell.text).eq(names).then_some(row))
        }
    }
}

/// Lists the non-empty lines of `range`, which precedes the header.
fn list_skipped(lines: Lines<'_>, range: Range<usize>, separator: u8, notes: &mut Vec<String>) {
    let (text, mut cells) = (&lines.text[..range.end], Vec::new());
    let dialect =
        Dialect { separator, quotes: if lines.rows.is_some() { Quotes::Double } else { Quotes::None } };
    let (mut start, mut count) = (range.start, 0);
    while let Ok(Some(row)) = dialect.next_row(text, start, &mut cells) {
        if count < LISTED {
            let values: Vec<&str> =
                cells.iter().map(|cell| &*cell.text).filter(|text| !text.is_empty()).collect();
            let (line, values) = (lines.at(row.start), excerpt(&values.join(", ")));
            notes.push(format!("skipped line {line}, which is above the column names: {values}"));
        }
        (start, count) = (row.end, count + 1);
    }
    if count > LISTED {
        notes.push(format!("skipped {} more lines above the column names", count - LISTED));
    }
}

fn no_header(line: usize) -> Error {
    malformed(format!("line {line} has no column names"))
        .hint("--header counts lines from 1, including empty ones")
}

fn bad_quote(lines: Lines<'_>, bad: BadQuote) -> Error {
    let open = lines.at(bad.open);
    let message = match bad.close.map(|close| lines.at(close)) {
        None => format!("a quote in line {open} is never closed"),
        Some(close) if close == open => {
            format!("a quoted cell in line {open} has text after its closing quote")
        }
        Some(close) => {
            format!("a quote in line {open} is not closed until the middle of a cell in line {close}")
        }
    };
    malformed(message).hint(
        "--quotes none reads quotes as ordinary characters; otherwise put the whole cell in quotes and double \
         each quote inside it",
    )
}
