//! Writes facts as transaction data, with the ids of the copy.
//!
//! A new entity has its future id as its tempid, and the database allocates ids in the order in which tempids first appear.
//! Everything else refers to it by that id. The transaction names its own entity by id too, so it is rejected at any other t.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io::{Result, Write};

use annals_client::Edn;
use annals_edn::Node;

use super::ids::{Ids, counter, is_element};
use super::schema::{Fact, Schema};
use crate::export::references::{is_built_in, is_users};
use crate::history::log::TX_BASE;

/// The state of the copy after the transactions that have been written.
pub struct Encoder {
    pub schema: Schema,
    pub ids: Ids,
    t: i64,
}

impl Encoder {
    pub fn new(schema: Schema, is_schema_on_read: bool) -> Encoder {
        Encoder { schema, ids: Ids::new(is_schema_on_read), t: 0 }
    }

    /// Writes one transaction. `stamp` has the facts about the transaction itself that every part of it gets.
    pub fn write(&mut self, stamp: &[Fact], mut facts: Vec<Fact>, out: &mut impl Write) -> Result<()> {
        self.t += 1;
        let own = Edn::long(TX_BASE + self.t);
        let mut forms = self.forms_of(&own, stamp);
        let used = facts.iter().filter(|fact| fact.added && self.ids.is_new(fact.a));
        let created: BTreeSet<i64> = used.map(|fact| fact.a).collect();
        for &a in &created {
            // Attributes that are created by their use get their ids in the order in which they are first mentioned.
            self.ids.allocate(a);
            forms.push(retraction(own.clone(), self.attribute(a), Edn::keyword("db/id")));
        }
        facts.retain(|fact| !created.contains(&fact.e) && (fact.added || !self.ids.is_new(fact.e)));
        forms.extend(self.entities(facts));
        writeln!(out, "{}", Edn::vector(forms))
    }

    /// The entities that `facts` refer to, and that have no id and no facts. They need ids that no other entity gets.
    pub fn reserved(&self, facts: &[Fact]) -> Vec<i64> {
        let targets = facts.iter().flat_map(|fact| self.schema.targets(fact));
        let mut reserved = Vec::from_iter(targets.filter(|e| is_users(*e) && self.ids.is_new(*e)));
        if !reserved.is_empty() {
            let entities = facts.iter().map(|fact| fact.e).filter(|e| is_users(*e) && self.ids.is_new(*e));
            let mut counters: HashSet<i64> = entities.map(counter).collect();
            reserved.retain(|e| counters.insert(counter(*e)));
        }
        reserved
    }

    fn entities(&mut self, facts: Vec<Fact>) -> Vec<Edn> {
        let order = |e: i64| (!is_element(e), counter(e), e);
        let mut entities =
            BTreeMap::from_iter(self.reserved(&facts).into_iter().map(|e| (order(e), Vec::new())));
        for fact in facts {
            self.ids.mention(fact.e);
            fact.v.as_long().filter(|_| self.schema.element(fact.a).is_ref).inspect(|e| self.ids.mention(*e));
            entities.entry(order(fact.e)).or_default().push(fact);
        }
        let mut new = HashSet::new();
        for &(.., e) in entities.keys() {
            if self.ids.is_new(e) {
                self.ids.allocate(e);
                new.insert(e);
            }
        }
        let (mut forms, mut partitions) = (Vec::new(), Vec::new());
        for ((.., e), mut facts) in entities {
            if facts.is_empty() {
                let tempid = Edn::string(format!("reserves {}", self.ids.in_copy(e)));
                forms.push(retraction(tempid, Edn::keyword("db/doc"), Edn::string("")));
                continue;
            }
            let id =
                if new.contains(&e) { Edn::string(self.ids.in_copy(e).to_string()) } else { self.entity(e) };
            if new.contains(&e) && !facts.iter().any(|fact| fact.is("db/cardinality")) {
                partitions.extend(self.ids.forced_partition(e).map(|it| (id.clone(), Edn::long(it))));
            }
            facts.sort_by_key(|fact| (fact.added, fact.a));
            forms.extend(self.forms_of(&id, &facts));
        }
        if !partitions.is_empty() {
            forms.push(Edn::map(vec![(Edn::keyword("db/force-partition"), Edn::map(partitions))]));
        }
        forms
    }

    /// The retractions of one entity, and a map with its assertions.
    fn forms_of(&self, id: &Edn, facts: &[Fact]) -> Vec<Edn> {
        let (mut forms, mut entries) = (Vec::new(), vec![(Edn::keyword("db/id"), id.clone())]);
        for facts in facts.chunk_by(|one, other| (one.a, one.added) == (other.a, other.added)) {
            let (Fact { a, added, .. }, values) = (&facts[0], facts.iter().map(|fact| self.value(fact)));
            let attribute = self.attribute(*a);
            // As a key, such a name would mean a reverse reference.
            if !added || attribute.as_keyword().is_some_and(|name| name.name().starts_with('_')) {
                let operation = Edn::keyword(if *added { "db/add" } else { "db/retract" });
                forms.extend(
                    values.map(|v| Edn::vector(vec![operation.clone(), id.clone(), attribute.clone(), v])),
                );
            } else if self.schema.element(*a).is_many {
                entries.push((attribute, Edn::vector(values.collect())));
            } else {
                entries.extend(values.take(1).map(|value| (attribute.clone(), value)));
            }
        }
        forms.extend((entries.len() > 1).then(|| Edn::map(entries)));
        forms
    }

    fn attribute(&self, a: i64) -> Edn {
        self.schema
            .name(a)
            .map_or_else(|| Edn::long(self.ids.in_copy(a)), |it| Node::Keyword(it.clone()).into())
    }

    fn entity(&self, e: i64) -> Edn {
        if is_built_in(e) { self.attribute(e) } else { Edn::long(self.ids.in_copy(e)) }
    }

    fn value(&self, fact: &Fact) -> Edn {
        if let (true, Some(body)) = (fact.is("db/fn"), fact.v.as_str()) {
            return Edn::string(annals_edn::body_mark::exported(body));
        }
        let attribute = self.schema.element(fact.a);
        let convert = |value: &Edn, is_ref: bool| match value.node {
            Node::Long(e) if is_ref => self.entity(e),
            _ => value.clone(),
        };
        match fact.v.as_seq().filter(|_| !attribute.ref_slots.is_empty()) {
            Some(slots) => {
                Edn::vector(slots.iter().zip(&attribute.ref_slots).map(|(v, it)| convert(v, *it)).collect())
            }
            None => convert(&fact.v, attribute.is_ref),
        }
    }
}

fn retraction(entity: Edn, attribute: Edn, value: Edn) -> Edn {
    Edn::vector(vec![Edn::keyword("db/retract"), entity, attribute, value])
}
