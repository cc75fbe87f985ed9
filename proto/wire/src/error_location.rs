//! The location of an error in a request: the field, and the range within its text.
//!
//! An error stores its location in details such as [`FIELD`]. These are sent as a `SourcePlace` message, separately
//! from the other details.

use std::fmt::Display;

use annals_edn::{Error, Span};

use crate::v1;

/// The name of the detail that holds the invalid field, as in `SourcePlace`.
pub const FIELD: &str = "field";
const BYTES: &str = "bytes";
const LINE: &str = "line";
const COLUMN: &str = "column";

/// Attributes the error to `field`. If the error's span refers to the text of that field, pass it as `text`. An error
/// that already has a field is returned unchanged.
#[must_use]
pub fn in_field(error: Error, field: impl Display, text: Option<&str>) -> Error {
    if error.detail(FIELD).is_some() {
        return error;
    }
    let place = error.span().zip(text);
    let error = error.with(FIELD, field);
    let Some((span, text)) = place else { return error };
    let before = &text[..text.floor_char_boundary(span.start as usize)];
    let line = before.bytes().filter(|&byte| byte == b'\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    error.with(BYTES, format_args!("{}..{}", span.start, span.end)).with(LINE, line).with(COLUMN, column)
}

/// Whether a detail is part of the error location.
pub(crate) fn is_location(name: &str) -> bool {
    matches!(name, FIELD | BYTES | LINE | COLUMN)
}

/// The location of an error, if it has one.
pub(crate) fn of(error: &Error) -> Option<v1::SourcePlace> {
    let number = |name| error.detail(name).and_then(|text| text.parse().ok()).unwrap_or_default();
    let bytes = error.detail(BYTES).and_then(parse_span).unwrap_or(Span::NONE);
    Some(v1::SourcePlace {
        field: error.detail(FIELD)?.to_owned(),
        start_byte: bytes.start,
        end_byte: bytes.end,
        line: number(LINE),
        column: number(COLUMN),
    })
}

/// Adds a received location to an error.
pub(crate) fn with(error: Error, place: &v1::SourcePlace) -> Error {
    let error = error.with(FIELD, &place.field);
    match place.line {
        0 => error,
        _ => error
            .with(BYTES, format_args!("{}..{}", place.start_byte, place.end_byte))
            .with(LINE, place.line)
            .with(COLUMN, place.column),
    }
}

/// `start..end`
pub(crate) fn parse_span(text: &str) -> Option<Span> {
    let (start, end) = text.split_once("..")?;
    Some(Span { start: start.parse().ok()?, end: end.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use annals_edn::Code;

    use super::*;

    #[test]
    fn a_place_is_counted_in_bytes_and_for_people() {
        let error = Error::new(Code::InvalidQuery, "no").at(Span { start: 5, end: 6 });
        let error = in_field(in_field(error, "args[1]", Some("é\n é x")), "query", Some(""));
        let place = of(&error).expect("it has one");
        assert_eq!((place.field.as_str(), place.start_byte, place.end_byte), ("args[1]", 5, 6));
        assert_eq!((place.line, place.column), (2, 2));
        assert_eq!(of(&with(Error::new(Code::InvalidQuery, "no"), &place)), Some(place));
        let whole = in_field(Error::new(Code::InvalidQuery, "no"), "inputs[0]", None);
        assert_eq!(of(&whole), Some(v1::SourcePlace { field: "inputs[0]".into(), ..Default::default() }));
        assert_eq!(of(&Error::new(Code::Internal, "no")), None);
    }
}
