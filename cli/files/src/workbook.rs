//! Converts one sheet of an Excel or OpenDocument workbook to a [`Sheet`]. [`read`] is the only entry point, and no other
//! module uses calamine, zip or quick-xml.
//!
//! Formulas are replaced by their stored results. The unpacked size and the size of the text are limited, whatever the
//! file claims.

mod merges;
mod values;

use std::collections::BTreeMap;
use std::io::{Cursor, Read};

use annals_edn::counted;
use annals_edn::{Code, Error};
use calamine::{
    Data, DataRef, Dimensions, Ods, OdsError, Reader, SheetType, SheetVisible, Sheets, Xls, XlsError, Xlsb,
    XlsbError, Xlsx, XlsxError,
};
use zip::ZipArchive;

use crate::reading::Reading;
use crate::sheet::{Sheet, may_be_rounded};
use crate::spelling::Decimal;
use merges::Merges;
use values::{CellFormat, Notation};

/// The maximum size of an unpacked workbook, and of the text of one sheet.
const MAX_BYTES: u64 = 2 << 30;

/// The signature of ZIP archives.
const PACKED: &[u8] = b"PK\x03\x04";
/// The signature of Excel files before 2007, and of password-protected ones.
const COMPOUND: &[u8] = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1";

type Book<'a> = Sheets<Cursor<&'a [u8]>>;

/// Reads the sheet that `reading` names, or else the first visible one; `None` if the bytes are not a workbook.
///
/// # Errors
/// `INVALID_ARGUMENT` for a corrupt or password-protected workbook and for an unknown sheet; `MESSAGE_TOO_LARGE`.
pub fn read(bytes: &[u8], reading: &Reading) -> Result<Option<Sheet>, Error> {
    let Some(mut book) = open(bytes)? else { return Ok(None) };
    let (name, others) = choose(&book, reading.sheet.as_deref())?;
    let (merged, is_1904) = match &mut book {
        Sheets::Xlsx(book) => {
            (book.merge_cells_by_sheet_name(&name).map_err(rejected)?, book.has_1904_epoch())
        }
        Sheets::Xlsb(book) => {
            (book.merge_cells_by_sheet_name(&name).map_err(rejected)?, book.has_1904_epoch())
        }
        Sheets::Xls(book) => {
            (book.merge_cells_by_sheet_name(&name).map_err(rejected)?, book.has_1904_epoch())
        }
        Sheets::Ods(_) => (merges::of_open_document(bytes, &name).map_err(corrupt)?, false),
    };
    let mut table = Table::new(Notation { decimal: reading.decimal.unwrap_or_default(), is_1904 }, &merged);
    match &mut book {
        Sheets::Xlsx(book) => table.fill_from(book, &name)?,
        _ => {
            let range = book.worksheet_range(&name).map_err(rejected)?;
            let (row, column) = range.start().unwrap_or_default();
            for (down, right, cell) in range.used_cells() {
                table.put((row + down as u32, column + right as u32), cell, &CellFormat::default())?;
            }
        }
    }
    table.end_row()?;
    let Table { text, rows, separator, mut notes, merges, has_rounded_numbers, has_missing_results, .. } =
        table;
    if let Some((first, count)) = merges.repeated() {
        let (first, cells) = (reference(first), counted(count, "cell"));
        notes
            .push(format!("copied the values of merged cells into {cells} that they cover (first: {first})"));
    }
    Ok(Some(Sheet { name, others, text, separator, rows, notes, has_rounded_numbers, has_missing_results }))
}

fn open(bytes: &[u8]) -> Result<Option<Book<'_>>, Error> {
    let file = Cursor::new(bytes);
    if bytes.starts_with(COMPOUND) {
        // Password-protected workbooks of all versions use this container.
        if let Err(error @ XlsxError::Password) = Xlsx::new(file.clone()) {
            return Err(rejected(error));
        }
        return Xls::new(file).map(|book| Some(Sheets::Xls(book))).map_err(rejected);
    }
    if !bytes.starts_with(PACKED) {
        return Ok(None);
    }
    let mut archive = ZipArchive::new(file.clone()).map_err(corrupt)?;
    let has = |name: &str| archive.file_names().flatten().any(|part| part.ends_with(name));
    let is_open_document = has("content.xml") && has("mimetype");
    let (is_binary, is_workbook) = (has("workbook.bin"), has("workbook.xml"));
    if !(is_open_document || is_binary || is_workbook) {
        return Ok(None);
    }
    check_size(&mut archive)?;
    let book = match () {
        () if is_open_document => Ods::new(file).map(Sheets::Ods).map_err(calamine::Error::from),
        () if is_binary => Xlsb::new(file).map(Sheets::Xlsb).map_err(calamine::Error::from),
        () => Xlsx::new(file).map(Sheets::Xlsx).map_err(calamine::Error::from),
    };
    book.map(Some).map_err(rejected)
}

