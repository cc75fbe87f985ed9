//! Access to roots and segments, for backup and restore. This crate transfers segments without decoding them.

use std::time::Duration;

use annals_edn::Code;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::v1::segment_service_client::SegmentServiceClient;
use annals_wire::{from_status, v1};
use tokio::task::JoinHandle;
use tonic::codegen::Bytes;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Response, Status};

use crate::Result;
use crate::client::{Client, millis, retry};
use crate::transfers::transfer;

/// The maximum number of hashes per request.
const MAX_HASHES: usize = 1_024;
/// The timeout of calls that do not wait for an index job.
const TIMEOUT: Duration = Duration::from_secs(60);
/// A call with segments gets more time for the largest of them, which cannot be split, as if it were sent at this rate.
const MIN_BYTES_PER_SECOND: usize = 8 << 10;
/// The request metadata with the id of an upload, in hexadecimal (docs/design/storage.md#garbage-collection).
const UPLOAD: &str = "annals-upload";
/// The request metadata that ends it.
const UPLOAD_ENDS: &str = "annals-upload-ends";
/// How often an upload renews its claims, which last at least five times as long.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// How long the end of an upload waits. Its claims expire in any case.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// A transfer of segments for a restore or a bulk load. The transactors protect them from garbage collection until it has
/// ended, or soon after it is dropped.
pub struct Upload {
    client: Client,
    id: u128,
    renewals: JoinHandle<()>,
}

impl Upload {
    /// Starts an upload. Must be called within a runtime.
    #[must_use]
    pub fn start(client: &Client) -> Upload {
        let (renewer, id) = (client.clone(), uuid::Uuid::now_v7().as_u128());
        let renewals = tokio::spawn(async move {
            loop {
                tokio::time::sleep(RENEWAL_INTERVAL).await;
                // The requests of the upload report an outage.
                drop(renewer.signal_upload(id, false, TIMEOUT).await);
            }
        });
        Upload { client: client.clone(), id, renewals }
    }

    /// As [`Client::lacking_segments`].
    ///
    /// # Errors
    /// `UNREACHABLE`.
    pub async fn lacking_segments(&self, hashes: &[Bytes]) -> Result<Vec<Bytes>> {
        self.client.probe_segments(hashes, Some(self.id)).await
    }

    /// As [`Client::give_segments`].
    ///
    /// # Errors
    /// `UNREACHABLE`, `DISK_FULL`, `STORAGE`.
    pub async fn give_segments(&self, segments: Vec<Bytes>) -> Result<()> {
        self.client.send_segments(segments, Some(self.id)).await
    }

    /// Releases the segments, which a published root then protects, or nothing does.
    pub async fn end(self) {
        self.renewals.abort();
        drop(self.client.signal_upload(self.id, true, END_TIMEOUT).await);
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        self.renewals.abort();
    }
}

impl Client {
    /// Publishes an index that covers everything committed to `database` so far. The response identifies its root.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`; `INVALID_ARGUMENT` for an empty database; `DEADLINE_EXCEEDED`.
    pub async fn checkpoint(&self, database: &str, timeout: Duration) -> Result<v1::DatabaseInfo> {
        let timeout_ms = millis(timeout);
        let request = v1::CheckpointRequest { database: database.to_string(), timeout_ms };
        let call = retry(&self.shared.transactors, timeout, &request, |channel, request| async move {
            AdminServiceClient::new(channel).checkpoint(request).await
        });
        self.record_database(call.await?.database)
    }

    /// Deletes unreferenced segments from every location in which the group stores them. A dry run only counts them.
    ///
    /// # Errors
    /// `UNREACHABLE`; `DEADLINE_EXCEEDED`.
    pub async fn collect_garbage(
        &self,
        dry_run: bool,
        timeout: Duration,
    ) -> Result<Vec<v1::CollectedGarbage>> {
        self.request_collection(v1::CollectGarbageRequest { dry_run, claim: false }, timeout).await
    }

