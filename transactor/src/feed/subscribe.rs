//! One subscription: a cursor for each database, advanced as fast as the connection accepts messages.
//!
//! Each subscription is a task with a buffer of one message, so a slow subscriber delays only itself. The task ends
//! when the subscriber disconnects or the process drains.
//!
//! The access rules are sent first, and a change of them overtakes all messages that are not yet in the buffer. A
//! heartbeat reports a confirmation only if it is newer than the subscription. It thus tells the subscriber that the
//! rules before it are current, even if another cluster has given it a higher revision.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_transport::{FeedItems, FeedRequests, OnWake};
use annals_wire::db::{incarnation_from_wire, limits_to_wire};
use annals_wire::feed::FeedItem;
use annals_wire::v1::subscribe_request::Request as Ask;
use annals_wire::v1::subscribe_response::Message;
use annals_wire::{to_status, v1};
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::cursors::{Cursors, message, position_of};
use crate::engine::Engine;
use crate::group::GroupMember;
use crate::machine::Rules;
use crate::raft::{RaftStatus, number_of};
use crate::replica::changes::ChangeReader;
use crate::replica::subscribers::Entry;

const HEARTBEAT: Duration = Duration::from_millis(500);
/// A subscriber that reads nothing for this long is disconnected.
const STALLED: Duration = Duration::from_secs(30);
/// The timeout for the subscriber's first message.
const GREETING: Duration = Duration::from_secs(10);
/// The time for this member to catch up. Subscribers switch members after three seconds without a message.
const CATCH_UP: Duration = Duration::from_secs(2);
const GRACE: Duration = Duration::from_millis(500);
/// After this long without contact to the cluster, or twice the maximum election timeout if that is longer, the member
/// is probably partitioned or removed, and ends its subscriptions.
const SILENCE: Duration = Duration::from_secs(2);
/// A subscription that started without a leader ends after this long, so that the subscriber can try other members.
/// It is short, because this member may be the only one that is cut off, and its subscribers then fall behind.
const WITHOUT_LEADER: Duration = Duration::from_secs(2);
/// The delay between requests for a read index.
const RETRY: Duration = Duration::from_millis(20);
/// The maximum number of requests that are processed between two rounds of sending.
const REQUESTS_PER_ROUND: usize = 256;

type Out = Result<FeedItem, Status>;

/// Starts the feed of one subscriber, which supports the cluster version `version`.
pub(crate) async fn start<E: Engine>(
    group: GroupMember<E>,
    draining: CancellationToken,
    version: u32,
    mut requests: FeedRequests,
) -> Result<FeedItems, Status> {
    let greeting = tokio::time::timeout(GREETING, requests.try_next()).await;
    let first = greeting.map_err(|_| {
        Status::deadline_exceeded("timed out waiting for the first message of the subscription")
    })??;
    let Some(Ask::Start(start)) = first.and_then(|request| request.request) else {
        return Err(to_status(&Error::new(
            Code::InvalidArgument,
            "the first message of a subscription must be a start message",
        )));
    };
    group.parts().raft.check_quarantine().map_err(|error| to_status(&error))?;
    if group.parts().raft.is_outside() {
        return Err(not_here("this member has not joined a cluster yet"));
    }
    let limits = limits_to_wire(&group.parts().engine.limits());
    let mut cursors = Cursors::new(group.committed().clone(), limits, &start);
    let mut unconfirmed_since = Some(Instant::now());
    match caught_up(&group).await {
        _ if group.committed().epoch() == 0 => return Err(not_here("the cluster has had no leader yet")),
        Ok(()) => {
            cursors.confirm();
            unconfirmed_since = None;
        }
        // The catalog could be missing databases.
        Err(error) if error.code() == Code::BasisNotReached || cursors.knows_more() => {
            return Err(not_here(&format!("this member has not caught up with the cluster yet: {error}")));
        }
        Err(_) if !group.parts().raft.contradicting_members().is_empty() => {
            return Err(not_here("this member has no leader, and its history differs from another's"));
        }
        // Without a leader, the local state is the best available.
        Err(error) => tracing::debug!(%error, "subscription started without a leader"),
    }
    let (out, out_rx) = mpsc::channel(1);
    let entry = group.parts().subscribers.enter(start.subscriber.unwrap_or_default(), version);
    entry.applied(0, applied(&start.positions));
    let until = in_touch(&group).unwrap_or_else(|| Instant::now() + WITHOUT_LEADER);
    let mut rules = group.committed().watch_rules();
    rules.mark_changed();
    let changes = group.committed().follow();
    let subscription =
        Subscription { group, out, entry, cursors, changes, until, version, rules, unconfirmed_since };
    tokio::spawn(subscription.run(requests, draining));
    Ok(ReceiverStream::new(out_rx).boxed())
}

