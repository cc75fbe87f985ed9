//! Keeps the writer's working set in the cache of every member (docs/design/reading.md#warming).

use std::sync::Arc;
use std::time::Duration;

use annals_store::{HotList, SAMPLE_INTERVAL, Warmer, cache_of};
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::engine::Engine;
use crate::group::member_calls::GrpcCalls;
use crate::group::{GroupMember, Parts, blocking};

/// The time for a member to take or return a list.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until dropped. It begins once the member is `ready`, and thus has the latest roots.
pub(super) async fn run<E: Engine>(group: GroupMember<E>, mut ready: watch::Receiver<bool>) {
    let Some(warmer) = group.store().backing_store().map(cache_of).map(Warmer::new) else {
        return std::future::pending().await;
    };
    drop(ready.wait_for(|ready| *ready).await);
    let Parts { raft, channels, .. } = group.parts();
    let calls = GrpcCalls { raft: raft.clone(), channels: channels.clone() };
    let (first, lists) = (first_list(&group, &warmer, &calls).await, group.hot_lists());
    lists.of_writer.send_modify(|list| {
        if list.is_empty() {
            *list = first;
        }
    });
    tokio::join!(follow(&group, &warmer), report(&group, &warmer, &calls));
}

/// The leader's list, or else the one that this member has saved.
async fn first_list<E: Engine>(group: &GroupMember<E>, warmer: &Arc<Warmer>, calls: &GrpcCalls) -> HotList {
    if let Some((leader, _)) = group.leader_elsewhere()
        && let Ok(Some(list)) =
            timeout(CALL_TIMEOUT, calls.share_hot_segments(leader, &HotList::default())).await
        && !list.is_empty()
    {
        return list;
    }
    let warmer = warmer.clone();
    blocking(group, move || Ok(warmer.saved())).await.unwrap_or_default()
}

/// Warms the cache with each list that arrives.
async fn follow<E: Engine>(group: &GroupMember<E>, warmer: &Arc<Warmer>) {
    let mut lists = group.hot_lists().of_writer.subscribe();
    loop {
        let (list, warmer, member) = (lists.borrow_and_update().clone(), warmer.clone(), group.clone());
        let roots = move || {
            let slots = member.committed().all();
            slots.iter().filter_map(|slot| member.parts().engine.root_to_warm(&slot.tip().value)).collect()
        };
        let has_more = blocking(group, move || Ok(warmer.warm(&list, roots))).await.unwrap_or_default();
        if !has_more {
            lists.changed().await.expect("the member has the sender");
        }
    }
}

/// Samples the hot leaves, and reports them while this member leads.
async fn report<E: Engine>(group: &GroupMember<E>, warmer: &Arc<Warmer>, calls: &GrpcCalls) {
    let raft = &group.parts().raft;
    loop {
        sleep(SAMPLE_INTERVAL).await;
        let warmer = warmer.clone();
        let list = blocking(group, move || Ok(warmer.sample())).await.unwrap_or_default();
        let Some(list) = list.filter(|_| raft.leadership().borrow().is_some()) else { continue };
        // This is for members that start later. The leader itself need not warm it.
        group.hot_lists().of_writer.send_if_modified(|known| {
            *known = list.clone();
            false
        });
        let others: Vec<_> =
            raft.status().borrow().members.keys().copied().filter(|id| *id != raft.node_id()).collect();
        join_all(others.into_iter().map(|id| timeout(CALL_TIMEOUT, calls.share_hot_segments(id, &list))))
            .await;
    }
}
