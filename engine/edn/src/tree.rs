//! The EDN syntax tree. Every form has a [`Span`], which equality and hashing ignore.

mod access;
mod identity;

use std::fmt;
use std::sync::Arc;

use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;

/// The byte range `start..end` of a form in its source text, or `0..0` if the form was not parsed from text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Span {
    /// First byte.
    pub start: u32,
    /// One past the last byte.
    pub end: u32,
}

impl Span {
    /// The span of a form that has no source text.
    pub const NONE: Span = Span { start: 0, end: 0 };

    /// Whether the span has no source text.
    #[must_use]
    pub fn is_none(self) -> bool {
        self.end == 0
    }
}

/// A keyword, stored without the leading colon: `person/name`. Clones share the string.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Keyword(Arc<str>);

/// A symbol, such as `?e`, `$`, `count` or `clojure.core/str`.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Symbol(Arc<str>);

/// Splits at the first slash; a slash that begins or ends the text is part of the name.
fn split(text: &str) -> (Option<&str>, &str) {
    match text.find('/') {
        Some(at) if at > 0 && at + 1 < text.len() => (Some(&text[..at]), &text[at + 1..]),
        _ => (None, text),
    }
}

macro_rules! name_type {
    ($name:ident, $colon:literal) => {
        impl $name {
            /// Creates a name from a string without a leading colon.
            pub fn new(text: impl Into<Arc<str>>) -> Self {
                Self(text.into())
            }

            /// The full name, without a leading colon.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }

            /// The shared string.
            #[must_use]
            pub fn shared(&self) -> &Arc<str> {
                &self.0
            }

            /// The part before the slash.
            #[must_use]
            pub fn namespace(&self) -> Option<&str> {
                split(&self.0).0
            }

            /// The part after the slash, or the full name if there is no namespace.
            #[must_use]
            pub fn name(&self) -> &str {
                split(&self.0).1
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($colon, "{}"), self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

name_type!(Keyword, ":");
name_type!(Symbol, "");

/// A 128-bit UUID. It is word-aligned, because 16-byte alignment would make every form and value a third larger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(C, packed(8))]
pub struct Uuid(u128);

impl Uuid {
    /// The UUID as a big-endian integer.
    #[must_use]
    pub fn bits(self) -> u128 {
        self.0
    }
}

impl From<u128> for Uuid {
    fn from(bits: u128) -> Uuid {
        Uuid(bits)
    }
}

/// An EDN form: a node and its source location.
#[derive(Clone, Debug)]
pub struct Edn {
    /// The contents of the form.
    pub node: Node,
    /// The location in the source text.
    pub span: Span,
}

/// The contents of a form. Maps and sets keep their source order.
#[derive(Clone, Debug)]
pub enum Node {
    /// `nil`
    Nil,
    /// `true`, `false`
    Bool(bool),
    /// `\a`
    Char(char),
    /// `42`
    Long(i64),
    /// `42N`, or an integer beyond 64 bits
    BigInt(Arc<BigInt>),
    /// `1.5`, `##NaN`, `##Inf`, `##-Inf`
    Double(f64),
    /// `1.50M`, scale kept
    BigDec(Arc<BigDecimal>),
    /// `"text"`
    Str(Arc<str>),
    /// `:a/b`
    Keyword(Keyword),
    /// `a/b`
    Symbol(Symbol),
    /// `#inst "…"`, milliseconds since 1970
    Instant(i64),
    /// `#uuid "…"`
    Uuid(Uuid),
    /// `(…)`
    List(Vec<Edn>),
    /// `[…]`
    Vector(Vec<Edn>),
    /// `#{…}`
    Set(Vec<Edn>),
    /// `{…}`
    Map(Vec<(Edn, Edn)>),
    /// `#tag form`, for tags other than inst and uuid
    Tagged(Symbol, Box<Edn>),
}

impl Edn {
    /// Creates a form without a span.
    #[must_use]
    pub fn new(node: Node) -> Self {
        Self { node, span: Span::NONE }
    }
}

impl From<Node> for Edn {
    fn from(node: Node) -> Self {
        Self::new(node)
    }
}
