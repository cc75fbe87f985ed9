//! The feed subscription: one stream from one transactor at a time, which resumes at another transactor if it fails.
//! `reception` processes incoming messages, and `outgoing` holds pending requests until the connection can send them.
//! `access` installs the access rules, `root_reads` queues the roots to read, and `recency` orders evictions.

mod access;
mod outgoing;
mod recency;
mod reception;
mod root_reads;

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};

use annals_db::Limits;
use annals_edn::{Code, Error};
use annals_server::auth::AccessControl;
use annals_transport::{Backoff, ConnectOptions, TlsIdentity};
use annals_transport::{LocalFeed, OnWake};
use annals_wire::db::limits_from_wire;
use annals_wire::from_status;
use annals_wire::v1;
use annals_wire::v1::feed_service_client::FeedServiceClient;
use annals_wire::v1::subscribe_request::Request;
use annals_wire::v1::subscribe_response::Message;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Sleep, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::databases::Databases;
use crate::observations::Observations;
use crate::paths::{Paths, request_status};
use crate::peer::{Config, Peer, Selection};
use crate::{Loading, Result};
use access::RuleReceiver;
use reception::Reception;
use root_reads::ReadOutcome;

/// A transactor that is silent for this long is considered dead. Heartbeats arrive twice per second.
const SILENCE: Duration = Duration::from_secs(3);
/// The delay after all transactors have failed.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2)).with_jitter();
/// The time until a peer returns to its own transactor. Without that, a rolling restart would leave all peers on one
/// member. It grows, in case that member passes probes but cannot serve the feed.
const RETURN_DELAY: Backoff = Backoff::new(Duration::from_secs(60), Duration::from_secs(3_600)).with_jitter();
/// Maximum size of a feed message. A batch is 1 MiB, but a large transaction is sent whole in its own message.
const MESSAGE_BYTES: usize = 64 << 20;
/// The acknowledgement interval while frames are arriving. Otherwise, heartbeats trigger acknowledgements.
const ACKNOWLEDGE_EVERY: Duration = Duration::from_millis(50);

/// The state of the cluster, as reported by the feed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// the transactor that this peer is subscribed to; empty if none responds
    pub source: String,
    /// the current term
    pub term: u64,
    /// the leader's id, 0 if unknown
    pub leader_id: u64,
    /// the leader's address
    pub leader_endpoint: String,
    /// a catalog has been received since the start, and the peer has tried to open the databases that it preloads
    pub catalog_seen: bool,
    /// the transaction limits of the source transactor
    pub limits: Limits,
    /// why readers may not see committed transactions; `None` while every database is advancing
    pub trouble: Option<String>,
    /// a time up to which a transactor has reported all commits; a change to this field alone does not notify watchers
    pub heard: Option<Instant>,
}

/// The task that keeps the databases current.
pub(crate) struct Feed {
    pub(crate) config: Config,
    pub(crate) loading: Option<Loading>,
    pub(crate) identity: TlsIdentity,
    pub(crate) databases: Arc<Databases>,
    pub(crate) group: watch::Sender<Group>,
    pub(crate) access: AccessControl,
    pub(crate) observations: Arc<Observations>,
    pub(crate) paths: Arc<Paths>,
    pub(crate) stop: CancellationToken,
}

/// The messages of one subscription.
type Messages = BoxStream<'static, Result<Option<Message>, Status>>;

/// Makes `peer` follow a transactor in this process by calling it. It must be the only one that the peer is configured with.
pub fn follow_locally(peer: &Peer, feed: LocalFeed) {
    drop(peer.paths.local_feed.set(feed));
}

impl Feed {
    /// Runs until stopped: subscribes to one transactor, and moves to the next when the stream ends.
    pub(crate) async fn run(self) {
        let (own, mut return_delay) = (self.config.first_transactor(), RETURN_DELAY);
        let (mut at, mut failures, mut backoff) = (own, 0, BACKOFF);
        let (mut reception, mut reads) =
            (Reception::new(self.databases.clone(), self.loading), JoinSet::new());
        let mut rules = RuleReceiver::new(self.access.clone(), self.databases.upgrade.clone());
        while !self.stop.is_cancelled() {
            let endpoint = self.config.transactors[at].clone();
            let local = self.paths.local_feed.get();
            let ended = tokio::select! {
                () = OnWake::new(self.stop.cancelled()) => return,
                _ = OnWake::new(self.paths.local_feed.wait()), if local.is_none() => continue,
                ended = self.listen(&endpoint, &mut reception, &mut rules, &mut reads) => ended,
                () = self.until_ready(own, return_delay), if at != own => {
                    return_delay.pause();
                    at = own;
                    self.group.send_modify(|group| group.source.clear());
                    continue;
                }
            };
            let heard = self.group.borrow().source == endpoint;
            self.group.send_modify(|group| group.source.clear());
            log_end(&endpoint, ended);
            at = (at + 1) % self.config.transactors.len();
            if heard {
                (failures, backoff) = (0, BACKOFF);
                continue;
            }
            failures += 1;
            if failures % self.config.transactors.len() == 0 {
                tokio::select! {
                    () = self.stop.cancelled() => return,
                    () = sleep(backoff.pause()) => {}
                }
            }
        }
    }

