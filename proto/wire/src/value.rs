//! Conversion between EDN forms and protobuf values.
//!
//! EDN has fewer types than the API. A ref becomes a long and a tuple becomes a vector. Floats, URIs and bytes become
//! the tagged forms `#float 1.5`, `#uri "…"` and `#bytes "base64"`. Anything nested more than [`NESTING_MAX`] levels
//! deep is sent as EDN text.
//!
//! Client values are converted directly to forms, never to text. See [`requested`].

pub(crate) mod decimal;
pub(crate) mod untyped;
pub(crate) mod vector;

use std::str::FromStr;
use std::sync::Arc;

use annals_edn::reader::number;
use annals_edn::widened;
use annals_edn::{Code, Edn, Error, Keyword, Node, Symbol, is_name, read_one};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use bytes::Bytes;

use crate::v1;
use crate::v1::value::Kind;
use decimal::Decimal;
use untyped::{Literal, NUMBER_TAG};
pub use untyped::{untyped_decimal, untyped_literal, untyped_text, without_schema};

/// The maximum nesting depth of value messages. Protobuf runtimes allow 100 nested messages, and each level uses two.
pub const NESTING_MAX: usize = 32;

/// Converts a form to a value, in linear time.
#[must_use]
pub fn from_edn(form: &Edn) -> v1::Value {
    v1::Value { kind: Some(kind(&form.node, 0)) }
}

/// Like [`from_edn`], for a request value that keeps the types that it was written with, as EDN text does.
#[must_use]
pub fn literal(form: &Edn) -> v1::Value {
    let text = form.to_string();
    // A form from another format may not survive printing, such as the symbol `true`. It is then validated as a value.
    match !form.is_nil() && read_one(&text).is_ok_and(|read| read == *form) {
        true => v1::Value { kind: Some(Kind::EdnValue(text)) },
        false => from_edn(form),
    }
}

/// Whether a whole input, component or transaction form is EDN text.
#[must_use]
pub fn is_literal(value: &v1::Value) -> bool {
    matches!(value.kind, Some(Kind::EdnValue(_)))
}

/// The nil value.
#[must_use]
pub fn nil() -> v1::Value {
    v1::Value { kind: Some(Kind::NilValue(true)) }
}

fn kind(node: &Node, depth: usize) -> Kind {
    match node {
        Node::Nil => Kind::NilValue(true),
        Node::Bool(value) => Kind::BooleanValue(*value),
        Node::Char(value) => Kind::CharValue(u32::from(*value)),
        Node::Long(value) => Kind::LongValue(*value),
        Node::BigInt(value) => Kind::BigintValue(value.to_string()),
        Node::Double(value) => Kind::DoubleValue(*value),
        Node::BigDec(value) => Kind::BigdecValue(bigdec_text(value)),
        Node::Str(text) => Kind::StringValue(text.as_ref().to_owned()),
        Node::Keyword(keyword) => Kind::KeywordValue(keyword.as_str().to_owned()),
        Node::Symbol(symbol) => Kind::SymbolValue(symbol.as_str().to_owned()),
        Node::Instant(millis) => Kind::InstantValue(*millis),
        Node::Uuid(bits) => Kind::UuidValue(uuid_bytes(bits.bits())),
        _ if let Some(Literal::Text(text)) = Literal::of(node) => Kind::TextValue(text.as_ref().to_owned()),
        _ if let Some(Literal::Decimal(literal)) = Literal::of(node) => {
            Kind::DecimalValue(literal.to_owned())
        }
        composite if depth >= NESTING_MAX => Kind::EdnValue(composite.to_string()),
        Node::List(items) => Kind::ListValue(list(items, depth + 1)),
        Node::Vector(items) => Kind::VectorValue(list(items, depth + 1)),
        Node::Set(items) => Kind::SetValue(list(items, depth + 1)),
        Node::Map(entries) => Kind::MapValue(map(entries, depth + 1)),
        Node::Tagged(tag, form) => tagged(tag, form, depth + 1),
    }
}

fn list(items: &[Edn], depth: usize) -> v1::ValueList {
    v1::ValueList {
        values: items.iter().map(|item| v1::Value { kind: Some(kind(&item.node, depth)) }).collect(),
    }
}

