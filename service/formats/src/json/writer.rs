//! Writes forms and cells as compact JSON.

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::RangeInclusive;

use annals_edn::{Edn, Error};
use annals_wire::Cell;
use bigdecimal::BigDecimal;

use crate::edn;
use crate::text::{self, collect, has_byte, in_memory, write_quoted};
use crate::view::{self, Collection, Entries, Scalar, Source, TextKind, View, infallible};

/// The integers that JavaScript can parse without rounding.
pub(crate) const SAFE_INTEGERS: RangeInclusive<i64> = 1 - (1 << 53)..=(1 << 53) - 1;

/// How to write the types that JSON does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Sets and lists are arrays, and other types and all keys are strings. Only a long that JavaScript would round has
    /// a tag. With the type of its attribute, a value reads back unchanged.
    Plain,
    /// Every such value has a tag, so it reads back unchanged, even after `JSON.parse` and `JSON.stringify`.
    Typed,
    /// Like `Plain`, but every long is a number, and a bigdec has no exponent. The command line and CSV use this style.
    Untagged,
}

/// What [`write_bare`] wrote.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Bare {
    /// The contents of a string.
    String,
    /// A number of any type, a boolean, null, an array or an object.
    Literal,
}

/// Appends a form.
pub fn write(out: &mut Vec<u8>, form: &Edn, style: Style) {
    infallible(write_value(out, form, style));
}

/// A form as JSON text.
#[must_use]
pub fn to_string(form: &Edn, style: Style) -> String {
    collect(|out| write(out, form, style))
}

/// Appends a cell. A scalar does not allocate.
///
/// # Errors
/// If the cell is a malformed protobuf value. `out` may then end with a part of it.
pub fn write_cell(out: &mut Vec<u8>, cell: Cell<'_>, style: Style) -> Result<(), Error> {
    write_view(out, view::of_cell(cell)?, style)
}

/// Appends a string, with its quotes.
#[inline]
pub fn write_string(out: &mut Vec<u8>, text: &str) {
    match has_byte(text.as_bytes(), |byte| (byte < 0x20) | (byte == b'"') | (byte == b'\\')) {
        true => in_memory(serde_json::to_writer(out, text)),
        false => write_quoted(out, |out| out.extend_from_slice(text.as_bytes())),
    }
}

/// Appends a long or an entity id.
pub fn write_long(out: &mut Vec<u8>, value: i64, style: Style) {
    write_scalar(out, &Scalar::Long(value), style);
}

fn write_value<T: Source>(out: &mut Vec<u8>, value: &T, style: Style) -> Result<(), Error> {
    write_view(out, value.view()?, style)
}

#[inline]
fn write_view<T: Source>(out: &mut Vec<u8>, view: View<'_, T>, style: Style) -> Result<(), Error> {
    match (view, style) {
        (View::Scalar(scalar), _) => write_scalar(out, &scalar, style),
        (View::Items(Collection::Set, items), Style::Typed) => {
            with_tag(out, "set", |out| write_array(out, items, style))?;
        }
        (View::Items(Collection::List, items), Style::Typed) => {
            with_tag(out, "list", |out| write_array(out, items, style))?;
        }
        (View::Items(_, items), _) => write_array(out, items, style)?,
        (View::Map(entries), _) => write_map(out, &entries, style)?,
        (View::Tagged(tag, inner), _) => write_tagged(out, tag, inner, style)?,
        (View::Form(form), _) => write(out, &form, style),
    }
    Ok(())
}

#[inline]
fn write_scalar(out: &mut Vec<u8>, scalar: &Scalar<'_>, style: Style) {
    match tag_of(scalar, style) {
        None => write_untagged(out, scalar, style),
        Some(tag) => with_tag(out, tag, |out| match *scalar {
            // `JSON.stringify` drops the sign of zero.
            Scalar::Float(value) if value != 0.0 || value.is_sign_positive() => {
                write_untagged(out, scalar, style)
            }
            Scalar::Long(_) | Scalar::Double(_) | Scalar::Float(_) => {
                write_quoted(out, |out| write_text(out, scalar));
            }
            _ => write_untagged(out, scalar, style),
        }),
    }
}

