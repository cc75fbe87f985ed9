//! The same layers for a call that is not an HTTP request of its own: one of many on a stream, or one from this process.
//!
//! Its sender is already authenticated. It is traced, counted, audited, authorized for its route and limited in time
//! like any other call, but has no headers, router, codec or body.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use annals_edn::Error;
use annals_transport::context::TraceParent;
use annals_wire::{from_status, to_status};
use http::Extensions;
use tonic::{Code, Status};

use super::count::{CallMetrics, Counted};
use super::deadline::set_deadline;
use super::lease::{Lease, Rights, draining};
use crate::auth::Principal;
use crate::auth::permit::Permit;
use crate::auth::routes::Route;
use crate::front_end::caught;
use crate::server::health::{CallGuard, Readiness, State};
use crate::telemetry::audit::Record;
use crate::telemetry::traces::{Credential, ServerSpan, rpc_span};

/// The parts of a server that such calls use.
#[derive(Clone)]
pub(crate) struct DirectLayers {
    pub(crate) call_metrics: Arc<CallMetrics>,
    pub(crate) readiness: Readiness,
    pub(crate) timeout_max: Duration,
}

/// The authenticated source of direct calls.
pub(crate) struct Sender {
    pub(crate) layers: DirectLayers,
    /// Its rights, from which those of each call are derived.
    pub(crate) permit: Permit,
    /// The principal of its certificate.
    pub(crate) certificate: Option<Arc<Principal>>,
    /// What the audit record of each call starts with.
    pub(crate) record: Option<Record>,
}

/// What a call would have in its headers.
pub(crate) struct Head {
    pub(crate) route: &'static Route,
    pub(crate) parent: Option<TraceParent>,
    pub(crate) timeout: Option<Duration>,
}

/// A call that has begun. It counts as cancelled if it is dropped.
pub(crate) struct DirectCall {
    span: ServerSpan,
    counted: Option<Counted>,
    admitted: Result<(Lease, Extensions, CallGuard), Error>,
}

impl Sender {
    /// Begins a call, and decides whether it may run.
    pub(crate) fn admit(&self, Head { route, parent, timeout }: Head) -> DirectCall {
        let DirectLayers { call_metrics, readiness, timeout_max } = &self.layers;
        let counted = call_metrics.begin(route);
        let credential = self.certificate.as_deref().map_or(Credential::Unverified, Credential::Verified);
        let record = self.record.as_ref().map(|record| record.fork_for(route));
        let span = ServerSpan::begin(parent, credential, record, || rpc_span(route));
        let admitted = span.context().in_scope(|| self.permit.for_call(route)).and_then(|permit| {
            if readiness.state() == State::Draining {
                return Err(draining());
            }
            let mut extensions = Extensions::new();
            extensions.insert(permit.caller().clone());
            let deadline = set_deadline(&mut extensions, timeout, Some(*timeout_max));
            let lease = Lease { deadline, rights: Rights::Grpc(permit), until_drain: None };
            Ok((lease, extensions, readiness.begin_call()))
        });
        DirectCall { span, counted, admitted }
    }
}

impl DirectCall {
    /// Runs `serve` with the extensions that a service expects in a request. The outer error is that of a layer, after
    /// which nothing that the service has produced may be sent.
    pub(crate) async fn run<T, F: Future<Output = Result<T, Status>>>(
        self,
        serve: impl FnOnce(Extensions) -> F,
    ) -> Result<Result<T, Status>, Status> {
        let DirectCall { span, mut counted, admitted } = self;
        let served = async {
            let (lease, extensions, _guard) = admitted?;
            within(lease, serve(extensions)).await
        };
        let served = span.context().clone().scope(served).await;
        let is_of_service = served.is_ok();
        let outcome = served.unwrap_or_else(|error| Err(to_status(&error)));
        if let Some(counted) = &mut counted {
            let status = outcome.as_ref().err();
            counted.end(status.map_or(Code::Ok, Status::code), status.map(from_status).as_ref());
        }
        let outcome = span.finish(outcome);
        if is_of_service { Ok(outcome) } else { outcome.map(Ok) }
    }
}

/// Polls `work` until `lease` ends, and converts its panics.
async fn within<F: Future>(mut lease: Lease, work: F) -> Result<F::Output, Error> {
    let (mut work, mut sleep) = (pin!(work), pin!(None));
    poll_fn(|cx| {
        let poll = || match caught(|| work.as_mut().poll(cx)) {
            Ok(polled) => polled.map(Ok),
            Err(error) => Poll::Ready(Err(error)),
        };
        match lease.poll(poll)? {
            Poll::Ready(output) => Poll::Ready(output),
            Poll::Pending => Poll::Ready(Err(ready!(lease.poll_end(sleep.as_mut(), cx)))),
        }
    })
    .await
}
