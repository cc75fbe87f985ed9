//! Translates the location of an error from a `v1` request to the parameters that the client sent.
//!
//! A position counts within the value of its field if that is a string or in the URL, and otherwise within the body.

use annals_edn::{Code, Edn, Error, Span};
use annals_wire::error_location::{FIELD, in_field};
use bytes::Bytes;

use super::parameters::Parameters;

/// The details of an error that hold its position.
pub const POSITION: [&str; 3] = ["bytes", "line", "column"];

/// Parts of `v1` fields, and the parameters that they come from, in the order of replacement.
const NAMES: [(&str, &str); 10] = [
    ("database.transaction.", ""),
    ("data.transaction.", ""),
    ("database.", ""),
    ("speculated", "with"),
    ("data.forms.values", "data"),
    ("tx_data", "data"),
    ("entity_refs", "entities"),
    ("component_values", "components"),
    ("start_values", "start"),
    ("selector", "pattern"),
];

/// Where the parameters of a request are.
pub struct Places {
    body: Bytes,
    parameters: Vec<Origin>,
}

/// Where one parameter is. A value that is a string or in the URL has no span.
struct Origin {
    name: &'static str,
    is_edn: bool,
    span: Span,
    items: Vec<Span>,
}

impl Places {
    pub fn new(parameters: &Parameters<'_>, body: &Bytes) -> Places {
        let origins = parameters.given().iter().filter(|given| !given.form.is_nil()).map(|given| {
            let is_in_body = std::ptr::eq(given.source.text.as_bytes(), &body[..]);
            let span =
                |form: &Edn| if is_in_body && form.as_str().is_none() { form.span } else { Span::NONE };
            let items = given.form.as_seq().unwrap_or_default().iter().map(span).collect();
            Origin { name: given.name, is_edn: given.source.is_edn, span: span(&given.form), items }
        });
        Places { body: body.clone(), parameters: origins.collect() }
    }

    /// Rewrites the location of an error of the `api` layer.
    pub fn locate(&self, error: Error) -> Error {
        let field = self.field(&error);
        // An input that fails while the query runs has no field.
        let hint = self.json_hint(field.as_deref().unwrap_or("inputs"), &error);
        let error = hint.into_iter().fold(error, Error::hint);
        let Some(field) = field else { return error };
        let Some(span) = self.in_body(&field, position(&error)) else {
            return without(&error, &[]).with(FIELD, field);
        };
        in_field(without(&error, &POSITION).at(span), field, std::str::from_utf8(&self.body).ok())
    }

    /// The hint for a value in JSON, in place of one that describes EDN.
    fn json_hint(&self, field: &str, error: &Error) -> Option<&'static str> {
        let origin = self.origin(field.split('[').next()?).filter(|origin| !origin.is_edn)?;
        let is_bytes = error.detail("expected") == Some("bytes");
        match (origin.name, error.code()) {
            ("data", Code::WrongTypeForAttribute) if !origin.span.is_none() && is_bytes => {
                Some("send bytes as a string in base64, or a vector as a list of numbers")
            }
            ("data", Code::WrongTypeForAttribute) if !origin.span.is_none() => Some(
                "send a value of the attribute's type; an instant is a string such as \"2026-01-31T12:00:00Z\"",
            ),
            ("inputs", Code::NotAKeyword) => Some(
                "in inputs, write an ident as {\"#keyword\":\"a/b\"} and a lookup ref as {\"#lookup\":[\"a/b\",1]}",
            ),
            _ => None,
        }
    }

    /// Some errors give the number of their component or form only as a detail.
    fn field(&self, error: &Error) -> Option<String> {
        let Some(field) = detail(error, FIELD).map(|field| self.renamed(field)) else {
            let at = detail(error, "component")?.parse::<usize>().ok()?.checked_sub(1)?;
            return Some(format!("{}[{at}]", self.origin("components").or(self.origin("start"))?.name));
        };
        let form = detail(error, "form").filter(|_| field == "data" && position(error).is_none());
        Some(form.map_or(field, |form| format!("data[{form}]")))
    }

    fn renamed(&self, field: &str) -> String {
        let field = NAMES.iter().fold(field.to_owned(), |field, (from, to)| field.replace(from, to));
        // The data is the last of the speculative transactions, or of the writes.
        let list = if self.origin("transaction").is_some() { "writes" } else { "with" };
        let data = format!("{list}[{}]", self.origin(list).map_or(0, |origin| origin.items.len()));
        match field {
            _ if field == data && self.origin("data").is_some() => "data".to_owned(),
            _ if field == "entities[0]" && self.origin("entity").is_some() => "entity".to_owned(),
            _ => field,
        }
    }

    /// The span in the body of an error at `within` in `field`, or `None` if it should keep its position.
    fn in_body(&self, field: &str, within: Option<Span>) -> Option<Span> {
        let (name, index, rest) = match field.split_once('[') {
            Some((name, rest)) => rest.split_once(']').map(|(index, rest)| (name, Some(index), rest))?,
            None => (field, None, ""),
        };
        let origin = self.origin(name)?;
        let span = match index {
            Some(index) => *origin.items.get(index.parse::<usize>().ok()?)?,
            None => origin.span,
        };
        let shifted = |offset: u32| span.start.saturating_add(offset).min(span.end);
        match within {
            _ if span.is_none() => None,
            Some(_) if !origin.is_edn => None,
            Some(within) if rest.is_empty() => {
                Some(Span { start: shifted(within.start), end: shifted(within.end) })
            }
            _ => Some(span),
        }
    }

    fn origin(&self, name: &str) -> Option<&Origin> {
        self.parameters.iter().find(|origin| origin.name == name)
    }
}

/// The last detail of an error with this name.
pub fn detail<'a>(error: &'a Error, name: &str) -> Option<&'a str> {
    error.details().iter().rfind(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

/// The byte range of an error in its field.
pub fn position(error: &Error) -> Option<Span> {
    let (start, end) = detail(error, "bytes")?.split_once("..")?;
    Some(Span { start: start.parse().ok()?, end: end.parse().ok()? })
}

/// A copy of an error without its field, its span and the details `names`.
fn without(error: &Error, names: &[&str]) -> Error {
    let copy = error.hint_text().into_iter().fold(Error::new(error.code(), error.message()), Error::hint);
    let kept = error.details().iter().filter(|(name, _)| name != FIELD && !names.contains(&&**name));
    kept.fold(copy, |copy, (name, value)| copy.with(name.clone(), value))
}