    /// Waits until a transactor is ready, checking after each `delay`.
    async fn until_ready(&self, transactor: usize, delay: Backoff) {
        loop {
            sleep({ delay }.pause()).await;
            if request_status(&self.config.transactors[transactor], &self.identity).await == Some(true) {
                return;
            }
        }
    }

    /// Follows one transactor until its stream ends or times out.
    async fn listen(
        &self,
        endpoint: &str,
        reception: &mut Reception,
        rules: &mut RuleReceiver,
        reads: &mut JoinSet<ReadOutcome>,
    ) -> Result<()> {
        rules.begin();
        let (send, receive) = mpsc::channel(1);
        let start = v1::SubscribeRequest { request: Some(Request::Start(self.start(reception.begin()))) };
        send.send(start)
            .await
            .map_err(|_| Error::new(Code::Internal, "the request queue of the feed is closed"))?;
        let answer = tokio::time::timeout(SILENCE, self.subscribe(endpoint, receive)).await;
        let mut stream = answer.map_err(|_| self.suspend(endpoint))??;
        let (mut received, mut acknowledged, mut has_catalog) = (Instant::now(), Instant::now(), false);
        let mut silence = pin!(sleep(SILENCE));
        loop {
            while let Some(read) = reception.start_read() {
                reads.spawn_blocking(move || read.run());
            }
            tokio::select! {
                message = self.next(endpoint, &mut stream, silence.as_mut(), received + SILENCE) => {
                    let Some(message) = message? else { return Ok(()) };
                    rules.take(&message, heard(&message, Instant::now()))?;
                    has_catalog = has_catalog || is_first_catalog(&message, reception)?;
                    if has_catalog {
                        self.receive(endpoint, &message, reception, &mut acknowledged)?;
                    }
                    received = Instant::now();
                }
                Some(read) = reads.join_next(), if has_catalog => {
                    match read {
                        Ok(outcome) => reception.finish_read(outcome),
                        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                        // The runtime is shutting down.
                        Err(_) => return Ok(()),
                    }
                    self.note_preloaded(reception);
                }
                () = self.databases.demand.changed(), if has_catalog => reception.load_requested(),
                // The queue is closed once the call has ended, which the response stream reports.
                Ok(permit) = send.reserve(), if reception.outgoing.is_due() => {
                    let term = self.group.borrow().term;
                    if let Some(mut request) = reception.outgoing.next(&self.databases, term) {
                        if let Some(Request::Ack(ack)) = &mut request.request {
                            ack.conditions = self.observations.conditions();
                            ack.live_streams = self.observations.live_streams();
                        }
                        permit.send(request);
                    }
                }
            }
        }
    }

    fn receive(
        &self,
        endpoint: &str,
        message: &Message,
        reception: &mut Reception,
        acknowledged: &mut Instant,
    ) -> Result<()> {
        let taken = reception.take(message);
        if matches!(message, Message::Catalog(_) | Message::Heartbeat(_)) {
            self.note(endpoint, message, reception);
            self.note_preloaded(reception);
        }
        taken?;
        if acknowledged.elapsed() >= ACKNOWLEDGE_EVERY {
            *acknowledged = Instant::now();
            reception.outgoing.acknowledge = true;
            if matches!(message, Message::Frames(_)) {
                self.forget_old_heartbeat();
            }
        }
        Ok(())
    }