#[inline]
fn tag_of(scalar: &Scalar<'_>, style: Style) -> Option<&'static str> {
    Some(match scalar {
        Scalar::Long(value) if !SAFE_INTEGERS.contains(value) && style != Style::Untagged => "long",
        _ if style != Style::Typed => return None,
        Scalar::Double(value) if !value.is_finite() || value.fract() == 0.0 => "double",
        Scalar::Nil | Scalar::Bool(_) | Scalar::Long(_) | Scalar::Double(_) => return None,
        Scalar::Text(TextKind::String, _) => return None,
        Scalar::Char(_) => "char",
        Scalar::Float(_) => "float",
        Scalar::Instant(_) => "inst",
        Scalar::Uuid(_) => "uuid",
        Scalar::Bytes(_) | Scalar::Text(TextKind::Base64, _) => "bytes",
        Scalar::Text(TextKind::Keyword, _) => "keyword",
        Scalar::Text(TextKind::Symbol, _) => "symbol",
        Scalar::Text(TextKind::Uri, _) => "uri",
        Scalar::Text(TextKind::BigInt, _) => "bigint",
        Scalar::Text(TextKind::BigDec, _) => "bigdec",
    })
}

#[inline]
fn write_untagged(out: &mut Vec<u8>, scalar: &Scalar<'_>, style: Style) {
    match scalar {
        Scalar::Long(value) => text::write_long(out, *value),
        Scalar::Double(value) | Scalar::Float(value) if value.is_finite() => text::write_double(out, *value),
        Scalar::Text(TextKind::BigDec, text) if style == Style::Untagged => {
            write_string(out, &without_exponent(text));
        }
        Scalar::Text(_, text) => write_string(out, text),
        Scalar::Char(value) => write_string(out, value.encode_utf8(&mut [0; 4])),
        Scalar::Nil | Scalar::Bool(_) => write_text(out, scalar),
        _ => write_quoted(out, |out| write_text(out, scalar)),
    }
}

/// Appends the text of a scalar in the untagged style, without quotes or escapes.
fn write_text(out: &mut Vec<u8>, scalar: &Scalar<'_>) {
    match scalar {
        Scalar::Nil => out.extend_from_slice(b"null"),
        Scalar::Bool(value) => text::write_bool(out, *value),
        Scalar::Char(value) => out.extend_from_slice(value.encode_utf8(&mut [0; 4]).as_bytes()),
        Scalar::Long(value) => text::write_long(out, *value),
        Scalar::Double(value) | Scalar::Float(value) => text::write_double(out, *value),
        Scalar::Instant(millis) => text::write_instant(out, *millis),
        Scalar::Uuid(bits) => text::write_uuid(out, *bits),
        Scalar::Bytes(bytes) => text::write_base64(out, bytes),
        Scalar::Text(TextKind::BigDec, text) => out.extend_from_slice(without_exponent(text).as_bytes()),
        Scalar::Text(_, text) => out.extend_from_slice(text.as_bytes()),
    }
}

fn without_exponent(bigdec: &str) -> Cow<'_, str> {
    match bigdec.contains('E').then(|| bigdec.parse::<BigDecimal>()) {
        Some(Ok(value)) => Cow::Owned(value.to_plain_string()),
        _ => Cow::Borrowed(bigdec),
    }
}

