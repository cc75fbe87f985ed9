//! Detects that this server is cut off from the transactors.
//!
//! The evidence is the age of the last contact with a working cluster: a feed heartbeat from a member that a majority
//! has confirmed, or a successful response to a forwarded request. It needs no error from the network, so it also works
//! when packets are silently dropped. An election is much shorter than the timeouts here. A server that receives
//! the feed is cut off too if its requests reach no transactor.
//!
//! A request is still attempted while the server is cut off, because the feed may only be slow to reconnect.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_peer::Peer;
use annals_peer::feed::Group;
use annals_peer::request_outage;
use annals_wire::error::RECONNECT;
use tokio::sync::watch;

/// The time without contact after which a server that has no feed is cut off.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(5);
/// The same for a server that still has a feed. Its source is in a minority.
const SUBSCRIBED_CONTACT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which the requests and probes of a server that has a feed may reach no transactor.
const REQUEST_OUTAGE_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a waiting request checks, which is also how long an attempt may take while the server is cut off.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The last contact with the transactors.
pub(super) struct Contact {
    group: watch::Receiver<Group>,
    /// For how long no transactor has responded to a probe.
    request_outage: Box<dyn Fn() -> Duration + Send + Sync>,
    started: Instant,
    /// The time of the last successful response, since `started`.
    responded_ms: AtomicU64,
}

impl Contact {
    pub(super) fn of(peer: &Peer) -> Self {
        let (group, peer) = (peer.group(), peer.clone());
        Self::new(group, move || request_outage(&peer))
    }

    fn new(
        group: watch::Receiver<Group>,
        request_outage: impl Fn() -> Duration + Send + Sync + 'static,
    ) -> Self {
        let request_outage = Box::new(request_outage);
        Self { group, request_outage, started: Instant::now(), responded_ms: AtomicU64::new(0) }
    }

    /// Records a successful response.
    pub(super) fn responded(&self) {
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.responded_ms.store(now_ms, Ordering::Relaxed);
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.is_cut_off_at(Instant::now())
    }

    /// The output of `future`, or `None` once `deadline` has passed or the server is cut off.
    pub(super) async fn wait<F: Future>(&self, future: F, deadline: Option<Instant>) -> Option<F::Output> {
        let mut future = pin!(future);
        loop {
            let check = Instant::now() + CHECK_INTERVAL;
            let wake = deadline.map_or(check, |deadline| deadline.min(check));
            match tokio::time::timeout_at(wake.into(), &mut future).await {
                Ok(output) => return Some(output),
                Err(_) if deadline == Some(wake) || self.is_cut_off() => return None,
                Err(_) => {}
            }
        }
    }

    fn is_cut_off_at(&self, now: Instant) -> bool {
        let group = self.group.borrow();
        let timeout = match (group.source.is_empty(), group.heard) {
            (true, _) if (self.request_outage)() >= CONTACT_TIMEOUT => return true,
            (true, _) => CONTACT_TIMEOUT,
            (false, _) if (self.request_outage)() >= REQUEST_OUTAGE_TIMEOUT => return true,
            (false, Some(_)) => SUBSCRIBED_CONTACT_TIMEOUT,
            // The feed is catching up, or its source does not report when it was last confirmed.
            (false, None) => return false,
        };
        let responded = self.started + Duration::from_millis(self.responded_ms.load(Ordering::Relaxed));
        let last = group.heard.map_or(responded, |heard| heard.max(responded));
        now.saturating_duration_since(last) >= timeout
    }
}

/// The error of a server that is cut off. Every client library retries both codes on another peer server.
pub(super) fn cut_off(maybe_applied: bool) -> Error {
    let message = "this peer server has lost contact with the transactors";
    let error = match maybe_applied {
        true => Error::new(Code::UnknownOutcome, message)
            .hint("retry on another peer server with the same transaction id; it is committed at most once"),
        false => Error::new(Code::Unreachable, message)
            .hint("retry on another peer server, or check that a majority of the transactors is running; without one, \
                   only the read level session can read possibly stale data"),
    };
    error.with(RECONNECT, true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_cut_off_only_long_after_its_last_contact() {
        let (group, changes) = watch::channel(Group::default());
        let contact = Contact::new(changes, Duration::default);
        let at = |seconds| contact.started + Duration::from_secs(seconds);
        let first_cut_off = || (0..100).find(|seconds| contact.is_cut_off_at(at(*seconds)));
        assert_eq!(first_cut_off(), Some(5));
        group.send_modify(|group| group.source = "node-1:4410".to_owned());
        assert_eq!(first_cut_off(), None);
        group.send_modify(|group| group.heard = Some(at(20)));
        assert_eq!(first_cut_off(), Some(30));
        group.send_modify(|group| group.source.clear());
        assert_eq!(first_cut_off(), Some(25));
        contact.responded_ms.store(40_000, Ordering::Relaxed);
        assert_eq!(first_cut_off(), Some(45));

        group.send_modify(|group| group.source = "node-1:4410".to_owned());
        assert!(!contact.is_cut_off());
        assert!(Contact::new(group.subscribe(), || REQUEST_OUTAGE_TIMEOUT).is_cut_off());
    }
}
