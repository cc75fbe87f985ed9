//! A batch of index jobs. Each is announced in the log, run by a follower if possible, and published once a majority has
//! stored its segments. The jobs of a batch share their requests and their syncs.
//!
//! The leader evaluates, replicates and syncs transactions, and an index job occupies a core for seconds, or for half a
//! minute when it rewrites a large database. The jobs therefore run on a healthy follower. If there is none, or it
//! fails or stalls, the leader runs them itself.

use std::sync::Arc;
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use futures_util::future::join_all;
use tokio::time::Instant;

use super::adoption::adopt;
use super::repair::attribute_failures;
use super::segment_quorum::stalled;
use crate::engine::job_progress::{CancelOnDrop, JobProgress};
use crate::engine::{Engine, IndexJob};
use crate::group::{GroupMember, blocking};
use crate::machine::{BuildStart, Command, CommandResult, PublishRoot, Refusal, RootRef};
use crate::raft::NodeId;
use crate::replica::committed::DatabaseSlot;

/// The maximum number of jobs in a batch.
pub(super) const MAX_JOBS: usize = 128;
/// The time for a follower to apply what the leader has committed.
const CATCH_UP: Duration = Duration::from_secs(5);

/// A database, and the root that its job has published.
pub(super) type Outcome<E> = (Arc<DatabaseSlot<E>>, Result<RootRef, Error>);

/// The state of the job of one database.
struct Job<E: Engine> {
    slot: Arc<DatabaseSlot<E>>,
    base: Option<RootRef>,
    /// The number of its build, while that is announced.
    build: Option<u64>,
    outcome: Option<Result<RootRef, Error>>,
}

/// Builds and publishes indexes of everything committed to `slots`, up to [`MAX_JOBS`]. It skips the databases that have
/// a job already or need none, and returns the outcomes of the others. The caller holds the turn of their class.
pub(super) async fn build<E: Engine>(
    group: &GroupMember<E>,
    slots: impl IntoIterator<Item = Arc<DatabaseSlot<E>>>,
) -> Vec<Outcome<E>> {
    let (begun, shared) = (Instant::now(), group.index_jobs());
    let claim = |slot: Arc<DatabaseSlot<E>>| {
        let (claim, base) = (shared.claim(slot.incarnation)?, slot.root());
        let outcome = slot.readable().err().map(Err);
        (base.map_or(0, |root| root.covers_t) < slot.t())
            .then(|| (claim, Job { slot, base, build: None, outcome }))
    };
    let (_claims, mut jobs): (Vec<_>, Vec<_>) = slots.into_iter().filter_map(claim).take(MAX_JOBS).unzip();
    if let Some(follower) = group.parts().raft.healthy_successor(|id| !shared.is_avoided(id)) {
        attempt(group, &mut jobs, Some(follower)).await;
    }
    attempt(group, &mut jobs, None).await;
    publish(group, &mut jobs).await;
    let mut outcomes: Vec<_> = jobs.into_iter().filter_map(|job| Some((job.slot, job.outcome?))).collect();
    attribute_failures(group, &mut outcomes).await;
    for (_, outcome) in &outcomes {
        match outcome {
            Ok(_) => shared.published.add(begun.elapsed()),
            Err(_) => shared.failed.add(1),
        }
    }
    let published = outcomes.iter().filter(|(_, outcome)| outcome.is_ok());
    let published: Vec<_> = published.map(|(slot, _)| slot.clone()).collect();
    // A failure does not undo the publication, and is retried.
    drop(adopt(group, &published).await);
    outcomes
}

/// Announces and runs the jobs that have no outcome. Those that a follower fails to run still have none afterwards.
async fn attempt<E: Engine>(group: &GroupMember<E>, jobs: &mut [Job<E>], follower: Option<NodeId>) {
    join_all(jobs.iter_mut().filter(|job| job.outcome.is_none()).map(|job| announce(group, job))).await;
    let mut jobs: Vec<_> = jobs.iter_mut().filter(|job| job.outcome.is_none()).collect();
    let builds: Vec<_> = jobs.iter().filter_map(|job| Some((job.slot.clone(), job.build?))).collect();
    if builds.is_empty() {
        return;
    }
    let mut leadership = group.parts().raft.leadership();
    let term = *leadership.borrow();
    let built = tokio::select! {
        biased;
        built = run(group, &builds, follower) => built,
        // The roots would be rejected.
        _ = leadership.wait_for(|now| *now != term) => {
            vec![Err(Error::new(Code::NotLeader, "this member is no longer the leader")); builds.len()]
        }
    };
    for (job, built) in jobs.iter_mut().zip(built) {
        job.outcome = Some(built);
    }
    // This only updates the list of running builds, which a new epoch also clears. A retry needs a new build number,
    // or leftover segments would be mistaken for its own.
    let failed = jobs.iter_mut().filter(|job| !matches!(job.outcome, Some(Ok(_))));
    let aborts: Vec<_> = failed.filter_map(|job| job.build.take()).map(Command::BuildAbort).collect();
    join_all(aborts.iter().map(|abort| group.command(abort))).await;
}

async fn announce<E: Engine>(group: &GroupMember<E>, job: &mut Job<E>) {
    let start = BuildStart { incarnation: job.slot.incarnation, base: job.base.map(|root| root.hash) };
    match group.command(&Command::BuildStart(start)).await {
        Ok(CommandResult::Build(build)) => job.build = Some(build),
        Ok(_) => job.outcome = Some(Err(Error::new(Code::Internal, "the index build was rejected"))),
        Err(error) => job.outcome = Some(Err(error)),
    }
}

