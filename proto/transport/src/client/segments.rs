//! Fetches segments from other nodes, with a blocking API.
//!
//! Nodes are tried in turn until no segment is missing, starting with the last one that returned data. If a node sends
//! nothing for a second, the next one is asked as well. Each segment is verified against its hash, so a corrupt copy
//! counts as missing. Requests run on a dedicated thread, because the blocked callers may be workers of the process's
//! main runtime.
//!
//! A request times out only if no data arrives, and one that has delivered segments is repeated for the rest.

use std::collections::{HashMap, HashSet, VecDeque};
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_wire::error::RECONNECT;
use annals_wire::v1;
use annals_wire::v1::segment_service_client::SegmentServiceClient;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use http_body_util::BodyExt;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;
use tower::ServiceExt;

use crate::client::connect::ConnectOptions;
use crate::client::connections::Connections;
use crate::client::{Backoff, Bearer};
use crate::runtime::SideRuntime;
use crate::tls::TlsIdentity;

/// The name of a segment: the hash of its bytes.
pub type Name = [u8; 32];

/// The response metadata key that marks the leader. The next request goes to a follower, to leave the leader's
/// bandwidth for transactions.
pub const LEADS: &str = "annals-leads";
/// The minimum interval between moves away from the leader. Followers may be unreachable, which is slow to detect.
const LEADER_SKIP_INTERVAL: Duration = Duration::from_secs(60);

/// The error detail with the number of nodes that responded without a copy, if those are at least half.
const RESPONSES: &str = "responses";

/// The maximum number of names per request that the API allows.
const MAX_NAMES: usize = 1_024;
/// The largest segment is a log leaf with one transaction.
const MESSAGE_BYTES: usize = 64 << 20;
/// The time allowed for a response to start, while the node sends nothing else.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time without data after which another node is asked as well.
const HEDGE_DELAY: Duration = Duration::from_secs(1);
/// The same while that node sends other segments. The link is then busy, and a second request would only add to that.
const BUSY_HEDGE_DELAY: Duration = Duration::from_secs(10);
/// The time allowed for more data. It is long because a node may throttle transfers, and be the only source.
const DATA_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a long request is accompanied by an empty one. A server that receives nothing for 30 s sends a ping, which
/// may wait behind the segments until it times out.
const SIGNAL_INTERVAL: Duration = Duration::from_secs(10);
/// How long unresponsive nodes are retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1)).with_jitter();

/// A source of segments backed by other nodes.
pub struct SegmentSource {
    fetcher: Arc<Fetcher>,
    runtime: SideRuntime,
}

struct Fetcher {
    connections: Connections,
    bearer: Option<Bearer>,
    /// Whether the credential is that of a client. A node must not pass a rejection of its own on to its clients.
    is_client: bool,
    nodes: watch::Receiver<Vec<String>>,
    /// The index of the node that last returned data.
    last: AtomicUsize,
    /// The number of data frames that all fetches have received from each node.
    frames: Mutex<HashMap<String, Arc<AtomicUsize>>>,
    /// When the fetcher last moved away from the leader.
    leader_skipped: Mutex<Option<Instant>>,
    is_cut_off: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
}

/// The state of one fetch, which its requests to several nodes share.
struct Transfer {
    wanted: HashSet<Name>,
    found: Vec<(Name, Bytes)>,
    /// When a request last started or data last arrived.
    progressed: Instant,
    /// The index of the node that sent the last segment.
    sender: Option<usize>,
}

impl SegmentSource {
    /// Fetches from the current value of `nodes`, a list of `host:port` addresses.
    ///
    /// # Errors
    /// Fails if a thread cannot be started.
    pub fn new(identity: TlsIdentity, nodes: watch::Receiver<Vec<String>>) -> io::Result<SegmentSource> {
        Self::start(identity, None, false, nodes)
    }

