//! Connections to the endpoints of one kind of process, with failover.
//!
//! A [`Pool`] prefers the endpoint that answered last (its caches are warm and its cursors live) and moves on when
//! that one fails; one that balances takes them in turns. Connections are made on first use, once an endpoint, and
//! shared by all calls.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error, Kind};
use annals_transport::{Backoff, ConnectOptions, Connections, TlsIdentity};
use annals_wire::{from_status, is_broken};
use tonic::transport::Channel;
use tonic::{Response, Status};

use crate::Result;
use crate::round_robin::RoundRobin;

/// Between rounds over the endpoints.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// How long a call waits before it says for what: an election is shorter.
const NOTIFY_DELAY: Duration = Duration::from_secs(3);

/// The endpoints of one kind of process.
pub struct Pool {
    kind: &'static str,
    endpoints: Vec<String>,
    connections: Connections,
    preferred: AtomicUsize,
    on_wait: OnceLock<fn(&Error)>,
    /// where it balances
    round_robin: OnceLock<Mutex<RoundRobin>>,
}

/// One try of a call: which endpoint to use, how long is left, and how to go on when it fails.
pub struct Attempts<'a> {
    pool: &'a Pool,
    deadline: Instant,
    /// when to say what it waits for
    notify_at: Option<Instant>,
    at: usize,
    failed: usize,
    /// The last error that a server returned in this round. It explains more than an endpoint that is down.
    response: Option<Status>,
    backoff: Backoff,
}

impl Pool {
    /// A pool of `endpoints`; connects to nothing yet. `kind` is for messages: "peer server", "transactor".
    #[must_use]
    pub fn new(kind: &'static str, endpoints: Vec<String>, identity: TlsIdentity) -> Pool {
        let connections = Connections::new(identity, ConnectOptions::client());
        Pool {
            kind,
            endpoints,
            connections,
            preferred: AtomicUsize::new(0),
            on_wait: OnceLock::new(),
            round_robin: OnceLock::new(),
        }
    }

    /// Tries for one call that may take until `deadline`.
    #[must_use]
    pub fn attempts(&self, deadline: Instant) -> Attempts<'_> {
        let turn = self.round_robin().and_then(|mut round_robin| round_robin.next(Instant::now()));
        self.attempts_from(turn.unwrap_or_else(|| self.preferred.load(Ordering::Relaxed)), deadline)
    }

    /// The same, from where [`Attempts::at`] was.
    pub(crate) fn attempts_from(&self, at: usize, deadline: Instant) -> Attempts<'_> {
        let notify_at = Some(Instant::now() + NOTIFY_DELAY);
        Attempts { pool: self, deadline, notify_at, at, failed: 0, response: None, backoff: BACKOFF }
    }

    /// Calls begin with one endpoint after another from now on.
    pub(crate) fn balance(&self) {
        self.round_robin.get_or_init(|| Mutex::new(RoundRobin::new(self.endpoints.len())));
    }

    fn round_robin(&self) -> Option<MutexGuard<'_, RoundRobin>> {
        self.round_robin.get().map(|round_robin| round_robin.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Has `tell` told what a call waits for. The first to say so is heard.
    pub(crate) fn set_on_wait(&self, on_wait: fn(&Error)) {
        self.on_wait.get_or_init(|| on_wait);
    }

    /// Endpoint `at` does not do for now: the next calls begin with another, unless somebody has moved on already.
    pub(crate) fn move_on(&self, at: usize) {
        let _ = self.preferred.compare_exchange(at, at + 1, Ordering::Relaxed, Ordering::Relaxed);
        if let Some(mut round_robin) = self.round_robin() {
            round_robin.failed(at, Instant::now());
        }
    }

    /// Asks every endpoint at once. Each with its answer, or none where it did not come within `limit`.
    ///
    /// # Errors
    /// The last failure, when nobody answered.
    pub(crate) async fn ask_all<A, F>(
        &self,
        limit: Duration,
        ask: impl Fn(Channel) -> F,
    ) -> Result<Vec<(String, Option<A>)>>
    where
        A: Send + 'static,
        F: Future<Output = Result<Response<A>, Status>> + Send + 'static,
    {
        let channels = (0..self.endpoints.len().max(1)).map(|at| self.channel(at));
        let channels = channels.collect::<Result<Vec<_>>>()?;
        let asked: Vec<_> = channels
            .into_iter()
            .map(|channel| tokio::spawn(tokio::time::timeout(limit, ask(channel))))
            .collect();
        let (mut answers, mut failure) = (Vec::new(), Status::unavailable("no answer in time"));
        for (endpoint, answer) in self.endpoints.iter().zip(asked) {
            let answer = match answer.await {
                Ok(Ok(Ok(answer))) => Some(answer.into_inner()),
                Ok(Ok(Err(status))) => {
                    failure = status;
                    None
                }
                _ => None,
            };
            answers.push((endpoint.clone(), answer));
        }
        match answers.iter().any(|(_, answer)| answer.is_some()) {
            true => Ok(answers),
            false => Err(self.final_error(&failure)),
        }
    }

    /// The endpoints, as the profile names them.
    pub(crate) fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    fn final_error(&self, status: &Status) -> Error {
        let last = from_status(status);
        if last.code() != Code::Unreachable || is_response(status) {
            return last;
        }
        let endpoints = self.endpoints.join(", ");
        Error::new(Code::Unreachable, format!("no {} answered at {endpoints}: {}", self.kind, last.message()))
            .hint("check that the server runs, and the endpoints and certificates of the profile")
    }

    /// The channel of an endpoint.
    fn channel(&self, at: usize) -> Result<Channel> {
        self.connections.to(self.endpoint(at)?)
    }

    /// One of the endpoints; behind the last they begin again.
    fn endpoint(&self, at: usize) -> Result<&str> {
        let endpoint = self.endpoints.get(at % self.endpoints.len().max(1));
        let none = || Error::new(Code::Config, format!("the profile names no {}", self.kind));
        endpoint.map(String::as_str).ok_or_else(none)
    }
}

