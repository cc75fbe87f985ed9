//! Makes the transactions of an exported history produce exactly the datoms that the original had.
//!
//! A history lists facts, and not the exceptions under which they were written. The original may have revived an entity,
//! kept a replaced component, reused a name, or added a constraint that older data violates. This adds the operations that
//! request those exceptions, to the transactions that may need them.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use annals_edn::{Edn, Keyword, read_one};

use super::file::DatedFile;
use crate::export::constraints::{ALWAYS, CHECKED, PREDICATES, items};
use crate::export::idents::MEMBERS;
use crate::failure::Failure;

const IDENT: &str = "db/ident";
const CARDINALITY: &str = "db/cardinality";
const COMPONENT: &str = "db/isComponent";
/// Stands for the id of an attribute that is built in or created by its first use, which a history does not state.
const UNDECLARED: i64 = -1;
/// The attributes whose assertion can add a constraint, or change what one means.
const CONSTRAINING: [&str; 7] =
    [IDENT, "db/unique", "db/fn", PREDICATES, ALWAYS, "db.entity/attrs", "db.entity/preds"];

/// What the transactions so far have left behind.
#[derive(Default)]
pub struct Replay {
    /// The entities whose last transaction has only retracted facts.
    emptied: HashSet<i64>,
    /// The entity that each current or former name resolves to.
    holders: HashMap<Keyword, i64>,
    /// The attributes that are components at some time, and have cardinality one at some time.
    tracked: HashSet<i64>,
    /// The current values of those attributes, by entity and attribute.
    references: HashMap<(i64, i64), HashSet<i64>>,
    /// The attributes that now have cardinality many.
    many: HashSet<i64>,
    /// Whether a predicate, a spec or a composite has been defined.
    has_constraints: bool,
}

/// An assertion or a retraction of a history.
struct Fact<'a> {
    e: i64,
    attribute: &'a Edn,
    /// A vector of values if the attribute has cardinality many.
    value: &'a Edn,
    added: bool,
}

impl Replay {
    /// Reads `file` to find the attributes whose values must be tracked.
    ///
    /// # Errors
    /// The file is invalid.
    pub fn of(file: &DatedFile) -> Result<Replay, Failure> {
        let (mut components, mut singles) = (HashSet::new(), HashSet::new());
        for transaction in file.transactions()? {
            let (_, form) = transaction?;
            if !form.text().contains(COMPONENT) && !form.text().contains(CARDINALITY) {
                continue;
            }
            let tx_data = read_one(form.text()).map_err(|error| form.failure(error))?;
            for fact in facts(&tx_data).iter().filter(|fact| fact.added) {
                if fact.is(COMPONENT) {
                    components.insert(fact.e);
                } else if fact.is(CARDINALITY) && !is_many(fact.value) {
                    singles.insert(fact.e);
                }
            }
        }
        Ok(Replay { tracked: &components & &singles, ..Replay::default() })
    }

    /// The next transaction of the history, with the operations that it needs at its end.
    pub fn complete<'a>(&mut self, text: &'a str) -> Cow<'a, str> {
        let (Ok(tx_data), Some(open)) = (read_one(text), text.strip_suffix(']')) else { return text.into() };
        let (facts, mut operations) = (facts(&tx_data), String::new());
        self.revive(&facts, &mut operations);
        self.detach(&facts, &mut operations);
        self.follow_schema(&facts, &mut operations);
        if operations.is_empty() { text.into() } else { format!("{open}{operations}]").into() }
    }

    fn revive(&mut self, facts: &[Fact<'_>], operations: &mut String) {
        let asserted: HashSet<i64> = facts.iter().filter(|fact| fact.added).map(|fact| fact.e).collect();
        for fact in facts {
            if !asserted.contains(&fact.e) {
                self.emptied.insert(fact.e);
            } else if self.emptied.remove(&fact.e) {
                operations.push_str(&format!("[:db/revive {}]", fact.e));
            }
        }
    }

    /// Retracts replaced components explicitly. If the original has deleted one, the history lists its retractions.
    fn detach(&mut self, facts: &[Fact<'_>], operations: &mut String) {
        if self.tracked.is_empty() {
            return;
        }
        for fact in facts {
            let id =
                fact.attribute.as_long().or_else(|| self.holders.get(fact.attribute.as_keyword()?).copied());
            let Some(a) = id.filter(|a| self.tracked.contains(a)) else { continue };
            let values = self.references.entry((fact.e, a)).or_default();
            let stated: HashSet<i64> = items(fact.value).iter().filter_map(Edn::as_long).collect();
            if fact.added && !self.many.contains(&a) {
                for old in std::mem::take(values).difference(&stated) {
                    operations.push_str(&format!("[:db/retract {} {} {old}]", fact.e, fact.attribute));
                }
            }
            match fact.added {
                true => values.extend(stated),
                false => stated.iter().for_each(|value| _ = values.remove(value)),
            }
            if values.is_empty() {
                self.references.remove(&(fact.e, a));
            }
        }
    }

    /// A change of the schema takes effect after its transaction, so this comes last.
    fn follow_schema(&mut self, facts: &[Fact<'_>], operations: &mut String) {
        let assertions = || facts.iter().filter(|fact| fact.added);
        for fact in assertions() {
            self.has_constraints |= [PREDICATES, ALWAYS, MEMBERS].iter().any(|name| fact.is(name));
            if let Some(name) = fact.attribute.as_keyword().filter(|name| !self.holders.contains_key(*name)) {
                self.holders.insert(name.clone(), UNDECLARED);
            }
            if let Some(name) = fact.value.as_keyword().filter(|_| fact.is(IDENT)) {
                let former_holder = self.holders.insert(name.clone(), fact.e);
                if former_holder.is_some_and(|holder| holder != fact.e) {
                    operations.push_str(&format!("[:db/reuse-name {name}]"));
                }
            } else if fact.is(CARDINALITY) && is_many(fact.value) {
                self.many.insert(fact.e);
            } else if fact.is(CARDINALITY) {
                self.many.remove(&fact.e);
            }
        }
        if self.has_constraints && assertions().any(|fact| CONSTRAINING.iter().any(|name| fact.is(name))) {
            operations.push_str(CHECKED);
        }
    }
}

impl Fact<'_> {
    fn is(&self, name: &str) -> bool {
        self.attribute.as_keyword().is_some_and(|attribute| attribute.as_str() == name)
    }
}

/// The facts of a transaction. The tempid of a new entity is its future id.
fn facts(tx_data: &Edn) -> Vec<Fact<'_>> {
    let id = |entity: &Edn| entity.as_long().or_else(|| entity.as_str()?.parse().ok());
    let mut facts = Vec::new();
    for form in tx_data.as_seq().unwrap_or_default() {
        if let Some([operation, entity, attribute, value]) = form.as_seq() {
            let added = *operation == Edn::keyword("db/add");
            facts.extend(id(entity).map(|e| Fact { e, attribute, value, added }));
        } else if let Some(e) = form.get("db/id").and_then(id) {
            let entries = form.as_map().unwrap_or_default().iter();
            facts.extend(entries.map(|(attribute, value)| Fact { e, attribute, value, added: true }));
        }
    }
    facts
}

fn is_many(cardinality: &Edn) -> bool {
    cardinality.as_keyword().is_some_and(|name| name.name() == "many")
}
