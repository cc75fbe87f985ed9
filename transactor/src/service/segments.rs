//! `annals.v1.SegmentService`: serves this member's segments to nodes that are missing them.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_server::release_thread_pages;
use annals_store::Hash;
use annals_store::{HotList, Upload, has_all, is_loss};
use annals_transport::context::note_database;
use annals_wire::db::limits_to_wire;
use annals_wire::v1::segment_service_client::SegmentServiceClient;
use annals_wire::v1::segment_service_server::SegmentService;
use annals_wire::{to_status, v1};
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::interval;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use crate::engine::job_progress::JobProgress;
use crate::engine::{Engine, SegmentStore};
use crate::group::{GroupMember, blocking};
use crate::indexing::collector;
use crate::indexing::index_job::build_for_leader;
use crate::indexing::segment_quorum::hold;
use crate::machine::{Lineage, RootHash, RootRef};
use crate::replica::ring::Read;

use super::incarnation_of;
use super::leader_forward::Origin;

/// The maximum number of hashes in one request, as the API specifies.
const MAX_HASHES: usize = 1_024;
/// Uploaded segments are made durable in batches of this size.
const BATCH_BYTES: usize = 16 << 20;
/// Responses that are prepared ahead of a slow reader, unless the segments come from a bucket.
const AHEAD: usize = 2;
/// The size of the transactions in one response. A single one may be three times as large, which any client accepts.
const TAIL_BYTES: usize = 1 << 20;
/// How often the progress of an index job is reported to the leader.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The request metadata with the id of an upload, in hexadecimal (docs/design/storage.md#garbage-collection).
const UPLOAD: &str = "annals-upload";
/// The request metadata that ends it.
const UPLOAD_ENDS: &str = "annals-upload-ends";
/// The claims of an upload outlast several of its client's renewals, however short the retention period is.
const MIN_UPLOAD_LEASE: Duration = Duration::from_secs(10);

/// The service of one member.
pub(super) struct Service<E: Engine> {
    group: GroupMember<E>,
    draining: CancellationToken,
}

/// Uploaded segments that have not been stored yet. They are stored even if their call fails, so that the client need
/// not send them again.
struct Arrived {
    store: Arc<dyn SegmentStore>,
    upload: Option<Upload>,
    segments: Vec<Bytes>,
    bytes: usize,
}

impl Arrived {
    /// Takes the segments, and returns the blocking work that stores them.
    fn take(&mut self) -> impl FnOnce() -> Result<(), Error> + use<> {
        let (store, upload, segments) = (self.store.clone(), self.upload, std::mem::take(&mut self.segments));
        self.bytes = 0;
        move || match upload {
            Some(Upload { id, lease }) => store.put_uploaded(id, lease, segments),
            None => store.put(segments),
        }
    }
}

impl Drop for Arrived {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.segments.is_empty(), tokio::runtime::Handle::try_current()) {
            runtime.spawn_blocking(self.take());
        }
    }
}

impl<E: Engine> Service<E> {
    pub(super) fn new(group: GroupMember<E>, draining: CancellationToken) -> Self {
        Self { group, draining }
    }

    /// The upload that `request` belongs to, which it renews or ends. Clients of earlier releases name none.
    fn upload_of<T>(&self, request: &Request<T>) -> Option<Upload> {
        let id = u128::from_str_radix(request.metadata().get(UPLOAD)?.to_str().ok()?, 16).ok()?;
        let upload = Upload { id, lease: self.group.parts().collector.retention.max(MIN_UPLOAD_LEASE) };
        let store = self.group.store().backing_store()?;
        match request.metadata().contains_key(UPLOAD_ENDS) {
            true => upload.end(store),
            false => upload.renew(store),
        }
        Some(upload)
    }

    async fn load_here(&self, request: &v1::LoadRequest) -> Result<v1::LoadResponse, Error> {
        let now_ms = self.group.begin_load().await?;
        if !request.root_hash.is_empty() {
            self.group.load(&request.database, names(std::slice::from_ref(&request.root_hash))?[0]).await?;
        }
        let limits = Some(limits_to_wire(&self.group.parts().engine.limits()));
        Ok(v1::LoadResponse { limits, now_ms, in_bucket: self.group.store().concurrency() > 1 })
    }

