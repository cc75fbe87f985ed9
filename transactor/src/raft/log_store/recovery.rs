//! Crash recovery of the log: distinguishes a torn write, which is truncated, from corruption, which is an error.
//!
//! Only the latest file can end in a partial write, because a file gets its first record after the previous file is
//! durable. A record is acknowledged only after a successful sync, which persists all its sectors. An *incomplete*
//! record was therefore never acknowledged, and is truncated with everything after it. A record is incomplete if:
//!
//! - the file ends before the record does, or
//! - one of its sectors reads as zeros, because the pages of a write can reach the disk in any order.
//!
//! Anything else is corruption and is rejected as `InvalidData`: a flipped bit, even in a length, or bytes that were
//! never written. So is a missing sector before the *settled* offset of a later entry, because that part was durable
//! and acknowledged. One case is undetectable: a flipped bit in the last write, in an entry that itself contains a
//! sector of zeros.
//!
//! Readable data is not necessarily durable: after a failed sync, the kernel marks the pages clean and does not write
//! them again. Everything from the highest settled offset onward is therefore rewritten and synced before the log is
//! opened.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use raft_log::chunked_wal::Config;
use raft_log::codeq::Decode;
use raft_log::{RaftLogAction, RaftLogRecord, WALRecord};

use super::record::{LogTypes, PayloadRecord, witnessed_length};

/// The unit that a disk writes atomically.
const SECTOR: usize = 512;
/// The length of a record is determined by this many leading bytes.
const HEAD: usize = 80;

/// Truncates a torn write and syncs the rest. Returns the end offset of the log, or 0 for a new log.
///
/// # Errors
/// `InvalidData` for corruption; I/O errors.
pub(super) fn settle(dir: &Path) -> io::Result<u64> {
    let mut files = files(dir)?;
    while let Some((start, path)) = files.pop_last() {
        let bytes = fs::read(&path)?;
        let whole = WholeRecords::of(&bytes, start)?;
        if whole.end < bytes.len() {
            let cut = bytes.len() - whole.end;
            tracing::warn!(file = %path.display(), bytes = cut, "truncating an incomplete write at the end of the raft log");
        }
        if whole.end > 0 {
            let from = usize::try_from(whole.settled.saturating_sub(start)).map_err(io::Error::other)?;
            let file = File::options().write(true).open(&path)?;
            file.set_len(whole.end as u64)?;
            file.write_all_at(&bytes[from.min(whole.end)..whole.end], from as u64)?;
            file.sync_all()?;
            return Ok(start + whole.end as u64);
        }
        fs::remove_file(&path)?;
        File::open(dir)?.sync_all()?;
    }
    Ok(0)
}

/// Returns the non-empty log files by start offset.
fn files(dir: &Path) -> io::Result<BTreeMap<u64, PathBuf>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let Ok(start) = Config::parse_chunk_file_name(&entry.file_name().to_string_lossy()) else { continue };
        if entry.metadata()?.len() == 0 {
            // An abandoned rotation: the records continued in the previous file.
            fs::remove_file(entry.path())?;
        } else {
            files.insert(start, entry.path());
        }
    }
    Ok(files)
}

/// The valid prefix of a file.
#[derive(Debug, PartialEq, Eq)]
struct WholeRecords {
    /// The end of the last complete record.
    end: usize,
    /// The highest settled offset in the records.
    settled: u64,
}

impl WholeRecords {
    /// Reads the records of the newest file, which begins at `start`.
    fn of(bytes: &[u8], start: u64) -> io::Result<WholeRecords> {
        let mut whole = WholeRecords { end: 0, settled: 0 };
        while whole.end < bytes.len() {
            match record(&bytes[whole.end..]) {
                Ok((entry, length)) => {
                    let settled = entry.and_then(|entry| entry.settled);
                    whole.settled = whole.settled.max(settled.unwrap_or(0));
                    whole.end += length;
                }
                Err(error) if is_torn(bytes, whole.end, start, error.kind()) => break,
                Err(error) => {
                    let message =
                        format!("the record at offset {} is corrupt: {error}", start + whole.end as u64);
                    return Err(io::Error::new(io::ErrorKind::InvalidData, message));
                }
            }
        }
        Ok(whole)
    }
}

/// The first record of `bytes`, if it is an entry, and its length.
fn record(bytes: &[u8]) -> io::Result<(Option<PayloadRecord>, usize)> {
    let mut rest = bytes;
    let entry = match RaftLogRecord::<LogTypes>::decode(&mut rest)? {
        WALRecord::Action(RaftLogAction::Append(_, entry)) => Some(entry),
        _ => None,
    };
    Ok((entry, bytes.len() - rest.len()))
}

/// Whether the unreadable record at `at` is a torn write.
pub(super) fn is_torn(bytes: &[u8], at: usize, start: u64, error: io::ErrorKind) -> bool {
    let length = witnessed_length(&bytes[at..]);
    if length.is_some_and(|length| length > bytes.len() - at) {
        return true;
    }
    let later = Later::from(bytes, at + length.unwrap_or(1), start);
    if later.settled > start + at as u64 {
        return false;
    }
    match later.first {
        None if error == io::ErrorKind::UnexpectedEof => !one_bit_mends(&bytes[at..]),
        first => misses_sector(bytes, at, first.unwrap_or(bytes.len())),
    }
}

/// The complete records after an unreadable one.
struct Later {
    first: Option<usize>,
    /// The durable offset when they were written.
    settled: u64,
}

impl Later {
    fn from(bytes: &[u8], mut at: usize, start: u64) -> Later {
        let mut later = Later { first: None, settled: 0 };
        while at < bytes.len() {
            let found = may_begin(&bytes[at..]).then(|| record(&bytes[at..]).ok()).flatten();
            let Some((entry, length)) = found else {
                at += 1;
                continue;
            };
            later.first.get_or_insert(at);
            // Entries of the first format have no settled offset, so everything before them counts as durable.
            let settled = entry.map_or(0, |entry| entry.settled.unwrap_or(start + at as u64));
            later.settled = later.settled.max(settled);
            at += length;
        }
        later
    }
}

/// Whether a record may begin here: its kind is a number up to 5, and no record begins with so many zeros.
pub(super) fn may_begin(bytes: &[u8]) -> bool {
    bytes.len() > 12 && bytes[..3] == [0; 3] && bytes[3] <= 5 && bytes[..12] != [0; 12]
}

/// Whether a flipped bit made the first record of `bytes` look longer than it is.
fn one_bit_mends(bytes: &[u8]) -> bool {
    let mut bytes = bytes.to_vec();
    (0..bytes.len().min(HEAD) * 8).any(|bit| {
        bytes[bit / 8] ^= 1 << (bit % 8);
        let mended = record(&bytes).is_ok();
        bytes[bit / 8] ^= 1 << (bit % 8);
        mended
    })
}

/// Whether a sector between `from` and `to` was never written: from the record on, it reads as zeros.
fn misses_sector(bytes: &[u8], from: usize, to: usize) -> bool {
    let ends = (from / SECTOR + 1..).map(|sector| sector * SECTOR);
    let starts = std::iter::once(from).chain(ends.clone());
    starts.zip(ends).take_while(|(start, _)| *start < to).any(|(start, end)| {
        let sector = &bytes[start..end.min(bytes.len())];
        // Every record begins with three zeros.
        (start > from || sector.len() > 3) && sector.iter().all(|byte| *byte == 0)
    })
}

#[cfg(test)]
mod tests;
