//! Finds the records that contradict a reverse attribute of another record.
//!
//! `{:line/id 1 :order/_lines [:order/id 7]}` adds a line to an order. A record that replaces the lines of that order without
//! it would remove the line again, so the later of the two is a conflict.

use std::collections::HashMap;
use std::hash::BuildHasher;

use annals_edn::{Edn, Error, Keyword, Node};
use annals_files::plan::ID;
use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use super::effect::entries;
use super::file::{Conflict, ImportFile};
use super::replacement::{Replacement, maps_in};

/// The hash of an attribute and a value that identify an entity.
type KeyHash = u64;

/// An entity that a reverse attribute adds to another one.
struct Member {
    /// The position of its record.
    at: usize,
    keys: Vec<KeyHash>,
}

struct Finder<'a> {
    replacement: &'a Replacement,
    /// By the entity and the attribute that they are added to, in the order of the file.
    members: FxHashMap<(KeyHash, Keyword), Vec<Member>>,
    conflicts: HashMap<usize, Conflict>,
}

/// The conflict of each record that has one.
///
/// # Errors
/// Those of [`ImportFile::each_entity`].
pub fn find(file: &ImportFile) -> Result<HashMap<usize, Conflict>, Error> {
    let mut finder =
        Finder { replacement: &file.replacement, members: FxHashMap::default(), conflicts: HashMap::new() };
    file.each_whole_entity(|_| true, |at, form| maps_in(&form).for_each(|map| finder.collect(at, map)))?;
    file.each_whole_entity(|_| true, |at, form| maps_in(&form).for_each(|map| finder.compare(at, map)))?;
    Ok(finder.conflicts)
}

impl Finder<'_> {
    /// Registers the entity of `map` as a member wherever its reverse attributes add it.
    fn collect(&mut self, at: usize, map: &Edn) {
        for (ident, owner) in entries(map) {
            let Some(attribute) = forward(ident) else { continue };
            for owner in keys_of(self.replacement, owner) {
                let member = Member { at, keys: keys_of(self.replacement, map) };
                let members = self.members.entry((owner, attribute.clone())).or_default();
                if let Some(first) = members.first()
                    && !self.replacement.is_list(&attribute)
                    && !first.keys.iter().any(|key| member.keys.contains(key))
                {
                    self.conflicts.insert(at, Conflict { first: first.at, attribute: attribute.clone() });
                } else {
                    members.push(member);
                }
            }
        }
    }

    /// Checks that each attribute that `map` replaces still has its members.
    fn compare(&mut self, at: usize, map: &Edn) {
        for owner in keys_of(self.replacement, map) {
            for (key, value) in map.as_map().unwrap_or_default() {
                let Some(attribute) = key.as_keyword() else { continue };
                let Some(members) = self.members.get(&(owner, attribute.clone())) else { continue };
                // A vector is a list of references, or else one lookup ref.
                let references = value.as_seq().or(value.as_set()).unwrap_or_default().iter().chain([value]);
                let listed = FxHashSet::from_iter(references.flat_map(|it| keys_of(self.replacement, it)));
                for member in members.iter().filter(|it| !it.keys.iter().any(|key| listed.contains(key))) {
                    let conflict = Conflict { first: at.min(member.at), attribute: attribute.clone() };
                    self.conflicts.entry(at.max(member.at)).or_insert(conflict);
                }
            }
        }
    }
}

/// `:order/lines` for `:order/_lines`.
fn forward(ident: &Keyword) -> Option<Keyword> {
    let name = ident.name().strip_prefix('_')?;
    Some(Keyword::new(ident.namespace().map_or(name.to_owned(), |namespace| format!("{namespace}/{name}"))))
}

/// The keys by which an entity map or a reference identifies its entity.
fn keys_of(replacement: &Replacement, form: &Edn) -> Vec<KeyHash> {
    let hashes = |map: &Edn| replacement.keys(map).map(|key| FxBuildHasher.hash_one(key)).collect();
    let attribute = match form.node {
        Node::Map(_) => return hashes(form),
        Node::Keyword(_) => "db/ident",
        _ => ID,
    };
    hashes(&Edn::map(vec![(Edn::keyword(attribute), form.clone())]))
}