impl Attempts<'_> {
    /// The channel to try now.
    ///
    /// # Errors
    /// `CONFIG` when the profile names no endpoint of this kind or an impossible one.
    pub fn channel(&self) -> Result<Channel> {
        self.pool.channel(self.at)
    }

    /// What leads to the endpoint to try now.
    pub(crate) fn over<W>(&self, way: fn(&Connections, &str) -> Result<W>) -> Result<W> {
        way(&self.pool.connections, self.pool.endpoint(self.at)?)
    }

    /// What is left until the deadline.
    #[must_use]
    pub fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// The endpoint answered: the next call starts with it.
    pub fn succeeded(&self) {
        self.pool.preferred.store(self.at, Ordering::Relaxed);
        if let Some(mut round_robin) = self.pool.round_robin() {
            round_robin.succeeded(self.at);
        }
    }

    /// Which endpoint is tried now.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// Moves on if `status` says that this endpoint cannot answer, see [`Attempts::elsewhere`].
    ///
    /// # Errors
    /// The error that `status` is, when trying elsewhere would not help or the deadline has passed.
    pub async fn failed(&mut self, status: Status) -> Result<()> {
        if !is_transient(&status) {
            return Err(from_status(&status));
        }
        self.elsewhere(&status).await
    }

    /// Moves on to the next endpoint, pausing after each full round.
    ///
    /// # Errors
    /// The error that `status` is, when waiting would not help or the deadline has passed.
    pub(crate) async fn elsewhere(&mut self, status: &Status) -> Result<()> {
        // Also where this call gives up: the next shall not begin with one that does not answer.
        self.pool.move_on(self.at);
        self.at += 1;
        self.failed += 1;
        let all_failed = self.failed.is_multiple_of(self.pool.endpoints.len().max(1));
        let pause = if all_failed { self.backoff.pause() } else { Duration::ZERO };
        // A certificate that is not trusted now will not be later; a basis that no endpoint has is not being waited
        // for.
        let code = from_status(status).code();
        let hopeless = all_failed && matches!(code, Code::Unauthenticated | Code::BasisNotReached);
        if hopeless {
            return Err(self.pool.final_error(status));
        }
        if is_response(status) {
            self.response = Some(status.clone());
        }
        if self.left() <= pause {
            return Err(self.pool.final_error(self.response.as_ref().unwrap_or(status)));
        }
        if all_failed {
            let response = self.response.take();
            self.notify(response.as_ref().unwrap_or(status));
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }

    /// Says what this call waits for, once, when it has waited for a while.
    fn notify(&mut self, status: &Status) {
        if let Some(on_wait) = self.pool.on_wait.get()
            && self.notify_at.take_if(|at| Instant::now() >= *at).is_some()
        {
            on_wait(&self.pool.final_error(status));
        }
    }
}

/// Whether an Annals server returned this status, rather than the network or a proxy.
fn is_response(status: &Status) -> bool {
    !status.details().is_empty()
}

/// True when another endpoint, or the same one later, may answer the very same call.
#[must_use]
pub fn is_transient(status: &Status) -> bool {
    is_broken(status) || {
        let error = from_status(status);
        error.kind() == Kind::Unavailable || error.code() == Code::Overloaded
    }
}
