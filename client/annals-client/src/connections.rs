//! The connections of a pool, and the probes that find silent ones.
//!
//! [`Connections`] opens as many connections as the calls need. While there are calls, a task probes their connections,
//! and abandons one that is silent while another one responds. It stops when the pool is idle or dropped. A call holds
//! a [`Lease`], and sends its requests over a [`Link`]. All client libraries share the rules, which
//! `docs/design/failures.md#silent-servers` describes.

mod link;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use annals_transport::client::Pipe;
use annals_transport::{ConnectOptions, TlsIdentity, connect};
use tokio::task::JoinHandle;

use crate::Result;
use crate::routes::{Claim, RouteId, Routes};
pub(crate) use link::{Link, may_have_acted, track};

/// gRPC queues the calls beyond a connection's limit, which is 128 on a server and 100 on many proxies. Probes need
/// room.
const MAX_CALLS: usize = 96;
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A busy client probes a connection this often even if no call is in flight at a check.
const QUIET_PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// If the server of a connection changes twice within this time, it leads to a balancer of requests.
const CHANGE_WINDOW: Duration = Duration::from_secs(5);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_PROBE_TIMEOUT: Duration = Duration::from_secs(64);
const MIN_SEARCH_INTERVAL: Duration = Duration::from_millis(250);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Probes find a silent server much sooner. On a slow link, a ping waits behind the data that was sent before it.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Additional connections are closed, and the checks stop, after this long without a call.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// A younger connection is not replaced, so that calls that fail together open one new connection.
const MIN_AGE: Duration = Duration::from_millis(250);

/// The routes to a list of endpoints, and their connections.
pub(crate) struct Connections(Arc<Mutex<State>>);

/// Where connections lead.
pub(crate) enum Target {
    Network(TlsIdentity),
    /// A server in this process, which is never probed.
    InProcess(Pipe),
}

/// The share of one call in the connection of its current attempt. Dropping it releases that share.
#[derive(Default)]
pub(crate) struct Lease {
    traffic: Traffic,
    /// When the probe timeout last grew.
    raised_at: Option<Instant>,
    link: Option<Arc<Link>>,
    /// Set if the call is a stream.
    stream: Option<Claim>,
}

/// Calls share a connection only if they agree in this.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Traffic {
    /// A pipeline that waits can use up the flow control window of its connection.
    is_pipeline: bool,
    probe_timeout: Duration,
}

struct State {
    target: Target,
    endpoints: Vec<String>,
    routes: Routes,
    /// The one that has responded last comes first.
    all: Vec<Connection>,
    checks: Option<JoinHandle<()>>,
    used_at: Instant,
    /// When the latest probe that has a response was sent. A late response to an earlier one shows no better server.
    responded_at: Option<Instant>,
    searched_at: Option<Instant>,
    /// When routes without a connection were last probed to learn their servers.
    introduced_at: Option<Instant>,
}

struct Connection {
    at: RouteId,
    /// Shared with the leases of its calls.
    link: Arc<Link>,
    traffic: Traffic,
    created_at: Instant,
    used_at: Instant,
    next_probe_at: Instant,
    probe: Option<Probe>,
    /// The server that has responded to its latest probe.
    server: Option<String>,
    /// When that last differed from the one before.
    changed_at: Option<Instant>,
    /// Whether it takes no more calls.
    is_retired: bool,
}

/// A pending health check. Dropping it cancels the call.
struct Probe {
    task: JoinHandle<()>,
    sent_at: Instant,
    /// When it exceeded its timeout.
    overdue_at: Option<Instant>,
}

impl Connections {
    pub(crate) fn new(target: Target, endpoints: Vec<String>) -> Connections {
        Connections(Arc::new(Mutex::new(State {
            target,
            routes: Routes::new(&endpoints, Instant::now()),
            endpoints,
            all: Vec::new(),
            checks: None,
            used_at: Instant::now(),
            responded_at: None,
            searched_at: None,
            introduced_at: None,
        })))
    }

    pub(crate) fn with_routes<R>(&self, action: impl FnOnce(&mut Routes) -> R) -> R {
        action(&mut lock(&self.0).routes)
    }

    /// Gives `lease` a connection of route `at`. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// `CONFIG` if the endpoint is invalid.
    pub(crate) fn acquire(&self, at: RouteId, lease: &mut Lease, is_stream: bool) -> Result<Link> {
        let now = Instant::now();
        let traffic = lease.next_traffic(now);
        let mut state = lock(&self.0);
        let connection = state.find(at, now, |connection| connection.accepts(traffic))?;
        (connection.traffic, connection.used_at) = (traffic, now);
        let link = Link::clone(lease.link.insert(connection.link.clone()));
        lease.stream = if is_stream { state.routes.claim_stream(at) } else { None };
        state.used_at = now;
        // The task also ends with its runtime.
        if matches!(state.target, Target::Network(_))
            && state.checks.as_ref().is_none_or(JoinHandle::is_finished)
        {
            state.checks = Some(tokio::spawn(check_while_active(Arc::downgrade(&self.0))));
        }
        Ok(link)
    }

