//! Queries that are prepared on first use, and reused for as long as they are valid for their arguments.

use std::sync::{Arc, Mutex, PoisonError};

use annals_edn::Error;

use crate::prepared::Prepared;
use crate::values::argument::Argument;

/// The maximum number of queries per cell.
const MOST: usize = 8;

/// A cache of the most recently prepared queries, each with a note from its owner.
pub struct PreparedCell<Note = ()>(Mutex<Vec<Arc<PreparedWithNote<Note>>>>);

/// A prepared query and its owner's note.
pub struct PreparedWithNote<Note> {
    /// The prepared query.
    pub prepared: Arc<Prepared>,
    /// The owner's note.
    pub note: Note,
}

impl<Note> Default for PreparedCell<Note> {
    fn default() -> Self {
        PreparedCell(Mutex::new(Vec::new()))
    }
}

impl<Note> PreparedCell<Note> {
    /// The most recently prepared query, if any.
    pub fn newest(&self) -> Option<Arc<Prepared>> {
        let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.last().map(|known| known.prepared.clone())
    }

    /// The estimated memory of the cached queries and their plans, in bytes. It grows as they run.
    pub fn bytes(&self) -> usize {
        self.bytes_with_notes(|_| 0)
    }

    /// Like [`PreparedCell::bytes`], for notes whose memory `note_bytes` estimates.
    pub(super) fn bytes_with_notes(&self, note_bytes: fn(&Note) -> usize) -> usize {
        let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        kept.iter().map(|known| known.prepared.bytes() + note_bytes(&known.note)).sum()
    }

    /// Returns a cached query that fits `args` and whose note satisfies `holds`. If there is none, calls `prepare` and
    /// caches the result.
    ///
    /// # Errors
    /// Propagates errors from `prepare`.
    pub fn get(
        &self,
        args: &[Argument],
        holds: impl Fn(&Note) -> bool,
        prepare: impl FnOnce() -> Result<(Prepared, Note), Error>,
    ) -> Result<Arc<PreparedWithNote<Note>>, Error> {
        let lock = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fits = |known: &&Arc<PreparedWithNote<Note>>| holds(&known.note) && known.prepared.fits(args);
        if let Some(known) = lock().iter().rev().find(fits) {
            return Ok(known.clone());
        }
        // The lock is not held while preparing, so concurrent callers may both prepare the same query.
        let (prepared, note) = prepare()?;
        let made = Arc::new(PreparedWithNote { prepared: Arc::new(prepared), note });
        let mut kept = lock();
        if kept.len() == MOST {
            kept.remove(0);
        }
        kept.push(made.clone());
        Ok(made)
    }
}