fn applied(positions: &[v1::FeedPosition]) -> impl Iterator<Item = (Incarnation, u64)> {
    positions.iter().filter_map(position_of).map(|(id, (t, _))| (id, t))
}

/// The status of a subscription during a drain.
pub(crate) fn shutting_down() -> Status {
    to_status(&Error::new(Code::Draining, "this transactor is shutting down"))
}

fn not_here(message: &str) -> Status {
    to_status(&Error::new(Code::NotReady, message).hint("connect to another member"))
}

/// Returns when the last confirmed contact with the cluster expires, or `None` if it has expired.
fn in_touch<E: Engine>(group: &GroupMember<E>) -> Option<Instant> {
    let raft = &group.parts().raft;
    let max_silence = SILENCE.max(Duration::from_millis(2 * raft.config().election_max_ms));
    Some(Instant::now() + max_silence.checked_sub(raft.group_silence()?)?)
}

/// Waits until everything committed before this call is applied here.
async fn caught_up<E: Engine>(group: &GroupMember<E>) -> Result<(), Error> {
    let until = Instant::now() + CATCH_UP;
    loop {
        let begun = Instant::now();
        let left = until.saturating_duration_since(begun);
        // Longer than the inner timeout, which distinguishes a lagging member from a cluster without a quorum.
        let asked = tokio::time::timeout(left + GRACE, group.parts().raft.read_index(left)).await;
        match asked.unwrap_or_else(|_| Err(Error::new(Code::Unreachable, "no response from a quorum"))) {
            // A new cluster has its version once its first epoch is open.
            Ok(_) if group.committed().epoch() == 0 && Instant::now() + RETRY < until => {
                tokio::time::sleep(RETRY).await;
            }
            Ok(_) => {
                group.confirm(begun);
                return Ok(());
            }
            Err(error) if error.code() == Code::BasisNotReached || Instant::now() + RETRY >= until => {
                return Err(error);
            }
            Err(_) => tokio::time::sleep(RETRY).await,
        }
    }
}

struct Subscription<E: Engine> {
    group: GroupMember<E>,
    out: mpsc::Sender<Out>,
    entry: Entry,
    cursors: Cursors<E>,
    changes: ChangeReader,
    /// When the subscription ends, unless contact with the cluster is confirmed again.
    until: Instant,
    /// The latest cluster version that the subscriber supports.
    version: u32,
    /// Marked as changed while the subscriber does not have the latest rules.
    rules: watch::Receiver<Arc<Rules>>,
    /// The start of the subscription, until a majority has confirmed this member after it.
    unconfirmed_since: Option<Instant>,
}

/// Why a subscription ends.
enum End {
    /// The subscriber disconnected.
    Gone,
    /// The server ends it with this status.
    Told(Status),
}

impl<E: Engine> Subscription<E> {
    async fn run(mut self, requests: FeedRequests, draining: CancellationToken) {
        let mut outside = self.group.parts().raft.outside();
        let end = tokio::select! {
            end = self.follow(OnWake::new(requests)) => end,
            true = OnWake::new(async { outside.wait_for(|outside| *outside).await.is_ok() }) => {
                End::Told(not_here("this member has diverged from its cluster"))
            }
            () = OnWake::new(draining.cancelled()) => End::Told(shutting_down()),
        };
        if let End::Told(status) = end {
            // The subscriber may have disconnected already.
            let _ = self.out.send_timeout(Err(status), Duration::from_secs(1)).await;
        }
    }

    async fn follow(&mut self, mut requests: OnWake<FeedRequests>) -> End {
        let mut ticks = interval(HEARTBEAT);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let watched = (self.group.parts().raft.status(), self.group.committed().watch_rules(), ticks);
        let heartbeats = stream::unfold(watched, async |(mut status, mut rules, mut ticks)| {
            tokio::select! {
                _ = status.changed() => {}
                // A heartbeat sends the rules too.
                _ = rules.changed() => {}
                _ = ticks.tick() => {}
            }
            Some(((), (status, rules, ticks)))
        });
        let mut heartbeats = pin!(OnWake::new(heartbeats));
        // The snapshot covers all changes so far.
        self.changes.take();
        if let Err(end) = self.begin().await {
            return end;
        }
        loop {
            // Changes are taken before they are processed, so that concurrent ones trigger another round.
            self.cursors.stir(self.changes.take());
            while let Some(item) = self.cursors.next() {
                if let Err(end) = self.send(item).await {
                    return end;
                }
            }
            let step = tokio::select! {
                changed = self.changes.changed() => changed.map_err(|_| End::Gone),
                _ = heartbeats.next() => self.heartbeat().await,
                request = requests.try_next() => self.hear_all(request, &mut requests),
            };
            if let Err(end) = step {
                return end;
            }
        }
    }

