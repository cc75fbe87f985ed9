//! Progress events of backup operations, and the callback that receives them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use annals_client::Error;
use annals_db::T;
use annals_store::Location;

/// Something that happens while an operation runs.
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Event<'a> {
    /// A transfer has started. Transfers do not overlap.
    TransferStarted,
    /// The current transfer has processed this many more bytes.
    Transferred(u64),
    /// The current transfer is of `total` databases, and has finished `done` of them.
    Finished { done: usize, total: usize },
    /// One of several databases could not be copied.
    Failed { database: &'a str, error: &'a Error },
    /// The current transfer has ended, successfully or not.
    TransferEnded,
    /// The location has no backup, so one is created. It may be a volume that should have been mounted.
    CreatingBackup(&'a Location),
    /// A copy is waiting for a prune of its destination.
    WaitingForPrune,
    /// The destination has transactions after `t`, where the newest root of the source ends.
    DestinationAhead { database: &'a str, t: T },
    /// The newest files of a database are missing or corrupt, and are copied again.
    Recopying { database: &'a str, cause: &'a Error },
    /// Those files could not be copied.
    RecopyFailed(&'a Error),
    /// A continuous backup could not prune, and will try again after its next copy.
    PruneDeferred(&'a Error),
}

/// Passes events to a callback.
#[derive(Clone)]
pub struct Reporter(Arc<dyn Fn(Event<'_>) + Send + Sync>);

/// Counts the bytes of one transfer, which ends when this is dropped.
pub(super) struct Transfer {
    reporter: Reporter,
    bytes: Arc<AtomicU64>,
}

impl Reporter {
    /// A reporter that calls `callback`, from any thread.
    pub fn new(callback: impl Fn(Event<'_>) + Send + Sync + 'static) -> Reporter {
        Reporter(Arc::new(callback))
    }

    pub(super) fn report(&self, event: Event<'_>) {
        (self.0)(event);
    }

    pub(super) fn start_transfer(&self) -> Transfer {
        self.report(Event::TransferStarted);
        Transfer { reporter: self.clone(), bytes: Arc::default() }
    }
}

impl Transfer {
    /// A function that adds to the byte count.
    pub(super) fn counter(&self) -> impl Fn(u64) + Clone + Send + Sync + use<> {
        let (reporter, total) = (self.reporter.clone(), self.bytes.clone());
        move |bytes| {
            total.fetch_add(bytes, Ordering::Relaxed);
            reporter.report(Event::Transferred(bytes));
        }
    }

    /// Ends the transfer and returns its byte count.
    pub(super) fn finish(self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.reporter.report(Event::TransferEnded);
    }
}
