//! The marks of a database's transactions, as far as they are in memory. Nothing here records a read.

use super::{Db, Transaction};
use crate::Result;
use crate::datoms::id::T;
use crate::datoms::mark::Mark;

impl Db {
    /// The mark of the basis. It has no id if the value is restricted, or if [`Db::has_partial_mark`].
    #[must_use]
    pub fn mark(&self) -> Mark {
        match self.basis() {
            T(0) => Mark::UNKNOWN,
            _ if self.is_restricted() => Mark::of(self.last_instant, None),
            t => Mark::of(self.last_instant, self.known_id(t).flatten()),
        }
    }

    /// Whether the basis is that of a root which this process has opened, and whose last id it has not fetched.
    #[must_use]
    pub fn has_partial_mark(&self) -> bool {
        self.basis().0 > 0 && self.basis() == self.base_t() && self.known_id(self.basis()).is_none()
    }

    /// Fetches that id for all values of the root, unless another thread is doing so. Can block.
    ///
    /// # Errors
    /// If the store fails.
    pub fn complete_mark(&self) -> Result<()> {
        if let Some(base) = self.base()
            && let Ok(_fetching) = base.last_id.fetching.try_lock()
            && let Some(row) = self.table_row(base.t())?
        {
            base.last_id.known.get_or_init(|| row.client_id);
        }
        Ok(())
    }

    /// The client id of the transaction `t`, which may have none, if that is in memory.
    pub(super) fn known_id(&self, t: T) -> Option<Option<u128>> {
        match (self.holder(t.0), self.base()) {
            (Some(held), _) => Some(held.layer.row(t.0).client_id),
            (None, Some(base)) if base.t() == t => base.last_id.known.get().copied(),
            (None, _) => None,
        }
    }

    /// False if this value certainly lacks the transaction `t` with `mark`. One that is only in the index is compared
    /// with the time of the index, which precedes what is committed after a rollback.
    #[must_use]
    pub fn may_have(&self, t: T, mark: Mark) -> bool {
        if t >= self.basis() {
            return t == self.basis() && self.mark().matches(mark);
        }
        match self.novel_mark(t) {
            Some(own) => own.matches(mark),
            None => self.base().is_none_or(|base| !mark.is_after(base.root.last_instant)),
        }
    }

    fn novel_mark(&self, t: T) -> Option<Mark> {
        let row = self.holder(t.0)?.layer.row(t.0);
        Some(Mark::of(row.instant, row.client_id))
    }
}

impl Transaction {
    /// Its mark.
    #[must_use]
    pub fn mark(&self) -> Mark {
        Mark::of(self.instant, self.client_id)
    }
}
