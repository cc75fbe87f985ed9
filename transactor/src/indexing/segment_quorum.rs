//! Ensures that a majority of the voters stores the segments of a root.
//!
//! A root is published only once a majority has all its segments, so that it is as durable as the log. Members that
//! share a store find the segments there, and copy them when they migrate to another store. With local stores, a
//! majority of the new voters must also have the latest roots before the voters change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use annals_server::process::memory::release_free;
use annals_store::is_damage;
use annals_store::parallel::for_each;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::engine::{Engine, SegmentStore};
use crate::group::{GroupMember, blocking};
use crate::machine::{RootHash, RootRef};
use crate::raft::{NodeId, number_of, run_blocking};
use crate::replica::committed::DatabaseSlot;

/// The delay between rounds in which too few members stored a root.
const PAUSE: Duration = Duration::from_secs(1);
/// The number of roots that are fetched together.
const BATCH: usize = 128;

impl<E: Engine> GroupMember<E> {
    /// Waits until a majority of `voters` has all segments under `roots`, and returns those members.
    ///
    /// # Errors
    /// `QUORUM_AT_RISK`, with the error of one member.
    pub(crate) async fn store_on_majority(
        &self,
        voters: &BTreeSet<NodeId>,
        roots: &[RootHash],
        thorough: bool,
    ) -> Result<Vec<NodeId>, Error> {
        if !self.parts().engine.indexes() || roots.is_empty() {
            return Ok(Vec::new());
        }
        // In a shared store, the caller has already checked every segment.
        let thorough = thorough && self.store().is_local();
        let asked = voters.iter().map(|id| async move { (*id, self.store_on(*id, roots, thorough).await) });
        let (mut asked, mut holders): (FuturesUnordered<_>, _) = (asked.collect(), Vec::new());
        let mut last_error = None;
        while let Some((id, held)) = asked.next().await {
            match held {
                Ok(()) => holders.push(id),
                Err(error) => last_error = Some(format!("node {}: {error}", number_of(id))),
            }
            if 2 * holders.len() > voters.len() {
                // The other members continue to fetch, or do so when they adopt the roots.
                return Ok(holders);
            }
        }
        let (held, voters) = (holders.len(), voters.len());
        let message =
            format!("only {held} of {voters} voters have the index: {}", last_error.unwrap_or_default());
        Err(Error::new(Code::QuorumAtRisk, message))
    }

    async fn store_on(&self, id: NodeId, roots: &[RootHash], thorough: bool) -> Result<(), Error> {
        let parts = self.parts();
        if id == parts.raft.node_id() {
            return hold(self, roots.to_vec(), thorough).await;
        }
        // A member that is only slow finishes the fetches that it has started, and completes a later request.
        tokio::select! {
            biased;
            held = self.calls().hold(id, roots, thorough) => held,
            () = parts.raft.health().stalled(id, || 0) => Err(stalled()),
        }
    }

    /// Retries until a majority stores new roots, while this member is the leader. Set `thorough` if the segments are
    /// older than the roots, because some may have been collected.
    ///
    /// # Errors
    /// `NOT_LEADER`; a segment of one of the roots is damaged.
    pub(crate) async fn replicate_roots(
        &self,
        roots: &[RootHash],
        thorough: bool,
    ) -> Result<Vec<NodeId>, Error> {
        let raft = &self.parts().raft;
        let term = *raft.leadership().borrow();
        let mut rounds = 0_u32;
        while term.is_some() && *raft.leadership().borrow() == term {
            match self.store_on_majority(&raft.voters(), roots, thorough).await {
                Ok(holders) => return Ok(holders),
                Err(error) => {
                    rounds += 1;
                    if rounds.is_power_of_two() {
                        tracing::warn!(%error, rounds, "waiting for a majority to store the new index");
                        // A root that refers to a lost segment never reaches a majority.
                        hold(self, roots.to_vec(), true).await.err().filter(is_damage).map_or(Ok(()), Err)?;
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
        Err(Error::new(Code::NotLeader, "this member is no longer the leader"))
    }

    /// The newest root of every database that is not damaged.
    pub(crate) fn newest_roots(&self) -> Vec<RootHash> {
        let intact = self.committed().all().into_iter().filter(|slot| !slot.is_damaged());
        intact.filter_map(|slot| slot.root()).map(|root| root.hash).collect()
    }
}

/// The error of a request to a member that has become unfit.
pub(super) fn stalled() -> Error {
    Error::new(Code::Unreachable, "the member makes no progress")
}

/// Fetches the missing segments of `roots` into this member's store. With `thorough`, checks every segment.
///
/// # Errors
/// No reachable node has a segment; storage errors.
pub(crate) async fn hold<E: Engine>(
    group: &GroupMember<E>,
    roots: Vec<RootHash>,
    thorough: bool,
) -> Result<(), Error> {
    let store = group.store().clone();
    // The leader waits only for a majority. Without a limit, a slow or hung disk would take another thread with each
    // index job. The thread owns the permit, because it continues when the request is cancelled.
    let permit = group.index_jobs().fetch_permit().await;
    let hold = move || {
        let _permit = permit;
        let fetched = roots.chunks(BATCH).try_for_each(|roots| {
            store.prepare_fetches(roots);
            for_each(roots, store.concurrency(), |root| store.fetch_missing(root, thorough))
                .into_iter()
                .collect()
        });
        // The cache evicts segments on other threads, and the allocator would keep their memory for this one.
        release_free();
        fetched
    };
    blocking(group, hold).await
}

/// Ensures that the store has the segments and registrations of all adopted roots. They can be missing after a snapshot
/// was installed, after a disk lost data, or in a new shared store. Returns false if anything is still missing.
pub(crate) async fn complete<E: Engine>(group: &GroupMember<E>) -> bool {
    let (store, replica) = (group.store(), &group.parts().replica);
    let is_lacking = run_blocking(|| store.has_missing_segments());
    if is_lacking {
        replica.mark_unchecked(group.committed().all().iter().map(|slot| slot.incarnation));
    }
    let with_root = |id| Some((group.committed().get(id)?, replica.adopted(id)?));
    let unchecked: Vec<_> = replica.take_unchecked().into_iter().filter_map(with_root).collect();
    let mut all = true;
    for some in unchecked.chunks(BATCH) {
        let (store, roots) = (store.clone(), some.to_vec());
        let checked = blocking(group, move || Ok(check(&*store, &roots, is_lacking))).await;
        for ((slot, root), checked) in
            some.iter().zip(checked.unwrap_or_else(|error| vec![Err(error); some.len()]))
        {
            if let Some(error) = checked.err().filter(|error| !replica.note_failure(slot, root, error)) {
                all = false;
                replica.mark_unchecked([slot.incarnation]);
                tracing::warn!(database = slot.name, %error, "part of the index is missing on this member");
            }
        }
    }
    if all && !replica.has_stranded() {
        store.finish_migration();
    }
    all
}

/// Completes and registers some roots. Returns a result for each.
fn check<E: Engine>(
    store: &dyn SegmentStore,
    roots: &[(Arc<DatabaseSlot<E>>, RootRef)],
    is_lacking: bool,
) -> Vec<Result<(), Error>> {
    let owns = store.is_local();
    if owns {
        store.prepare_fetches(&Vec::from_iter(roots.iter().map(|(_, root)| root.hash)));
    }
    for_each(roots, store.concurrency(), |(slot, root)| {
        if !owns && !is_lacking && store.is_registered(slot.incarnation, root)? {
            return Ok(());
        }
        store.fetch_missing(&root.hash, owns || is_lacking)?;
        store.register_root(slot.incarnation, root, &slot.name)
    })
}
