//! Ordering within a stream of transactions: a request that does not commit cancels all later ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_edn::{Code, Error};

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
    pub(super) fn end(&self) {
        self.ended.store(true, Ordering::Release);
    }

    pub(super) fn is(&self, other: &RequestChain) -> bool {
        Arc::ptr_eq(&self.ended, &other.ended)
    }
}

/// The error for a request that follows a failed one.
pub(super) fn not_applied() -> Error {
    Error::new(Code::NotApplied, "an earlier transaction in the stream was not committed")
        .hint("resolve the earlier transaction, then resend this one with the same id")
}
