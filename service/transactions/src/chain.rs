//! Ordering within a stream of transactions: a request that does not commit cancels all later ones.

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
