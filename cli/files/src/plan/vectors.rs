//! Reads lists of numbers as the vectors of a bytes attribute.

use std::borrow::Cow;

use annals_edn::{Edn, Error, Keyword};
use annals_wire::vector;

use crate::json;
use crate::record::Datum;

/// Converts a value of the bytes attribute `ident`; `None` unless it is a list with elements, or the text of one.
///
/// # Errors
/// An element is not a number, or is not finite as a 32-bit float.
pub fn read(ident: &Keyword, datum: &Datum) -> Result<Option<Edn>, Error> {
    let items = match datum {
        Datum::Many(items) => Cow::Borrowed(items.as_slice()),
        Datum::Cell(text) | Datum::Text(text) => Cow::Owned(listed(text).unwrap_or_default()),
        _ => return Ok(None),
    };
    if items.is_empty() {
        return Ok(None);
    }
    let elements: Vec<Edn> = items.iter().map(|item| item.as_ref().map_or_else(Edn::nil, element)).collect();
    vector(ident, &elements).map(Some)
}

/// True for an empty list or its text, which stands for no vector.
pub fn is_empty(datum: &Datum) -> bool {
    match datum {
        Datum::Many(items) => items.is_empty(),
        Datum::Cell(text) | Datum::Text(text) => text.trim() == "[]",
        _ => false,
    }
}

/// True if `items` are the elements of one vector, and not several values. Digits alone in a cell may be base64.
pub fn is_vector(items: &[Option<Datum>]) -> bool {
    items.iter().flatten().any(|item| match item {
        Datum::Cell(text) => text.contains('.'),
        other => matches!(other, Datum::Long(_) | Datum::Double(..)),
    })
}

/// Parses a list in brackets, which cannot be base64. Invalid JSON is split at commas, so that an error can name an
/// element such as `NaN`.
fn listed(text: &str) -> Option<Vec<Option<Datum>>> {
    let inner = text.trim().strip_prefix('[')?.strip_suffix(']')?;
    Some(match json::value(text) {
        Some(Datum::Many(items)) => items,
        _ => inner.split(',').map(|item| Some(Datum::Cell(item.trim().to_owned()))).collect(),
    })
}

fn element(datum: &Datum) -> Edn {
    match datum {
        Datum::Long(long) => Edn::long(*long),
        Datum::Double(double, _) => Edn::double(*double),
        Datum::Cell(text) => text.parse::<f64>().map_or_else(|_| Edn::string(text.as_str()), Edn::double),
        Datum::Text(text) => Edn::string(text.as_str()),
        Datum::Bool(truth) => Edn::bool(*truth),
        Datum::Null => Edn::nil(),
        // These appear only in an error.
        Datum::Many(_) => Edn::symbol("a list"),
        Datum::Record(_) => Edn::symbol("an object"),
    }
}
