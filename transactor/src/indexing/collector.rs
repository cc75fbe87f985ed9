//! Garbage collection of superseded roots and the segments that only they reference.
//!
//! The leader retires a superseded root immediately, through the log. Its segments remain while readers may use them: a
//! member deletes only segments that no live root has referenced within `index.retain_seconds`. With a shared store,
//! only the leader deletes, after it has checked its [`ownership`]. A process deletes nothing until it has run for that
//! period, because it does not know which roots were live before it started.
//!
//! A peer that still reads a superseded root holds a *lease*, which keeps the root live. The peer reports its leases to
//! the member that it subscribes to, which forwards them to the other members.
//!
//! A member with a local store also *scrubs* it: it periodically reads and verifies every segment.

use std::collections::HashSet;
use std::time::Duration;

use annals_db::Incarnation;
use annals_db::segment::{Hash, Segment};
use annals_edn::{Code, Error};
use annals_store::is_damage;
use annals_store::{Collected, Store, Walk};
use futures_util::future::join_all;
use tokio::time::{Instant, MissedTickBehavior, interval, interval_at, sleep, timeout};

use super::{ownership, repair};
use crate::engine::{Engine, SegmentStore};
use crate::group::member_calls::GrpcCalls;
use crate::group::{GroupMember, Parts, blocking};
use crate::machine::{Command, RootHash};

/// The maximum interval between refreshes of the live roots.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The number of retirement commands in flight.
const BATCH: usize = 64;
/// A collection takes time in proportion to the whole store, so the pause after it is this many times as long.
const PAUSE_FACTOR: u32 = 10;
/// A collection starts only while no segments are being received, which a busy member checks this many times.
const START_ATTEMPTS: u32 = 20;
const START_RETRY: Duration = Duration::from_millis(50);
/// In a shared store, another process may be writing segments that the collector does not know about.
const SHARED_STORE_MIN_AGE: Duration = Duration::from_secs(86_400);
/// A collection skips recent segments, so another one is due after this long even if nothing changes.
const MAX_COLLECT_INTERVAL: Duration = Duration::from_secs(86_400);
/// The interval between scrubs.
const SCRUB_INTERVAL: Duration = Duration::from_secs(7 * 86_400);
/// The rate limit of a scrub, which leaves the disk available for commits.
const SCRUB_BYTES_PER_SECOND: f64 = 4e6;
/// The delay after a segment could not be read.
const SCRUB_ERROR_BACKOFF: Duration = Duration::from_secs(1);

/// Runs until dropped.
pub(crate) async fn run<E: Engine>(group: GroupMember<E>) {
    if !group.parts().engine.indexes() {
        return std::future::pending().await;
    }
    tokio::join!(
        collect_periodically(&group),
        renew_leases(&group),
        scrub_periodically(&group),
        ownership::run(&group)
    );
}

/// Deletes unreferenced segments from this member's store, or only counts them in a dry run.
///
/// # Errors
/// `NOT_READY` until this process has run for the retention period, and while it receives segments or an unreadable
/// root might reference any segment; those of [`ownership::verify`]; store errors.
pub(crate) async fn collect<E: Engine>(group: &GroupMember<E>, dry_run: bool) -> Result<Collected, Error> {
    let state = &group.parts().collector;
    let not_yet =
        |why: String| Error::new(Code::NotReady, why).hint("garbage collection will run automatically");
    if !dry_run && let Some(left) = state.warm_up_left() {
        // Waiting would not end a conflict.
        if let Some(store) = group.store().shared().cloned() {
            blocking(group, move || store.check_no_conflict()).await?;
        }
        let left = left.as_secs() + 1;
        return Err(not_yet(format!(
            "this member started too recently to collect garbage; {left} s remaining"
        )));
    }
    let is_local = group.store().is_local();
    let min_age = if is_local { state.retention } else { state.retention.max(SHARED_STORE_MIN_AGE) };
    // Taken before the roots are read, because a collection releases the claims on those that it has seen.
    let _alone = state.collecting.lock().await;
    if !dry_run {
        ownership::verify(group).await?;
        release_abandoned(group).await;
    }
    for _ in 0..START_ATTEMPTS {
        let ((roots, _), store) = (refresh(group).await, group.store().clone());
        let replica = group.parts().replica.clone();
        let collect = move || match store.collect_garbage(&roots, min_age, dry_run) {
            Err(error) if is_damage(&error) => {
                store.collect_around_damage(&roots, &replica.root_owners(), min_age, dry_run)
            }
            collected => collected,
        };
        match blocking(group, collect).await? {
            Some(collected) => return Ok(collected),
            None => sleep(START_RETRY).await,
        }
    }
    Err(not_yet("this member is still receiving segments".to_owned()))
}

