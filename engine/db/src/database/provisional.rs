//! Branches whose new entities get provisional ids, which are replaced at the commit
//! (docs/design/writing.md#serializable-transactions).

use annals_edn::{Code, Error};

use super::Db;
use crate::Result;
use crate::datoms::id::{EntityId, Partition};

/// The least counter of a provisional id.
const FIRST_COUNTER: u64 = EntityId::MAX_COUNTER + 1 - (1 << 32);

impl Db {
    /// Returns a branch whose counter skips to the provisional ids. `seed` selects the first of them.
    pub(crate) fn provisional(&self, seed: u32) -> Result<Db> {
        if self.next_counter >= FIRST_COUNTER {
            let message = "too few entity ids are left for the writes of a serializable transaction";
            return Err(Error::new(Code::InvalidEntityId, message).hint("write once, after all reads"));
        }
        let first = FIRST_COUNTER + u64::from(seed / 2);
        Ok(Db { next_counter: first, skipped: self.next_counter..first, ..self.fork() })
    }

    /// Whether new entities get provisional ids.
    #[must_use]
    pub fn has_provisional_ids(&self) -> bool {
        !self.skipped.is_empty()
    }

    /// Whether `e` is a provisional id that this branch has allocated.
    #[must_use]
    pub fn is_provisional(&self, e: EntityId) -> bool {
        self.has_provisional_ids()
            && e.partition() >= Partition::USER
            && (self.skipped.end..self.next_counter).contains(&e.counter())
    }

    /// Whether the entity counter has passed `e` without skipping it.
    pub(crate) fn is_allocated(&self, e: EntityId) -> bool {
        e.counter() < self.next_counter && !self.skipped.contains(&e.counter())
    }

    /// Rejects a provisional id of another transaction.
    pub(crate) fn check_not_expired(&self, e: EntityId) -> Result<()> {
        if e.partition() < Partition::USER || e.counter() < FIRST_COUNTER || self.is_allocated(e) {
            return Ok(());
        }
        let message =
            format!("{e} is a provisional id, which is valid only in the transaction that created it");
        Err(Error::new(Code::InvalidEntityId, message)
            .with("entity", e)
            .hint("take the final id from the tempids of the commit's report, or use a lookup ref"))
    }
}