    pub(crate) async fn request_collection(
        &self,
        request: v1::CollectGarbageRequest,
        timeout: Duration,
    ) -> Result<Vec<v1::CollectedGarbage>> {
        let call = retry(&self.shared.transactors, timeout, &request, |channel, request| async move {
            AdminServiceClient::new(channel).collect_garbage(request).await
        });
        Ok(call.await?.places)
    }

    /// Creates the database `name` from a root. The group must already have all segments that the root references. From
    /// then on, the database has its own history.
    ///
    /// # Errors
    /// `DB_EXISTS`, `DB_NAME`; `SEGMENT_UNAVAILABLE` if a segment is missing.
    pub async fn restore_database(
        &self,
        name: &str,
        root_hash: Bytes,
        timeout: Duration,
    ) -> Result<v1::DatabaseInfo> {
        let request = restore_request(name, root_hash, timeout);
        let call = retry(&self.shared.transactors, timeout, &request, |channel, request| async move {
            AdminServiceClient::new(channel).restore_database(request).await
        });
        self.record_database(call.await?.database)
    }

    /// Reads the transactions that the responding transactor has committed after a position.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`; `UNREACHABLE`.
    pub async fn read_tail(&self, request: &v1::ReadTailRequest) -> Result<v1::ReadTailResponse> {
        let call = retry(&self.shared.transactors, TIMEOUT, request, |channel, request| async move {
            SegmentServiceClient::new(channel).read_tail(request).await
        });
        call.await
    }

    /// Returns the `hashes` whose segments are missing on the responding transactor.
    ///
    /// # Errors
    /// `UNREACHABLE`.
    pub async fn lacking_segments(&self, hashes: &[Bytes]) -> Result<Vec<Bytes>> {
        self.probe_segments(hashes, None).await
    }

    async fn probe_segments(&self, hashes: &[Bytes], upload: Option<u128>) -> Result<Vec<Bytes>> {
        let mut lacking = Vec::new();
        for some in hashes.chunks(MAX_HASHES) {
            let request = v1::FetchRequest { hashes: some.to_vec(), names_only: true };
            // Release 0.2.0 asks its bucket about one segment at a time.
            let timeout = TIMEOUT + Duration::from_secs(some.len() as u64);
            let call = transfer(&self.shared.transactors, timeout, &request, |channel, request| async move {
                let mut answers =
                    SegmentServiceClient::new(channel).fetch(in_upload(request, upload)).await?.into_inner();
                let mut missing = Vec::new();
                while let Some(answer) = answers.message().await? {
                    missing.extend(answer.missing.then_some(answer.hash));
                }
                Ok(Response::new(missing))
            });
            lacking.extend(call.await?);
        }
        Ok(lacking)
    }

    /// Uploads segments to the group in their stored encoding. A few megabytes per call work best.
    ///
    /// # Errors
    /// `UNREACHABLE`, `DISK_FULL`, `STORAGE`.
    pub async fn give_segments(&self, segments: Vec<Bytes>) -> Result<()> {
        self.send_segments(segments, None).await
    }

    async fn send_segments(&self, segments: Vec<Bytes>, upload: Option<u128>) -> Result<()> {
        let largest = segments.iter().map(Bytes::len).max().unwrap_or_default();
        let timeout = TIMEOUT + Duration::from_secs((largest / MIN_BYTES_PER_SECOND) as u64);
        let requests: Vec<_> = segments.into_iter().map(|data| v1::KeepRequest { data }).collect();
        let call = transfer(&self.shared.transactors, timeout, &requests, |channel, requests| async move {
            SegmentServiceClient::new(channel).keep(in_upload(requests, upload).map(tokio_stream::iter)).await
        });
        call.await.map(drop)
    }