    /// Like [`SegmentSource::new`], for a client that may have an access key instead of a certificate.
    ///
    /// # Errors
    /// As [`SegmentSource::new`].
    pub fn with_bearer(
        identity: TlsIdentity,
        bearer: Option<Bearer>,
        nodes: watch::Receiver<Vec<String>>,
    ) -> io::Result<SegmentSource> {
        Self::start(identity, bearer, true, nodes)
    }

    fn start(
        identity: TlsIdentity,
        bearer: Option<Bearer>,
        is_client: bool,
        nodes: watch::Receiver<Vec<String>>,
    ) -> io::Result<SegmentSource> {
        let runtime = SideRuntime::start("annals-segments")?;
        let connections = Connections::new(identity, ConnectOptions::node()).for_bulk();
        let fetcher = Arc::new(Fetcher {
            connections,
            bearer,
            is_client,
            nodes,
            last: AtomicUsize::new(0),
            frames: Mutex::default(),
            leader_skipped: Mutex::default(),
            is_cut_off: OnceLock::new(),
        });
        Ok(SegmentSource { fetcher, runtime })
    }

    /// Returns the name and stored bytes of each of `names` that some node has, in no particular order.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` if segments are missing and some node did not respond. For a source made by
    /// [`SegmentSource::with_bearer`], `ROLE_MISSING` or `UNAUTHENTICATED` if some node rejected the credential.
    pub fn fetch(&self, names: &[Name]) -> Result<Vec<(Name, Bytes)>, Error> {
        let ended = || Error::new(Code::SegmentUnavailable, "this process is stopping");
        let mut found = Vec::with_capacity(names.len());
        for some in names.chunks(MAX_NAMES) {
            let (fetcher, wanted, (send, receive)) =
                (self.fetcher.clone(), some.iter().copied().collect(), sync_channel(1));
            self.runtime.spawn(async move { send.send(fetcher.fetch_unless_cut_off(wanted).await) });
            found.extend(blocking(|| receive.recv()).map_err(|_| ended())??);
        }
        Ok(found)
    }
}

/// Makes a fetch from `source` fail once no fetch has received data for a second while `is_cut_off` is true.
pub fn abandon_fetches_if(source: &SegmentSource, is_cut_off: impl Fn() -> bool + Send + Sync + 'static) {
    source.fetcher.is_cut_off.get_or_init(|| Box::new(is_cut_off));
}

/// Whether a member's fetch has failed although the nodes that responded form a majority with it.
#[must_use]
pub fn has_reached_majority(error: &Error) -> bool {
    error.detail(RESPONSES).is_some()
}

/// Waits without holding up a worker of the main runtime, which may have to serve the very request that is waited for.
fn blocking<T>(wait: impl FnOnce() -> T) -> T {
    // `block_in_place` panics in a `LocalSet`, which runs on one of the application's own threads.
    let is_pooled = std::thread::current()
        .name()
        .is_some_and(|name| name.starts_with("tokio-") || name.starts_with("annals-"));
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) if is_pooled => tokio::task::block_in_place(wait),
        _ => wait(),
    }
}

impl Fetcher {
    async fn fetch_unless_cut_off(&self, wanted: HashSet<Name>) -> Result<Vec<(Name, Bytes)>, Error> {
        let transfer = Transfer { wanted, found: Vec::new(), progressed: Instant::now(), sender: None };
        let transfer = Arc::new(Mutex::new(transfer));
        let all_frames = || lock(&self.frames).values().map(|it| it.load(Ordering::Relaxed)).sum::<usize>();
        let mut fetch = pin!(self.fetch(&transfer));
        loop {
            let frames = all_frames();
            if let Ok(result) = tokio::time::timeout(HEDGE_DELAY, &mut fetch).await {
                return result;
            }
            let is_stalled = all_frames() == frames;
            if is_stalled && self.is_cut_off.get().is_some_and(|check| check()) {
                let message = "this peer has lost contact with the transactors";
                return Err(Error::new(Code::SegmentUnavailable, message).with(RECONNECT, true));
            }
        }
    }

