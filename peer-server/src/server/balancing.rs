//! Learns of the other peer servers, and moves live streams to those that have fewer. See
//! docs/design/failures.md#load-balancing.

use std::collections::BTreeSet;
use std::time::Duration;

use annals_peer::Observations;
use annals_server::Balancing;
use annals_server::Readiness;
use annals_transport::machine_name;
use annals_wire::v1;
use tokio::sync::watch;
use tokio::time::sleep;

use super::health::{is_healthy, is_self};
use crate::api::Api;

/// The mean age at which a busy connection is renewed.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(20);
/// The pause between two requests for the cluster status.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// In a large cluster, the pause is longer, so that the transactors get at most 25 such requests per second.
const INTERVAL_PER_SERVER: Duration = Duration::from_millis(40);
/// A server with fewer live streams moves none.
const MIN_STREAMS: f64 = 4.0;
/// The number of rounds that an imbalance is ignored, because the counts of the other servers are a few seconds old.
const SETTLE_ROUNDS: u32 = 3;
/// The part of its excess that a server moves in one round is this for each server, within these bounds. The more servers
/// there are, the fewer of the moved streams a random balancer gives to the one that needs them.
const FRACTION_PER_SERVER: f64 = 0.06;
const MIN_FRACTION: f64 = 0.125;
const MAX_FRACTION: f64 = 0.6;
/// The number of rounds without progress after which the pauses start to double. A balancer takes a while to add a
/// server, and may send a stream back by chance.
const PATIENCE_ROUNDS: u32 = 15;
/// The longest pause is 2 to the power of this, in rounds.
const MAX_DOUBLINGS: u32 = 8;

/// Decides how many live streams to move in each round.
#[derive(Default)]
struct Rebalancer {
    /// The number of servers in the previous round.
    servers: usize,
    /// The smallest excess since the servers changed or the streams were even.
    lowest_excess: Option<f64>,
    /// The moves since the excess last shrank.
    failures: u32,
    rounds_to_skip: u32,
    /// The rounds since the streams were last uneven.
    even_rounds: u32,
    /// The rounds since they were last even.
    uneven_rounds: u32,
}

/// Makes the listener that has this `readiness` identify itself, and renew its busy connections.
pub(super) fn enable(api: &Api, readiness: Readiness) {
    let identity =
        [&machine_name().unwrap_or_default(), &api.id, &api.endpoint].map(String::as_str).join("\n");
    Balancing::of(readiness).enable(&identity, RENEWAL_INTERVAL);
}

/// Runs until dropped. Keeps `others` at the addresses of the other peer servers.
pub(super) async fn run(api: &Api, readiness: Readiness, others: &watch::Sender<BTreeSet<String>>) {
    let (balancing, mut rebalancer) = (Balancing::of(readiness), Rebalancer::default());
    loop {
        Observations::of(&api.peer).set_live_streams(api.live.streams().try_into().unwrap_or(u32::MAX));
        let mut count = 0;
        if let Some(mut servers) = api.forward.listed_peer_servers().await {
            servers.retain(|server| !is_self(api, server));
            others.send_replace(servers.iter().map(|server| server.endpoint.clone()).collect());
            let healthy = distinct_healthy(&servers);
            count = healthy.len() + 1;
            balancing.set_server_count(count);
            let loads: Vec<u32> = healthy.iter().filter_map(|server| server.live_streams).collect();
            api.live.move_streams(rebalancer.streams_to_move(api.live.streams(), &loads));
        }
        sleep(ROUND_INTERVAL.max(INTERVAL_PER_SERVER * count as u32)).await;
    }
}

/// A server that is moving to another transactor can be listed by both.
fn distinct_healthy(servers: &[v1::ProcessStatus]) -> Vec<&v1::ProcessStatus> {
    let mut seen = BTreeSet::new();
    servers
        .iter()
        .filter(|server| is_healthy(server) && seen.insert((&server.id, &server.endpoint)))
        .collect()
}

