//! Whether a process may be sent work, and why not: told to `/health`, `/livez`, `/readyz` ([`probes`]) and to
//! grpc.health.v1 ([`grpc`]).
//!
//! A process is ready when it has said so ([`State::Ready`]) and lacks nothing. Each of its parts reports for itself.

pub(crate) mod grpc;
pub(crate) mod probes;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_edn::{Code, Error};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// The life of a process, as its probes see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Not yet fit for work.
    Starting,
    /// Serving.
    Ready,
    /// Finishing what it has; new calls are refused.
    Draining,
}

/// Shared by the server, which answers probes from it, and the process, which sets it. Clones are one.
#[derive(Clone)]
pub struct Readiness(Arc<Inner>);

struct Inner {
    /// Read by every call, therefore apart from the rest.
    state: AtomicU8,
    faults: Mutex<Faults>,
    serving: watch::Sender<bool>,
    calls: AtomicUsize,
    idle: Notify,
    draining: CancellationToken,
}

/// What is wrong with a process.
#[derive(Default)]
struct Faults {
    /// Every part that was ever spoken of, and what it lacks now.
    components: BTreeMap<&'static str, Option<String>>,
    /// What is told of parts that lack nothing.
    notes: BTreeMap<&'static str, String>,
    /// Why only a restart helps.
    fatal: Option<String>,
}

/// A thing that a probe looks at, and what is wrong with it.
pub(crate) type Check = (&'static str, Option<String>);

impl Readiness {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Inner {
            state: AtomicU8::new(State::Starting as u8),
            faults: Mutex::default(),
            serving: watch::Sender::new(false),
            calls: AtomicUsize::new(0),
            idle: Notify::new(),
            draining: CancellationToken::new(),
        }))
    }

    /// The state now.
    #[must_use]
    pub fn state(&self) -> State {
        match self.0.state.load(Ordering::Acquire) {
            0 => State::Starting,
            1 => State::Ready,
            _ => State::Draining,
        }
    }

    /// Changes the state; a process that drains stays so.
    pub async fn set(&self, state: State) {
        let before = self.0.state.fetch_max(state as u8, Ordering::AcqRel);
        if state == State::Starting && before == State::Ready as u8 {
            let (from, to) = (State::Ready as u8, State::Starting as u8);
            // Losing this race means that draining has begun, which is what then stands.
            let _ = self.0.state.compare_exchange(from, to, Ordering::AcqRel, Ordering::Acquire);
        }
        if self.state() == State::Draining {
            self.0.draining.cancel();
        }
        self.change(|_| {});
    }

    /// Says what the part `component` lacks to be fit for work, in words that stand alone, or with `None` that it lacks
    /// nothing now. While any part lacks something the process is not ready, and its probes are told why.
    pub async fn report_problem(&self, component: &'static str, reason: Option<String>) {
        self.change(|faults| {
            faults.components.insert(component, reason);
        });
    }

    /// Runs `check`, which may block, every `interval` until dropped. The process is not ready while it fails.
    pub async fn monitor(
        self,
        component: &'static str,
        interval: Duration,
        check: impl Fn() -> Result<(), Error> + Clone + Send + 'static,
    ) {
        let mut failing = false;
        loop {
            let outcome = tokio::task::spawn_blocking(check.clone()).await;
            let error =
                outcome.unwrap_or_else(|panic| Err(Error::new(Code::Internal, panic.to_string()))).err();
            match &error {
                Some(error) if !failing => {
                    tracing::warn!(%error, hint = error.hint_text(), "the {component} is unusable")
                }
                None if failing => tracing::info!("the {component} is usable again"),
                _ => {}
            }
            failing = error.is_some();
            self.report_problem(
                component,
                error.map(|error| format!("the {component} is unusable: {}", error.message())),
            )
            .await;
            tokio::time::sleep(interval).await;
        }
    }

    /// Says something of the part `component` that does not keep the process from work: probes that want every check are told.
    pub async fn report_note(&self, component: &'static str, note: Option<String>) {
        self.change(|faults| match note {
            Some(note) => drop(faults.notes.insert(component, note)),
            None => drop(faults.notes.remove(component)),
        });
    }

    /// Says that only a restart helps, and why, in words that stand alone. From now on the process is neither alive
    /// nor ready to its probes. The first reason stands.
    pub async fn report_fatal(&self, reason: String) {
        self.change(|faults| {
            faults.fatal.get_or_insert(reason);
        });
    }

    /// Changes what is wrong, and tells those who watch. Under one lock, so that the last change is told last.
    fn change(&self, change: impl FnOnce(&mut Faults)) {
        let mut faults = self.faults();
        change(&mut faults);
        let fit = faults.fatal.is_none() && faults.components.values().all(Option::is_none);
        let serving = fit && self.state() == State::Ready;
        self.0.serving.send_if_modified(|current| std::mem::replace(current, serving) != serving);
    }

    fn faults(&self) -> MutexGuard<'_, Faults> {
        self.0.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the process may be sent work, now and with each change.
    pub(crate) fn serving(&self) -> watch::Receiver<bool> {
        self.0.serving.subscribe()
    }

    /// What decides whether the process should live on.
    pub(crate) fn liveness_checks(&self) -> Vec<Check> {
        vec![("process", self.faults().fatal.clone())]
    }

    /// What decides whether the process may be sent work.
    pub(crate) fn readiness_checks(&self) -> Vec<Check> {
        let phase = match self.state() {
            State::Starting => Some("starting".to_owned()),
            State::Ready => None,
            State::Draining => Some("draining".to_owned()),
        };
        let faults = self.faults();
        let components = faults.components.iter().map(|(component, reason)| (*component, reason.clone()));
        [("process", faults.fatal.clone()), ("service", phase)].into_iter().chain(components).collect()
    }

    /// What is told beside that.
    pub(crate) fn notes(&self) -> BTreeMap<&'static str, String> {
        self.faults().notes.clone()
    }

    /// Cancelled when draining begins: streams without an end of their own should end then.
    #[must_use]
    pub fn draining(&self) -> CancellationToken {
        self.0.draining.clone()
    }

    /// Counts a call until the guard is dropped.
    pub(crate) fn begin_call(&self) -> CallGuard {
        self.0.calls.fetch_add(1, Ordering::AcqRel);
        CallGuard(self.0.clone())
    }

    /// Waits until no counted call is running.
    pub(crate) async fn idle(&self) {
        loop {
            let notified = self.0.idle.notified();
            if self.0.calls.load(Ordering::Acquire) == 0 {
                return;
            }
            notified.await;
        }
    }
}

/// One running call.
pub(crate) struct CallGuard(Arc<Inner>);

impl Drop for CallGuard {
    fn drop(&mut self) {
        if self.0.calls.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.idle.notify_waiters();
        }
    }
}
