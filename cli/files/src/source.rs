//! Reads a file as records: detects its format, finds each record, and parses it on demand.
//!
//! A record is a table row, a JSON object or an EDN map. It keeps its position in the text, so that it can be reported
//! by line and written out unchanged. Every part of the file that has a value is a record, the header, or listed in
//! [`Source::notes`].

mod cells;
mod document;
mod layout;
mod lines;
mod pieces;
mod positions;
mod remainder;
mod table;
mod unsupported;

use std::path::Path;
use std::sync::Arc;

use annals_edn::Error;
use annals_edn::reader::Forms;

use crate::messages::{excerpt, malformed};
use crate::names::is_called;
pub use crate::reading::{Format, Quotes, Reading};
pub use crate::record::{Datum, Record};
use crate::sheet::Sheet;
use crate::spool::{Content, Text};
use crate::text::{Decoded, decode};
use crate::{json, workbook};
use cells::Cell;
use lines::Lines;
use positions::{PositionWriter, Positions};
use table::Table;

/// The records of one file.
pub struct Source {
    /// the format of the records
    pub format: Format,
    /// the encoding's name
    pub encoding: &'static str,
    /// true if the encoding was guessed from the content alone
    pub encoding_guessed: bool,
    text: Text,
    pieces: Positions,
    table: Option<Table>,
    nulls: Vec<String>,
    sheet: Option<Sheet>,
    notes: Vec<String>,
}

impl Source {
    /// Finds the records of a file with that name.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for an unsupported or malformed file, and for one that can be read in two ways.
    pub fn read(name: &Path, bytes: Content, reading: &Reading) -> Result<Source, Error> {
        if let Some(sheet) = workbook::read(&bytes, reading)? {
            check_options(Format::Csv, reading)?;
            return Source::of_sheet(sheet, reading);
        }
        if reading.sheet.is_some() {
            return Err(malformed("the file is not a workbook and has no sheets").hint("omit --sheet"));
        }
        let has_mark = bytes.starts_with("\u{feff}".as_bytes());
        let Decoded { mut text, encoding, guessed } = decode(bytes, reading.encoding.as_deref())?;
        remove_fence(&mut text);
        if reading.format.is_none() && is_markup(&text) {
            return Err(malformed("the file is HTML or XML, which cannot be imported").hint(
                "open it in a spreadsheet application and save it as .xlsx or CSV; --format csv reads it as a table",
            ));
        }
        let format = reading.format.unwrap_or_else(|| format_of(name, &text));
        if reading.format.is_none() && format == Format::Csv {
            unsupported::check(&extension(name), &text)?;
        }
        check_options(format, reading)?;
        let mut notes = Vec::new();
        let (table, pieces) = match format {
            Format::Csv => {
                let lines = Lines { text: &text, rows: None };
                let (table, rows) = Table::find(lines, reading, separator_of(name), has_mark, &mut notes)?;
                (Some(table), rows)
            }
            _ => (None, find_maps(&text, format, reading, &mut notes)?),
        };
        let (nulls, sheet) = (reading.nulls.clone(), None);
        Ok(Source { format, encoding, encoding_guessed: guessed, text, pieces, table, nulls, sheet, notes })
    }

    fn of_sheet(mut sheet: Sheet, reading: &Reading) -> Result<Source, Error> {
        let (text, mut notes) = (std::mem::take(&mut sheet.text), std::mem::take(&mut sheet.notes));
        let reading = Reading { separator: Some(sheet.separator), quotes: None, ..reading.clone() };
        let lines = Lines { text: &text, rows: Some(&sheet.rows) };
        let (table, pieces) = Table::find(lines, &reading, None, false, &mut notes)?;
        Ok(Source {
            format: Format::Csv,
            encoding: "UTF-8",
            encoding_guessed: false,
            text: text.into(),
            pieces,
            table: Some(table),
            nulls: reading.nulls,
            sheet: Some(sheet),
            notes,
        })
    }