    /// Sends the rules, their confirmation and the catalog, so that a peer that has the catalog can accept keys.
    async fn begin(&mut self) -> Result<(), End> {
        self.heartbeat().await?;
        let snapshot = self.cursors.snapshot();
        self.send(snapshot).await
    }

    /// Processes `first` and the requests that have already arrived, so that the frames of many loads share a message.
    fn hear_all(
        &mut self,
        first: Result<Option<v1::SubscribeRequest>, Status>,
        requests: &mut OnWake<FeedRequests>,
    ) -> Result<(), End> {
        let arrived = std::iter::from_fn(|| requests.try_next().now_or_never());
        std::iter::once(first)
            .chain(arrived)
            .take(REQUESTS_PER_ROUND)
            .try_for_each(|request| self.hear(request))
    }

    fn hear(&mut self, request: Result<Option<v1::SubscribeRequest>, Status>) -> Result<(), End> {
        let Ok(Some(request)) = request else { return Err(End::Gone) };
        match request.request {
            Some(Ask::Ack(ack)) => {
                for id in ack.unloaded.iter().filter_map(|bytes| incarnation_from_wire(bytes)) {
                    self.cursors.unload(id);
                    self.entry.unloaded(id);
                }
                self.entry.applied(ack.term, applied(&ack.applied));
                if !ack.keep_leases {
                    self.entry.leases(&ack.leases);
                }
                self.entry.set_health(ack.conditions, ack.live_streams);
            }
            Some(Ask::Resume(v1::SubscribeResume { position: Some(position) })) => {
                self.cursors.resume(&position);
            }
            _ => {}
        }
        Ok(())
    }

    async fn heartbeat(&mut self) -> Result<(), End> {
        self.until = in_touch(&self.group).unwrap_or(self.until);
        if self.until < Instant::now() {
            return Err(End::Told(not_here("this member has lost contact with the cluster")));
        }
        // Read before the local state, which then includes at least everything confirmed by that time.
        let silence = self.group.parts().raft.group_silence();
        self.unconfirmed_since.take_if(|since| silence.is_some_and(|silence| silence < since.elapsed()));
        let silence = silence.filter(|_| self.unconfirmed_since.is_none());
        let status = self.group.parts().raft.status().borrow().clone();
        // The subscriber takes a database that a heartbeat omits as unchanged.
        self.cursors.stir(self.changes.take());
        let silence = silence.filter(|_| !self.cursors.has_unsent_deletion());
        let (committed, roots) = self.cursors.news();
        let heartbeat = v1::FeedHeartbeat {
            committed,
            roots,
            epoch: self.group.committed().epoch(),
            term: status.term,
            leader_id: status.leader.map_or(0, number_of),
            leader_endpoint: self.leader_endpoint(&status),
            wall_ms: crate::clock::now_ms(),
            silence_ms: silence.and_then(|silence| u32::try_from(silence.as_millis()).ok()),
        };
        self.send(message(Message::Heartbeat(heartbeat))).await
    }

    fn leader_endpoint(&self, status: &RaftStatus) -> String {
        let parts = self.group.parts();
        match status.leader {
            Some(leader) if leader == parts.raft.node_id() => parts.process.endpoint.clone(),
            Some(leader) => {
                status.members.get(&leader).map_or_else(String::new, |(member, _)| member.addr.clone())
            }
            None => String::new(),
        }
    }

    /// Sends `item`, after the rules if they have changed.
    async fn send(&mut self, item: FeedItem) -> Result<(), End> {
        loop {
            let reserved = match self.out.try_reserve() {
                Ok(permit) => Ok(Ok(permit)),
                Err(_) => tokio::time::timeout(STALLED, self.out.reserve()).await,
            };
            let permit = reserved.map_err(|_| stalled())?.map_err(|_| End::Gone)?;
            match unsent_rules(&mut self.rules, self.version)? {
                Some(rules) => permit.send(Ok(message(Message::Access(rules.to_wire())))),
                None => {
                    permit.send(Ok(item));
                    return Ok(());
                }
            }
        }
    }
}

/// Takes the rules that a subscriber that supports `version` needs. Fails if it is too old for the cluster.
fn unsent_rules(rules: &mut watch::Receiver<Arc<Rules>>, version: u32) -> Result<Option<Arc<Rules>>, End> {
    if !rules.has_changed().map_err(|_| End::Gone)? {
        return Ok(None);
    }
    let rules = Arc::clone(&rules.borrow_and_update());
    if rules.cluster_version() > version {
        let message = format!(
            "this peer supports cluster version {version}, but the cluster has {}",
            rules.cluster_version()
        );
        return Err(End::Told(to_status(&Error::new(Code::ClusterVersion, message).hint("upgrade it"))));
    }
    Ok(Some(rules))
}

fn stalled() -> End {
    End::Told(to_status(&Error::new(Code::StreamStalled, "the subscriber has stopped reading")))
}