    async fn fetch(&self, transfer: &Arc<Mutex<Transfer>>) -> Result<Vec<(Name, Bytes)>, Error> {
        let (nodes, first, mut begun) =
            (self.nodes.borrow().clone(), self.last.load(Ordering::Relaxed), Instant::now());
        let request = async |at: usize, pause| {
            if let Some(pause) = pause {
                tokio::time::sleep(pause).await;
            }
            tokio::select! {
                leads = self.fetch_from(&nodes[at], at, transfer) => (at, leads),
                error = self.signal(&nodes[at]) => (at, Err(error)),
            }
        };
        let mut untried: VecDeque<usize> = (first..first + nodes.len()).map(|at| at % nodes.len()).collect();
        let (mut requests, mut backoffs) = (FuturesUnordered::new(), vec![BACKOFF; nodes.len()]);
        let (mut failure, mut denial, mut starts_next, mut responses) = (None, None, true, 0);
        let mut of_asked = Arc::<AtomicUsize>::default();
        loop {
            if let Some(at) = untried.pop_front_if(|_| starts_next) {
                lock(transfer).progressed = Instant::now();
                of_asked = self.frames_of(&nodes[at]);
                requests.push(request(at, None));
            }
            let frames = of_asked.load(Ordering::Relaxed);
            let ended = tokio::select! {
                ended = requests.next() => ended,
                () = tokio::time::sleep(HEDGE_DELAY), if !untried.is_empty() => {
                    let is_silent = of_asked.load(Ordering::Relaxed) == frames;
                    starts_next = is_silent || lock(transfer).progressed.elapsed() >= BUSY_HEDGE_DELAY;
                    continue;
                }
            };
            let Some((at, leads)) = ended else { break };
            if let Some(sender) = lock(transfer).sender.take() {
                let moves_on = sender == at && matches!(leads, Ok(true)) && self.should_skip_leader();
                self.last.store(sender + usize::from(moves_on), Ordering::Relaxed);
                begun = Instant::now();
            }
            match leads {
                _ if lock(transfer).wanted.is_empty() => {
                    return Ok(std::mem::take(&mut lock(transfer).found));
                }
                Err(error) if self.is_denial(&error) => denial = Some(error),
                Err(_) if begun.elapsed() < RETRY_TIMEOUT => {
                    requests.push(request(at, Some(backoffs[at].pause())))
                }
                Err(error) => failure = Some(error),
                Ok(_) => responses += 1,
            }
            starts_next = true;
        }
        let unavailable = |error: Error| {
            let message = format!("no reachable node has a required segment: {}", error.message());
            let error = Error::new(Code::SegmentUnavailable, message);
            match responses {
                0 => error.with(RECONNECT, true),
                _ if 2 * responses >= nodes.len() => error.with(RESPONSES, responses),
                _ => error,
            }
        };
        denial.or(failure.map(unavailable)).map_or_else(|| Ok(std::mem::take(&mut lock(transfer).found)), Err)
    }

    fn frames_of(&self, node: &str) -> Arc<AtomicUsize> {
        lock(&self.frames).entry(node.to_owned()).or_default().clone()
    }

    fn is_denial(&self, error: &Error) -> bool {
        self.is_client && matches!(error.code(), Code::RoleMissing | Code::Unauthenticated)
    }

    fn should_skip_leader(&self) -> bool {
        let mut leader_skipped = self.leader_skipped.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = leader_skipped.is_none_or(|last| last.elapsed() >= LEADER_SKIP_INTERVAL);
        if is_due {
            *leader_skipped = Some(Instant::now());
        }
        is_due
    }

