//! One value of a request, and its conversion to the type of its parameter.
//!
//! Data in an EDN body is passed on as the text that the client wrote, so that errors can point into it. Every
//! conversion depends only on the request, so a retried transaction has the same bytes.

use annals_edn::{Edn, Error, Node, Span, instant};
use annals_formats::json;
use annals_wire::error_location::in_field;
use annals_wire::v1;
use annals_wire::v1::entity_ref::Ref;
use annals_wire::v1::time_point::Point;
use annals_wire::v1::transaction_data::Data;
use annals_wire::value::{from_edn, literal};
use bytes::Bytes;
use uuid::Uuid;

use super::invalid;
use crate::Result;
use crate::http::native::operations::Kind;

/// The greatest whole number below which a double is exact.
const EXACT_DOUBLE_MAX: f64 = 9_007_199_254_740_991.0;

/// The text that a value was read from: the body, or one parameter of the URL.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    pub text: &'a str,
    /// False for JSON.
    pub is_edn: bool,
}

/// The value of a parameter, or an item of it.
pub struct Argument<'a> {
    /// The name of the parameter.
    pub name: &'static str,
    pub kind: Kind,
    /// Its path in errors, such as `inputs[1]`.
    pub field: String,
    /// The result of the EDN reader or of [`json::read`].
    pub form: Edn,
    pub source: Source<'a>,
}

impl Source<'_> {
    /// Attributes an error to `field`, at `span` unless it has a position.
    pub fn locate(self, error: Error, field: &str, span: Span) -> Error {
        in_field(error.at(span), field, Some(self.text))
    }
}

impl<'a> Argument<'a> {
    pub fn boolean(self) -> Result<bool> {
        self.form.as_bool().ok_or_else(|| self.must_be("true or false"))
    }

    pub fn integer<T: TryFrom<u64>>(self) -> Result<T> {
        let (min, max) = if let Kind::Integer { min, max } = self.kind { (min, max) } else { (0, u64::MAX) };
        let this = self.converted(json::value)?;
        let number = this.whole().and_then(|number| u64::try_from(number).ok());
        let number = number.filter(|number| (min..=max).contains(number)).and_then(|n| T::try_from(n).ok());
        number.ok_or_else(|| this.must_be(&format!("an integer from {min} to {max}")))
    }

    /// A string or, in EDN, the name of a keyword.
    pub fn text(self) -> Result<String> {
        self.word().map(str::to_owned).ok_or_else(|| self.must_be("a string"))
    }

