//! Databases as roots and segments: what backups copy, and what databases are made of again. For programs that hold
//! segments; this crate hands them on unopened.

use std::time::Duration;

use annals_wire::v1;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::v1::segment_service_client::SegmentServiceClient;
use tonic::codegen::Bytes;

use crate::Result;
use crate::client::{Client, retry};

/// The most hashes of one question.
const MAX_HASHES: usize = 1_024;
/// For answers that need no index job.
const TIMEOUT: Duration = Duration::from_secs(60);

impl Client {
    /// Has the group publish an index of all that `database` has committed by now. The answer names its root.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`; `INVALID_ARGUMENT` of an empty database; `DEADLINE_EXCEEDED`.
    pub async fn checkpoint(&self, database: &str, timeout: Duration) -> Result<v1::DatabaseInfo> {
        let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
        let request = v1::CheckpointRequest { database: database.to_string(), timeout_ms };
        let call = retry(&self.shared.transactors, timeout, &request, |channel, request| async move {
            AdminServiceClient::new(channel).checkpoint(request).await
        });
        self.record_database(call.await?.database)
    }

    /// Removes the segments that nothing needs any more, wherever the group keeps them; only counts them in a dry run.
    ///
    /// # Errors
    /// `UNREACHABLE`; `DEADLINE_EXCEEDED`.
    pub async fn collect_garbage(
        &self,
        dry_run: bool,
        timeout: Duration,
    ) -> Result<Vec<v1::CollectedGarbage>> {
        let request = v1::CollectGarbageRequest { dry_run };
        let call = retry(&self.shared.transactors, timeout, &request, |channel, request| async move {
            AdminServiceClient::new(channel).collect_garbage(request).await
        });
        Ok(call.await?.places)
    }

    /// Makes the database `name` of a root, once the group has all segments below it. It has a history of its own from
    /// there on.
    ///
    /// # Errors
    /// `DB_EXISTS`, `DB_NAME`; `SEGMENT_UNAVAILABLE` when something is missing.
    pub async fn restore_database(
        &self,
        name: &str,
        root_hash: Bytes,
        timeout: Duration,
    ) -> Result<v1::DatabaseInfo> {
        let request = v1::RestoreDatabaseRequest {
            name: name.to_string(),
            root_hash,
            // A second attempt finds what the first one has made.
            incarnation: Bytes::copy_from_slice(uuid::Uuid::now_v7().as_bytes()),
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
        };
        let call = retry(&self.shared.transactors, timeout, &request, |channel, request| async move {
            AdminServiceClient::new(channel).restore_database(request).await
        });
        self.record_database(call.await?.database)
    }

    /// What the transactor which answers has committed behind a position.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`; `UNREACHABLE`.
    pub async fn read_tail(&self, request: &v1::ReadTailRequest) -> Result<v1::ReadTailResponse> {
        let call = retry(&self.shared.transactors, TIMEOUT, request, |channel, request| async move {
            SegmentServiceClient::new(channel).read_tail(request).await
        });
        call.await
    }

    /// Those of `hashes` that the transactor which answers does not have.
    ///
    /// # Errors
    /// `UNREACHABLE`.
    pub async fn lacking_segments(&self, hashes: &[Bytes]) -> Result<Vec<Bytes>> {
        let mut lacking = Vec::new();
        for some in hashes.chunks(MAX_HASHES) {
            let request = v1::FetchRequest { hashes: some.to_vec(), names_only: true };
            let call = retry(&self.shared.transactors, TIMEOUT, &request, |channel, request| async move {
                let mut answers = SegmentServiceClient::new(channel).fetch(request).await?.into_inner();
                let mut missing = Vec::new();
                while let Some(answer) = answers.message().await? {
                    missing.extend(answer.missing.then_some(answer.hash));
                }
                Ok(tonic::Response::new(missing))
            });
            lacking.extend(call.await?);
        }
        Ok(lacking)
    }

    /// Gives the group segments, each as it is stored. Some megabytes at a time are best.
    ///
    /// # Errors
    /// `UNREACHABLE`, `DISK_FULL`, `STORAGE`.
    pub async fn give_segments(&self, segments: Vec<Bytes>) -> Result<()> {
        let requests: Vec<_> = segments.into_iter().map(|data| v1::KeepRequest { data }).collect();
        let call = retry(&self.shared.transactors, TIMEOUT, &requests, |channel, requests| async move {
            SegmentServiceClient::new(channel).keep(requests.map(tokio_stream::iter)).await
        });
        call.await.map(drop)
    }
}