    /// Makes the next call on route `at` open a new connection, which may reach another server. Calls in flight
    /// continue.
    pub(crate) fn reconnect(&self, at: RouteId) {
        lock(&self.0).all.retain_mut(|connection| {
            connection.is_retired |= connection.at == at && connection.created_at.elapsed() >= MIN_AGE;
            !connection.is_retired || connection.calls() > 0
        });
    }
}

impl Lease {
    pub(crate) fn for_pipeline() -> Lease {
        Lease { traffic: Traffic { is_pipeline: true, ..Traffic::default() }, ..Lease::default() }
    }

    /// Records that the call no longer uses its connection.
    pub(crate) fn release(&mut self) {
        (self.link, self.stream) = (None, None);
    }

    /// Releases the connection of the previous attempt. The probe timeout grows if that was abandoned, because on a
    /// slow link the call's own data may have delayed the probe.
    fn next_traffic(&mut self, now: Instant) -> Traffic {
        if self.raised_at.take_if(|at| now - *at > 2 * MAX_PROBE_TIMEOUT).is_some() {
            self.traffic.probe_timeout = PROBE_TIMEOUT;
        }
        if self.link.take().is_some_and(|link| link.is_abandoned()) {
            self.traffic.probe_timeout = MAX_PROBE_TIMEOUT.min(4 * self.traffic.probe_timeout);
            self.raised_at = Some(now);
        }
        self.traffic
    }
}

impl Default for Traffic {
    fn default() -> Traffic {
        Traffic { is_pipeline: false, probe_timeout: PROBE_TIMEOUT }
    }
}

async fn check_while_active(state: Weak<Mutex<State>>) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if !state.upgrade().is_some_and(|state| lock(&state).check(Instant::now())) {
            return;
        }
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl State {
    /// The first suitable connection of route `at`, or a new one.
    fn find(
        &mut self,
        at: RouteId,
        now: Instant,
        is_suitable: impl Fn(&Connection) -> bool,
    ) -> Result<&mut Connection> {
        let found = self.all.iter().position(|each| each.at == at && !each.is_retired && is_suitable(each));
        let position = found.unwrap_or(self.all.len());
        if found.is_none() {
            self.all.push(Connection::new(at, self.target.open(&self.endpoints[at.endpoint])?, now));
        }
        Ok(&mut self.all[position])
    }

    /// Sends probes, and closes silent and unused connections. Returns whether to check again.
    fn check(&mut self, now: Instant) -> bool {
        for position in 0..self.all.len() {
            self.update(position, now);
        }
        self.discover(now);
        let (responded_at, mut seen) = (self.responded_at, Vec::new());
        self.all.retain(|connection| {
            let is_additional = seen.contains(&connection.at);
            seen.extend((!connection.is_retired).then_some(connection.at));
            let should_close = connection.should_close(responded_at, is_additional, now);
            if should_close && connection.calls() > 0 {
                connection.link.abandon();
            }
            !should_close
        });
        if now - self.used_at <= IDLE_TIMEOUT {
            self.search(now);
        } else if self.all.iter().all(|connection| connection.probe.is_none()) {
            self.checks = None;
        }
        self.checks.is_some()
    }

    fn update(&mut self, position: usize, now: Instant) {
        let (connection, is_busy) = (&mut self.all[position], self.routes.is_busy(now));
        let has_calls = connection.calls() > 0;
        if has_calls {
            (connection.used_at, self.used_at) = (now, now);
        }
        let is_due = if has_calls {
            now >= connection.next_probe_at
        } else {
            is_busy
                && now - connection.used_at < QUIET_PROBE_INTERVAL
                && now + PROBE_INTERVAL >= connection.next_probe_at + QUIET_PROBE_INTERVAL
        };
        match &mut connection.probe {
            None if is_due => connection.start_probe(is_busy, now),
            Some(probe) if probe.task.is_finished() => self.finish_probe(position),
            Some(probe)
                if probe.overdue_at.is_none() && now - probe.sent_at >= connection.traffic.probe_timeout =>
            {
                probe.overdue_at = Some(now);
                self.routes.set_silent(connection.at, true);
            }
            _ => {}
        }
    }

    fn finish_probe(&mut self, position: usize) {
        let connection = &mut self.all[position];
        let sent_at = connection.probe.take().map(|probe| probe.sent_at);
        if connection.link.is_confirmed() {
            self.routes.set_silent(connection.at, false);
            self.responded_at = self.responded_at.max(sent_at);
            self.all[..=position].rotate_right(1);
        } else {
            connection.is_retired |= connection.calls() == 0;
            self.routes.set_lost(connection.at);
        }
    }

    /// Tells the routes where the connections lead, and starts the probes with which a busy client finds servers.
    fn discover(&mut self, now: Instant) {
        for connection in self.all.iter_mut().filter(|it| !it.is_retired) {
            connection.report(&mut self.routes, now);
        }
        let trial = self.routes.maintain(now);
        self.all.iter_mut().for_each(|connection| connection.is_retired |= !self.routes.needs(connection.at));
        if !self.routes.is_busy(now) {
            return;
        }
        let is_unknown =
            |at: &RouteId| !self.routes.is_identified(*at) && self.all.iter().all(|it| it.at != *at);
        let unknown = self
            .routes
            .ids()
            .into_iter()
            .filter(is_unknown)
            .filter(|_| self.introduced_at.is_none_or(|at| now - at >= QUIET_PROBE_INTERVAL));
        let unknown = Vec::from_iter(unknown);
        if !unknown.is_empty() {
            self.introduced_at = Some(now);
        }
        for at in unknown.into_iter().chain(trial) {
            if let Ok(connection) = self.find(at, now, |_| false) {
                connection.start_probe(true, now);
            }
        }
    }

    /// Probes every route while calls wait on a silent connection, and otherwise those that were silent or unready.
    fn search(&mut self, now: Instant) {
        let waiting = self.all.iter().filter(|connection| connection.calls() > 0);
        let silent_since = waiting.filter_map(Connection::overdue_at).min();
        let is_due = self.searched_at.is_none_or(|searched_at| match silent_since {
            Some(since) if searched_at < since => true,
            Some(since) => {
                now - searched_at >= (searched_at - since).clamp(MIN_SEARCH_INTERVAL, CONNECT_TIMEOUT)
            }
            None => now - searched_at >= CONNECT_TIMEOUT,
        });
        let is_busy = self.routes.is_busy(now);
        for at in self.routes.ids() {
            if is_due && (silent_since.is_some() || self.routes.is_down(at)) {
                self.searched_at = Some(now);
                // A call to an invalid endpoint reports the error.
                if let Ok(connection) = self.find(at, now, |it| it.probe.is_none() && !it.traffic.is_pipeline)
                {
                    connection.start_probe(is_busy, now);
                }
            }
        }
    }
}

