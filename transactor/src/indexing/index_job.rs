//! One index job: announced in the log, carried out by a follower where one can, and published once a majority has what it
//! wrote.
//!
//! The leader decides transactions, sends them on and syncs them; an index job takes a core for seconds, or half a minute
//! where a large database is written anew. So the member that is best fit to lead next does it. Without one, or when it
//! fails, the leader does it itself.

use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use tokio::time::Instant;

use super::adoption::adopt_published;
use crate::engine::job_progress::{CancelOnDrop, JobProgress};
use crate::engine::{Engine, IndexJob};
use crate::group::{GroupMember, blocking};
use crate::machine::{BuildStart, Command, CommandResult, PublishRoot, RootRef};
use crate::raft::NodeId;
use crate::replica::committed::DatabaseSlot;

/// For a follower to apply what the leader has committed.
const CATCH_UP: Duration = Duration::from_secs(5);

/// Builds and publishes an index of all that is committed. The caller has the turn.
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
            // Its root would not be let in.
            _ = leadership.wait_for(|now| *now != term) => {
                Err(Error::new(Code::NotLeader, "this member is no longer the leader"))
            }
        };
        let error = match built {
            Ok(root) => break (build, root),
            Err(error) => error,
        };
        // Without effect on anything but the book of running builds; a new epoch clears that anyway.
        drop(group.command(&Command::BuildAbort(build)).await);
        // The next one needs a number of its own: what this one has left would pass for a part of it.
        if follower.take().is_none() {
            return Err(error);
        }
        tracing::info!(%error, database = slot.name, "the follower did not build the index; building it on the leader");
    };
    let holders = group.replicate_root(root.hash, false).await?;
    let publish = PublishRoot { incarnation, build, base, root, holders };
    match group.command(&Command::PublishRoot(publish)).await? {
        CommandResult::Done => {}
        refused => return Err(Error::new(Code::Internal, format!("the root was not accepted: {refused:?}"))),
    }
    adopt_published(group).await;
    Ok(root)
}

/// Has the index written that was announced as `build`, by a follower or here.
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

/// Writes it for the leader.
///
/// # Errors
/// `NOT_READY`: this member builds another one, or cannot read the last one yet. Those of the store.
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
