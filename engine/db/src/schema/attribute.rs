//! The definition of an attribute.

use std::sync::Arc;

use annals_edn::Keyword;

use super::built_in::MAX_ELEMENTS;
use crate::datoms::id::AttrId;
use crate::datoms::value::ValueType;

/// How many values an entity may have for an attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cardinality {
    /// At most one.
    One,
    /// A set.
    Many,
}

/// What happens when a new entity asserts a value that already exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Unique {
    /// The new entity resolves to the existing one (upsert).
    Identity,
    /// The transaction is rejected.
    Value,
}

/// The slot definition of a tuple attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TupleKind {
    /// Derived by the transactor from these attributes.
    Composite(Arc<[AttrId]>),
    /// These types, slot by slot.
    Heterogeneous(Arc<[ValueType]>),
    /// One type, 2–8 slots.
    Homogeneous(ValueType),
}

/// One attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attribute {
    /// its id
    pub id: AttrId,
    /// its newest ident
    pub ident: Keyword,
    /// the value type; `None` if values may have any type, which only schema-on-read databases allow
    pub value_type: Option<ValueType>,
    /// one or many
    pub cardinality: Cardinality,
    /// identity, value or neither
    pub unique: Option<Unique>,
    /// `:db/index`
    pub indexed: bool,
    /// its values are parts of the entity
    pub component: bool,
    /// history is not kept
    pub no_history: bool,
    /// `:db/fulltext`
    pub fulltext: bool,
    /// the slot definition of a tuple
    pub tuple: Option<TupleKind>,
}

impl Attribute {
    /// A placeholder attribute without datoms: cardinality one, and no value type. Its id is never allocated.
    #[must_use]
    pub fn unused(ident: Keyword) -> Attribute {
        Attribute::free(AttrId(MAX_ELEMENTS), ident)
    }

    /// An untyped attribute of cardinality one: each value has its own type.
    pub(crate) fn free(id: AttrId, ident: Keyword) -> Attribute {
        Attribute {
            id,
            ident,
            value_type: None,
            cardinality: Cardinality::One,
            unique: None,
            indexed: false,
            component: false,
            no_history: false,
            fulltext: false,
            tuple: None,
        }
    }

    /// True if users can read it from AVET: it is unique or indexed.
    #[must_use]
    pub fn in_avet(&self) -> bool {
        self.indexed || self.unique.is_some()
    }

    /// True if it is stored in the AVET tree, either for users or to look up reverse references.
    #[must_use]
    pub fn kept_in_avet(&self) -> bool {
        self.in_avet() || self.is_ref()
    }

    /// True if searches use an index of its words.
    pub(crate) fn has_word_index(&self) -> bool {
        self.fulltext && self.value_type == Some(ValueType::String)
    }

    /// Its values are references to entities.
    #[must_use]
    pub fn is_ref(&self) -> bool {
        self.value_type == Some(ValueType::Ref)
    }
}
