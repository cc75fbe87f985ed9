//! Chooses the server of each attempt. A route is the way to one server, and [`discovery`] finds more of them behind a
//! name or a load balancer.
//!
//! This module does no I/O, and is given the time. All client libraries share its rules, which
//! `docs/design/failures.md#load-balancing` describes. Only this one stays with a single server until it is busy.

mod discovery;
#[cfg(test)]
mod tests;

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_transport::fnv1a;

use discovery::Discovery;
pub(crate) use discovery::Sighting;

/// A route that has failed gets one call per interval until it responds.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// A client is busy if it starts this many calls within [`BUSY_WINDOW`], or two wait at once.
const BUSY_CALLS: u32 = 10;
const BUSY_WINDOW: Duration = Duration::from_secs(1);
/// How long a client still spreads its calls after it was busy.
const SPREAD_PERIOD: Duration = Duration::from_secs(30);
/// The latency of a route is the shortest of this many reads.
const SAMPLES: usize = 4;
const SAMPLE_LIFETIME: Duration = Duration::from_secs(3);
/// Until a route is chosen, it has a random turn below this.
const FIRST_TURN: u64 = 1 << 32;

/// Identifies a route, even after it has been dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RouteId {
    /// The position of its endpoint in the profile.
    pub(crate) endpoint: usize,
    /// 0 for the route that every endpoint has.
    serial: u64,
}

/// What a route is chosen for.
#[derive(Clone, Debug)]
pub(crate) enum Purpose {
    /// A read, with its database if the client routes by that.
    Read(Option<String>),
    /// A live session, `follow` or a pipeline.
    Stream,
    Other,
}

/// Counts as one call of a route until it is dropped.
pub(crate) type Claim = Arc<()>;

/// How a pool uses its routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Policy {
    /// It stays with one for as long as that responds, and looks for no others.
    Failover,
    /// The same, until it is busy.
    WhenBusy,
    Always,
    ByDatabase,
}

/// The routes of a pool.
pub(crate) struct Routes {
    pub(crate) policy: Policy,
    /// One for each endpoint, followed by the additional ones.
    all: Vec<Route>,
    /// The position of the route with which a client stays until it is busy.
    current: usize,
    /// The highest turn of any route.
    turn: u64,
    /// When the current [`BUSY_WINDOW`] began, and the calls since.
    window: (Instant, u32),
    busy_at: Option<Instant>,
    discovery: Discovery,
}

#[derive(Default)]
struct Route {
    id: RouteId,
    /// The name of its server, or else its endpoint.
    server: String,
    is_identified: bool,
    /// It has not responded since one of its probes became overdue.
    is_silent: bool,
    is_unready: bool,
    skipped_until: Option<Instant>,
    /// Its connection has failed, or its server has asked for another. That ends an additional route.
    is_lost: bool,
    /// Of routes with equal cost, the lowest is next.
    turn: u64,
    /// Cloned for each call that has no response yet.
    waiting: Claim,
    /// Cloned for each stream.
    streams: Claim,
    /// Of its last reads, in a ring.
    latencies: [Duration; SAMPLES],
    reads: usize,
    read_at: Option<Instant>,
}

impl RouteId {
    /// The route that the endpoint at this position always has.
    pub(crate) fn listed(endpoint: usize) -> RouteId {
        RouteId { endpoint, serial: 0 }
    }
}

