//! Reads a log without changing it, and without the lock file and the repairs that opening it involves.
//!
//! A torn write ends the log, as in [`recovery`](super::recovery). A corrupt record is skipped, because a snapshot may
//! cover it. The caller finds out whether it needs an entry that is missing.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use bytes::Bytes;
use raft_log::chunked_wal::Config;
use raft_log::codeq::Decode;
use raft_log::{RaftLogAction, RaftLogRecord, WALRecord};

use super::record::{LogKey, LogTypes, witnessed_length};
use super::recovery::{is_torn, may_begin};
use crate::machine::LogPosition;

/// What the files of a log contain.
#[derive(Debug, Default)]
pub(crate) struct LogContents {
    /// The encoded entries in ascending order, possibly with gaps. Purged ones are included while their file exists.
    pub(crate) entries: Vec<(LogPosition, Bytes)>,
    /// The last entry that the log should have.
    pub(crate) last: Option<LogPosition>,
    /// The commit mark, which may lag behind what was committed.
    pub(crate) committed: Option<LogPosition>,
    /// Whether the end of the log is corrupt or has no file, so that entries after `last` may be lost.
    pub(crate) is_end_unknown: bool,
}

impl LogContents {
    /// Reads the log in `dir` into memory.
    ///
    /// # Errors
    /// I/O errors, except that `dir` does not exist.
    pub(crate) fn read(dir: &Path) -> io::Result<LogContents> {
        let (mut log, mut files) = (LogContents { is_end_unknown: true, ..Self::default() }, BTreeMap::new());
        let listing = match fs::read_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(log),
            listing => listing?,
        };
        for entry in listing {
            let entry = entry?;
            if let Ok(start) = Config::parse_chunk_file_name(&entry.file_name().to_string_lossy()) {
                files.insert(start, entry.path());
            }
        }
        for (start, path) in files {
            log.add_file(&fs::read(path)?, start);
        }
        Ok(log)
    }

    /// Adds the records of the file that begins at the offset `start`.
    fn add_file(&mut self, bytes: &[u8], start: u64) {
        let mut at = 0;
        while at < bytes.len() {
            match decode(&bytes[at..]) {
                Ok((record, length)) => {
                    self.add_record(record);
                    at += length;
                }
                Err(error) if is_torn(bytes, at, start, error.kind()) => return,
                Err(_) => {
                    self.is_end_unknown = true;
                    let is_record = |at: &usize| may_begin(&bytes[*at..]) && decode(&bytes[*at..]).is_ok();
                    let next = at + witnessed_length(&bytes[at..]).unwrap_or(1);
                    at = (next..bytes.len()).find(is_record).unwrap_or(bytes.len());
                }
            }
        }
    }

    fn add_record(&mut self, record: RaftLogRecord<LogTypes>) {
        match record {
            WALRecord::Action(RaftLogAction::Append(key, record)) => {
                self.truncate(key.1);
                self.entries.push((position(key), record.payload));
                (self.last, self.is_end_unknown) = (Some(position(key)), false);
            }
            WALRecord::Action(RaftLogAction::TruncateAfter(key)) => {
                self.truncate(key.map_or(0, |key| key.1 + 1));
                self.last = self.last.min(key.map(position));
            }
            WALRecord::Action(RaftLogAction::PurgeUpto(key)) => {
                self.last = self.last.max(Some(position(key)))
            }
            WALRecord::Action(RaftLogAction::Commit(key)) => self.committed = Some(position(key)),
            WALRecord::Action(RaftLogAction::SaveVote(_)) => {}
            WALRecord::Checkpoint(state) => {
                self.committed = state.committed().copied().map(position);
                (self.last, self.is_end_unknown) = (state.last().copied().map(position), false);
            }
        }
    }

    /// Removes the entries from `index` on.
    fn truncate(&mut self, index: u64) {
        self.entries.truncate(self.entries.partition_point(|(position, _)| position.index < index));
    }
}

/// The first record of `bytes`, and its length.
fn decode(bytes: &[u8]) -> io::Result<(RaftLogRecord<LogTypes>, usize)> {
    let mut rest = bytes;
    let record = RaftLogRecord::<LogTypes>::decode(&mut rest)?;
    Ok((record, bytes.len() - rest.len()))
}

fn position((term, index): LogKey) -> LogPosition {
    LogPosition { term, index }
}

#[cfg(test)]
mod tests {
    use raft_log::codeq::Encode;

    use super::super::record::PayloadRecord;
    use super::*;

    fn append(term: u64, index: u64) -> RaftLogAction<LogTypes> {
        RaftLogAction::Append((term, index), PayloadRecord { payload: vec![7; 100].into(), settled: Some(0) })
    }

    fn encode(actions: impl IntoIterator<Item = RaftLogAction<LogTypes>>) -> Vec<u8> {
        let mut bytes = Vec::new();
        for action in actions {
            RaftLogRecord::<LogTypes>::Action(action).encode(&mut bytes).unwrap();
        }
        bytes
    }

    /// The keys of the entries, and whether the end is unknown.
    fn read(bytes: &[u8]) -> (Vec<LogKey>, bool) {
        let mut log = LogContents::default();
        log.add_file(bytes, 0);
        (log.entries.iter().map(|(at, _)| (at.term, at.index)).collect(), log.is_end_unknown)
    }

    #[test]
    fn truncated_entries_are_omitted() {
        let truncate = RaftLogAction::TruncateAfter(Some((1, 0)));
        let bytes = encode([append(1, 0), append(1, 1), append(1, 2), truncate, append(2, 1)]);
        assert_eq!(read(&bytes), (vec![(1, 0), (2, 1)], false));
    }

    #[test]
    fn a_torn_write_ends_the_log() {
        let bytes = encode([append(1, 0), append(1, 1)]);
        for end in bytes.len() / 2..bytes.len() {
            assert_eq!(read(&bytes[..end]), (vec![(1, 0)], false), "{end}");
        }
    }

    #[test]
    fn a_corrupt_entry_leaves_a_gap_or_an_unknown_end() {
        let bytes = encode([append(1, 0), append(1, 1), append(1, 2)]);
        for at in bytes.len() / 3..bytes.len() {
            let mut corrupt = bytes.clone();
            corrupt[at] ^= 0x10;
            let is_last = at >= bytes.len() / 3 * 2;
            assert_eq!(read(&corrupt), (vec![(1, 0), (1, if is_last { 1 } else { 2 })], is_last), "{at}");
        }
    }
}