fn map(entries: &[(Edn, Edn)], depth: usize) -> v1::ValueMap {
    let value = |form: &Edn| v1::Value { kind: Some(kind(&form.node, depth)) };
    let (keys, values) = entries.iter().map(|(key, form)| (value(key), value(form))).unzip();
    v1::ValueMap { keys, values }
}

fn tagged(tag: &Symbol, form: &Edn, depth: usize) -> Kind {
    match (tag.as_str(), &form.node) {
        ("float", Node::Double(value)) => Kind::FloatValue(*value as f32),
        ("uri", Node::Str(text)) => Kind::UriValue(text.as_ref().to_owned()),
        ("bytes", Node::Str(text)) if let Ok(bytes) = STANDARD.decode(text.as_bytes()) => {
            Kind::BytesValue(bytes.into())
        }
        _ => Kind::TaggedValue(Box::new(v1::TaggedValue {
            tag: tag.as_str().to_owned(),
            value: Some(Box::new(v1::Value { kind: Some(kind(&form.node, depth)) })),
        })),
    }
}

/// Converts a value in a response to a form, in linear time.
///
/// # Errors
/// [`Code::FormatUnsupported`] if the kind of the value is unknown, or [`Code::InvalidArgument`] if a number, character
/// or UUID is invalid.
pub fn to_edn(value: &v1::Value) -> Result<Edn, Error> {
    read(value, Side::Server)
}

/// Converts a value from a client to a form, in linear time. Keywords, symbols and tags must have valid names, so that
/// the form can be stored, printed and parsed again unchanged.
///
/// # Errors
/// [`Code::InvalidArgument`] if the value is invalid or has no kind.
pub fn requested(value: &v1::Value) -> Result<Edn, Error> {
    read(value, Side::Client)
}

/// The sender of a value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Server,
    Client,
}

fn read(value: &v1::Value, side: Side) -> Result<Edn, Error> {
    let kind = value.kind.as_ref().ok_or_else(|| unknown(side))?;
    if side == Side::Client {
        check(kind)?;
    }
    let forms = |list: &v1::ValueList| {
        list.values.iter().map(|value| read(value, side)).collect::<Result<Vec<Edn>, Error>>()
    };
    let node = match kind {
        Kind::NilValue(_) => Node::Nil,
        Kind::StringValue(text) => Node::Str(text.as_str().into()),
        Kind::KeywordValue(text) => Node::Keyword(Keyword::new(text.as_str())),
        Kind::SymbolValue(text) => Node::Symbol(Symbol::new(text.as_str())),
        Kind::BooleanValue(value) => Node::Bool(*value),
        Kind::LongValue(value) => Node::Long(*value),
        Kind::BigintValue(text) => Node::BigInt(Arc::new(bigint(text)?)),
        Kind::DoubleValue(value) => Node::Double(*value),
        Kind::FloatValue(value) => float_node(*value),
        Kind::BigdecValue(text) => Node::BigDec(Arc::new(bigdec(text)?)),
        Kind::InstantValue(millis) => Node::Instant(*millis),
        Kind::UuidValue(bytes) => Node::Uuid(uuid(bytes)?.into()),
        Kind::UriValue(text) => uri_node(text),
        Kind::BytesValue(bytes) => bytes_node(bytes),
        Kind::RefValue(id) => Node::Long(id.cast_signed()),
        Kind::CharValue(code) => Node::Char(char::from_u32(*code).ok_or_else(|| invalid("character", code))?),
        Kind::ListValue(list) => Node::List(forms(list)?),
        Kind::TupleValue(list) | Kind::VectorValue(list) => Node::Vector(forms(list)?),
        Kind::SetValue(list) => Node::Set(forms(list)?),
        Kind::MapValue(map) => Node::Map(entries(map, side)?),
        Kind::TaggedValue(tagged) => {
            let value = tagged.value.as_deref().ok_or_else(|| unknown(side))?;
            Node::Tagged(Symbol::new(tagged.tag.as_str()), Box::new(read(value, side)?))
        }
        Kind::EdnValue(text) => return read_one(text).map(Edn::without_spans),
        Kind::NumberValue(x) => Node::Tagged(Symbol::new(NUMBER_TAG), Box::new(Edn::double(*x))),
        Kind::TextValue(text) => return Ok(untyped_text(text)),
        Kind::DecimalValue(literal) => return Ok(untyped_decimal(literal)),
    };
    Ok(node.into())
}