    async fn subscribe(
        &self,
        endpoint: &str,
        requests: mpsc::Receiver<v1::SubscribeRequest>,
    ) -> Result<Messages> {
        let requests = ReceiverStream::new(requests);
        if let Some(local) = self.paths.local_feed.get() {
            let items =
                local.subscribe(requests.map(Ok).boxed()).await.map_err(|status| from_status(&status))?;
            return Ok(items.map(|item| item?.into_message()).boxed());
        }
        let channel = annals_transport::connect(endpoint, &self.identity, &ConnectOptions::node())?;
        let mut client = FeedServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES);
        let responses = client.subscribe(requests).await.map_err(|status| from_status(&status))?;
        Ok(responses.into_inner().map_ok(|response| response.message).boxed())
    }

    /// The next message, unless `deadline` passes first. The timer `silence` is moved there only when it has expired.
    async fn next(
        &self,
        endpoint: &str,
        stream: &mut Messages,
        mut silence: Pin<&mut Sleep>,
        deadline: Instant,
    ) -> Result<Option<Message>> {
        loop {
            tokio::select! {
                biased;
                message = stream.try_next() => return message.map(Option::flatten).map_err(|status| from_status(&status)),
                () = silence.as_mut() => match silence.deadline() < deadline.into() {
                    true => silence.as_mut().reset(deadline.into()),
                    false => return Err(self.suspend(endpoint)),
                },
            }
        }
    }

    /// Reports a silent transactor, so that all paths are probed. Returns the error that ends its feed.
    fn suspend(&self, endpoint: &str) -> Error {
        self.paths.record(endpoint.to_owned(), false);
        Error::new(Code::Unreachable, format!("the transactor at {endpoint} sent no message for {SILENCE:?}"))
    }

    fn start(&self, positions: Vec<v1::FeedPosition>) -> v1::SubscribeStart {
        let (all, names) = match &self.config.selection {
            Selection::All => (true, Vec::new()),
            Selection::Names(names) => (false, names.clone()),
        };
        // Also a peer that loads everything cannot use frames before it has read the root that they follow.
        let subscriber = Some(self.config.subscriber.clone());
        v1::SubscribeStart { subscriber, all, names, positions, on_demand: true }
    }

    /// A transactor sends no heartbeats while this peer catches up, so their age then says nothing about the cluster.
    fn forget_old_heartbeat(&self) {
        self.group.send_if_modified(|group| {
            group.heard.take_if(|heard| heard.elapsed() > SILENCE);
            false
        });
    }

    /// Publishes that the first catalog is complete, once it is.
    fn note_preloaded(&self, reception: &Reception) {
        if !self.group.borrow().catalog_seen && reception.is_preloaded() {
            let trouble = reception.trouble();
            self.group.send_modify(|group| (group.catalog_seen, group.trouble) = (true, trouble));
        }
    }

    /// Publishes the cluster status from a message.
    fn note(&self, endpoint: &str, message: &Message, reception: &Reception) {
        let trouble = matches!(message, Message::Heartbeat(_)).then(|| reception.trouble());
        self.group.send_if_modified(|group| {
            let before = group.clone();
            match message {
                Message::Catalog(update) => {
                    group.source = endpoint.to_string();
                    group.limits = update.limits.as_ref().map_or(group.limits, limits_from_wire);
                }
                Message::Heartbeat(heartbeat) => {
                    self.observations.record_heartbeat(heartbeat);
                    group.trouble = trouble.flatten();
                    group.term = heartbeat.term;
                    group.leader_id = heartbeat.leader_id;
                    group.leader_endpoint.clone_from(&heartbeat.leader_endpoint);
                }
                Message::Frames(_) | Message::Behind(_) | Message::Access(_) => {}
            }
            let changed = *group != before;
            group.heard = group.heard.max(heard(message, Instant::now()));
            changed
        });
    }
}

/// Examines a message that arrives before a subscription has a catalog. A heartbeat then only confirms its sender.
fn is_first_catalog(message: &Message, reception: &mut Reception) -> Result<bool> {
    match message {
        Message::Catalog(snapshot) => return reception.check_snapshot(snapshot).map(|()| true),
        Message::Heartbeat(heartbeat) => reception.is_confirmed = Some(heartbeat.silence_ms.is_some()),
        Message::Frames(_) | Message::Behind(_) | Message::Access(_) => {}
    }
    Ok(false)
}

/// The time up to which the sender of a message received at `now` is certain to know the cluster's commits.
fn heard(message: &Message, now: Instant) -> Option<Instant> {
    let Message::Heartbeat(heartbeat) = message else { return None };
    now.checked_sub(Duration::from_millis(heartbeat.silence_ms?.into()))
}

fn log_end(endpoint: &str, ended: Result<()>) {
    match ended {
        Err(error) if error.code() == Code::ClusterVersion => {
            tracing::error!(%endpoint, %error, "this peer and the transactor have incompatible versions");
        }
        Err(error) => tracing::info!(%endpoint, %error, "feed ended"),
        Ok(()) => tracing::info!(%endpoint, "feed ended"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transactor_that_may_be_cut_off_does_not_speak_for_the_group() {
        let heartbeat = |silence_ms| {
            Message::Heartbeat(v1::FeedHeartbeat { leader_id: 1, silence_ms, ..Default::default() })
        };
        let silence = Duration::from_millis(4_800);
        let now = Instant::now() + silence;
        assert_eq!(heard(&heartbeat(Some(4_800)), now), Some(now - silence));
        assert_eq!(heard(&heartbeat(None), now), None);
        assert_eq!(heard(&Message::Catalog(v1::CatalogUpdate::default()), now), None);
    }
}
