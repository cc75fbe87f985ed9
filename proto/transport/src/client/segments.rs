//! Segments that other nodes have, for threads that may block.
//!
//! A question goes to one node after another until nothing is missing, first to the one that could help last. What comes
//! is verified here, so that a node with a damaged copy counts as one without. All of it runs on a thread of its own: the
//! callers wait, and must not be the workers of the runtime that would answer them.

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
use tokio::sync::watch;

use crate::client::Backoff;
use crate::client::connect::ConnectOptions;
use crate::client::connections::Connections;
use crate::process::runtime::SideRuntime;
use crate::tls::TlsIdentity;

/// The name of a segment.
pub type Name = [u8; 32];

/// In the metadata of a leader's answers. Its network is for transactions, so the next question goes to a follower.
pub const LEADS: &str = "annals-leads";
/// No more often: the followers may be out of reach, which takes long to find out.
const LEADER_SKIP_INTERVAL: Duration = Duration::from_secs(60);

/// As the contract has it.
const MAX_NAMES: usize = 1_024;
/// The largest segment is a log leaf with one transaction.
const MESSAGE_BYTES: usize = 64 << 20;
/// For an answer to begin.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// For the next segment of an answer: a node may spread them over time, and one that is gone shows by its pings.
const SEGMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long nodes that do not answer are asked again.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1)).with_jitter();

/// Other nodes, as places to fetch segments from.
pub struct SegmentSource {
    fetcher: Arc<Fetcher>,
    runtime: SideRuntime,
}

struct Fetcher {
    connections: Connections,
    nodes: watch::Receiver<Vec<String>>,
    /// the node that could help last
    last: AtomicUsize,
    /// when the leader was last left for another node
    leader_skipped: Mutex<Option<Instant>>,
}

impl SegmentSource {
    /// Asks `nodes`, `host:port` each, whoever they are at the time.
    ///
    /// # Errors
    /// The system gives no thread.
    pub fn new(identity: TlsIdentity, nodes: watch::Receiver<Vec<String>>) -> io::Result<SegmentSource> {
        let runtime = SideRuntime::start("annals-segments")?;
        let connections = Connections::new(identity, ConnectOptions::node()).for_bulk();
        let fetcher = Arc::new(Fetcher {
            connections,
            nodes,
            last: AtomicUsize::new(0),
            leader_skipped: Mutex::default(),
        });
        Ok(SegmentSource { fetcher, runtime })
    }

    /// The stored bytes of those of `names` that a node has, each with its name, in no order.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` when some are missing and not every node has answered.
    pub fn fetch(&self, names: &[Name]) -> Result<Vec<(Name, Bytes)>, Error> {
        let ended = || Error::new(Code::SegmentUnavailable, "this process is stopping");
        let mut found = Vec::with_capacity(names.len());
        for some in names.chunks(MAX_NAMES) {
            let (fetcher, wanted, (send, receive)) =
                (self.fetcher.clone(), some.iter().copied().collect(), sync_channel(1));
            self.runtime.spawn(async move { send.send(fetcher.fetch(wanted).await) });
            found.extend(receive.recv().map_err(|_| ended())??);
        }
        Ok(found)
    }
}

impl Fetcher {
    async fn fetch(&self, mut wanted: HashSet<Name>) -> Result<Vec<(Name, Bytes)>, Error> {
        let (mut found, mut backoff, begun) = (Vec::new(), BACKOFF, Instant::now());
        loop {
            let nodes = self.nodes.borrow().clone();
            let (first, mut failure) = (self.last.load(Ordering::Relaxed), None);
            for at in (first..first + nodes.len()).map(|at| at % nodes.len()) {
                let before = found.len();
                let leads = self.fetch_from(&nodes[at], &mut wanted, &mut found).await;
                if found.len() > before {
                    let moves_on = matches!(leads, Ok(true)) && self.should_skip_leader();
                    self.last.store(at + usize::from(moves_on), Ordering::Relaxed);
                }
                failure = leads.err().or(failure);
                if wanted.is_empty() {
                    return Ok(found);
                }
            }
            match failure {
                None => return Ok(found),
                Some(error) if begun.elapsed() >= RETRY_TIMEOUT => {
                    let message =
                        format!("no node that answers has a segment that is needed: {}", error.message());
                    return Err(Error::new(Code::SegmentUnavailable, message));
                }
                Some(_) => tokio::time::sleep(backoff.pause()).await,
            }
        }
    }

    fn should_skip_leader(&self) -> bool {
        let mut leader_skipped = self.leader_skipped.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = leader_skipped.is_none_or(|last| last.elapsed() >= LEADER_SKIP_INTERVAL);
        if is_due {
            *leader_skipped = Some(Instant::now());
        }
        is_due
    }

    /// Answers whether that node leads its group.
    async fn fetch_from(
        &self,
        node: &str,
        wanted: &mut HashSet<Name>,
        found: &mut Vec<(Name, Bytes)>,
    ) -> Result<bool, Error> {
        let silent = |_| Error::new(Code::Unreachable, format!("{node} does not answer"));
        let failed = |status| annals_wire::from_status(&status);
        let mut client =
            SegmentServiceClient::new(self.connections.to(node)?).max_decoding_message_size(MESSAGE_BYTES);
        let hashes = wanted.iter().map(|name| Bytes::copy_from_slice(name)).collect();
        let answer = tokio::time::timeout(
            RESPONSE_TIMEOUT,
            client.fetch(v1::FetchRequest { hashes, names_only: false }),
        )
        .await;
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
