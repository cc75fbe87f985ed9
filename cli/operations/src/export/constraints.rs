//! The constraints that an export adds in its last records.
//!
//! Declared first, they would reject values whose writer they depend on, and entities that an import creates in several
//! steps.

use annals_edn::{Edn, Error, Keyword};

use super::reader::Reader;

pub const PREDICATES: &str = "db.attr/preds";
pub const ALWAYS: &str = "db.entity/always";
/// The attribute that the target of a checked reference must have.
pub const TARGET: &str = "db.ref/target";
/// What the deletion of that target does.
pub const ON_DELETE: &str = "db.ref/onDelete";
/// The first two have cardinality many. A database has the other two only once it has used them.
pub const CONSTRAINTS: [&str; 4] = [PREDICATES, ALWAYS, TARGET, ON_DELETE];
/// The operation that exempts all existing data from the constraints that its transaction adds.
pub const CHECKED: &str = "[:db/checked \"annals.tx\"]";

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
    let mut all = Vec::new();
    for attribute in CONSTRAINTS {
        all.extend(of_attribute(reader, attribute).await?);
    }
    Ok(all)
}

/// The constraints that one of [`CONSTRAINTS`] states.
///
/// # Errors
/// A datoms request fails.
pub async fn of_attribute(reader: &Reader<'_>, attribute: &str) -> Result<Vec<Constraint>, Error> {
    // The scan of an unknown attribute is empty.
    let (mut facts, mut all) = (reader.scan(Some(&Keyword::new(attribute))).await?, Vec::<Constraint>::new());
    while let Some((entity, attribute, value)) = facts.next().await? {
        match all.last_mut().filter(|last| last.entity == entity) {
            Some(last) => last.values.push(value),
            None => all.push(Constraint { entity, attribute, values: vec![value] }),
        }
    }
    Ok(all)
}

/// The elements of a collection, or else the value itself.
pub fn items(value: &Edn) -> &[Edn] {
    value.as_seq().or(value.as_set()).unwrap_or(std::slice::from_ref(value))
}
