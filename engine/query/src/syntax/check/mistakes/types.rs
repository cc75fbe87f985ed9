//! What is known about the values of a variable before any data is read.

use std::fmt;
use std::ops::BitOr;

use annals_db::ValueType;
use annals_edn::{Edn, Node};

pub(crate) use crate::functions::conversion::Relation;
use crate::syntax::ast::SourceId;

/// A set of types. It says nothing about nil.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Types(u32);

/// The knowledge about one variable in one conjunction. The default is a variable that nothing restricts.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Kind {
    /// The types that an input, a function or a typed attribute gives it. Without any, an entity position gives it ids.
    pub held: Option<Types>,
    /// Whether every value stands for an entity, as an id, an ident or a lookup ref.
    pub is_entity: bool,
    /// The database that its entities belong to.
    pub source: Option<SourceId>,
    /// Whether only the callers of its rule determine its types.
    pub is_inherited: bool,
}

impl Types {
    pub(crate) const ANY: Types = Types(u32::MAX);
    /// Those of nil.
    pub(crate) const NONE: Types = Types(0);
    /// Maps, entities, characters, regular expressions, and sets whose elements are stored values.
    pub(super) const OTHER: Types = Types(1);
    /// Sets and maps that can contain identifiers.
    pub(super) const KEYED: Types = Types(1 << 16);
    /// Vectors, whatever their elements.
    pub(crate) const VECTOR: Types = Types::of(&[ValueType::Tuple]);
    pub(crate) const INTEGERS: Types = Types::of(&[ValueType::Long, ValueType::Ref, ValueType::BigInt]);
    pub(super) const FLOATS: Types = Types::of(&[ValueType::Float, ValueType::Double]);
    pub(super) const NUMBERS: Types =
        Types(Types::INTEGERS.0 | Types::FLOATS.0 | Types::of(&[ValueType::BigDec]).0);
    /// Idents and lookup refs.
    pub(crate) const NAMES: Types = Types::of(&[ValueType::Keyword, ValueType::Tuple]);

    pub(super) const fn of(types: &[ValueType]) -> Types {
        match types {
            [] => Types::NONE,
            [first, rest @ ..] => Types(1 << *first as u32 | Types::of(rest).0),
        }
    }

    /// The type of a literal. That of an unknown tag is not known.
    #[inline]
    pub(crate) fn of_form(form: &Edn) -> Types {
        Types::from(match &form.node {
            Node::Nil => return Types::NONE,
            Node::Char(_) => return Types::OTHER,
            Node::Set(_) | Node::Map(_) => return Types::KEYED,
            Node::Bool(_) => ValueType::Boolean,
            Node::Long(_) => ValueType::Long,
            Node::BigInt(_) => ValueType::BigInt,
            Node::Double(_) => ValueType::Double,
            Node::BigDec(_) => ValueType::BigDec,
            Node::Str(_) => ValueType::String,
            Node::Keyword(_) => ValueType::Keyword,
            Node::Symbol(_) => ValueType::Symbol,
            Node::Instant(_) => ValueType::Instant,
            Node::Uuid(_) => ValueType::Uuid,
            Node::List(_) | Node::Vector(_) => ValueType::Tuple,
            Node::Tagged(tag, _) => match tag.as_str() {
                "float" => ValueType::Float,
                "uri" => ValueType::Uri,
                "bytes" => ValueType::Bytes,
                "regex" => return Types::OTHER,
                _ => return Types::ANY,
            },
        })
    }

    pub(super) fn has(self, ty: ValueType) -> bool {
        self.meets(ty.into())
    }

    #[inline]
    pub(crate) fn meets(self, other: Types) -> bool {
        self.0 & other.0 != 0
    }

    pub(super) fn is_within(self, other: Types) -> bool {
        self.0 & !other.0 == 0
    }

    /// How many of the three kinds of numbers they include. `=` tells these apart.
    pub(super) fn number_kinds(self) -> usize {
        let kinds = [Types::INTEGERS, Types::FLOATS, ValueType::BigDec.into()];
        kinds.into_iter().filter(|kind| self.meets(*kind)).count()
    }

    /// The stored types among them.
    pub(super) fn stored(self) -> impl Iterator<Item = ValueType> {
        ValueType::ALL.into_iter().filter(move |ty| self.has(*ty))
    }

