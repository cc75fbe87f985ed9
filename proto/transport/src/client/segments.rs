//! Fetches segments from other nodes, with a blocking API.
//!
//! Nodes are tried in turn until no segment is missing, starting with the last one that returned data. Each segment is
//! verified against its hash, so a corrupt copy counts as missing. Requests run on a dedicated thread, because the
//! blocked callers may be workers of the process's main runtime.

use std::collections::HashSet;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_wire::v1;
use annals_wire::v1::segment_service_client::SegmentServiceClient;
use bytes::Bytes;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;

use crate::client::connect::ConnectOptions;
use crate::client::connections::Connections;
use crate::client::{Backoff, Bearer};
use crate::process::runtime::SideRuntime;
use crate::tls::TlsIdentity;

/// The name of a segment: the hash of its bytes.
pub type Name = [u8; 32];

/// The response metadata key that marks the leader. The next request goes to a follower, to leave the leader's
/// bandwidth for transactions.
pub const LEADS: &str = "annals-leads";
/// The minimum interval between moves away from the leader. Followers may be unreachable, which is slow to detect.
const LEADER_SKIP_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum number of names per request that the API allows.
const MAX_NAMES: usize = 1_024;
/// The largest segment is a log leaf with one transaction.
const MESSAGE_BYTES: usize = 64 << 20;
/// The time allowed for a response to start.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time allowed for the next segment. It is long because a node may throttle transfers; pings detect a dead node.
const SEGMENT_TIMEOUT: Duration = Duration::from_secs(60);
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
    /// When the fetcher last moved away from the leader.
    leader_skipped: Mutex<Option<Instant>>,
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
            leader_skipped: Mutex::default(),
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
            self.runtime.spawn(async move { send.send(fetcher.fetch(wanted).await) });
            found.extend(blocking(|| receive.recv()).map_err(|_| ended())??);
        }
        Ok(found)
    }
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
    async fn fetch(&self, mut wanted: HashSet<Name>) -> Result<Vec<(Name, Bytes)>, Error> {
        let (mut found, mut backoff, begun) = (Vec::new(), BACKOFF, Instant::now());
        loop {
            let nodes = self.nodes.borrow().clone();
            let (first, mut failure, mut denial) = (self.last.load(Ordering::Relaxed), None, None);
            for at in (first..first + nodes.len()).map(|at| at % nodes.len()) {
                let before = found.len();
                let leads = self.fetch_from(&nodes[at], &mut wanted, &mut found).await;
                if found.len() > before {
                    let moves_on = matches!(leads, Ok(true)) && self.should_skip_leader();
                    self.last.store(at + usize::from(moves_on), Ordering::Relaxed);
                }
                match leads {
                    Err(error) if self.is_denial(&error) => denial = Some(error),
                    leads => failure = leads.err().or(failure),
                }
                if wanted.is_empty() {
                    return Ok(found);
                }
            }
            let is_over = failure.is_none() || begun.elapsed() >= RETRY_TIMEOUT;
            match (denial, failure) {
                (Some(denial), _) if is_over => return Err(denial),
                (None, None) => return Ok(found),
                (None, Some(error)) if is_over => {
                    let message = format!("no reachable node has a required segment: {}", error.message());
                    return Err(Error::new(Code::SegmentUnavailable, message));
                }
                _ => tokio::time::sleep(backoff.pause()).await,
            }
        }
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

    /// Returns whether the node is the leader.
    async fn fetch_from(
        &self,
        node: &str,
        wanted: &mut HashSet<Name>,
        found: &mut Vec<(Name, Bytes)>,
    ) -> Result<bool, Error> {
        let silent = |_| Error::new(Code::Unreachable, format!("{node} is not responding"));
        let failed = |status| annals_wire::from_status(&status);
        let mut client =
            SegmentServiceClient::new(self.connections.to(node)?).max_decoding_message_size(MESSAGE_BYTES);
        let hashes = wanted.iter().map(|name| Bytes::copy_from_slice(name)).collect();
        let mut request = tonic::Request::new(v1::FetchRequest { hashes, names_only: false });
        if let Some(bearer) = &self.bearer {
            bearer.attach(request.metadata_mut())?;
        }
        let answer = tokio::time::timeout(RESPONSE_TIMEOUT, client.fetch(request)).await;
        let (metadata, mut segments, _) = answer.map_err(silent)?.map_err(failed)?.into_parts();
        while let Some(segment) = tokio::time::timeout(SEGMENT_TIMEOUT, segments.message())
            .await
            .map_err(silent)?
            .map_err(failed)?
        {
            let name = *blake3::hash(&segment.data).as_bytes();
            if !segment.missing && segment.hash == name[..] && wanted.remove(&name) {
                found.push((name, segment.data));
            }
        }
        Ok(metadata.contains_key(LEADS))
    }
}
