//! Keeps a cluster and a copy of its volumes from deleting each other's data in a shared store. See
//! docs/design/storage.md#store-ownership.
//!
//! The leader writes *marks*, and compares the marks and the root files in the store with its own state. It lists
//! first, then has a majority confirm the state, and compares last, so that the state has everything that this cluster
//! wrote before the listing. Every deletion of data in a shared store follows a successful [`verify`].
//!
//! It never affects reads, writes or adoption. Its task is idle on a follower, and stops with the process.
//!
//! Without a conflict, the leader still deletes nothing until every other mark has been unchanged for three of its
//! periods. A conflict is recorded in a file, because the marks lose the evidence once the copy's log has grown past
//! the original's. That file also stops the collections of unrelated clusters in the store, because a root whose number
//! is taken is adopted without a root file, and its segments look like garbage to them. A corrupt root file is damage,
//! and not a conflict.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_server::Condition;
use annals_store::Hash;
use annals_store::{LeaderMark, OwnerFiles, RootFile, is_damage};
use tokio::time::{Instant, sleep, timeout};

use super::ancestors;
use crate::engine::Engine;
use crate::engine::ownership::{MarkListing, Ownership};
use crate::group::{GroupMember, blocking};
use crate::intake::Phase;
use crate::machine::{RootHash, RootRef};
use crate::raft::not_leader;

const CONDITION: &str = "store_conflict";
/// The limits of the interval between two marks, and between two comparisons.
const MIN_PERIOD: Duration = Duration::from_secs(1);
pub(super) const MAX_PERIOD: Duration = Duration::from_secs(30);
/// The delay before a mark or a comparison that was not possible is tried again, as a fraction of the period.
const RETRIES_PER_PERIOD: u32 = 4;
/// The minimum delay between two checks of a change to the leadership or the databases.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time for a majority to confirm the leader, and then for the leader to apply the log.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a deletion waits for its record.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// The published roots of each database, oldest first.
type OwnRoots = HashMap<Incarnation, Vec<RootRef>>;

