//! Finds the changes of grants that give a principal more than the command asked for.

use std::collections::{BTreeMap, HashSet};

use annals_wire::v1::access_change::Change;
use annals_wire::v1::{self, Grant};

/// The maximum number of warnings of one command, which can change thousands of grants.
const MAX_WARNINGS: usize = 10;

/// A warning for each way in which applying `changes` to `before` lifts a restriction.
pub fn warnings(before: &[Grant], changes: &[Change]) -> Vec<String> {
    let mut after: BTreeMap<&str, &Grant> = before.iter().map(|grant| (grant.name.as_str(), grant)).collect();
    let (mut added, mut removed) = (Vec::new(), Vec::new());
    for change in changes {
        let (old, new) = match change {
            Change::CreateGrant(grant) | Change::ReplaceGrant(grant) => {
                (after.insert(&grant.name, grant), Some(grant))
            }
            Change::RemoveGrant(name) => (after.remove(name.as_str()), None),
            _ => continue,
        };
        if old != new {
            added.extend(new);
            removed.extend(old.map(|old| (old, new)));
        }
    }
    let (restricted, open): (Vec<&Grant>, Vec<&Grant>) =
        after.values().partition(|grant| grant.policy.is_some());
    let of_removed = removed.into_iter().flat_map(|(old, new)| {
        let dropped = new.into_iter().flat_map(|new| dropped_restrictions(old, new));
        dropped.chain(unrestricted_certificate(old, &restricted))
    });
    let is_added: HashSet<&str> = added.iter().map(|grant| grant.name.as_str()).collect();
    let pairs = added.iter().flat_map(|new| -> Box<dyn Iterator<Item = (&Grant, &Grant)>> {
        match new.policy {
            None => Box::new(restricted.iter().map(|other| (*new, *other))),
            Some(_) => {
                let existing = open.iter().filter(|other| !is_added.contains(other.name.as_str()));
                Box::new(existing.map(|other| (*other, *new)))
            }
        }
    });
    let of_added = pairs.filter_map(|(open, restricted)| lifted_policy(open, restricted));
    let mut warnings: Vec<String> = of_removed.chain(of_added).take(MAX_WARNINGS + 1).collect();
    if let Some(last) = warnings.get_mut(MAX_WARNINGS) {
        *last = "further grants widen rights too; see 'annals access grant list'".to_owned();
    }
    warnings
}

/// The grants that name `database`, rather than a prefix or all databases.
pub fn naming<'a>(grants: &'a [Grant], database: &str) -> Vec<&'a str> {
    let naming = grants.iter().filter(|grant| grant.databases.iter().any(|name| name == database));
    naming.map(|grant| grant.name.as_str()).collect()
}

/// Whether `grant` applies to `database`, or to all databases with a prefix that ends with `*`.
pub fn covers(grant: &Grant, database: &str) -> bool {
    patterns(grant).any(|pattern| includes(pattern, database))
}

/// `--replace` takes the whole grant, so an omitted flag removes its restriction.
fn dropped_restrictions(old: &Grant, new: &Grant) -> Vec<String> {
    let has_write_policy =
        |grant: &Grant| grant.policy.as_ref().is_some_and(|policy| !policy.write.is_empty());
    let is_writer = new.role() != v1::AccessRole::Reader;
    let dropped = [
        (old.policy.is_some() && new.policy.is_none(), "its policy"),
        (
            has_write_policy(old) && new.policy.is_some() && !has_write_policy(new) && is_writer,
            "its write policy",
        ),
        (old.when.iter().any(|old| new.when.iter().all(|new| new.name != old.name)), "all of its conditions"),
        (!covers(old, "*") && covers(new, "*"), "its list of databases"),
    ];
    let dropped = dropped.into_iter().filter(|(is_dropped, _)| *is_dropped);
    dropped
        .map(|(_, what)| format!("the grant {} no longer has {what}, which widens its rights", new.name))
        .collect()
}

