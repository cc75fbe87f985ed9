//! Connections to the endpoints of one kind of process, with failover.
//!
//! A [`Pool`] stays with one endpoint, which has warm caches, and fails over to the next one. The peer servers' pool
//! of a busy client spreads its calls instead. A server's retry delay is observed once every endpoint has failed.

use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use annals_edn::{Code, Error, Kind};
use annals_transport::auth::{is_denial, unknown_outcome};
use annals_transport::client::{Bearer, Pipe};
use annals_transport::{Backoff, TlsIdentity};
use annals_wire::error::{asks_to_reconnect, retry_delay};
use annals_wire::{from_status, is_broken};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::Result;
use crate::connections::{Connections, Lease, Link, Target};
use crate::routes::{Claim, Policy, Purpose, RouteId};
use crate::transfers::Transfers;
use crate::unknown_outcomes::UnknownOutcomes;

/// The backoff between rounds over all endpoints.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1)).with_jitter();
/// How long a call waits before it reports the reason. A leader election takes less time.
const NOTIFY_DELAY: Duration = Duration::from_secs(3);

/// How long the client waits beyond the server's deadline, so that the server's more specific error can arrive.
pub(crate) const GRACE: Duration = Duration::from_millis(200);

/// How often a call without a cluster looks for a missing segment. By then it has seen any index that replaced its own.
const SEGMENT_ATTEMPTS: usize = 8;

/// The kind of the pool of transactors.
pub(crate) const TRANSACTOR: &str = "transactor";

/// The endpoints of one kind of process.
pub struct Pool {
    kind: &'static str,
    endpoints: Vec<String>,
    connections: Connections,
    pub(crate) transfers: Transfers,
    has_certificate: bool,
    /// Whether the only endpoint is in this process and has no cluster.
    pub(crate) is_standalone: bool,
    bearer: Option<Bearer>,
    on_wait: OnceLock<fn(&Error)>,
    routes_by_database: AtomicBool,
    pub(crate) unknown_outcomes: UnknownOutcomes,
}

/// The retry state of one call: the current route, the deadline and the backoff.
pub struct Attempts<'a> {
    pool: &'a Pool,
    deadline: Instant,
    /// When to report the reason for waiting.
    notify_at: Option<Instant>,
    purpose: Purpose,
    at: RouteId,
    /// Counts the call as waiting on its route.
    claim: Option<Claim>,
    /// When the current attempt of a read had its connection.
    sent_at: Option<Instant>,
    /// The routes that have failed in this round.
    tried: Vec<RouteId>,
    failed: usize,
    /// The last error that a server returned in this round. It explains more than an endpoint that is down.
    response: Option<Status>,
    /// The shortest retry delay that a server requested in this round.
    retry_delay: Option<Duration>,
    /// Set once a server has reported that the call may have taken effect. No later failure disproves that.
    unknown_outcome: Option<Error>,
    backoff: Backoff,
}

impl Pool {
    /// Creates a pool of `endpoints` without connecting. `kind` appears in messages: "peer server" or "transactor".
    #[must_use]
    pub fn new(kind: &'static str, endpoints: Vec<String>, identity: TlsIdentity) -> Pool {
        let has_certificate = identity.facts().is_some();
        let transfers = Transfers::over_network(identity.clone());
        let connections = Connections::new(Target::Network(identity), endpoints.clone());
        Pool {
            kind,
            endpoints,
            connections,
            transfers,
            has_certificate,
            is_standalone: false,
            bearer: None,
            on_wait: OnceLock::new(),
            routes_by_database: AtomicBool::new(false),
            unknown_outcomes: UnknownOutcomes::default(),
        }
    }

    /// Creates a pool of one server in this process. Its calls need no credential, like those with a certificate.
    pub(crate) fn in_process(pipe: Pipe, is_standalone: bool) -> Pool {
        let pool = Pool::new("peer", vec!["this process".to_owned()], TlsIdentity::none());
        let transfers = Transfers::in_process(pipe.clone());
        let connections = Connections::new(Target::InProcess(pipe), pool.endpoints.clone());
        Pool { connections, transfers, has_certificate: true, is_standalone, ..pool }
    }

    /// Sets the credential that [`Pool::authorized`] adds to requests.
    pub(crate) fn with_bearer(self, bearer: Option<Bearer>) -> Pool {
        Pool { bearer, ..self }
    }

    /// Whether the connections present a client certificate.
    pub(crate) fn has_certificate(&self) -> bool {
        self.has_certificate
    }

