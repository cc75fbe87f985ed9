//! Collects the reads of one computation, from any number of threads.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Entities, Read, ReadSet, Region, value_hash};
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::AttrId;
use crate::datoms::value::ValueRef;

/// Duplicates are not removed until there are this many reads.
const FIRST_COMPACTION: usize = 4096;
/// A list of entities is shared if it equals one of this many preceding lists.
const COMPARED_LISTS: usize = 16;

/// A read set under construction. Its memory is proportional to its limit at most.
pub struct Recorder {
    reads: Mutex<Reads>,
    /// where the reads of restricted values and of their predicates go, if they are kept apart
    pub(crate) under_policy: Option<[Arc<Recorder>; 2]>,
}

#[derive(Default)]
struct Reads {
    /// by ascending attribute
    entities: Vec<(Option<AttrId>, Vec<u64>)>,
    values: Vec<(AttrId, u64)>,
    words: Vec<(AttrId, u64)>,
    regions: Vec<Region>,
    /// the number of keys and regions above, including duplicates
    held: usize,
    next_compaction: usize,
    /// the number of keys and regions that were ever recorded
    total: usize,
    limit: usize,
    has_overflowed: bool,
}

impl Recorder {
    /// Creates a recorder. Beyond `limit` distinct keys and regions, it keeps only the attributes that are read.
    #[must_use]
    pub fn new(limit: usize) -> Recorder {
        let reads = Mutex::new(Reads { limit, next_compaction: FIRST_COMPACTION, ..Reads::default() });
        Recorder { reads, under_policy: None }
    }

    /// Creates a recorder, and two more that take over from it: for the values that a policy restricts, and for the
    /// predicates of that policy. The last keeps only attributes.
    #[must_use]
    pub fn by_policy(limit: usize) -> [Arc<Recorder>; 3] {
        let [restricted, predicates] = [limit, 0].map(|limit| Arc::new(Recorder::new(limit)));
        let under_policy = Some([restricted.clone(), predicates.clone()]);
        [Arc::new(Recorder { under_policy, ..Recorder::new(limit) }), restricted, predicates]
    }

    /// The number of keys and regions that were recorded, including duplicates.
    #[must_use]
    pub fn count(&self) -> usize {
        self.reads().total
    }

    /// Removes and returns the reads so far, and whether they exceeded the limit.
    #[must_use]
    pub fn finish(&self) -> (ReadSet, bool) {
        let mut reads = self.reads();
        reads.compact();
        (reads.take(), reads.has_overflowed)
    }

    /// Moves the reads so far to `out`, unsorted and with duplicates. For a few reads, this is much cheaper than
    /// [`Recorder::finish`].
    pub(crate) fn drain_into(&self, out: &mut Vec<Read>) {
        let reads = &mut *self.reads();
        for (a, entities) in &mut reads.entities {
            out.extend(entities.drain(..).map(|e| Read::Entity(*a, e)));
        }
        out.extend(reads.values.drain(..).map(|(a, hash)| Read::Value(a, hash)));
        let searched = reads.words.drain(..).map(|(a, _)| Region::of(Some(a)));
        out.extend(reads.regions.drain(..).chain(searched).map(|region| Read::Region(Box::new(region))));
        reads.held = 0;
    }

    /// Records a read of the values of `attribute` for each of `entities`.
    pub(crate) fn entities(&self, attribute: Option<AttrId>, entities: &[u64]) {
        let mut reads = self.reads();
        let at = reads.entities.binary_search_by_key(&attribute, |(a, _)| *a).unwrap_or_else(|at| {
            reads.entities.insert(at, (attribute, Vec::new()));
            at
        });
        reads.entities[at].1.extend_from_slice(entities);
        reads.grew(entities.len());
    }

    /// Records a read of the entities that have each of `values` for `attribute`.
    pub(crate) fn values<'a>(&self, attribute: AttrId, values: impl ExactSizeIterator<Item = ValueRef<'a>>) {
        self.hashes(attribute, values.map(|value| value_hash(&value)));
    }

    pub(super) fn hashes(&self, attribute: AttrId, hashes: impl ExactSizeIterator<Item = u64>) {
        let (mut reads, count) = (self.reads(), hashes.len());
        reads.values.extend(hashes.map(|hash| (attribute, hash)));
        reads.grew(count);
    }

    /// Records a search for the words with these `keys`.
    pub(crate) fn words(&self, attribute: AttrId, keys: &[u64]) {
        let mut reads = self.reads();
        reads.words.extend(keys.iter().map(|key| (attribute, *key)));
        reads.grew(keys.len());
    }

    /// Records a read of `region`.
    pub(crate) fn region(&self, region: Region) {
        match (region.entity(), region.attribute.zip(region.value())) {
            (Some(e), value) if value.is_some() || region.has_all_values() => {
                self.entities(region.attribute, &[e]);
            }
            (_, Some((a, value))) if region.has_all_entities() => {
                self.values(a, [value.as_ref()].into_iter())
            }
            _ => {
                let mut reads = self.reads();
                reads.regions.push(region);
                reads.grew(1);
            }
        }
    }

    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.reads.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reads {
    fn grew(&mut self, count: usize) {
        self.total += count;
        self.held += count;
        if self.held >= self.next_compaction {
            self.compact();
        }
    }

    fn compact(&mut self) {
        for (_, entities) in &mut self.entities {
            entities.sort_unstable();
            entities.dedup();
        }
        for keys in [&mut self.values, &mut self.words] {
            keys.compact().sort_unstable();
            keys.dedup();
        }
        self.regions.compact().sort_by_key(|region| (region.attribute, *region.entities.start()));
        self.regions.dedup();
        let entities: usize = self.entities.iter().map(|(_, entities)| entities.len()).sum();
        self.held = entities + self.values.len() + self.words.len() + self.regions.len();
        if self.held > self.limit {
            self.regions = self.take().widened().regions.into();
            (self.held, self.has_overflowed) = (self.regions.len(), true);
        }
        self.next_compaction = FIRST_COMPACTION.max(self.held * 2);
    }

    /// The reads, which must be compact.
    fn take(&mut self) -> ReadSet {
        let mut entities: Vec<Entities> = Vec::with_capacity(self.entities.len());
        for (attribute, list) in self.entities.drain(..).filter(|(_, list)| !list.is_empty()) {
            let equal = entities.iter().rev().take(COMPARED_LISTS).find(|(_, other)| **other == *list);
            entities.push((attribute, equal.map_or_else(|| list.into(), |(_, other)| other.clone())));
        }
        self.held = 0;
        let (values, regions) = (std::mem::take(&mut self.values), std::mem::take(&mut self.regions));
        let words = std::mem::take(&mut self.words).into();
        ReadSet { entities: entities.into(), values: values.into(), words, regions: regions.into() }
    }
}
