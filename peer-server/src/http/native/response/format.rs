//! The format of a response, and the syntax that JSON and EDN envelopes share.

use annals_edn::Edn;
use annals_formats::json::Style;
use annals_formats::{edn, json};
use annals_server::front_end::{Head, Response};
use annals_wire::Cell;

use crate::Result;
use crate::http::buffering::whole;
use crate::http::media::negotiate;
use crate::http::native::operations::{CSV, EDN, JSON, NDJSON, Operation, TEXT};
use crate::http::native::request::argument::Argument;
use crate::http::native::request::parameters::Parameters;

/// The format that a request asks for.
#[derive(Clone, Copy)]
pub struct Format {
    /// One of the operation's media types.
    pub media_type: &'static str,
    pub syntax: Syntax,
}

/// How values and envelopes are written. The style applies only to the values of the database.
#[derive(Clone, Copy)]
pub enum Syntax {
    Json(Style),
    Edn,
}

impl Format {
    pub fn of(head: &Head, operation: &Operation, parameters: &mut Parameters<'_>) -> Result<Format> {
        let media_type = match parameters.take("format", Argument::choice)? {
            None => negotiate(head, operation.formats)?,
            Some("edn") => EDN,
            Some("ndjson") => NDJSON,
            Some("csv") => CSV,
            Some("text") => TEXT,
            Some(_) => JSON,
        };
        let syntax = match parameters.take("typed", Argument::boolean)? {
            _ if media_type == EDN => Syntax::Edn,
            Some(true) => Syntax::Json(Style::Typed),
            _ => Syntax::Json(Style::Plain),
        };
        Ok(Format { media_type, syntax })
    }

    pub fn content_type(self) -> &'static str {
        match self.media_type {
            CSV => "text/csv; charset=utf-8",
            TEXT => "text/plain; charset=utf-8",
            other => other,
        }
    }

    /// A response that is one object.
    pub fn document(self, fields: &[(&str, Edn)]) -> Response {
        let mut out = Vec::new();
        self.syntax.open(&mut out, fields);
        out.extend_from_slice(b"}\n");
        whole(self.content_type(), out)
    }
}

impl Syntax {
    pub fn separator(self) -> u8 {
        match self {
            Syntax::Json(_) => b',',
            Syntax::Edn => b' ',
        }
    }

    #[inline]
    pub fn cell(self, out: &mut Vec<u8>, cell: Cell<'_>) -> Result<()> {
        match self {
            Syntax::Json(style) => json::write_cell(out, cell, style),
            Syntax::Edn => edn::write_cell(out, cell),
        }
    }

    /// Writes a part of an envelope, which is never typed.
    pub fn plain(self, out: &mut Vec<u8>, form: &Edn) {
        match self {
            Syntax::Json(_) => json::write(out, form, Style::Plain),
            Syntax::Edn => edn::write(out, form),
        }
    }

    /// Writes a key, and what separates it from its value.
    pub fn key(self, out: &mut Vec<u8>, key: &Edn) {
        self.plain(out, key);
        out.push(if matches!(self, Syntax::Edn) { b' ' } else { b':' });
    }

    /// Writes an object with at least one field, but not its closing brace.
    pub fn open(self, out: &mut Vec<u8>, fields: &[(&str, Edn)]) {
        for (at, (name, value)) in fields.iter().enumerate() {
            out.push(if at == 0 { b'{' } else { self.separator() });
            self.key(out, &self.name(name));
            self.plain(out, value);
        }
    }

    /// Starts a further field of an open object.
    pub fn field(self, out: &mut Vec<u8>, name: &str) {
        out.push(self.separator());
        self.key(out, &self.name(name));
    }

    /// An object within an envelope.
    pub fn object<'a>(self, fields: impl IntoIterator<Item = (&'a str, Edn)>) -> Edn {
        Edn::map(fields.into_iter().map(|(name, value)| (self.name(name), value)).collect())
    }

    fn name(self, name: &str) -> Edn {
        match self {
            Syntax::Json(_) => Edn::keyword(name),
            Syntax::Edn => Edn::keyword(name.replace('_', "-")),
        }
    }
}
