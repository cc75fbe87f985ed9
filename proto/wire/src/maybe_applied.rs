//! Tracks whether an earlier attempt of a retried request may have taken effect.

use std::sync::atomic::{AtomicBool, Ordering};

use tonic::Status;

use crate::may_have_acted;

/// Records whether an attempt of a request may have taken effect without a response. If so, a retry can find that the
/// work is already done.
#[derive(Default)]
pub struct MaybeApplied(AtomicBool);

impl MaybeApplied {
    /// Runs one attempt.
    ///
    /// # Errors
    /// Returns the error of the attempt.
    pub async fn over<A>(&self, attempt: impl Future<Output = Result<A, Status>>) -> Result<A, Status> {
        let before = self.0.swap(true, Ordering::Relaxed);
        // If this future is dropped, the flag stays set.
        let answer = attempt.await;
        if answer.as_ref().err().is_none_or(|status| !may_have_acted(status)) {
            self.0.store(before, Ordering::Relaxed);
        }
        answer
    }

    /// Whether any attempt may have taken effect.
    #[must_use]
    pub fn remains(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}
