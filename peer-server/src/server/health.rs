//! Decides whether this peer server is ready. See docs/design/failures.md#readiness.
//!
//! A server whose store, databases, transactors or certificate fail can still serve some requests. It therefore becomes unready only
//! while another peer server has none of these problems, so that a shared failure never empties a load balancer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_peer::Observations;
use annals_server::{CERTIFICATE, Condition, Conditions, ProgressWatch};
use annals_server::{Readiness, State};
use annals_transport::Backoff;
use annals_transport::reaches_another_host;
use annals_wire::v1;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::balancing;
use crate::api::Api;

/// The conditions that make a server worse than one without them.
const IMPAIRMENTS: [&str; 4] = ["databases", "store", "transactors", CERTIFICATE];
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// How long the store may stall before that is reported.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a comparison must hold. Other servers can notice a shared failure this much later.
const GRACE_PERIOD: Duration = Duration::from_secs(4);
/// The pause between comparisons while this server is impaired.
const COMPARE_INTERVAL: Duration = Duration::from_millis(500);
/// The pauses between the updates of the other servers' addresses, which are needed when no transactor responds.
const REFRESH_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// The maximum number of addresses that are remembered.
const MAX_ADDRESSES: usize = 4;
/// A clock that differs from that of the transactor by more than this, for [`SKEW_PERIOD`], is reported.
const MAX_SKEW_MS: i64 = 5_000;
const SKEW_PERIOD: Duration = Duration::from_secs(10);

/// Keeps the conditions of a peer server up to date.
pub(super) struct HealthMonitor {
    api: Arc<Api>,
    readiness: Readiness,
    store: ProgressWatch,
    is_impaired: watch::Sender<bool>,
    /// While this server is impaired: how it compares with the others, and since when that has been the result.
    comparison: watch::Sender<Option<(Alternative, Instant)>>,
    /// The addresses of the other peer servers, as a transactor has last listed them.
    others: watch::Sender<BTreeSet<String>>,
}

/// Whether another server is healthy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Alternative {
    None,
    /// This server cannot ask, and the fault appears to be its own.
    Presumed,
    Confirmed,
}

impl HealthMonitor {
    pub(super) fn new(api: Arc<Api>, readiness: Readiness, store: ProgressWatch) -> Self {
        Self {
            api,
            readiness,
            store,
            is_impaired: watch::Sender::new(false),
            comparison: watch::Sender::new(None),
            others: watch::Sender::default(),
        }
    }

    /// Runs until dropped.
    pub(super) async fn run(self) {
        tokio::join!(
            self.report(),
            self.compare(),
            balancing::run(&self.api, self.readiness.clone(), &self.others)
        );
    }

    async fn report(&self) {
        let (conditions, mut changes) = (Conditions::of(self.readiness.clone()), self.api.peer.group());
        let (observations, mut in_sync) = (Observations::of(&self.api.peer), Instant::now());
        loop {
            let group = changes.borrow_and_update().clone();
            let stall = self.store.stall().filter(|stall| stall.duration >= STALL_TIMEOUT);
            let cut_off = "no transactor is reachable: writes and linearizable reads fail";
            let is_cut_off = self.api.forward.is_cut_off();
            let problems = [
                group.trouble,
                stall.map(|stall| format!("the store is unusable: {}", stall.cause)),
                is_cut_off.then(|| cut_off.to_owned()),
                conditions.expired_certificate(),
            ];
            let is_impaired = problems.iter().any(Option::is_some);
            self.is_impaired.send_if_modified(|known| std::mem::replace(known, is_impaired) != is_impaired);
            let settled = self.comparison.borrow().filter(|(_, since)| since.elapsed() >= GRACE_PERIOD);
            let standing = settled.filter(|_| is_cut_off).map(|(alternative, _)| alternative);
            self.api
                .forward
                .set_standing(standing == Some(Alternative::Confirmed), standing == Some(Alternative::None));
            let has_better = settled.map(|(alternative, _)| alternative != Alternative::None);
            let condition = if has_better == Some(true) { Condition::Unready } else { Condition::Warning };
            IMPAIRMENTS
                .into_iter()
                .zip(problems)
                .for_each(|(name, problem)| conditions.set(name, problem.map(condition)));
            let unheard = || "the list of databases has not been received from a transactor yet".to_owned();
            self.readiness.report_problem("catalog", (!group.catalog_seen).then(unheard)).await;
            if group.catalog_seen && has_better == Some(false) {
                // It cannot catch up, but no other server can either.
                self.readiness.set(State::Ready).await;
            }
            let ahead_ms = observations.clock_ahead_ms();
            if ahead_ms.abs() <= MAX_SKEW_MS || group.source.is_empty() {
                in_sync = Instant::now();
            }
            let skew =
                || format!("the clock differs by {} s from that of {}", ahead_ms.abs() / 1_000, group.source);
            conditions.set("clock", (in_sync.elapsed() > SKEW_PERIOD).then(skew).map(Condition::Warning));
            observations.set_conditions(conditions.list());
            // A peer of a store has no feed, and the supervisor reports one that has ended.
            if let Ok(Err(_)) = timeout(CHECK_INTERVAL, changes.changed()).await {
                sleep(CHECK_INTERVAL).await;
            }
        }
    }

