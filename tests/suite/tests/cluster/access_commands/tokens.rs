//! The JWTs of two issuers, from their configuration to the audit log.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

use super::{SCHEMA, Shell, TITLES};
use crate::server::{Folder, PATIENCE, Process};

const FLAGS: &str = r#"--set jwt.issuer=main --set jwt.audiences=api,web --set jwt.jwks_file=main.json
    --set 'jwt.issuers=[{name="pool", issuer="pool", audience="app", audience_claim="client_id", jwks_file="pool.json"}]'"#;

/// An identity provider. All of them use the same key id.
struct Issuer(&'static str, Ed25519KeyPair);

impl Issuer {
    fn new(shell: Shell<'_>, name: &'static str) -> Self {
        let key = Ed25519KeyPair::from_seed_unchecked(&[name.as_bytes()[0]; 32]).expect("a seed of 32 bytes");
        let jwk = json!({"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": URL_SAFE_NO_PAD.encode(key.public_key())});
        shell.write(&format!("{name}.json"), json!({"keys": [jwk]}).to_string());
        Self(name, key)
    }

    /// A token for `ana`, with `claims` added or replaced.
    fn token(&self, claims: Value) -> String {
        let mut payload = json!({"iss": self.0, "sub": "ana", "exp": 4_000_000_000_u64});
        for (name, value) in claims.as_object().expect("an object") {
            payload[name] = value.clone();
        }
        let parts = [json!({"alg": "EdDSA", "kid": "1"}), payload];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(self.1.sign(signed.as_bytes())))
    }
}

fn start(admin: Shell<'_>, flags: &str) -> (Process, Issuer, Issuer) {
    let (main, pool) = (Issuer::new(admin, "main"), Issuer::new(admin, "pool"));
    let (server, _) = admin.start(&format!("dev --listen 127.0.0.1:0 {flags}"));
    admin.ok("db create docs");
    admin.write("schema.edn", SCHEMA);
    admin.ok("transact docs schema.edn");
    (server, main, pool)
}

