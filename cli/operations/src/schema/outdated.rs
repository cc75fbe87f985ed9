//! Finds the stored functions that 0.3.0 has installed and that the current rules for queries affect.
//!
//! The engine of this process reviews them on a copy of the schema, so that the servers can be of an earlier release.

use std::collections::BTreeMap;

use annals_edn::{Error, Keyword};

use super::definition::Definitions;
use crate::export::reader::Reader;

/// How the current rules affect a function.
#[derive(Clone, Debug)]
pub struct Outdated {
    /// The part of the body, and what is different.
    pub reason: String,
    /// Whether the body must be changed. Otherwise, it can be installed again as it is.
    pub is_rejected: bool,
}

/// The affected ones among the functions `unmarked` of a database with `definitions`.
///
/// # Errors
/// A request fails.
#[cfg(feature = "stores")]
pub(super) async fn find(
    reader: &Reader<'_>,
    definitions: &Definitions,
    unmarked: &[Keyword],
) -> Result<BTreeMap<Keyword, Outdated>, Error> {
    if unmarked.is_empty() {
        return Ok(BTreeMap::new());
    }
    let databases = reader.client.list_databases().await?;
    let options = databases.into_iter().find(|it| it.name == reader.database).and_then(|it| it.options);
    let flexibility = options.unwrap_or_default().schema_flexibility();
    let db = schema_copy::build(definitions, flexibility == annals_wire::v1::SchemaFlexibility::Read)?;
    let mut found = BTreeMap::new();
    for (name, change) in annals_query::outdated_functions(&db)? {
        if unmarked.contains(&name) {
            let is_rejected = matches!(change, annals_db::RuleChange::Rejected(_));
            found.insert(name, Outdated { reason: change.to_string(), is_rejected });
        }
    }
    Ok(found)
}

/// A build without the engine cannot review a function. The server rejects a call of an outdated one.
#[cfg(not(feature = "stores"))]
pub(super) async fn find(
    _: &Reader<'_>,
    _: &Definitions,
    _: &[Keyword],
) -> Result<BTreeMap<Keyword, Outdated>, Error> {
    Ok(BTreeMap::new())
}

#[cfg(feature = "stores")]
mod schema_copy {
    use annals_db::{Context, Db, Incarnation, Options, transact};
    use annals_edn::{Edn, Error, Keyword};
    use annals_query::Datalog;

    use crate::schema::definition::{
        CARDINALITY, Definition, Definitions, FUNCTION, MEMBERS, UNIQUE, VALUE_TYPE,
    };

    /// The properties on which the meaning of a query depends.
    const PROPERTIES: [&str; 9] = [
        VALUE_TYPE,
        "db/tupleType",
        "db/tupleTypes",
        MEMBERS,
        CARDINALITY,
        UNIQUE,
        "db/fulltext",
        "db/isComponent",
        FUNCTION,
    ];

    /// A database without data that has `definitions` and their former names. Like any replica, it stores bodies as they are.
    pub(super) fn build(definitions: &Definitions, is_schema_on_read: bool) -> Result<Db, Error> {
        let options = Options { schema_on_write: !is_schema_on_read, keep_history: true };
        let mut db = Db::empty(Incarnation::REPLICA, options);
        // A composite needs its members.
        let (composites, others): (Vec<_>, Vec<_>) = definitions.values().partition(|it| it.has(MEMBERS));
        for group in [others, composites] {
            let rounds = group.iter().map(|it| it.renamed_from.len() + 1).max().unwrap_or(0);
            for round in 0..rounds {
                let forms = Edn::vector(group.iter().filter_map(|it| form(it, round)).collect());
                let context = Context { functions: &Datalog::default(), ..Context::default() };
                db = db.apply(&transact(&db, &forms, &context)?)?;
            }
        }
        Ok(db)
    }

    /// The first round defines an entity, and each further one gives it its next name.
    fn form(definition: &Definition, round: usize) -> Option<Edn> {
        let name = |round: usize| -> Option<Edn> {
            let name: &Keyword = definition.renamed_from.iter().chain([&definition.ident]).nth(round)?;
            Some(Edn::keyword(name.as_str()))
        };
        let mut entries = vec![(Edn::keyword("db/ident"), name(round)?)];
        if round > 0 {
            entries.push((Edn::keyword("db/id"), name(round - 1)?));
            return Some(Edn::map(entries));
        }
        for property in PROPERTIES {
            entries.extend(definition.get(property).map(|value| (Edn::keyword(property), value.clone())));
        }
        Some(Edn::map(entries))
    }
}
