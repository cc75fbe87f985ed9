//! The warnings that the engine reports to a job while it runs, from any of its threads.

use std::sync::{Mutex, MutexGuard, PoisonError};

use annals_edn::Error;
use annals_peer::db::AttrId;
use annals_peer::query::ATTRIBUTE_ID;

/// What a job has observed. Its size is bounded by the number of attributes.
#[derive(Default)]
pub(crate) struct Observations(Mutex<Observed>);

#[derive(Default)]
struct Observed {
    warnings: Vec<Error>,
    truncated: Vec<AttrId>,
    is_paged: bool,
}

impl Observations {
    pub(super) fn add(&self, warning: Error) {
        let mut observed = self.lock();
        let truncated = warning.detail(ATTRIBUTE_ID).and_then(|id| id.parse().ok()).map(AttrId);
        if let Some(a) = truncated.filter(|a| !observed.truncated.contains(a)) {
            observed.truncated.push(a);
        }
        if observed.warnings.iter().all(|known| known.message() != warning.message()) {
            observed.warnings.push(warning);
        }
    }

    /// Removes the warnings since the previous call.
    pub(crate) fn take_warnings(&self) -> Vec<Error> {
        std::mem::take(&mut self.lock().warnings)
    }

    /// The attributes whose values the default limit of a pull has cut off, whether or not that was reported.
    pub(crate) fn truncated(&self) -> Vec<AttrId> {
        self.lock().truncated.clone()
    }

    /// Makes the job report the warnings of each page separately, because each page is a response.
    pub(crate) fn set_paged(&self) {
        self.lock().is_paged = true;
    }

    pub(crate) fn is_paged(&self) -> bool {
        self.lock().is_paged
    }

    fn lock(&self) -> MutexGuard<'_, Observed> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
