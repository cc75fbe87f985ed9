//! Errors as problem details (RFC 9457).

use annals_edn::{Edn, Error};
use annals_formats::json::{self, Style};
use annals_server::front_end::{public_details, status_of};
use annals_transport::RequestId;
use annals_wire::error::REQUEST_ID;
use annals_wire::error_location::FIELD;

use crate::http::native::request::places::{POSITION, detail, position};

/// The media type of an error.
pub const MEDIA_TYPE: &str = "application/problem+json";
/// The detail of a failed write that holds its transaction id.
pub const TX_ID: &str = "tx_id";

/// The maximum length of a message or a detail, which can quote the request.
const TEXT_BYTES_MAX: usize = 2048;

/// Writes an error as one line of JSON.
pub fn write(out: &mut Vec<u8>, error: &Error, request_id: Option<RequestId>) {
    let code = error.code();
    let request_id = request_id.map(|id| id.to_string());
    let members = [
        ("type", Some(Edn::string(format!("urn:annals:error:{}", code.as_str())))),
        ("title", code.meaning().split(". ").next().map(|title| text(title.trim_end_matches('.')))),
        ("status", Some(Edn::long(status_of(error).as_u16().into()))),
        ("code", Some(text(code.as_str()))),
        ("kind", Some(text(error.kind().name()))),
        ("detail", Some(text(error.message()))),
        ("hint", Some(text(error.hint_text().unwrap_or(code.remedy())))),
        ("place", place(error)),
        ("details", Some(details(error))),
        (TX_ID, detail(error, TX_ID).map(text)),
        (REQUEST_ID, request_id.as_deref().or(detail(error, REQUEST_ID)).map(text)),
    ];
    json::write(out, &object(members), Style::Plain);
}

fn place(error: &Error) -> Option<Edn> {
    let number = |name| detail(error, name)?.parse().ok().map(Edn::long);
    let span = position(error);
    let members = [
        ("field", Some(text(detail(error, FIELD)?))),
        ("line", number("line")),
        ("column", number("column")),
        ("start_byte", span.map(|span| Edn::long(span.start.into()))),
        ("end_byte", span.map(|span| Edn::long(span.end.into()))),
    ];
    Some(object(members))
}

/// The details that are not members of the problem.
fn details(error: &Error) -> Edn {
    let mut details: Vec<(&str, Option<Edn>)> = Vec::new();
    for (name, value) in public_details(error) {
        let is_member = [FIELD, TX_ID, REQUEST_ID].contains(&name) || POSITION.contains(&name);
        if !is_member && details.iter().all(|(known, _)| *known != name) {
            details.push((name, Some(text(value))));
        }
    }
    object(details)
}

fn object<'a>(members: impl IntoIterator<Item = (&'a str, Option<Edn>)>) -> Edn {
    Edn::map(members.into_iter().filter_map(|(name, value)| Some((Edn::keyword(name), value?))).collect())
}

fn text(text: &str) -> Edn {
    Edn::string(&text[..text.floor_char_boundary(TEXT_BYTES_MAX)])
}

/// The content type and the body of the response that rejects the current request.
pub fn rejection(error: &Error) -> (&'static str, Vec<u8>) {
    let mut body = Vec::new();
    // An error from a transactor can have the id of that server's request.
    write(&mut body, error, RequestId::current());
    body.push(b'\n');
    (MEDIA_TYPE, body)
}
