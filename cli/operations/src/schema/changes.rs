//! Describes the differences between the definitions of a file and those of a database.

use std::collections::{BTreeMap, HashMap, HashSet};

use annals_edn::{Edn, Keyword};

use super::definition::{
    ALWAYS, ATTRIBUTE_PREDICATES, Definition, Definitions, ENTITY_PREDICATES, FUNCTION, MEMBERS, NO_HISTORY,
    ON_DELETE, PARTITION, PROPERTIES, RENAMED_FROM, REQUIRED, TARGET, VALUE_TYPE, is_built_in,
};
use super::file::body;
use super::installed::Installed;
use super::outdated::Outdated;
use super::renames::{self, Assignment, Decided};

/// The properties that cannot change once an attribute exists.
const FIXED: [&str; 4] = [VALUE_TYPE, "db/tupleType", "db/tupleTypes", MEMBERS];

/// A schema file, and what the user allows in order to apply it.
pub struct Wanted {
    /// The definitions, by name.
    pub definitions: Definitions,
    /// The former names that may be given to other entities.
    pub reusable: Vec<Keyword>,
    /// Whether `:db/noHistory` may be set on existing attributes.
    pub may_drop_history: bool,
}

/// The definitions of a file and of a database, in pairs.
pub struct Pairs<'a> {
    /// The schema of the file.
    pub wanted: &'a Wanted,
    /// The schema of the database.
    pub installed: &'a Installed,
    /// By the ident in the file.
    existing: BTreeMap<&'a Keyword, &'a Definition>,
    /// The ident in the file for each current ident that has one.
    targets: HashMap<&'a Keyword, &'a Keyword>,
    /// The current idents of the entities whose definition is a guess, each with that problem.
    ambiguous: Vec<(&'a Keyword, String)>,
}