/// Extends the retention of leased roots. An expired root may be partly deleted, so it is not revived.
pub(crate) async fn renew<E: Engine>(group: &GroupMember<E>, roots: &[RootHash]) {
    let state = &group.parts().collector;
    for &root in roots {
        if state.renew(&root).await || !state.is_spared(&root).await {
            continue;
        }
        let store = group.store().clone();
        if matches!(blocking(group, move || store.get(&root)).await, Ok(Some(_))) {
            state.track(root).await;
        }
    }
}

/// Returns the retained roots, and whether they have changed since the last call.
async fn refresh<E: Engine>(group: &GroupMember<E>) -> (Vec<RootHash>, bool) {
    let Parts { collector, replica, .. } = group.parts();
    collector.databases.lock().await.extend(group.committed().all().iter().map(|slot| slot.incarnation));
    collector.refresh(replica, |expired| group.store().release_roots(expired)).await
}

/// Releases the claims on the roots of bulk loads and index jobs that can no longer be published, because their database
/// has a root that is too late to be their base, and those of loads whose database is deleted. A member that is behind only
/// releases them later.
async fn release_abandoned<E: Engine>(group: &GroupMember<E>) {
    let (state, mut overtaken) = (&group.parts().collector, Vec::new());
    let deleted: HashSet<Incarnation> =
        state.databases.lock().await.extract_if(|known| group.committed().get(*known).is_none()).collect();
    for root in group.store().backing_store().map(annals_store::claimed_roots).unwrap_or_default() {
        if state.is_tracked(&root.0).await {
            continue;
        }
        let store = group.store().clone();
        let base = move || {
            Ok(store.backing_store().and_then(|store| {
                Some((annals_store::last_possible_base(store, root)?, is_load(store, root)))
            }))
        };
        let Ok(Some(((incarnation, base_t), is_load))) = blocking(group, base).await else { continue };
        let latest = group.committed().get(incarnation).and_then(|slot| slot.root());
        if (is_load && deleted.contains(&incarnation))
            || latest.is_some_and(|latest| latest.covers_t > base_t && latest.hash != root.0)
        {
            overtaken.push(root.0);
        }
    }
    if overtaken.is_empty() {
        return;
    }
    // Any of them that was published is tracked after this.
    refresh(group).await;
    for root in overtaken {
        if !state.is_tracked(&root).await {
            group.store().release_roots(&[root]);
        }
    }
}

/// Whether `root` is that of a bulk load. Unlike that of a restore, it cannot create its database.
fn is_load(store: &Store, root: Hash) -> bool {
    let segment = store.port().get(&[root]).ok().and_then(|mut found| found.pop());
    matches!(segment.as_deref(), Some(Segment::Root(build, _)) if build.raft_index >= annals_store::LOAD_BUILDS)
}

/// Sends the leases of this member's subscribers to every member, several times per retention period.
async fn renew_leases<E: Engine>(group: &GroupMember<E>) {
    let Parts { collector, subscribers, raft, channels, .. } = group.parts();
    let calls = GrpcCalls { raft: raft.clone(), channels: channels.clone() };
    let every = (collector.retention / 4).clamp(Duration::from_millis(250), MAX_POLL_INTERVAL);
    loop {
        sleep(every).await;
        let roots = subscribers.leases();
        renew(group, &roots).await;
        let others: Vec<_> =
            raft.status().borrow().members.keys().copied().filter(|id| *id != raft.node_id()).collect();
        // A member that misses this round gets the next one.
        join_all(others.into_iter().map(|id| timeout(every, calls.renew_leases(id, &roots)))).await;
    }
}

