//! Finds retractions that no view shows, because their history is not kept.

use std::sync::PoisonError;

use super::Db;
use crate::Result;
use crate::attribute_columns::Window;
use crate::datoms::id::{EntityId, T};
use crate::datoms::order::Index;
use crate::novelty::SeekKey;

/// The number of transactions after which the progress of a scan is saved, so that a cache miss repeats little.
const TRANSACTIONS_PER_STEP: u64 = 1024;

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

    /// Whether the log of the index root has a retraction about `e`, and no later excision of it. The first call reads
    /// that log. Later calls, also on later roots, read only what has been added to it.
    ///
    /// # Errors
    /// If the store fails.
    pub(crate) fn has_logged_retraction(&self, e: EntityId) -> Result<bool> {
        debug_assert!(!self.is_restricted(), "all callers share the result");
        let mut ids = self.sources.indexed.retracted.lock().unwrap_or_else(PoisonError::into_inner);
        while ids.last_read < self.base_t() {
            let first = T(ids.last_read.0 + 1);
            let last = T(ids.last_read.0 + TRANSACTIONS_PER_STEP).min(self.base_t());
            self.visit_log(first, last, |datom| ids.read(datom))?;
            ids.last_read = last;
        }
        Ok(ids.contains(e))
    }
}
