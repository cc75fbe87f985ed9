//! Examples of changes and copies that lift a policy, and of similar ones that do not.

use annals_wire::v1::{Claim, Policy};

use super::*;

const OWN: &str = "(doc/own? ?e)";

fn grant(name: &str, principal: &str, databases: &[&str], read: &str) -> Grant {
    Grant {
        name: name.to_owned(),
        principal: principal.to_owned(),
        role: AccessRole::Writer.into(),
        databases: databases.iter().map(ToString::to_string).collect(),
        policy: (!read.is_empty()).then(|| Policy { read: read.to_owned(), ..Default::default() }),
        ..Grant::default()
    }
}

fn of_group(group: &str, grant: Grant) -> Grant {
    Grant { when: vec![Claim { name: "group".to_owned(), edn: format!("{group:?}") }], ..grant }
}

fn grants() -> Vec<Grant> {
    let drafts = Policy { read: OWN.to_owned(), write: "(doc/draft? ?e)".to_owned(), ..Default::default() };
    vec![
        grant("bob", "cert:bob", &["docs"], OWN),
        grant("eve", "cert:eve", &["docs"], OWN),
        grant("eve-all", "cert:eve", &["do*"], OWN),
        grant("acme", "key:acme", &["docs"], OWN),
        grant("stock", "key:acme", &["stock", "test-*"], ""),
        Grant { policy: Some(drafts), ..grant("clerk", "key:clerk", &["docs"], "") },
        of_group("users", grant("users", "jwt:*", &["docs"], OWN)),
        of_group("staff", grant("staff", "jwt/sso:*", &["docs"], "")),
        grant("ops", "key:ops", &["docs"], OWN),
        grant("ops-all", "key:ops", &[], ""),
    ]
}

#[test]
fn a_change_lifts_the_policies_that_it_overrides() {
    let (create, replace) = (Change::CreateGrant, Change::ReplaceGrant);
    let remove = |name: &str| Change::RemoveGrant(name.to_owned());
    let before = grants();
    for (changes, expected) in [
        (vec![remove("acme"), remove("bob")], ""),
        (vec![replace(grant("acme", "key:acme", &["docs"], ""))], "acme"),
        (vec![replace(grant("acme", "key:acme", &["docs"], "(doc/other? ?e)"))], ""),
        (vec![remove("acme"), create(grant("new", "key:acme", &["docs"], ""))], "acme"),
        (
            vec![Change::RevokeKey("acme".to_owned()), create(grant("acme", "key:acme", &["docs"], ""))],
            "acme",
        ),
        (vec![create(grant("new", "key:acme", &["d*"], ""))], "acme"),
        (vec![create(grant("new", "key:acme", &["other"], ""))], ""),
        (vec![replace(grant("stock", "key:acme", &[], ""))], "acme"),
        (vec![create(grant("new", "cert:eve", &["docs"], ""))], "eve eve-all"),
        (vec![create(grant("new", "key:acme", &["stock"], OWN))], "new"),
        (vec![remove("stock"), create(grant("new", "key:acme", &["stock"], OWN))], ""),
        (vec![replace(grant("clerk", "key:clerk", &["docs"], OWN))], "clerk"),
        (vec![create(grant("new", "key:clerk", &["docs"], OWN))], "clerk"),
        (vec![create(grant("new", "jwt:ana", &["docs"], ""))], "users"),
        (vec![create(of_group("staff", grant("new", "jwt:*", &["*"], "")))], "users"),
        (vec![create(grant("new", "jwt/other:*", &["*"], ""))], ""),
        (vec![replace(grant("staff", "jwt/sso:*", &["docs"], ""))], "staff"),
        (vec![replace(grant("ops-all", "key:ops", &["*"], ""))], ""),
    ] {
        let lifts = Transition::new(&before, &changes).lifts();
        let names: Vec<&str> = lifts.iter().map(|lift| lift.restricted.name.as_str()).collect();
        assert_eq!(names.join(" "), expected, "{changes:?}");
    }
}

