//! The definition of an attribute, an enumerated value, an entity spec, a stored function or a partition.

use std::collections::{BTreeMap, BTreeSet};

use annals_edn::{Edn, Keyword};
use annals_files::Attribute;

pub use crate::export::constraints::{ON_DELETE, TARGET};
use crate::export::idents::collect_names;

/// The type of an attribute.
pub const VALUE_TYPE: &str = "db/valueType";
/// Whether it has one value or many.
pub const CARDINALITY: &str = "db/cardinality";
/// The members of a composite.
pub const MEMBERS: &str = "db/tupleAttrs";
/// Its kind of uniqueness.
pub const UNIQUE: &str = "db/unique";
/// Whether it is indexed by value.
pub const INDEX: &str = "db/index";
/// Whether its past values are discarded.
pub const NO_HISTORY: &str = "db/noHistory";
/// The predicates of its values.
pub const ATTRIBUTE_PREDICATES: &str = "db.attr/preds";
/// The attributes that a spec requires.
pub const REQUIRED: &str = "db.entity/attrs";
/// The predicates of a spec.
pub const ENTITY_PREDICATES: &str = "db.entity/preds";
/// The attributes whose change applies a spec.
pub const ALWAYS: &str = "db.entity/always";
/// The body of a stored function.
pub const FUNCTION: &str = "db/fn";
/// The property that makes an entity a partition.
pub const PARTITION: &str = "db.install/_partition";
/// The documentation string.
pub const DOC: &str = "db/doc";
/// The key of the former names in a file.
pub const RENAMED_FROM: &str = "annals/renamed-from";

/// What the value of a property looks like.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// A keyword or a symbol.
    Name,
    /// `false` is the same as no value.
    Flag,
    /// A string.
    Text,
    /// Keywords in a significant order.
    Slots,
    /// A set of keywords, kept sorted.
    Names,
    /// A set of symbols, kept sorted.
    Symbols,
    /// A function body, kept as data.
    Body,
}

/// All properties, in the order in which they are written.
pub const PROPERTIES: [(&str, Shape); 19] = [
    (VALUE_TYPE, Shape::Name),
    ("db/tupleType", Shape::Name),
    ("db/tupleTypes", Shape::Slots),
    (MEMBERS, Shape::Slots),
    (CARDINALITY, Shape::Name),
    (UNIQUE, Shape::Name),
    (INDEX, Shape::Flag),
    ("db/fulltext", Shape::Flag),
    ("db/isComponent", Shape::Flag),
    (TARGET, Shape::Name),
    (ON_DELETE, Shape::Name),
    (NO_HISTORY, Shape::Flag),
    (ATTRIBUTE_PREDICATES, Shape::Symbols),
    (PARTITION, Shape::Name),
    (DOC, Shape::Text),
    (REQUIRED, Shape::Names),
    (ENTITY_PREDICATES, Shape::Symbols),
    (ALWAYS, Shape::Names),
    (FUNCTION, Shape::Body),
];

/// A schema, by ident.
pub type Definitions = BTreeMap<Keyword, Definition>;

/// The schema facts of one entity with an ident, in a form in which equal meanings are equal.
#[derive(Clone, Debug, PartialEq)]
pub struct Definition {
    /// Its name.
    pub ident: Keyword,
    /// Its former names, in ascending order.
    pub renamed_from: Vec<Keyword>,
    /// The file lists its own name as a former one, so it may have had that name before other entities did.
    pub has_retaken_name: bool,
    properties: BTreeMap<&'static str, Edn>,
}

impl Definition {
    /// A definition without properties.
    pub fn new(ident: Keyword) -> Definition {
        Definition { ident, renamed_from: Vec::new(), has_retaken_name: false, properties: BTreeMap::new() }
    }

    /// The value of `property`.
    pub fn get(&self, property: &str) -> Option<&Edn> {
        self.properties.get(property)
    }