    fn tail(&self, request: &v1::ReadTailRequest) -> Result<v1::ReadTailResponse, Error> {
        let lineage = request.lineage[..].try_into().map(Lineage);
        let lineage =
            lineage.map_err(|_| Error::new(Code::InvalidArgument, "a lineage must be 16 bytes long"))?;
        let slot = incarnation_of(&request.incarnation)?.and_then(|id| self.group.committed().get(id));
        let slot =
            slot.ok_or_else(|| Error::new(Code::DbNotFound, "the database does not exist on this member"))?;
        let tip = slot.tip();
        // The ring and the last root have what was excised, and no later copy may get it.
        if self.group.parts().replica.may_have_excised(&slot) {
            return Ok(v1::ReadTailResponse { needs_root: true, ..Default::default() });
        }
        let mut answer = v1::ReadTailResponse::default();
        if let Some(root) = tip.root {
            (answer.root_hash, answer.root_t) = (Bytes::copy_from_slice(&root.hash), root.covers_t);
        }

        match slot.ring().read(request.t, lineage, (tip.t, tip.lineage), TAIL_BYTES) {
            Read::Frames(frames) if frames.iter().all(|frame| frame.body.len() <= 3 * TAIL_BYTES) => {
                answer.bodies = frames.into_iter().map(|frame| frame.body).collect();
            }
            _ => answer.needs_root = true,
        }
        Ok(answer)
    }
}

#[tonic::async_trait]
impl<E: Engine> SegmentService for Service<E> {
    async fn fetch(
        &self,
        request: Request<v1::FetchRequest>,
    ) -> Result<Response<BoxStream<v1::FetchResponse>>, Status> {
        let upload = self.upload_of(&request);
        let v1::FetchRequest { hashes, names_only } = request.into_inner();
        let hashes = names(&hashes).map_err(|error| to_status(&error))?;
        let store = self.group.store().clone();
        // While the segments of one round trip to a bucket are sent, the next ones are read.
        let (send, receive) = mpsc::channel(store.concurrency().max(AHEAD));
        tokio::task::spawn_blocking(move || {
            let respond = |(name, found): (&RootHash, Result<Option<Bytes>, Error>)| {
                let response = fetched(name, found);
                let is_last = response.is_err();
                send.blocking_send(response.map_err(|error| to_status(&error))).is_ok() && !is_last
            };
            if names_only {
                let present = present(&*store, &hashes, upload);
                hashes
                    .iter()
                    .zip(present.into_iter().map(|is_here| Ok(is_here.then(Bytes::new))))
                    .all(respond);
            } else {
                let read = hashes.chunks(store.concurrency()).flat_map(|some| store.get_all(some));
                hashes.iter().zip(read).all(respond);
            }
            // A burst of fetches starts dozens of threads, which later fetches keep alive by using them in turn.
            release_thread_pages();
        });
        let mut response = Response::new(Box::pin(ReceiverStream::new(receive)) as BoxStream<_>);
        if self.group.parts().raft.leadership().borrow().is_some() {
            response.metadata_mut().insert(annals_transport::client::segments::LEADS, 1_u32.into());
        }
        Ok(response)
    }

    async fn keep(
        &self,
        request: Request<tonic::Streaming<v1::KeepRequest>>,
    ) -> Result<Response<v1::KeepResponse>, Status> {
        let (store, upload) = (self.group.store().clone(), self.upload_of(&request));
        let mut arrived = Arrived { store, upload, segments: Vec::new(), bytes: 0 };
        let mut segments = request.into_inner();
        loop {
            let next = segments.message().await?;
            let is_last = next.is_none();
            if let Some(next) = next {
                arrived.bytes += next.data.len();
                arrived.segments.push(next.data);
            }
            if is_last || arrived.bytes >= BATCH_BYTES {
                blocking(&self.group, arrived.take()).await.map_err(|error| to_status(&error))?;
            }
            if is_last {
                return Ok(Response::new(v1::KeepResponse {}));
            }
        }
    }

    async fn load(&self, request: Request<v1::LoadRequest>) -> Result<Response<v1::LoadResponse>, Status> {
        let origin = Origin::of(&request)?;
        let call = request.into_inner();
        note_database(&call.database);
        let remote = |channel, call| async { SegmentServiceClient::new(channel).load(call).await };
        origin.serve(&self.group, &call, call.timeout_ms, || self.load_here(&call), remote).await
    }

    async fn hold(&self, request: Request<v1::HoldRequest>) -> Result<Response<v1::HoldResponse>, Status> {
        let v1::HoldRequest { roots, thorough } = request.into_inner();
        let roots = names(&roots).map_err(|error| to_status(&error))?;
        let held = hold(&self.group, roots, thorough);
        held.await.map(|()| Response::new(v1::HoldResponse {})).map_err(|error| to_status(&error))
    }

    async fn renew_leases(
        &self,
        request: Request<v1::RenewLeasesRequest>,
    ) -> Result<Response<v1::RenewLeasesResponse>, Status> {
        let roots = names(&request.get_ref().roots).map_err(|error| to_status(&error))?;
        collector::renew(&self.group, &roots).await;
        Ok(Response::new(v1::RenewLeasesResponse {}))
    }

