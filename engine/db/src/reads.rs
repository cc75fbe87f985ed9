//! Read sets: which datoms a computation has asked for, whether or not they existed.
//!
//! If no datom that is committed later is in the read set of a computation, repeating it gives the same result. Changes
//! of the schema and of stored functions, and excisions, are the exceptions: those are read without being recorded. A
//! read set may include more than was read, but never less.
//!
//! A [`Recorder`] collects the reads of a database value (see `Db::recorded`), [`region`] describes index ranges, and
//! [`encoding`] has their bytes.

mod encoding;
mod recorder;
mod region;

use std::hash::Hasher;
use std::sync::Arc;

use rustc_hash::FxHasher;

use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::DatomRef;
use crate::datoms::id::AttrId;
use crate::datoms::value::ValueRef;
use crate::text::words;
pub use recorder::Recorder;
pub use region::Region;

/// An immutable set of possible datoms. An attribute of `None` stands for all attributes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReadSet {
    /// ascending entities by ascending attribute; equal lists are shared
    entities: Box<[Entities]>,
    /// attributes with the hash of a value, ascending
    values: Box<[(AttrId, u64)]>,
    /// attributes with the key of a word, ascending
    words: Box<[(AttrId, u64)]>,
    regions: Box<[Region]>,
}

/// One question of a computation.
pub(crate) enum Read {
    /// the values of an attribute, or of all attributes, for one entity
    Entity(Option<AttrId>, u64),
    /// the entities that have the value with this [`value_hash`]
    Value(AttrId, u64),
    Region(Box<Region>),
}

/// An attribute, and the entities whose values of it were read.
type Entities = (Option<AttrId>, Arc<[u64]>);

impl ReadSet {
    /// The read set that includes every datom.
    #[must_use]
    pub fn everything() -> ReadSet {
        ReadSet { regions: Box::new([Region::of(None)]), ..ReadSet::default() }
    }

    /// Whether asserting or retracting `datom` may change the result. O(log keys + regions).
    #[must_use]
    pub fn contains(&self, datom: &DatomRef<'_>) -> bool {
        let has_entity = |a: Option<AttrId>| {
            let at = self.entities.binary_search_by_key(&a, |(a, _)| *a);
            at.is_ok_and(|at| self.entities[at].1.binary_search(&datom.e.0).is_ok())
        };
        let has_value = || self.values.binary_search(&(datom.a, value_hash(&datom.v))).is_ok();
        has_entity(Some(datom.a))
            || has_entity(None)
            || (!self.values.is_empty() && has_value())
            || self.regions.iter().any(|region| region.contains(datom))
            || self.has_word_of(datom)
    }

    /// O(text), if words of the attribute were searched for.
    fn has_word_of(&self, datom: &DatomRef<'_>) -> bool {
        let words = &self.words[self.words.partition_point(|(a, _)| *a < datom.a)..];
        let words = &words[..words.partition_point(|(a, _)| *a == datom.a)];
        let mut is_found = false;
        for is_stemmed in
            [false, true].into_iter().filter(|it| words.iter().any(|(_, key)| is_stem_key(*key) == *it))
        {
            each_word_key(&datom.v, is_stemmed, &mut |key| {
                is_found |= words.binary_search(&(datom.a, key)).is_ok()
            });
        }
        is_found
    }

    /// For each attribute, the entities whose values were read, ascending.
    pub fn entities(&self) -> impl Iterator<Item = (Option<AttrId>, &[u64])> {
        self.entities.iter().map(|(a, entities)| (*a, &entities[..]))
    }

    /// The values whose entities were read, each as its attribute and its [`value_hash`], ascending.
    #[must_use]
    pub fn values(&self) -> &[(AttrId, u64)] {
        &self.values
    }

    /// The words that were searched for, each as its attribute and its key (see [`each_word_key`]), ascending.
    #[must_use]
    pub fn words(&self) -> &[(AttrId, u64)] {
        &self.words
    }

    /// All other reads.
    #[must_use]
    pub fn regions(&self) -> &[Region] {
        &self.regions
    }

    /// The number of keys and regions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entities().map(|(_, entities)| entities.len()).sum::<usize>()
            + self.values.len()
            + self.words.len()
            + self.regions.len()
    }

    /// Whether nothing was read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The approximate size on the heap.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let list = |(_, entities): &(_, Arc<[u64]>)| size_of_val(&**entities) / Arc::strong_count(entities);
        size_of_val(&*self.entities)
            + self.entities.iter().map(list).sum::<usize>()
            + size_of_val(&*self.values)
            + size_of_val(&*self.words)
            + size_of_val(&*self.regions)
    }

    /// The smallest superset that consists of whole attributes.
    #[must_use]
    pub fn widened(&self) -> ReadSet {
        let mut attributes: Vec<Option<AttrId>> = self.entities().map(|(a, _)| a).collect();
        attributes.extend(self.values.iter().chain(&self.words).map(|(a, _)| Some(*a)));
        attributes.extend(self.regions.iter().map(|region| region.attribute));
        attributes.compact().sort_unstable();
        attributes.dedup();
        ReadSet { regions: attributes.into_iter().map(Region::of).collect(), ..ReadSet::default() }
    }
}

/// Visits the key of each word of a string, or of each stem. Keys are not stable between releases.
pub fn each_word_key(value: &ValueRef<'_>, is_stemmed: bool, visit: &mut dyn FnMut(u64)) {
    if let ValueRef::String(text) = value {
        words::each_word(text, &mut |word, _| visit(words::key(word, is_stemmed)));
    }
}

/// Whether `key` is that of a stem.
#[must_use]
pub fn is_stem_key(key: u64) -> bool {
    key & 1 != 0
}

/// A hash that is equal for identical values. It is not stable between releases.
#[must_use]
pub fn value_hash(value: &ValueRef<'_>) -> u64 {
    let mut hasher = FxHasher::default();
    value.hash_identity(&mut hasher);
    hasher.finish()
}
