//! Backup, replication, pruning, verification, restore, publication and reindexing.
//!
//! A backup is a directory or bucket in the layout of a store, so anything that reads a store can read it. It is copied
//! the way a member catches up: segments that it already has are not fetched again, and an interrupted copy resumes. A
//! restore uploads the segments that the cluster is missing, and then publishes a root. A restore into a standalone
//! store copies all of them. The [`manifest`] has what the files of a store cannot show: the cluster, the deletions and
//! the access rules.
//!
//! Nothing here prints. Results are returned, and progress is passed to the callback of a [`progress::Reporter`].

pub mod cluster;
pub mod copy;
mod destination;
pub mod follow;
pub mod history;
mod inventory;
pub mod link;
pub mod location;
pub mod manifest;
pub mod member;
pub mod progress;
pub mod prune;
pub mod publish;
mod recording;
pub mod reindex;
pub mod restore;
pub mod restore_all;
pub mod restore_rules;
mod run;
pub mod served;
pub mod source;
pub mod standalone;
pub mod succession;
pub(crate) mod upload;
pub mod verify;

use std::time::Duration;

use annals_client::{Code, Error};

/// How long to wait for a checkpoint or a restore, either of which may run an index job over all novelty.
pub const INDEX_TIMEOUT: Duration = Duration::from_secs(3_600);
/// Periodic work for all databases of a location is repeated only after this many times its duration.
const REST_FACTOR: u32 = 10;

/// Runs store I/O on a thread that may block.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|panic| Err(Error::new(Code::Internal, panic.to_string())))
}

#[cfg(test)]
mod tests;