impl Routes {
    pub(crate) fn new(endpoints: &[String], now: Instant) -> Routes {
        let route = |(endpoint, address): (usize, &String)| Route {
            id: RouteId::listed(endpoint),
            server: address.clone(),
            // Clients that shared an order would move from server to server as one.
            turn: RandomState::new().hash_one(endpoint) % FIRST_TURN,
            ..Route::default()
        };
        let (all, discovery) =
            (endpoints.iter().enumerate().map(route).collect(), Discovery::new(endpoints.len()));
        let policy = Policy::Failover;
        Routes { policy, all, current: 0, turn: FIRST_TURN, window: (now, 0), busy_at: None, discovery }
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn ids(&self) -> Vec<RouteId> {
        self.all.iter().map(|route| route.id).collect()
    }

    /// Records the start of a call.
    pub(crate) fn start_call(&mut self, now: Instant) {
        if now - self.window.0 >= BUSY_WINDOW {
            self.window = (now, 0);
        }
        self.window.1 += 1;
        if self.window.1 >= BUSY_CALLS || self.policy == Policy::ByDatabase {
            self.busy_at = Some(now);
        }
    }

    /// The route for the next attempt of a call that has failed on `tried` in this round.
    pub(crate) fn choose(&mut self, purpose: &Purpose, tried: &[RouteId], now: Instant) -> (RouteId, Claim) {
        let (count, spreads) = (self.all.len(), self.spreads(now));
        let handicap = |route: &Route| {
            let is_skipped = route.is_unready || route.skipped_until.is_some_and(|until| now < until);
            (route.is_silent, tried.contains(&route.id), is_skipped)
        };
        let least = self.all.iter().map(handicap).min();
        let in_turn = (self.current..self.current + count).map(|at| at % count);
        let mut eligible = in_turn.filter(|at| Some(handicap(&self.all[*at])) == least);
        let chosen = match purpose {
            // The streams of a failed server must not all take the same route.
            Purpose::Stream if spreads || !tried.is_empty() && self.policy != Policy::Failover => {
                let random = RandomState::new();
                eligible.min_by_key(|at| (Arc::strong_count(&self.all[*at].streams), random.hash_one(at)))
            }
            _ if !spreads || count == 1 => eligible.next(),
            Purpose::Read(Some(database)) => self.by_database(eligible, database),
            _ => {
                let typical = self.typical_latency(now);
                eligible.min_by_key(|at| (self.all[*at].cost(typical, now), self.all[*at].turn))
            }
        };
        let Some(at) = chosen else { return Default::default() };
        (self.current, self.turn) = (at, self.turn + 1);
        let route = &mut self.all[at];
        route.turn = self.turn;
        route.skipped_until = route.skipped_until.map(|_| now + RETRY_INTERVAL);
        (route.id, route.waiting.clone())
    }

    /// The median of the known latencies, but at most twice the lowest.
    fn typical_latency(&self, now: Instant) -> Duration {
        let mut known: Vec<Duration> = self.all.iter().filter_map(|route| route.latency(now)).collect();
        known.sort_unstable();
        known.first().map_or(Duration::ZERO, |lowest| known[(known.len() - 1) / 2].min(2 * *lowest))
    }

    /// Rendezvous hashing with bounded load. At least one route is below the bound, because it exceeds the mean.
    fn by_database(&self, eligible: impl Iterator<Item = usize> + Clone, database: &str) -> Option<usize> {
        let waiting = |at: usize| self.all[at].waiting() as f64;
        let mean = eligible.clone().map(waiting).sum::<f64>() / eligible.clone().count() as f64;
        eligible
            .filter(|at| waiting(*at) < 4.0 + 1.5 * mean)
            .max_by_key(|at| score(&self.all[*at].server, database))
    }

    /// Counts a stream on a route.
    pub(crate) fn claim_stream(&mut self, id: RouteId) -> Option<Claim> {
        Some(self.get(id)?.streams.clone())
    }

    /// Records a response, with its latency if the call was a read.
    pub(crate) fn succeeded(&mut self, id: RouteId, latency: Option<Duration>, now: Instant) {
        let Some(route) = self.get(id) else { return };
        (route.skipped_until, route.is_lost) = (None, false);
        if let Some(latency) = latency {
            route.latencies[route.reads % SAMPLES] = latency;
            (route.reads, route.read_at) = (route.reads + 1, Some(now));
        }
    }

    /// Records a failure. Later calls avoid the route.
    pub(crate) fn failed(&mut self, id: RouteId, now: Instant) {
        if let Some(route) = self.get(id) {
            route.skipped_until = Some(now + RETRY_INTERVAL);
        }
        if self.all.get(self.current).is_some_and(|route| route.id == id) {
            self.current = (self.current + 1) % self.all.len();
        }
    }

    pub(crate) fn set_lost(&mut self, id: RouteId) {
        if let Some(route) = self.get(id) {
            route.is_lost = true;
        }
    }

    pub(crate) fn set_silent(&mut self, id: RouteId, is_silent: bool) {
        if let Some(route) = self.get(id) {
            route.is_silent = is_silent;
        }
    }

    /// Whether only a probe can bring the route back into use.
    pub(crate) fn is_down(&self, id: RouteId) -> bool {
        self.all.iter().any(|route| route.id == id && (route.is_silent || route.is_unready))
    }

    pub(crate) fn is_busy(&self, now: Instant) -> bool {
        self.was_busy_within(if self.policy == Policy::ByDatabase { SPREAD_PERIOD } else { BUSY_WINDOW }, now)
    }

    fn spreads(&self, now: Instant) -> bool {
        self.policy >= Policy::Always || self.was_busy_within(SPREAD_PERIOD, now)
    }

    fn was_busy_within(&self, period: Duration, now: Instant) -> bool {
        self.policy != Policy::Failover && self.busy_at.is_some_and(|at| now - at < period)
    }

    fn get(&mut self, id: RouteId) -> Option<&mut Route> {
        self.all.iter_mut().find(|route| route.id == id)
    }
}

impl Route {
    fn waiting(&self) -> usize {
        Arc::strong_count(&self.waiting) - 1
    }

    fn latency(&self, now: Instant) -> Option<Duration> {
        let is_known = self.reads >= SAMPLES && self.read_at.is_some_and(|at| now - at < SAMPLE_LIFETIME);
        self.latencies.iter().copied().min().filter(|_| is_known)
    }

    fn cost(&self, typical: Duration, now: Instant) -> u128 {
        let similar = 3 * typical + Duration::from_millis(1);
        let slowness = 1 + self.latency(now).unwrap_or_default().as_micros() / similar.as_micros();
        (self.waiting() as u128 + 1) * slowness
    }
}

/// How much `database` belongs on `server`. The second part is the finalizer of SplitMix64.
fn score(server: &str, database: &str) -> u64 {
    let hash = fnv1a([server, "/", database].into_iter().flat_map(str::bytes));
    let hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}
