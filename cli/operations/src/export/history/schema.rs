//! The schema at each point of a history, as far as it determines how a fact must be stated.

use std::collections::{BTreeSet, HashMap};

use annals_client::Edn;
use annals_edn::{Keyword, Node};

use super::ids::is_element;

/// A datom with the ids of the original.
#[derive(Clone)]
pub struct Fact {
    pub e: i64,
    pub a: i64,
    /// Identifies a built-in attribute. Any other may have had another name at the time.
    pub name: Keyword,
    pub v: Edn,
    pub added: bool,
}

/// An attribute, a partition or a built-in ident.
#[derive(Clone, Default)]
pub struct Element {
    /// The last ident that it was given.
    name: Option<Keyword>,
    pub is_attribute: bool,
    pub is_many: bool,
    pub is_ref: bool,
    pub is_unique: bool,
    pub is_identity: bool,
    /// Which slots of a tuple are references.
    pub ref_slots: Vec<bool>,
    /// The members of a composite.
    pub members: Vec<i64>,
}

#[derive(Clone, Default)]
pub struct Schema {
    elements: HashMap<i64, Element>,
    /// What each current or former name of an element resolves to.
    holders: HashMap<Keyword, i64>,
    pub composites: BTreeSet<i64>,
    unknown: Element,
}

impl Fact {
    /// Whether it is of this built-in attribute.
    pub fn is(&self, name: &str) -> bool {
        self.name.as_str() == name
    }
}

impl Schema {
    pub fn element(&self, id: i64) -> &Element {
        self.elements.get(&id).unwrap_or(&self.unknown)
    }

    /// The name of an element, unless another entity has taken it.
    pub fn name(&self, id: i64) -> Option<&Keyword> {
        self.element(id).name.as_ref().filter(|name| self.holders.get(*name) == Some(&id))
    }

    /// The entity that the name of an element resolves to.
    pub fn holder(&self, name: &str) -> Option<i64> {
        self.holders.get(&Keyword::new(name)).copied()
    }

    /// The assertion of a built-in attribute.
    pub fn fact(&self, e: i64, name: &str, v: Edn) -> Fact {
        Fact { e, a: self.holder(name).unwrap_or_default(), name: Keyword::new(name), v, added: true }
    }

    /// The entities that a value refers to.
    pub fn targets(&self, fact: &Fact) -> impl Iterator<Item = i64> {
        let attribute = self.element(fact.a);
        let slots = fact.v.as_seq().unwrap_or_default().iter().zip(&attribute.ref_slots);
        let slots = slots.filter(|(_, is_ref)| **is_ref).map(|(slot, _)| slot);
        slots.chain(attribute.is_ref.then_some(&fact.v)).filter_map(Edn::as_long)
    }

    /// The redundant assertion of a member that makes the database compute the composite `tuple`. It also computes the
    /// other composites of that member, so the one is chosen that is in the fewest for which `is_unwanted` holds.
    pub fn backfill(&self, tuple: &Fact, is_unwanted: impl Fn(i64) -> bool) -> Option<Fact> {
        let unwanted = |a: i64| {
            let others = self.composites.iter().filter(|other| **other != tuple.a && is_unwanted(**other));
            others.filter(|other| self.element(**other).members.contains(&a)).count()
        };
        let slots = self.element(tuple.a).members.iter().zip(tuple.v.as_seq()?);
        let (a, v) = slots.filter(|(_, v)| !v.is_nil()).min_by_key(|(a, _)| unwanted(**a))?;
        Some(Fact { a: *a, v: v.clone(), ..tuple.clone() })
    }

    /// Applies the facts of one transaction, in which retractions precede the assertions that replace them.
    pub fn apply(&mut self, facts: &[Fact]) {
        for fact in facts.iter().filter(|fact| fact.added && fact.is("db/ident")) {
            let Node::Keyword(name) = &fact.v.node else { continue };
            if is_element(fact.e) {
                self.elements.entry(fact.e).or_default().name = Some(name.clone());
            }
            if is_element(fact.e) || self.holders.contains_key(name) {
                self.holders.insert(name.clone(), fact.e);
            }
        }
        for fact in facts.iter().filter(|fact| is_element(fact.e)) {
            let mut element = self.element(fact.e).clone();
            self.set(&mut element, fact);
            if !element.members.is_empty() {
                self.composites.insert(fact.e);
            }
            self.elements.insert(fact.e, element);
        }
    }

    fn set(&self, element: &mut Element, fact: &Fact) {
        let refers_to = |name| fact.added && fact.v.as_long() == self.holder(name);
        let is_ref =
            |value_type: &Edn| value_type.as_keyword().is_some_and(|it| it.as_str() == "db.type/ref");
        let items = fact.v.as_seq().unwrap_or_default().iter();
        match fact.name.as_str() {
            "db/valueType" => element.is_ref = refers_to("db.type/ref"),
            "db/cardinality" => {
                (element.is_attribute, element.is_many) = (true, refers_to("db.cardinality/many"))
            }
            "db/unique" => {
                (element.is_unique, element.is_identity) = (fact.added, refers_to("db.unique/identity"))
            }
            "db/tupleType" => element.ref_slots = vec![is_ref(&fact.v); u8::BITS as usize],
            "db/tupleTypes" => element.ref_slots = items.map(is_ref).collect(),
            "db/tupleAttrs" => {
                element.members = items.filter_map(|name| self.holder(name.as_keyword()?.as_str())).collect();
            }
            _ => {}
        }
    }
}