impl Rebalancer {
    /// `own` and `others` are the live streams of this server, and of each other one.
    fn streams_to_move(&mut self, own: usize, others: &[u32]) -> usize {
        let (own, servers) = (own as f64, others.len() + 1);
        let mean = (own + others.iter().copied().map(f64::from).sum::<f64>()) / servers as f64;
        let fewest = others.iter().copied().min().map_or(own, f64::from);
        // A move must not just swap the places of two servers.
        let is_worthwhile = own >= MIN_STREAMS.max(fewest + 2.0);
        let is_uneven = is_worthwhile && own > mean && (own > 1.1 * mean || fewest < 0.9 * mean);
        self.even_rounds = if is_uneven { 0 } else { self.even_rounds + 1 };
        if self.even_rounds >= PATIENCE_ROUNDS || servers != self.servers {
            *self = Rebalancer { servers, ..Rebalancer::default() };
        }
        self.uneven_rounds = if is_uneven { self.uneven_rounds + 1 } else { 0 };
        if self.uneven_rounds <= SETTLE_ROUNDS {
            return 0;
        }
        let excess = own - mean;
        if self.lowest_excess.is_none_or(|lowest| excess < 0.9 * lowest) {
            (self.lowest_excess, self.failures, self.rounds_to_skip) = (Some(excess), 0, 0);
        }
        if let Some(fewer) = self.rounds_to_skip.checked_sub(1) {
            self.rounds_to_skip = fewer;
            return 0;
        }
        self.failures += 1;
        self.rounds_to_skip = (1 << self.failures.saturating_sub(PATIENCE_ROUNDS).min(MAX_DOUBLINGS)) - 1;
        (excess * (FRACTION_PER_SERVER * servers as f64).clamp(MIN_FRACTION, MAX_FRACTION)).ceil() as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `rounds` rounds, and returns the number of moves. `place` chooses the new server of a stream.
    fn simulate(streams: &mut [u32], rounds: usize, mut place: impl FnMut(usize) -> usize) -> usize {
        let mut rebalancers: Vec<Rebalancer> = streams.iter().map(|_| Rebalancer::default()).collect();
        let mut moves = 0;
        for _ in 0..rounds {
            let reported = streams.to_vec();
            for (at, rebalancer) in rebalancers.iter_mut().enumerate() {
                let others = [&reported[..at], &reported[at + 1..]].concat();
                for _ in 0..rebalancer.streams_to_move(streams[at] as usize, &others) {
                    streams[at] -= 1;
                    streams[place(at)] += 1;
                    moves += 1;
                }
            }
        }
        moves
    }

    #[test]
    fn added_servers_get_their_share_within_two_minutes_behind_a_random_balancer() {
        for seed in annals_seeds::seeds(0..200) {
            let mut random = fastrand::Rng::with_seed(seed);
            let (old, added, each) = (random.usize(1..8), random.usize(1..5), random.u32(60..3000));
            let mut streams = [vec![each; old], vec![0; added]].concat();
            simulate(&mut streams, 60, |_| random.usize(..old + added));
            let share = f64::from(each) * old as f64 / (old + added) as f64;
            assert!(streams.iter().all(|count| f64::from(*count) >= 0.8 * share), "seed {seed}: {streams:?}");
        }
    }

    #[test]
    fn even_servers_move_nothing() {
        for mut streams in [vec![7], vec![3, 0], vec![2, 1, 1, 2], vec![105, 95, 100]] {
            assert_eq!(simulate(&mut streams, 100, |at| at), 0, "{streams:?}");
        }
    }

    #[test]
    fn streams_that_always_return_are_moved_ever_more_rarely() {
        let rounds_per_hour = 1800;
        let moves = |hours: usize| simulate(&mut [1000, 0], hours * rounds_per_hour, |at| at);
        assert!(moves(1) < 2000 && moves(2) - moves(1) < 600, "{} and {}", moves(1), moves(2));
    }
}