    /// Compares this server with the others while it is impaired, and otherwise only learns their addresses.
    async fn compare(&self) {
        let (mut impaired, mut addresses, mut refresh) =
            (self.is_impaired.subscribe(), Vec::new(), REFRESH_BACKOFF);
        loop {
            if !*impaired.borrow_and_update() {
                self.comparison.send_replace(None);
                if timeout(refresh.pause(), impaired.changed()).await.is_err() {
                    addresses = self.reachable_addresses().await.unwrap_or(addresses);
                }
                continue;
            }
            let started = Instant::now();
            // With an expired certificate, it cannot open a connection to ask. It may already know that none is better.
            let alternative = self.alternative(&addresses).await.unwrap_or_else(|| {
                let has_expired = Conditions::of(self.readiness.clone()).expired_certificate().is_some();
                let may_exist = self.comparison.borrow().is_none_or(|(known, _)| known != Alternative::None);
                if has_expired && may_exist { Alternative::Presumed } else { Alternative::None }
            });
            self.comparison.send_modify(|last| {
                let agrees = |(known, _): &(Alternative, _)| {
                    (*known == Alternative::None) == (alternative == Alternative::None)
                };
                *last = Some((alternative, last.filter(agrees).map_or(started, |(_, since)| since)));
            });
            sleep(COMPARE_INTERVAL).await;
        }
    }

    /// `None` if it is unknown. `addresses` are those of peer servers on other hosts.
    async fn alternative(&self, addresses: &[String]) -> Option<Alternative> {
        let forward = &self.api.forward;
        let best_of = |servers: Vec<_>| {
            if self.includes_better(&servers) { Alternative::Confirmed } else { Alternative::None }
        };
        if !forward.is_cut_off() {
            return self.reporting_servers().await.map(best_of);
        }
        // Small requests may still reach a transactor, and the other servers may respond directly.
        let mut asked = BTreeSet::from_iter(self.others.borrow().iter().take(MAX_ADDRESSES).cloned());
        asked.extend(addresses.iter().cloned());
        let others = join_all(asked.iter().map(|address| forward.peer_servers_at(address)));
        let transactors = self.api.peer.by_likelihood();
        let reached =
            join_all(addresses.iter().chain(&transactors).map(|it| reaches_another_host(it, STALL_TIMEOUT)));
        let (listed, others, reached) = tokio::join!(self.reporting_servers(), others, reached);
        // A direct response is more recent than what a transactor has heard.
        let mut sources = [others.concat(), listed.unwrap_or_default()].into_iter();
        if let Some(known) = sources.find(|servers: &Vec<_>| servers.iter().any(|it| !is_self(&self.api, it)))
        {
            return Some(best_of(known));
        }
        // If no host responds at all, the fault is local.
        (!addresses.is_empty() && !reached.contains(&true)).then_some(Alternative::Presumed)
    }

    /// The peer servers that a transactor lists, except those that have not reported their conditions yet.
    async fn reporting_servers(&self) -> Option<Vec<v1::ProcessStatus>> {
        let mut servers = self.api.forward.listed_peer_servers().await?;
        servers.retain(|server| server.term != 0);
        Some(servers)
    }

    /// The addresses of some peer servers on other hosts, or `None` if no transactor lists them.
    async fn reachable_addresses(&self) -> Option<Vec<String>> {
        let listed =
            self.api.forward.listed_peer_servers().await?.into_iter().filter(|it| !is_self(&self.api, it));
        let mut reachable = Vec::new();
        for address in BTreeSet::from_iter(listed.take(MAX_ADDRESSES).map(|server| server.endpoint)) {
            if reaches_another_host(&address, STALL_TIMEOUT).await {
                reachable.push(address);
            }
        }
        Some(reachable)
    }

    fn includes_better(&self, servers: &[v1::ProcessStatus]) -> bool {
        servers.iter().any(|server| !is_self(&self.api, server) && is_healthy(server))
    }
}

pub(super) fn is_self(api: &Api, server: &v1::ProcessStatus) -> bool {
    server.id == api.id && server.endpoint == api.endpoint
}

pub(super) fn is_healthy(server: &v1::ProcessStatus) -> bool {
    !server.conditions.iter().any(|it| it.blocks_readiness || IMPAIRMENTS.contains(&it.name.as_str()))
}
