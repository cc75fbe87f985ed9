//! Random rules, checked against a model that scans all grants.

use std::collections::BTreeSet;

use annals_seeds::seeds;
use fastrand::Rng;

use super::*;

const DATABASES: [&str; 5] = ["a", "ab", "abc", "b", "c"];
const PATTERNS: [&str; 7] = ["a", "ab", "b", "a*", "ab*", "abcd*", "*"];
const PRINCIPALS: [&str; 6] = ["key:app", "cert:ann", "cert:bob", "jwt:ann", "jwt:bob", "jwt:*"];
const ROLES: [Role; 3] = [Role::Reader, Role::Writer, Role::Admin];

/// The read predicates, the write predicates and the functions of a policy.
type Parts = (Option<BTreeSet<String>>, BTreeSet<String>, BTreeSet<String>);

fn random_grant(rng: &mut Rng, number: usize) -> v1::Grant {
    let principal = PRINCIPALS[rng.usize(..PRINCIPALS.len())];
    let role = [Reader, Writer, Admin][rng.usize(..3)];
    let databases: Vec<&str> = (0..rng.usize(..3)).map(|_| PATTERNS[rng.usize(..PATTERNS.len())]).collect();
    let write = if rng.bool() { format!("(p/w{number})") } else { String::new() };
    let policy =
        v1::Policy { read: format!("(p/r{number})"), write, functions: vec![format!("f/n{number}")] };
    let conditions = if principal.starts_with("cert:") { 0 } else { rng.usize(..3) };
    v1::Grant {
        name: format!("g{number}"),
        when: (0..conditions)
            .map(|_| claim(["org", "groups"][rng.usize(..2)], &rng.u8(1..4).to_string()))
            .collect(),
        policy: (role != Admin && rng.bool()).then_some(policy),
        ..grant(principal, role, &databases, "")
    }
}

/// The grants that match `id`, whose claims are `org` = 1 and `groups` = [2 3].
fn matching<'a>(grants: &'a [v1::Grant], id: &str) -> Vec<&'a v1::Grant> {
    let is_named =
        |grant: &&v1::Grant| grant.principal == id || (grant.principal == "jwt:*" && id.starts_with("jwt:"));
    let is_met = |claim: &v1::Claim| (claim.name == "org") == (claim.edn == "1");
    grants.iter().filter(is_named).filter(|grant| grant.when.iter().all(is_met)).collect()
}

fn applying<'a>(
    matching: &[&'a v1::Grant],
    own: Option<&'a v1::Grant>,
    database: &str,
) -> Vec<&'a v1::Grant> {
    let names = |pattern: &String| {
        pattern == database || (pattern.ends_with('*') && database.starts_with(pattern.trim_end_matches('*')))
    };
    let covers = |grant: &&v1::Grant| grant.databases.is_empty() || grant.databases.iter().any(names);
    let mut applying: Vec<&v1::Grant> = matching.iter().copied().filter(covers).collect();
    if matching.iter().all(|grant| grant.policy.is_none()) {
        applying.extend(own.filter(covers));
    }
    applying
}

fn expected_policy(applying: &[&v1::Grant], role: Role) -> Option<Parts> {
    let all: Option<Vec<&v1::Policy>> = applying.iter().map(|grant| grant.policy.as_ref()).collect();
    let read = all.map(|all| all.iter().map(|policy| policy.read.clone()).collect());
    let governing = applying.iter().filter(|grant| role == Role::Reader || grant.role() != Reader);
    let governing: Vec<&v1::Policy> = governing.map(|grant| grant.policy.as_ref()).collect::<Option<_>>()?;
    let write =
        governing.iter().map(|policy| if policy.write.is_empty() { &policy.read } else { &policy.write });
    let functions = governing.iter().flat_map(|policy| policy.functions.clone());
    Some((read, write.cloned().collect(), functions.collect()))
}

fn compare(principal: &Principal, grants: &[v1::Grant], own: Option<&v1::Grant>, seed: u64) {
    let matching = matching(grants, principal.id());
    let has_policy = matching.iter().any(|grant| grant.policy.is_some());
    assert_eq!(principal.has_policy(), has_policy, "seed {seed}");
    for role in ROLES {
        let has_role = |grant: &v1::Grant| Role::of(grant.role()) >= Some(role);
        let everywhere =
            matching.iter().copied().chain(own).any(|grant| has_role(grant) && grant.databases.is_empty());
        assert_eq!(principal.has_everywhere(role), everywhere && !has_policy, "seed {seed}");
        for database in DATABASES {
            let applying = applying(&matching, own, database);
            let is_allowed = applying.iter().any(|grant| has_role(grant));
            assert_eq!(principal.has_for(role, database), is_allowed, "seed {seed}: {role:?} {database}");
            if is_allowed {
                assert!(principal.has(role), "seed {seed}");
                let texts = |forms: &[Edn]| forms.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
                let actual: Option<Parts> = principal.policy(role, database).map(|policy| {
                    (
                        policy.read.as_deref().map(texts),
                        texts(&policy.write),
                        policy.functions.iter().cloned().collect(),
                    )
                });
                assert_eq!(actual, expected_policy(&applying, role), "seed {seed}: {role:?} {database}");
            }
        }
    }
}

#[test]
fn rights_are_those_of_a_scan_of_all_grants() {
    let (access, _) = with_tokens(AccessControl::default());
    let (key, record) = keys::generate("app", "key:app", 0);
    let records = [v1::AccessKey { claims: vec![claim("org", "1"), claim("groups", "[2 3]")], ..record }];
    let (ann, bob) = (grant("", Admin, &[], ""), grant("", Writer, &["a", "c"], ""));
    for seed in seeds(0..300) {
        let mut rng = Rng::with_seed(seed);
        let grants: Vec<v1::Grant> =
            (0..rng.usize(..20)).map(|number| random_grant(&mut rng, number)).collect();
        install(&access, &records, &grants);
        for (principal, own) in [
            (bearer(&access, &key), None),
            (bearer(&access, r#"ann.{"org" 1 "groups" [2 3]}"#), None),
            (certificate(&access, "client/ann?roles=admin"), Some(&ann)),
            (certificate(&access, "client/bob?roles=writer&databases=a,c"), Some(&bob)),
        ] {
            compare(&principal.unwrap(), &grants, own, seed);
        }
    }
}
