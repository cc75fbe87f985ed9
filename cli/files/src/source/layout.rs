//! Detects the separator and the header row of a table from its first rows.
//!
//! Where two answers are plausible, detection fails with an error that names the flag that decides.

use std::ops::Range;

use annals_edn::Error;

use super::cells::{Cell, Dialect};
use super::lines::Lines;
use crate::messages::malformed;
use crate::names::Header;
use crate::reading::Quotes;
use crate::spelling::{DayOrder, Decimal, instant, number};

/// The separators that are detected.
const SEPARATORS: [u8; 4] = *b",\t;|";
/// The number of rows that detection looks at.
const SAMPLE_ROWS: usize = 200;

/// One of the first rows of a table.
pub struct Row<'a> {
    /// Its position in the text.
    pub range: Range<usize>,
    /// Its cells, including empty ones.
    pub cells: Vec<Cell<'a>>,
    /// Its quoting is invalid, so it was split with quotes as ordinary characters.
    is_malformed: bool,
}

impl Row<'_> {
    /// The number of cells that have a value.
    fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.text.is_empty()).count()
    }

    /// A cell that cannot be a column name: a date, or a number other than a year.
    fn data(&self) -> Option<&str> {
        let is_year = |cell: &str| cell.len() == 4 && (cell.starts_with("19") || cell.starts_with("20"));
        self.cells.iter().map(|cell| &*cell.text).find(|cell| !is_year(cell) && is_data(cell))
    }

    /// The number of cells up to the last one that has a value.
    fn extent(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.text.is_empty()).map_or(0, |last| last + 1)
    }

    /// True if every cell is the name of an attribute.
    fn names_attributes(&self) -> bool {
        self.cells.iter().all(|cell| Header::read(&cell.text).is_attribute())
    }
}

/// True for a number or a date.
fn is_data(cell: &str) -> bool {
    number(cell, Decimal::Point).or_else(|| number(cell, Decimal::Comma)).is_some()
        || instant(cell, DayOrder::DayFirst).is_some()
}

/// The first rows from `start` on. Invalid quoting is reported later, when the whole table is read.
pub fn sample(text: &str, mut start: usize, dialect: Dialect) -> Vec<Row<'_>> {
    let mut rows = Vec::new();
    while rows.len() < SAMPLE_ROWS {
        let mut cells = Vec::new();
        let found = dialect.next_row(text, start, &mut cells);
        let is_malformed = found.is_err();
        let found = found.or_else(|_| dialect.without_quotes().next_row(text, start, &mut cells));
        let Ok(Some(range)) = found else { break };
        start = range.end;
        rows.push(Row { range, cells, is_malformed });
    }
    rows
}

/// Reads the line `sep=;` that some programs write for spreadsheets: where the table begins, and its separator.
pub fn declared_separator(text: &str) -> (usize, Option<u8>) {
    let first = text.split(['\r', '\n']).next().unwrap_or_default();
    match first.trim_matches('"').strip_prefix("sep=").map(str::as_bytes) {
        Some([separator]) => (first.len(), Some(*separator)),
        _ => (0, None),
    }
}

/// The separator of a text that begins as an export does after its byte order mark: with attribute names and CRLF.
pub fn export_separator(text: &str) -> Option<u8> {
    let names = text.split('\n').next()?.strip_suffix('\r')?;
    let separator = if names.contains('\t') { b'\t' } else { b',' };
    let header = sample(names, 0, Dialect { separator, quotes: Quotes::Double }).pop()?;
    header.names_attributes().then(|| match header.cells.len() {
        1 => unused_separator(text, Quotes::Double).unwrap_or(separator),
        _ => separator,
    })
}

/// A separator that splits no row, if `text` begins with a header that no separator splits: the table has one column.
pub fn single_column(text: &str, quotes: Quotes) -> Option<u8> {
    let is_split = |separator| {
        sample(text, 0, Dialect { separator, quotes }).first().is_some_and(|row| row.cells.len() > 1)
    };
    if SEPARATORS.into_iter().any(is_split) { None } else { unused_separator(text, quotes) }
}

/// The first separator that splits no row of the whole text.
fn unused_separator(text: &str, quotes: Quotes) -> Option<u8> {
    SEPARATORS.into_iter().find(|&separator| {
        let (mut start, mut cells) = (0, Vec::new());
        loop {
            match (Dialect { separator, quotes }).next_row(text, start, &mut cells) {
                Ok(Some(row)) if cells.len() == 1 => start = row.end,
                found => return matches!(found, Ok(None)),
            }
        }
    })
}

/// The separator that splits the most rows into the same number of cells: `columns` cells, if that is known. `expected`
/// is the one that the file name suggests, which wins a tie.
///
/// # Errors
/// If two separators fit equally well.
pub fn separator(
    text: &str,
    quotes: Quotes,
    columns: Option<usize>,
    expected: Option<u8>,
) -> Result<u8, Error> {
    let score = |separator: u8| {
        let rows = sample(text, 0, Dialect { separator, quotes });
        let widths: Vec<usize> = rows.iter().map(|row| row.cells.len()).filter(|width| *width > 1).collect();
        let count = |width: usize| widths.iter().filter(|other| **other == width).count();
        let fitting = widths.iter().map(|width| count(*width)).max()?;
        let well_formed = rows.iter().filter(|row| !row.is_malformed).count();
        // A separator that appears neither in the first row nor in most rows is part of the values.
        let is_separator = rows[0].cells.len() > 1 || widths.len() * 2 >= rows.len();
        let per_mille = |count: usize| count * 1000 / rows.len();
        let named = columns.map_or(0, |columns| per_mille(count(columns)));
        let score = (named, per_mille(fitting), per_mille(well_formed), expected == Some(separator));
        is_separator.then_some((score, separator))
    };
    let mut scores: Vec<_> = SEPARATORS.into_iter().filter_map(score).collect();
    scores.sort_unstable();
    match scores.as_slice() {
        [.., (second, one), (best, other)] if second == best => {
            let [one, other] = [*one, *other].map(|separator| match separator {
                b'\t' => "tab".to_owned(),
                separator => format!("'{}'", char::from(separator)),
            });
            Err(malformed(format!("the cells may be separated by {one} or by {other}"))
                .hint(format!("specify --separator {one} or --separator {other}")))
        }
        [.., (_, best)] => Ok(*best),
        [] => Ok(expected.unwrap_or(b',')),
    }
}