    /// Whether an expired credential may have been replaced by now.
    pub(crate) fn is_refreshed(&self) -> bool {
        self.bearer.as_ref().is_some_and(Bearer::is_refreshed)
    }

    /// Adds the bearer credential to `request`, if there is one. Every request passes through here.
    pub(crate) fn authorized<T>(&self, mut request: Request<T>) -> Result<Request<T>> {
        if let Some(bearer) = &self.bearer {
            bearer.attach(request.metadata_mut())?;
        }
        Ok(request)
    }

    /// Converts `status`, and explains a rejection whose cause only the client knows.
    pub(crate) fn error_of(&self, status: &Status) -> Error {
        let error = from_status(status);
        if error.code() != Code::Unauthenticated || self.has_certificate || !is_response(status) {
            return error;
        }
        let has_specific_reason =
            error.details().iter().any(|(name, value)| name == "reason" && value != "invalid");
        match (&self.bearer, self.kind) {
            (None, _) => {
                error.hint("the profile has no credential: set access_key or ANNALS_ACCESS_KEY, or cert and key")
            }
            (Some(_), TRANSACTOR) if !has_specific_reason => error.hint(
                "this request goes to a transactor, which by default accepts certificates and access keys, but \
                 not key pairs or JWTs; for JWTs, give the transactors the [jwt] table of the peer servers",
            ),
            (Some(_), _) => error,
        }
    }

    /// Starts the attempts of a call that must finish by `deadline`.
    #[must_use]
    pub fn attempts(&self, deadline: Instant) -> Attempts<'_> {
        self.attempts_for(Purpose::Other, deadline)
    }

    /// The purpose of a call that reads `database`.
    pub(crate) fn read_of(&self, database: &str) -> Purpose {
        Purpose::Read(self.routes_by_database.load(Relaxed).then(|| database.to_owned()))
    }

    pub(crate) fn attempts_for(&self, purpose: Purpose, deadline: Instant) -> Attempts<'_> {
        let now = Instant::now();
        let (at, claim) = self.connections.with_routes(|routes| {
            routes.start_call(now);
            routes.choose(&purpose, &[], now)
        });
        Attempts { claim: Some(claim), ..self.attempts_from(at, purpose, deadline) }
    }

    /// Like [`Pool::attempts_for`], starting at a route that [`Attempts::at`] returned.
    pub(crate) fn attempts_from(&self, at: RouteId, purpose: Purpose, deadline: Instant) -> Attempts<'_> {
        let notify_at = Some(Instant::now() + NOTIFY_DELAY);
        Attempts {
            pool: self,
            deadline,
            notify_at,
            purpose,
            at,
            claim: None,
            sent_at: None,
            tried: Vec::new(),
            failed: 0,
            response: None,
            retry_delay: None,
            unknown_outcome: None,
            backoff: BACKOFF,
        }
    }

    /// How long to wait before reopening a call that ended with `status`: its retry delay, unless there is another
    /// endpoint to try.
    pub(crate) fn delay_after(&self, status: &Status) -> Duration {
        let delay = retry_delay(&from_status(status)).filter(|_| self.endpoints.len() == 1);
        delay.map_or(Duration::ZERO, with_jitter)
    }

    /// Spreads the calls at least as `policy` says.
    pub(crate) fn balance(&self, policy: Policy) {
        self.routes_by_database.fetch_or(policy == Policy::ByDatabase, Relaxed);
        self.connections.with_routes(|routes| routes.policy = routes.policy.max(policy));
    }

    /// Uses one endpoint for as long as it responds, however busy the pool is.
    pub(crate) fn pin(&self) {
        self.connections.with_routes(|routes| routes.policy = Policy::Failover);
    }

    /// Sets the callback that reports why a call is waiting. Only the first callback takes effect.
    pub(crate) fn set_on_wait(&self, on_wait: fn(&Error)) {
        self.on_wait.get_or_init(|| on_wait);
    }

    /// Marks route `at` as failed, so that later calls start at another one.
    pub(crate) fn move_on(&self, at: RouteId) {
        self.connections.with_routes(|routes| routes.failed(at, Instant::now()));
    }

    /// Calls all endpoints concurrently, with the headers that `ask` receives. Returns each with its response, or with
    /// `None` if it did not respond within `limit`.
    ///
    /// # Errors
    /// The last failure, if no endpoint responded.
    pub(crate) async fn ask_all<A, F>(
        &self,
        limit: Duration,
        ask: impl Fn(Channel, Request<()>) -> F,
    ) -> Result<Vec<(String, Option<A>)>>
    where
        A: Send + 'static,
        F: Future<Output = Result<Response<A>, Status>> + Send + 'static,
    {
        let channels = (0..self.endpoints.len().max(1)).map(|at| self.channel(RouteId::listed(at)));
        let channels = channels.collect::<Result<Vec<_>>>()?;
        let mut asked = Vec::new();
        for channel in channels {
            let call = ask(channel, self.authorized(Request::new(()))?);
            asked.push(tokio::spawn(tokio::time::timeout(limit, call)));
        }
        let (mut answers, mut failure) =
            (Vec::new(), Status::unavailable("timed out waiting for a response"));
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

    /// The endpoints as they appear in the profile.
    pub(crate) fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    fn final_error(&self, status: &Status) -> Error {
        let last = self.error_of(status);
        if last.code() != Code::Unreachable || is_response(status) {
            return last;
        }
        let endpoints = self.endpoints.join(", ");
        Error::new(Code::Unreachable, format!("no {} answered at {endpoints}: {}", self.kind, last.message()))
            .hint("check that the server is running and that the profile's endpoints and certificates are correct")
    }

    /// The channel of a route, for a call that is neither counted nor moved if the connection is silent.
    fn channel(&self, at: RouteId) -> Result<Channel> {
        Ok(self.link(at, &mut Lease::default(), false)?.channel())
    }

    fn link(&self, at: RouteId, lease: &mut Lease, is_stream: bool) -> Result<Link> {
        if self.endpoints.is_empty() {
            let key = if self.kind == TRANSACTOR { "transactors" } else { "endpoints" };
            return Err(Error::new(Code::Config, format!("the profile does not list a {}", self.kind))
                .hint(format!("this request needs one; add {key} = [\"HOST:PORT\"] to the profile")));
        }
        self.connections.acquire(at, lease, is_stream)
    }
}

