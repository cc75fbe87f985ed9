//! A borrowed view of the outermost level of a value, so that each writer serves forms, cells and protobuf values
//! without converting them.

use std::borrow::Cow;

use annals_edn::widened;
use annals_edn::{Code, Edn, Error, Node};
use annals_wire::v1::value::Kind;
use annals_wire::{Cell, v1, value};

/// The outermost level of a value whose elements have the type `T`.
pub(crate) enum View<'a, T> {
    Scalar(Scalar<'a>),
    Items(Collection, &'a [T]),
    Map(Entries<'a, T>),
    /// A tag other than `#float`, `#uri` and `#bytes`.
    Tagged(&'a str, &'a T),
    /// A value that had to be converted, such as one that was sent as EDN text.
    Form(Edn),
}

pub(crate) enum Scalar<'a> {
    Nil,
    Bool(bool),
    Char(char),
    Long(i64),
    Double(f64),
    /// A float, as the double with the same shortest digits.
    Float(f64),
    Instant(i64),
    Uuid(u128),
    Bytes(&'a [u8]),
    Text(TextKind, Cow<'a, str>),
}

/// The type of a scalar that is stored as text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TextKind {
    String,
    /// Without the colon.
    Keyword,
    Symbol,
    Uri,
    BigInt,
    /// As in EDN, without the `M`.
    BigDec,
    /// Bytes that are already encoded.
    Base64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Collection {
    Vector,
    List,
    Set,
}

/// The entries of a map. Forms store pairs, and protobuf values store two lists of equal length.
pub(crate) enum Entries<'a, T> {
    Pairs(&'a [(T, T)]),
    Lists(&'a [T], &'a [T]),
}

/// A tree of values.
pub(crate) trait Source: Sized {
    /// Fails only for a malformed protobuf value.
    fn view(&self) -> Result<View<'_, Self>, Error>;
}

impl<'a, T: Source> Entries<'a, T> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Entries::Pairs(pairs) => pairs.len(),
            Entries::Lists(keys, _) => keys.len(),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&'a T, &'a T)> {
        (0..self.len()).map(move |at| match *self {
            Entries::Pairs(pairs) => (&pairs[at].0, &pairs[at].1),
            Entries::Lists(keys, values) => (&keys[at], &values[at]),
        })
    }

    /// Whether every key is a scalar that satisfies `test`.
    pub(crate) fn all_keys(&self, test: impl Fn(&Scalar<'_>) -> bool) -> bool {
        self.iter().all(|(key, _)| matches!(key.view(), Ok(View::Scalar(scalar)) if test(&scalar)))
    }
}

impl<'a> Scalar<'a> {
    pub(crate) fn text(kind: TextKind, text: &'a str) -> Scalar<'a> {
        Scalar::Text(kind, Cow::Borrowed(text))
    }
}

impl Source for Edn {
    fn view(&self) -> Result<View<'_, Edn>, Error> {
        Ok(View::Scalar(match &self.node {
            Node::Nil => Scalar::Nil,
            Node::Bool(value) => Scalar::Bool(*value),
            Node::Char(value) => Scalar::Char(*value),
            Node::Long(value) => Scalar::Long(*value),
            Node::Double(value) => Scalar::Double(*value),
            Node::BigInt(_) => Scalar::Text(TextKind::BigInt, without_suffix(self)),
            Node::BigDec(_) => Scalar::Text(TextKind::BigDec, without_suffix(self)),
            Node::Str(text) => Scalar::text(TextKind::String, text),
            Node::Keyword(keyword) => Scalar::text(TextKind::Keyword, keyword.as_str()),
            Node::Symbol(symbol) => Scalar::text(TextKind::Symbol, symbol.as_str()),
            Node::Instant(millis) => Scalar::Instant(*millis),
            Node::Uuid(uuid) => Scalar::Uuid(uuid.bits()),
            Node::Vector(items) => return Ok(View::Items(Collection::Vector, items)),
            Node::List(items) => return Ok(View::Items(Collection::List, items)),
            Node::Set(items) => return Ok(View::Items(Collection::Set, items)),
            Node::Map(entries) => return Ok(View::Map(Entries::Pairs(entries))),
            Node::Tagged(tag, inner) => match (tag.as_str(), &inner.node) {
                ("float", Node::Double(value)) => Scalar::Float(*value),
                ("uri", Node::Str(text)) => Scalar::text(TextKind::Uri, text),
                ("bytes", Node::Str(text)) => Scalar::text(TextKind::Base64, text),
                (tag, _) => return Ok(View::Tagged(tag, &**inner)),
            },
        }))
    }
}

/// The EDN text of a bigint or a bigdec, without its `N` or `M`.
fn without_suffix(number: &Edn) -> Cow<'static, str> {
    let mut text = number.to_string();
    text.pop();
    Cow::Owned(text)
}

impl Source for v1::Value {
    fn view(&self) -> Result<View<'_, v1::Value>, Error> {
        let converted = || value::to_edn(self).map(View::Form);
        let Some(kind) = &self.kind else { return converted() };
        Ok(View::Scalar(match kind {
            Kind::NilValue(_) => Scalar::Nil,
            Kind::BooleanValue(value) => Scalar::Bool(*value),
            Kind::LongValue(value) => Scalar::Long(*value),
            Kind::RefValue(id) => Scalar::Long(id.cast_signed()),
            Kind::DoubleValue(value) => Scalar::Double(*value),
            Kind::FloatValue(value) => Scalar::Float(widened(*value)),
            Kind::InstantValue(millis) => Scalar::Instant(*millis),
            Kind::CharValue(code) => Scalar::Char(char::from_u32(*code).ok_or_else(|| invalid("character"))?),
            Kind::UuidValue(bytes) => {
                Scalar::Uuid(u128::from_be_bytes(bytes[..].try_into().map_err(|_| invalid("uuid"))?))
            }
            Kind::BytesValue(bytes) => Scalar::Bytes(bytes),
            Kind::StringValue(text) => Scalar::text(TextKind::String, text),
            Kind::KeywordValue(text) => Scalar::text(TextKind::Keyword, text),
            Kind::SymbolValue(text) => Scalar::text(TextKind::Symbol, text),
            Kind::UriValue(text) => Scalar::text(TextKind::Uri, text),
            Kind::BigintValue(text) => Scalar::text(TextKind::BigInt, text),
            Kind::BigdecValue(text) => Scalar::text(TextKind::BigDec, text),
            Kind::TupleValue(list) | Kind::VectorValue(list) => {
                return Ok(View::Items(Collection::Vector, &list.values));
            }
            Kind::ListValue(list) => return Ok(View::Items(Collection::List, &list.values)),
            Kind::SetValue(list) => return Ok(View::Items(Collection::Set, &list.values)),
            Kind::MapValue(map) if map.keys.len() == map.values.len() => {
                return Ok(View::Map(Entries::Lists(&map.keys, &map.values)));
            }
            _ => return converted(),
        }))
    }
}