async fn collect_periodically<E: Engine>(group: &GroupMember<E>) {
    let (store, collector) = (group.store(), &group.parts().collector);
    let mut ticks = interval(MAX_POLL_INTERVAL.min(collector.retention.max(Duration::from_secs(1))));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut has_changed, mut collected, mut living) = (false, None, HashSet::new());
    let (mut paused_until, mut pacing) = (Instant::now(), Pacing::default());
    let mut term_of_deletions = None;
    loop {
        ticks.tick().await;
        let leads = group.parts().raft.leadership().borrow().is_some();
        // Every root is recorded before it is retired.
        has_changed |= refresh(group).await.1;
        has_changed |= store.backing_store().is_some_and(annals_store::expire_uploads);
        // A new leader knows the cluster's identity and databases once it has applied its own epoch.
        if let Ok(term) = ownership::serving_term(group)
            && term_of_deletions != Some(term)
            && let Ok(deleted) = ownership::recorded_deletions(group).await
        {
            living.extend(deleted);
            term_of_deletions = Some(term);
        }
        unregister_dropped(group, &mut living).await;
        if leads {
            retire(group).await;
        }
        let begun = Instant::now();
        let is_due = begun >= paused_until && (has_changed || is_long_ago(collected, begun));
        if !is_due || collector.warm_up_left().is_some() || !(leads || store.is_local()) {
            continue;
        }
        match collect(group, false).await {
            Ok(Collected { removed, removed_bytes, kept, .. }) => {
                (has_changed, collected) = (false, Some(Instant::now()));
                paused_until = Instant::now() + pacing.pause_after(begun.elapsed());
                if removed > 0 {
                    tracing::info!(removed, removed_bytes, kept, "deleted unreferenced segments");
                }
            }
            Err(error) => tracing::info!(%error, "garbage collection postponed"),
        }
    }
}

/// Derives the pause between collections from the shorter of the last two. A single long one may only have waited for
/// the network or a hung disk, and garbage would then accumulate for many times as long as that failure lasted.
#[derive(Default)]
struct Pacing {
    previous: Duration,
}

impl Pacing {
    fn pause_after(&mut self, duration: Duration) -> Duration {
        std::mem::replace(&mut self.previous, duration).min(duration) * PAUSE_FACTOR
    }
}

/// Unregisters the databases in a shared store that were `living` at the last call and have been deleted. A process
/// that starts later would otherwise treat them as another cluster's. Their segments are retained for the usual period.
pub(crate) async fn unregister_dropped<E: Engine>(group: &GroupMember<E>, living: &mut HashSet<Incarnation>) {
    if group.store().is_local() {
        return;
    }
    living.extend(group.committed().all().iter().map(|slot| slot.incarnation));
    living.extend(group.parts().collector.deleted().keys());
    let dropped: Vec<Incarnation> =
        living.iter().copied().filter(|known| group.committed().get(*known).is_none()).collect();
    if dropped.is_empty() {
        return;
    }
    let mut forget = |incarnation: Incarnation| {
        living.remove(&incarnation);
        group.parts().collector.deleted().remove(&incarnation);
    };
    if ownership::verify(group).await.is_err() {
        // This member may have to unregister the others later, as the leader.
        if let Some(registered) = ownership::registered_databases(group).await {
            dropped.into_iter().filter(|id| !registered.contains(id)).for_each(forget);
        }
        return;
    }
    for incarnation in dropped {
        match ownership::unregister(group, incarnation).await {
            Ok(()) => forget(incarnation),
            Err(error) => {
                tracing::info!(%error, "could not remove the name of a deleted database from the store; will retry")
            }
        }
    }
}

/// Whether a collection is due without any change: the last one was too long ago, or this process has run none.
fn is_long_ago(collected: Option<Instant>, now: Instant) -> bool {
    collected.is_none_or(|collected| now - collected >= MAX_COLLECT_INTERVAL)
}

/// Scrubs a local store at regular intervals.
async fn scrub_periodically<E: Engine>(group: &GroupMember<E>) {
    if !group.store().is_local() {
        return;
    }
    let mut rounds = interval_at(Instant::now() + group.parts().collector.retention, SCRUB_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        scrub(group).await;
    }
}