impl<'a> Attempts<'a> {
    /// The channel for the current attempt.
    ///
    /// # Errors
    /// `CONFIG` if the profile has no endpoint of this kind, or an invalid one.
    pub fn channel(&self) -> Result<Channel> {
        self.pool.channel(self.at)
    }

    /// The connection for the current attempt, which `lease` then holds.
    pub(crate) fn link(&self, lease: &mut Lease) -> Result<Link> {
        self.pool.link(self.at, lease, matches!(self.purpose, Purpose::Stream))
    }

    /// Like [`Attempts::link`], but fails over until a server has responded on the connection. Each has `limit` for
    /// that.
    ///
    /// # Errors
    /// As [`Attempts::failed`].
    pub(crate) async fn connect(&mut self, lease: &mut Lease, limit: Duration) -> Result<Link> {
        loop {
            let link = self.link(lease)?;
            match tokio::time::timeout(self.left().min(limit) + GRACE, link.confirm()).await {
                Ok(Ok(())) => {
                    self.sent_at = matches!(self.purpose, Purpose::Read(_)).then(Instant::now);
                    return Ok(link);
                }
                Ok(Err(status)) => self.failed(status).await?,
                Err(_) => self.elsewhere(&Status::unavailable("timed out while connecting")).await?,
            }
        }
    }

    /// The time remaining until the deadline.
    #[must_use]
    pub fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Records that the endpoint responded, so that later calls use it.
    pub fn succeeded(&self) {
        let now = Instant::now();
        let latency = self.sent_at.map(|sent_at| now - sent_at);
        self.pool.connections.with_routes(|routes| routes.succeeded(self.at, latency, now));
    }

