//! Detects log files that were deleted or moved while the member runs. Writes and syncs of an open file succeed even then,
//! but a restart would not find its entries.

use std::sync::{Mutex, PoisonError};
use std::{fs, io};

use raft_log::RaftLog;

use super::record::LogTypes;

/// The result of the last complete check.
#[derive(Default)]
pub(super) struct Presence(Mutex<LastCheck>);

#[derive(Default)]
struct LastCheck {
    /// The path and the start offset of the newest file; `None` if a file was missing.
    newest: Option<(String, u64)>,
}

impl Presence {
    /// Checks the file that has the offset `settled`, with one system call unless the log has moved on to another.
    ///
    /// # Errors
    /// As [`Presence::check_all`], also if its last call has failed.
    pub(super) fn check_newest(&self, log: &RaftLog<LogTypes>, settled: u64) -> io::Result<()> {
        let is_present =
            |(path, start): &(String, u64)| fs::metadata(path).is_ok_and(|it| start + it.len() >= settled);
        let is_current =
            self.0.lock().unwrap_or_else(PoisonError::into_inner).newest.as_ref().is_some_and(is_present);
        if is_current { Ok(()) } else { self.check_all(log) }
    }

    /// Checks every file of the log.
    ///
    /// # Errors
    /// A file is missing.
    pub(super) fn check_all(&self, log: &RaftLog<LogTypes>) -> io::Result<()> {
        let (files, config) = (log.stat(), &log.config().wal);
        let ids = files.closed_chunks.iter().chain([&files.open_chunk]).map(|file| file.chunk_id);
        let missing = ids.map(|id| config.chunk_path(id)).find(|path| matches!(fs::exists(path), Ok(false)));
        let newest = (config.chunk_path(files.open_chunk.chunk_id), files.open_chunk.global_start);
        self.0.lock().unwrap_or_else(PoisonError::into_inner).newest = missing.is_none().then_some(newest);
        missing
            .map_or(Ok(()), |path| Err(io::Error::other(format!("the log file {path} was deleted or moved"))))
    }
}
