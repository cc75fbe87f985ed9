//! The leader's review of a change of the grants, which must not give more access than it names.
//!
//! The state machine applies what the review returns, and knows none of its rules. A later release can therefore change
//! them, and still replay old entries as they were applied.
//!
//! A certificate is recorded when it loses a policy, and not when it gets one, so existing grants need no migration.

use annals_edn::{Code, Error};
use annals_server::auth::guard_policy;
use annals_server::auth::widening::{Transition, are_equivalent, without_wildcard};
use annals_wire::v1;
use annals_wire::v1::access_change::Change;

use crate::machine::{RESTRICTIONS_VERSION, Rules};

/// Whether `change` needs a review. Revocations do not, so they never wait for one.
pub(super) fn is_needed(change: &v1::AccessChange) -> bool {
    matches!(
        change.change,
        Some(
            Change::CreateGrant(_)
                | Change::ReplaceGrant(_)
                | Change::RemoveGrant(_)
                | Change::RestrictCertificate(_)
                | Change::RecordRestore(_)
                | Change::MergeNameHistory(_)
        )
    )
}

/// Returns `changes` as the rules store them, followed by the restrictions of the certificates that lose a policy.
/// `exists` reports whether a database exists.
///
/// # Errors
/// `ACCESS_WIDENED` if they lift a policy that is not in `lift`; `CLUSTER_VERSION`.
pub(super) fn review(
    rules: &Rules,
    changes: &[v1::AccessChange],
    lift: &[String],
    exists: impl Fn(&str) -> bool,
) -> Result<Vec<v1::AccessChange>, Error> {
    let changes = changes.iter().filter_map(|change| change.change.clone());
    let mut stored: Vec<Change> = changes.map(|change| as_stored(rules, change, &exists)).collect();
    stored.iter().try_for_each(|change| check_deletions(change, &exists))?;
    check_version(rules, &stored)?;

    let transition = Transition::new(rules.grants(), &stored).with_copies(rules.histories());
    transition.check(lift, rules.cluster_version())?;
    let released = transition.released_certificates().into_iter();
    let restrictions: Vec<_> =
        released.map(|grant| Change::RestrictCertificate(grant.principal.clone())).collect();
    stored.extend(restrictions);
    Ok(stored.into_iter().map(|change| v1::AccessChange { change: Some(change) }).collect())
}

/// A member of an earlier release would ignore the records of version 6.
fn check_version(rules: &Rules, changes: &[Change]) -> Result<(), Error> {
    let is_record = |change: &Change| {
        matches!(
            change,
            Change::RestrictCertificate(_) | Change::RecordRestore(_) | Change::MergeNameHistory(_)
        )
    };
    if rules.cluster_version() >= RESTRICTIONS_VERSION || !changes.iter().any(is_record) {
        return Ok(());
    }
    let message = format!("this change of the access rules needs cluster version {RESTRICTIONS_VERSION}");
    Err(Error::new(Code::ClusterVersion, message).hint("run 'annals cluster finalize'"))
}

fn as_stored(rules: &Rules, change: Change, exists: impl Fn(&str) -> bool) -> Change {
    let convert = |grant| {
        let mut grant = without_wildcard(grant);
        guard_policy(&mut grant);
        // An earlier release would drop the field. Until the upgrade is finalized, every missing database counts as
        // deleted instead.
        if rules.cluster_version() < RESTRICTIONS_VERSION {
            grant.deleted_databases.clear();
        }
        grant
    };
    match change {
        Change::CreateGrant(grant) => {
            let grant = convert(grant);
            match rules.grant(&grant.name).filter(|existing| are_equivalent(existing, &grant)) {
                // Making a grant again confirms it for the next databases of its names.
                Some(existing) => {
                    let mut confirmed = existing.clone();
                    confirmed.deleted_databases.retain(|former| is_deleted(&grant, &former.name));
                    Change::ReplaceGrant(confirmed)
                }
                None => Change::CreateGrant(grant),
            }
        }
        Change::ReplaceGrant(grant) => {
            let mut grant = convert(grant);
            // A change of the role or the policy does not confirm the grant.
            if let Some(existing) = rules.grant(&grant.name) {
                grant.deleted_databases.clone_from(&existing.deleted_databases);
                grant.deleted_databases.retain(|former| grant.databases.contains(&former.name));
            }
            Change::ReplaceGrant(grant)
        }
        Change::MergeNameHistory(history) if history.deleted_ms != 0 && exists(&history.name) => {
            Change::MergeNameHistory(of_successor(rules, history))
        }
        other => other,
    }
}

/// What the history of a `deleted` database implies for the one that now has its name.
fn of_successor(rules: &Rules, deleted: v1::NameHistory) -> v1::NameHistory {
    let own = rules.history(&deleted.name).map_or(&[][..], |history| &history.incarnations);
    let is_restored = deleted.incarnations.iter().any(|incarnation| own.contains(incarnation));
    let reused_ms = if is_restored { 0 } else { deleted.deleted_ms };
    v1::NameHistory { name: deleted.name, reused_ms, ..v1::NameHistory::default() }
}

fn is_deleted(grant: &v1::Grant, database: &str) -> bool {
    grant.deleted_databases.iter().any(|former| former.name == database)
}

/// An import can bring the grant of a deleted database into a cluster that has another one of that name.
fn check_deletions(change: &Change, exists: impl Fn(&str) -> bool) -> Result<(), Error> {
    let (Change::CreateGrant(grant) | Change::ReplaceGrant(grant)) = change else { return Ok(()) };
    let Some(former) = grant.deleted_databases.iter().find(|former| exists(&former.name)) else {
        return Ok(());
    };
    let message = format!(
        "the grant {} is for a deleted database '{}', and would open the one that now has this name",
        grant.name, former.name
    );
    Err(Error::new(Code::AccessWidened, message)
        .hint("omit the grant, or remove the name from its deleted_databases to confirm it")
        .with("grant", &grant.name))
}
