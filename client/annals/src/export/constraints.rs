//! The constraints that an export adds in its last records.
//!
//! Declared first, they would reject values that are older than they are, values whose writer they depend on, and entities
//! that an import creates in several steps.

use annals_edn::{Edn, Error, Keyword};

use super::reader::Reader;

pub const PREDICATES: &str = "db.attr/preds";
pub const ALWAYS: &str = "db.entity/always";
/// Both have cardinality many.
pub const CONSTRAINTS: [&str; 2] = [PREDICATES, ALWAYS];

/// The values of one of [`CONSTRAINTS`] for one entity.
pub struct Constraint {
    pub entity: i64,
    pub attribute: Keyword,
    pub values: Vec<Edn>,
}

/// All constraints of a database.
///
/// # Errors
/// A datoms request fails.
pub async fn read(reader: &Reader<'_>) -> Result<Vec<Constraint>, Error> {
    let mut all: Vec<Constraint> = Vec::new();
    for attribute in CONSTRAINTS {
        let mut facts = reader.scan(Some(&Keyword::new(attribute))).await?;
        while let Some((entity, attribute, value)) = facts.next().await? {
            match all.last_mut().filter(|last| (last.entity, &last.attribute) == (entity, &attribute)) {
                Some(last) => last.values.push(value),
                None => all.push(Constraint { entity, attribute, values: vec![value] }),
            }
        }
    }
    Ok(all)
}

/// The elements of a collection, or else the value itself.
pub fn items(value: &Edn) -> &[Edn] {
    value.as_seq().or(value.as_set()).unwrap_or(std::slice::from_ref(value))
}