/// Runs until dropped, or returns at once if the store is not shared.
pub(super) async fn run<E: Engine>(group: &GroupMember<E>) {
    if group.store().shared().is_none() {
        return;
    }
    let (mut phase, mut leadership) = (group.parts().intake.phase(), group.parts().raft.leadership());
    let mut sequence = 1;
    while phase.wait_for(|phase| matches!(phase, Phase::Serving(_))).await.is_ok() {
        if let Ok(term) = serving_term(group) {
            tokio::select! {
                biased;
                _ = async { leadership.wait_for(|now| *now != Some(term)).await.is_ok() } => {}
                () = compare_periodically(group) => {}
                () = write_marks(group, &mut sequence) => {}
            }
            // The next leader reports the conflict.
            let _no_comparison = group.parts().collector.ownership.lock().await;
            report(group, None);
            ancestors::report(group, None);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Checks that this member may delete files in its store now.
///
/// # Errors
/// `DIVERGED` during a conflict; `NOT_READY` while another leader may be running; `NOT_LEADER`; store errors.
pub(super) async fn verify<E: Engine>(group: &GroupMember<E>) -> Result<(), Error> {
    let Some(files) = owner_files(group) else { return Ok(()) };
    let mut ownership = group.parts().collector.ownership.lock().await;
    compare(group, &files, &mut ownership).await?;
    if let Some(reason) = &ownership.conflict {
        return Err(Error::new(Code::Diverged, describe(reason)));
    }
    let Some(left) = ownership.silence_left() else { return Ok(()) };
    let left = left.as_secs() + 1;
    let message = format!("checking that the previous leader no longer uses the store; {left} s remaining");
    Err(Error::new(Code::NotReady, message).hint("garbage collection will run automatically"))
}

/// Whether the roots that were superseded before this call may leave the replicated state. Without a record in the
/// store, they are the only evidence of a conflict.
pub(super) async fn allows_retirement<E: Engine>(group: &GroupMember<E>) -> bool {
    let Some(files) = owner_files(group) else { return true };
    let mut ownership = group.parts().collector.ownership.lock().await;
    compare(group, &files, &mut ownership).await.is_ok()
        && (ownership.conflict.is_none() || ownership.is_recorded)
}

/// Ends a conflict in favour of this cluster and removes the [`ancestors`], after waiting until the other cluster has
/// stopped writing marks.
///
/// # Errors
/// `DIVERGED` if the other cluster is running, or its roots are the only ones left of a database;
/// `NOT_LEADER`; store errors. The conflict then remains.
pub(crate) async fn claim<E: Engine>(group: &GroupMember<E>) -> Result<(), Error> {
    let Some(files) = owner_files(group) else { return Ok(()) };
    end_conflict(group, files.clone()).await?;
    ancestors::claim(group).await?;
    blocking(group, move || files.check_no_conflict()).await
}

async fn end_conflict<E: Engine>(group: &GroupMember<E>, files: OwnerFiles) -> Result<(), Error> {
    let mut writes_before = None;
    loop {
        let mut ownership = group.parts().collector.ownership.lock().await;
        let marks = compare(group, &files, &mut ownership).await?;
        if ownership.conflict.is_none() {
            return Ok(());
        }
        if *writes_before.get_or_insert(ownership.foreign_writes) != ownership.foreign_writes {
            let message = "cannot claim the store: the other cluster is still running";
            return Err(Error::new(Code::Diverged, message).hint("stop it for good, then try again"));
        }
        if ownership.silence_left().is_none() {
            replace_foreign_roots(group, &files).await?;
            blocking(group, move || files.remove_marks(&marks).and_then(|()| files.remove_conflict()))
                .await?;
            *ownership = Ownership::default();
            report(group, None);
            return Ok(());
        }
        drop(ownership);
        sleep(MIN_PERIOD).await;
    }
}

/// The databases that have a root file in the shared store; `None` if there is no such store or it cannot be listed.
pub(super) async fn registered_databases<E: Engine>(group: &GroupMember<E>) -> Option<HashSet<Incarnation>> {
    let files = owner_files(group)?;
    let listed = blocking(group, move || files.root_files()).await.ok()?;
    Some(listed.into_iter().map(|(incarnation, _)| incarnation).collect())
}

/// Records a deletion in a shared store. Its files can be removed only after a [`verify`], which may take longer than
/// this process runs, and a later one would take them for another cluster's.
pub(super) async fn record_deletion<E: Engine>(group: &GroupMember<E>, database: Incarnation) {
    let Some(files) = owner_files(group) else { return };
    if let Ok(Err(error)) =
        timeout(RECORD_TIMEOUT, blocking(group, move || files.put_deletion(database))).await
    {
        tracing::info!(%error, "could not record a deletion in the store");
    }
}

/// The deletions that any leader has recorded.
///
/// # Errors
/// Store errors.
pub(super) async fn recorded_deletions<E: Engine>(group: &GroupMember<E>) -> Result<Vec<Incarnation>, Error> {
    let Some(files) = owner_files(group) else { return Ok(Vec::new()) };
    blocking(group, move || files.deletions()).await
}

/// Removes the files of a deleted database, except its segments, and then the record of its deletion.
///
/// # Errors
/// Store errors.
pub(super) async fn unregister<E: Engine>(
    group: &GroupMember<E>,
    database: Incarnation,
) -> Result<(), Error> {
    let (store, files) = (group.store().clone(), owner_files(group));
    blocking(group, move || {
        store.unregister_database(database)?;
        files.map_or(Ok(()), |files| files.remove_deletion(database))
    })
    .await
}

async fn compare_periodically<E: Engine>(group: &GroupMember<E>) {
    let period = period(group);
    loop {
        let Some(files) = owner_files(group) else { return };
        let mut ownership = group.parts().collector.ownership.lock().await;
        let compared = compare(group, &files, &mut ownership).await;
        drop(ownership);
        // The result is reported as a condition.
        drop(ancestors::check(group).await);
        if let Err(error) = &compared {
            tracing::debug!(%error, "could not check the store for a copy of this cluster; will retry");
        }
        sleep(if compared.is_ok() { period } else { period / RETRIES_PER_PERIOD }).await;
    }
}

/// Writes marks from the first root on. `sequence` advances only after a write has succeeded, so that a deposed leader
/// has at most one number in flight.
async fn write_marks<E: Engine>(group: &GroupMember<E>, sequence: &mut u64) {
    let (period, mut changes) = (period(group), group.committed().follow());
    loop {
        changes.take();
        if group.committed().all().iter().any(|slot| slot.root().is_some()) {
            break;
        }
        sleep(POLL_INTERVAL).await;
        if changes.changed().await.is_err() {
            return;
        }
    }
    // The owner is derived from the token secret, which the oldest clusters get only when they first serve.
    while serving_term(group).is_err() {
        sleep(POLL_INTERVAL).await;
    }
    let Some(files) = owner_files(group) else { return };
    let (process, period_ms) = (group.parts().collector.process, period.as_millis() as u32);
    loop {
        let write = async {
            let log_index = confirm(group, serving_term(group)?).await?;
            let (files, mark) =
                (files.clone(), LeaderMark { process, sequence: *sequence, log_index, period_ms });
            blocking(group, move || files.put_mark(&mark)).await
        };
        let written = write.await;
        *sequence += u64::from(written.is_ok());
        if let Err(error) = &written {
            tracing::debug!(%error, "could not write the leader's mark to the store; will retry");
        }
        sleep(if written.is_ok() { period } else { period / RETRIES_PER_PERIOD }).await;
    }
}

/// Compares the store with this cluster, and records and reports a conflict. Returns the marks of other processes.
async fn compare<E: Engine>(
    group: &GroupMember<E>,
    files: &OwnerFiles,
    ownership: &mut Ownership,
) -> Result<Vec<LeaderMark>, Error> {
    let term = serving_term(group)?;
    ownership.enter_term(term);
    let (begun, reader) = (Instant::now(), files.clone());
    let (marks, recorded) = blocking(group, move || reader.read()).await?;
    let (ended, log_index) = (Instant::now(), confirm(group, term).await?);
    let process = group.parts().collector.process;
    let (own, marks): (Vec<_>, Vec<_>) = marks.into_iter().partition(|mark| mark.process == process);
    ownership.is_recorded = recorded.is_some();
    recorded.iter().for_each(|reason| ownership.add_conflict(reason.trim()));
    let listing = MarkListing { marks, begun, ended, log_index };
    ownership.observe(&listing);
    if ownership.conflict.is_none() {
        compare_roots(group, files, ownership).await?;
    }
    report(group, ownership.conflict.as_deref());
    if !ownership.is_recorded
        && let Some(reason) = ownership.conflict.clone()
    {
        let writer = files.clone();
        blocking(group, move || writer.put_conflict(&format!("{reason}\n"))).await?;
        ownership.is_recorded = true;
    }
    let latest = own.iter().map(|mark| mark.sequence).max();
    let mut obsolete = Vec::from_iter(own.into_iter().filter(|mark| Some(mark.sequence) < latest));
    if ownership.conflict.is_none() && ownership.silence_left().is_none() {
        obsolete.extend(&listing.marks);
    }
    let writer = files.clone();
    blocking(group, move || writer.remove_marks(&obsolete)).await?;
    Ok(listing.marks)
}

/// Records a conflict if the store has a root that this cluster did not build.
async fn compare_roots<E: Engine>(
    group: &GroupMember<E>,
    files: &OwnerFiles,
    ownership: &mut Ownership,
) -> Result<(), Error> {
    let (listed, own) = list_roots(group, files).await?;
    let foreign = find_foreign(group, files, &listed, &own, &ownership.compared).await?;
    if let Some((incarnation, number)) = foreign.first() {
        let name = group.committed().get(*incarnation).map_or(incarnation.to_hex(), |slot| slot.name.clone());
        ownership.add_conflict(&format!("two histories of database '{name}' differ at root {number}"));
    }
    let published = |(id, number): &RootFile| own.get(id)?.iter().find(|root| root.number == *number);
    ownership.compared = listed.iter().filter_map(published).map(|root| root.hash).collect();
    Ok(())
}

/// Lists the root files. Also returns the roots of this cluster, which include all that it published before that.
async fn list_roots<E: Engine>(
    group: &GroupMember<E>,
    files: &OwnerFiles,
) -> Result<(Vec<RootFile>, OwnRoots), Error> {
    let (term, reader) = (serving_term(group)?, files.clone());
    let listed = blocking(group, move || reader.root_files()).await?;
    confirm(group, term).await?;
    let databases = group.parts().replica.state().databases.into_iter();
    let mut own: OwnRoots = databases.map(|(id, database)| (id, database.roots)).collect();
    own.extend(group.parts().collector.deleted().iter().map(|(id, root)| (*id, Vec::from_iter(*root))));
    Ok((listed, own))
}

/// Returns the files that have a higher number than this cluster has published, or another root under one of its
/// numbers. The hashes of retired roots are unknown, and those in `compared` are not read again.
async fn find_foreign<E: Engine>(
    group: &GroupMember<E>,
    files: &OwnerFiles,
    listed: &[RootFile],
    own: &OwnRoots,
    compared: &HashSet<RootHash>,
) -> Result<Vec<RootFile>, Error> {
    let is_candidate = |(incarnation, number): &RootFile| {
        own.get(incarnation).is_some_and(|roots| match roots.iter().find(|root| root.number == *number) {
            Some(root) => !compared.contains(&root.hash),
            None => roots.last().is_none_or(|newest| newest.number < *number),
        })
    };
    let candidates = Vec::from_iter(listed.iter().copied().filter(is_candidate));
    let roots = candidates.iter().filter_map(|(id, _)| Some((*id, own.get(id)?)));
    let hashes: HashSet<_> =
        roots.flat_map(|(id, roots)| roots.iter().map(move |root| (id, Hash(root.hash)))).collect();
    let reader = files.clone();
    blocking(group, move || {
        // `annals store move` records a root under a lower number than its own.
        let verdicts = reader.are_foreign(&candidates, |id, hash| hashes.contains(&(id, *hash)))?;
        Ok(candidates.into_iter().zip(verdicts).filter_map(|(file, is)| is.then_some(file)).collect())
    })
    .await
}

/// Removes the root files of the other cluster, and registers the roots whose files it has taken or removed.
async fn replace_foreign_roots<E: Engine>(group: &GroupMember<E>, files: &OwnerFiles) -> Result<(), Error> {
    let (listed, own) = list_roots(group, files).await?;
    let foreign = find_foreign(group, files, &listed, &own, &HashSet::new()).await?;
    let contested: HashSet<_> = foreign.iter().map(|(incarnation, _)| *incarnation).collect();
    for slot in Vec::from_iter(contested.iter().filter_map(|id| group.committed().get(*id))) {
        let (store, Some(root)) = (group.store().clone(), slot.root()) else { continue };
        match blocking(group, move || store.fetch_missing(&root.hash, false)).await {
            Err(error) if !is_damage(&error) => return Err(error),
            Ok(()) if !slot.is_damaged() => {}
            _ => return Err(only_foreign_roots(&slot.name)),
        }
    }
    let writer = files.clone();
    blocking(group, move || writer.remove_roots(&foreign)).await?;
    let listed: HashSet<_> = listed.into_iter().collect();
    for slot in group.committed().all() {
        let (id, Some(root)) = (slot.incarnation, slot.root()) else { continue };
        if !slot.is_damaged() && (contested.contains(&id) || !listed.contains(&(id, root.number))) {
            let store = group.store().clone();
            blocking(group, move || store.register_root(id, &root, &slot.name)).await?;
        }
    }
    Ok(())
}

fn only_foreign_roots(name: &str) -> Error {
    let message = format!(
        "cannot claim the store: this cluster's index of database '{name}' is incomplete, and the claim would delete \
         the other one"
    );
    Error::new(Code::Diverged, message).with("database", name).hint(
        "save the store with 'annals clone STORE BACKUP'; then delete the database, claim the store, and restore it",
    )
}

/// Returns a committed log index that is applied here, once a majority has confirmed this member as the leader of
/// `term`.
async fn confirm<E: Engine>(group: &GroupMember<E>, term: u64) -> Result<u64, Error> {
    let raft = &group.parts().raft;
    let confirmed = timeout(CONFIRM_TIMEOUT, raft.read_index_as_leader()).await;
    let position = confirmed.map_err(|_| not_leader(None))??;
    if position.term != term {
        return Err(not_leader(None));
    }
    raft.wait_applied(position.index, CONFIRM_TIMEOUT).await.map(|()| position.index)
}

/// The term in which this member leads. Before its epoch is open, it may not know all that is committed.
pub(super) fn serving_term<E: Engine>(group: &GroupMember<E>) -> Result<u64, Error> {
    let phase = *group.parts().intake.phase().borrow();
    if let Phase::Serving(epoch) = phase { Ok(epoch.term) } else { Err(not_leader(None)) }
}

/// The files of this cluster, if its store is shared.
pub(super) fn owner_files<E: Engine>(group: &GroupMember<E>) -> Option<OwnerFiles> {
    Some(OwnerFiles::new(group.store().shared()?.clone(), group.committed().rules().store_owner()))
}

fn period<E: Engine>(group: &GroupMember<E>) -> Duration {
    (group.parts().collector.retention / 4).clamp(MIN_PERIOD, MAX_PERIOD)
}

fn report<E: Engine>(group: &GroupMember<E>, conflict: Option<&str>) {
    if let Some(conditions) = group.conditions().get() {
        conditions.set(CONDITION, conflict.map(|reason| Condition::Warning(describe(reason))));
    }
}

fn describe(reason: &str) -> String {
    format!(
        "another copy of this cluster has used the store ({reason}), so nothing is deleted there; stop one of them for \
         good, then run 'annals gc --claim' on the other"
    )
}
