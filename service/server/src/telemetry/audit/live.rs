//! The audit records of the transactions on a live stream, whose own route is that of a read.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use annals_edn::Code;
use annals_transport::auth::identity::Role;
use annals_transport::context::{RequestContext, note_database};
use annals_wire::v1::live_outcome::Outcome as Final;
use annals_wire::{decode_error, v1};

use super::record::{Outcome, Record, failure};
use crate::auth::routes::{Access, Lifetime, Route, ScopeRule};

/// The operation in the record of a transaction.
static ROUTE: Route =
    Route::http("LiveTransaction", Access::Needs(Role::Writer), ScopeRule::Databases, Lifetime::Bounded);
/// The number of transactions that a stream may have in flight. Later ones have not been forwarded.
const MAX_IN_FLIGHT: usize = 256;

/// Writes one record per transaction of a live stream, with the request id of the stream. Clones share the stream. When
/// the last one is dropped, the transactions without an outcome are recorded as cancelled.
#[derive(Clone)]
pub struct LiveAudit(Option<Arc<Stream>>);

struct Stream {
    call: Record,
    context: RequestContext,
    unanswered: AtomicUsize,
}

impl LiveAudit {
    /// Starts recording the gRPC call that the thread is working on.
    #[must_use]
    pub fn of<T>(request: &tonic::Request<T>) -> Self {
        Self::new(request.extensions().get().cloned())
    }

    pub(crate) fn new(call: Option<Record>) -> Self {
        let stream =
            |call| Stream { call, context: RequestContext::current(), unanswered: AtomicUsize::new(0) };
        Self(call.map(stream).map(Arc::new))
    }

    /// Notes the database and the transactions of a request.
    pub fn received(&self, request: &v1::LiveRequest) {
        let Some(stream) = &self.0 else { return };
        if let Some(database) = request.open.as_ref().and_then(|open| open.database.as_ref()) {
            let is_first = stream.call.notes.lock().databases.is_empty();
            if is_first {
                stream.context.in_scope(|| note_database(&database.name));
            }
        }
        stream.unanswered.fetch_add(request.transactions.len(), Relaxed);
    }

    /// Records the outcomes in a response.
    pub fn responded(&self, response: &v1::LiveResponse) {
        let Some(stream) = &self.0 else { return };
        for outcome in response.outcomes.iter().filter_map(|outcome| outcome.outcome.as_ref()) {
            let _ = stream.unanswered.try_update(Relaxed, Relaxed, |count| count.checked_sub(1));
            match outcome {
                Final::Committed(report) => stream.record(Some(report.t), Ok(())),
                Final::Rejected(error) => stream.record(None, failure(&decode_error(error.clone()))),
            }
        }
    }
}

impl Stream {
    fn record(&self, t: Option<u64>, outcome: Outcome) {
        let mut record = self.call.fork();
        record.route = Some(&ROUTE);
        record.notes.lock().t = t;
        record.end(self.context.request_id(), outcome);
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        for _ in 0..self.unanswered.load(Relaxed).min(MAX_IN_FLIGHT) {
            self.record(None, Err((Code::Cancelled, None)));
        }
    }
}