    /// Reads the cells of a table's `column` as PostgreSQL arrays. Returns false if there is no such column.
    pub fn read_as_arrays(&mut self, column: &str) -> bool {
        self.table.as_mut().is_some_and(|table| table.read_as_arrays(column))
    }

    /// Removes the formula guard from the cells of a table, even if its column names do not show that Annals wrote it.
    pub fn remove_guards(&mut self) {
        self.table.iter_mut().for_each(Table::remove_guards);
    }

    /// The records with a cell that looks guarded, but is read with its quotation marks.
    pub fn kept_guards(&self) -> impl Iterator<Item = usize> {
        (0..self.len())
            .filter(|at| self.table.as_ref().is_some_and(|table| table.keeps_guard(self.piece(*at))))
    }

    /// True for a table that `annals export` wrote.
    #[must_use]
    pub fn is_export(&self) -> bool {
        self.table.as_ref().is_some_and(Table::is_export)
    }

    /// True for a table that begins as an export does, which settles its separator and its header.
    #[must_use]
    pub fn has_export_layout(&self) -> bool {
        self.table.as_ref().is_some_and(|table| table.has_export_layout)
    }

    /// True if a flag may mean a column of the table by `name`, or a key at any depth of a JSON record.
    #[must_use]
    pub fn has_column(&self, name: &str) -> bool {
        match self.format {
            Format::Csv => self.columns().any(|column| is_called(column, name)),
            Format::Edn => false,
            Format::Json | Format::Ndjson => {
                self.parsed().any(|(_, record)| has_key(&Datum::Record(record), name))
            }
        }
    }

    /// Checks that the file has something to import. A blank file and the export of a database without entities pass.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if no record has a value.
    pub fn check_has_records(&self) -> Result<(), Error> {
        let mut records = self.records();
        // A malformed record counts: it is rejected with its line.
        let has_content = |at: usize| match self.format {
            Format::Edn => Forms::new(self.piece(at)).next().is_some(),
            _ => records.read(at).map_or(true, |record| record.is_some_and(|record| !record.is_empty())),
        };
        let is_empty = self.sheet.is_none() && matches!(self.text.trim(), "" | "[]");
        if is_empty
            || self.table.as_ref().is_some_and(Table::names_attributes)
            || (0..self.len()).any(has_content)
        {
            return Ok(());
        }
        Err(match (self.sheet(), self.header()) {
            (Some((name, [])), _) => malformed(format!("no rows were found in the sheet {name:?}")),
            (Some((name, others)), _) => malformed(format!("no rows were found in the sheet {name:?}"))
                .hint(format!("--sheet selects another one: {others:?}")),
            (None, Some(header)) if !header.is_empty() => {
                malformed(format!("no rows were found below the column names {}", excerpt(header)))
                    .hint("if that line is data, specify the names with --columns NAME,NAME,…")
            }
            (None, _) => malformed("no records with a value were found"),
        })
    }

    /// What was skipped or interpreted while the records were found, as messages for the user.
    #[must_use]
    pub fn notes(&self) -> &[String] {
        &self.notes
    }

    /// True for a workbook with a number that may have lost digits.
    pub(crate) fn has_rounded_numbers(&self) -> bool {
        self.sheet.as_ref().is_some_and(|sheet| sheet.has_rounded_numbers)
    }

    /// The number of record positions, some of which may be empty.
    #[must_use]
    pub fn len(&self) -> usize {
        self.pieces.len()
    }

    /// True if there are no record positions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The text of record `at`, counted from 0.
    #[must_use]
    pub fn piece(&self, at: usize) -> &str {
        &self.text[self.pieces.get(at)]
    }

    /// The line, or the row of a sheet, that record `at` begins in, counted from 1. Reads the text up to there.
    #[must_use]
    pub fn line(&self, at: usize) -> usize {
        let rows = self.sheet.as_ref().map(|sheet| sheet.rows.as_slice());
        Lines { text: &self.text, rows }.at(self.pieces.get(at).start)
    }