    fn request(&self, hashes: Vec<Bytes>) -> Result<tonic::Request<v1::FetchRequest>, Error> {
        let mut request = tonic::Request::new(v1::FetchRequest { hashes, names_only: false });
        if let Some(bearer) = &self.bearer {
            bearer.attach(request.metadata_mut())?;
        }
        Ok(request)
    }

    /// Sends an empty request at every [`SIGNAL_INTERVAL`]. Returns only if it cannot make one.
    async fn signal(&self, node: &str) -> Error {
        loop {
            tokio::time::sleep(SIGNAL_INTERVAL).await;
            match self.connections.to(node).and_then(|channel| Ok((channel, self.request(Vec::new())?))) {
                Ok((channel, request)) => {
                    tokio::spawn(async move { drop(SegmentServiceClient::new(channel).fetch(request).await) })
                }
                Err(error) => return error,
            };
        }
    }

    /// Returns whether the node is the leader.
    async fn fetch_from(
        &self,
        node: &str,
        at: usize,
        transfer: &Arc<Mutex<Transfer>>,
    ) -> Result<bool, Error> {
        let silent = || Error::new(Code::Unreachable, format!("{node} is not responding"));
        let failed = |status| annals_wire::from_status(&status);
        let of_node = self.frames_of(node);
        let of_request = Arc::new(AtomicUsize::new(0));
        let (counts, progressing) = ([of_node.clone(), of_request.clone()], transfer.clone());
        let on_frame = move |frame| {
            counts.iter().for_each(|count| _ = count.fetch_add(1, Ordering::Relaxed));
            lock(&progressing).progressed = Instant::now();
            frame
        };
        let channel =
            self.connections.to(node)?.map_response(move |response: http::Response<tonic::body::Body>| {
                response.map(|body| body.map_frame(on_frame))
            });
        let mut client = SegmentServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES);
        let hashes: Vec<_> = lock(transfer).wanted.iter().map(|name| Bytes::copy_from_slice(name)).collect();
        let last = hashes.last().cloned();
        let is_last = |hash: &Bytes| last.as_ref() == Some(hash);
        let response = unless_silent(&of_node, RESPONSE_TIMEOUT, client.fetch(self.request(hashes)?)).await;
        let (metadata, mut segments, _) = response.ok_or_else(silent)?.map_err(failed)?.into_parts();
        while let Some(segment) = unless_silent(&of_request, DATA_TIMEOUT, segments.message())
            .await
            .ok_or_else(silent)?
            .map_err(failed)?
        {
            let name = *blake3::hash(&segment.data).as_bytes();
            let mut transfer = lock(transfer);
            if !segment.missing && segment.hash == name[..] && transfer.wanted.remove(&name) {
                transfer.found.push((name, segment.data));
                transfer.sender = Some(at);
            }
            // Another node has sent the rest. A complete response is read to its end, so that the call succeeds.
            if transfer.wanted.is_empty() && !is_last(&segment.hash) {
                break;
            }
        }
        Ok(metadata.contains_key(LEADS))
    }
}

/// Waits for `step`, unless a whole `timeout` passes in which `frames` does not grow.
async fn unless_silent<T>(
    frames: &AtomicUsize,
    timeout: Duration,
    step: impl Future<Output = T>,
) -> Option<T> {
    let mut step = pin!(step);
    loop {
        let before = frames.load(Ordering::Relaxed);
        match tokio::time::timeout(timeout, &mut step).await {
            Err(_) if frames.load(Ordering::Relaxed) != before => {}
            outcome => return outcome.ok(),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_silence_times_out() {
        let frames = AtomicUsize::new(0);
        let trickle = async {
            for _ in 0..100 {
                sleep(DATA_TIMEOUT / 2).await;
                frames.fetch_add(1, Ordering::Relaxed);
            }
        };
        assert!(unless_silent(&frames, DATA_TIMEOUT, trickle).await.is_some());
        assert!(unless_silent(&frames, DATA_TIMEOUT, sleep(2 * DATA_TIMEOUT)).await.is_none());
    }
}
