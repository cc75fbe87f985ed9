//! Tracks the newest event of values that are replaced frequently.
//!
//! Each increment of a counter adds two events, and a point read would have to traverse all of them to find the current
//! value. So this index records the newest event for each entity and attribute whose single value has been replaced in
//! this layer. Facts that are only asserted, as in an import, add no cost. Readers never wait: during an
//! insertion, which may have to grow the table, they search the runs instead.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock};

use rustc_hash::FxHashMap;

use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId};

/// The position of the newest event of each entity and attribute that had a value replaced.
#[derive(Debug, Default)]
pub(crate) struct ReplacedValues {
    positions: RwLock<FxHashMap<(u64, u32), u32>>,
    any: AtomicBool,
}

/// The number of positions written per lock acquisition.
const CHUNK: usize = 256;

impl ReplacedValues {
    /// The position of the newest event, if a value was ever replaced and the index is not being written. It may be
    /// later than the caller's basis. O(1).
    pub(crate) fn get(&self, e: EntityId, a: AttrId) -> Option<u32> {
        if !self.any.load(Ordering::Acquire) {
            return None;
        }
        self.positions.try_read().ok()?.get(&(e.0, a.0)).copied()
    }

    /// Records the events from position `start` on, before they are published. `one` identifies retractions of
    /// cardinality-one attributes.
    pub(crate) fn follow(&self, datoms: &[Datom], start: u32, one: impl Fn(&Datom) -> bool) {
        if !self.any.load(Ordering::Acquire) && datoms.iter().all(|datom| datom.added) {
            return;
        }
        let mut changes: Vec<((u64, u32), u32)> = Vec::new();
        {
            let held = self.positions.read().unwrap_or_else(PoisonError::into_inner);
            for (at, datom) in (start..).zip(datoms) {
                let key = (datom.e.0, datom.a.0);
                let again = changes.last().is_some_and(|(last, _)| *last == key);
                if again || held.contains_key(&key) || (!datom.added && one(datom)) {
                    changes.push((key, at));
                }
            }
        }
        for chunk in changes.chunks(CHUNK) {
            self.positions.write().unwrap_or_else(PoisonError::into_inner).extend(chunk.iter().copied());
        }
        if !changes.is_empty() {
            self.any.store(true, Ordering::Release);
        }
    }
}
