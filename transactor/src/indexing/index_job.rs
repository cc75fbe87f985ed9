//! One index job. It is announced in the log, run by a follower if possible, and published once a majority has stored
//! its segments.
//!
//! The leader evaluates, replicates and syncs transactions, and an index job occupies a core for seconds, or for half a
//! minute when it rewrites a large database. The job therefore runs on the leader's preferred successor. If there is
//! none, or it fails, the leader runs the job itself.

use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use tokio::time::Instant;

use super::adoption::adopt_published;
use crate::engine::job_progress::{CancelOnDrop, JobProgress};
use crate::engine::{Engine, IndexJob};
use crate::group::{GroupMember, blocking};
use crate::machine::{BuildStart, Command, CommandResult, PublishRoot, Refusal, RootRef};
use crate::raft::NodeId;
use crate::replica::committed::DatabaseSlot;

/// The time for a follower to apply what the leader has committed.
const CATCH_UP: Duration = Duration::from_secs(5);

/// Builds and publishes an index of everything committed. The caller holds the build lock.
pub(crate) async fn build<E: Engine>(
    group: &GroupMember<E>,
    slot: &Arc<DatabaseSlot<E>>,
) -> Result<RootRef, Error> {
    let (begun, jobs) = (Instant::now(), group.index_jobs());
    let built = try_build(group, slot).await;
    match &built {
        Ok(_) => jobs.published.add(begun.elapsed()),
        Err(_) => jobs.failed.add(1),
    }
    built
}

async fn try_build<E: Engine>(group: &GroupMember<E>, slot: &Arc<DatabaseSlot<E>>) -> Result<RootRef, Error> {
    slot.readable()?;
    let incarnation = slot.incarnation;
    let base = slot.tip().root;
    if let Some(newest) = base.filter(|root| root.covers_t == slot.t()) {
        // Another build was faster.
        return Ok(newest);
    }
    let base = base.map(|root| root.hash);
    let mut follower = group.parts().raft.successor();
    let (build, root) = loop {
        let start = Command::BuildStart(BuildStart { incarnation, base });
        let CommandResult::Build(build) = group.command(&start).await? else {
            return Err(Error::new(Code::Internal, "the index build was rejected"));
        };
        let mut leadership = group.parts().raft.leadership();
        let term = *leadership.borrow();
        let built = tokio::select! {
            biased;
            built = run(group, slot, build, follower) => built,
            // The root would be rejected.
            _ = leadership.wait_for(|now| *now != term) => {
                Err(Error::new(Code::NotLeader, "this member is no longer the leader"))
            }
        };
        let error = match built {
            Ok(root) => break (build, root),
            Err(error) => error,
        };
        // This only updates the list of running builds, which a new epoch also clears.
        drop(group.command(&Command::BuildAbort(build)).await);
        // A retry needs a new build number, or leftover segments would be mistaken for its own.
        if follower.take().is_none() {
            return Err(error);
        }
        tracing::info!(%error, database = slot.name, "the follower did not build the index; building it on the leader");
    };
    let holders = group.replicate_root(root.hash, false).await?;
    let publish = PublishRoot { incarnation, build, base, root, holders };
    match group.command(&Command::PublishRoot(publish)).await? {
        CommandResult::Done => {}
        CommandResult::Refused(Refusal::BuildOver) => {
            return Err(Error::new(Code::NotLeader, "leadership was interrupted during the index build"));
        }
        refused => return Err(Error::new(Code::Internal, format!("the root was not accepted: {refused:?}"))),
    }
    adopt_published(group).await;
    Ok(root)
}

/// Writes the index that was announced as `build`, on a follower or locally.
async fn run<E: Engine>(
    group: &GroupMember<E>,
    slot: &DatabaseSlot<E>,
    build: u64,
    follower: Option<NodeId>,
) -> Result<RootRef, Error> {
    let progress = Arc::new(JobProgress::default());
    group.parts().engine.follow_job(slot.incarnation, &progress);
    match follower {
        Some(id) => group.calls().build(id, slot.incarnation, build, &progress).await,
        None => write(group, slot, build, progress).await,
    }
}

/// Writes an index on behalf of the leader.
///
/// # Errors
/// `NOT_READY` if this member is building another index or has not adopted the latest one; store errors.
pub(crate) async fn build_for_leader<E: Engine>(
    group: &GroupMember<E>,
    incarnation: Incarnation,
    build: u64,
    progress: Arc<JobProgress>,
) -> Result<RootRef, Error> {
    let busy = || Error::new(Code::NotReady, "this member is building another index");
    let _turn = group.try_build_turn().ok_or_else(busy)?;
    group.parts().raft.wait_applied(build, CATCH_UP).await?;
    let unknown = || Error::new(Code::DbNotFound, "this member does not have the database");
    let slot = group.committed().get(incarnation).ok_or_else(unknown)?;
    adopt_published(group).await;
    let adopted = group.parts().replica.adopted(incarnation).map(|root| root.hash);
    if adopted != slot.tip().root.map(|root| root.hash) {
        return Err(Error::new(Code::NotReady, "this member has not adopted the latest index yet"));
    }
    write(group, &slot, build, progress).await
}

async fn write<E: Engine>(
    group: &GroupMember<E>,
    slot: &DatabaseSlot<E>,
    build: u64,
    progress: Arc<JobProgress>,
) -> Result<RootRef, Error> {
    slot.readable()?;
    let tip = slot.tip();
    let number = tip.root.map_or(0, |root| root.number) + 1;
    let _cancel = CancelOnDrop::for_job(&progress);
    let (incarnation, lineage) = (slot.incarnation, tip.lineage);
    let job = IndexJob { incarnation, build, base: tip.root, number, lineage, progress };
    let (engine, jobs) = (Arc::clone(&group.parts().engine), Arc::clone(group.index_jobs()));
    let work = move || {
        let built = engine.build(&tip.value, &job);
        jobs.written_bytes.add(job.progress.written());
        built
    };
    blocking(group, work).await
}
