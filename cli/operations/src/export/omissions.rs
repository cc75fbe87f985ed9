//! Counts the data that an export cannot represent, so that the command can report it.

use std::collections::BTreeMap;

use annals_client::Edn;
use annals_edn::Keyword;
use annals_files::{Attribute, Type};

use crate::options::FileFormat;

/// The number of attributes that one warning names.
const LISTED: usize = 10;
/// The properties that a column name states.
const IN_HEADER: [&str; 7] = [
    "db/ident",
    "db/valueType",
    "db/cardinality",
    "db/unique",
    "db/isComponent",
    "db/tupleType",
    "db/tupleTypes",
];

/// Why facts are not in an export.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Omission {
    /// Their entity is a transaction.
    Transaction,
    /// Their entity is a partition, or they annotate an attribute.
    Schema,
    /// Their attribute is built in and cannot be imported.
    System,
    /// They refer to an entity that has no record.
    Dangling,
    /// They are former names of partitions, or of attributes whose declarations are not exported.
    Alias,
}

/// The number of omitted facts by reason and attribute.
#[derive(Default)]
pub struct Omissions(BTreeMap<Omission, BTreeMap<Keyword, u64>>);

impl Omissions {
    /// Counts one fact.
    pub fn add(&mut self, reason: Omission, attribute: &Keyword) {
        *self.0.entry(reason).or_default().entry(attribute.clone()).or_default() += 1;
    }

    /// One warning per kind of thing that an export of `attributes` in `format` does not have.
    pub fn warnings(&self, attributes: &[(Attribute, Edn)], format: FileFormat) -> Vec<String> {
        let mut warnings = Vec::new();
        for (reason, counts) in &self.0 {
            let what = match reason {
                Omission::Transaction => "facts about transactions",
                Omission::Schema => "facts about attributes and partitions",
                Omission::System => "facts of built-in attributes",
                Omission::Dangling => "references to entities that have no exported facts",
                Omission::Alias => {
                    "former names of partitions, and of attributes whose declarations are not exported"
                }
            };
            warnings.extend(warning(what, counts.iter().map(|(ident, count)| format!("{ident} ({count})"))));
        }
        let untyped = attributes.iter().filter(|(attribute, _)| attribute.value_type == Type::Any);
        let what = match format {
            FileFormat::Edn => "which numbers are references, in attributes without a declared type",
            _ => "the value types of attributes without a declared type (EDN preserves them)",
        };
        warnings.extend(warning(what, untyped.map(|(attribute, _)| attribute.ident.to_string())));
        if matches!(format, FileFormat::Csv | FileFormat::Tsv) {
            let what = "schema properties that a table cannot represent (EDN and JSON preserve them)";
            warnings.extend(warning(what, attributes.iter().filter_map(beyond_header)));
        }
        warnings
    }
}

/// The attribute with those of its properties that a column name does not state, if it has any.
fn beyond_header((attribute, declaration): &(Attribute, Edn)) -> Option<String> {
    let set = declaration.as_map()?.iter().filter(|(_, value)| value.as_bool() != Some(false));
    let keys = set.filter_map(|(key, _)| key.as_keyword()).filter(|key| !IN_HEADER.contains(&key.as_str()));
    let keys: Vec<String> = keys.map(ToString::to_string).collect();
    (!keys.is_empty()).then(|| format!("{} ({})", attribute.ident, keys.join(" ")))
}

fn warning(what: &str, mut items: impl Iterator<Item = String>) -> Option<String> {
    let mut listed: Vec<String> = items.by_ref().take(LISTED).collect();
    listed.extend(Some(items.count()).filter(|more| *more > 0).map(|more| format!("and {more} more")));
    (!listed.is_empty()).then(|| format!("warning: not exported: {what}: {}", listed.join(", ")))
}