    /// Whether `property` is set.
    pub fn has(&self, property: &str) -> bool {
        self.properties.contains_key(property)
    }

    /// The elements of a property with several values.
    pub fn items(&self, property: &str) -> &[Edn] {
        self.get(property).and_then(Edn::as_seq).unwrap_or_default()
    }

    /// Sets a property. Returns false if `value` does not have its shape.
    pub fn set(&mut self, (property, shape): (&'static str, Shape), value: &Edn) -> bool {
        let Some(value) = normalized(shape, value) else { return false };
        if value.as_bool() != Some(false) && value.as_vector().is_none_or(|items| !items.is_empty()) {
            self.properties.insert(property, value);
        }
        true
    }

    /// The properties that it has, in the order in which they are written.
    pub fn properties(&self) -> impl Iterator<Item = (&'static str, &Edn)> {
        PROPERTIES.iter().filter_map(|(property, _)| Some((*property, self.get(property)?)))
    }

    /// The names that a property could refer to, also in a function body.
    pub fn names_in(&self, property: &str) -> BTreeSet<Keyword> {
        let mut names = BTreeSet::new();
        self.get(property).into_iter().for_each(|value| collect_names(value, &mut names));
        names
    }

    /// Whether it defines an attribute.
    pub fn is_attribute(&self) -> bool {
        self.has(CARDINALITY)
    }

    /// Whether that attribute has cardinality many.
    pub fn is_many(&self) -> bool {
        self.get(CARDINALITY).and_then(Edn::as_keyword).is_some_and(|name| name.name() == "many")
    }

    /// The attribute that it defines, if any.
    pub fn attribute(&self) -> Option<Attribute> {
        let entries = self.properties().map(|(property, value)| (Edn::keyword(property), value.clone()));
        let ident = (Edn::keyword("db/ident"), Edn::keyword(self.ident.as_str()));
        Attribute::of(&Edn::map(entries.chain([ident]).collect())).filter(|_| self.is_attribute())
    }

    /// What it defines, for messages.
    pub fn kind(&self) -> &'static str {
        match () {
            () if self.has(MEMBERS) => "composite",
            () if self.is_attribute() => "attribute",
            () if self.has(FUNCTION) => "function",
            () if [REQUIRED, ENTITY_PREDICATES, ALWAYS].iter().any(|property| self.has(property)) => "spec",
            () if self.has(PARTITION) => "partition",
            () => "enum",
        }
    }
}

/// Whether the database defines this name itself.
pub fn is_built_in(ident: &Keyword) -> bool {
    let root = ident.namespace().and_then(|namespace| namespace.split('.').next());
    matches!(root, Some("db" | "annals")) && ident.as_str() != "annals/principal"
}

fn normalized(shape: Shape, value: &Edn) -> Option<Edn> {
    let set = |is_element: fn(&Edn) -> bool| {
        let mut items = value.as_seq().or(value.as_set()).unwrap_or(std::slice::from_ref(value)).to_vec();
        items.sort_by_cached_key(Edn::to_string);
        items.dedup();
        items.iter().all(is_element).then(|| Edn::vector(items))
    };
    match shape {
        Shape::Name => value.as_keyword().map(|_| value.clone()),
        Shape::Flag => value.as_bool().map(Edn::bool),
        Shape::Text => value.as_str().map(|_| value.clone()),
        Shape::Slots => {
            let slots = value.as_seq().filter(|slots| slots.iter().all(|slot| slot.as_keyword().is_some()));
            slots.map(|slots| Edn::vector(slots.to_vec()))
        }
        Shape::Names => set(|item| item.as_keyword().is_some()),
        Shape::Symbols => set(|item| item.as_symbol().is_some()),
        Shape::Body => {
            let body = value.as_str().map_or(Some(value.clone()), |text| annals_edn::read_one(text).ok())?;
            (body.as_map().is_some() || body.as_tagged().is_some()).then_some(body)
        }
    }
}
