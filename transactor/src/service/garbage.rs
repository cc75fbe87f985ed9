//! Garbage collection when each member has its own store. All members collect concurrently.

use std::time::Duration;

use annals_edn::{Code, Error};
use annals_store::Collected;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::{from_status, v1};
use futures_util::future::join_all;
use tokio::time::Instant;

use super::leader_forward::Origin;
use crate::engine::Engine;
use crate::group::GroupMember;
use crate::indexing::{ancestors, collector};
use crate::raft::{Member, NodeId, Purpose, number_of};

/// The timeout for one member to scan its whole store.
pub(super) const TIMEOUT_MS: u32 = 600_000;

/// Collects garbage on this member.
pub(super) async fn here<E: Engine>(group: &GroupMember<E>, dry_run: bool) -> v1::CollectedGarbage {
    report(group, collector::collect(group, dry_run).await)
}

/// Collects garbage in a shared store.
///
/// # Errors
/// `DIVERGED` during a store conflict, or if the store has [`ancestors`]. Both last until an operator acts.
pub(super) async fn in_shared_store<E: Engine>(
    group: &GroupMember<E>,
    dry_run: bool,
) -> Result<v1::CollectedGarbage, Error> {
    let collected = collector::collect(group, dry_run).await;
    if !dry_run {
        ancestors::check(group).await?;
    }
    match collected {
        Err(error) if error.code() == Code::Diverged => Err(error),
        collected => Ok(report(group, collected)),
    }
}

fn report<E: Engine>(group: &GroupMember<E>, collected: Result<Collected, Error>) -> v1::CollectedGarbage {
    let id = group.parts().raft.number().to_string();
    match collected {
        Ok(Collected { kept, kept_bytes, removed, removed_bytes }) => v1::CollectedGarbage {
            id,
            kept_segments: kept,
            kept_bytes,
            removed_segments: removed,
            removed_bytes,
            refusal: String::new(),
        },
        Err(error) => v1::CollectedGarbage {
            id,
            refusal: error.message().to_owned(),
            ..v1::CollectedGarbage::default()
        },
    }
}

/// Collects garbage on all members, or only on this one if another member forwarded the request.
pub(super) async fn everywhere<E: Engine>(
    group: &GroupMember<E>,
    call: v1::CollectGarbageRequest,
    origin: &Origin,
) -> Vec<v1::CollectedGarbage> {
    let raft = &group.parts().raft;
    let members = raft.status().borrow().members.clone();
    let others = members.into_iter().filter(|(id, _)| origin.may_forward && *id != raft.node_id());
    let asked = others.map(|(id, (member, _))| at(group, call, origin, id, member));
    let (own, asked) = tokio::join!(here(group, call.dry_run), join_all(asked));
    let mut places: Vec<_> = std::iter::once(own).chain(asked.into_iter().flatten()).collect();
    places.sort_by(|a, b| a.id.cmp(&b.id));
    places
}

async fn at<E: Engine>(
    group: &GroupMember<E>,
    call: v1::CollectGarbageRequest,
    origin: &Origin,
    id: NodeId,
    member: Member,
) -> Vec<v1::CollectedGarbage> {
    let mut client = AdminServiceClient::new(group.parts().channels.get(id, &member, Purpose::Forward));
    let deadline = Instant::now() + Duration::from_millis(TIMEOUT_MS.into());
    match client.collect_garbage(origin.forward(call, deadline)).await {
        Ok(answer) => answer.into_inner().places,
        Err(status) => vec![v1::CollectedGarbage {
            id: number_of(id).to_string(),
            refusal: from_status(&status).message().to_owned(),
            ..v1::CollectedGarbage::default()
        }],
    }
}