/// Slowly verifies every segment. Otherwise, a segment that is never read could be corrupted or lost on one disk after
/// another. A corrupt segment is fetched again, as after any failed read.
pub(crate) async fn scrub<E: Engine>(group: &GroupMember<E>) {
    let store = group.store();
    let mut walk = Walk::new(group.parts().replica.roots().into_iter().map(Hash));
    loop {
        let store = store.clone();
        let checked = blocking(group, move || Ok((scrub_next(&*store, &mut walk), walk))).await;
        let Ok((read, rest)) = checked else { break };
        walk = rest;
        match read {
            Ok(None) => break,
            Ok(Some(bytes)) => sleep(Duration::from_secs_f64(bytes as f64 / SCRUB_BYTES_PER_SECOND)).await,
            Err(error) => {
                tracing::warn!(%error, "a stored segment cannot be read");
                sleep(SCRUB_ERROR_BACKOFF).await;
            }
        }
    }
    // The walk skips missing segments, but the latest roots must have none.
    for slot in group.committed().all() {
        repair::check(group, vec![slot]).await;
    }
}

/// Reads the next segment of `walk`. Returns its size, or `None` at the end.
fn scrub_next(store: &dyn SegmentStore, walk: &mut Walk) -> Result<Option<usize>, Error> {
    let Some((hash, height)) = walk.step(1).pop() else { return Ok(None) };
    // A missing segment has been collected, or is still being fetched.
    let Some(stored) = store.get(&hash.0)? else { return Ok(Some(0)) };
    if height > 0 {
        walk.descend(&Segment::decode(&hash, &stored)?, height);
    }
    Ok(Some(stored.len()))
}

/// Removes superseded roots from the replicated state.
async fn retire<E: Engine>(group: &GroupMember<E>) {
    let commands: Vec<_> =
        group.parts().replica.replaced_roots().into_iter().map(Command::RetireRoots).collect();
    if commands.is_empty() || !ownership::allows_retirement(group).await {
        return;
    }
    for some in commands.chunks(BATCH) {
        // The next round retries.
        if join_all(some.iter().map(|command| group.command(command))).await.iter().any(Result::is_err) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use annals_db::segment::Build;
    use annals_db::{Db, Incarnation, Lineage, Options};
    use annals_store::Store;
    use bytes::Bytes;

    use super::*;
    use crate::engine::Request;
    use crate::engine::db::DbEngine;

    #[test]
    fn garbage_that_was_too_young_is_looked_at_again_though_nothing_happens() {
        let now = Instant::now();
        assert!(is_long_ago(None, now));
        assert!(!is_long_ago(Some(now), now + MAX_COLLECT_INTERVAL / 2));
        assert!(is_long_ago(Some(now), now + MAX_COLLECT_INTERVAL));
    }

    #[test]
    fn damage_is_found_in_what_nobody_reads() {
        let (dir, incarnation) = (tempfile::tempdir().unwrap(), Incarnation(7));
        let store = Store::own(dir.path(), Arc::new(|_: &[_]| Ok(Vec::new()))).unwrap();
        let mut engine = DbEngine::default();
        engine.store = Some(store.clone());
        let said = Request::new(1, Bytes::from_static(b"[{:db/doc \"cold\"}]"));
        let db = engine
            .evaluate(
                &Db::empty(incarnation, Options::default()),
                &annals_transactions::Evaluation::new(&said, 1),
            )
            .unwrap()
            .after;
        let build = Build { incarnation, raft_index: 1 };
        let root = annals_db::build::build(&db, build, Lineage::default(), &mut store.sink()).unwrap();
        let all = store.open_root(incarnation, root).unwrap().0.reachable().unwrap();
        let flaws = || {
            let mut walk = Walk::new([root]);
            let read = std::iter::from_fn(|| scrub_next(&engine, &mut walk).transpose());
            let read: Vec<_> = read.collect();
            assert_eq!(read.len(), all.len());
            read.into_iter().filter_map(Result::err).map(|error| error.code()).collect::<Vec<_>>()
        };
        assert_eq!(flaws(), []);
        let hex = all.iter().find(|hash| **hash != root).unwrap().to_hex();
        std::fs::write(dir.path().join("seg").join(&hex[..2]).join(&hex), "damaged").unwrap();
        assert_eq!(flaws(), [Code::DataLoss]);
        assert!(engine.has_missing_segments(), "it is fetched anew");
    }

    #[test]
    fn a_large_store_extends_the_pause_but_a_stalled_collection_does_not() {
        let mut pacing = Pacing::default();
        let durations = [3_600, 1, 3_600, 1, 60, 60, 60].map(Duration::from_secs);
        let pauses = durations.map(|duration| pacing.pause_after(duration).as_secs());
        assert_eq!(pauses, [0, 10, 10, 10, 10, 600, 600]);
    }
}
