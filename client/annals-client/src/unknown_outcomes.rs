//! The transactions whose outcome the client has reported as unknown. If the application sends one again, its first
//! attempt may still be committed.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The number of ids that a client remembers.
const MAX_IDS: usize = 1024;

/// The latest such transaction ids, oldest first.
#[derive(Default)]
pub(crate) struct UnknownOutcomes(Mutex<VecDeque<[u8; 16]>>);

impl UnknownOutcomes {
    pub(crate) fn contains(&self, id: [u8; 16]) -> bool {
        self.lock().contains(&id)
    }

    pub(crate) fn insert(&self, id: [u8; 16]) {
        let mut ids = self.lock();
        if !ids.contains(&id) {
            if ids.len() == MAX_IDS {
                ids.pop_front();
            }
            ids.push_back(id);
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<[u8; 16]>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