/// Writes the indexes that were announced, locally or on a follower. The follower's results may be fewer.
async fn run<E: Engine>(
    group: &GroupMember<E>,
    builds: &[(Arc<DatabaseSlot<E>>, u64)],
    follower: Option<NodeId>,
) -> Vec<Result<RootRef, Error>> {
    let progress = Arc::new(JobProgress::default());
    builds.iter().for_each(|(slot, _)| group.parts().engine.follow_job(slot.incarnation, &progress));
    let Some(follower) = follower else { return write(group, builds, progress).await };
    let numbers: Vec<_> = builds.iter().map(|(slot, build)| (slot.incarnation, *build)).collect();
    let roots = delegate(group, follower, &numbers, &progress).await.unwrap_or_else(|error| {
        let database = &builds[0].0.name;
        tracing::info!(%error, database, "the follower did not build the index; building it on the leader");
        Vec::new()
    });
    roots.into_iter().map(Ok).collect()
}

/// Has `follower` write indexes. With local stores, they are of use only once it has also passed on their segments.
async fn delegate<E: Engine>(
    group: &GroupMember<E>,
    follower: NodeId,
    builds: &[(Incarnation, u64)],
    progress: &JobProgress,
) -> Result<Vec<RootRef>, Error> {
    let raft = &group.parts().raft;
    let build = async {
        let roots = group.calls().build(follower, builds, progress).await?;
        if group.store().is_local() {
            let hashes = Vec::from_iter(roots.iter().map(|root| root.hash));
            let stored = group.store_on_majority(&raft.voters(), &hashes, false).await;
            stored.inspect_err(|_| group.index_jobs().avoid(follower))?;
        }
        Ok(roots)
    };
    tokio::select! {
        biased;
        built = build => built,
        () = raft.health().stalled(follower, || progress.written()) => Err(stalled()),
    }
}

/// Publishes the roots of the jobs that have one, once a majority stores them.
async fn publish<E: Engine>(group: &GroupMember<E>, jobs: &mut [Job<E>]) {
    let root_of = |job: &Job<E>| job.outcome.clone()?.ok();
    let hashes: Vec<_> = jobs.iter().filter_map(root_of).map(|root| root.hash).collect();
    if hashes.is_empty() {
        return;
    }
    let holders = &group.replicate_roots(&hashes, false).await;
    join_all(jobs.iter_mut().map(|job| async move {
        let Some((root, build)) = root_of(job).zip(job.build) else { return };
        let (incarnation, base) = (job.slot.incarnation, job.base.map(|root| root.hash));
        let published = match holders.clone() {
            Ok(holders) => {
                group
                    .command(&Command::PublishRoot(PublishRoot { incarnation, build, base, root, holders }))
                    .await
            }
            Err(error) => Err(error),
        };
        job.outcome = Some(published.and_then(|result| match result {
            CommandResult::Done => Ok(root),
            CommandResult::Refused(Refusal::BuildOver) => {
                Err(Error::new(Code::NotLeader, "leadership was interrupted during the index build"))
            }
            refused => Err(Error::new(Code::Internal, format!("the root was not accepted: {refused:?}"))),
        }));
    }))
    .await;
}

/// Writes indexes on behalf of the leader, given their databases and the numbers of their builds.
///
/// # Errors
/// `NOT_READY` if this member is building other indexes or has not adopted the latest ones; store errors.
pub(crate) async fn build_for_leader<E: Engine>(
    group: &GroupMember<E>,
    builds: &[(Incarnation, u64)],
    progress: Arc<JobProgress>,
) -> Result<Vec<RootRef>, Error> {
    let busy = |_| Error::new(Code::NotReady, "this member is building another index");
    let _turn = group.index_jobs().for_leader.try_acquire().map_err(busy)?;
    let (numbers, replica) = (builds.iter().map(|(_, build)| *build), &group.parts().replica);
    group.parts().raft.wait_applied(numbers.clone().max().unwrap_or(0), CATCH_UP).await?;
    let slots: Option<Vec<_>> = builds.iter().map(|(id, _)| group.committed().get(*id)).collect();
    let slots =
        slots.ok_or_else(|| Error::new(Code::DbNotFound, "this member does not have the database"))?;
    drop(adopt(group, &slots).await);
    if slots.iter().any(|slot| replica.adopted(slot.incarnation) != slot.root()) {
        return Err(Error::new(Code::NotReady, "this member has not adopted the latest index yet"));
    }
    let builds: Vec<_> = slots.into_iter().zip(numbers).collect();
    write(group, &builds, progress).await.into_iter().collect()
}

async fn write<E: Engine>(
    group: &GroupMember<E>,
    builds: &[(Arc<DatabaseSlot<E>>, u64)],
    progress: Arc<JobProgress>,
) -> Vec<Result<RootRef, Error>> {
    let _cancel = CancelOnDrop::for_job(&progress);
    let job = |(slot, build): &(Arc<DatabaseSlot<E>>, u64)| {
        let tip = slot.tip();
        let (incarnation, number) = (slot.incarnation, tip.root.map_or(0, |root| root.number) + 1);
        let (base, lineage, progress) = (tip.root, tip.lineage, progress.clone());
        (tip.value, IndexJob { incarnation, build: *build, base, number, lineage, progress })
    };
    let jobs: Vec<_> = builds.iter().map(job).collect();
    // Checked after the values were read, because a snapshot that is installed in between can make them invalid.
    if let Err(error) = builds.iter().try_for_each(|(slot, _)| slot.readable()) {
        return vec![Err(error); builds.len()];
    }
    let (engine, shared) = (Arc::clone(&group.parts().engine), Arc::clone(group.index_jobs()));
    let work = move || {
        let built = engine.build_all(&jobs);
        shared.written_bytes.add(progress.written());
        Ok(built)
    };
    blocking(group, work).await.unwrap_or_else(|error| vec![Err(error); builds.len()])
}
