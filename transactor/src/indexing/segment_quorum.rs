//! Ensures that a majority of the voters stores the segments of a root.
//!
//! A root is published only once a majority has all its segments, so that it is as durable as the log. Members that
//! share a store find the segments there, and copy them when they migrate to another store. With local stores, a
//! majority of the new voters must also have the latest roots before the voters change.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::engine::Engine;
use crate::group::{GroupMember, blocking};
use crate::machine::RootHash;
use crate::raft::{NodeId, number_of};

/// The delay between rounds in which too few members stored a root.
const PAUSE: Duration = Duration::from_secs(1);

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
                // The other members continue to fetch.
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
            let (store, roots) = (self.store().clone(), roots.to_vec());
            let hold = move || roots.iter().try_for_each(|root| store.fetch_missing(root, thorough));
            return blocking(self, hold).await;
        }
        self.calls().hold(id, roots, thorough).await
    }

    /// Retries until a majority stores a new root, while this member is the leader. Set `thorough` if the segments are
    /// older than the root, because some may have been collected.
    ///
    /// # Errors
    /// `NOT_LEADER`.
    pub(crate) async fn replicate_root(&self, root: RootHash, thorough: bool) -> Result<Vec<NodeId>, Error> {
        let raft = &self.parts().raft;
        let term = *raft.leadership().borrow();
        let mut rounds = 0_u32;
        while term.is_some() && *raft.leadership().borrow() == term {
            match self.store_on_majority(&raft.voters(), &[root], thorough).await {
                Ok(holders) => return Ok(holders),
                Err(error) => {
                    rounds += 1;
                    if rounds.is_power_of_two() {
                        tracing::warn!(%error, rounds, "waiting for a majority to store the new index");
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
        Err(Error::new(Code::NotLeader, "this member is no longer the leader"))
    }

    /// The newest root of every database.
    pub(crate) fn newest_roots(&self) -> Vec<RootHash> {
        self.committed().all().iter().filter_map(|slot| slot.tip().root).map(|root| root.hash).collect()
    }
}

/// The latest root of each database that this process has verified to be complete in its store.
pub(crate) type CompleteRoots = HashMap<Incarnation, RootHash>;

/// Ensures that the store has the segments and registrations of all adopted roots. They can be missing after a snapshot
/// was installed, after a disk lost data, or in a new shared store. Returns false if anything is still missing.
pub(crate) async fn complete<E: Engine>(group: &GroupMember<E>, whole: &mut CompleteRoots) -> bool {
    let (store, replica) = (group.store(), &group.parts().replica);
    if !group.parts().engine.indexes() {
        return true;
    }
    let owns = store.is_local();
    let is_lacking = store.has_missing_segments();
    if is_lacking {
        whole.clear();
    }
    let mut all = true;
    for slot in group.committed().all() {
        let Some(root) = replica.adopted(slot.incarnation) else { continue };
        let known = whole.get(&slot.incarnation);
        if known == Some(&root.hash) {
            continue;
        }
        let (store, thorough, held) = (store.clone(), known.is_none(), slot.clone());
        let hold = move || {
            if !owns && !is_lacking && store.is_registered(held.incarnation, &root)? {
                return Ok(());
            }
            store.fetch_missing(&root.hash, if owns { thorough } else { is_lacking })?;
            store.register_root(held.incarnation, &root, &held.name)
        };
        match blocking(group, hold).await {
            Ok(()) => drop(whole.insert(slot.incarnation, root.hash)),
            Err(error) => {
                all = false;
                tracing::warn!(database = slot.name, %error, "part of the index is missing on this member");
            }
        }
    }
    if all && group.committed().all().iter().all(|slot| !slot.is_stranded()) {
        store.finish_migration();
    }
    all
}