/// Appends a value in the untagged style, but a string without its quotes and escapes. This is the text of an object
/// key and of a CSV cell.
pub(crate) fn write_bare<T: Source>(out: &mut Vec<u8>, view: View<'_, T>) -> Result<Bare, Error> {
    match view {
        View::Scalar(scalar) => {
            write_text(out, &scalar);
            Ok(match scalar {
                Scalar::Nil | Scalar::Bool(_) | Scalar::Long(_) | Scalar::Double(_) | Scalar::Float(_) => {
                    Bare::Literal
                }
                Scalar::Text(TextKind::BigInt | TextKind::BigDec, _) => Bare::Literal,
                _ => Bare::String,
            })
        }
        View::Tagged("float" | "uri" | "bytes", inner) => write_bare(out, inner.view()?),
        View::Tagged(..) => edn::write_view(out, view).map(|()| Bare::String),
        View::Form(form) => write_bare(out, form.view()?),
        View::Items(..) | View::Map(_) => write_view(out, view, Style::Untagged).map(|()| Bare::Literal),
    }
}

fn bare_text<T: Source>(view: View<'_, T>) -> Result<String, Error> {
    let mut written = Ok(Bare::Literal);
    let text = collect(|out| written = write_bare(out, view));
    written.map(|_| text)
}

fn write_tagged<T: Source>(out: &mut Vec<u8>, tag: &str, inner: &T, style: Style) -> Result<(), Error> {
    match tag {
        _ if style == Style::Typed => with_tag(out, "tagged", |out| {
            out.push(b'[');
            write_string(out, tag);
            out.push(b',');
            write_value(out, inner, style).map(|()| out.push(b']'))
        }),
        "float" | "uri" | "bytes" => write_value(out, inner, style),
        _ => bare_text(View::Tagged(tag, inner)).map(|text| write_string(out, &text)),
    }
}

fn write_array<T: Source>(out: &mut Vec<u8>, items: &[T], style: Style) -> Result<(), Error> {
    write_each(out, *b"[]", items, |out, item| write_value(out, item, style))
}

fn write_map<T: Source>(out: &mut Vec<u8>, entries: &Entries<'_, T>, style: Style) -> Result<(), Error> {
    let is_name = |key: &Scalar<'_>| matches!(key, Scalar::Text(TextKind::Keyword, name) if !name.starts_with(['#', ':']));
    if entries.all_keys(is_name) {
        return write_each(out, *b"{}", entries.iter(), |out, (key, value)| {
            write_value(out, key, Style::Plain)?;
            out.push(b':');
            write_value(out, value, style)
        });
    }
    if style != Style::Typed {
        return write_with_text_keys(out, entries, style);
    }
    with_tag(out, "map", |out| {
        write_each(out, *b"[]", entries.iter(), |out, (key, value)| {
            write_each(out, *b"[]", [key, value], |out, part| write_value(out, part, style))
        })
    })
}

/// Different keys can have the same text, such as `:a` and `"a"`. The last value wins, at the position of the first.
fn write_with_text_keys<T: Source>(
    out: &mut Vec<u8>,
    entries: &Entries<'_, T>,
    style: Style,
) -> Result<(), Error> {
    let keys = entries.iter().map(|(key, _)| bare_text(key.view()?)).collect::<Result<Vec<_>, Error>>()?;
    let mut values: HashMap<&String, &T> = keys.iter().zip(entries.iter().map(|(_, value)| value)).collect();
    let distinct = keys.iter().filter_map(|key| values.remove_entry(key));
    write_each(out, *b"{}", distinct, |out, (key, value)| {
        write_string(out, key);
        out.push(b':');
        write_value(out, value, style)
    })
}

/// Writes items between brackets, separated by commas.
fn write_each<I>(
    out: &mut Vec<u8>,
    [open, close]: [u8; 2],
    items: impl IntoIterator<Item = I>,
    write: impl Fn(&mut Vec<u8>, I) -> Result<(), Error>,
) -> Result<(), Error> {
    out.push(open);
    for (at, item) in items.into_iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        write(out, item)?;
    }
    out.push(close);
    Ok(())
}

/// Writes `{"#tag":content}`.
fn with_tag<R>(out: &mut Vec<u8>, tag: &str, content: impl FnOnce(&mut Vec<u8>) -> R) -> R {
    for part in ["{\"#", tag, "\":"] {
        out.extend_from_slice(part.as_bytes());
    }
    let result = content(out);
    out.push(b'}');
    result
}
