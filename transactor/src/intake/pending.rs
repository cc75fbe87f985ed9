//! The callers that wait for each transaction id.
//!
//! An id is registered from the acceptance of its request until its outcome is delivered, so a resend always finds
//! either the request in flight or the committed transaction.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Mutex, MutexGuard};

use annals_edn::Error;
use annals_transactions::errors::reused;
use tokio::sync::oneshot;

use super::Answer;

struct Waiters {
    request_hash: u64,
    callers: Vec<oneshot::Sender<Answer>>,
}

/// The requests in flight for one database.
#[derive(Default)]
pub(super) struct Pending {
    ids: Mutex<HashMap<u128, Waiters>>,
}

impl Pending {
    /// Registers a caller. Returns true for a new request, and false if it joins one in flight.
    ///
    /// # Errors
    /// `TX_ID_REUSED` if the id is in flight with different data.
    pub(super) fn join(
        &self,
        tx_id: u128,
        request_hash: u64,
        caller: oneshot::Sender<Answer>,
    ) -> Result<bool, Error> {
        match self.lock().entry(tx_id) {
            Entry::Vacant(entry) => {
                entry.insert(Waiters { request_hash, callers: vec![caller] });
                Ok(true)
            }
            Entry::Occupied(entry) if entry.get().request_hash != request_hash => Err(reused()),
            Entry::Occupied(mut entry) => {
                entry.get_mut().callers.push(caller);
                Ok(false)
            }
        }
    }

    /// Sends the outcome to all callers of `tx_id` that are still waiting.
    pub(super) fn answer(&self, tx_id: u128, answer: Answer) {
        let Some(waiting) = self.lock().remove(&tx_id) else { return };
        let mut callers = waiting.callers.into_iter();
        let Some(first) = callers.next() else { return };
        for caller in callers {
            drop(caller.send(answer.clone()));
        }
        drop(first.send(answer));
    }

    /// Whether any request is in flight.
    pub(super) fn is_awaited(&self) -> bool {
        !self.lock().is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u128, Waiters>> {
        self.ids.lock().expect("the pending calls lock is not poisoned")
    }
}