#[test]
fn a_certificate_is_released_where_no_policy_remains() {
    let before = grants();
    for (change, is_released) in [
        (Change::RemoveGrant("bob".to_owned()), true),
        (Change::RemoveGrant("eve".to_owned()), false),
        (Change::RemoveGrant("eve-all".to_owned()), true),
        (Change::RemoveGrant("acme".to_owned()), false),
        (Change::ReplaceGrant(grant("bob", "cert:ann", &["docs"], OWN)), true),
        (Change::ReplaceGrant(grant("bob", "cert:bob", &["other"], OWN)), true),
        (Change::ReplaceGrant(grant("bob", "cert:bob", &["docs", "other"], OWN)), false),
    ] {
        let released = Transition::new(&before, [&change]).released_certificates();
        assert_eq!(released.len(), usize::from(is_released), "{change:?}");
    }
}

#[test]
fn a_copy_lifts_a_policy_if_its_name_has_a_wider_grant() {
    let mut grants = grants();
    grants.push(grant("other", "cert:bob", &["archive"], "(doc/other? ?e)"));
    let grants: Vec<&Grant> = grants.iter().collect();
    for (existing, sources, target, expected) in [
        (Some("docs"), "docs", "test-1", Some("stock")),
        (Some("docs"), "docs", "archive", Some("other")),
        (Some("docs"), "docs", "docs-2", None),
        (Some("stock"), "stock", "test-1", None),
        (Some("tmp"), "tmp", "test-1", None),
        (Some("tmp"), "tmp stock", "test-1", None),
        (Some("tmp"), "tmp docs", "test-1", Some("stock")),
        (Some("tmp"), "tmp *", "test-1", Some("stock")),
        (Some("test-2"), "test-2 docs", "test-1", None),
        (None, "test-2 docs", "test-1", Some("stock")),
        (None, "*", "test-1", Some("stock")),
        (None, "*", "elsewhere", None),
    ] {
        let sources: Vec<String> = sources.split(' ').map(str::to_owned).collect();
        let lift = lifted_by_copy(&grants, Origin { existing, sources: &sources }, target);
        assert_eq!(lift.map(|lift| lift.wider.name.as_str()), expected, "{sources:?} as {target}");
    }
}

#[test]
fn a_later_grant_for_a_copy_lifts_the_policies_of_its_sources() {
    let copy = |name: &str, source: &str, deleted_ms| NameHistory {
        name: name.to_owned(),
        sources: vec![source.to_owned()],
        deleted_ms,
        ..NameHistory::default()
    };
    let copies = [
        copy("old-1", "docs", 0),
        copy("old-2", "stock", 0),
        copy("gone", "docs", 1),
        copy("unknown", "*", 0),
    ];
    let before = grants();
    for (databases, read, expected) in [
        ("old-1", "", Some("old-1")),
        ("old-*", "", Some("old-1")),
        ("unknown", "", Some("unknown")),
        ("old-1", OWN, None),
        ("old", "", None),
        ("old-2", "", None),
        ("gone", "", None),
    ] {
        let change = Change::CreateGrant(grant("new", "key:acme", &[databases], read));
        let lifts = Transition::new(&before, [&change]).with_copies(&copies).lifts();
        assert_eq!(lifts.first().and_then(|lift| lift.copy), expected, "{databases} {read}");
    }
}

#[test]
fn a_grant_that_remembers_a_deleted_copy_is_reviewed_for_it() {
    let sources = vec!["docs".to_owned()];
    let copies = [NameHistory { name: "gone".to_owned(), sources, deleted_ms: 1, ..NameHistory::default() }];
    let mut wider = grant("new", "key:acme", &["gone"], "");
    wider.deleted_databases.push_mut(Default::default()).name = "gone".to_owned();
    let (before, change) = (grants(), Change::ReplaceGrant(wider));
    let lifts = Transition::new(&before, [&change]).with_copies(&copies).lifts();
    assert_eq!(Vec::from_iter(lifts.iter().map(|lift| lift.copy)), [Some("gone")]);
}
