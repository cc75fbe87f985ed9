//! Sends one request to enough transactors to confirm their leader.
//!
//! It goes to the members that have formed the latest quorum, and to the others only if those fail or are late.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use annals_transport::TlsIdentity;
use annals_wire::confirmation::quorum_of;
use annals_wire::v1;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep};

use super::link::Link;
use crate::feed::Group;

/// How long the usual members may take before the others are asked too.
const HEDGE_DELAY: Duration = Duration::from_millis(100);
/// How often all members are asked, so that the quorum consists of the fastest.
const CHOICE_INTERVAL: Duration = Duration::from_secs(1);

/// The transactors, as seen by the confirmations of one peer.
pub(crate) struct Members {
    configured: Vec<String>,
    group: watch::Receiver<Group>,
    identity: TlsIdentity,
    links: Mutex<Links>,
}

#[derive(Default)]
struct Links {
    by_endpoint: BTreeMap<Arc<str>, Link>,
    /// The endpoints of the latest quorum, and when all were asked for it.
    usual: Option<(Vec<Arc<str>>, Instant)>,
}

/// An endpoint and its future response.
type Pending = (Arc<str>, oneshot::Receiver<v1::ConfirmResponse>);

impl Members {
    pub(crate) fn new(configured: Vec<String>, group: watch::Receiver<Group>, identity: TlsIdentity) -> Self {
        Self { configured, group, identity, links: Mutex::default() }
    }

    /// The leader's positions for `request`, or `None` if all members have responded or failed without a quorum.
    pub(crate) async fn confirm(
        self: Arc<Self>,
        request: v1::ConfirmRequest,
    ) -> Option<Vec<v1::FeedPosition>> {
        let mut pending: FuturesUnordered<_> = self.ask_usual(&request).into_iter().map(receive).collect();
        let (mut endpoints, mut responses) = (Vec::new(), Vec::new());
        let (mut hedge, mut has_asked_all) = (pin!(sleep(HEDGE_DELAY)), false);
        loop {
            let received = tokio::select! {
                biased;
                received = pending.next() => received.flatten(),
                () = &mut hedge, if !has_asked_all => None,
            };
            if let Some((endpoint, response)) = received {
                endpoints.push(endpoint);
                responses.push(response);
                let Some(quorum) = quorum_of(&responses) else { continue };
                if has_asked_all {
                    let usual = quorum.iter().map(|at| Arc::clone(&endpoints[*at])).collect();
                    self.links().usual = Some((usual, Instant::now()));
                }
                return Some(responses.swap_remove(quorum[0]).positions);
            } else if !std::mem::replace(&mut has_asked_all, true) {
                pending.extend(self.ask_all(&request).into_iter().map(receive));
            } else if pending.is_empty() {
                return None;
            }
        }
    }

    fn ask_usual(&self, request: &v1::ConfirmRequest) -> Vec<Pending> {
        let Links { by_endpoint, usual } = &mut *self.links();
        usual.take_if(|(_, chosen)| chosen.elapsed() >= CHOICE_INTERVAL);
        let endpoints = usual.iter().flat_map(|(endpoints, _)| endpoints);
        let ask = |endpoint: &Arc<str>| {
            let link = by_endpoint.get_mut(endpoint)?;
            Some((Arc::clone(endpoint), link.ask(endpoint, &self.identity, request)?))
        };
        endpoints.filter_map(ask).collect()
    }

    /// Asks the configured transactors, and the leader, which may have joined later.
    fn ask_all(&self, request: &v1::ConfirmRequest) -> Vec<Pending> {
        let leader = Some(self.group.borrow().leader_endpoint.clone()).filter(|leader| !leader.is_empty());
        let all = Vec::from_iter(self.configured.iter().chain(&leader).map(String::as_str));
        let Links { by_endpoint, usual } = &mut *self.links();
        *usual = None;
        by_endpoint.retain(|endpoint, _| all.contains(&&**endpoint));
        for endpoint in all {
            by_endpoint.entry(endpoint.into()).or_default();
        }
        let ask = |(endpoint, link): (&Arc<str>, &mut Link)| {
            Some((Arc::clone(endpoint), link.ask(endpoint, &self.identity, request)?))
        };
        by_endpoint.iter_mut().filter_map(ask).collect()
    }

    fn links(&self) -> MutexGuard<'_, Links> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn receive((endpoint, response): Pending) -> Option<(Arc<str>, v1::ConfirmResponse)> {
    Some((endpoint, response.await.ok()?))
}