fn unknown(side: Side) -> Error {
    match side {
        Side::Server => Error::new(
            Code::FormatUnsupported,
            "the response contains a value kind that this client does not support",
        )
        .hint("upgrade the client to the server's version"),
        Side::Client => {
            Error::new(Code::InvalidArgument, "value kind is missing or not supported by this server")
                .hint("set one of the kinds of Value; use nil_value for nil")
        }
    }
}

/// Rejects values that can be encoded but are not allowed from a client.
fn check(kind: &Kind) -> Result<(), Error> {
    match kind {
        Kind::KeywordValue(text) => check_keyword(text),
        Kind::SymbolValue(text) => check_symbol(text),
        Kind::TaggedValue(tagged) => check_symbol(&tagged.tag),
        Kind::DecimalValue(literal) => Decimal::parse(literal).map(drop),
        Kind::BigintValue(text) | Kind::BigdecValue(text) if text.len() > number::DIGITS_LIMIT => {
            let message = format!("number exceeds the maximum of {} digits", number::DIGITS_LIMIT);
            Err(Error::new(Code::ValueOutOfRange, message).with("limit", number::DIGITS_LIMIT))
        }
        // As the reader of text does, which also bounds the exponent.
        Kind::BigdecValue(text) if bigdec(text).is_ok() => number::parse(&format!("{text}M")).map(drop),
        _ => Ok(()),
    }
}

/// Validates the name of a keyword, which must not include the colon.
pub(crate) fn check_keyword(text: &str) -> Result<(), Error> {
    if is_name(text) && !text.starts_with(':') {
        return Ok(());
    }
    let error = Error::new(Code::EdnInvalidToken, format!("invalid keyword name {text:?}"));
    Err(match text.strip_prefix(':').filter(|rest| is_name(rest)) {
        Some(rest) => error.hint(format!("omit the leading colon: {rest}")),
        None => error.hint("use string_value for arbitrary text"),
    })
}

pub(crate) fn check_symbol(text: &str) -> Result<(), Error> {
    match read_one(text) {
        Ok(Edn { node: Node::Symbol(symbol), .. }) if symbol.as_str() == text => Ok(()),
        _ => Err(Error::new(Code::EdnInvalidToken, format!("invalid symbol {text:?}"))
            .hint("use string_value for arbitrary text")),
    }
}

fn entries(map: &v1::ValueMap, side: Side) -> Result<Vec<(Edn, Edn)>, Error> {
    if map.keys.len() != map.values.len() {
        return Err(invalid("map", format!("{} keys, {} values", map.keys.len(), map.values.len())));
    }
    map.keys.iter().zip(&map.values).map(|(key, value)| Ok((read(key, side)?, read(value, side)?))).collect()
}

/// `#float 1.5`
pub(crate) fn float_node(value: f32) -> Node {
    Node::Tagged(Symbol::new("float"), Box::new(Node::Double(widened(value)).into()))
}

/// `#uri "…"`
pub(crate) fn uri_node(text: &str) -> Node {
    Node::Tagged(Symbol::new("uri"), Box::new(Node::Str(text.into()).into()))
}

/// `#bytes "base64"`
pub(crate) fn bytes_node(bytes: &[u8]) -> Node {
    Node::Tagged(Symbol::new("bytes"), Box::new(Node::Str(STANDARD.encode(bytes).into()).into()))
}

pub(crate) fn uuid_bytes(bits: u128) -> Bytes {
    Bytes::copy_from_slice(&bits.to_be_bytes())
}

pub(crate) fn uuid(bytes: &[u8]) -> Result<u128, Error> {
    let exact: [u8; 16] = bytes.try_into().map_err(|_| invalid("uuid", format!("{} bytes", bytes.len())))?;
    Ok(u128::from_be_bytes(exact))
}

pub(crate) fn bigint(text: &str) -> Result<BigInt, Error> {
    BigInt::from_str(text).map_err(|_| invalid("bigint", text))
}

/// Formats a bigdec as in EDN, without the `M`. Exponents are preserved, so `1E+300M` stays short.
pub(crate) fn bigdec_text(value: &Arc<BigDecimal>) -> String {
    let mut text = Node::BigDec(value.clone()).to_string();
    text.pop();
    text
}

pub(crate) fn bigdec(text: &str) -> Result<BigDecimal, Error> {
    BigDecimal::from_str(text).map_err(|_| invalid("bigdec", text))
}

