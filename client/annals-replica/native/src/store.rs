//! The directory of a replica.
//!
//! | File | Contents |
//! |---|---|
//! | `lock` | Nothing. It is locked while the replica is open |
//! | `format` | The lines `annals replica 1` and `database NAME`. It is created last |
//! | `queue` | A [`log`] with one frame per transaction: its id (16 bytes) and its `QueueEntry` |
//! | `records` | A [`log`] with one frame per `Record`: a count (u32, little-endian), that many ids, and the record |
//!
//! A record's ids are those of the transactions that it removes from the queue, so one write makes both changes. The
//! file `queue` is compacted only after that write.

mod log;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::Path;

use annals_edn::{Code, Error};
use annals_replica::v1::{StoreRead, StoreWrite};
use bytes::Bytes;

use self::log::Log;
use crate::Result;

const FORMAT: &str = "annals replica 1";
const ID_BYTES: usize = 16;
/// Between snapshots, the queue is compacted when its file has this many more bytes than twice its entries.
const QUEUE_SLACK_BYTES: u64 = 64 << 10;

/// An open and locked directory.
pub(crate) struct Store {
    records: Log,
    queue: Log,
    /// The frames of the transactions that are queued, in order.
    queued: Vec<Bytes>,
    /// The ids of the other transactions in the file `queue`.
    dequeued: Vec<Bytes>,
    lock: File,
}

impl Drop for Store {
    /// Closing the file is not enough: a child process that another thread is starting briefly shares it.
    fn drop(&mut self) {
        let _ = self.lock.unlock();
    }
}

/// What a directory contained when it was opened.
pub(crate) struct Contents {
    pub(crate) read: StoreRead,
    /// Set if records were corrupt, or if the queue ended within an entry. The replica continues with what precedes that.
    pub(crate) damage: Option<Error>,
}

impl Store {
    /// Opens a directory, or creates it.
    pub(crate) fn open(directory: &Path, database: &str) -> Result<(Store, Contents)> {
        let directory = &std::path::absolute(directory).map_err(failed(directory))?;
        let lock = lock(directory)?;
        check_format(directory, database)?;
        let open = |name| Log::open(directory.join(name)).map_err(failed(&directory.join(name)));
        let ((records, record_frames), (queue, queue_frames)) = (open("records")?, open("queue")?);
        if queue_frames.is_corrupt || queue_frames.payloads.iter().any(|frame| frame.len() < ID_BYTES) {
            return Err(corrupt_queue(&queue));
        }
        let split: Vec<_> = record_frames.payloads.iter().map_while(split_record).collect();
        let is_damaged = record_frames.is_corrupt || split.len() < record_frames.payloads.len();
        let damage = is_damaged.then(|| {
            Error::new(
                Code::DataLoss,
                format!("{} is corrupt at byte {}", records.path.display(), records.len),
            )
            .hint("the replica loads the missing data from the server; check the disk")
        });
        let damage = queue.has_tail.then(|| torn_queue(&queue)).or(damage);
        let mut store = Store { records, queue, queued: queue_frames.payloads, dequeued: Vec::new(), lock };
        store.dequeue(split.iter().flat_map(|(ids, _)| ids.chunks(ID_BYTES)).collect());
        let read = StoreRead {
            is_whole: true,
            records: split.into_iter().map(|(_, record)| record).collect(),
            entries: store.queued.iter().map(|frame| frame.slice(ID_BYTES..)).collect(),
        };
        Ok((store, Contents { read, damage }))
    }

    /// Appends an entry to the queue, durably.
    pub(crate) fn enqueue(&mut self, tx_id: &[u8; ID_BYTES], entry: &[u8]) -> Result<()> {
        let frame = Bytes::from([&tx_id[..], entry].concat());
        self.queue.append(&frame).map_err(failed(&self.queue.path))?;
        self.queued.push(frame);
        Ok(())
    }

    /// Writes a record and removes its transactions from the queue, durably and atomically.
    pub(crate) fn write(&mut self, write: &StoreWrite) -> Result<()> {
        // A snapshot replaces the records that have removed the entries which are still in the file.
        let earlier = if write.is_snapshot { &self.dequeued[..] } else { &[] };
        let ids = [earlier, &write.dequeue[..]].concat();
        let frame = [&(ids.len() as u32).to_le_bytes()[..], &ids.concat(), &write.record].concat();
        match write.is_snapshot {
            true => self.records.replace(&[frame.into()]),
            false => self.records.append(&frame),
        }
        .map_err(failed(&self.records.path))?;
        self.dequeue(write.dequeue.iter().map(|id| &id[..]).collect());
        let needed: usize = self.queued.iter().map(Bytes::len).sum();
        // A snapshot follows an excision, whose values may be in the old entries.
        if !self.dequeued.is_empty()
            && (write.is_snapshot || self.queue.len > 2 * needed as u64 + QUEUE_SLACK_BYTES)
        {
            self.queue.replace(&self.queued).map_err(failed(&self.queue.path))?;
            self.dequeued.clear();
        }
        Ok(())
    }

