//! Finds the entities that violate a constraint which a schema file adds.

use std::collections::{HashMap, HashSet};

use annals_client::Row;
use annals_edn::{Edn, Error, Keyword};

use super::changes::Pairs;
use super::definition::{
    ALWAYS, ATTRIBUTE_PREDICATES, Definition, ENTITY_PREDICATES, FUNCTION, MEMBERS, ON_DELETE, REQUIRED,
    TARGET, UNIQUE,
};
use crate::export::reader::Reader;

/// The maximum number of violations that are shown for one constraint, and of entities for one value.
const SHOWN: usize = 10;
/// The maximum length of a value that is shown.
const VALUE_CHARS: usize = 60;

/// The functions that return the identity of the writer.
const WRITER: [&str; 2] = ["annals/principal", "annals/claim"];

type Meanings<'a> = HashMap<&'a Keyword, &'a Definition>;

/// A constraint, and a query for its violations: rows of one or more entities, followed by their offending values.
pub struct Check {
    pub violation: String,
    /// It has no closing bracket, so that a limit can follow.
    pub query: String,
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
            "[:find ?e ?values :where [(q [:find ?e (count-distinct ?v) (min 3 ?v) :where [?e {} ?v]] $) [[?e ?n ?values]]] [(> ?n 1)]",
            have.ident
        ),
    };
    narrowed.map(check).collect()
}

/// The checks of the other constraints, for the database in which all definitions and functions of the file exist.
/// `unfilled` are the existing composites that some entities lack.
pub fn of_constraints(pairs: &Pairs<'_>, unfilled: &[Keyword]) -> Vec<Check> {
    let meanings = pairs.meanings();
    let changed = pairs.iter().filter(|(want, have)| match have {
        Some(have) => pairs.differs(want, have, FUNCTION) || pairs.outdated(want, have).is_some(),
        None => want.has(FUNCTION),
    });
    let changed = with_callers(pairs, &meanings, changed.map(|(want, _)| want.ident.clone()).collect());
    // These depend on who writes, so existing values cannot be judged by them.
    let of_writer = with_callers(pairs, &meanings, WRITER.into_iter().map(Keyword::new).collect());
    let is_among = |functions: &HashSet<Keyword>, item: &Edn| {
        let name = item.as_symbol().map(|symbol| Keyword::new(symbol.as_str()));
        name.and_then(|name| meanings.get(&name)).is_some_and(|function| functions.contains(&function.ident))
    };
    let mut checks = Vec::new();
    for (want, have) in pairs.outcome() {
        let is_new = |property, item: &Edn| have.is_none_or(|have| !have.items(property).contains(item));
        let unchecked = |property, is_all: bool| {
            let is_due = |item: &&Edn| is_all || is_new(property, item) || is_among(&changed, item);
            want.items(property)
                .iter()
                .filter(is_due)
                .filter(|item| !is_among(&of_writer, item))
                .collect::<Vec<_>>()
        };
        let is_unchecked = have.is_none_or(|have| !have.has(UNIQUE)) || unfilled.contains(&want.ident);
        if want.has(UNIQUE) && (have.is_some() || want.has(MEMBERS)) && is_unchecked {
            checks.push(duplicates(want));
        }
        checks.extend(have.and_then(|have| dangling_references(want, have, &meanings)));
        checks.extend(unchecked(ATTRIBUTE_PREDICATES, false).into_iter().map(|predicate| Check {
            violation: format!("these values of {} do not satisfy {predicate}", want.ident),
            query: format!("[:find ?e ?v :where [?e {} ?v] {}", want.ident, fails(predicate, "?v")),
        }));
        for trigger in want.items(ALWAYS) {
            let spec = |violation: String, clause: String| Check {
                violation: format!("these entities with {trigger} {violation}, as {} requires", want.ident),
                query: format!("[:find ?e :where {} {clause}", has(trigger, &meanings)),
            };
            for name in unchecked(REQUIRED, is_new(ALWAYS, trigger)) {
                checks.push(spec(format!("do not have {name}"), format!("(not {})", has(name, &meanings))));
            }
            for name in unchecked(ENTITY_PREDICATES, is_new(ALWAYS, trigger)) {
                checks.push(spec(format!("do not satisfy {name}"), fails(name, "?e")));
            }
        }
    }
    checks
}

/// The check of a reference that gets a rule, or another target.
fn dangling_references(want: &Definition, have: &Definition, meanings: &Meanings<'_>) -> Option<Check> {
    let is_checked = |it: &Definition| it.has(TARGET) || it.has(ON_DELETE);
    if !is_checked(want) || (is_checked(have) && want.get(TARGET) == have.get(TARGET)) {
        return None;
    }
    let (lack, clause) =
        match want.get(TARGET).filter(|it| it.as_keyword().is_some_and(|it| it.as_str() != "db/id")) {
            Some(target) => (format!("has no {target}"), has(target, meanings)),
            None => ("does not exist".to_owned(), "[?e _ _]".to_owned()),
        };
    Some(Check {
        violation: format!("{} of these entities refers to one that {lack}", want.ident),
        query: format!("[:find ?referrer ?e :where [?referrer {} ?e] (not {clause})", want.ident),
    })
}

/// Adds the stored functions that call one of `functions`, directly or not.
fn with_callers(
    pairs: &Pairs<'_>,
    meanings: &Meanings<'_>,
    mut functions: HashSet<Keyword>,
) -> HashSet<Keyword> {
    let bodies: Vec<_> = pairs.outcome().map(|(want, _)| (&want.ident, want.names_in(FUNCTION))).collect();
    loop {
        let is_listed = |name: &Keyword| functions.contains(meanings.get(name).map_or(name, |it| &it.ident));
        let callers =
            bodies.iter().filter(|(ident, names)| !functions.contains(*ident) && names.iter().any(is_listed));
        let callers: Vec<Keyword> = callers.map(|(ident, _)| (*ident).clone()).collect();
        if callers.is_empty() {
            return functions;
        }
        functions.extend(callers);
    }
}

/// A predicate passes only if it returns `true`.
pub fn fails(predicate: &Edn, argument: &str) -> String {
    format!("(not-join [{argument}] [({predicate} {argument}) ?result] [(true? ?result)])")
}

/// The clause that `?e` has an attribute. It has a composite once that is backfilled.
fn has(attribute: &Edn, meanings: &Meanings<'_>) -> String {
    match attribute.as_keyword().and_then(|name| meanings.get(name)).filter(|it| it.has(MEMBERS)) {
        Some(composite) => has_any(composite.items(MEMBERS)),
        None => format!("[?e {attribute}]"),
    }
}

fn has_any(attributes: &[Edn]) -> String {
    format!("(or{})", attributes.iter().map(|attribute| format!(" [?e {attribute}]")).collect::<String>())
}

/// A composite is computed from its members, because it may not be backfilled yet. Missing members are equal.
fn duplicates(want: &Definition) -> Check {
    let members = want.items(MEMBERS);
    let (values, clauses) = if members.is_empty() {
        ("?v".to_owned(), format!("[?e {} ?v]", want.ident))
    } else {
        let slots =
            members.iter().enumerate().map(|(at, member)| format!(" [(get-else $ ?e {member} :nil) ?v{at}]"));
        let values: Vec<String> = (0..members.len()).map(|at| format!("?v{at}")).collect();
        (values.join(" "), has_any(members) + &slots.collect::<String>())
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
