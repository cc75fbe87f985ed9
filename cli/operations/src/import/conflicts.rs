//! Finds the records that contradict an earlier one about the entity with some key. Importing both would lose a value.
//!
//! Only the records that can share a key are read. For each such key it holds the positions of the records that have added
//! an attribute, usually one, and parses them again when another record differs.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasher;

use annals_edn::{Edn, Error, Keyword};
use rustc_hash::{FxBuildHasher, FxHashMap};

use super::effect::Effect;
use super::file::{Conflict, Entities, ImportFile};
use super::replacement::{Replacement, is_built_in, maps_in};
use super::reverse;
use super::survey::Survey;

/// An entity map with one of its keys.
struct Description<'a> {
    key: (&'a Keyword, &'a Edn),
    map: &'a Edn,
}

struct Finder<'a> {
    replacement: &'a Replacement,
    entities: Entities<'a>,
    /// By the hash of a key, records that describe its entity, each with the hash of that map.
    seen: FxHashMap<u64, Vec<(u32, u64)>>,
}

/// The conflict of each record that has one. Such a record no longer counts as merged in `survey`.
///
/// # Errors
/// Those of [`ImportFile::each_entity`].
pub fn find(file: &ImportFile, survey: &mut Survey) -> Result<HashMap<usize, Conflict>, Error> {
    if !file.replacement.is_on {
        return Ok(HashMap::new());
    }
    let mut conflicts = if survey.has_reverse { reverse::find(file)? } else { HashMap::new() };
    if !survey.firsts.is_empty() || survey.has_indirect_keys {
        conflicts.extend(among_descriptions(file, survey)?);
    }
    for at in conflicts.keys() {
        survey.effects[*at] = Effect::Creates;
        survey.firsts.remove(at);
    }
    Ok(conflicts)
}

/// The conflicts between maps with the same key.
fn among_descriptions(file: &ImportFile, survey: &Survey) -> Result<HashMap<usize, Conflict>, Error> {
    let mut conflicts = HashMap::new();
    let repeated = HashSet::<usize>::from_iter(survey.firsts.iter().flat_map(|(at, first)| [*at, *first]));
    let mut finder = Finder {
        replacement: &file.replacement,
        entities: file.whole_entities(),
        seen: FxHashMap::default(),
    };
    file.each_whole_entity(
        |at| survey.has_indirect_keys || repeated.contains(&at),
        |at, form| conflicts.extend(finder.record(at, &form).map(|conflict| (at, conflict))),
    )?;
    Ok(conflicts)
}

impl Finder<'_> {
    /// Registers a record, unless it has a conflict.
    fn record(&mut self, at: usize, form: &Edn) -> Option<Conflict> {
        let mut registered = Vec::new();
        for description in self.descriptions(form).iter().filter(|_| !self.replacement.is_partial(form)) {
            let (key, digest) =
                (FxBuildHasher.hash_one(description.key), FxBuildHasher.hash_one(description.map));
            match self.adds_attribute(description, (key, digest)) {
                Ok(false) => {}
                Ok(true) => {
                    self.seen.entry(key).or_insert_with(|| Vec::with_capacity(1)).push((at as u32, digest));
                    registered.push(key);
                }
                Err(conflict) => {
                    registered.iter().for_each(|key| _ = self.seen.get_mut(key).and_then(Vec::pop));
                    return Some(conflict);
                }
            }
        }
        None
    }

    /// Whether `new` names an attribute that no earlier description of its entity does.
    fn adds_attribute(&mut self, new: &Description<'_>, (key, digest): (u64, u64)) -> Result<bool, Conflict> {
        let Some(earlier) = self.seen.get(&key) else { return Ok(true) };
        if earlier.iter().any(|(_, other)| *other == digest) {
            return Ok(false);
        }
        let mut unmatched =
            HashMap::<String, _>::from_iter(values(new.map).map(|(name, it)| (name.to_owned(), it)));
        for first in earlier.iter().map(|(first, _)| *first as usize) {
            let Ok(Some(form)) = self.entities.read(first) else { continue };
            for old in self.descriptions(&form).iter().filter(|old| old.key == new.key) {
                // In its own record, the map itself is next.
                if FxBuildHasher.hash_one(old.map) == digest {
                    continue;
                }
                for (attribute, value) in values(old.map) {
                    if unmatched.remove(attribute).is_some_and(|other| other != value) {
                        return Err(Conflict { first, attribute: Keyword::new(attribute) });
                    }
                }
            }
        }
        Ok(!unmatched.is_empty())
    }

    /// The maps of `form`, at any depth, that have a key and more.
    fn descriptions<'a>(&self, form: &'a Edn) -> Vec<Description<'a>> {
        let maps = maps_in(form).filter(|map| map.as_map().is_some_and(|entries| entries.len() > 1));
        maps.flat_map(|map| self.replacement.keys(map).map(move |key| Description { key, map })).collect()
    }
}

/// The attributes of a map with their values, nil included. A file may change the schema in steps, and [`reverse`]
/// checks the reverse attributes.
fn values(map: &Edn) -> impl Iterator<Item = (&str, &Edn)> {
    let all =
        map.as_map().unwrap_or_default().iter().filter_map(|(key, value)| Some((key.as_keyword()?, value)));
    all.filter(|(it, _)| !is_built_in(it) && !it.name().starts_with('_'))
        .map(|(it, value)| (it.as_str(), value))
}
