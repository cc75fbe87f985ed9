//! Reads EDN within the limits of the other formats. Writes cells as EDN, exactly as `annals_edn` prints the
//! corresponding forms.

use std::fmt::Write;

use annals_edn::{Edn, Error, Node, instant, read_one, writer};
use annals_wire::Cell;

use crate::syntax::{Limits, VALUES_LIMIT};
use crate::text::{self, Utf8, has_byte, in_memory, write_quoted};
use crate::view::{self, Collection, Scalar, Source, TextKind, View};

/// Reads the only form of `text`, like [`read_one`], but accepts at most [`VALUES_LIMIT`] values.
///
/// # Errors
/// `MESSAGE_TOO_LARGE`, or a syntax error.
pub fn read(text: &str) -> Result<Edn, Error> {
    if text.len() > VALUES_LIMIT {
        count_values(text.as_bytes())?;
    }
    read_one(text)
}

/// Counts where values begin, without building them. A tag and a discarded form count too.
fn count_values(bytes: &[u8]) -> Result<(), Error> {
    let mut limits = Limits::new(bytes)?;
    let (mut at, mut in_token) = (0, false);
    while let Some(&byte) = bytes.get(at) {
        let (begins_value, is_token) = match byte {
            b' ' | b'\t'..=b'\r' | b',' | b';' | b')' | b']' | b'}' => (false, false),
            b'(' | b'[' | b'{' | b'"' => (true, false),
            b'\\' => (true, true),
            _ => (!in_token, true),
        };
        if begins_value {
            limits.count(at)?;
        }
        in_token = is_token;
        at = match byte {
            b'"' => after_string(bytes, at + 1),
            b';' => at + bytes[at..].iter().take_while(|byte| **byte != b'\n').count(),
            b'\\' => at + 2,
            _ => at + 1,
        };
    }
    Ok(())
}

/// The offset after the string whose contents begin at `at`.
fn after_string(bytes: &[u8], mut at: usize) -> usize {
    loop {
        match bytes.get(at) {
            Some(b'\\') => at += 2,
            Some(b'"') | None => return at + 1,
            Some(_) => at += 1,
        }
    }
}

/// Appends a cell. Among scalars, only a string that may need escapes allocates.
///
/// # Errors
/// If the cell is a malformed protobuf value. `out` may then end with a part of it.
pub fn write_cell(out: &mut Vec<u8>, cell: Cell<'_>) -> Result<(), Error> {
    write_view(out, view::of_cell(cell)?)
}

/// Appends a form.
pub fn write(out: &mut Vec<u8>, form: &Edn) {
    in_memory(write!(Utf8(out), "{form}"));
}

pub(crate) fn write_view<T: Source>(out: &mut Vec<u8>, view: View<'_, T>) -> Result<(), Error> {
    match view {
        View::Scalar(scalar) => write_scalar(out, scalar),
        View::Items(Collection::Vector, items) => write_items(out, "[", items.iter(), b']')?,
        View::Items(Collection::List, items) => write_items(out, "(", items.iter(), b')')?,
        View::Items(Collection::Set, items) => write_items(out, "#{", items.iter(), b'}')?,
        View::Map(entries) => {
            write_items(out, "{", entries.iter().flat_map(|(key, value)| [key, value]), b'}')?
        }
        View::Tagged(tag, inner) => {
            write_parts(out, ["#", tag, " "]);
            write_view(out, inner.view()?)?;
        }
        View::Form(form) => write(out, &form),
    }
    Ok(())
}

fn write_items<'a, T: Source + 'a>(
    out: &mut Vec<u8>,
    open: &str,
    items: impl Iterator<Item = &'a T>,
    close: u8,
) -> Result<(), Error> {
    out.extend_from_slice(open.as_bytes());
    for (at, item) in items.enumerate() {
        if at > 0 {
            out.push(b' ');
        }
        write_view(out, item.view()?)?;
    }
    out.push(close);
    Ok(())
}

fn write_scalar(out: &mut Vec<u8>, scalar: Scalar<'_>) {
    match scalar {
        Scalar::Nil => out.extend_from_slice(b"nil"),
        Scalar::Bool(value) => text::write_bool(out, value),
        Scalar::Char(value) => write(out, &Node::Char(value).into()),
        Scalar::Long(value) => text::write_long(out, value),
        Scalar::Double(value) => in_memory(writer::write_double(&mut Utf8(out), value)),
        Scalar::Float(value) => write_scalar(after(out, "#float "), Scalar::Double(value)),
        Scalar::Instant(millis) => {
            write_quoted(after(out, "#inst "), |out| in_memory(instant::write(&mut Utf8(out), millis)));
        }
        Scalar::Uuid(bits) => write_quoted(after(out, "#uuid "), |out| text::write_uuid(out, bits)),
        Scalar::Bytes(bytes) => write_quoted(after(out, "#bytes "), |out| text::write_base64(out, bytes)),
        Scalar::Text(kind, text) => write_text(out, kind, &text),
    }
}

fn write_text(out: &mut Vec<u8>, kind: TextKind, text: &str) {
    match kind {
        TextKind::String => write_string(out, text),
        TextKind::Keyword => write_parts(out, [":", text]),
        TextKind::Symbol => write_parts(out, [text]),
        TextKind::BigInt => write_parts(out, [text, "N"]),
        TextKind::BigDec => write_parts(out, [text, "M"]),
        TextKind::Uri => write_string(after(out, "#uri "), text),
        TextKind::Base64 => write_string(after(out, "#bytes "), text),
    }
}

fn write_string(out: &mut Vec<u8>, text: &str) {
    // The last four bytes begin the UTF-8 encodings of the invisible characters that the EDN writer escapes.
    match has_byte(text.as_bytes(), |byte| {
        matches!(byte, 0..0x20 | b'"' | b'\\' | 0x7f | 0xc2 | 0xd8 | 0xe2 | 0xef)
    }) {
        true => write(out, &Edn::string(text)),
        false => write_parts(out, ["\"", text, "\""]),
    }
}

fn write_parts<const N: usize>(out: &mut Vec<u8>, parts: [&str; N]) {
    for part in parts {
        out.extend_from_slice(part.as_bytes());
    }
}

/// Appends `prefix` and returns the buffer.
fn after<'a>(out: &'a mut Vec<u8>, prefix: &str) -> &'a mut Vec<u8> {
    out.extend_from_slice(prefix.as_bytes());
    out
}
