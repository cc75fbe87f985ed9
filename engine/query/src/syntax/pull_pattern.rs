//! The parsed pull pattern.

mod check;
mod parse;

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use annals_db::{Attribute, Schema};
use annals_edn::{Dialect, Edn, Keyword};

use crate::batches::sort::SortKey;
use crate::syntax::ast::At;

/// A pull pattern, which selects the attributes to return for an entity.
#[derive(Clone, Debug, PartialEq)]
pub struct Pattern {
    /// The wildcard `*`. If it was written as a string, the key of the id is a string too.
    pub wildcard: Option<Wildcard>,
    /// The result key of `:db/id`, if it is requested.
    pub id: Option<Edn>,
    /// the attributes, in the order written
    pub specs: Vec<Spec>,
    /// The parts that have no effect. Only the compatible dialect accepts them.
    pub ignored: Vec<Ignored>,
    /// The location of the string, if the pattern was written as one. Its other locations are then within that.
    pub quoted: Option<At>,
    /// How it is interpreted, with its subpatterns. In a query, the dialect of that applies instead.
    pub dialect: Dialect,
}

/// A part of a pattern that has no effect.
#[derive(Clone, Debug, PartialEq)]
pub enum Ignored {
    /// A map in place of the pattern's vector.
    Map(At),
    /// An unknown option, with its name.
    Option(String, At),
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
    /// The maximum number of values of a cardinality-many or reverse attribute.
    pub limit: Limit,
    /// How the referenced entities are sorted.
    pub order: Order,
    /// The default for entities without a value.
    pub default: Option<Edn>,
    /// The function applied to the value.
    pub xform: Option<Xform>,
    /// The subpattern for referenced entities.
    pub sub: Option<Sub>,
    /// The location of the attribute.
    pub at: At,
}

/// The `:limit` of an attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// None is written. Only the compatible dialect then has one, [`COMPATIBLE_LIMIT`].
    Default,
    /// `nil`
    Unlimited,
    /// A number.
    At(i64),
}

/// The `:order-by` of an attribute. It is empty if none is written.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Order {
    /// The attributes of the referenced entities.
    pub attributes: Vec<(Keyword, At)>,
    /// A column is an index into `attributes`.
    pub(crate) keys: Vec<SortKey>,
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

/// The default limit of the compatible dialect on the number of values pulled for an attribute.
pub const COMPATIBLE_LIMIT: usize = 1000;

impl Pattern {
    /// The same pattern in `dialect`. A parsed one is native.
    #[must_use]
    pub fn with_dialect(self, dialect: Dialect) -> Pattern {
        Pattern { dialect, ..self }
    }
}

impl Spec {
    /// Its attribute, if that exists, and whether it is followed in reverse.
    pub(crate) fn attribute<'s>(&self, schema: &'s Schema) -> Option<(&'s Arc<Attribute>, bool)> {
        // An attribute whose own name starts with an underscore takes precedence over a reverse reference.
        if self.reverse
            && let Some(forward) = schema.attribute_of(&underscored(&self.attr))
        {
            return Some((forward, false));
        }
        Some((schema.attribute_of(&self.attr)?, self.reverse))
    }
}

fn underscored(attr: &Keyword) -> Keyword {
    Keyword::new(match attr.namespace() {
        Some(namespace) => format!("{namespace}/_{}", attr.name()),
        None => format!("_{}", attr.name()),
    })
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