impl Target {
    fn open(&self, endpoint: &str) -> Result<Link> {
        match self {
            Target::Network(identity) => {
                let options = ConnectOptions {
                    connect_timeout: CONNECT_TIMEOUT,
                    keepalive_timeout: KEEPALIVE_TIMEOUT,
                    ..ConnectOptions::client()
                };
                Ok(Link::new(connect(endpoint, identity, &options)?, false))
            }
            Target::InProcess(pipe) => {
                Ok(Link::new(annals_transport::Connections::in_process(pipe.clone()).to(endpoint)?, true))
            }
        }
    }
}

impl Connection {
    fn new(at: RouteId, link: Link, now: Instant) -> Connection {
        Connection {
            at,
            link: Arc::new(link),
            traffic: Traffic::default(),
            created_at: now,
            used_at: now,
            // The first probe leaves time for the handshake.
            next_probe_at: now + PROBE_INTERVAL / 2,
            probe: None,
            server: None,
            changed_at: None,
            is_retired: false,
        }
    }

    fn calls(&self) -> usize {
        Arc::strong_count(&self.link) - 1
    }

    fn overdue_at(&self) -> Option<Instant> {
        self.probe.as_ref()?.overdue_at
    }

    fn accepts(&self, traffic: Traffic) -> bool {
        let calls = self.calls();
        self.overdue_at().is_none() && (calls == 0 || calls < MAX_CALLS && self.traffic == traffic)
    }

    fn should_close(&self, responded_at: Option<Instant>, is_additional: bool, now: Instant) -> bool {
        if self.calls() > 0 {
            // If no server responds, the client or its network may be the cause, and the calls lose nothing by waiting.
            return self.overdue_at().is_some_and(|overdue_at| responded_at >= Some(overdue_at));
        }
        let is_stuck = self.probe.as_ref().is_some_and(|probe| now - probe.sent_at >= CONNECT_TIMEOUT);
        self.is_retired || is_stuck || is_additional && now - self.used_at >= IDLE_TIMEOUT
    }

    /// Passes on the response to its latest probe. A pipeline's connection may lead elsewhere than its route's reads.
    fn report(&mut self, routes: &mut Routes, now: Instant) {
        let Some(sighting) = self.link.take_sighting().filter(|_| !self.traffic.is_pipeline) else { return };
        let previous = std::mem::replace(&mut self.server, sighting.server.clone());
        if previous.is_some() && previous != self.server {
            if self.changed_at.replace(now).is_some_and(|at| now - at < CHANGE_WINDOW) {
                routes.record_balancer(self.at.endpoint, now);
            } else if self.probe.is_none() {
                self.start_probe(routes.is_busy(now), now);
            }
        }
        routes.record(self.at, sighting, now);
    }

    fn start_probe(&mut self, is_busy: bool, now: Instant) {
        let link = Link::clone(&self.link);
        // The link records the outcome.
        let task = tokio::spawn(async move { drop(link.probe(is_busy).await) });
        self.probe = Some(Probe { task, sent_at: now, overdue_at: None });
        self.next_probe_at = now + PROBE_INTERVAL;
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        self.task.abort();
    }
}
