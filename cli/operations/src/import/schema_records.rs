//! The records of a file that change the schema.
//!
//! Such a change takes effect with the next transaction. The records after it must therefore not be in the same one: they
//! would get no composite, and escape its constraints.

use std::collections::{BTreeMap, HashSet};

use annals_edn::Edn;

use super::plan::Batch;
use crate::export::constraints::CONSTRAINTS;
use crate::export::schema::is_property;

/// The properties that determine what a write of an attribute does, apart from [`CONSTRAINTS`].
const BEHAVIOR: [&str; 4] = ["db/valueType", "db/cardinality", "db/unique", "db/isComponent"];
/// The properties of functions and specs. A new one has no effect until something uses it.
const CODE: [&str; 3] = ["db/fn", "db.entity/attrs", "db.entity/preds"];

/// The records by their indexes.
#[derive(Default)]
pub struct SchemaRecords {
    /// The declarations that precede all other records.
    pub leading: Vec<(usize, Edn)>,
    /// The records that only add a constraint, and follow all others.
    pub trailing: BTreeMap<usize, Edn>,
    /// The records that can change what later ones do.
    pub changes: HashSet<usize>,
    /// The declarations of unique attributes, wherever they are.
    pub keys: Vec<Edn>,
    /// The definitions of functions and specs.
    code: Vec<usize>,
    has_others: bool,
}

impl SchemaRecords {
    /// Examines the next record.
    pub fn add(&mut self, at: usize, form: &Edn) {
        let keys = || {
            form.as_map()
                .unwrap_or_default()
                .iter()
                .map(|(key, _)| key.as_keyword().map_or("", |key| key.as_str()))
        };
        self.has_others = self.has_others || form.get("db/valueType").is_none() || !keys().all(is_property);
        self.leading.extend((!self.has_others).then(|| (at, form.clone())));
        self.keys.extend(
            (form.get("db/unique").is_some() && form.get("db/valueType").is_some()).then(|| form.clone()),
        );
        match is_constraint(form) {
            true => drop(self.trailing.insert(at, form.clone())),
            false => self.trailing.clear(),
        }
        if keys().any(|key| BEHAVIOR.contains(&key) || CONSTRAINTS.contains(&key)) {
            self.changes.insert(at);
        } else if keys().any(|key| CODE.contains(&key)) {
            self.code.push(at);
        }
    }

    /// Notes a record that has no built-in attribute.
    pub fn add_data(&mut self) {
        self.has_others = true;
        self.trailing.clear();
    }

    /// Counts the functions and specs that `is_redefined` selects as changes.
    pub fn add_redefinitions(&mut self, is_redefined: impl Fn(usize) -> bool) {
        self.changes.extend(self.code.drain(..).filter(|at| is_redefined(*at)));
    }

    /// Whether `batch` has another record after a change.
    pub fn splits(&self, batch: &Batch) -> bool {
        let is_change = |at: &usize| self.changes.contains(at);
        !self.changes.is_empty()
            && batch
                .lines
                .iter()
                .map(|line| line.at)
                .skip_while(|at| !is_change(at))
                .any(|at| !is_change(&at))
    }
}

/// True for a record that has only an identifier and one of [`CONSTRAINTS`].
pub fn is_constraint(form: &Edn) -> bool {
    form.as_map().is_some_and(|entries| entries.len() == 2)
        && CONSTRAINTS.iter().any(|key| form.get(key).is_some())
}
