//! The transactions whose outcome the client has reported as unknown. If the application sends one again, its first
//! attempt may still be committed. [`screen`] reports that outcome for other requests.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use annals_edn::{Error, Kind};
use annals_wire::from_status;
use annals_wire::unless_final;
use tonic::{Response, Status};

use crate::pool::is_transient;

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

/// Ends the retries of `call` with `UNKNOWN_OUTCOME` if a proxy rejects it. That status says nothing about the database,
/// whatever its code, because the proxy may have passed the request on.
pub(crate) async fn screen<A>(
    call: impl Future<Output = Result<Response<A>, Status>>,
) -> Result<Response<Result<A, Error>>, Status> {
    let is_proxy_rejection = |status: &Status| {
        status.details().is_empty()
            && !is_transient(status)
            && from_status(status).kind() != Kind::Interrupted
    };
    match call.await {
        Err(status) if is_proxy_rejection(&status) => {
            Ok(Response::new(Err(unless_final(from_status(&status)))))
        }
        response => response.map(|response| response.map(Ok)),
    }
}
