//! Decides what a restore of all databases does about the access rules.
//!
//! It gives them only to a cluster that has none, because adding them to others could bring back a key or a grant that
//! has been removed since. It restores no data into a cluster that is missing one of their restrictions.

use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};

use annals_client::Error;
use annals_edn::Code;
use annals_edn::counted;
use annals_wire::v1;
use serde_json::{Value, json};

use super::inventory::{Predecessor, cluster_identity, recorded};
use super::manifest::{Manifest, RecordedRules};
use crate::access;

/// What to do before any database is restored.
#[derive(Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum RulesAction {
    /// Import the rules.
    Apply,
    /// Change nothing. The cluster is missing this many entries, which would only give more access.
    Keep { missing: usize },
}

/// The rules of a backup. With `accepts_outdated`, even if some of its data is newer.
pub fn of_backup(manifest: &Manifest, accepts_outdated: bool) -> Result<&RecordedRules, Error> {
    let file = "specify the rules with --access FILE, from 'annals access export'";
    let (message, hint) = match manifest.rules() {
        Some(rules) if manifest.rules_are_current || accepts_outdated => return Ok(rules),
        Some(_) => (
            "the access rules of the backup may be outdated, because data was copied to it without them",
            format!("{file}, or accept those of the backup with --access backup"),
        ),
        None => (
            "the backup has no access rules, so revoked and restricted credentials could read all of it",
            format!("{file}; use --access none if there were none, or the cluster has them already"),
        ),
    };
    Err(Error::new(Code::BackupIncomplete, message).hint(hint))
}

/// Whether the cluster that has `current` is the source of the backup or its successor, so that its own rules are the more
/// recent.
pub fn is_source(manifest: &Manifest, current: &v1::AccessRules) -> bool {
    let Some(rules) = manifest.rules() else { return false };
    let is_original = cluster_identity(current) == manifest.cluster && rules.revision <= current.revision;
    is_original || Predecessor::of(current).is_some_and(|restored| restored.covers(manifest))
}

/// Compares the export `wanted` with the `current` rules of a cluster.
pub fn decide(wanted: &Value, current: v1::AccessRules, has_databases: bool) -> Result<RulesAction, Error> {
    if access::is_empty(&current) {
        return Ok(RulesAction::Apply);
    }
    let current = recorded(current).export;
    let missing = difference(wanted, &current);
    // An import is atomic unless it needs several requests, and it precedes the first database.
    let is_interrupted = !has_databases
        && current.to_string().len() >= access::BATCH_BYTES
        && difference(&current, wanted).is_empty();
    if is_interrupted {
        return Ok(RulesAction::Apply);
    }
    let hint = "restore into a cluster without rules, or add them first (docs/backup.md#access-rules); \
                to restore under the cluster's own rules, use --access none";
    expect_restrictions(wanted, &current, hint).map(|()| RulesAction::Keep { missing: missing.len() })
}

/// Fails if the database `name` of the backup would lose a restriction in the cluster that has the rules `current`.
pub fn check_single(manifest: &Manifest, name: &str, current: v1::AccessRules) -> Result<(), Error> {
    let Some(rules) = manifest.rules().filter(|_| !is_source(manifest, &current)) else { return Ok(()) };
    let hint = "'annals restore --all' also restores the rules; to restore under the cluster's own, use --access none";
    let mut wanted = rules.export.clone();
    if let Some(Value::Array(histories)) = wanted.get_mut("name_histories") {
        histories.retain(|history| history["name"] == name);
    }
    expect_restrictions(&wanted, &recorded(current).export, hint)
}

fn expect_restrictions(wanted: &Value, current: &Value, hint: &str) -> Result<(), Error> {
    let count = missing_restrictions(wanted, current);
    if count == 0 {
        return Ok(());
    }
    let message =
        format!("the cluster is missing {} of the backup's access rules", counted(count, "restriction"));
    Err(Error::new(Code::AccessWidened, message).hint(hint))
}

/// The number of entries of the export `wanted` without which the export `current` may give more access.
pub(super) fn missing_restrictions(wanted: &Value, current: &Value) -> usize {
    let grants = entries(current).filter(|(list, _)| *list == "grants");
    let granted: HashSet<&str> = grants.filter_map(|(_, grant)| grant["principal"].as_str()).collect();
    let has_jwt_grant = granted.iter().any(|principal| principal.starts_with("jwt:"));
    let restricts = |(list, entry): &&(&str, &Value)| match (*list, entry["principal"].as_str()) {
        ("keys", _) => false,
        // A certificate has rights of its own. Other principals have none, so a policy matters only next to a grant.
        ("grants", Some(principal)) if !principal.starts_with("cert:") => {
            let has_grant = granted.contains(principal) || (principal.starts_with("jwt:") && has_jwt_grant);
            has_grant && !entry["policy"].is_null()
        }
        _ => true,
    };
    difference(wanted, current).iter().filter(restricts).count() + missing_histories(wanted, current)
}

