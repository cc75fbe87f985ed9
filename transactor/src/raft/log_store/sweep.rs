//! Removes the entire current log from disk after an excision.
//!
//! The log deletes only whole files whose entries are all purged, and an idle cluster can write to the same file for
//! weeks. A sweep therefore forces a rotation. A file holds a fixed number of records, and the sweep fills the
//! remainder with redundant commit marks, a few megabytes at most. The index to purge up to is recorded in the log, so
//! the sweep resumes after a restart.

use std::io;

use raft_log::api::raft_log_writer::RaftLogWriter;

use super::DiskLog;

/// The number of marks written at a time, during which appends wait.
const MARKS: usize = 4096;

impl DiskLog {
    /// Rotates the current file, and records that all entries so far must be purged.
    ///
    /// # Errors
    /// I/O errors.
    pub(crate) fn begin_sweep(&self) -> io::Result<()> {
        let file = self.read().stat().open_chunk.chunk_id;
        loop {
            let mut log = self.write();
            let Some(committed) = log.log_state().committed().copied() else { return Ok(()) };
            for _ in 0..MARKS {
                log.commit(committed)?;
            }
            if log.stat().open_chunk.chunk_id == file {
                log.flush(false, None)?;
                continue;
            }
            let last = log.log_state().last().map_or(0, |last| last.1);
            log.save_user_data(Some(last.to_string()))?;
            return log.flush(true, None);
        }
    }

    /// The last entry that must be purged, or `None` if no sweep is in progress.
    pub(crate) fn unswept(&self) -> Option<u64> {
        self.read().log_state().user_data.as_ref()?.parse().ok()
    }

    /// Ends the sweep if all its entries are purged. Returns false otherwise.
    ///
    /// # Errors
    /// I/O errors.
    pub(crate) fn end_sweep(&self) -> io::Result<bool> {
        // Read under the same lock, or this could end a sweep that has just begun.
        let mut log = self.write();
        let Some(Ok(due)) = log.log_state().user_data.as_deref().map(str::parse::<u64>) else {
            return Ok(true);
        };
        if log.log_state().purged().is_none_or(|purged| purged.1 < due) {
            return Ok(false);
        }
        log.save_user_data(None)?;
        log.flush(true, None)?;
        Ok(true)
    }
}