pub(crate) fn invalid(what: &str, found: impl std::fmt::Display) -> Error {
    Error::new(Code::InvalidArgument, format!("invalid {what} in message: {found}"))
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    fn round(text: &str) -> String {
        let form = annals_edn::read_one(text).expect(text);
        let bytes = from_edn(&form).encode_to_vec();
        let value = v1::Value::decode(bytes.as_slice()).expect("what was encoded decodes");
        to_edn(&value).expect("what was made of EDN is EDN").to_string()
    }

    #[test]
    fn forms_survive_the_wire() {
        for text in [
            "nil",
            "true",
            "\\a",
            "-42",
            "42N",
            "123456789012345678901234567890N",
            "1.5",
            "##NaN",
            "##-Inf",
            "1.50M",
            "1E+300M",
            "-1.5E-300M",
            "\"é\\n\"",
            ":a/b",
            "?x",
            "#inst \"2020-01-02T03:04:05.006Z\"",
            "#uuid \"00000000-0000-0000-0000-0000000000ff\"",
            "(1 [2 #{3 {:a nil}}])",
            "#float 1.1",
            "#uri \"https://example.com\"",
            "#bytes \"AAH/\"",
            "#my/tag {:a 1}",
        ] {
            assert_eq!(round(text), annals_edn::read_one(text).expect(text).to_string(), "{text}");
        }
    }

    #[test]
    fn deep_nesting_travels_as_text_and_decodes() {
        for depth in [NESTING_MAX - 1, NESTING_MAX, NESTING_MAX + 1, 100] {
            let text = format!("{}1{}", "[".repeat(depth), "]".repeat(depth));
            assert_eq!(round(&text), text, "{depth}");
            let text = format!("{}1{}", "{:a ".repeat(depth), "}".repeat(depth));
            assert_eq!(round(&text), text, "{depth}");
        }
    }

    #[test]
    fn malformed_values_are_refused() {
        for kind in [
            Kind::BigintValue("x".into()),
            Kind::BigdecValue("1.2.3".into()),
            Kind::UuidValue(Bytes::from_static(b"short")),
            Kind::CharValue(0xD800),
            Kind::MapValue(v1::ValueMap { keys: vec![nil()], values: vec![] }),
        ] {
            let error = to_edn(&v1::Value { kind: Some(kind) }).expect_err("malformed");
            assert_eq!(error.code(), Code::InvalidArgument);
        }
    }

    #[test]
    fn a_kind_that_is_not_known_is_never_nil() {
        let unknown = v1::Value { kind: None };
        assert_eq!(to_edn(&unknown).expect_err("unknown").code(), Code::FormatUnsupported);
        assert_eq!(requested(&unknown).expect_err("unknown").code(), Code::InvalidArgument);
        let within = v1::Value { kind: Some(Kind::VectorValue(v1::ValueList { values: vec![unknown] })) };
        assert!(to_edn(&within).is_err());
        assert!(to_edn(&nil()).expect("nil").is_nil());
    }

    #[test]
    fn what_a_client_names_reads_as_that_name() {
        let is_taken = |kind| requested(&v1::Value { kind: Some(kind) }).is_ok();
        for name in ["a", "user/name", "db.type/string", "é/ü", "a.b/c?"] {
            assert!(is_taken(Kind::KeywordValue(name.into())), "{name}");
        }
        for name in
            ["", ":a", "a b", "a] [:db/retractEntity 1", "a\"b", "a/b/c", "a\n", "a\u{202e}b", "a,b", "a;b"]
        {
            assert!(!is_taken(Kind::KeywordValue(name.into())), "{name}");
            assert!(!is_taken(Kind::SymbolValue(name.into())), "{name}");
            let value = Some(Box::new(nil()));
            assert!(
                !is_taken(Kind::TaggedValue(Box::new(v1::TaggedValue { tag: name.into(), value }))),
                "{name}"
            );
        }
        for name in ["nil", "true", "1", "-1", "#a", "'a"] {
            assert!(!is_taken(Kind::SymbolValue(name.into())), "{name}");
        }
        assert!(
            is_taken(Kind::BigdecValue("1E+400".into()))
                && !is_taken(Kind::BigdecValue("1E+99999999".into()))
        );
        assert!(!is_taken(Kind::BigintValue("9".repeat(10_001))));
    }
}