    /// The types whose values can be compared with some of these. All numbers can be ordered, but an integer equals no
    /// double or decimal.
    #[inline]
    pub(crate) fn comparable(self, relation: Relation) -> Types {
        let widened = |category: Types| if self.meets(category) { category } else { Types::NONE };
        let numbers = match relation {
            Relation::Equality => widened(Types::INTEGERS) | widened(Types::FLOATS),
            Relation::Order => widened(Types::NUMBERS),
        };
        self | numbers | widened(Types::OTHER | Types::KEYED)
    }

    /// Whether the result of comparing values of these types can depend on the values.
    pub(super) fn relates_to(self, other: Types, relation: Relation) -> bool {
        self.comparable(relation).meets(other)
    }

    /// The types of a value that is in both sets. If there are none, `newer` is kept, so that the clause which has
    /// given the older ones sees the conflict.
    fn narrowed(self, newer: Types) -> Types {
        if self == Types::ANY || !self.relates_to(newer, Relation::Equality) {
            return newer;
        }
        Types(self.0 & newer.comparable(Relation::Equality).0)
    }
}

impl From<ValueType> for Types {
    #[inline]
    fn from(ty: ValueType) -> Types {
        Types(1 << ty as u32)
    }
}

impl BitOr for Types {
    type Output = Types;

    #[inline]
    fn bitor(self, other: Types) -> Types {
        Types(self.0 | other.0)
    }
}

impl fmt::Display for Types {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |ty: ValueType| if ty == ValueType::Ref { "entity id" } else { ty.name() };
        match *self {
            Types::NONE => f.write_str("nil"),
            Types::NUMBERS => f.write_str("number"),
            _ if self.stored().next().is_none() => f.write_str("not a stored type"),
            _ => f.write_str(&Vec::from_iter(self.stored().map(name)).join(" or ")),
        }
    }
}

impl Kind {
    /// A value of which nothing is known. Even in an entity position, it can be an ident or a lookup ref.
    pub(super) const UNKNOWN: Kind = Kind::of(Types::ANY);

    pub(super) const fn of(types: Types) -> Kind {
        Kind { held: Some(types), is_entity: false, source: None, is_inherited: false }
    }

    /// A variable in an entity position of a pattern on `source`.
    pub(super) fn position(source: SourceId) -> Kind {
        Kind { is_entity: true, source: Some(source), ..Kind::default() }
    }

    /// An entity id of `source`, whatever else binds the variable.
    pub(super) fn id(source: SourceId) -> Kind {
        Kind { held: Some(ValueType::Ref.into()), ..Kind::position(source) }
    }

    /// The types of its values, as functions receive them.
    pub(super) fn types(self) -> Types {
        self.held.unwrap_or(if self.is_entity { ValueType::Ref.into() } else { Types::ANY })
    }

    /// The database of its entities, if it stands for entities and can hold their ids.
    pub(super) fn entities(self) -> Option<SourceId> {
        self.source.filter(|_| self.is_entity && self.types().meets(Types::INTEGERS))
    }

    /// Whether it can hold an ident or a lookup ref that a pattern would resolve.
    pub(super) fn may_be_name(self) -> bool {
        self.held.is_some_and(|types| types.meets(Types::NAMES))
    }

    /// The kind of a variable that both clauses restrict.
    pub(super) fn and(self, newer: Kind) -> Kind {
        let held = match (self.held, newer.held) {
            (Some(older), Some(newer)) => Some(older.narrowed(newer)),
            (older, newer) => older.or(newer),
        };
        Kind {
            held,
            is_entity: self.is_entity || newer.is_entity,
            source: if self.is_entity { self.source } else { newer.source.or(self.source) },
            is_inherited: self.is_inherited && newer.types() == Types::ANY,
        }
    }

    /// The kind of a variable that either of two clauses binds.
    pub(super) fn or(self, other: Kind) -> Kind {
        Kind {
            held: self.held.or(other.held).map(|_| self.types() | other.types()),
            is_entity: self.is_entity && other.is_entity,
            source: self.source.or(other.source),
            is_inherited: self.is_inherited || other.is_inherited,
        }
    }
}
