//! The schema of every database at t 0. It is part of the format and is never stored. docs/design/writing.md#entity-ids
//! describes the id layout.
//!
//! It consists of the datoms that describe the built-in attributes, and the schema derived from them. It is not a
//! transaction: t 0 is never committed and has no `:db/txInstant`. An empty database seeds its novelty with [`datoms`]
//! and its schema with [`Schema::bootstrap`].

use std::sync::{Arc, LazyLock};

use annals_edn::Keyword;
use rustc_hash::FxHashMap;

pub use super::built_in::*;
use super::{Attribute, Cardinality, Checks, IdentNames, Schema, TupleKind};
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::value::{Value, ValueType};

/// The datoms at t 0, in EAVT order. They are not in the log, but scans return them like any others.
#[must_use]
pub fn datoms() -> &'static [Datom] {
    static DATOMS: LazyLock<Vec<Datom>> = LazyLock::new(build_datoms);
    &DATOMS
}

fn build_datoms() -> Vec<Datom> {
    let mut datoms = Vec::with_capacity(256);
    let mut fact = |e: EntityId, a: AttrId, v: Value| datoms.push(Datom { e, a, v, t: T(0), added: true });
    for (e, ident) in IDENTS {
        fact(*e, attr::IDENT, Value::Keyword(Keyword::new(*ident)));
    }
    for ty in ValueType::ALL {
        let ident = format!("db.type/{}", ty.name());
        fact(type_entity(ty), attr::IDENT, Value::Keyword(Keyword::new(ident)));
    }
    for attribute in attributes() {
        for (a, v) in properties(&attribute) {
            fact(attribute.id.entity(), a, v);
        }
        fact(PART_DB, attr::INSTALL_ATTRIBUTE, Value::Ref(attribute.id.entity()));
    }
    for part in [PART_DB, PART_TX, PART_USER] {
        fact(PART_DB, attr::INSTALL_PARTITION, Value::Ref(part));
    }
    datoms.compact().sort_by(|x, y| Index::Eavt.cmp(&x.as_ref(), &y.as_ref()));
    datoms
}

fn properties(attribute: &Attribute) -> Vec<(AttrId, Value)> {
    let cardinality = match attribute.cardinality {
        Cardinality::One => CARDINALITY_ONE,
        Cardinality::Many => CARDINALITY_MANY,
    };
    let mut facts = vec![
        (attr::IDENT, Value::Keyword(attribute.ident.clone())),
        (attr::CARDINALITY, Value::Ref(cardinality)),
    ];
    facts.extend(attribute.value_type.map(|ty| (attr::VALUE_TYPE, Value::Ref(type_entity(ty)))));
    if attribute.unique.is_some() {
        facts.push((attr::UNIQUE, Value::Ref(UNIQUE_IDENTITY)));
    }
    if attribute.value_type == Some(ValueType::Tuple) {
        facts.push((attr::TUPLE_TYPE, Value::Keyword(Keyword::new("db.type/keyword"))));
    }
    if attribute.indexed {
        facts.push((attr::INDEX, Value::Boolean(true)));
    }
    facts
}

fn attributes() -> impl Iterator<Item = Attribute> {
    ATTRIBUTES.iter().map(|&(id, ident, value_type, cardinality, unique)| Attribute {
        id: AttrId(id),
        ident: Keyword::new(ident),
        value_type: Some(value_type),
        cardinality,
        unique,
        indexed: AttrId(id) == attr::TX_INSTANT,
        component: false,
        no_history: false,
        fulltext: false,
        tuple: (value_type == ValueType::Tuple).then_some(TupleKind::Homogeneous(ValueType::Keyword)),
    })
}

impl Schema {
    /// The schema at t 0.
    #[must_use]
    pub fn bootstrap() -> Arc<Schema> {
        static SCHEMA: LazyLock<Arc<Schema>> = LazyLock::new(|| Arc::new(build_schema()));
        SCHEMA.clone()
    }
}

fn build_schema() -> Schema {
    let mut names = IdentNames::default();
    for datom in datoms() {
        if let (attr::IDENT, Value::Keyword(ident)) = (datom.a, &datom.v) {
            names.name(datom.e, ident);
        }
    }
    let attributes: FxHashMap<_, _> =
        attributes().map(|attribute| (attribute.id, Arc::new(attribute))).collect();
    Schema {
        attributes: Arc::new(attributes),
        names,
        next_element: FIRST_ELEMENT,
        composites: Vec::new(),
        checks: Checks::default(),
        ..Schema::default()
    }
}

#[cfg(test)]
mod tests {
    use super::super::Unique;
    use super::*;

    #[test]
    fn ids_below_the_first_element_are_distinct() {
        let mut seen = std::collections::HashSet::new();
        for datom in datoms().iter().filter(|datom| datom.a == attr::IDENT) {
            assert!(seen.insert(datom.e), "{:?} twice", datom.e);
            assert!(datom.e.as_attr().is_some_and(|a| a.0 < FIRST_ELEMENT));
        }
        assert_eq!(seen.len(), IDENTS.len() + ValueType::ALL.len() + ATTRIBUTES.len());
    }

    #[test]
    fn types_map_both_ways() {
        for ty in ValueType::ALL {
            assert_eq!(type_of_entity(type_entity(ty)), Some(ty));
        }
        assert_eq!(type_of_entity(CARDINALITY_ONE), None);
    }

    #[test]
    fn the_schema_describes_itself() {
        let schema = Schema::bootstrap();
        let ident = schema.attribute_of(&Keyword::new("db/ident")).expect("installed");
        assert_eq!((ident.id, ident.unique), (attr::IDENT, Some(Unique::Identity)));
        assert_eq!(schema.ident(attr::VALUE_TYPE.entity()), Some(&Keyword::new("db/valueType")));
        assert!(schema.attribute_of(&Keyword::new("db/add")).is_none());
    }
}