    async fn share_hot_segments(
        &self,
        request: Request<v1::ShareHotSegmentsRequest>,
    ) -> Result<Response<v1::ShareHotSegmentsResponse>, Status> {
        let v1::ShareHotSegmentsRequest { peer_server, hashes } = request.into_inner();
        let lists = self.group.hot_lists();
        let hashes = match peer_server {
            None if hashes.is_empty() => lists.of_writer.borrow().encode(),
            Some(_) if hashes.is_empty() => lists.of_peer_servers().encode(),
            sender => {
                lists.record(sender, HotList::decode(&hashes));
                Bytes::new()
            }
        };
        Ok(Response::new(v1::ShareHotSegmentsResponse { hashes }))
    }

    async fn read_tail(
        &self,
        request: Request<v1::ReadTailRequest>,
    ) -> Result<Response<v1::ReadTailResponse>, Status> {
        self.tail(request.get_ref()).map(Response::new).map_err(|error| to_status(&error))
    }

    async fn build_index(
        &self,
        request: Request<v1::BuildIndexRequest>,
    ) -> Result<Response<BoxStream<v1::BuildIndexResponse>>, Status> {
        let builds = builds_of(request.get_ref()).map_err(|error| to_status(&error))?;
        let (group, draining) = (self.group.clone(), self.draining.clone());
        let (send, receive) = mpsc::channel(AHEAD);
        tokio::spawn(async move {
            let progress = Arc::new(JobProgress::default());
            let mut job = pin!(build_for_leader(&group, &builds, progress.clone()));
            let (mut ticks, mut status) = (interval(PROGRESS_INTERVAL), group.parts().raft.status());
            let term = status.borrow().term;
            loop {
                // The job is abandoned if the leader disconnects or changes, or this member drains.
                let answer = tokio::select! {
                    root = &mut job => break drop(send.send(told(&progress, root)).await),
                    () = send.closed() => break,
                    () = draining.cancelled() => break,
                    () = async { drop(status.wait_for(|status| status.term != term).await) } => break,
                    _ = ticks.tick() => v1::BuildIndexResponse { written_bytes: progress.written(), ..Default::default() },
                };
                // A leader that reads slowly needs no more of these.
                let _ = send.try_send(Ok(answer));
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receive)) as BoxStream<_>))
    }
}

/// Which of the segments `store` has. It claims them for `upload`, if there is one.
fn present(store: &dyn SegmentStore, names: &[RootHash], upload: Option<Upload>) -> Vec<bool> {
    match store.backing_store() {
        Some(store) => has_all(store, &Vec::from_iter(names.iter().copied().map(Hash)), upload),
        None => names.iter().map(|name| store.contains(name)).collect(),
    }
}

fn fetched(name: &RootHash, read: Result<Option<Bytes>, Error>) -> Result<v1::FetchResponse, Error> {
    let found = match read {
        // The caller would take a segment that is missing everywhere for lost.
        Err(error) if !is_loss(&error) => return Err(error),
        read => read.unwrap_or_default(),
    };
    let (hash, missing) = (Bytes::copy_from_slice(name), found.is_none());
    Ok(v1::FetchResponse { hash, missing, data: found.unwrap_or_default() })
}

/// The databases of a request, each with the number of its build.
fn builds_of(request: &v1::BuildIndexRequest) -> Result<Vec<(Incarnation, u64)>, Error> {
    let invalid = |message| Error::new(Code::InvalidArgument, message);
    if request.more.len() >= MAX_HASHES {
        return Err(invalid("the request has too many index jobs"));
    }
    let build = |job: &v1::BuildIndexRequest| match incarnation_of(&job.incarnation)? {
        Some(incarnation) => Ok((incarnation, job.build)),
        None => Err(invalid("the request does not specify a database")),
    };
    [request].into_iter().chain(&request.more).map(build).collect()
}

/// The final response of a batch of index jobs.
fn told(
    progress: &JobProgress,
    roots: Result<Vec<RootRef>, Error>,
) -> Result<v1::BuildIndexResponse, Status> {
    let mut roots =
        roots.map_err(|error| to_status(&error))?.into_iter().map(|root| v1::BuildIndexResponse {
            written_bytes: progress.written(),
            root_hash: Bytes::copy_from_slice(&root.hash),
            root_t: root.covers_t,
            lineage: Bytes::copy_from_slice(&root.lineage.0),
            root_number: root.number,
            more: Vec::new(),
        });
    let first = roots.next().unwrap_or_default();
    Ok(v1::BuildIndexResponse { more: roots.collect(), ..first })
}

fn names(hashes: &[Bytes]) -> Result<Vec<RootHash>, Error> {
    if hashes.len() > MAX_HASHES {
        let message = format!("{} hashes exceed the maximum of {MAX_HASHES} per request", hashes.len());
        return Err(Error::new(Code::InvalidArgument, message));
    }
    let malformed = |_| Error::new(Code::InvalidArgument, "a hash must be 32 bytes long");
    hashes.iter().map(|hash| RootHash::try_from(&hash[..]).map_err(malformed)).collect()
}
