//! Resolves names that are local to a file: `#annals/name "e5"`, or any string under `db/id` in a table or JSON.
//!
//! Records may refer to each other in any order, but a tempid is local to one transaction. The file is therefore sent
//! in three passes. The first creates the named entities without their references. The second creates those that have
//! only references, in one transaction. The third adds the references and the remaining records. Transaction reports
//! map each name to its entity, also when a run is resumed.
//!
//! If the second pass is too large for one transaction, it allocates the ids first. The members of a unique composite are
//! sent together, because the incomplete keys of two entities could be equal.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use annals_edn::{Edn, Keyword, Node};
use annals_files::plan::{ID, NAME_TAG};

/// The entity id of each local name.
pub type Names = Arc<HashMap<String, u64>>;

/// The id of a name whose entity an earlier run has created, but the replay no longer reports, as after an excision.
pub const UNKNOWN_ID: u64 = u64::MAX;

/// Which part of a file is sent.
#[derive(Clone, Debug)]
pub enum Stage {
    /// The whole file, which has no local names.
    Whole,
    /// The attributes that do not refer to local names.
    Entities,
    /// Named records that consist only of references.
    Bare(Names),
    /// Instead of that: the allocation of their ids, followed by [`Stage::Linked`].
    Reserved,
    /// The same records, once they have ids.
    Linked(Names),
    /// The references to local names.
    References(Names),
}

/// The attributes that are members of a unique composite.
#[derive(Default)]
pub struct KeyMembers {
    all: HashSet<Keyword>,
    /// Those that are not unique themselves, and so are not needed to identify an entity.
    deferrable: HashSet<Keyword>,
}

impl KeyMembers {
    /// `declarations` has all attributes.
    pub fn of(declarations: &HashMap<Keyword, Edn>) -> KeyMembers {
        let is_unique = |declaration: &Edn| declaration.get("db/unique").is_some();
        let keys = declarations
            .values()
            .filter(|it| is_unique(it))
            .filter_map(|it| it.get("db/tupleAttrs")?.as_seq());
        let all: HashSet<Keyword> = keys.flatten().filter_map(Edn::as_keyword).cloned().collect();
        let deferrable =
            all.iter().filter(|member| !declarations.get(*member).is_some_and(is_unique)).cloned().collect();
        KeyMembers { all, deferrable }
    }

    /// Whether the members of a record wait for the last stage, because one of them refers to a local name.
    pub fn are_deferred(&self, form: &Edn) -> bool {
        let is_link = |(key, value): &(Edn, Edn)| {
            key.as_keyword().is_some_and(|key| self.all.contains(key)) && has_name(value)
        };
        !self.all.is_empty() && form.as_map().unwrap_or_default().iter().any(is_link)
    }
}

impl Stage {
    /// Distinguishes the transaction ids of different stages.
    pub fn mark(&self) -> &'static [u8] {
        match self {
            Stage::Whole => b"",
            Stage::Entities => b"entities",
            Stage::Bare(_) => b"bare",
            Stage::Reserved => b"reserved",
            Stage::Linked(_) => b"linked",
            Stage::References(_) => b"references",
        }
    }

    /// The names that earlier stages have resolved.
    pub fn names(&self) -> Option<&Names> {
        match self {
            Stage::Bare(names) | Stage::Linked(names) | Stage::References(names) => Some(names),
            Stage::Whole | Stage::Entities | Stage::Reserved => None,
        }
    }

    /// The part of an entity map that is sent in this stage. A record is `repeated` if an earlier one has the same
    /// name. It waits until the entity has an id, because a tempid is local to one transaction.
    pub fn part(&self, form: Edn, repeated: bool, members: &KeyMembers) -> Option<Edn> {
        if matches!(self, Stage::Whole) {
            return Some(form);
        }
        let defers = members.are_deferred(&form);
        let Node::Map(entries) = form.node else { return None };
        let (own, others): (Vec<_>, Vec<_>) = entries.into_iter().partition(|(key, value)| {
            key.as_keyword().is_some_and(|key| key.as_str() == ID) && name_in(value).is_some()
        });
        // The key may be a link, and only an entity that is identified can lose values.
        let has_links = others.iter().any(|(_, value)| has_name(value));
        let (links, plain): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|(_, value)| has_name(value) || (has_links && value.is_nil()));
        let is_deferred = |(key, _): &(Edn, Edn)| {
            defers && key.as_keyword().is_some_and(|key| members.deferrable.contains(key))
        };
        let none = Names::default();
        let (chosen, names) = match (self, own.is_empty(), plain.is_empty(), links.is_empty()) {
            (Stage::Entities | Stage::Reserved, false, ..) if repeated => return None,
            (Stage::References(names), false, false, _) if repeated => {
                (plain.into_iter().chain(links).collect(), names)
            }
            (Stage::Entities, true, false, true) | (Stage::Entities, false, false, _) => {
                (plain.into_iter().filter(|entry| !is_deferred(entry)).collect(), &none)
            }
            (Stage::Reserved, false, true, false) => (Vec::new(), &none),
            (Stage::Bare(names) | Stage::Linked(names), false, true, false) => (links, names),
            (Stage::References(names), false, false, false) => {
                (plain.into_iter().filter(is_deferred).chain(links).collect(), names)
            }
            (Stage::References(names), true, _, false) => (plain.into_iter().chain(links).collect(), names),
            _ => return None,
        };
        if let ([(_, name)], []) = (&own[..], &chosen[..]) {
            return name_in(name).map(reservation);
        }
        let entries = own.into_iter().chain(chosen);
        Some(Edn::map(entries.map(|(key, value)| (key, resolved(value, names))).collect()))
    }
}

