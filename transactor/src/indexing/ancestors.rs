//! The *ancestors* in a shared store: the databases of another cluster from which those of this one were restored.
//!
//! They have the same data, which neither an excision nor a deletion here removes. The other cluster may only be stopped,
//! so they are reported until an operator claims the store. See docs/design/storage.md#store-ownership.

use std::collections::HashSet;

use annals_db::Incarnation;
use annals_edn::{Code, Error};
use annals_server::Condition;
use annals_store::{AncestorTag, LeaderMark, OwnerFiles};
use tokio::time::sleep;

use super::ownership::{MAX_PERIOD, owner_files};
use crate::engine::Engine;
use crate::group::{GroupMember, blocking};

const CONDITION: &str = "former_databases";
/// A cluster counts as stopped once its marks have been unchanged for this many of their periods.
const SILENT_PERIODS: u32 = 3;

/// A database of another cluster.
struct Ancestor {
    incarnation: Incarnation,
    name: String,
}

/// Checks that the store has no ancestors, and updates the condition.
///
/// # Errors
/// `DIVERGED` if it has; store errors.
pub(crate) async fn check<E: Engine>(group: &GroupMember<E>) -> Result<(), Error> {
    let ancestors = find(group).await?;
    let message = ancestors.first().map(|first| describe(&first.name, ancestors.len()));
    report(group, message.clone());
    message.map_or(Ok(()), |message| Err(Error::new(Code::Diverged, message)))
}

/// Sets or clears the condition.
pub(super) fn report<E: Engine>(group: &GroupMember<E>, message: Option<String>) {
    if let Some(conditions) = group.conditions().get() {
        conditions.set(CONDITION, message.map(Condition::Warning));
    }
}

/// Removes the ancestors, whose segments become garbage, and the record of a conflict that their cluster has left.
///
/// # Errors
/// `DIVERGED` if another cluster is using the store; store errors.
pub(super) async fn claim<E: Engine>(group: &GroupMember<E>) -> Result<(), Error> {
    let (Some(files), Some(store)) = (owner_files(group), group.store().shared().cloned()) else {
        return Ok(());
    };
    let ancestors = find(group).await?;
    if ancestors.is_empty() {
        return Ok(());
    }
    let marks = marks_of_others(group, &files).await?;
    let period = marks.iter().map(LeaderMark::period).max().unwrap_or_default();
    sleep(period.min(MAX_PERIOD) * SILENT_PERIODS).await;
    if marks_of_others(group, &files).await? != marks {
        let message = "cannot claim the store: another cluster in it is still running";
        return Err(Error::new(Code::Diverged, message)
            .hint("stop it for good, or move this cluster to a store of its own with 'annals store move'"));
    }
    let predecessor = group.committed().rules().predecessor();
    blocking(group, move || {
        // This comes first, so that an interrupted claim can be repeated.
        if let Some(predecessor) = predecessor {
            OwnerFiles::new(store.clone(), predecessor).remove_conflict()?;
        }
        ancestors.iter().try_for_each(|ancestor| store.unname(ancestor.incarnation))
    })
    .await?;
    report(group, None);
    Ok(())
}

async fn find<E: Engine>(group: &GroupMember<E>) -> Result<Vec<Ancestor>, Error> {
    let (Some(files), Some(store)) = (owner_files(group), group.store().shared().cloned()) else {
        return Ok(Vec::new());
    };
    if marks_of_others(group, &files).await?.is_empty() {
        return Ok(Vec::new());
    }
    let slots = group.committed().all();
    let descendants: HashSet<(AncestorTag, String)> =
        slots.iter().map(|slot| (AncestorTag::within(slot.incarnation), slot.name.clone())).collect();
    let mut own: HashSet<Incarnation> = slots.iter().map(|slot| slot.incarnation).collect();
    own.extend(group.parts().collector.deleted().keys().copied());
    blocking(group, move || {
        own.extend(files.deletions()?);
        let tags: HashSet<AncestorTag> = descendants.iter().map(|(tag, _)| *tag).collect();
        let is_candidate = |id: Incarnation| !own.contains(&id) && tags.contains(&AncestorTag::of(id));
        // Names are read only if necessary, because each is a file.
        if !files.root_files()?.into_iter().any(|(id, _)| is_candidate(id)) {
            return Ok(Vec::new());
        }
        let mut ancestors = Vec::new();
        for listed in store.databases()? {
            let (incarnation, name) = (listed.incarnation, listed.name.unwrap_or_default());
            if is_candidate(incarnation)
                && descendants.contains(&(AncestorTag::of(incarnation), name.clone()))
            {
                ancestors.push(Ancestor { incarnation, name });
            }
        }
        Ok(ancestors)
    })
    .await
}

async fn marks_of_others<E: Engine>(
    group: &GroupMember<E>,
    files: &OwnerFiles,
) -> Result<Vec<LeaderMark>, Error> {
    let files = files.clone();
    blocking(group, move || files.marks_of_others()).await
}

fn describe(first: &str, count: usize) -> String {
    let more = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
    format!(
        "the store still has '{first}'{more} of the cluster that this one was restored from, so excised and deleted data \
         stays there; if that cluster is stopped for good, remove them with 'annals gc --claim'"
    )
}
