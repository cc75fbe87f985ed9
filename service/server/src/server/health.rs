//! Liveness and readiness of a process, reported at `/health`, `/livez` and `/readyz` ([`probes`]) and by
//! grpc.health.v1 ([`grpc`]).
//!
//! A process is ready when it has set [`State::Ready`] and none of its components reports a problem. [`conditions`]
//! also shows problems and notes in the log, the status and the metrics. [`balancing`] adds what clients need to spread
//! their load.

pub(crate) mod balancing;
pub(crate) mod conditions;
pub(crate) mod grpc;
pub(crate) mod probes;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_edn::{Code, Error};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// The lifecycle state of a process, as health checks report it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Not yet able to serve requests.
    Starting,
    /// Serving.
    Ready,
    /// Finishing calls in flight. New calls are rejected.
    Draining,
}

/// The health of a process: the process sets it, and the server reports it. Clones share the state.
#[derive(Clone)]
pub struct Readiness(Arc<Inner>);

struct Inner {
    /// Atomic and outside the lock, because every call reads it.
    state: AtomicU8,
    faults: Mutex<Faults>,
    serving: watch::Sender<bool>,
    calls: AtomicUsize,
    idle: Notify,
    draining: CancellationToken,
    replicas: balancing::Replicas,
}

/// The problems that a process has reported.
#[derive(Default)]
struct Faults {
    /// Every component that has ever reported, with its current problem.
    components: BTreeMap<&'static str, Option<String>>,
    /// Notes on components that do not affect readiness.
    notes: BTreeMap<&'static str, String>,
    /// The error that requires a restart.
    fatal: Option<String>,
}

/// The name of a check, and the reason if it fails.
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
            replicas: balancing::Replicas::default(),
        }))
    }

    /// The current state.
    #[must_use]
    pub fn state(&self) -> State {
        match self.0.state.load(Ordering::Acquire) {
            0 => State::Starting,
            1 => State::Ready,
            _ => State::Draining,
        }
    }

    /// Changes the state. [`State::Draining`] is final.
    pub async fn set(&self, state: State) {
        let before = self.0.state.fetch_max(state as u8, Ordering::AcqRel);
        if state == State::Starting && before == State::Ready as u8 {
            let (from, to) = (State::Ready as u8, State::Starting as u8);
            // Losing this race means that draining has begun, which takes precedence.
            let _ = self.0.state.compare_exchange(from, to, Ordering::AcqRel, Ordering::Acquire);
        }
        if self.state() == State::Draining {
            self.0.draining.cancel();
        }
        self.change(|_| {});
    }

    /// Sets the problem that prevents `component` from working, or clears it with `None`. While any component has a
    /// problem, the process is not ready. Health checks print `reason` without context, so it must be self-contained.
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

    /// Sets or clears a note on `component` that does not affect readiness. Verbose health checks print it.
    pub async fn report_note(&self, component: &'static str, note: Option<String>) {
        self.change(|faults| match note {
            Some(note) => drop(faults.notes.insert(component, note)),
            None => drop(faults.notes.remove(component)),
        });
    }

    /// Reports an error that requires a restart. From now on, both liveness and readiness checks fail with `reason`,
    /// which must be self-contained. Only the first reason is kept.
    pub async fn report_fatal(&self, reason: String) {
        self.change(|faults| {
            faults.fatal.get_or_insert(reason);
        });
    }

    /// Applies a change and notifies watchers under one lock, so that notifications stay in order.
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

    /// Subscribes to whether the process is ready.
    pub(crate) fn serving(&self) -> watch::Receiver<bool> {
        self.0.serving.subscribe()
    }

    /// The checks behind `/livez`.
    pub(crate) fn liveness_checks(&self) -> Vec<Check> {
        vec![("process", self.faults().fatal.clone())]
    }

    /// The checks behind `/readyz`.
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

    /// The notes that verbose readiness checks print.
    pub(crate) fn notes(&self) -> BTreeMap<&'static str, String> {
        self.faults().notes.clone()
    }

    /// A token that is cancelled when draining begins. Unbounded streams should end then.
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
