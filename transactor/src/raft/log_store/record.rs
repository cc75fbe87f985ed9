//! The formats of the vote and entry records that `raft-log` stores.
//!
//! ```text
//! vote    term u64 | node u64 | committed u8
//! entry   2^31 + length u32 | complement of that u32 | settled u64 | payload
//!         length u32 | payload                                            in data of the first version
//! ```
//!
//! A record's checksum follows it, so the length is protected separately by its complement, the *witness*. Otherwise, a
//! corrupt length could point past the end of the file and look like a torn write. *Settled* is the offset up to which
//! the log was known to be durable when the entry was written; [`recovery`](super::recovery) uses it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use annals_server::Operation;
use bytes::Bytes;
use raft_log::Callback;
use raft_log::codeq::{Decode, Encode};
use tokio::sync::oneshot;

use super::super::codec;
use super::super::types::{IoFlushed, Vote};
use crate::raft::metrics::DISK_TIMES;

/// (term, index)
pub(super) type LogKey = (u64, u64);

/// Set in a length that is followed by its complement.
const WITNESSED: u32 = 1 << 31;
/// The maximum allocation for an entry before its bytes have been read.
const RESERVED_BYTES: usize = 1 << 20;

/// The vote record: its order is openraft's, of which only "not smaller" matters to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct VoteRecord(pub(super) [u8; 17]);

impl VoteRecord {
    pub(super) fn vote(&self) -> Vote {
        codec::vote_from_bytes(Bytes::copy_from_slice(&self.0))
            .expect("a vote record is whole by construction")
    }
}

impl PartialOrd for VoteRecord {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        self.vote().partial_cmp(&other.vote())
    }
}

impl Encode for VoteRecord {
    fn encode<W: io::Write>(&self, mut w: W) -> io::Result<usize> {
        w.write_all(&self.0)?;
        Ok(self.0.len())
    }
}

impl Decode for VoteRecord {
    fn decode<R: io::Read>(mut r: R) -> io::Result<Self> {
        array(&mut r).map(Self)
    }
}

/// An encoded entry payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PayloadRecord {
    pub(super) payload: Bytes,
    /// Up to which offset the log was on disk when this was written; `None` in data of the first version.
    pub(super) settled: Option<u64>,
}

impl Encode for PayloadRecord {
    fn encode<W: io::Write>(&self, mut w: W) -> io::Result<usize> {
        let length = u32::try_from(self.payload.len()).ok().filter(|length| length & WITNESSED == 0);
        let length = length.ok_or_else(|| io::Error::other("log entry exceeds the maximum size of 2 GiB"))?;
        let head = match self.settled {
            None => w.write_all(&length.to_le_bytes()).map(|()| 4)?,
            Some(settled) => {
                let length = length | WITNESSED;
                w.write_all(&length.to_le_bytes())?;
                w.write_all(&(!length).to_le_bytes())?;
                w.write_all(&settled.to_le_bytes()).map(|()| 16)?
            }
        };
        w.write_all(&self.payload)?;
        Ok(head + self.payload.len())
    }
}

impl Decode for PayloadRecord {
    fn decode<R: io::Read>(mut r: R) -> io::Result<Self> {
        let length = u32::from_le_bytes(array(&mut r)?);
        let settled = if length & WITNESSED == 0 {
            None
        } else {
            if u32::from_le_bytes(array(&mut r)?) != !length {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "the length of a log entry is corrupt",
                ));
            }
            Some(u64::from_le_bytes(array(&mut r)?))
        };
        let length = (length & !WITNESSED) as usize;
        // Read through `take`, so that a corrupt length causes an error instead of a huge allocation.
        let mut payload = Vec::with_capacity(length.min(RESERVED_BYTES));
        let got = io::Read::read_to_end(&mut io::Read::take(r, length as u64), &mut payload)?;
        if got != length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(Self { payload: payload.into(), settled })
    }
}

/// Returns the length of the entry record at the start of `bytes`, including its kind, log id and checksum, if the
/// length matches its complement.
pub(super) fn witnessed_length(bytes: &[u8]) -> Option<usize> {
    const ENTRY: [u8; 4] = 1_u32.to_be_bytes();
    let (length, witness) = bytes.strip_prefix(&ENTRY)?.get(16..24)?.split_at(4);
    let length = u32::from_le_bytes(length.try_into().ok()?);
    let sound = length & WITNESSED != 0 && u32::from_le_bytes(witness.try_into().ok()?) == !length;
    sound.then_some(4 + 16 + 16 + (length & !WITNESSED) as usize + 8)
}

fn array<const N: usize>(r: &mut impl io::Read) -> io::Result<[u8; N]> {
    let mut out = [0; N];
    r.read_exact(&mut out)?;
    Ok(out)
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LogTypes;

impl raft_log::Types for LogTypes {
    type LogId = LogKey;
    type LogPayload = PayloadRecord;
    type Vote = VoteRecord;
    type Callback = Flushed;
    type UserData = String;

    fn log_index(id: &LogKey) -> u64 {
        id.1
    }

    fn payload_size(payload: &PayloadRecord) -> u64 {
        payload.payload.len() as u64
    }
}

/// The callback of a completed sync, which advances the durable offset.
pub(super) struct Flushed {
    pub(super) upto: u64,
    pub(super) settled: Arc<AtomicU64>,
    pub(super) caller: Caller,
    pub(super) begun: Instant,
    pub(super) operation: Operation,
}

/// The operation that waits for a sync.
pub(super) enum Caller {
    Append(IoFlushed),
    Waiter(oneshot::Sender<io::Result<()>>),
}

impl Callback for Flushed {
    fn send(self, result: io::Result<()>) {
        self.operation.finish(result.as_ref().copied().map_err(io::Error::to_string));
        // A sync that only tests the disk has no offset, and would distort the latency of real ones.
        if result.is_ok() && self.upto > 0 {
            self.settled.fetch_max(self.upto, Ordering::AcqRel);
            DISK_TIMES.log_syncs.add(self.begun.elapsed());
        }
        match self.caller {
            Caller::Append(callback) => callback.io_completed(result),
            // The caller has gone only when the node is stopping.
            Caller::Waiter(caller) => drop(caller.send(result)),
        }
    }
}