/// The role in a certificate applies wherever no grant with a policy does.
fn unrestricted_certificate(old: &Grant, restricted: &[&Grant]) -> Option<String> {
    let name = old.principal.strip_prefix("cert:").filter(|_| old.policy.is_some())?;
    let restricting = || restricted.iter().filter(|grant| grant.principal == old.principal);
    let open: Vec<&str> =
        patterns(old).filter(|pattern| !restricting().any(|grant| covers(grant, pattern))).collect();
    let databases = if open == ["*"] { "all databases".to_owned() } else { open.join(", ") };
    (!open.is_empty()).then(|| {
        format!(
            "the policy of the grant {} no longer restricts {}: if a certificate of {name} has a role, that role now \
             applies to all data in {databases}; to end its access, run 'annals access cert revoke'",
            old.name, old.principal
        )
    })
}

/// A principal has the rights of all its grants, so one without a policy overrides one with a policy.
fn lifted_policy(open: &Grant, restricted: &Grant) -> Option<String> {
    let overlap = |x: &str, y: &str| includes(x, y) || includes(y, x);
    // Conditions usually tell callers apart, unless those of the open grant are implied.
    let is_implied = || open.when.iter().all(|condition| restricted.when.contains(condition));
    let is_lifted = overlap(&open.principal, &restricted.principal)
        && (!open.principal.ends_with('*') || is_implied())
        && patterns(open).any(|x| patterns(restricted).any(|y| overlap(x, y)));
    let principal = if open.principal.ends_with('*') { &restricted.principal } else { &open.principal };
    is_lifted.then(|| {
        format!(
            "the grant {} has no policy, so {principal} can read what the policy of the grant {} hides",
            open.name, restricted.name
        )
    })
}

fn patterns(grant: &Grant) -> impl Iterator<Item = &str> {
    grant.databases.iter().map(String::as_str).chain(grant.databases.is_empty().then_some("*"))
}

fn includes(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(name: &str, principal: &str, databases: &[&str], has_policy: bool) -> Grant {
        Grant {
            name: name.to_owned(),
            principal: principal.to_owned(),
            role: v1::AccessRole::Writer.into(),
            databases: databases.iter().map(ToString::to_string).collect(),
            policy: has_policy.then(|| v1::Policy { read: "(doc/own? ?e)".to_owned(), ..Default::default() }),
            ..Grant::default()
        }
    }

    #[test]
    fn only_changes_that_lift_a_restriction_cause_a_warning() {
        let before = [
            grant("bob", "cert:bob", &["docs"], true),
            grant("eve", "cert:eve", &["docs"], true),
            grant("eve-all", "cert:eve", &["do*"], true),
            grant("key", "key:acme", &["docs"], true),
            grant("users", "jwt:*", &["docs"], true),
            grant("stock", "key:acme", &["stock"], false),
        ];
        let staff = vec![v1::Claim { name: "group".to_owned(), edn: "\"staff\"".to_owned() }];
        let remove = |name: &str| Change::RemoveGrant(name.to_owned());
        let (create, replace) = (Change::CreateGrant, Change::ReplaceGrant);
        for (change, expected) in [
            (remove("bob"), Some("applies to all data in docs")),
            (remove("eve"), None),
            (remove("eve-all"), Some("all data in do*")),
            (remove("key"), None),
            (replace(grant("bob", "cert:bob", &["other"], true)), Some("all data in docs")),
            (replace(grant("bob", "cert:bob", &["docs", "other"], true)), None),
            (replace(grant("key", "key:acme", &["docs"], false)), Some("no longer has its policy")),
            (replace(grant("users", "jwt:*", &[], true)), Some("no longer has its list of databases")),
            (create(grant("new", "key:acme", &[], false)), Some("the policy of the grant key hides")),
            (create(grant("new", "key:acme", &["other"], false)), None),
            (create(grant("new", "key:acme", &["stock"], true)), Some("the grant stock has no policy")),
            (create(grant("new", "jwt:ana", &["d*"], false)), Some("so jwt:ana can read")),
            (create(grant("new", "jwt/other:*", &[], false)), None),
            (create(Grant { when: staff, ..grant("new", "jwt:*", &[], false) }), None),
            (create(before[5].clone()), None),
        ] {
            let found = warnings(&before, std::slice::from_ref(&change));
            assert_eq!(found.len(), usize::from(expected.is_some()), "{change:?}: {found:?}");
            assert!(found.iter().zip(expected).all(|(text, part)| text.contains(part)), "{found:?}");
        }
    }
}