/// An operation that allocates an id for the tempid `name`, and has no other effect.
fn reservation(name: &str) -> Edn {
    Edn::vector(vec![Edn::keyword("db/retract"), Edn::string(name), Edn::keyword("db/doc"), Edn::string("")])
}

/// The name that a record gives its entity.
pub fn name_of(form: &Edn) -> Option<&str> {
    form.get(ID).and_then(name_in)
}

/// The local name that `form` is.
pub fn name_in(form: &Edn) -> Option<&str> {
    form.as_tagged().filter(|(tag, _)| *tag == NAME_TAG).and_then(|(_, name)| name.as_str())
}

/// True if a value contains a local name.
pub fn has_name(form: &Edn) -> bool {
    match &form.node {
        Node::Tagged(..) => name_in(form).is_some(),
        Node::List(items) | Node::Vector(items) | Node::Set(items) => items.iter().any(has_name),
        Node::Map(entries) => entries.iter().any(|(_, value)| has_name(value)),
        _ => false,
    }
}

/// Replaces local names with entity ids. An unresolved name becomes a tempid.
fn resolved(form: Edn, names: &Names) -> Edn {
    if let Some(name) = name_in(&form) {
        if names.get(name) == Some(&UNKNOWN_ID) {
            // No entity has this ident, so nothing new is written with it.
            return Edn::keyword("annals.import/excised");
        }
        let id = names.get(name).and_then(|id| i64::try_from(*id).ok());
        return id.map_or_else(|| Edn::string(name), Edn::long);
    }
    let all = |items: Vec<Edn>| items.into_iter().map(|item| resolved(item, names)).collect();
    Edn::new(match form.node {
        Node::List(items) => Node::List(all(items)),
        Node::Vector(items) => Node::Vector(all(items)),
        Node::Set(items) => Node::Set(all(items)),
        Node::Map(entries) => {
            Node::Map(entries.into_iter().map(|(key, value)| (key, resolved(value, names))).collect())
        }
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use annals_edn::read_one;

    use super::*;

    fn parts(text: &str, repeated: bool) -> [Option<String>; 3] {
        let names = Names::new(HashMap::from([("a".to_owned(), 7), ("b".to_owned(), 8)]));
        let key = read_one("{:db/unique :db.unique/value :db/tupleAttrs [:k/number :k/owner]}").unwrap();
        let members = KeyMembers::of(&HashMap::from([(Keyword::new("k/key"), key)]));
        let stages = [Stage::Entities, Stage::Bare(names.clone()), Stage::References(names)];
        stages
            .map(|stage| stage.part(read_one(text).unwrap(), repeated, &members).map(|form| form.to_string()))
    }

    #[test]
    fn each_part_is_sent_once() {
        let some = |text: &str| Some(text.to_owned());
        let cases = [
            ("{:x 1}", [some("{:x 1}"), None, None]),
            ("{:db/id #annals/name \"a\" :x 1}", [some("{:db/id \"a\" :x 1}"), None, None]),
            (
                "{:db/id #annals/name \"a\" :x 1 :y (#annals/name \"b\")}",
                [some("{:db/id \"a\" :x 1}"), None, some("{:db/id 7 :y (8)}")],
            ),
            (
                "{:db/id #annals/name \"a\" :k/number 1 :k/owner #annals/name \"b\"}",
                [some("[:db/retract \"a\" :db/doc \"\"]"), None, some("{:db/id 7 :k/number 1 :k/owner 8}")],
            ),
            ("{:x 1 :y #annals/name \"b\"}", [None, None, some("{:x 1 :y 8}")]),
            ("{:db/id #annals/name \"c\" :y #annals/name \"b\"}", [None, some("{:db/id \"c\" :y 8}"), None]),
        ];
        for (text, expected) in cases {
            assert_eq!(parts(text, false), expected, "{text}");
        }
    }

    #[test]
    fn a_name_that_comes_again_is_the_same_entity() {
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(
            parts("{:db/id #annals/name \"a\" :x 1 :y #annals/name \"b\"}", true),
            [None, None, some("{:db/id 7 :x 1 :y 8}")]
        );
        assert_eq!(parts("{:db/id #annals/name \"a\" :x 1}", true), [None, None, some("{:db/id 7 :x 1}")]);
    }
}