    /// Renews or ends an upload, with a request that earlier releases accept too.
    async fn signal_upload(&self, upload: u128, ends: bool, timeout: Duration) -> Result<()> {
        let request = v1::FetchRequest { hashes: Vec::new(), names_only: true };
        let call = transfer(&self.shared.transactors, timeout, &request, |channel, mut request| async move {
            if ends {
                request.metadata_mut().insert(UPLOAD_ENDS, 1_u32.into());
            }
            let mut responses =
                SegmentServiceClient::new(channel).fetch(in_upload(request, Some(upload))).await?;
            responses.get_mut().message().await.map(|_| Response::new(()))
        });
        call.await
    }
}

fn in_upload<T>(mut request: Request<T>, upload: Option<u128>) -> Request<T> {
    if let Some(id) = upload.and_then(|id| AsciiMetadataValue::try_from(format!("{id:x}")).ok()) {
        request.metadata_mut().insert(UPLOAD, id);
    }
    request
}

fn restore_request(name: &str, root_hash: Bytes, timeout: Duration) -> v1::RestoreDatabaseRequest {
    v1::RestoreDatabaseRequest {
        name: name.to_string(),
        root_hash,
        // Lets a retry recognize the database that an earlier attempt created.
        incarnation: Bytes::copy_from_slice(uuid::Uuid::now_v7().as_bytes()),
        timeout_ms: millis(timeout),
        source_name: String::new(),
    }
}

/// Makes `SEGMENT_UNAVAILABLE` an outcome that is not retried, because waiting does not bring back a collected segment.
fn without_waiting<A>(
    response: std::result::Result<Response<A>, Status>,
) -> std::result::Result<Response<Result<A>>, Status> {
    match response {
        Err(status) if from_status(&status).code() == Code::SegmentUnavailable => {
            Ok(Response::new(Err(from_status(&status))))
        }
        response => response.map(|response| response.map(Ok)),
    }
}

/// Like [`Client::restore_database`], but does not wait for a missing segment.
///
/// # Errors
/// `DB_EXISTS`, `DB_NAME`, `SEGMENT_UNAVAILABLE`.
pub async fn restore_at_once(
    client: &Client,
    name: &str,
    root_hash: Bytes,
    timeout: Duration,
) -> Result<v1::DatabaseInfo> {
    // The root may be that of any database, so the request names no source.
    send_restore(client, restore_request(name, root_hash, timeout), timeout).await
}

/// Like [`restore_at_once`], for a root of the database that a backup calls `source_name`. The new database
/// gets `incarnation`, which must be unused.
///
/// # Errors
/// As [`restore_at_once`]; `ACCESS_WIDENED`.
pub async fn restore_from_backup(
    client: &Client,
    name: &str,
    source_name: &str,
    root_hash: Bytes,
    incarnation: Bytes,
    timeout: Duration,
) -> Result<v1::DatabaseInfo> {
    let source_name = source_name.to_owned();
    let request =
        v1::RestoreDatabaseRequest { source_name, incarnation, ..restore_request(name, root_hash, timeout) };
    send_restore(client, request, timeout).await
}

async fn send_restore(
    client: &Client,
    request: v1::RestoreDatabaseRequest,
    timeout: Duration,
) -> Result<v1::DatabaseInfo> {
    let call = retry(&client.shared.transactors, timeout, &request, |channel, request| async move {
        without_waiting(AdminServiceClient::new(channel).restore_database(request).await)
    });
    client.record_database(call.await??.database)
}

/// Advances `database` to the root of a bulk load, or checks that this is possible if `root_hash` is empty.
///
/// # Errors
/// `TX_CONFLICT` if the database has changed; `SEGMENT_UNAVAILABLE` at once if a segment is missing;
/// `ROLE_MISSING`, `CLUSTER_VERSION`, `UNSUPPORTED`, `UNREACHABLE`.
pub async fn load(
    client: &Client,
    database: &str,
    root_hash: Bytes,
    timeout: Duration,
) -> Result<v1::LoadResponse> {
    let request = v1::LoadRequest { database: database.to_owned(), root_hash, timeout_ms: millis(timeout) };
    let call = retry(&client.shared.transactors, timeout, &request, |channel, request| async move {
        without_waiting(SegmentServiceClient::new(channel).load(request).await)
    });
    call.await?
}
