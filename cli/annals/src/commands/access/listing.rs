//! Prints keys, grants and revoked certificates in the formats of `annals query`.

use annals_client::{Edn, Row};
use annals_edn::read_one;
use annals_operations::access::role_name;
use annals_wire::v1;

use crate::args::Format;
use crate::output::{format_or_default, print_rows};

/// One row for each grant of each key.
pub fn keys(rules: &v1::AccessRules, format: Option<Format>) -> std::io::Result<()> {
    let mut by_principal = std::collections::HashMap::<&str, Vec<&v1::Grant>>::new();
    for grant in &rules.grants {
        by_principal.entry(&grant.principal).or_default().push(grant);
    }
    let no_grant = v1::Grant::default();
    let mut rows = Vec::new();
    for key in &rules.keys {
        let grants = by_principal.get(key.principal.as_str()).cloned().unwrap_or_else(|| vec![&no_grant]);
        rows.extend(grants.into_iter().map(|grant| {
            let [role, databases, policy] = rights_cells(grant);
            let (name, principal) = (Edn::string(key.name.as_str()), Edn::string(key.principal.as_str()));
            let (created, expires) = (time(key.created_ms), time(key.expires_ms));
            vec![name, principal, role, databases, policy, claims(&key.claims), created, expires]
        }));
    }
    print(&["name", "principal", "role", "databases", "policy", "claims", "created", "expires"], rows, format)
}

pub fn grants(rules: &v1::AccessRules, format: Option<Format>) -> std::io::Result<()> {
    let row = |grant: &v1::Grant| {
        let [role, databases, policy] = rights_cells(grant);
        let (name, principal) = (Edn::string(grant.name.as_str()), Edn::string(grant.principal.as_str()));
        let deleted: Vec<Edn> =
            grant.deleted_databases.iter().map(|it| Edn::string(it.name.as_str())).collect();
        let deleted = if deleted.is_empty() { Edn::nil() } else { Edn::vector(deleted) };
        vec![name, principal, claims(&grant.when), role, databases, policy, deleted]
    };
    let rows = rules.grants.iter().map(row).collect();
    print(&["name", "principal", "when", "role", "databases", "policy", "deleted"], rows, format)
}

pub fn certificates(rules: &v1::AccessRules, format: Option<Format>) -> std::io::Result<()> {
    let row = |revoked: &v1::RevokedCertificate| {
        vec![
            Edn::string(revoked.serial.as_str()),
            Edn::string(revoked.note.as_str()),
            time(revoked.revoked_ms),
        ]
    };
    print(&["serial", "note", "revoked"], rules.revoked_certificates.iter().map(row).collect(), format)
}

fn print(columns: &[&str], rows: Vec<Row>, format: Option<Format>) -> std::io::Result<()> {
    print_rows(format_or_default(format), columns, rows)
}

/// What a grant permits, as a phrase: `writer on shop, stock [read (doc/read? ?e)]`.
pub fn rights(grant: &v1::Grant) -> String {
    let databases =
        if grant.databases.is_empty() { "all databases".to_owned() } else { grant.databases.join(", ") };
    let mut text = format!("{} on {databases}", role_name(grant.role()).unwrap_or("no role"));
    let policy = grant.policy.clone().unwrap_or_default();
    let parts = [("read", policy.read), ("write", policy.write), ("call", policy.functions.join(", "))];
    for (verb, what) in parts.iter().filter(|(_, what)| !what.is_empty()) {
        text += &format!(" [{verb} {what}]");
    }
    text
}

/// The role, the databases and the policy of a grant.
fn rights_cells(grant: &v1::Grant) -> [Edn; 3] {
    let strings =
        |texts: &[String]| Edn::vector(texts.iter().map(|text| Edn::string(text.as_str())).collect());
    let Some(role) = role_name(grant.role()) else { return [Edn::nil(), Edn::nil(), Edn::nil()] };
    let databases = if grant.databases.is_empty() { Edn::string("all") } else { strings(&grant.databases) };
    let policy = grant.policy.as_ref().map_or_else(Edn::nil, |v1::Policy { read, write, functions }| {
        let entries = [
            Some(("read", Edn::string(read.as_str()))),
            (!write.is_empty()).then(|| ("write", Edn::string(write.as_str()))),
            (!functions.is_empty()).then(|| ("functions", strings(functions))),
        ];
        Edn::map(entries.into_iter().flatten().map(|(key, value)| (Edn::keyword(key), value)).collect())
    });
    [Edn::string(role), databases, policy]
}

/// Claims as a map from their names, or nil if there are none.
pub fn claims(claims: &[v1::Claim]) -> Edn {
    let entry = |claim: &v1::Claim| {
        (
            Edn::string(claim.name.as_str()),
            read_one(&claim.edn).unwrap_or_else(|_| Edn::string(claim.edn.as_str())),
        )
    };
    if claims.is_empty() { Edn::nil() } else { Edn::map(claims.iter().map(entry).collect()) }
}

/// An instant, or nil for 0.
pub fn time(ms: i64) -> Edn {
    if ms == 0 { Edn::nil() } else { Edn::instant(ms) }
}
