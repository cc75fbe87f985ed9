//! Finds the servers behind an endpoint: a busy client opens trial connections, and keeps those that reach a new one.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::{Policy, Route, RouteId, Routes, SPREAD_PERIOD};

const MAX_ROUTES: usize = 32;
const TRIAL_TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE_PER_MISS: Duration = Duration::from_millis(25);
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// How long an endpoint counts as a balancer of requests after it has behaved like one.
const BALANCER_PERIOD: Duration = Duration::from_secs(60);

/// The response to a health check.
#[derive(Clone, Debug)]
pub(crate) struct Sighting {
    pub(crate) server: Option<String>,
    /// The number of healthy servers in the cluster.
    pub(crate) servers: Option<usize>,
    pub(crate) is_ready: bool,
}

pub(super) struct Discovery {
    servers: Option<usize>,
    /// The pending trial, and its start.
    trial: Option<(RouteId, Instant)>,
    trials: u64,
    misses: u32,
    missed_at: Option<Instant>,
    /// By endpoint: when it has last behaved like a balancer of requests.
    balancer_at: Vec<Option<Instant>>,
}

impl Discovery {
    pub(super) fn new(endpoints: usize) -> Discovery {
        let balancer_at = vec![None; endpoints];
        Discovery { servers: None, trial: None, trials: 0, misses: 0, missed_at: None, balancer_at }
    }

    fn miss(&mut self, now: Instant) {
        (self.trial, self.misses, self.missed_at) = (None, self.misses + 1, Some(now));
    }

    fn is_balancer(&self, endpoint: usize, now: Instant) -> bool {
        self.balancer_at[endpoint].is_some_and(|at| now - at < BALANCER_PERIOD)
    }
}

impl Routes {
    /// Whether `id` is a route or the pending trial. The connections of any other should be closed.
    pub(crate) fn needs(&self, id: RouteId) -> bool {
        self.all.iter().any(|route| route.id == id) || self.is_trial(id)
    }

    pub(crate) fn is_identified(&self, id: RouteId) -> bool {
        self.all.iter().any(|route| route.id == id && route.is_identified)
    }

    /// Records the response to a probe of a route or a trial.
    pub(crate) fn record(&mut self, id: RouteId, sighting: Sighting, now: Instant) {
        if self.policy == Policy::Failover {
            return;
        }
        let Sighting { server, servers, is_ready } = sighting;
        if is_ready && servers.is_some() && std::mem::replace(&mut self.discovery.servers, servers) != servers
        {
            self.discovery.misses = 0;
        }
        if self.is_trial(id) {
            match server.filter(|server| is_ready && self.all.iter().all(|route| route.server != *server)) {
                Some(server) => {
                    self.all.push(Route { id, server, is_identified: true, ..Route::default() });
                    (self.discovery.trial, self.discovery.misses) = (None, 0);
                }
                None => self.discovery.miss(now),
            }
        } else if let Some(route) = self.get(id) {
            route.is_unready = !is_ready;
            if let Some(server) = server {
                (route.server, route.is_identified) = (server, true);
            }
        }
    }

    /// Records that the calls of one connection to `endpoint` reach different servers.
    pub(crate) fn record_balancer(&mut self, endpoint: usize, now: Instant) {
        self.discovery.balancer_at[endpoint] = Some(now);
    }

    /// Whether `id` leads to a balancer of requests.
    pub(crate) fn is_balancer(&self, id: RouteId, now: Instant) -> bool {
        self.discovery.is_balancer(id.endpoint, now)
    }

    /// Drops the additional routes that are of no use. Returns the id of a trial if one should start.
    pub(crate) fn maintain(&mut self, now: Instant) -> Option<RouteId> {
        if self.all.iter().map(Route::waiting).sum::<usize>() >= 2 {
            self.busy_at = Some(now);
        }
        let reached = self.drop_useless(now);
        let is_wanted = self.is_busy(now) && reached > 0 && self.all.len() < MAX_ROUTES;
        let discovery = &mut self.discovery;
        if discovery.trial.is_some_and(|(_, started)| now - started >= TRIAL_TIMEOUT) {
            discovery.miss(now);
        }
        let pause = MAX_PAUSE.min(PAUSE_PER_MISS * discovery.misses);
        let is_due = discovery.trial.is_none() && discovery.missed_at.is_none_or(|at| now - at >= pause);
        if !is_wanted || !is_due || discovery.servers.is_some_and(|servers| reached >= servers) {
            return None;
        }
        discovery.trials += 1;
        let endpoint = (discovery.trials % discovery.balancer_at.len() as u64) as usize;
        let id = RouteId { endpoint, serial: discovery.trials };
        discovery.trial = (!discovery.is_balancer(endpoint, now)).then_some((id, now));
        discovery.trial.map(|_| id)
    }

    /// Returns the number of distinct servers that the remaining routes reach.
    fn drop_useless(&mut self, now: Instant) -> usize {
        let (was_busy, count) = (self.was_busy_within(SPREAD_PERIOD, now), self.all.len());
        let (discovery, mut servers) = (&mut self.discovery, BTreeSet::new());
        self.all.retain(|route| {
            let works = !(route.is_silent || route.is_unready || route.is_lost);
            let is_new = works && route.is_identified && servers.insert(route.server.clone());
            route.id.serial == 0 || is_new && was_busy && !discovery.is_balancer(route.id.endpoint, now)
        });
        if self.all.len() < count {
            discovery.misses = 0;
        }
        servers.len()
    }

    fn is_trial(&self, id: RouteId) -> bool {
        self.discovery.trial.is_some_and(|(trial, _)| trial == id)
    }
}
