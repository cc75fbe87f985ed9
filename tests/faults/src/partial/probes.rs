//! Probes: loops that each repeat one kind of request, and time it.
//!
//! A request is repeated until it succeeds, and all attempts count towards its duration. The longest duration is
//! therefore the longest pause that a caller saw, whatever the interval between requests.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::task::JoinSet;

use crate::cluster::LOOK_EVERY;

/// A probe is steady after this many consecutive requests without an error or a pause.
const STEADY_REQUESTS: usize = 10;
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The kind of a request.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Request {
    Write,
    LargeWrite,
    LinearizableRead,
    ColdRead,
}

impl Request {
    pub(super) fn is_write(self) -> bool {
        matches!(self, Request::Write | Request::LargeWrite)
    }

    /// The mean time between a response and the next request.
    fn interval_ms(self) -> u64 {
        match self {
            Request::Write => 100,
            Request::LinearizableRead | Request::ColdRead => 200,
            Request::LargeWrite => 300,
        }
    }
}

/// How a request reaches a server.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Route {
    /// The client knows all servers.
    Client,
    /// The client knows only the balancer.
    Balancer,
}

/// The longest pause of one probe.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pause {
    pub(super) request: Request,
    pub(super) route: Route,
    pub(super) duration: Duration,
    /// Whether the request was still waiting when the measurement ended.
    pub(super) is_ongoing: bool,
}

/// What a probe has seen since the last mark.
#[derive(Default)]
struct Timings {
    longest: Duration,
    /// The durations of the requests since the last error or pause.
    steady: Vec<Duration>,
    pending_since: Option<Instant>,
    /// When the latest successful request was sent.
    last_sent: Option<Instant>,
    last_error: Option<String>,
}

struct Probe {
    request: Request,
    route: Route,
    timings: Mutex<Timings>,
}

/// All probes of a cluster.
pub(super) struct Probes {
    min_pause: Duration,
    probes: Vec<Arc<Probe>>,
    tasks: JoinSet<()>,
}

impl Probes {
    /// A request that takes `min_pause` counts as a pause.
    pub(super) fn new(min_pause: Duration) -> Probes {
        Probes { min_pause, probes: Vec::new(), tasks: JoinSet::new() }
    }

    /// Starts a probe that calls `send` for each attempt.
    pub(super) fn start<F>(&mut self, request: Request, route: Route, send: impl Fn() -> F + Send + 'static)
    where
        F: Future<Output = Result<()>> + Send,
    {
        let probe = Arc::new(Probe { request, route, timings: Mutex::default() });
        self.probes.push(Arc::clone(&probe));
        let min_pause = self.min_pause;
        self.tasks.spawn(async move {
            loop {
                let sent = Instant::now();
                probe.timings().pending_since = Some(sent);
                while let Err(error) = send().await {
                    probe.timings().record_error(&error);
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                probe.timings().record_success(sent, min_pause);
                tokio::time::sleep(Duration::from_millis(fastrand::u64(..2 * request.interval_ms()))).await;
            }
        });
    }

    pub(super) fn stop(&mut self) {
        self.tasks.abort_all();
    }

    /// Forgets the requests that have ended.
    pub(super) fn mark(&self) {
        for mut timings in self.probes.iter().map(|probe| probe.timings()) {
            *timings = Timings { pending_since: timings.pending_since, ..Timings::default() };
        }
    }

    /// Waits until every probe is steady, and has had a response to a request that was sent after this call.
    pub(super) async fn wait_until_steady(&self, timeout: Duration) -> Result<()> {
        let start = Instant::now();
        let describe_if_unsteady = |probe: &Arc<Probe>| {
            let timings = probe.timings();
            let is_steady = timings.steady.len() >= STEADY_REQUESTS && timings.last_sent > Some(start);
            let (waiting, error) = (timings.waiting(), timings.last_error.as_deref().unwrap_or("no error"));
            let Probe { request, route, .. } = **probe;
            (!is_steady).then(|| format!("\n  {request:?} by {route:?}: waiting for {waiting:.1?}, {error}"))
        };
        loop {
            let unsteady: String = self.probes.iter().filter_map(describe_if_unsteady).collect();
            if unsteady.is_empty() {
                return Ok(());
            }
            ensure!(start.elapsed() < timeout, "requests do not succeed steadily:{unsteady}");
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    pub(super) fn pauses(&self) -> Vec<Pause> {
        let pause = |probe: &Arc<Probe>| {
            let timings = probe.timings();
            let (duration, is_ongoing) =
                (timings.longest.max(timings.waiting()), timings.waiting() > timings.longest);
            Pause { request: probe.request, route: probe.route, duration, is_ongoing }
        };
        self.probes.iter().map(pause).collect()
    }

    /// The median latency of each probe since its last error or pause.
    pub(super) fn latencies(&self) -> Vec<Duration> {
        let median = |probe: &Arc<Probe>| {
            let mut durations = probe.timings().steady.clone();
            durations.sort();
            durations.get(durations.len() / 2).copied().unwrap_or_default()
        };
        self.probes.iter().map(median).collect()
    }

    /// The largest ratio of a probe's latency to its latency in `baseline`.
    pub(super) fn slowdown(&self, baseline: &[Duration]) -> f64 {
        self.latencies()
            .iter()
            .zip(baseline)
            .map(|(now, before)| now.div_duration_f64(*before))
            .fold(0.0, f64::max)
    }
}

impl Probe {
    fn timings(&self) -> MutexGuard<'_, Timings> {
        self.timings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Timings {
    fn record_error(&mut self, error: &anyhow::Error) {
        self.last_error = Some(format!("{error:#}"));
        self.steady.clear();
    }

    fn record_success(&mut self, sent: Instant, min_pause: Duration) {
        let duration = sent.elapsed();
        self.longest = self.longest.max(duration);
        (self.pending_since, self.last_sent) = (None, Some(sent));
        if duration < min_pause { self.steady.push(duration) } else { self.steady.clear() }
    }

    fn waiting(&self) -> Duration {
        self.pending_since.map_or(Duration::ZERO, |sent| sent.elapsed())
    }
}
