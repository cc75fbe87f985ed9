//! Reads delimited text as a header and rows.
//!
//! One pass assigns every non-empty row to exactly one of three groups: skipped (above the header), the header, or the
//! records. Quoting that is invalid, or that may have joined rows, fails the whole file: after it, no row boundary can
//! be trusted.

use std::ops::Range;
use std::sync::Arc;

use annals_edn::Error;
use annals_edn::counted;

use super::cells::{BadQuote, Cell, Dialect, MAX_COLUMNS};
use super::layout::{self, Row};
use super::lines::Lines;
use super::positions::{PositionWriter, Positions};
use crate::messages::{excerpt, malformed};
use crate::names::{Header, is_called};
use crate::reading::{Quotes, Reading};
use crate::record::{Datum, ID, Record, UNCHANGED};
use crate::spelling::array;
use crate::{cell, sheet};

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
    /// How the cells of each column are encoded.
    encodings: Vec<CellEncoding>,
    /// It was converted from a sheet, so its cells have types.
    is_sheet: bool,
    /// It begins with a byte order mark and a line of attribute names, as an export does.
    pub has_export_layout: bool,
}

/// How the cells of a column encode their values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CellEncoding {
    /// Every character belongs to the value.
    Plain,
    /// Annals wrote them, and protected some strings with quotes: see [`cell`].
    Guarded,
    /// They are PostgreSQL arrays.
    Array,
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
    ) -> Result<(Table, Positions), Error> {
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
            encodings: encodings(&names, exported.is_some()),
            names,
            is_sheet: lines.rows.is_some(),
            has_export_layout: exported.is_some(),
        };
        let mut rows = table.rows(lines, first)?;
        if reading.quotes.is_none() && !table.is_sheet && exported.is_none() {
            table.check_joined_rows(lines, &rows, usual_width(&sample, first), notes)?;
        }
        if header.is_some() {
            rows.remove_first();
        }
        Ok((table, rows))
    }

    /// Reads the cells of `column` as arrays. Returns false if there is no such column.
    pub fn read_as_arrays(&mut self, column: &str) -> bool {
        let exact = self.names().position(|name| name == column);
        let found = exact.or_else(|| self.names().position(|name| is_called(name, column)));
        found.map(|at| self.encodings[at] = CellEncoding::Array).is_some()
    }

    /// Reads all cells but arrays as Annals writes them.
    pub fn remove_guards(&mut self) {
        let plain = self.encodings.iter_mut().filter(|encoding| **encoding == CellEncoding::Plain);
        plain.for_each(|encoding| *encoding = CellEncoding::Guarded);
    }

    /// True if `row` has a cell that looks guarded, but is read with its quotation marks.
    pub fn keeps_guard(&self, row: &str) -> bool {
        let mut cells = Vec::new();
        let is_kept = |(cell, encoding): (&Cell<'_>, &CellEncoding)| {
            *encoding == CellEncoding::Plain && cell::read(&cell.text) != cell.text
        };
        row.contains("\"\"\"")
            && self.dialect.split(row, 0, &mut cells).is_ok()
            && cells.iter().zip(&self.encodings).any(is_kept)
    }

    /// True if its layout and its column names are those of an export.
    pub fn is_export(&self) -> bool {
        self.has_export_layout && self.names().any(|name| is_exported(&Header::read(name)))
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
        self.dialect.join(cells.iter().enumerate().map(|(column, cell)| change(name(column), cell.content())))
    }

    /// The values of a row by the `names` of the wanted columns. `cells` is a reusable buffer.
    ///
    /// # Errors
    /// For a value beyond the last column, and for a malformed array.
    pub fn record<'a>(
        &self,
        row: &'a str,
        names: &[Option<Arc<str>>],
        cells: &mut Vec<Cell<'a>>,
        nulls: &[String],
        keeps_empty: bool,
    ) -> Result<Record, Error> {
        self.dialect.split(row, 0, cells).map_err(|bad| bad_quote(Lines { text: row, rows: None }, bad))?;
        let mut record = Vec::with_capacity(self.names.len());
        let is_empty = |cell: &Cell<'_>| cell.text.is_empty() || nulls.iter().any(|null| *null == cell.text);
        for (column, cell) in cells.iter().enumerate() {
            if is_empty(cell) || (cell.text == UNCHANGED && self.has_entity_id(cells)) {
                continue;
            }
            let Some(name) = names.get(column) else {
                let message = format!(
                    "the row has a value outside the table's {}",
                    counted(self.names.len(), "column")
                );
                return Err(malformed(message).hint(match self.is_sheet {
                    true => "name the column, or remove the value",
                    false => "put quotes around a value that contains the separator",
                }));
            };
            let Some(name) = name else { continue };
            if self.encodings[column] == CellEncoding::Plain && !self.is_sheet {
                record.push((Arc::clone(name), Datum::Cell(cell.content().to_owned())));
            } else if let Some(datum) = self.datum(column, cell)?.or(keeps_empty.then_some(Datum::Null)) {
                record.push((Arc::clone(name), datum));
            }
        }
        if keeps_empty {
            let empty =
                names.iter().enumerate().filter(|(column, _)| cells.get(*column).is_none_or(is_empty));
            record.extend(empty.filter_map(|(_, name)| Some((name.clone()?, Datum::Null))));
        }
        Ok(record)
    }

    fn has_entity_id(&self, cells: &[Cell<'_>]) -> bool {
        let id = self.names().zip(cells).find(|(name, _)| Header::read(name).name == ID);
        id.is_some_and(|(_, cell)| cell.text.parse::<u64>().is_ok())
    }

    /// The value of a cell that is not empty; `None` for an empty array.
    fn datum(&self, column: usize, cell: &Cell<'_>) -> Result<Option<Datum>, Error> {
        let text = &*cell.text;
        match self.encodings[column] {
            CellEncoding::Array => return array_of(&self.names[column], text),
            CellEncoding::Guarded if text.starts_with('"') => return Ok(Some(Datum::Text(cell::read(text)))),
            CellEncoding::Guarded | CellEncoding::Plain => {}
        }
        Ok(Some(match self.is_sheet {
            true => sheet::datum(text, cell.is_quoted),
            false => Datum::Cell(cell.content().to_owned()),
        }))
    }

    /// The position of each non-empty row from `start` on.
    fn rows(&self, lines: Lines<'_>, mut start: usize) -> Result<Positions, Error> {
        let (mut rows, mut cells) = (PositionWriter::default(), Vec::new());
        let failed = |bad| bad_quote(lines, bad);
        loop {
            let row = match self.dialect.plain_row(lines.text, start) {
                None => self.dialect.next_row(lines.text, start, &mut cells).map_err(failed)?,
                plain => plain,
            };
            let Some(row) = row else { return rows.finish() };
            start = row.end;
            rows.push(row);
        }
    }

    /// Two stray quotes can form a valid cell that contains all rows between them. Fails if any row looks like that.
    /// `width` is the usual number of cells in a row.
    fn check_joined_rows(
        &self,
        lines: Lines<'_>,
        rows: &Positions,
        width: usize,
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        let span = |row: &Range<usize>| format!("lines {} to {}", lines.at(row.start), lines.at(row.end));
        let (mut first, mut count) = (None, 0);
        for row in rows.iter().filter(|row| has_line_break(&lines.text[row.clone()])) {
            if self.looks_joined(lines.text, &row, width) {
                let message =
                    format!("quotes join {} into one row, but they look like separate rows", span(&row));
                return Err(malformed(message)
                    .hint("--quotes none reads them as separate rows, --quotes double as one row"));
            }
            (first, count) = (first.or(Some(row)), count + 1);
        }
        if let Some(row) = &first {
            let rows = counted(count, "row");
            notes.push(format!("a quoted cell has line breaks in {rows}, for example {}", span(row)));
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

fn has_line_break(row: &str) -> bool {
    row.as_bytes().contains(&b'\n') || row.as_bytes().contains(&b'\r')
}

/// True for a column name that people do not write by chance, as they may write `In/Out`.
fn is_exported(header: &Header<'_>) -> bool {
    header.value_type.is_some() || header.is_ident || header.name.starts_with("db/")
}

/// Finds the columns that Annals wrote by their names, which survive a spreadsheet: an attribute with its type, the
/// other attributes of such a table, and the variables and aggregates of a query result.
fn encodings(names: &[Arc<str>], has_export_layout: bool) -> Vec<CellEncoding> {
    let headers: Vec<Header<'_>> = names.iter().map(|name| Header::read(name)).collect();
    let is_export = has_export_layout && headers.iter().any(is_exported);
    let has_types = headers.iter().any(|header| header.is_attribute() && header.value_type.is_some());
    let is_result = names.iter().any(|name| name.starts_with('?') || name.contains(" ?"))
        && names.iter().all(|name| name.starts_with(['?', '(']));
    let encoding = |header: &Header<'_>| {
        let is_guarded = is_result || (header.is_attribute() && (is_export || has_types));
        if is_guarded { CellEncoding::Guarded } else { CellEncoding::Plain }
    };
    headers.iter().map(encoding).collect()
}

fn array_of(column: &str, text: &str) -> Result<Option<Datum>, Error> {
    let elements = array::elements(text).ok_or_else(|| {
        malformed(format!("{} in column {column:?} is not a one-dimensional array", excerpt(text)))
            .with("attribute", column)
            .hint("write it as {a,b}, or omit --array to import the column as strings")
    })?;
    let items: Vec<_> = elements.into_iter().map(|element| element.map(Datum::Cell)).collect();
    Ok((!items.is_empty()).then_some(Datum::Many(items)))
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
        notes.push(format!("skipped {} above the column names", counted(count - LISTED, "more line")));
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