impl<'a> Pairs<'a> {
    /// `decided` is from the previous step, if the file is being applied.
    pub fn of(wanted: &'a Wanted, installed: &'a Installed, decided: Option<&Decided>) -> Pairs<'a> {
        let Assignment { pairs, ambiguous } = renames::assign(&wanted.definitions, installed, decided);
        let existing = pairs.iter().map(|(want, have)| (&want.ident, *have)).collect();
        let targets = pairs.iter().map(|(want, have)| (&have.ident, &want.ident)).collect();
        Pairs { wanted, installed, existing, targets, ambiguous }
    }

    /// What the next step must keep to.
    pub fn decided(&self) -> Decided {
        self.targets.iter().map(|(have, want)| (self.installed.ids[*have], (*want).clone())).collect()
    }

    fn is_free(&self, have: &Definition) -> bool {
        !self.targets.contains_key(&have.ident)
    }

    /// The entity of the database that `want` defines, unless it is new.
    pub fn existing(&self, want: &Definition) -> Option<&'a Definition> {
        self.existing.get(&want.ident).copied()
    }

    /// Each wanted definition, with the installed one that corresponds to it.
    pub fn iter(&self) -> impl Iterator<Item = (&'a Definition, Option<&'a Definition>)> {
        self.wanted.definitions.values().map(|want| (want, self.existing(want)))
    }

    /// All definitions once the file is applied, with what they are now.
    pub fn outcome(&self) -> impl Iterator<Item = (&'a Definition, Option<&'a Definition>)> {
        self.iter().chain(self.extra().map(|have| (have, Some(have))))
    }

    /// The definition that each current and former name resolves to once the file is applied.
    pub fn meanings(&self) -> HashMap<&'a Keyword, &'a Definition> {
        let former = self.outcome().flat_map(|(want, have)| {
            let had = have.into_iter().flat_map(|have| have.renamed_from.iter().chain([&have.ident]));
            want.renamed_from.iter().chain(had).map(move |name| (name, want))
        });
        former.chain(self.outcome().map(|(want, _)| (&want.ident, want))).collect()
    }

    /// The definitions that only the database has.
    pub fn extra(&self) -> impl Iterator<Item = &'a Definition> {
        self.installed.definitions.values().filter(|have| self.is_free(have))
    }

    /// Whether a property differs. The members of a composite are compared as attributes, whatever their names.
    pub fn differs(&self, want: &Definition, have: &Definition, property: &str) -> bool {
        if property != MEMBERS {
            return want.get(property) != have.get(property);
        }
        let renamed = |name: &'_ Keyword| self.targets.get(name).copied().unwrap_or(name).clone();
        let members = have.items(MEMBERS).iter().filter_map(Edn::as_keyword).map(renamed);
        !members.eq(want.items(MEMBERS).iter().filter_map(Edn::as_keyword).cloned())
    }

    /// How the current rules affect a function of 0.3.0 that the file does not change.
    pub fn outdated(&self, want: &Definition, have: &Definition) -> Option<&'a Outdated> {
        if self.differs(want, have, FUNCTION) { None } else { self.installed.outdated.get(&have.ident) }
    }

    /// What applying the file changes: the renames, then the additions, then the altered properties.
    pub fn changes(&self) -> Vec<String> {
        let (mut renamed, mut added, mut altered) = (Vec::new(), Vec::new(), Vec::new());
        for (want, have) in self.iter() {
            let Some(have) = have else {
                added.push(format!("+ {} {}{}", want.kind(), want.ident, summary(want)));
                continue;
            };
            if self.ambiguous.iter().any(|(name, _)| **name == have.ident) {
                continue;
            }
            if have.ident != want.ident {
                renamed.push(format!("~ rename {} to {}", have.ident, want.ident));
            }
            let differing = PROPERTIES.iter().filter(|(property, _)| self.differs(want, have, property));
            altered.extend(differing.map(|(property, _)| alteration(want, have, property)));
            if let Some(outdated) = self.outdated(want, have).filter(|outdated| !outdated.is_rejected) {
                altered.push(format!(
                    "~ install {} again under the current rules: {}",
                    want.ident, outdated.reason
                ));
            }
        }
        [renamed, added, altered].concat()
    }

    /// The changes that are impossible or that the user has not allowed, each with a way out.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = Vec::from_iter(self.ambiguous.iter().map(|(_, problem)| problem.clone()));
        if !problems.is_empty() {
            return problems;
        }
        for (want, have) in self.iter() {
            problems.extend(self.name_problem(want, have));
            problems.extend(have.and_then(|have| self.retaking_problem(want, have)));
            problems.extend(have.and_then(|have| self.property_problem(want, have)));
            if let Some(outdated) =
                have.and_then(|have| self.outdated(want, have)).filter(|it| it.is_rejected)
            {
                problems.push(format!(
                    "{} must be corrected for the current rules: {}",
                    want.ident, outdated.reason
                ));
            }
        }
        let meanings = self.meanings();
        problems.extend(self.outcome().flat_map(|(want, have)| dangling_names(want, have, &meanings)));
        problems
    }

    fn name_problem(&self, want: &Definition, have: Option<&Definition>) -> Option<String> {
        let name = &want.ident;
        let is_other = |other: &&Definition| have.is_none_or(|have| have.ident != other.ident);
        let former =
            || want.renamed_from.iter().filter_map(|name| self.installed.resolve(name)).filter(is_other);
        if let Some(other) = former().find(|other| self.is_free(other)) {
            let now = &other.ident;
            return Some(match have {
                Some(have) => format!(
                    "{now} cannot be renamed to {name}, because that is {}, another entity; rename that one first, or \
                     correct :{RENAMED_FROM}",
                    have.ident
                ),
                None => format!("a former name of {name} now means {now}; add that to its :{RENAMED_FROM}"),
            });
        }
        let holder = self.installed.resolve(name).filter(is_other)?;
        let holder = self.targets.get(&holder.ident).copied().unwrap_or(&holder.ident);
        (!self.wanted.reusable.contains(name)).then(|| {
            format!(
                "{name} is a former name of {holder}, and clients may still use it for that; update the file, or give \
                 the name away with --reuse-name {name}"
            )
        })
    }

    /// Without the entry, a database from before both renames would give the values to the other entity.
    fn retaking_problem(&self, want: &Definition, have: &Definition) -> Option<String> {
        let (name, past) = (&want.ident, self.installed.past.get(&self.installed.ids[&have.ident])?);
        if want.has_retaken_name || have.ident == *name || !past.contains(name) {
            return None;
        }
        let other = self.wanted.definitions.values().find(|other| other.renamed_from.contains(name))?;
        Some(format!(
            "{} takes back the name {name}, which {} has had too; add {name} to its own :{RENAMED_FROM}",
            have.ident, other.ident
        ))
    }

    fn property_problem(&self, want: &Definition, have: &Definition) -> Option<String> {
        let name = &want.ident;
        if want.is_attribute() != have.is_attribute() || want.has(PARTITION) != have.has(PARTITION) {
            let (from, to) = (have.kind(), want.kind());
            return Some(format!("{name} cannot change from {from} to {to}; use another name"));
        }
        if let Some(property) = FIXED.iter().find(|property| self.differs(want, have, property)) {
            return Some(format!(
                "the :{property} of {name} cannot change; add another attribute and copy the values, as \
                 docs/schema-changes.md shows"
            ));
        }
        (want.has(NO_HISTORY) && !have.has(NO_HISTORY) && !self.wanted.may_drop_history)
            .then(|| format!(":{NO_HISTORY} discards the history of {name}; allow that with --drop-history"))
    }

    /// The former names that the file gives to exactly one definition, and that the database does not know yet.
    pub fn missing_former_names(&self) -> HashSet<&'a Keyword> {
        let mut counts = HashMap::<&Keyword, usize>::new();
        for name in self.wanted.definitions.values().flat_map(|want| &want.renamed_from) {
            *counts.entry(name).or_default() += 1;
        }
        let is_unused =
            |name| !self.wanted.definitions.contains_key(name) && self.installed.resolve(name).is_none();
        counts
            .into_iter()
            .filter(|(name, count)| *count == 1 && is_unused(*name))
            .map(|(name, _)| name)
            .collect()
    }
}

