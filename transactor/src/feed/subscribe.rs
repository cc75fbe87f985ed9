//! One subscription: a cursor for each database, advanced as fast as the connection accepts messages.
//!
//! Each subscription is a task with a buffer of one message, so a slow subscriber delays only itself. The task ends
//! when the subscriber disconnects or the process drains.

use std::time::Duration;

use annals_edn::{Code, Error};
use annals_wire::db::limits_to_wire;
use annals_wire::feed::FeedItem;
use annals_wire::v1::subscribe_request::Request as Ask;
use annals_wire::v1::subscribe_response::Message;
use annals_wire::{to_status, v1};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::cursors::{Cursors, message, position_of};
use crate::engine::Engine;
use crate::group::GroupMember;
use crate::raft::{RaftStatus, number_of};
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
const WITHOUT_LEADER: Duration = Duration::from_secs(15);
/// The delay between requests for a read index.
const RETRY: Duration = Duration::from_millis(20);

type Out = Result<FeedItem, Status>;

/// Starts the feed of one subscriber.
pub(crate) async fn start<E: Engine>(
    group: GroupMember<E>,
    draining: CancellationToken,
    mut requests: Streaming<v1::SubscribeRequest>,
) -> Result<BoxStream<'static, Out>, Status> {
    let greeting = tokio::time::timeout(GREETING, requests.message()).await;
    let first = greeting.map_err(|_| {
        Status::deadline_exceeded("timed out waiting for the first message of the subscription")
    })??;
    let Some(Ask::Start(start)) = first.and_then(|request| request.request) else {
        return Err(to_status(&Error::new(
            Code::InvalidArgument,
            "the first message of a subscription must be a start message",
        )));
    };
    if group.parts().raft.is_outside() {
        return Err(not_here("this member has not joined a cluster yet"));
    }
    let limits = limits_to_wire(&group.parts().engine.limits());
    let mut cursors = Cursors::new(group.committed().clone(), limits, &start);
    match caught_up(&group).await {
        Ok(()) => cursors.confirm(),
        // The catalog could be missing databases.
        Err(error) if error.code() == Code::BasisNotReached || cursors.knows_more() => {
            return Err(not_here(&format!("this member has not caught up with the cluster yet: {error}")));
        }
        // Without a leader, the local state is the best available.
        Err(error) => tracing::debug!(%error, "subscription started without a leader"),
    }
    let (out, out_rx) = mpsc::channel(1);
    let entry = group.parts().subscribers.enter(start.subscriber.unwrap_or_default());
    let until = in_touch(&group).unwrap_or_else(|| Instant::now() + WITHOUT_LEADER);
    tokio::spawn(Subscription { group, out, entry, cursors, until }.run(requests, draining));
    let stream =
        futures_util::stream::unfold(out_rx, |mut rx| async move { rx.recv().await.map(|item| (item, rx)) });
    Ok(stream.boxed())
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
            Ok(_) => {
                group.parts().raft.confirm(begun);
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
    /// When the subscription ends, unless contact with the cluster is confirmed again.
    until: Instant,
}

/// Why a subscription ends.
enum End {
    /// The subscriber disconnected.
    Gone,
    /// The server ends it with this status.
    Told(Status),
}

impl<E: Engine> Subscription<E> {
    async fn run(mut self, requests: Streaming<v1::SubscribeRequest>, draining: CancellationToken) {
        let end = tokio::select! {
            end = self.follow(requests) => end,
            () = draining.cancelled() => {
                End::Told(to_status(&Error::new(Code::Draining, "this transactor is shutting down")))
            }
        };
        if let End::Told(status) = end {
            // The subscriber may have disconnected already.
            let _ = self.out.send_timeout(Err(status), Duration::from_secs(1)).await;
        }
    }

    async fn follow(&mut self, mut requests: Streaming<v1::SubscribeRequest>) -> End {
        let mut changes = self.group.committed().follow();
        let mut status = self.group.parts().raft.status();
        let mut ticks = interval(HEARTBEAT);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let snapshot = self.cursors.snapshot();
        if let Err(end) = self.send(snapshot).await {
            return end;
        }
        loop {
            // Changes are taken before they are processed, so that concurrent ones trigger another round.
            self.cursors.stir(changes.take());
            while let Some(item) = self.cursors.next() {
                if let Err(end) = self.send(item).await {
                    return end;
                }
            }
            let step = tokio::select! {
                changed = changes.changed() => changed.map_err(|_| End::Gone),
                _ = status.changed() => self.heartbeat().await,
                _ = ticks.tick() => self.heartbeat().await,
                request = requests.message() => self.hear(request),
            };
            if let Err(end) = step {
                return end;
            }
        }
    }

    fn hear(&mut self, request: Result<Option<v1::SubscribeRequest>, Status>) -> Result<(), End> {
        let Ok(Some(request)) = request else { return Err(End::Gone) };
        match request.request {
            Some(Ask::Ack(ack)) => {
                let applied = ack.applied.iter().filter_map(position_of).map(|(id, (t, _))| (id, t));
                self.entry.applied(ack.term, applied);
                self.entry.leases(&ack.leases);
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
        let status = self.group.parts().raft.status().borrow().clone();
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

    async fn send(&self, item: FeedItem) -> Result<(), End> {
        let deadline = Instant::now() + STALLED;
        match tokio::time::timeout_at(deadline, self.out.send(Ok(item))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(End::Gone),
            Err(_) => Err(End::Told(to_status(&Error::new(
                Code::StreamStalled,
                "the subscriber has stopped reading",
            )))),
        }
    }
}
