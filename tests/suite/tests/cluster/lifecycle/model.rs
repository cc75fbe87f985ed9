//! The model of a database: a list of transactions, from which every view is recomputed.

use std::collections::BTreeSet;
use std::rc::Rc;

use annals_client::Code;

use super::schema::{Attr, KEY, Kind, Policy, Schema, TENANT};

/// The id of a row that has not been committed yet.
pub const NEW: u64 = 0;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fact {
    pub e: u64,
    pub a: Attr,
    /// The value as EDN text.
    pub v: String,
}

pub type Facts = BTreeSet<Fact>;

/// Sorts by t, and retractions first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Datom {
    pub t: u64,
    pub added: bool,
    pub fact: Fact,
}

pub type Datoms = BTreeSet<Datom>;

/// Who reads a database.
#[derive(Clone, Copy, Debug)]
pub enum Reader {
    Admin,
    Tenant(&'static str, Policy),
}

#[derive(Clone)]
pub struct Model {
    pub keeps_history: bool,
    /// The datoms of the application's attributes that have not been excised.
    pub log: Datoms,
    /// The schema after each transaction.
    pub schemas: Vec<Rc<Schema>>,
}

impl Model {
    pub fn t(&self) -> u64 {
        self.schemas.len() as u64
    }

    pub fn schema(&self) -> Rc<Schema> {
        self.schemas.last().expect("a life begins with its schema").clone()
    }

    pub fn facts(&self) -> Facts {
        fold(&self.log)
    }

    /// The rows that exist, in the order of their creation.
    pub fn rows(&self) -> Vec<u64> {
        let mut keys: Vec<Fact> = self.facts().into_iter().filter(|fact| fact.a == KEY).collect();
        keys.sort_by_key(|key| (key.v.len(), key.v.clone()));
        keys.iter().map(|key| key.e).collect()
    }

    /// The log without the facts that were retracted while their attribute kept no history.
    pub fn history(&self) -> Datoms {
        let mut history = self.log.clone();
        for (assertion, retraction) in self.intervals() {
            let forgets = |end: &&Datom| self.schemas[end.t as usize - 1].attributes[end.fact.a].no_history;
            if let Some(retraction) = retraction.filter(forgets) {
                history.retain(|datom| datom != assertion && datom != retraction);
            }
        }
        history
    }

    /// Each assertion, with its retraction.
    fn intervals(&self) -> impl Iterator<Item = (&Datom, Option<&Datom>)> {
        let end = |start: &Datom| self.log.iter().find(|later| later.t > start.t && later.fact == start.fact);
        self.log.iter().filter(|datom| datom.added).map(move |start| (start, end(start)))
    }

    /// Tells whether `reader` can read a fact now, whether or not the fact is current.
    pub fn readable(&self, reader: Reader) -> impl Fn(&Fact) -> bool + use<> {
        let (facts, schema) = (self.facts(), self.schema());
        move |fact| match reader {
            Reader::Admin => true,
            Reader::Tenant(name, policy) => {
                facts.contains(&Fact { e: fact.e, a: TENANT, v: format!("{name:?}") })
                    && policy.permits(&schema, fact.a)
            }
        }
    }

    /// The facts after a transaction with these retractions and assertions, or the code of its rejection.
    pub fn evaluate(&self, retracted: &[Fact], asserted: &[Fact]) -> Result<Facts, Code> {
        let (schema, mut facts) = (self.schema(), self.facts());
        facts.retain(|fact| !retracted.contains(fact));
        for fact in asserted {
            facts.retain(|old| (old.e, old.a) != (fact.e, fact.a) || schema.kind(fact.a) == Kind::Tags);
            facts.insert(fact.clone());
        }
        for fact in retracted.iter().chain(asserted) {
            for a in schema.composites_of(fact.a) {
                recompute(&mut facts, &schema, fact.e, a);
            }
        }
        let tuples = facts.iter().filter(|fact| matches!(schema.kind(fact.a), Kind::Composite(_)));
        let mut seen = BTreeSet::new();
        if !tuples.map(|tuple| (tuple.a, &tuple.v)).all(|tuple| seen.insert(tuple)) {
            return Err(Code::UniqueConflict);
        }
        let exists = |id: &String| facts.iter().any(|key| key.a == KEY && key.e.to_string() == *id);
        match facts.iter().find(|fact| schema.on_delete(fact.a).is_some() && !exists(&fact.v)) {
            None => Ok(facts),
            Some(dangling) if asserted.contains(dangling) => Err(Code::ReferenceNotFound),
            Some(_) => Err(Code::EntityReferenced),
        }
    }

    /// Appends the transaction that leads to `after`.
    pub fn commit(&mut self, after: &Facts, schema: Rc<Schema>) {
        let (before, t) = (self.facts(), self.t() + 1);
        let changed = before.symmetric_difference(after);
        self.log.extend(changed.map(|fact| Datom { t, added: after.contains(fact), fact: fact.clone() }));
        self.schemas.push(schema);
    }

    /// Appends an excision of the facts that are `named` and were asserted before `cutoff`.
    pub fn excise(&mut self, named: impl Fn(&Fact) -> bool, cutoff: u64) {
        let spared = self.intervals().filter(|(start, _)| start.t >= cutoff || !named(&start.fact));
        self.log = spared.flat_map(|(start, end)| [Some(start), end]).flatten().cloned().collect();
        self.schemas.push(self.schema());
    }

    /// Drops the transactions after `t`. What they excised does not return.
    pub fn truncate(&mut self, t: u64) {
        self.log.retain(|datom| datom.t <= t);
        self.schemas.truncate(t as usize);
    }
}

/// The facts that are current after `datoms`.
pub fn fold<'a>(datoms: impl IntoIterator<Item = &'a Datom>) -> Facts {
    let mut facts = Facts::new();
    datoms.into_iter().for_each(|datom| apply(&mut facts, datom));
    facts
}

pub fn apply(facts: &mut Facts, datom: &Datom) {
    if datom.added {
        facts.insert(datom.fact.clone());
    } else {
        facts.remove(&datom.fact);
    }
}

/// Sets the composite `a` of row `e` from its members.
fn recompute(facts: &mut Facts, schema: &Schema, e: u64, a: Attr) {
    let Kind::Composite(members) = schema.kind(a) else { return };
    facts.retain(|fact| (fact.e, fact.a) != (e, a));
    let value = |member| facts.iter().find(|fact| (fact.e, fact.a) == (e, member)).map(|fact| fact.v.clone());
    if let slots @ ([Some(_), _] | [_, Some(_)]) = members.map(value) {
        let v = format!("[{}]", slots.map(|slot| slot.unwrap_or("nil".to_owned())).join(" "));
        facts.insert(Fact { e, a, v });
    }
}