/// The index of the header: the first row that is as wide as the table. Narrower rows above it are titles, unless one
/// of them could be the header as well. `rows` is not empty.
///
/// # Errors
/// If two rows could be the header, or if the header holds data.
pub fn header(rows: &[Row<'_>], lines: Lines<'_>) -> Result<usize, Error> {
    let filled: Vec<usize> = rows.iter().map(Row::filled).collect();
    let cells = |width: &usize| (filled.iter().filter(|other| *other == width).sum::<usize>(), *width);
    let width = filled.iter().copied().max_by_key(cells).unwrap_or_default();
    // Rows with one value each may belong to a wider table whose other columns are mostly empty.
    let is_separated = rows.iter().filter(|row| row.cells.len() > 1).count() * 2 > rows.len();
    let is_sparse = width == 1 && (is_separated || lines.rows.is_some());
    let wide = filled.iter().position(|filled| *filled >= width + usize::from(is_sparse)).unwrap_or_default();
    let line = |at: usize| lines.at(rows[at].range.start);
    let follows_gap =
        |at: usize| at > 0 && at < rows.len() && line(at) > lines.at(rows[at - 1].range.end) + 1;
    // Single cells are titles, unless they outnumber the rows of the table or look like them.
    let least = if is_sparse || wide * 2 > rows.len() { 1 } else { 2 };
    let rivals: Vec<usize> =
        (0..wide).filter(|at| filled[*at] >= least && rows[*at].data().is_none()).collect();
    let ambiguous = |first: usize, second: usize| {
        let (first, second) = (line(first), line(second));
        malformed(format!("the column names may be in line {first} or in line {second}"))
            .hint(format!("specify --header {first} or --header {second}; lines above it are skipped"))
    };
    // One column has no name: the row labels of a data frame, or the second half of a merged cell.
    let lacks_one_name =
        |at: usize| at + 1 == wide && filled[at] + 1 == width && rows[at].extent() >= rows[wide].extent();
    let is_evident = heads_data(&rows[wide..]);
    let are_titles = is_evident || rivals.iter().all(|at| filled[*at] == 1);
    let header = match (rows[wide].data(), rivals.as_slice()) {
        (Some(_), [only]) if filled[*only] > 1 => *only,
        (Some(_), _) if wide > 0 && lacks_one_name(wide - 1) => wide - 1,
        (Some(cell), _) => {
            let message =
                format!("line {} should name the columns, but {cell:?} looks like data", line(wide));
            return Err(malformed(message).hint(
                "specify the line of column names with --header LINE, or the names with --columns NAME,NAME,…",
            ));
        }
        (None, []) => wide,
        (None, _) if are_titles && follows_gap(wide) && !follows_gap(wide + 1) => wide,
        (None, [only]) if lacks_one_name(*only) && !is_evident => *only,
        (None, [first, ..]) => return Err(ambiguous(*first, wide)),
    };
    if let Some(names) = rows[..header].iter().position(Row::names_attributes) {
        return Err(ambiguous(names, header));
    }
    // A single cell directly above may name the only column, whose values contain the separator, or one of two columns.
    let may_name = |above: &Row<'_>| {
        let is_one_column = above.cells.len() == 1 && lines.rows.is_none() && !has_escapes(&rows[header..]);
        above.filled() == 1
            && (is_one_column || (width == 2 && (above.cells.len() > 1 || lines.rows.is_some())))
    };
    if header > 0 && !follows_gap(header) && may_name(&rows[header - 1]) && !heads_data(&rows[header..]) {
        return Err(ambiguous((1..header).rfind(|at| follows_gap(*at)).unwrap_or_default(), header));
    }
    Ok(header)
}

/// True if the first row has a word above a column of mostly numbers or dates, which shows that it is a header.
fn heads_data(rows: &[Row<'_>]) -> bool {
    rows[0].cells.iter().enumerate().any(|(column, name)| {
        let values =
            rows[1..].iter().filter_map(|row| row.cells.get(column)).filter(|cell| !cell.text.is_empty());
        let (data, words): (Vec<_>, Vec<_>) = values.partition(|cell| is_data(&cell.text));
        !name.text.is_empty() && !is_data(&name.text) && data.len() > words.len()
    })
}

/// True if one of several cells in a row has a quoted line break or quote, which shows that the separator is real.
fn has_escapes(rows: &[Row<'_>]) -> bool {
    let mut cells = rows.iter().filter(|row| row.cells.len() > 1).flat_map(|row| &row.cells);
    cells.any(|cell| cell.is_quoted && cell.text.contains(['"', '\n']))
}