/// Unpacks and discards everything once, because the declared sizes may be wrong.
fn check_size(archive: &mut ZipArchive<Cursor<&[u8]>>) -> Result<(), Error> {
    let mut left = MAX_BYTES;
    for at in 0..archive.len() {
        let part = archive.by_index(at).map_err(corrupt)?;
        let taken = std::io::copy(&mut part.take(left + 1), &mut std::io::sink()).map_err(corrupt)?;
        left = left.checked_sub(taken).ok_or_else(too_large)?;
    }
    Ok(())
}

/// The name of the sheet to read, and those of the others.
fn choose(book: &Book<'_>, wanted: Option<&str>) -> Result<(String, Vec<String>), Error> {
    let mut sheets: Vec<_> = book.sheets_metadata().to_vec();
    sheets.retain(|sheet| sheet.typ == SheetType::WorkSheet);
    let alike = |name: &str, wanted: &str| name.trim().to_lowercase() == wanted.trim().to_lowercase();
    let found = match wanted {
        Some(wanted) => sheets
            .iter()
            .position(|sheet| sheet.name == wanted)
            .or_else(|| sheets.iter().position(|sheet| alike(&sheet.name, wanted))),
        None => sheets
            .iter()
            .position(|sheet| sheet.visible == SheetVisible::Visible)
            .or((!sheets.is_empty()).then_some(0)),
    };
    let chosen = found.map(|at| sheets.remove(at).name);
    let others: Vec<String> = sheets.into_iter().map(|sheet| sheet.name).collect();
    chosen.map(|name| (name, others.clone())).ok_or_else(|| match wanted {
        Some(wanted) => Error::new(Code::InvalidArgument, format!("the workbook has no sheet {wanted:?}"))
            .hint(format!("its sheets are {}", others.join(", "))),
        None => Error::new(Code::InvalidArgument, "the workbook has no worksheet"),
    })
}

/// Collects the text of a sheet. Cells must arrive in row order, and in column order within a row.
struct Table {
    text: String,
    rows: Vec<usize>,
    separator: u8,
    /// The row that is being collected, and its cells by column.
    open: (u32, BTreeMap<u32, String>),
    merges: Merges,
    notation: Notation,
    notes: Vec<String>,
    has_rounded_numbers: bool,
    has_missing_results: bool,
    /// The maximum size of `text` in bytes.
    limit: u64,
}

impl Table {
    fn new(notation: Notation, merged: &[Dimensions]) -> Table {
        Table {
            text: String::new(),
            rows: Vec::new(),
            separator: if notation.decimal == Decimal::Comma { b';' } else { b',' },
            open: (0, BTreeMap::new()),
            merges: Merges::new(merged),
            notation,
            notes: Vec::new(),
            has_rounded_numbers: false,
            has_missing_results: false,
            limit: MAX_BYTES,
        }
    }

    /// Streams the cells of a sheet, so that it is not held in memory twice.
    fn fill_from(&mut self, book: &mut Xlsx<Cursor<&[u8]>>, name: &str) -> Result<(), Error> {
        let mut cells = book.worksheet_cells_reader(name).map_err(rejected)?;
        let formats: Vec<CellFormat> = cells.styles().iter().map(CellFormat::of).collect();
        let (general, mut has_empty_cells) = (CellFormat::default(), false);
        while let Some((cell, style)) = cells.next_cell_with_style_id().map_err(rejected)? {
            let value = Data::from(cell.get_value().clone());
            has_empty_cells |= matches!(value, Data::Empty);
            self.put(cell.get_position(), &value, formats.get(style).unwrap_or(&general))?;
        }
        drop(cells);
        if has_empty_cells {
            let note = formulas_without_results(book, name).map_err(rejected)?;
            self.has_missing_results = note.is_some();
            self.notes.extend(note);
        }
        Ok(())
    }

