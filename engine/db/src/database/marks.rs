//! The marks of a database's transactions, as far as they are in memory. Nothing here reads a segment or records a read.

use super::{Db, Transaction};
use crate::datoms::id::T;
use crate::datoms::mark::Mark;

impl Db {
    /// The mark of the basis. It has no id if the value is restricted, or if the basis is only in the index.
    #[must_use]
    pub fn mark(&self) -> Mark {
        match self.novel_mark(self.basis()) {
            Some(mark) if !self.is_restricted() => mark,
            _ if self.basis().0 == 0 => Mark::UNKNOWN,
            _ => Mark::of(self.last_instant, None),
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
