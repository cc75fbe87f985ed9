//! The three formats of requests and responses, and the choice between them.

use annals_edn::{Code, Edn, Error};
use annals_formats::transit::{self, Encoding};
use annals_server::front_end::{Head, Response, with_status};
use annals_wire::error_location::in_field;
use annals_wire::footprint::Footprint;
use http::StatusCode;

use super::tagged_json;
use super::writer::Writer;
use crate::Result;
use crate::http::buffering::whole;
use crate::http::media::{content_type, negotiate};

/// A format that Datahike's clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// JSON with tags such as `["!kw", "name"]`.
    Json,
    /// EDN.
    Edn,
    /// Transit in JSON.
    Transit,
}

impl Format {
    /// Every format.
    pub const ALL: [Format; 3] = [Format::Json, Format::Edn, Format::Transit];

    /// The content type.
    pub fn media_type(self) -> &'static str {
        match self {
            Format::Json => "application/json",
            Format::Edn => "application/edn",
            Format::Transit => "application/transit+json",
        }
    }

    /// The name in the URL parameter `f`.
    pub fn name(self) -> &'static str {
        match self {
            Format::Json => "json",
            Format::Edn => "edn",
            Format::Transit => "transit",
        }
    }

    /// The format of arguments in the URL. Datahike's default is CBOR.
    pub fn named(name: Option<&str>) -> Result<Format> {
        let found = Format::ALL.into_iter().find(|format| Some(format.name()) == name);
        found
            .ok_or_else(|| unsupported(name.unwrap_or("cbor"), "set the parameter f to json, edn or transit"))
    }

    /// The format of a request's body.
    pub fn of_body(head: &Head) -> Result<Format> {
        let given = content_type(head).unwrap_or_default();
        let hint =
            "send the vector of arguments as application/json, application/edn or application/transit+json";
        Format::of_media_type(given).ok_or_else(|| unsupported(given, hint))
    }

    /// The format of the response to a request in this format, which is preferred unless `accept` differs.
    pub fn response(self, head: &Head) -> Result<Format> {
        let mut offered = Format::ALL;
        offered.sort_by_key(|format| *format != self);
        let chosen = negotiate(head, &offered.map(Format::media_type))?;
        Ok(Format::of_media_type(chosen).unwrap_or(self))
    }

    /// The format of an error, whatever the headers of the request are.
    pub fn of_error(head: &Head) -> Format {
        let own = Format::of_body(head).unwrap_or(Format::Json);
        own.response(head).unwrap_or(own)
    }

    fn of_media_type(name: &str) -> Option<Format> {
        Format::ALL.into_iter().find(|format| format.media_type().eq_ignore_ascii_case(name))
    }

    /// The memory of a parsed request.
    pub fn footprint(self, bytes: &[u8]) -> Footprint {
        match self {
            Format::Json => annals_formats::json::footprint(bytes),
            Format::Edn => Footprint::of_edn(bytes),
            Format::Transit => transit::footprint(bytes, Encoding::Json),
        }
    }

    /// Parses a request. The numbers of JSON remain untyped.
    pub fn decode(self, bytes: &[u8]) -> Result<Edn> {
        let form = match self {
            Format::Json => tagged_json::read(bytes),
            Format::Edn => text_of(bytes).and_then(annals_formats::edn::read),
            Format::Transit => transit::read(bytes, Encoding::Json),
        };
        form.map_err(|error| in_field(error, "arguments", str::from_utf8(bytes).ok()))
    }

    /// Writes one form.
    pub fn encode(self, form: &Edn) -> Vec<u8> {
        let mut writer = Writer::new(self);
        writer.form(form);
        writer.take()
    }

    /// A response that consists of one form.
    pub fn respond(self, form: &Edn) -> Response {
        whole(self.media_type(), self.encode(form))
    }
}

fn text_of(bytes: &[u8]) -> Result<&str> {
    str::from_utf8(bytes).map_err(|error| {
        Error::new(Code::InvalidArgument, format!("the request is not UTF-8 at byte {}", error.valid_up_to()))
    })
}

fn unsupported(given: &str, hint: &str) -> Error {
    let (message, hint) = match given {
        "cbor" | "application/cbor" => (
            "CBOR is not supported".to_owned(),
            "add :format :transit to the :remote-peer of the configuration",
        ),
        "" => ("the request does not name the format of its arguments".to_owned(), hint),
        _ => (format!("the format {:?} is not supported", &given[..given.floor_char_boundary(64)]), hint),
    };
    with_status(Error::new(Code::InvalidArgument, message).hint(hint), StatusCode::UNSUPPORTED_MEDIA_TYPE)
}
