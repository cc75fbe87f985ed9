//! The JWTs of two issuers, from their configuration to the audit log.

use annals_suite::harness::{Cli, errors, wait_until};
use serde_json::{Value, json};

use super::{TITLES, cluster, fails, until};
use crate::issuer::Issuer;

const FLAGS: &str = r#"--set jwt.issuer=main --set jwt.audiences=api,web --set jwt.jwks_file=main.json
    --set 'jwt.issuers=[{name="pool", issuer="pool", audience="app", audience_claim="client_id", jwks_file="pool.json"}]'"#;

const MAIN: Issuer = Issuer("main");
const POOL: Issuer = Issuer("pool");

/// Waits for an audit record that has all fields of `expected`.
fn audited(shell: &Cli, expected: &Value) {
    let fields = expected.as_object().expect("an object");
    let is_match = |record: Value| fields.iter().all(|(name, value)| record[name] == *value);
    wait_until(&format!("{expected} is in the audit log"), || {
        let log = std::fs::read_to_string(shell.file(".annals/audit.log")).unwrap_or_default();
        log.lines().filter_map(|line| serde_json::from_str(line).ok()).any(is_match)
    });
}

#[test]
fn keys_audiences_and_grants_belong_to_one_issuer() {
    let (_folder, admin, _server) = cluster(FLAGS);
    let (of_main, of_pool) = (MAIN.token(json!({"aud": "web"})), POOL.token(json!({"client_id": "app"})));
    admin.ok("access grant create all --principal jwt:* --role reader --database *");
    admin.ok("access grant create ana --principal jwt:ana --role reader --database *");
    until(&admin.with_key(&of_main), "db list", 0);
    assert_eq!(admin.with_key(&of_main).json("access whoami")["principal"], "jwt:ana");
    assert_eq!(admin.with_key(&of_pool).json("access whoami")["principal"], "jwt/pool:ana");
    fails(&admin.with_key(&of_pool), "db list", 13, "ROLE_MISSING");

    for (token, message, reason) in [
        (POOL.token(json!({"iss": "main", "aud": "web"})), "signature of the JWT is invalid", "signature"),
        (MAIN.token(json!({"aud": "app"})), "wrong audience", "audience"),
        (MAIN.token(json!({"client_id": "web"})), "claim aud of the JWT is missing", "audience"),
        (POOL.token(json!({"aud": "app", "client_id": "web"})), "wrong audience", "audience"),
        (MAIN.token(json!({"iss": "other", "aud": "web"})), "wrong issuer", "issuer"),
    ] {
        fails(&admin.with_key(&token), "db list", 13, message);
        audited(&admin, &json!({"principal": null, "reason": reason}));
    }

    // The transactor looks up the grants of the forwarded caller itself.
    admin.ok("access grant create pool --principal jwt/pool:* --role writer --database docs \
              --read-policy '(doc/read? ?e ?claim/custom:tenant)'");
    let writer = POOL.token(json!({"client_id": "app", "custom:tenant": "acme"}));
    admin.write("c.edn", r#"[{:doc/title "c" :doc/tenant "acme"}]"#);
    until(&admin.with_key(&writer), "transact docs c.edn", 0);
    fails(&admin.with_key(&of_main), "transact docs c.edn", 13, "ROLE_MISSING");
    let titles = admin.with_key(&writer).ok(&format!("query docs '{TITLES}'"));
    assert!(titles.contains("\"c\"") && !titles.contains("\"b\""), "{titles}");
}

#[test]
fn only_scopes_match_by_word_and_any_claim_can_be_named() {
    let (_folder, admin, _server) = cluster(FLAGS);
    let names = ["scope", "scp", "team", "cognito:groups", "https://app.example/roles"];
    for name in names {
        admin.ok(&format!(
            "access grant create {name} --principal jwt:* --when {name}=docs:read --role reader --database *"
        ));
    }
    until(&admin.with_key(&MAIN.token(json!({"aud": "api", names[4]: "docs:read"}))), "db list", 0);
    for (name, value, is_match) in [
        ("scope", json!("openid  docs:read email"), true),
        ("scope", json!("openid docs:readme"), false),
        ("scp", json!("docs:read openid"), true),
        ("scp", json!(["openid", "docs:read"]), true),
        ("team", json!("not docs:read"), false),
        ("cognito:groups", json!(["docs:read"]), true),
    ] {
        let output = admin.with_key(&MAIN.token(json!({"aud": "api", name: value}))).output("db list");
        assert_eq!(output.status.success(), is_match, "{name}: {value}");
    }

    let create = "access grant create tenants --principal jwt:bo --role reader --database docs --when a=b \
                  --lift tenants --read-policy";
    let call = r#"(doc/read? ?e (claim "https://app.example/tenant"))"#;
    let symbol = format!("{create} '(doc/read? ?e ?claim/https://app.example/tenant)'");
    let hint = errors(&admin.output(&symbol));
    assert!(hint.contains(r#"(claim "https://app.example/tenant")"#), "{hint}");
    for _ in 0..2 {
        admin.ok(&format!("{create} '{call}'"));
    }
    assert!(admin.ok("access export").contains(&json!(call).to_string()));
    audited(&admin, &json!({"when": ["a = \"b\""], "read_policy": call}));
    let bo = MAIN.token(json!({"aud": "api", "sub": "bo", "a": "b", "https://app.example/tenant": "beta"}));
    until(&admin.with_key(&bo), "db list", 0);
    assert_eq!(admin.with_key(&bo).ok(&format!("query docs '{TITLES}'")).trim(), r#"["b"]"#);
}

#[test]
fn an_admin_with_a_jwt_administers_the_cluster() {
    let (_folder, admin, _server) = cluster(FLAGS);
    let token = POOL.token(json!({"client_id": "app"}));
    let user = admin.with_key(&token);
    fails(&user, "cluster status", 13, "ROLE_MISSING");
    admin.ok("access grant create ops --principal jwt/pool:ana --role admin");
    until(&user, "db list", 0);
    assert!(user.ok("cluster status").contains("leader") && user.ok("status").contains("leader"));
    user.ok("fork docs copy");
    user.ok("backup docs backups");
    assert_eq!(user.ok("db list"), "copy\ndocs\n");
}

#[test]
fn the_audit_log_names_a_revoked_key_and_a_cancelled_query() {
    let (_folder, admin, _server) = cluster("--set audit.level=all --set audit.file=.annals/audit.log");
    let key = admin.ok("access key create shop --role reader --database *");
    let (key, id) = (key.trim(), &key["annals_".len()..][..16]);
    until(&admin.with_key(key), "db list", 0);
    admin.ok("access key revoke shop");
    until(&admin.with_key(key), "db list", 13);
    audited(&admin, &json!({"change": "create key shop for key:shop", "key_id": id}));
    audited(&admin, &json!({"principal": "key:shop", "key_id": id, "reason": "revoked"}));
    fails(&admin.with_key(&format!("annals_{id}_hunter2")), "db list", 13, "UNAUTHENTICATED");
    audited(&admin, &json!({"principal": null, "key_id": id, "reason": "invalid"}));
    admin.output("cancel 0123456789abcdef");
    audited(&admin, &json!({"operation": "CancelQuery", "query_id": "0123456789abcdef"}));
}
