//! Finds the entities that violate a constraint which a schema file adds.

use annals_client::Row;
use annals_edn::{Edn, Error, Keyword};

use super::changes::Pairs;
use super::definition::{
    ALWAYS, ATTRIBUTE_PREDICATES, Definition, ENTITY_PREDICATES, FUNCTION, MEMBERS, REQUIRED, UNIQUE,
};
use crate::export::reader::Reader;

/// The maximum number of violations that are shown for one constraint, and of entities for one value.
const SHOWN: usize = 10;
/// The maximum length of a value that is shown.
const VALUE_CHARS: usize = 60;

/// A constraint, and a query for its violations: rows of one or more entities, followed by their offending values.
pub struct Check {
    violation: String,
    query: String,
}

/// The checks of cardinality one, in the names that the database has now.
pub fn of_cardinalities(pairs: &Pairs<'_>) -> Vec<Check> {
    let narrowed = pairs.iter().filter_map(|(want, have)| Some((want, have?)));
    let narrowed = narrowed.filter(|(want, have)| have.is_many() && !want.is_many());
    let check = |(want, have): (&Definition, &Definition)| Check {
        violation: format!(
            "{} cannot have cardinality one, because these entities have several values",
            want.ident
        ),
        query: format!(
            "[:find ?e ?values :where [(q [:find ?e (count ?v) (min 3 ?v) :where [?e {} ?v]] $) [[?e ?n ?values]]] [(> ?n 1)]",
            have.ident
        ),
    };
    narrowed.map(check).collect()
}

/// The checks of the other constraints, for the database in which all definitions and functions of the file exist.
/// `unfilled` are the existing composites that some entities lack.
pub fn of_constraints(pairs: &Pairs<'_>, unfilled: &[Keyword]) -> Vec<Check> {
    let is_changed = |predicate: &Edn| {
        let name = predicate.as_symbol().map(|symbol| Keyword::new(symbol.as_str()));
        let function = name.and_then(|name| pairs.wanted.definitions.get(&name));
        function
            .is_some_and(|want| pairs.existing(want).is_none_or(|have| pairs.differs(want, have, FUNCTION)))
    };
    let mut checks = Vec::new();
    for (want, have) in pairs.iter() {
        let is_new = |property, item| have.is_none_or(|have| !have.items(property).contains(item));
        let may_have_values = have.is_some() || want.has(MEMBERS);
        let is_unchecked = have.is_none_or(|have| !have.has(UNIQUE)) || unfilled.contains(&want.ident);
        if want.has(UNIQUE) && may_have_values && is_unchecked {
            checks.push(duplicates(want));
        }
        for predicate in want.items(ATTRIBUTE_PREDICATES).iter().filter(|_| have.is_some()) {
            if is_new(ATTRIBUTE_PREDICATES, predicate) || is_changed(predicate) {
                checks.push(Check {
                    violation: format!("these values of {} do not satisfy {predicate}", want.ident),
                    query: format!("[:find ?e ?v :where [?e {} ?v] (not [({predicate} ?v)])", want.ident),
                });
            }
        }
        for trigger in want.items(ALWAYS) {
            let spec = |violation: String, clause: String| Check {
                violation: format!("these entities with {trigger} {violation}, as {} requires", want.ident),
                query: format!("[:find ?e :where [?e {trigger}] (not {clause})"),
            };
            let unchecked = |property| {
                let items = want.items(property).iter();
                items
                    .filter(move |item| is_new(ALWAYS, trigger) || is_new(property, item) || is_changed(item))
            };
            checks.extend(
                unchecked(REQUIRED).map(|name| spec(format!("do not have {name}"), format!("[?e {name}]"))),
            );
            checks.extend(
                unchecked(ENTITY_PREDICATES)
                    .map(|name| spec(format!("do not satisfy {name}"), format!("[({name} ?e)]"))),
            );
        }
    }
    checks
}

/// A composite is computed from its members, because it may not be backfilled yet. Missing members are equal.
fn duplicates(want: &Definition) -> Check {
    let members = want.items(MEMBERS);
    let (values, clauses) = if members.is_empty() {
        ("?v".to_owned(), format!("[?e {} ?v]", want.ident))
    } else {
        let any: String = members.iter().map(|member| format!(" [?e {member}]")).collect();
        let slots =
            members.iter().enumerate().map(|(at, member)| format!(" [(get-else $ ?e {member} :nil) ?v{at}]"));
        let values: Vec<String> = (0..members.len()).map(|at| format!("?v{at}")).collect();
        (values.join(" "), format!("(or{any}){}", slots.collect::<String>()))
    };
    let groups = format!("[:find {values} (count ?e) (min {SHOWN} ?e) :where {clauses}]");
    Check {
        violation: format!("{} cannot be unique, because these entities share a value", want.ident),
        query: format!(
            "[:find ?entities {values} :where [(q {groups} $) [[{values} ?n ?entities]]] [(> ?n 1)]"
        ),
    }
}

/// Runs the checks, and describes the violations of each that has any.
///
/// # Errors
/// A query fails.
pub async fn find(reader: &Reader<'_>, pairs: &Pairs<'_>, checks: &[Check]) -> Result<Vec<String>, Error> {
    let mut problems = Vec::new();
    for check in checks {
        let rows = reader.rows(&format!("{} :limit {}]", check.query, SHOWN + 1), &[]).await?;
        let mut problem = format!("{}:", check.violation);
        for row in rows.iter().take(SHOWN) {
            problem.push_str(&format!("\n    {}", violation(reader, pairs, row).await?));
        }
        if rows.len() > SHOWN {
            problem.push_str("\n    and more");
        }
        problems.extend((!rows.is_empty()).then_some(problem));
    }
    Ok(problems)
}

/// `[:user/id 1] [:user/id 2]: "ann@example.org"`. An entity without a unique value is shown as its id.
async fn violation(reader: &Reader<'_>, pairs: &Pairs<'_>, row: &Row) -> Result<String, Error> {
    let ids = row[0].as_seq().or(row[0].as_set()).unwrap_or(&row[..1]);
    let ids: Vec<String> = ids.iter().map(Edn::to_string).collect();
    let keys = pairs.installed.definitions.values().filter(|have| have.has(UNIQUE) && !have.has(MEMBERS));
    let keys: String = keys.map(|key| format!(" {}", key.ident)).collect();
    let pulled =
        reader.client.pull(reader.database, &format!("[:db/id{keys}]"), &ids, &Default::default()).await?;
    let name = |(id, entity): (&String, &Edn)| {
        let key = entity.as_map().unwrap_or_default().iter().find(|(key, value)| {
            !value.is_collection() && key.as_keyword().is_some_and(|key| key.as_str() != "db/id")
        });
        key.map_or_else(|| id.clone(), |(key, value)| format!("[{key} {value}]"))
    };
    let names: Vec<String> = ids.iter().zip(&pulled).map(name).collect();
    let values: Vec<String> = row[1..].iter().map(shown).collect();
    Ok(if values.is_empty() { names.join(" ") } else { format!("{}: {}", names.join(" "), values.join(" ")) })
}

fn shown(value: &Edn) -> String {
    match value.to_string() {
        text if text == ":nil" => "nil".to_owned(),
        text if text.chars().count() > VALUE_CHARS => text.chars().take(VALUE_CHARS).chain(['…']).collect(),
        text => text,
    }
}