/// Waits for an audit record that has all fields of `expected`.
fn audited(shell: Shell<'_>, expected: &Value) {
    let fields = expected.as_object().expect("an object");
    let is_match = |record: Value| fields.iter().all(|(name, value)| record[name] == *value);
    let deadline = Instant::now() + PATIENCE;
    loop {
        let log = std::fs::read_to_string(shell.directory.join(".annals/audit.log")).unwrap_or_default();
        if log.lines().filter_map(|line| serde_json::from_str(line).ok()).any(is_match) {
            return;
        }
        assert!(Instant::now() < deadline, "{expected} is not in:\n{log}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn keys_audiences_and_grants_belong_to_one_issuer() {
    let folder = Folder::new("tokens-issuers");
    let admin = Shell::of(&folder);
    let (_server, main, pool) = start(admin, FLAGS);
    let (of_main, of_pool) = (main.token(json!({"aud": "web"})), pool.token(json!({"client_id": "app"})));
    admin.ok("access grant create all --principal jwt:* --role reader");
    admin.ok("access grant create ana --principal jwt:ana --role reader");
    admin.with(&of_main).until("db list", 0);
    assert_eq!(admin.with(&of_main).json("access whoami")["principal"], "jwt:ana");
    assert_eq!(admin.with(&of_pool).json("access whoami")["principal"], "jwt/pool:ana");
    admin.with(&of_pool).fails("db list", 13, "ROLE_MISSING");

    for (token, message, reason) in [
        (pool.token(json!({"iss": "main", "aud": "web"})), "signature of the JWT is invalid", "signature"),
        (main.token(json!({"aud": "app"})), "wrong audience", "audience"),
        (main.token(json!({"client_id": "web"})), "claim aud of the JWT is missing", "audience"),
        (pool.token(json!({"aud": "app", "client_id": "web"})), "wrong audience", "audience"),
        (main.token(json!({"iss": "other", "aud": "web"})), "wrong issuer", "issuer"),
    ] {
        admin.with(&token).fails("db list", 13, message);
        audited(admin, &json!({"principal": null, "reason": reason}));
    }

    // The transactor looks up the grants of the forwarded caller itself.
    admin.ok("access grant create pool --principal jwt/pool:* --role writer --database docs \
              --read-policy '(doc/read? ?e ?claim/custom:tenant)'");
    let writer = pool.token(json!({"client_id": "app", "custom:tenant": "acme"}));
    admin.write("c.edn", r#"[{:doc/title "c" :doc/tenant "acme"}]"#);
    admin.with(&writer).until("transact docs c.edn", 0);
    admin.with(&of_main).fails("transact docs c.edn", 13, "ROLE_MISSING");
    let titles = admin.with(&writer).ok(&format!("query docs '{TITLES}'"));
    assert!(titles.contains("\"c\"") && !titles.contains("\"b\""), "{titles}");
}

#[test]
fn only_scopes_match_by_word_and_any_claim_can_be_named() {
    let folder = Folder::new("tokens-claims");
    let admin = Shell::of(&folder);
    let (_server, main, _) = start(admin, FLAGS);
    let names = ["scope", "scp", "team", "cognito:groups", "https://app.example/roles"];
    for name in names {
        admin.ok(&format!(
            "access grant create {name} --principal jwt:* --when {name}=docs:read --role reader"
        ));
    }
    admin.with(&main.token(json!({"aud": "api", names[4]: "docs:read"}))).until("db list", 0);
    for (name, value, is_match) in [
        ("scope", json!("openid  docs:read email"), true),
        ("scope", json!("openid docs:readme"), false),
        ("scp", json!("docs:read openid"), true),
        ("scp", json!(["openid", "docs:read"]), true),
        ("team", json!("not docs:read"), false),
        ("cognito:groups", json!(["docs:read"]), true),
    ] {
        let output = admin.with(&main.token(json!({"aud": "api", name: value}))).output("db list");
        assert_eq!(output.status.success(), is_match, "{name}: {value}");
    }

    let create = "access grant create tenants --principal jwt:bo --role reader --database docs --when a=b --read-policy";
    let call = r#"(doc/read? ?e (claim "https://app.example/tenant"))"#;
    let symbol = format!("{create} '(doc/read? ?e ?claim/https://app.example/tenant)'");
    let hint = crate::server::errors(&admin.output(&symbol));
    assert!(hint.contains(r#"(claim "https://app.example/tenant")"#), "{hint}");
    for _ in 0..2 {
        admin.ok(&format!("{create} '{call}'"));
    }
    assert!(admin.ok("access export").contains(&json!(call).to_string()));
    audited(admin, &json!({"when": ["a = \"b\""], "read_policy": call}));
    let bo = main.token(json!({"aud": "api", "sub": "bo", "a": "b", "https://app.example/tenant": "beta"}));
    admin.with(&bo).until("db list", 0);
    assert_eq!(admin.with(&bo).ok(&format!("query docs '{TITLES}'")).trim(), r#"["b"]"#);
}

#[test]
fn an_admin_with_a_jwt_administers_the_cluster() {
    let folder = Folder::new("tokens-admin");
    let admin = Shell::of(&folder);
    let (_server, _, pool) = start(admin, FLAGS);
    let token = pool.token(json!({"client_id": "app"}));
    let user = admin.with(&token);
    user.fails("cluster status", 13, "ROLE_MISSING");
    admin.ok("access grant create ops --principal jwt/pool:ana --role admin");
    user.until("db list", 0);
    assert!(user.ok("cluster status").contains("leader") && user.ok("status").contains("leader"));
    user.ok("fork docs copy");
    user.ok("backup docs backups");
    assert_eq!(user.ok("db list"), "copy\ndocs\n");
}

#[test]
fn the_audit_log_names_a_revoked_key_and_a_cancelled_query() {
    let folder = Folder::new("tokens-audit");
    let admin = Shell::of(&folder);
    let (_server, ..) = start(admin, "--set audit.level=all --set audit.file=.annals/audit.log");
    let key = admin.ok("access key create shop --role reader");
    let (key, id) = (key.trim(), &key["annals_".len()..][..16]);
    admin.with(key).until("db list", 0);
    admin.ok("access key revoke shop");
    admin.with(key).until("db list", 13);
    audited(admin, &json!({"change": "create key shop for key:shop", "key_id": id}));
    audited(admin, &json!({"principal": "key:shop", "key_id": id, "reason": "revoked"}));
    admin.with(&format!("annals_{id}_hunter2")).fails("db list", 13, "UNAUTHENTICATED");
    audited(admin, &json!({"principal": null, "key_id": id, "reason": "invalid"}));
    admin.output("cancel 0123456789abcdef");
    audited(admin, &json!({"operation": "CancelQuery", "query_id": "0123456789abcdef"}));
}
