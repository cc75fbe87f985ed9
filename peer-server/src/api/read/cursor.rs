//! Cursors: the producers of chunks, resume tokens that any peer server accepts, and the cache of parked cursors.

mod chunks;
pub mod components;
pub mod datoms;
pub mod index_pull;
pub mod log;
pub mod parked;
pub mod query;
pub(crate) mod seal;
pub mod token;

pub use annals_results::texts as places;
use annals_wire::v1;

use self::token::Lead;
use crate::Result;

/// Produces the chunks of one result, in order, on a dedicated thread.
pub trait Producer {
    /// The columns and the basis of the result.
    fn header(&self) -> v1::ResultHeader;

    /// Sends all rows to `out` in chunks, and returns the execution statistics as EDN if they were requested.
    /// Stops early, without an error, when `out` wants no more.
    ///
    /// # Errors
    /// Any error in computing the result.
    fn run(&mut self, out: &mut dyn Sink) -> Result<String>;
}

/// The requested range of rows.
pub struct Page {
    /// The number of rows to skip.
    pub skip: u64,
    /// The maximum number of rows.
    pub limit: Option<u64>,
    /// A position to start from without recomputing the skipped rows, if known.
    pub lead: Option<Lead>,
}

/// Receives chunks, and adds their tokens and row counts.
pub trait Sink {
    /// The target size of a chunk.
    fn chunk_bytes(&self) -> usize;

    /// The maximum number of rows in the next chunk. It is at least 1.
    fn chunk_rows(&self) -> usize {
        usize::MAX
    }

    /// The newest row format that the client supports.
    fn row_format(&self) -> u32;

    /// Accepts a chunk, and returns false if no more are wanted. If `more` is true, further rows are likely and the
    /// chunk is sent immediately. Otherwise it may be held until the end of the result.
    ///
    /// # Errors
    /// `DEADLINE_EXCEEDED`, `STREAM_STALLED`.
    fn take(&mut self, chunk: v1::Chunk, more: bool) -> Result<bool>;

    /// Waits until `bytes` of memory are available for encoding the next chunk.
    ///
    /// # Errors
    /// `MEMORY_BUDGET_EXCEEDED`, `OVERLOADED`.
    fn reserve(&mut self, _bytes: usize) -> Result<()> {
        Ok(())
    }

    /// Whether more chunks are wanted. A producer that can work for long without producing one checks this.
    fn wants_more(&self) -> bool {
        true
    }

    /// Whether the reader is expected to take all rows, instead of stopping after a page.
    fn takes_all_rows(&self) -> bool {
        self.chunk_rows() == usize::MAX
    }

    /// Records that a read can resume at `lead` to continue after the next `ahead` rows.
    fn mark(&mut self, ahead: u64, lead: Lead);
}