    pub fn choice(self) -> Result<&'static str> {
        let choices = if let Kind::Choice(choices) = self.kind { choices } else { &[] };
        let chosen = choices.iter().copied().find(|choice| self.word() == Some(*choice));
        chosen.ok_or_else(|| self.must_be(&format!("one of {}", choices.join(", "))))
    }

    pub fn uuid(self) -> Result<Bytes> {
        let this = self.converted(json::value)?;
        let uuid = match &this.form.node {
            Node::Uuid(uuid) => Some(Uuid::from_u128(uuid.bits())),
            Node::Str(text) => Uuid::parse_str(text).ok(),
            _ => None,
        };
        uuid.map(|uuid| Bytes::copy_from_slice(uuid.as_bytes())).ok_or_else(|| this.must_be("a UUID"))
    }

    /// EDN text, from a string or from data in an EDN body.
    pub fn edn(self) -> Result<String> {
        match self.form.as_str() {
            Some(text) => Ok(text.to_owned()),
            None if self.source.is_edn => Ok(self.written()),
            None => Err(self.must_be("a string of EDN")),
        }
    }

    /// Milliseconds since 1970.
    pub fn instant(self) -> Result<i64> {
        self.converted(json::value)?.millis("an instant such as \"2026-01-31T12:00:00Z\"")
    }

    pub fn time(self) -> Result<v1::TimePoint> {
        const EXPECTED: &str =
            "a t, a transaction's entity id, or an instant such as \"2026-01-31T12:00:00Z\"";
        let this = self.converted(json::value)?;
        let point = match this.whole().filter(|number| *number >= 0) {
            Some(number) => Point::TOrTx(number),
            None => Point::InstantMs(this.millis(EXPECTED)?),
        };
        Ok(v1::TimePoint { point: Some(point) })
    }

    pub fn entity(self) -> Result<v1::EntityRef> {
        if self.source.is_edn {
            return Ok(v1::EntityRef { r#ref: Some(Ref::Edn(self.written())) });
        }
        let this = self.converted(json::entity)?;
        let name = |form: &Edn| form.as_keyword().map(|keyword| keyword.as_str().to_owned());
        let found = match this.form.as_seq() {
            Some([attribute, value]) => name(attribute)
                .map(|attribute| Ref::Lookup(v1::LookupRef { attribute, value: Some(from_edn(value)) })),
            _ => this
                .whole()
                .and_then(|id| u64::try_from(id).ok())
                .map(Ref::Id)
                .or(name(&this.form).map(Ref::Ident)),
        };
        let found = found.ok_or_else(|| this.must_be("an entity id, an ident or a lookup ref"))?;
        Ok(v1::EntityRef { r#ref: Some(found) })
    }

    /// A structured value. `from_json` interprets JSON for the position that the value is in.
    pub fn value(self, from_json: fn(Edn) -> Result<Edn>) -> Result<v1::Value> {
        Ok(if self.source.is_edn { literal(&self.form) } else { from_edn(&self.converted(from_json)?.form) })
    }

    pub fn transaction(self) -> Result<v1::TransactionData> {
        if self.source.is_edn || self.form.as_str().is_some() {
            return Ok(v1::TransactionData { data: Some(Data::Edn(self.edn()?)) });
        }
        let Node::Vector(forms) = self.form.node else {
            return Err(self.must_be("an array of transaction forms, or a string of EDN"));
        };
        let (source, field) = (self.source, self.field);
        let convert = |(at, form): (usize, Edn)| {
            let span = form.span;
            let converted = json::transaction_form(form).map(|form| from_edn(&form));
            converted.map_err(|error| source.locate(error, &format!("{field}[{at}]"), span))
        };
        let values = forms.into_iter().enumerate().map(convert).collect::<Result<_>>()?;
        Ok(v1::TransactionData { data: Some(Data::Forms(v1::ValueList { values })) })
    }

    pub fn items(self) -> Result<Vec<Argument<'a>>> {
        let (Node::Vector(items) | Node::List(items)) = self.form.node else {
            return Err(self.must_be(if self.source.is_edn { "a vector" } else { "an array" }));
        };
        let kind = if let Kind::List(kind) = self.kind { *kind } else { Kind::Value };
        let (name, source, field) = (self.name, self.source, self.field);
        let item = |(at, form)| Argument { name, kind, field: format!("{field}[{at}]"), form, source };
        Ok(items.into_iter().enumerate().map(item).collect())
    }

    /// The text of the value in its source.
    pub fn written(&self) -> String {
        let Span { start, end } = self.form.span;
        let written = self.source.text.get(start as usize..end as usize).filter(|text| !text.is_empty());
        written.map_or_else(|| self.form.to_string(), str::to_owned)
    }

    /// Attributes an error to this value.
    pub fn locate(&self, error: Error) -> Error {
        self.source.locate(error, &self.field, self.form.span)
    }

    fn must_be(&self, expected: &str) -> Error {
        let error = invalid(format!("{} must be {expected}", self.field));
        self.locate(match self.kind {
            Kind::List(_) | Kind::Transaction => error.hint("use brackets even for one element: [\"a/b\"]"),
            _ => error,
        })
    }

    /// Applies `from_json` to a JSON value.
    fn converted(self, from_json: fn(Edn) -> Result<Edn>) -> Result<Argument<'a>> {
        if self.source.is_edn {
            return Ok(self);
        }
        let span = self.form.span;
        match from_json(self.form) {
            Ok(form) => Ok(Argument { form: Edn { span, ..form }, ..self }),
            Err(error) => Err(self.source.locate(error, &self.field, span)),
        }
    }

    fn word(&self) -> Option<&str> {
        self.form.as_str().or_else(|| self.form.as_keyword().map(|keyword| keyword.as_str()))
    }

    /// A whole number. JSON does not distinguish `1e3` from `1000`.
    fn whole(&self) -> Option<i64> {
        match self.form.node {
            Node::Long(number) => Some(number),
            Node::Double(number) if number.fract() == 0.0 && number.abs() <= EXACT_DOUBLE_MAX => {
                Some(number as i64)
            }
            _ => None,
        }
    }

    fn millis(&self, expected: &str) -> Result<i64> {
        match &self.form.node {
            Node::Instant(ms) => Ok(*ms),
            // A string of digits is more likely a quoted t than a year.
            Node::Str(text) if !text.bytes().all(|byte| byte.is_ascii_digit()) => {
                let hint = format!("use {expected}; in a URL, write + as %2B");
                instant::parse(text).map_err(|error| self.locate(error.hint(hint)))
            }
            _ => Err(self.must_be(expected)),
        }
    }
}
