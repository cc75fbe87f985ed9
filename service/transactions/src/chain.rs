//! Ordering within a stream of transactions: a request that does not commit cancels all later ones.
//!
//! A rejection is based on a speculative value, so it is held until that value commits, and the later requests of the
//! chain wait. If the value never commits, they are all evaluated again. Any response other than a commit ends the
//! chain permanently. Otherwise a follower could reject one request, become the leader, and commit the next one out of
//! order.
//!
//! After a client resumes, a transaction id may still be queued from the old call. The new stream waits for its outcome
//! before it submits anything else.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The state that the requests of one stream share. Once one of them fails to commit, no later one is applied. Clones
/// share it.
#[derive(Clone, Debug, Default)]
pub struct RequestChain {
    ended: Arc<AtomicBool>,
}

impl RequestChain {
    /// Whether no further request of the stream will be applied.
    #[must_use]
    pub fn is_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    /// Called before the error is delivered, so that its receiver finds the chain ended.
    pub fn end(&self) {
        self.ended.store(true, Ordering::Release);
    }

    /// Whether both belong to the same stream.
    #[must_use]
    pub fn is(&self, other: &RequestChain) -> bool {
        Arc::ptr_eq(&self.ended, &other.ended)
    }
}