    pub(crate) fn pool(&self) -> &'a Pool {
        self.pool
    }

    /// The current route.
    pub(crate) fn at(&self) -> RouteId {
        self.at
    }

    /// Whether the route that [`Attempts::connect`] has used leads to a balancer of requests.
    pub(crate) fn is_at_balancer(&self) -> bool {
        self.pool.connections.with_routes(|routes| routes.is_balancer(self.at, Instant::now()))
    }

    /// Fails over if `status` is transient; see [`Attempts::elsewhere`].
    ///
    /// # Errors
    /// `status` as an error, if retrying cannot help or the deadline has expired.
    pub async fn failed(&mut self, status: Status) -> Result<()> {
        if !is_transient(&status) {
            let error = self.pool.error_of(&status);
            let is_undecided = self.unknown_outcome.is_some() && is_denial(&error);
            return Err(if is_undecided { unknown_outcome(&error) } else { error });
        }
        self.elsewhere(&status).await
    }

    /// Fails over to the next endpoint, with a pause after each full round.
    ///
    /// # Errors
    /// `status` as an error, if waiting cannot help or the deadline has expired.
    pub(crate) async fn elsewhere(&mut self, status: &Status) -> Result<()> {
        let error = from_status(status);
        if asks_to_reconnect(&error) {
            self.pool.connections.reconnect(self.at);
        }
        // Even if this call gives up, the next one must not start at an unresponsive endpoint.
        let all_failed = self.change_route(&error);
        self.retry_delay = self.retry_delay.into_iter().chain(retry_delay(&error)).min();
        let pause = if all_failed { self.pause() } else { Duration::ZERO };
        let code = error.code();
        if self.is_lost_segment(&error) {
            return Err(error
                .hint("'annals verify LOCATION' checks the store, and 'annals reindex' rebuilds an index"));
        }
        if code == Code::UnknownOutcome {
            self.unknown_outcome = Some(error);
        }
        // Retrying does not fix an untrusted certificate, and the endpoints have already waited for the basis.
        let hopeless = all_failed && matches!(code, Code::Unauthenticated | Code::BasisNotReached);
        if hopeless {
            return Err(self.pool.final_error(status));
        }
        if is_response(status) {
            self.response = Some(status.clone());
        }
        if self.left() <= pause {
            let last = self.response.as_ref().unwrap_or(status);
            return Err(self.unknown_outcome.take().unwrap_or_else(|| self.pool.final_error(last)));
        }
        if all_failed {
            let response = self.response.take();
            self.notify(response.as_ref().unwrap_or(status));
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }

    /// Leaves the current route, which has not failed if its server only moves a stream. Returns whether that ends a round.
    fn change_route(&mut self, error: &Error) -> bool {
        let (code, reconnects) = (error.code(), asks_to_reconnect(error));
        let is_moved = matches!(self.purpose, Purpose::Stream) && code == Code::Draining && reconnects;
        let now = Instant::now();
        (self.claim, self.failed) = (None, self.failed + 1);
        self.tried.push(self.at);
        self.pool.connections.with_routes(|routes| {
            if !is_moved {
                routes.failed(self.at, now);
            }
            if !is_moved && (reconnects || matches!(code, Code::Unreachable | Code::Draining)) {
                routes.set_lost(self.at);
            }
            let ends_round = self.tried.len() >= routes.len();
            // A new round does not start with the route that has just failed.
            let avoided = if ends_round { &self.tried[self.tried.len() - 1..] } else { &self.tried };
            let (at, claim) = routes.choose(&self.purpose, avoided, now);
            (self.at, self.claim) = (at, Some(claim));
            if ends_round {
                self.tried.clear();
            }
            ends_round
        })
    }

    /// Whether the store has confirmed that it lacks a segment, and no member of a cluster can bring it back.
    fn is_lost_segment(&self, error: &Error) -> bool {
        self.pool.is_standalone
            && self.failed >= SEGMENT_ATTEMPTS
            && self.unknown_outcome.is_none()
            && error.code() == Code::SegmentUnavailable
            && error.detail("segment").is_some()
    }

    /// The pause after a round: the backoff, or the servers' retry delay if that is longer.
    fn pause(&mut self) -> Duration {
        self.backoff.pause().max(self.retry_delay.take().map_or(Duration::ZERO, with_jitter))
    }

    /// Reports the reason for waiting, once per call, after [`NOTIFY_DELAY`].
    fn notify(&mut self, status: &Status) {
        if let Some(on_wait) = self.pool.on_wait.get()
            && self.notify_at.take_if(|at| Instant::now() >= *at).is_some()
        {
            on_wait(&self.pool.final_error(status));
        }
    }
}

/// Between one and two times `delay`, so that clients that were rejected together do not return together.
fn with_jitter(delay: Duration) -> Duration {
    Backoff::new(delay * 2, delay * 2).with_jitter().pause()
}

/// Whether an Annals server returned this status, rather than the network or a proxy.
fn is_response(status: &Status) -> bool {
    !status.details().is_empty()
}

/// Whether the same call may succeed at another endpoint, or later at the same one.
#[must_use]
pub fn is_transient(status: &Status) -> bool {
    is_broken(status) || {
        let error = from_status(status);
        error.kind() == Kind::Unavailable || error.code() == Code::Overloaded
    }
}