    /// The line and the column of byte `offset` of record `at`, counted from 1. Reads the text up to there.
    #[must_use]
    pub fn place(&self, at: usize, offset: usize) -> (usize, usize) {
        let start = self.pieces.get(at).start;
        let before = self.text.get(..start + offset).unwrap_or(&self.text[..start]);
        let line_start = before.rfind(['\n', '\r']).map_or(0, |end| end + 1);
        (Lines { text: &self.text, rows: None }.at(before.len()), 1 + before[line_start..].chars().count())
    }

    /// Whether the text contains `part`.
    #[must_use]
    pub fn holds(&self, part: &str) -> bool {
        self.text.contains(part)
    }

    /// The header that precedes the records of a table and is needed to read them.
    #[must_use]
    pub fn header(&self) -> Option<&str> {
        self.table.as_ref().map(|table| table.header.as_str())
    }

    /// The names of a table's columns.
    pub fn columns(&self) -> impl Iterator<Item = &str> {
        self.table.iter().flat_map(|table| table.names())
    }

    /// The sheet that is read, and the names of the others, if it is a workbook.
    #[must_use]
    pub fn sheet(&self) -> Option<(&str, &[String])> {
        self.sheet.as_ref().map(|sheet| (sheet.name.as_str(), sheet.others.as_slice()))
    }

    /// Whether a cell of its sheet is empty only because its formula was never calculated.
    #[must_use]
    pub fn has_missing_results(&self) -> bool {
        self.sheet.as_ref().is_some_and(|sheet| sheet.has_missing_results)
    }

    /// The separator of a table.
    #[must_use]
    pub fn separator(&self) -> Option<char> {
        self.table.as_ref().map(|table| char::from(table.dialect.separator))
    }

    /// The number of skipped lines above the header of a table.
    #[must_use]
    pub fn above(&self) -> usize {
        self.table.as_ref().map_or(0, |table| table.above)
    }

    /// Reads records, one at a time.
    #[must_use]
    pub fn records(&self) -> Records<'_> {
        self.records_without(|_| false)
    }

    /// The same, without the columns of a table that `is_omitted` selects.
    pub(crate) fn records_without(&self, is_omitted: impl Fn(&str) -> bool) -> Records<'_> {
        let names = self.columns().map(|name| (!is_omitted(name)).then(|| name.into())).collect();
        Records { source: self, names, cells: Vec::new(), keeps_empty_cells: false }
    }

    /// The records that can be parsed, with their indexes. The others are rejected when they are converted.
    pub(crate) fn parsed(&self) -> impl Iterator<Item = (usize, Record)> {
        let mut records = self.records();
        (0..self.len()).filter_map(move |at| Some((at, records.read(at).ok()??)))
    }
}

/// Reads the records of a table or of JSON.
pub struct Records<'a> {
    source: &'a Source,
    /// Its own copies of the column names, whose reference counts no other thread contends for.
    names: Vec<Option<Arc<str>>>,
    cells: Vec<Cell<'a>>,
    keeps_empty_cells: bool,
}

impl Records<'_> {
    /// Reads the empty cells of a table as [`Datum::Null`], instead of omitting them.
    pub fn keep_empty_cells(&mut self) {
        self.keeps_empty_cells = true;
    }

    /// Parses record `at`; `None` if it is empty.
    ///
    /// # Errors
    /// Malformed JSON, or a row with more cells than the table has columns. EDN records are parsed by the EDN reader.
    pub fn read(&mut self, at: usize) -> Result<Option<Record>, Error> {
        let piece = self.source.piece(at);
        match &self.source.table {
            Some(table) => table
                .record(piece, &self.names, &mut self.cells, &self.source.nulls, self.keeps_empty_cells)
                .map(Some),
            None => json::record(piece),
        }
    }
}

fn has_key(datum: &Datum, name: &str) -> bool {
    match datum {
        Datum::Record(record) => {
            record.iter().any(|(key, inner)| is_called(key, name) || has_key(inner, name))
        }
        Datum::Many(items) => items.iter().flatten().any(|item| has_key(item, name)),
        _ => false,
    }
}

