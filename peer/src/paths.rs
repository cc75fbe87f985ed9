//! Tracks which transactors this peer can reach, so that requests take a path that works.
//!
//! A transactor that leaves a request unanswered is *suspended*: it is tried last, and the others forward to it if it
//! is the leader. A task probes it until it responds, so that no request has to find out. The probe is larger than a
//! packet, because some broken links still pass small messages.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_transport::LocalFeed;
use annals_transport::Padding;
use annals_transport::{ConnectOptions, TlsIdentity, connect};
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::{is_broken, v1};
use futures_util::future::join_all;
use tokio::sync::{Notify, SetOnce, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::feed::Group;

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The size of a probe, which exceeds a jumbo frame.
const PADDING_BYTES: usize = 9_500;
/// A peer is cut off once no transactor has responded to its probes for this long.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(2);
/// The minimum suspension. It doubles while a transactor keeps passing probes and failing requests.
const MIN_SUSPENSION: Duration = Duration::from_secs(1);
const MAX_SUSPENSION: Duration = Duration::from_secs(16);

/// The state of the paths from one peer to the transactors.
pub(crate) struct Paths {
    /// The configured transactors.
    pub(crate) transactors: Vec<String>,
    known: Mutex<BTreeMap<String, Path>>,
    /// Signals a new suspension or a stalled transfer.
    suspended: Notify,
    /// Set if the transactor runs in this process.
    pub(crate) local_feed: SetOnce<LocalFeed>,
}

#[derive(Default)]
struct Path {
    /// Since when neither a probe nor a request has succeeded.
    failing: Option<Instant>,
    /// The start and the minimum duration of the latest suspension.
    suspension: Option<(Instant, Duration)>,
}

impl Path {
    fn is_suspended(&self) -> bool {
        self.failing.is_some() || self.suspension.is_some_and(|(since, duration)| since.elapsed() < duration)
    }
}

impl Paths {
    pub(crate) fn new(transactors: Vec<String>) -> Self {
        Self { transactors, known: Mutex::default(), suspended: Notify::new(), local_feed: SetOnce::new() }
    }

    /// Sorts `endpoints` into the order in which to try them: the leader, the source of the feed, the others, and then
    /// those that are suspended. One that is not configured may have an address that is unreachable from here, so it is
    /// last until it has responded.
    pub(crate) fn sort(&self, endpoints: &mut [String], group: &Group) {
        let known = self.known();
        endpoints.sort_by_key(|endpoint| {
            let is_doubtful =
                known.get(endpoint).map_or(!self.transactors.contains(endpoint), Path::is_suspended);
            (is_doubtful, *endpoint != group.leader_endpoint, *endpoint != group.source)
        });
    }

    /// Records whether a transactor has responded to a request.
    pub(crate) fn record(&self, endpoint: String, responded: bool) {
        let mut known = self.known();
        let path = known.entry(endpoint).or_default();
        // A small request proves less than a probe, so it does not end a suspension.
        if responded || path.is_suspended() {
            return;
        }
        let recent = path.suspension.filter(|(since, _)| since.elapsed() < 4 * MAX_SUSPENSION);
        let duration = recent.map_or(MIN_SUSPENSION, |(_, duration)| (2 * duration).min(MAX_SUSPENSION));
        *path = Path { failing: Some(Instant::now()), suspension: Some((Instant::now(), duration)) };
        self.suspended.notify_one();
    }

    /// Records that a transfer has stalled. Returns whether the probes have reached no transactor for some time.
    pub(crate) fn note_stall(&self) -> bool {
        self.suspended.notify_one();
        self.outage() >= OUTAGE_TIMEOUT
    }

    /// For how long no configured transactor has been reachable.
    pub(crate) fn outage(&self) -> Duration {
        let known = self.known();
        let failing =
            |endpoint| known.get(endpoint).and_then(|path| path.failing).map(|since| since.elapsed());
        self.transactors.iter().map(failing).min().flatten().unwrap_or_default()
    }

    /// Probes all transactors at the start, which also resolves their names, and after a suspension or a stall, because
    /// the cause may be local. In between, it probes those that fail, and a new leader that is not configured. Runs
    /// until dropped.
    pub(crate) async fn maintain(self: Arc<Self>, identity: TlsIdentity, mut group: watch::Receiver<Group>) {
        let mut probes_all = true;
        loop {
            let leader = Some(group.borrow_and_update().leader_endpoint.clone()).filter(|it| !it.is_empty());
            let unlisted = leader.filter(|leader| !self.transactors.contains(leader));
            let mut due = Vec::from_iter(self.transactors.iter().chain(&unlisted));
            self.known().retain(|endpoint, _| due.contains(&endpoint));
            due.retain(|it| probes_all || self.known().get(*it).is_none_or(|path| path.failing.is_some()));
            let responded = join_all(due.iter().map(|endpoint| self.probe(endpoint, &identity))).await;
            probes_all = tokio::select! {
                () = self.suspended.notified() => true,
                () = sleep(PROBE_INTERVAL), if responded.contains(&false) => false,
                Ok(()) = group.changed() => false,
            };
        }
    }

    async fn probe(&self, endpoint: &str, identity: &TlsIdentity) -> bool {
        let started = Instant::now();
        let responded = request_status(endpoint, identity).await.is_some();
        let mut known = self.known();
        let path = known.entry(endpoint.to_owned()).or_default();
        // A request may have failed since the probe started.
        path.failing =
            if responded { path.failing.filter(|at| *at > started) } else { path.failing.or(Some(started)) };
        path.failing.is_none()
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<String, Path>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends a padded request on a new connection. Returns `None` without a response, and otherwise whether the transactor
/// is ready.
pub(crate) async fn request_status(endpoint: &str, identity: &TlsIdentity) -> Option<bool> {
    let mut client = AdminServiceClient::new(connect(endpoint, identity, &ConnectOptions::node()).ok()?);
    let detail = v1::StatusDetail::NoDatabases.into();
    let request = Padding::request(v1::StatusRequest { whole_group: false, detail }, PADDING_BYTES);
    match timeout(PROBE_TIMEOUT, client.status(request)).await.ok()? {
        Ok(status) => {
            let mut conditions = status.get_ref().members.iter().flat_map(|member| &member.conditions);
            Some(!conditions.any(|condition| condition.blocks_readiness))
        }
        Err(status) => (!is_broken(&status)).then_some(false),
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_silent_leader_is_tried_last_for_longer_each_time() {
        let paths = Paths::new(["a", "b", "c"].map(String::from).into());
        let group = Group { leader_endpoint: "b".into(), source: "c".into(), ..Group::default() };
        let order = || {
            let mut endpoints = paths.transactors.clone();
            paths.sort(&mut endpoints, &group);
            endpoints.join(" ")
        };
        for seconds in [1, 2, 4, 8, 16, 16] {
            assert_eq!(order(), "b c a");
            paths.record("b".into(), false);
            paths.known().get_mut("b").unwrap().failing = None;
            advance(Duration::from_millis(seconds * 1_000 - 1)).await;
            assert_eq!(order(), "c a b");
            advance(Duration::from_millis(1)).await;
        }
        paths.record("b".into(), false);
        advance(MAX_SUSPENSION * 2).await;
        paths.record("b".into(), true);
        assert_eq!((order().as_str(), paths.outage()), ("c a b", Duration::ZERO), "no probe has succeeded");
        ["a", "c"].into_iter().for_each(|endpoint| paths.record(endpoint.into(), false));
        advance(MIN_SUSPENSION).await;
        assert_eq!((order().as_str(), paths.outage()), ("b c a", MIN_SUSPENSION));
    }
}
