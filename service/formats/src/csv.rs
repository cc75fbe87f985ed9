//! CSV (RFC 4180). A cell is the value in [`json::Style::Untagged`], but a string has no quotes and nil is empty.
//!
//! A cell that a spreadsheet would evaluate is written as a JSON string, with its quotes. Numbers are never guarded in
//! this way, even if JSON writes them as strings.

use std::borrow::Cow;

use annals_edn::{Edn, Error};
use annals_wire::Rows;

use crate::json::{self, Bare, write_string};
use crate::text::{collect, has_byte};
use crate::view::{self, Scalar, Source, View, infallible};

const COMMA: u8 = b',';

/// Appends the line of column names.
pub fn write_header(out: &mut Vec<u8>, names: impl IntoIterator<Item = impl AsRef<str>>) {
    infallible(write_cells(out, COMMA, names, |out, name| {
        let start = out.len();
        out.extend_from_slice(name.as_ref().as_bytes());
        guard(out, start);
        Ok(())
    }));
}

/// Appends one row of a chunk as a line. Panics if there is no such row.
///
/// # Errors
/// If a cell is a malformed protobuf value. `out` may then end with a part of the line.
pub fn write_row(out: &mut Vec<u8>, rows: &Rows<'_>, row: usize) -> Result<(), Error> {
    write_cells(out, COMMA, 0..rows.width(), |out, column| {
        write_guarded(out, view::of_cell(rows.cell(row, column))?)
    })
}

/// Appends a row of forms as a line.
pub fn write_forms(out: &mut Vec<u8>, row: &[Edn]) {
    infallible(write_cells(out, COMMA, row, |out, form| write_guarded(out, form.view()?)));
}

/// Appends a line of cells that are already text, with quotes where needed but without a guard.
pub fn write_line(out: &mut Vec<u8>, separator: u8, cells: impl IntoIterator<Item = impl AsRef<str>>) {
    infallible(write_cells(out, separator, cells, |out, cell| {
        out.extend_from_slice(cell.as_ref().as_bytes());
        Ok(())
    }));
}

/// The text of a cell for [`write_line`]. `guard` replaces the usual guard, and is applied to every string.
#[must_use]
pub fn cell_text(form: &Edn, guard: impl FnOnce(&str) -> String) -> String {
    let mut bare = Bare::Literal;
    let text = collect(|out| bare = infallible(form.view().and_then(|view| write_unguarded(out, view))));
    if bare == Bare::String { guard(&text) } else { text }
}

/// Quotes a cell if it contains a character that ends cells or rows.
#[must_use]
pub fn quoted(cell: &str, separator: char) -> Cow<'_, str> {
    let is_plain = !cell.contains(separator) && !has_byte(cell.as_bytes(), needs_quotes);
    if is_plain { Cow::Borrowed(cell) } else { Cow::Owned(in_quotes(cell)) }
}

/// Quotes a cell, whatever it contains.
#[must_use]
pub fn in_quotes(cell: &str) -> String {
    collect(|out| {
        out.extend_from_slice(cell.as_bytes());
        quote(out, 0);
    })
}

/// Writes a line. `write` appends the text of one cell, which is then quoted in place if necessary.
fn write_cells<T>(
    out: &mut Vec<u8>,
    separator: u8,
    cells: impl IntoIterator<Item = T>,
    write: impl Fn(&mut Vec<u8>, T) -> Result<(), Error>,
) -> Result<(), Error> {
    let (line, mut count) = (out.len(), 0_usize);
    for cell in cells {
        if count > 0 {
            out.push(separator);
        }
        count += 1;
        let start = out.len();
        write(out, cell)?;
        if has_byte(&out[start..], |byte| byte == separator || needs_quotes(byte)) {
            quote(out, start);
        }
    }
    // Readers skip an empty line, so a single empty cell is quoted.
    if count == 1 && out.len() == line {
        quote(out, line);
    }
    out.extend_from_slice(b"\r\n");
    Ok(())
}

fn needs_quotes(byte: u8) -> bool {
    matches!(byte, b'"' | b'\n' | b'\r')
}

/// Quotes the cell that begins at `start`, in place.
fn quote(out: &mut Vec<u8>, start: usize) {
    let end = out.len();
    let quotes = out[start..].iter().filter(|&&byte| byte == b'"').count();
    out.resize(end + quotes + 2, b'"');
    let mut to = out.len() - 1;
    for from in (start..end).rev() {
        let byte = out[from];
        let copies = if byte == b'"' { 2 } else { 1 };
        out[to - copies..to].fill(byte);
        to -= copies;
    }
    out[start] = b'"';
}

fn write_unguarded<T: Source>(out: &mut Vec<u8>, view: View<'_, T>) -> Result<Bare, Error> {
    match view {
        View::Scalar(Scalar::Nil) => Ok(Bare::Literal),
        view => json::write_bare(out, view),
    }
}

fn write_guarded<T: Source>(out: &mut Vec<u8>, view: View<'_, T>) -> Result<(), Error> {
    let start = out.len();
    if write_unguarded(out, view)? == Bare::String {
        guard(out, start);
    }
    Ok(())
}

/// Replaces the cell that begins at `start` with a JSON string if it is a formula.
fn guard(out: &mut Vec<u8>, start: usize) {
    if out.get(start).is_none_or(u8::is_ascii_alphanumeric) {
        return;
    }
    let text = String::from_utf8_lossy(&out[start..]);
    if is_formula(&text) {
        let text = text.into_owned();
        out.truncate(start);
        write_string(out, &text);
    }
}

/// True for a string that a spreadsheet would evaluate. A sign followed by digits alone is only a number.
#[must_use]
pub fn is_formula(text: &str) -> bool {
    let trimmed = text.trim_start();
    let signed = trimmed.strip_prefix(['+', '-']);
    text.starts_with(['\t', '\r'])
        || trimmed.starts_with(['=', '@'])
        || signed.is_some_and(|rest| !rest.bytes().all(|byte| byte.is_ascii_digit()))
}