/// The predicates that would lose their function, and the attributes of a spec or a reference that would not exist.
fn dangling_names(
    want: &Definition,
    have: Option<&Definition>,
    meanings: &HashMap<&Keyword, &Definition>,
) -> Vec<String> {
    let mut problems = Vec::new();
    for name in
        [ATTRIBUTE_PREDICATES, ENTITY_PREDICATES].into_iter().flat_map(|property| want.names_in(property))
    {
        // A name without a namespace can also be that of a built-in function.
        if name.namespace().is_some() && meanings.get(&name).is_some_and(|function| !function.has(FUNCTION)) {
            problems.push(format!("{} has the predicate {name}, which would not be a function", want.ident));
        }
    }
    for property in [REQUIRED, ALWAYS, TARGET]
        .into_iter()
        .filter(|it| have.is_none_or(|have| have.get(it) != want.get(it)))
    {
        let is_missing =
            |name: &Keyword| !is_built_in(name) && !meanings.get(name).is_some_and(|it| it.is_attribute());
        let missing = want.names_in(property).into_iter().filter(is_missing);
        problems
            .extend(missing.map(|name| format!("{} lists {name}, which is not an attribute", want.ident)));
    }
    problems
}

/// The main properties of a new attribute: `: string, many, unique identity`.
fn summary(definition: &Definition) -> String {
    let Some(attribute) = definition.attribute() else { return String::new() };
    let value_type = definition.get(MEMBERS).map_or_else(|| attribute.value_type.to_string(), Edn::to_string);
    let flags =
        definition.properties().filter_map(|(property, value)| match (property, value.as_keyword()) {
            ("db/cardinality", _) => attribute.many.then(|| "many".to_owned()),
            (TARGET, Some(target)) => Some(format!("to {target}")),
            (ON_DELETE, Some(action)) => Some(format!("on delete {}", action.name())),
            ("db/unique", Some(unique)) => Some(format!("unique {}", unique.name())),
            _ => value.as_bool().map(|_| property.trim_start_matches("db/").to_owned()),
        });
    format!(": {}", [value_type].into_iter().chain(flags).collect::<Vec<_>>().join(", "))
}

fn alteration(want: &Definition, have: &Definition, property: &str) -> String {
    let start = format!("~ {} :{property}", want.ident);
    match (have.get(property), want.get(property)) {
        (from, to) if property == FUNCTION => {
            let lines = |sign: char, form: Option<&Edn>| -> String {
                let text = form.map(|form| body(form, 0)).unwrap_or_default();
                text.lines().map(|line| format!("\n    {sign} {line}")).collect()
            };
            format!("{start}{}{}", lines('-', from), lines('+', to))
        }
        (Some(from), Some(to)) => format!("{start} {to}, was {from}"),
        (Some(from), None) => format!("{start} removed, was {from}"),
        (None, to) => format!("{start} {}", to.map(Edn::to_string).unwrap_or_default()),
    }
}