    fn put(&mut self, (row, column): (u32, u32), cell: &Data, format: &CellFormat) -> Result<(), Error> {
        let Some(written) = self.notation.write(cell, format) else { return Ok(()) };
        self.has_rounded_numbers |= matches!(cell, Data::Float(number) if may_be_rounded(*number));
        let last = self.open.1.last_key_value().map(|(column, _)| (self.open.0, *column));
        if last.is_some_and(|last| (row, column) <= last) {
            return Err(corrupt("its cells are not in order"));
        }
        if row != self.open.0 {
            self.end_row()?;
            self.open.0 = row;
        }
        self.open.1.insert(column, written);
        Ok(())
    }

    /// Appends the row that is being collected to the text.
    fn end_row(&mut self) -> Result<(), Error> {
        let (row, mut cells) = (self.open.0, std::mem::take(&mut self.open.1));
        if cells.is_empty() {
            return Ok(());
        }
        self.merges.fill(row, &mut cells);
        while self.rows.len() <= row as usize {
            if !self.rows.is_empty() {
                self.text.push('\n');
            }
            self.rows.push(self.text.len());
        }
        let mut previous = 0;
        for (column, cell) in cells {
            self.text.extend(std::iter::repeat_n(char::from(self.separator), (column - previous) as usize));
            self.text.push_str(&cell);
            previous = column;
            if self.text.len() as u64 > self.limit {
                return Err(too_large());
            }
        }
        Ok(())
    }
}

/// A note about formulas that were never calculated, which is how libraries write them.
fn formulas_without_results(book: &mut Xlsx<Cursor<&[u8]>>, name: &str) -> Result<Option<String>, XlsxError> {
    let mut cells = book.worksheet_cells_reader(name)?;
    let (mut first, mut count) = (None, 0);
    while let Some(cell) = cells.next_cell_with_formula()? {
        if cell.formula.is_some() && matches!(cell.value, DataRef::Empty) {
            first = first.or(Some(cell.pos));
            count += 1;
        }
    }
    Ok(first.map(reference).map(|first| {
        format!(
            "skipped {} without a stored result (first: {first}); \
             save the workbook in a spreadsheet application to calculate formulas",
            counted(count, "formula")
        )
    }))
}

/// The name of a cell, such as `B7`.
fn reference((row, column): (u32, u32)) -> String {
    let digits = std::iter::successors(Some(column), |rest| (rest / 26).checked_sub(1));
    let letters: Vec<char> = digits.map(|rest| char::from(b'A' + (rest % 26) as u8)).collect();
    format!("{}{}", letters.iter().rev().collect::<String>(), u64::from(row) + 1)
}

fn rejected(error: impl Into<calamine::Error>) -> Error {
    use calamine::Error as Any;
    match error.into() {
        Any::Xlsx(XlsxError::Password)
        | Any::Xlsb(XlsbError::Password)
        | Any::Xls(XlsError::Password)
        | Any::Ods(OdsError::Password) => {
            Error::new(Code::InvalidArgument, "the workbook is protected by a password")
                .hint("open it in a spreadsheet application, and save the sheet as CSV or save a copy without a password")
        }
        Any::Xlsx(XlsxError::CellLimitExceeded { .. })
        | Any::Xlsb(XlsbError::CellLimitExceeded { .. })
        | Any::Xls(XlsError::CellLimitExceeded { .. })
        | Any::Ods(OdsError::CellLimitExceeded { .. }) => too_large(),
        error => corrupt(error),
    }
}

fn corrupt(reason: impl std::fmt::Display) -> Error {
    Error::new(Code::InvalidArgument, format!("the workbook is corrupt: {reason}"))
        .hint("copy it again, or open it in a spreadsheet application and save the sheet as CSV")
}

fn too_large() -> Error {
    let message = format!("the workbook is larger than {} GiB when unpacked", MAX_BYTES >> 30);
    Error::new(Code::MessageTooLarge, message)
        .hint("save the sheet as CSV, for which the limit is higher")
        .with("limit", MAX_BYTES)
}

#[cfg(test)]
mod tests;
