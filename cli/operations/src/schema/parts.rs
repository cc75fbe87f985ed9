//! Splits a schema file whose changes are too large for one speculation into parts that can be checked separately.

use std::collections::{HashMap, HashSet};

use annals_edn::Keyword;

use super::changes::{Pairs, Wanted};
use super::definition::{
    ALWAYS, ATTRIBUTE_PREDICATES, CARDINALITY, Definition, Definitions, ENTITY_PREDICATES, FUNCTION, MEMBERS,
    ON_DELETE, PROPERTIES, REQUIRED, TARGET, UNIQUE,
};

/// The size of the definitions that a part adds to the first.
const PART_BYTES: usize = 256 << 10;
/// The properties whose change existing data can violate.
const CHECKED: [&str; 9] = [
    CARDINALITY,
    UNIQUE,
    ATTRIBUTE_PREDICATES,
    REQUIRED,
    ENTITY_PREDICATES,
    ALWAYS,
    FUNCTION,
    TARGET,
    ON_DELETE,
];

type Meanings<'a> = HashMap<&'a Keyword, &'a Definition>;

/// The first part has the renames, and everything that existing data can violate. Each later one adds some other changes to it.
pub fn split(pairs: &Pairs<'_>, unfilled: &[Keyword]) -> Vec<Wanted> {
    let (wanted, meanings) = (pairs.wanted, pairs.meanings());
    let former: HashSet<&Keyword> = wanted.definitions.values().flat_map(|want| &want.renamed_from).collect();
    let (mut first, mut others, mut bytes) = (Vec::new(), Vec::<Vec<&Definition>>::new(), PART_BYTES);
    for (want, have) in pairs.iter() {
        let differs = |property: &str| have.is_none_or(|have| pairs.differs(want, have, property));
        let is_checked = match have {
            Some(_) => CHECKED.into_iter().any(differs) || unfilled.contains(&want.ident),
            None => applies_to_data(want, pairs, &meanings),
        };
        if is_checked || !want.renamed_from.is_empty() || former.contains(&want.ident) {
            first.push(want);
        } else if PROPERTIES.iter().any(|(property, _)| differs(property)) {
            if bytes >= PART_BYTES {
                others.push(Vec::new());
                bytes = 0;
            }
            bytes += want.ident.as_str().len()
                + want.properties().map(|(key, value)| key.len() + value.to_string().len()).sum::<usize>();
            others.last_mut().into_iter().for_each(|part| part.push(want));
        }
    }
    let part = |more: Vec<&Definition>| Wanted {
        definitions: with_dependencies([&first[..], &more].concat(), &wanted.definitions, &meanings),
        reusable: wanted.reusable.clone(),
        may_drop_history: wanted.may_drop_history,
    };
    [Vec::new()].into_iter().chain(others).map(part).collect()
}

/// Whether a new composite or spec applies to entities that exist.
fn applies_to_data(want: &Definition, pairs: &Pairs<'_>, meanings: &Meanings<'_>) -> bool {
    let exists = |definition: &Definition| {
        pairs.existing(definition).is_some() || !pairs.wanted.definitions.contains_key(&definition.ident)
    };
    let named = |definition: &Definition, property: &str| {
        definition.names_in(property).into_iter().filter_map(|name| meanings.get(&name).copied())
    };
    let has_old_member = |definition: &Definition| named(definition, MEMBERS).any(exists);
    has_old_member(want) || named(want, ALWAYS).any(|trigger| exists(trigger) || has_old_member(trigger))
}

/// `todo`, and the definitions of the file that they name, directly or not.
fn with_dependencies<'a>(
    mut todo: Vec<&'a Definition>,
    all: &'a Definitions,
    meanings: &Meanings<'_>,
) -> Definitions {
    let mut definitions = Definitions::new();
    while let Some(definition) = todo.pop() {
        if definitions.insert(definition.ident.clone(), definition.clone()).is_none() {
            let names = definition.properties().flat_map(|(property, _)| definition.names_in(property));
            todo.extend(names.filter_map(|name| all.get(&meanings.get(&name)?.ident)));
        }
    }
    definitions
}