/// The position of each record of JSON or EDN.
fn find_maps(
    text: &str,
    format: Format,
    reading: &Reading,
    notes: &mut Vec<String>,
) -> Result<Positions, Error> {
    let is_array = text.trim_start().starts_with('[');
    let is_by_lines = match format {
        Format::Edn => pieces::is_edn_by_lines(text),
        Format::Ndjson => !is_array,
        _ => pieces::is_json_by_lines(text),
    };
    let mut found = PositionWriter::default();
    if is_by_lines {
        pieces::lines(text).for_each(|line| found.push(line));
    } else if !pieces::maps(text, format == Format::Edn, |piece| found.push(piece)) {
        return Err(malformed("the file ends before its closing ']', so it may be truncated")
            .hint("copy it again, or add the ']' to import the records that it has"));
    }
    let found = found.finish()?;
    if let Some(path) = &reading.records {
        return Positions::of(document::select(text, &Vec::from_iter(found.iter()), path, notes)?);
    }
    let filled = found.iter().filter(|piece| !text[piece.clone()].trim().is_empty());
    if let (Format::Json, false, [only]) = (format, is_array, &Vec::from_iter(filled.take(2))[..]) {
        document::check_is_record(text, only.clone())?;
    }
    Ok(found)
}

/// Rejects `--records` for a format that it does not apply to.
fn check_options(format: Format, reading: &Reading) -> Result<(), Error> {
    match (format, &reading.records) {
        (Format::Csv | Format::Edn, Some(_)) => {
            Err(malformed("the file is not JSON").hint("omit --records, or specify --format json"))
        }
        _ => Ok(()),
    }
}

/// Removes the fences of a Markdown code block around the text. Line numbers stay the same.
fn remove_fence(text: &mut Text) {
    const FENCE: &str = "```";
    let end = text.trim_end();
    let is_fenced = end.starts_with(FENCE) && end.ends_with(FENCE);
    if is_fenced && let Some(first) = end.find(['\n', '\r']) {
        text.narrow(first..end.len() - FENCE.len());
    }
}

/// True for HTML, MHTML and XML, which many web sites serve under the name of a workbook.
fn is_markup(text: &str) -> bool {
    let text = text.trim_start();
    (text.starts_with('<') || text.starts_with("MIME-Version:")) && text.contains("</")
}

fn extension(name: &Path) -> String {
    name.extension().map(|extension| extension.to_string_lossy().to_lowercase()).unwrap_or_default()
}

/// The separator that the file name suggests. Files named `.csv` use any.
fn separator_of(name: &Path) -> Option<u8> {
    match extension(name).as_str() {
        "tsv" | "tab" => Some(b'\t'),
        "psv" => Some(b'|'),
        _ => None,
    }
}

/// The format that the file name indicates, or else the beginning of the text.
fn format_of(name: &Path, text: &str) -> Format {
    match extension(name).as_str() {
        "csv" | "tsv" | "tab" | "psv" => Format::Csv,
        "json" | "geojson" => Format::Json,
        "ndjson" | "jsonl" => Format::Ndjson,
        "edn" => Format::Edn,
        _ => format_of_text(text),
    }
}

fn format_of_text(text: &str) -> Format {
    let mut rest = text.trim_start();
    while let Some(comment) = rest.strip_prefix(';') {
        rest = comment.split_once(['\n', '\r']).map_or("", |(_, rest)| rest).trim_start();
    }
    let inner = rest.strip_prefix('[').map_or(rest, str::trim_start);
    match inner.strip_prefix('{').map(str::trim_start) {
        Some(map) if map.starts_with('"') || (map.starts_with('}') && rest.starts_with('{')) => Format::Json,
        Some(_) => Format::Edn,
        None if rest.starts_with("#:") => Format::Edn,
        None => Format::Csv,
    }
}

#[cfg(test)]
mod tests;
