//! Reads a request: its operation, its parameters from the URL and the body, and the format that it asks for.
//!
//! `routing` finds the operation, `parameters` checks the names against it, `argument` converts one value, `messages`
//! builds the `v1` requests, and `places` locates their errors in what the client sent.

pub(super) mod argument;
pub(super) mod messages;
pub(super) mod parameters;
pub(super) mod places;
pub(super) mod routing;

use std::borrow::Cow;

use annals_edn::{Code, Error};
use annals_formats::json;
use annals_server::front_end::{Exchange, Head, with_status};
use annals_wire::footprint::Footprint;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{Method, StatusCode};
use percent_encoding::percent_decode_str;

use self::argument::Source;
use self::parameters::Parameters;
use self::places::Places;
use super::operations::{Action, EDN, JSON, Operation};
use super::response::format::Format;
use crate::Result;
use crate::api::read::QUERY_BYTES;
use crate::http::body::parse_body;
use crate::http::media::{content_type, is_type};

/// A request in the terms of the `api` layer.
pub(super) struct Translated<T> {
    pub(super) request: T,
    pub(super) format: Format,
    pub(super) places: Places,
}

/// Reads the parameters of a request, and passes them to `translate`.
pub(super) async fn translated<T: Send + 'static>(
    exchange: &mut Exchange,
    operation: &'static Operation,
    translate: impl FnOnce(&mut Parameters<'_>) -> Result<T> + Send + 'static,
) -> Result<Translated<T>> {
    let head = exchange.head().clone();
    if is_get(&head) {
        check_no_body(&head)?;
        return from_parts(&head, &Bytes::new(), operation, translate);
    }
    // Also without a body: a page of any origin can make a browser send other POSTs with the user's certificate.
    if head.method == Method::POST {
        is_edn(&head)?;
    }
    let is_edn = is_type(&head, EDN);
    let measure = move |body: &Bytes| footprint(operation, is_edn, body);
    parse_body(exchange, measure, move |body| from_parts(&head, &body, operation, translate)).await
}

fn footprint(operation: &Operation, is_edn: bool, body: &[u8]) -> Footprint {
    if check_size(operation, body).is_err() {
        return Footprint::default();
    }
    let mut footprint = if is_edn { Footprint::of_edn(body) } else { json::footprint(body) };
    if is_edn {
        // EDN is forwarded as text.
        footprint.message = body.len();
    }
    if operation.action == Action::Transact { footprint.forwarded() } else { footprint }
}

/// Whether the request is a GET or a HEAD.
pub(super) fn is_get(head: &Head) -> bool {
    head.method == Method::GET || head.method == Method::HEAD
}

/// The decoded names and values in the URL. A name without `=` has the value `true`.
pub(super) fn url_pairs(head: &Head) -> Result<Vec<(Cow<'_, str>, Cow<'_, str>)>> {
    let pairs = head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "true")));
    pairs.map(|(name, value)| Ok((decoded(name)?, decoded(value)?))).collect()
}

/// An `INVALID_ARGUMENT` error.
pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(Code::InvalidArgument, message)
}

/// The start of a string from the client, short enough for a message.
fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(80)]
}

fn from_parts<T>(
    head: &Head,
    body: &Bytes,
    operation: &'static Operation,
    translate: impl FnOnce(&mut Parameters<'_>) -> Result<T>,
) -> Result<Translated<T>> {
    let pairs = url_pairs(head)?;
    let mut parameters = Parameters::new(operation.parameters);
    for (name, value) in &pairs {
        parameters.add_from_url(name, value)?;
    }
    if !body.is_empty() {
        check_size(operation, body)?;
        parameters.add_body(Source { is_edn: is_edn(head)?, text: text_of(body)? })?;
    }
    parameters.check_required()?;
    let places = Places::new(&parameters, body);
    let format = Format::of(head, operation, &mut parameters)?;
    if parameters.has("transaction") && !matches!(format.media_type, JSON | EDN) {
        let error = invalid(format!("{} has no place for the token of a transaction", format.media_type));
        return Err(error.hint("use the format json or edn").with("field", "format"));
    }
    Ok(Translated { request: translate(&mut parameters)?, format, places })
}

fn decoded(text: &str) -> Result<Cow<'_, str>> {
    if !text.contains(['%', '+']) {
        return Ok(Cow::Borrowed(text));
    }
    let bytes = percent_decode_str(&text.replace('+', " ")).collect();
    String::from_utf8(bytes).map(Cow::Owned).map_err(|_| {
        invalid("a parameter in the URL is not valid UTF-8")
            .hint("percent-encode the UTF-8 bytes of each value")
    })
}

/// A cache would not see the body, and ignoring it would drop the caller's parameters.
fn check_no_body(head: &Head) -> Result<()> {
    let has_length = head.headers.get(CONTENT_LENGTH).is_some_and(|length| length != "0");
    if has_length || head.headers.contains_key(TRANSFER_ENCODING) {
        return Err(invalid(format!("a {} request must not have a body", head.method))
            .hint("put the parameters in the URL, or use POST"));
    }
    Ok(())
}

/// Whether the body is EDN and not JSON. Any other type is an error.
fn is_edn(head: &Head) -> Result<bool> {
    let is_edn = is_type(head, EDN);
    if is_edn || is_type(head, JSON) {
        return Ok(is_edn);
    }
    let found = content_type(head).map_or_else(|| "missing".to_owned(), |found| excerpt(found).to_owned());
    let error = invalid(format!("the Content-Type must be {JSON} or {EDN}, but is {found}"))
        .hint("set the Content-Type header; with curl, use `--json` in place of `-d`");
    Err(with_status(error, StatusCode::UNSUPPORTED_MEDIA_TYPE))
}

fn check_size(operation: &Operation, body: &[u8]) -> Result<()> {
    if operation.action == Action::Transact || body.len() <= QUERY_BYTES {
        return Ok(());
    }
    let message = format!("the body of {} bytes exceeds the limit of {QUERY_BYTES} for a read", body.len());
    let error = Error::new(Code::MessageTooLarge, message).hint("split the inputs over several requests");
    Err(with_status(error.with("limit", QUERY_BYTES).with("seen", body.len()), StatusCode::PAYLOAD_TOO_LARGE))
}

fn text_of(body: &[u8]) -> Result<&str> {
    std::str::from_utf8(body).map_err(|error| {
        let is_utf16 = body.starts_with(&[0xff, 0xfe]) || body.starts_with(&[0xfe, 0xff]);
        let message = match is_utf16 {
            true => "the body is encoded as UTF-16".to_owned(),
            false => format!("the body is not valid UTF-8 at byte {}", error.valid_up_to()),
        };
        Error::new(Code::EdnInvalidString, message).hint("encode the body as UTF-8")
    })
}
