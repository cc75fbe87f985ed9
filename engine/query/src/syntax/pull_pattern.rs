//! The parsed pull pattern.

mod parse;

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use annals_edn::{Edn, Keyword, Span};

use crate::batches::sort::SortKey;

/// A pull pattern, which selects the attributes to return for an entity.
#[derive(Clone, Debug, PartialEq)]
pub struct Pattern {
    /// The wildcard `*`. If it was written as a string, the key of the id is a string too.
    pub wildcard: Option<Wildcard>,
    /// The result key of `:db/id`, if it is requested.
    pub id: Option<Edn>,
    /// the attributes, in the order written
    pub specs: Vec<Spec>,
}

/// How the wildcard was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wildcard {
    /// `*`
    Symbol,
    /// `"*"`: the keys are strings.
    Text,
}

/// One requested attribute.
#[derive(Clone, Debug, PartialEq)]
pub struct Spec {
    /// the attribute's ident, without the underscore of a reverse one
    pub attr: Keyword,
    /// `:ns/_name`
    pub reverse: bool,
    /// the key in the result
    pub key: Edn,
    /// The maximum number of values of a cardinality-many or reverse attribute, or `None` for all.
    pub limit: Option<i64>,
    /// The default for entities without a value.
    pub default: Option<Edn>,
    /// The function applied to the value.
    pub xform: Option<Xform>,
    /// The subpattern for referenced entities.
    pub sub: Option<Sub>,
}

/// The subpattern for referenced entities.
#[derive(Clone, Debug, PartialEq)]
pub enum Sub {
    /// An explicit subpattern.
    Pattern(Arc<Pattern>),
    /// A recursion of the enclosing pattern to this depth, or without a limit if `None`.
    Recur(Option<u64>),
}

/// The functions allowed in `:xform`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Xform {
    /// `str`
    Str,
    /// `keyword`
    Keyword,
    /// `symbol`
    Symbol,
    /// `name`
    Name,
    /// `namespace`
    Namespace,
    /// `clojure.edn/read-string`
    ReadString,
}

/// The default limit on the number of values pulled for an attribute.
pub const DEFAULT_LIMIT: i64 = 1000;

/// The span of the key of a [`Spec`] whose limit is explicit. Programs construct that type, so it cannot gain a field.
const EXPLICIT_LIMIT: Span = Span { start: u32::MAX, end: u32::MAX };

/// The attribute of a [`Spec`] that holds the `:order-by` of the next one as its key. No keyword has this name.
const ORDER: &str = "order by";

impl Spec {
    /// The attributes and the sort keys, if this is the order of the next spec. A column is an index into the attributes.
    pub(crate) fn as_order(&self) -> Option<(Vec<Keyword>, Vec<SortKey>)> {
        (self.attr.as_str() == ORDER).then(|| parse::order(&self.key).ok())?
    }

    /// Whether its limit is the default, and not an explicit one of the same size.
    pub(crate) fn has_default_limit(&self) -> bool {
        self.limit == Some(DEFAULT_LIMIT) && self.key.span != EXPLICIT_LIMIT
    }

    fn set_limit(&mut self, limit: Option<i64>) {
        (self.limit, self.key.span) = (limit, EXPLICIT_LIMIT);
    }
}

impl Xform {
    /// Resolves a function name, with or without `clojure.core/`.
    #[must_use]
    pub fn resolve(name: &str) -> Option<Xform> {
        Some(match name.strip_prefix("clojure.core/").unwrap_or(name) {
            "str" => Xform::Str,
            "keyword" => Xform::Keyword,
            "symbol" => Xform::Symbol,
            "name" => Xform::Name,
            "namespace" => Xform::Namespace,
            "clojure.edn/read-string" => Xform::ReadString,
            _ => return None,
        })
    }
}

impl Eq for Pattern {}

impl Hash for Pattern {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.wildcard.is_some().hash(state);
        for spec in &self.specs {
            spec.attr.hash(state);
        }
    }
}