    fn dequeue(&mut self, ids: HashSet<&[u8]>) {
        let removed = self.queued.extract_if(.., |frame| ids.contains(&frame[..ID_BYTES]));
        self.dequeued.extend(removed.map(|frame| Bytes::copy_from_slice(&frame[..ID_BYTES])));
    }
}

/// The ids and the record in a frame.
fn split_record(frame: &Bytes) -> Option<(Bytes, Bytes)> {
    let end = (u32::from_le_bytes(*frame.first_chunk()?) as usize).checked_mul(ID_BYTES)?.checked_add(4)?;
    (end <= frame.len()).then(|| (frame.slice(4..end), frame.slice(end..)))
}

/// Creates the directory if necessary, and locks it.
fn lock(directory: &Path) -> Result<File> {
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(directory).map_err(failed(directory))?;
    if !directory.join("format").exists() && !is_unused(directory).map_err(failed(directory))? {
        let message = format!("{} is not empty, and is not a replica", directory.display());
        return Err(Error::new(Code::DataDirInvalid, message).hint("use a new or an empty directory"));
    }
    let path = directory.join("lock");
    let file = File::create(&path).map_err(failed(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::Error(error)) => Err(failed(&path)(error)),
        Err(TryLockError::WouldBlock) => Err(Error::new(
            Code::DataDirLocked,
            format!("the replica in {} is already open", directory.display()),
        )
        .hint("close the other replica, or use another directory")),
    }
}

/// Whether a directory has nothing but what an interrupted creation leaves.
fn is_unused(directory: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        match entry.file_name().to_str() {
            Some("format.new") => {}
            Some("lock" | "queue" | "records") if entry.metadata()?.len() == 0 => {}
            _ => return Ok(false),
        }
    }
    Ok(true)
}

/// Checks the file `format`, or creates all files if it is missing.
fn check_format(directory: &Path, database: &str) -> Result<()> {
    let (path, expected) = (directory.join("format"), format!("{FORMAT}\ndatabase {database}\n"));
    let found = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return create(directory, &expected).map_err(failed(directory));
        }
        read => String::from_utf8_lossy(&read.map_err(failed(&path))?).into_owned(),
    };
    let (format, owner) = found.split_once('\n').unwrap_or((&found, ""));
    if format != FORMAT {
        let message =
            format!("{} has the format {format:?}, and this version reads {FORMAT:?}", path.display());
        return Err(
            Error::new(Code::FormatUnsupported, message).hint("open it with the version that wrote it")
        );
    }
    if found != expected {
        let message = format!(
            "{} is not a replica of {database}: its file `format` has {owner:?}",
            directory.display()
        );
        return Err(
            Error::new(Code::DataDirInvalid, message).hint("use one directory per database and principal")
        );
    }
    Ok(())
}

fn create(directory: &Path, format: &str) -> io::Result<()> {
    let path = directory.join("format");
    log::create_private(&directory.join("queue"))?;
    log::create_private(&directory.join("records"))?;
    log::sync_parent(&path)?;
    log::replace_file(&path, format.as_bytes())?;
    log::sync_parent(&path)?;
    log::sync_parent(directory)
}

fn corrupt_queue(queue: &Log) -> Error {
    let (path, valid) = (queue.path.display(), queue.len);
    Error::new(Code::DataLoss, format!("the transaction queue {path} is corrupt at byte {valid}")).hint(format!(
        "nothing was changed; to give up the transactions from that byte on, keep a copy of the file and truncate it to {valid} bytes"
    ))
}

/// An interrupted write cannot be told from a file that was truncated later, so both are reported.
fn torn_queue(queue: &Log) -> Error {
    let (path, valid) = (queue.path.display(), queue.len);
    Error::new(Code::DataLoss, format!("the transaction queue {path} has an incomplete entry at byte {valid}, which is dropped"))
        .hint("this is expected after a crash during `transact`; otherwise the file was truncated, and transactions are lost")
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| {
        let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        Error::new(
            if is_full { Code::DiskFull } else { Code::Storage },
            format!("{}: {error}", path.display()),
        )
        .hint("check the free space and the permissions of the replica's directory")
    }
}
