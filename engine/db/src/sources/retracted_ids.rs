//! Remembers which entities have lost a fact, for databases whose indexes drop that history.

use rustc_hash::FxHashMap;

use crate::datoms::datom::Datom;
use crate::datoms::id::{EntityId, T};
use crate::datoms::value::Value;
use crate::schema::built_in::attr;

/// The entities with a retraction in a prefix of the log, unless they were excised afterward. Ids are mostly consecutive,
/// so they are stored as bits.
#[derive(Default)]
pub(crate) struct RetractedIds {
    /// the last transaction of the prefix
    pub(crate) last_read: T,
    /// one bit for each of 64 consecutive ids
    words: FxHashMap<u64, u64>,
}

impl RetractedIds {
    /// Reads the next datom of the log. The retractions of a transaction must precede its assertions.
    pub(crate) fn read(&mut self, datom: &Datom) {
        match (datom.added, datom.a, &datom.v) {
            (false, ..) => *self.words.entry(word(datom.e)).or_default() |= bit(datom.e),
            (true, attr::EXCISE | attr::EXCISE_PARTS, Value::Ref(excised)) => {
                self.words.entry(word(*excised)).and_modify(|bits| *bits &= !bit(*excised));
            }
            (true, ..) => {}
        }
    }

    pub(crate) fn contains(&self, e: EntityId) -> bool {
        self.words.get(&word(e)).is_some_and(|bits| bits & bit(e) != 0)
    }
}

fn word(e: EntityId) -> u64 {
    e.0 / u64::from(u64::BITS)
}

fn bit(e: EntityId) -> u64 {
    1 << (e.0 % u64::from(u64::BITS))
}
