//! Counts calls by method, status and error code, and records their latency. Rejected calls are included.
//!
//! A call costs one lookup and three atomic additions. The request of a front end is counted under the name of its
//! route, with the gRPC status of its outcome, so that the labels are bounded and one query covers all protocols. Calls
//! outside the API, such as health checks and reflection, are not counted.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use annals_edn::{Code, Error};

use crate::auth::routes::Route;
use crate::front_end::FrontEnds;
use crate::telemetry::metrics::definitions::{CALL_SECONDS, CALLS, ERRORS};
use crate::telemetry::metrics::{Counter, Durations, Report};
use crate::telemetry::traces::describe_status;

/// The number of gRPC statuses.
const STATUSES: usize = tonic::Code::Unauthenticated as usize + 1;

/// The call metrics of a process.
pub(crate) struct CallMetrics {
    /// Where the path of each route is in `methods`.
    places: HashMap<String, usize>,
    methods: Vec<Method>,
    errors: Vec<Counter>,
}

#[derive(Default)]
struct Method {
    name: String,
    statuses: [Counter; STATUSES],
    seconds: Durations,
}

impl CallMetrics {
    pub(crate) fn new(front_ends: &FrontEnds) -> Arc<Self> {
        let grpc = annals_wire::method_names().into_iter().map(|name| format!("/{name}"));
        let http = front_ends.routes().into_iter().map(|route| route.path.to_owned());
        let (mut places, mut methods) = (HashMap::new(), Vec::new());
        for path in grpc.chain(http) {
            places.entry(path).or_insert_with_key(|path: &String| {
                methods.push(Method { name: path.trim_start_matches('/').to_owned(), ..Method::default() });
                methods.len() - 1
            });
        }
        let errors = Code::ALL.iter().map(|_| Counter::default()).collect();
        Arc::new(Self { places, methods, errors })
    }

    pub(crate) fn record(&self, report: &mut Report) {
        for Method { name, statuses, seconds } in &self.methods {
            for (number, count) in (0..).zip(statuses).filter(|(_, count)| count.get() > 0) {
                let (status, _) = describe_status(tonic::Code::from_i32(number));
                report.record(&CALLS, &[name, status], count.get());
            }
            if !seconds.is_empty() {
                report.record_durations(&CALL_SECONDS, &[name], seconds);
            }
        }
        for (code, count) in Code::ALL.iter().zip(&self.errors).filter(|(_, count)| count.get() > 0) {
            report.record(&ERRORS, &[code.as_str()], count.get());
        }
    }

    /// Begins measuring a call, unless its route is not counted.
    pub(super) fn begin(self: &Arc<Self>, route: &Route) -> Option<Counted> {
        let at = *self.places.get(route.path)?;
        Some(Counted {
            call_metrics: self.clone(),
            at,
            begun: Instant::now(),
            status: tonic::Code::Cancelled,
        })
    }
}

/// A call in flight. It is counted when dropped, as cancelled unless it has ended.
pub(super) struct Counted {
    call_metrics: Arc<CallMetrics>,
    /// The index of its method.
    at: usize,
    begun: Instant,
    status: tonic::Code,
}

impl Counted {
    /// Counts the call under another route.
    pub(super) fn reroute(&mut self, route: &Route) {
        self.at = self.call_metrics.places.get(route.path).copied().unwrap_or(self.at);
    }

    /// Records the status that the call has ended with, and the code of its error.
    pub(super) fn end(&mut self, status: tonic::Code, error: Option<&Error>) {
        self.status = status;
        if let Some(error) = error {
            self.call_metrics.errors[error.code() as usize].add(1);
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let method = &self.call_metrics.methods[self.at];
        method.statuses[self.status as usize].add(1);
        method.seconds.add(self.begun.elapsed());
    }
}