/// The number of databases in the export `wanted` whose history restricts access in a way that `current` does not know:
/// a reused name closes it to older certificates, and a copy is protected by the policies of its sources.
fn missing_histories(wanted: &Value, current: &Value) -> usize {
    let known: HashMap<&Value, &Value> =
        items(&current["name_histories"]).iter().map(|history| (&history["name"], history)).collect();
    let has_policy = items(&wanted["grants"]).iter().any(|grant| !grant["policy"].is_null());
    let time = |history: &Value, field: &str| history[field].as_i64().unwrap_or(0);
    let is_missing = |history: &&Value| {
        let own = known.get(&history["name"]).copied().unwrap_or(&Value::Null);
        let own_ms = time(own, "reused_ms").max(time(own, "deleted_ms"));
        let is_unknown = |source: &Value| !items(&own["sources"]).contains(source);
        match own_ms.cmp(&time(history, "reused_ms")) {
            // A deleted database is not restored with the others.
            _ if time(history, "deleted_ms") != 0 => false,
            Ordering::Less => true,
            Ordering::Equal => has_policy && items(&history["sources"]).iter().any(is_unknown),
            // The cluster has deleted a later database of this name, so it reviews a restore under that name.
            Ordering::Greater => false,
        }
    };
    items(&wanted["name_histories"]).iter().filter(is_missing).count()
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// The entries of the export `first` that `second` does not have, each with the name of its list.
fn difference<'a>(first: &'a Value, second: &Value) -> Vec<(&'a str, &'a Value)> {
    let known: HashSet<(&str, Value)> = entries(second).map(|(list, entry)| (list, essence(entry))).collect();
    entries(first).filter(|(list, entry)| !known.contains(&(*list, essence(entry)))).collect()
}

/// An entry without the parts that differ between clusters with the same restriction.
fn essence(entry: &Value) -> Value {
    let mut entry = entry.clone();
    if let Some(fields) = entry.as_object_mut() {
        fields.retain(|name, _| !["note", "revoked_ms", "deleted_databases"].contains(&name.as_str()));
        // An import spells out the grants of earlier releases that cover all databases.
        if fields.get("databases") == Some(&json!([])) {
            fields.insert("databases".to_owned(), json!(["*"]));
        }
    }
    entry
}

/// Whether an export has any rule.
pub(super) fn has_entries(export: &Value) -> bool {
    entries(export).next().is_some()
}

/// The histories of names are omitted, because every cluster adds its own.
fn entries(export: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let lists = export.as_object().into_iter().flatten().filter(|(list, _)| *list != "name_histories");
    lists.flat_map(|(list, entries)| {
        entries.as_array().into_iter().flatten().map(|entry| (list.as_str(), entry))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revocations(count: usize) -> v1::AccessRules {
        let revoked = |serial| v1::RevokedCertificate {
            serial: format!("{serial:x}"),
            note: "x".repeat(100),
            revoked_ms: 1,
        };
        v1::AccessRules { revoked_certificates: (1..=count).map(revoked).collect(), ..Default::default() }
    }

    #[test]
    fn a_missing_policy_is_a_restriction_if_another_grant_would_apply() {
        let grant =
            |principal, policy: Value| json!({"grants": [{"principal": principal, "policy": policy}]});
        let wanted = grant("jwt:*", json!({"read": "(doc/read? ?e)"}));
        assert_eq!(missing_restrictions(&wanted, &grant("jwt:ann", Value::Null)), 1);
        assert_eq!(missing_restrictions(&wanted, &grant("key:app", Value::Null)), 0);
    }

    #[test]
    fn a_reused_name_and_the_sources_of_a_protected_copy_are_restrictions() {
        let grants = json!([{"principal": "key:app", "policy": {"read": "(doc/read? ?e)"}}]);
        let export = |history: Value| json!({"grants": grants, "name_histories": [history]});
        let reused = |ms| export(json!({"name": "shop", "reused_ms": ms}));
        let other = export(json!({"name": "other", "reused_ms": 9}));
        assert_eq!(missing_restrictions(&reused(5), &other), 1);
        assert_eq!([4, 5, 6].map(|ms| missing_restrictions(&reused(5), &reused(ms))), [1, 0, 0]);
        let copy = export(json!({"name": "shop", "sources": ["docs"]}));
        assert_eq!([&other, &copy].map(|current| missing_restrictions(&copy, current)), [1, 0]);
        let deleted = export(json!({"name": "shop", "reused_ms": 5, "deleted_ms": 7}));
        assert_eq!(missing_restrictions(&deleted, &other), 0);
    }

    #[test]
    fn only_an_interrupted_import_is_continued() {
        let wanted = recorded(revocations(4_000)).export;
        let decided = |count, has_databases| decide(&wanted, revocations(count), has_databases).ok();
        assert_eq!(decided(0, true), Some(RulesAction::Apply));
        assert_eq!(decided(3_000, false), Some(RulesAction::Apply));
        assert_eq!(decided(3_000, true), None, "the import had ended before the first database");
        assert_eq!(decided(1, false), None, "no request is that small");
        assert_eq!(decided(4_001, false), Some(RulesAction::Keep { missing: 0 }));
    }
}
