//! Finds retractions that no view shows, because their history is not kept.

use std::sync::{MutexGuard, PoisonError};

use super::Db;
use super::log_ahead::LogAhead;
use crate::Result;
use crate::attribute_columns::Window;
use crate::datoms::id::{EntityId, T};
use crate::datoms::order::Index;
use crate::novelty::SeekKey;
use crate::sources::RetractedIds;
use crate::transaction::TxBody;

impl Db {
    /// The t of the last retraction about `e` since the index root, with or without history.
    pub(crate) fn last_novel_retraction(&self, e: EntityId) -> Option<T> {
        let window = Window { history: true, careful: true, ..self.sources.window() };
        let (seek, mut last) = (SeekKey { e: Some(e.0), a: None, v: None }, None);
        self.visit_novelty(Index::Eavt, &window, &seek, |_, event| {
            if !event.added {
                last = last.max(Some(T(event.t)));
            }
        });
        last
    }

    /// Reads the part of the index root's log that no value of this database has read for [`Db::has_logged_retraction`],
    /// `batch` transactions at a time, while `proceed` accepts them. Returns true at its end.
    ///
    /// # Errors
    /// If the store fails.
    pub(crate) fn read_retractions(
        &self,
        batch: usize,
        mut proceed: impl FnMut(&TxBody) -> bool,
    ) -> Result<bool> {
        debug_assert!(!self.is_restricted(), "all callers share the result");
        let (first, end) = (self.retracted_ids().next(), T(self.base_t().0 + 1));
        let mut ahead = LogAhead::new(false);
        for start in (first.0..end.0).step_by(batch).map(T) {
            ahead.advance(self, start, end);
            for body in self.log(start, end, batch)? {
                if !proceed(&body) {
                    return Ok(false);
                }
                self.retracted_ids().read(&body);
            }
        }
        Ok(true)
    }

    /// Whether the log of the index root has a retraction about `e`, and no later excision of it.
    pub(crate) fn has_logged_retraction(&self, e: EntityId) -> bool {
        let ids = self.retracted_ids();
        debug_assert!(ids.next() > self.base_t(), "the caller has completed `read_retractions`");
        ids.contains(e)
    }

    fn retracted_ids(&self) -> MutexGuard<'_, RetractedIds> {
        self.sources.indexed.retracted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
