//! Decodes the segments of all fetch threads on a few others.
//!
//! The allocator keeps several MiB for each thread that has decoded segments, and reuses them only on that thread. Fetch
//! threads mostly wait, so there are dozens of them, which would together exceed a small memory limit.

use std::sync::mpsc::sync_channel;
use std::time::Duration;

use annals_db::segment::{Hash, Segment};
use annals_edn::{Code, Error};
use bytes::Bytes;
use tokio::runtime::{Builder, Runtime};

use super::fetcher::is_fetch_thread;
use crate::Result;

/// There is at most one thread for this much of the memory for fetches, and for each core.
const BUDGET_BYTES_PER_THREAD: u64 = 8 << 20;
/// How long an idle thread is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// A pool of threads, which start on demand. It is present until this is dropped.
pub(super) struct Decoders(Option<Runtime>);

impl Decoders {
    pub(super) fn new(budget_bytes: u64) -> Result<Decoders> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads =
            usize::try_from(budget_bytes / BUDGET_BYTES_PER_THREAD).unwrap_or(cores).clamp(1, cores);
        let runtime = Builder::new_current_thread()
            .max_blocking_threads(threads)
            .thread_name("annals-decode")
            .thread_keep_alive(IDLE_TIMEOUT)
            .build()
            .map_err(|error| Error::new(Code::Storage, format!("cannot start a thread: {error}")))?;
        Ok(Decoders(Some(runtime)))
    }

    /// [`Segment::decode`]. A reader that fetches a segment itself also decodes it itself.
    pub(super) fn decode(&self, hash: Hash, stored: &Bytes) -> Result<Segment> {
        let Some(runtime) = self.0.as_ref().filter(|_| is_fetch_thread()) else {
            return Segment::decode(&hash, stored);
        };
        let ((send, decoded), shared) = (sync_channel(1), stored.clone());
        runtime.spawn_blocking(move || drop(send.send(Segment::decode(&hash, &shared))));
        // This repeats a panic, so that it reaches the reader.
        decoded.recv().unwrap_or_else(|_| Segment::decode(&hash, stored))
    }
}

impl Drop for Decoders {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // This may run in an async task, which must not block.
            runtime.shutdown_background();
        }
    }
}