fn invalid(what: &str) -> Error {
    Error::new(Code::InvalidArgument, format!("invalid {what} in message"))
}

/// The view of a cell.
#[inline]
pub(crate) fn of_cell(cell: Cell<'_>) -> Result<View<'_, v1::Value>, Error> {
    Ok(View::Scalar(match cell {
        Cell::Ref(id) => Scalar::Long(id.cast_signed()),
        Cell::Long(value) => Scalar::Long(value),
        Cell::Instant(millis) => Scalar::Instant(millis),
        Cell::Double(value) => Scalar::Double(value),
        Cell::Float(value) => Scalar::Float(widened(value)),
        Cell::Bool(value) => Scalar::Bool(value),
        Cell::Uuid(bits) => Scalar::Uuid(bits),
        Cell::String(text) => Scalar::text(TextKind::String, text),
        Cell::Keyword(text) => Scalar::text(TextKind::Keyword, text),
        Cell::Symbol(text) => Scalar::text(TextKind::Symbol, text),
        Cell::Uri(text) => Scalar::text(TextKind::Uri, text),
        Cell::BigInt(text) => Scalar::text(TextKind::BigInt, text),
        Cell::BigDec(text) => Scalar::text(TextKind::BigDec, text),
        Cell::Bytes(bytes) => Scalar::Bytes(bytes),
        Cell::Value(value) => return value.view(),
    }))
}

/// Unwraps the result of writing a form. Only protobuf values can be malformed.
pub(crate) fn infallible<T>(result: Result<T, Error>) -> T {
    result.expect("every form has a view")
}
