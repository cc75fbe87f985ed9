//! Remembers which entities have lost a fact, for databases whose indexes drop that history.

use rustc_hash::FxHashMap;

use crate::datoms::id::{EntityId, T};
use crate::datoms::value::Value;
use crate::schema::built_in::attr;
use crate::transaction::TxBody;

/// The entities with a retraction in a prefix of the log, unless they were excised afterward. Ids are mostly consecutive,
/// so they are stored as bits.
#[derive(Default)]
pub(crate) struct RetractedIds {
    /// the last transaction of the prefix
    last_read: T,
    /// one bit for each of 64 consecutive ids
    words: FxHashMap<u64, u64>,
}

impl RetractedIds {
    /// The first transaction that has not been read.
    pub(crate) fn next(&self) -> T {
        T(self.last_read.0 + 1)
    }

    /// Extends the prefix by `body`, unless a concurrent reader has done that.
    pub(crate) fn read(&mut self, body: &TxBody) {
        if body.t <= self.last_read {
            return;
        }
        self.last_read = body.t;
        for datom in body.datoms.iter().filter(|datom| !datom.added) {
            *self.words.entry(word(datom.e)).or_default() |= bit(datom.e);
        }
        for datom in body.datoms.iter().filter(|datom| datom.added) {
            if let (attr::EXCISE | attr::EXCISE_PARTS, Value::Ref(excised)) = (datom.a, &datom.v) {
                self.words.entry(word(*excised)).and_modify(|bits| *bits &= !bit(*excised));
            }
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
