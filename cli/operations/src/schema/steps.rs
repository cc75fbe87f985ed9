//! Derives the next transaction that brings a database closer to a schema file.

use std::collections::BTreeMap;

use annals_edn::{Edn, Keyword, body_mark};

use super::changes::Pairs;
use super::definition::{
    ALWAYS, ATTRIBUTE_PREDICATES, CARDINALITY, Definition, ENTITY_PREDICATES, FUNCTION, INDEX, MEMBERS,
    ON_DELETE, PROPERTIES, REQUIRED, Shape, TARGET, UNIQUE,
};

/// The size from which the rest of a phase is left to the next transaction.
const MAX_STEP_BYTES: usize = 512 << 10;

/// The kinds of steps, in order. Each needs the ones before it to be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Renames to names that are free.
    Rename,
    /// New entities other than composites, and the changes that cannot conflict with data.
    Define,
    /// Cardinality one, which the members of a composite must have.
    Narrow,
    Composites,
    /// Function bodies, which are validated against the attributes.
    Functions,
    /// Uniqueness, predicates, specs and checked references, also those that are removed. Composites are backfilled
    /// before this phase.
    Constraints,
}

/// One transaction.
#[derive(Debug, PartialEq)]
pub struct Step {
    pub phase: Phase,
    forms: String,
    /// Whether the database would evaluate predicates or specs on existing data.
    is_constraining: bool,
}

impl Step {
    /// The transaction. If the data has been `checked` at some t, the database checks only what has changed since.
    pub fn tx_data(&self, checked: Option<u64>) -> String {
        match checked {
            Some(t) if self.is_constraining => format!("[{}[:db/checked {t}]]", self.forms),
            _ => format!("[{}]", self.forms),
        }
    }
}

/// The forms of each phase.
#[derive(Default)]
struct Forms(BTreeMap<Phase, Vec<String>>);

impl Forms {
    fn push(&mut self, phase: Phase, form: String) {
        self.0.entry(phase).or_default().push(form);
    }
}

/// The next step, or `None` if the file is applied. The pairs have no problems.
pub fn next(pairs: &Pairs<'_>) -> Option<Step> {
    let (mut forms, missing) = (Forms::default(), pairs.missing_former_names());
    for (want, have) in pairs.iter() {
        // Only a rename makes a former name resolve, so an entity takes each of them in turn.
        let name = want.renamed_from.iter().find(|name| missing.contains(name)).unwrap_or(&want.ident);
        let Some(have) = have else {
            create(want, name, &mut forms);
            continue;
        };
        let id = pairs.installed.ids[&have.ident];
        // In a chain of renames, the name becomes free in an earlier step.
        if have.ident != want.ident && !pairs.installed.definitions.contains_key(name) {
            forms.push(Phase::Rename, format!("[:db/add {id} :db/ident {name}]"));
        }
        for (property, shape) in
            PROPERTIES.into_iter().filter(|(property, _)| pairs.differs(want, have, property))
        {
            let (phase, changes) = alteration(id, (property, shape), want, have);
            // A name can be given away only together with the last change of what uses it.
            let uses_reused = pairs.wanted.reusable.iter().any(|name| have.names_in(property).contains(name));
            forms.push(if uses_reused { Phase::Define } else { phase }, changes);
        }
        if let (Some(_), Some(body)) = (pairs.outdated(want, have), want.get(FUNCTION)) {
            // With the mark, this also works while the leader runs 0.3.0.
            let text = Edn::string(format!("{body}{}", body_mark::CURRENT));
            forms.push(Phase::Functions, format!("[:db/add {id} :{FUNCTION} {text}]"));
        }
        // Uniqueness of existing values needs an index, which can go again afterward.
        if want.has(UNIQUE) && !have.has(UNIQUE) && !have.has(INDEX) && !want.has(INDEX) {
            forms.push(Phase::Define, format!("[:db/add {id} :{INDEX} true]"));
        }
    }
    let (phase, all) = forms.0.pop_first()?;
    let mut forms = String::new();
    for form in all {
        if forms.len() < MAX_STEP_BYTES {
            forms.extend([&form, "\n"]);
        }
    }
    if phase <= Phase::Composites {
        forms.extend(pairs.wanted.reusable.iter().map(|name| format!("[:db/reuse-name {name}]")));
    }
    let mut definitions = pairs.outcome().flat_map(|(want, have)| have.into_iter().chain([want]));
    let is_constraining = definitions.any(|it| it.has(ATTRIBUTE_PREDICATES) || it.has(ALWAYS));
    Some(Step { phase, forms, is_constraining })
}

/// Creates an entity under `name`, without the properties that belong to later phases.
fn create(want: &Definition, name: &Keyword, forms: &mut Forms) {
    let is_composite = want.has(MEMBERS);
    let mut map = format!("{{:db/ident {name}");
    for (property, value) in want.properties() {
        let is_later = matches!(
            property,
            FUNCTION | ATTRIBUTE_PREDICATES | REQUIRED | ENTITY_PREDICATES | ALWAYS | TARGET | ON_DELETE
        );
        if is_composite && property == UNIQUE && !want.has(INDEX) {
            map.push_str(&format!(" :{INDEX} true"));
        } else if !(is_later || is_composite && property == UNIQUE) {
            map.push_str(&format!(" :{property} {value}"));
        }
    }
    forms.push(if is_composite { Phase::Composites } else { Phase::Define }, map + "}");
}

fn alteration(
    id: i64,
    (property, shape): (&str, Shape),
    want: &Definition,
    have: &Definition,
) -> (Phase, String) {
    let add = |value: &Edn| format!("[:db/add {id} :{property} {value}]");
    if matches!(shape, Shape::Names | Shape::Symbols) {
        let (wanted, had) = (want.items(property), have.items(property));
        let gone = had.iter().filter(|item| !wanted.contains(item));
        // One string, so that a constraint is never missing between two transactions.
        let changes = gone.map(|item| format!("[:db/retract {id} :{property} {item}]"));
        let changes = changes.chain(wanted.iter().filter(|item| !had.contains(item)).map(add));
        return (Phase::Constraints, changes.collect());
    }
    let phase = match (property, want.has(property)) {
        (FUNCTION, true) => Phase::Functions,
        (UNIQUE | TARGET | ON_DELETE, _) | (FUNCTION, false) => Phase::Constraints,
        (INDEX, false) if want.has(UNIQUE) => Phase::Constraints,
        (CARDINALITY, _) if !want.is_many() => Phase::Narrow,

        _ => Phase::Define,
    };
    (phase, want.get(property).map_or_else(|| format!("[:db/retract {id} :{property}]"), add))
}
