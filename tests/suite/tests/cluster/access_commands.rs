//! `annals access` and Datomic's peer server flags, as a new user types them; and the Rust client's credentials.

mod stale_rules;
mod tokens;
mod widening;

use std::sync::{Arc, Mutex};

use annals_client::{Bearer, Client, Code, Outcome, Profile, Read, StreamOptions, TxId};
use annals_suite::harness::{Cli, Folder, Process, assert_exit, errors, eventually, wait_until};
use annals_wire::v1;
use annals_wire::v1::access_change::Change;
use serde_json::{Value, json};

use crate::issuer::Issuer;

const SCHEMA: &str = r#"
[{:db/ident :doc/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :doc/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]
[{:db/ident :doc/read? :db/fn {:params [?e ?tenant] :where [[?e :doc/tenant ?tenant]]}}]
[{:doc/title "a" :doc/tenant "acme"} {:doc/title "b" :doc/tenant "beta"}]"#;
const TITLES: &str = "[:find [?title ...] :where [_ :doc/title ?title]]";

/// Checks the exit code and the message of a command that fails. No error shows the secret `hunter2`.
#[track_caller]
fn fails(shell: &Cli, line: &str, code: i32, expected: &str) {
    let output = shell.output(line);
    assert_exit(&output, code, expected);
    assert!(output.stdout.is_empty() && !errors(&output).contains("hunter2"), "{line}: {output:?}");
}

/// Waits until a change has reached the server, and `line` has this exit code.
fn until(shell: &Cli, line: &str, code: i32) {
    wait_until(&format!("'{line}' exits with {code}"), || shell.output(line).status.code() == Some(code));
}

/// Starts a server, and returns it with its announcement.
fn announced(shell: &Cli, line: &str) -> (Process, String) {
    let server = shell.launch(line);
    let announcement = server.output.until("Ctrl-C").expect(line);
    (server, announcement)
}

/// Starts `annals dev` with the database `docs` in a new directory. The server stops before that is removed.
fn cluster(flags: &str) -> (Folder, Cli, Process) {
    let folder = Folder::empty();
    let admin = folder.shell();
    for name in ["main", "pool"] {
        admin.write(&format!("{name}.json"), Issuer(name).key_set());
    }
    let server = admin.start(&format!("dev --listen 127.0.0.1:0 {flags}"));
    admin.create("docs", SCHEMA);
    (folder, admin, server)
}

/// Writes a profile with the endpoints and the CA of the running server.
fn write_profile(shell: &Cli, file: &str, credential: &str) {
    let profile = Profile::load(&shell.path().join(".annals/profile.toml"));
    let Profile { endpoints, transactors, ca, .. } = profile.expect("the server is ready");
    shell.write(
        file,
        format!("endpoints = {endpoints:?}\ntransactors = {transactors:?}\nca = {ca:?}\n{credential}\n"),
    );
}

#[test]
fn a_key_reads_one_tenant_until_it_is_revoked() {
    let (_folder, admin, _server) = cluster("--memory");
    let create = "access key create acme --role reader --database docs --expires 90d --claim tenant=acme \
                  --read-policy '(doc/read? ?e ?claim/tenant)'";
    let created = admin.output(create);
    assert!(!errors(&created).contains("warning"), "{}", errors(&created));
    let key = String::from_utf8(created.stdout).unwrap();
    assert!(key.starts_with("annals_") && key.split_whitespace().count() == 1, "{key}");
    let (acme, titles) = (admin.with_key(&key), format!("query docs '{TITLES}'"));
    assert_eq!(acme.ok(&titles), "[\"a\"]\n");
    assert_eq!(acme.json("access whoami")["principal"], "key:acme");
    assert_eq!(acme.ok("db list"), "docs\n");
    fails(&acme, "access key list", 13, "ROLE_MISSING");
    fails(&admin.with_key(""), &titles, 12, "ANNALS_ACCESS_KEY: the access key is empty");
    fails(&admin.with_key("annals_hunter2"), &titles, 13, "UNAUTHENTICATED");

    let checked =
        admin.json(r#"access check key:acme docs --entity '[:doc/title "a"]' --entity '[:doc/title "b"]'"#);
    let visible: Vec<&Value> =
        checked["facts"].as_array().unwrap().iter().map(|fact| &fact["visible"]).collect();
    assert_eq!((&checked["role"], json!(visible)), (&json!("reader"), json!([true, true, false, false])));

    fails(&admin, create, 16, "--like acme");
    let next = admin.ok("access key create acme-2 --like acme");
    admin.ok("access key revoke acme");
    until(&acme, &titles, 13);
    assert_eq!(admin.with_key(&next).ok(&titles), "[\"a\"]\n");
    fails(&admin, "access key create acme --role admin", 16, "belongs to the key acme-2");
    fails(&admin, "access key revoke acme2", 15, "did you mean acme-2?");
    fails(&admin, "access key revoke annals_hunter2", 15, "ACCESS_NOT_FOUND");
    let listed = &admin.json("access key list")[0];
    assert_eq!((&listed["name"], &listed["principal"]), (&json!("acme-2"), &json!("key:acme")));
    assert_eq!((&listed["databases"], &listed["claims"]), (&json!(["docs"]), &json!({"tenant": "acme"})));
    assert!(listed["expires"].as_str() > listed["created"].as_str(), "{listed}");

    // The key takes precedence over the certificate in the same file.
    let credential =
        format!("cert = '.annals/pki/client.pem'\nkey = '.annals/pki/client.key'\naccess_key = {next:?}");
    write_profile(&admin, "app.toml", &credential);
    assert_eq!(admin.json("--profile app.toml access whoami")["credential"], "access key acme-2");
    let shown = admin.ok("config show app.toml") + &admin.ok("doctor --config app.toml");
    assert!(shown.contains("responds in") && !shown.contains(next.trim()), "{shown}");
    write_profile(&admin, "nobody.toml", "");
    fails(&admin, "--profile nobody.toml db list", 13, "the profile has no credential");
}

#[test]
fn policy_mistakes_get_a_warning() {
    let (_folder, admin, _server) = cluster("--memory");
    let function =
        "[{:db/ident :doc/typo? :db/fn {:params [?e ?tenant] :where [[?e :doc/tenant ?tennant]]}}]";
    admin.write("typo.edn", function);
    fails(&admin, "transact docs typo.edn", 12, "?tennant");
    admin.write("typo.edn", function.replace("?tennant", "?customer"));
    admin.ok("transact docs typo.edn");
    let policy = r#"--read-policy '(doc/read? ?e "acme")'"#;
    for (line, warning) in [
        (
            r#"access key create a --role reader --database do* --read-policy '(doc/typo? ?e "a")'"#,
            "?tenant is not used",
        ),
        (
            "access key create b --role reader --database docs --claim n:=7 --read-policy '(doc/read? ?e ?claim/n)'",
            "?tenant must be of the type string",
        ),
        (&format!("access grant create bob --principal cert:bob --role writer --database docs {policy}"), ""),
    ] {
        let output = admin.output(line);
        let errors = errors(&output);
        assert!(output.status.success() && errors.contains(warning), "{line}: {errors}");
        assert_eq!(errors.contains("warning"), !warning.is_empty(), "{line}: {errors}");
    }
    let checked = admin.ok("access check key:a docs");
    assert!(
        checked.lines().any(|line| line.starts_with("warning ") && line.contains("?customer")),
        "{checked}"
    );
}

#[test]
fn likely_mistakes_get_a_warning_or_an_error() {
    let (_folder, admin, _server) = cluster("--memory");
    let warns = |line: &str, expected: &str| assert_exit(&admin.output(line), 0, expected);
    warns("access grant create early --principal key:late --role admin", "no key has the principal key:late");
    let late = "access key create late --role reader --database docs --expires 90d";
    fails(&admin, late, 12, "existing grant early: admin on all databases");
    admin.ok("access grant remove early");
    admin.ok(late);
    admin.ok("access key create later --like late");
    let exported: Value = serde_json::from_str(&admin.ok("access export")).unwrap();
    assert_eq!(exported["keys"][1]["expires_ms"].as_i64().unwrap() % 1000, 0);
    let (rights, policy) = ("--role writer --database docs --read-policy", "'(doc/read? ?e ?claim/tenant)'");
    warns(&format!("access key create typo --claim tenat=acme {rights} {policy}"), "has no claim tenant");
    warns(
        &format!("access grant create few --principal jwt:* {rights} '(doc/read? ?e)'"),
        "cannot be evaluated",
    );
    fails(
        &admin,
        "access grant create some --principal jwt:a* --role reader --database docs",
        12,
        "only jwt:* is a wildcard",
    );

    fails(&admin, "access cert revoke .annals/pki/ca.pem", 12, "is a CA certificate");
    fails(&admin, "access cert revoke cafe", 12, "--force");
    admin.ok("access cert revoke cafe --force");
    let entity = r#"[:doc/tenant "acme"]"#;
    fails(
        &admin,
        &format!("access check key:typo docs --entity 1 --entity '{entity}'"),
        12,
        &format!("| {entity}"),
    );
    let missing = admin.command("db list").env("ANNALS_ACCESS_KEY_FILE", "nofile").output().unwrap();
    assert!(
        errors(&missing).contains("nofile") && !errors(&missing).contains("annals dev"),
        "{}",
        errors(&missing)
    );

    let key = admin.ok(&format!("access key create acme --claim tenant=acme {rights} {policy}"));
    let acme = admin.with_key(&key);
    fails(&acme, "backup docs copy", 13, "--role admin and without --database");
    assert!(!admin.path().join("copy").exists());
    fails(&acme, &format!("query other '{TITLES}'"), 13, "--role reader --database other");
    acme.ok("export docs mine.csv --only doc");
    assert_eq!(admin.read("mine.csv").lines().count(), 2);
    acme.ok("import docs mine.csv");
}

#[test]
fn grants_and_revocations_come_back_in_a_new_cluster() {
    let ((_old, admin, _first), new) = (cluster("--memory"), Folder::empty());
    let restored = new.shell();
    let _second = restored.start("dev --memory --listen 127.0.0.1:0");
    admin.ok("cert client bob --dir .annals/pki --role none");
    write_profile(
        &admin,
        "bob.toml",
        "cert = '.annals/pki/client-bob.pem'\nkey = '.annals/pki/client-bob.key'",
    );
    let titles = format!("--profile bob.toml query docs '{TITLES}'");
    fails(&admin, &titles, 13, "ROLE_MISSING");
    let grant = "access grant create bob --principal cert:bob --role reader --database docs";
    let warned = errors(&admin.output(&format!("{grant} --database dcos --read-policy '(doc/raed? ?e)'")));
    assert!(
        warned.contains("no stored function doc/raed?") && warned.contains("dcos was not found"),
        "{warned}"
    );
    fails(&admin, grant, 16, "ACCESS_EXISTS");
    admin.ok(&format!("{grant} --replace --lift bob"));
    until(&admin, &titles, 0);
    fails(&admin, "access cert revoke .annals/pki/client.pem", 12, "--force");
    admin.ok("access cert revoke .annals/pki/client-bob.pem");
    until(&admin, &titles, 13);
    admin.ok("access grant create eu --principal jwt:* --role writer --database eu-* --when level:=3 --read-policy '(a/b ?e)'");
    fails(&admin, "access grant remove us", 15, "ACCESS_NOT_FOUND");
    let key = admin.ok("access key create ops --role admin");
    admin.with_key(&key).ok("access rotate-token-secret");
    assert_eq!(admin.with_key(&key).ok("cluster finalize"), "the cluster version is already 6\n");
    assert_eq!(admin.json("cluster status")["cluster_version"], 6);

    let exported = admin.ok("access export");
    assert!(!exported.contains(key.trim()));
    restored.write("typo.json", exported.replace("\"when\"", "\"wehn\""));
    fails(&restored, "access import typo.json", 12, "at line");
    restored.write("role.json", exported.replace("\"writer\"", "\"owner\""));
    fails(&restored, "access import role.json", 12, "entry 2 of grants");
    // As the redirection of Windows PowerShell saves it.
    let text = format!("\u{feff}{}", exported.replace('\n', "\r\n"));
    restored.write("access.json", text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>());
    assert_eq!(errors(&restored.output("access import access.json")), "added 6 entries; 0 already existed\n");
    assert_eq!(errors(&restored.output("access import access.json")), "added 0 entries; 6 already existed\n");
    assert_eq!(restored.with_key(&key).ok("access export"), exported);

    let grant =
        |n| json!({"name": format!("{n:0100}"), "principal": "jwt:*", "role": "reader", "databases": []});
    restored.write(
        "many.json",
        json!({"format": 1, "grants": (0..2500).map(grant).collect::<Value>()}).to_string(),
    );
    fails(&restored, "access import many.json", 12, "--lift eu");
    let said = errors(&restored.output("access import many.json --lift eu"));
    assert_eq!(said, "added 2500 entries; 0 already existed\n");
}

#[test]
fn an_admin_key_backs_up_and_the_variable_does_not_affect_local_servers() {
    let folder = Folder::empty();
    let (admin, stray) = (folder.shell(), folder.shell().with_key("stray:hunter2"));
    let _server = stray.start("dev --listen 127.0.0.1:0 --peers 2 --sample -a app,s:1");
    assert_eq!(admin.with_key("app:s:1").json("access whoami")["principal"], "pair:app");
    let key = admin.ok("access key create backups --role admin");
    admin.with_key(&key).ok("backup sample copy");
    assert_eq!(
        stray.ok("--store copy query sample '[:find ?c . :where [?e :release/code ?c] [(= ?c \"BK-117\")]]'"),
        "\"BK-117\"\n"
    );
    for entry in std::fs::read_dir(folder.path().join(".annals")).unwrap() {
        assert!(!std::fs::read_to_string(entry.unwrap().path()).unwrap_or_default().contains("app,s"));
    }
}

#[test]
fn datomics_command_starts_in_an_empty_directory() {
    let folder = Folder::empty();
    let shell = folder.shell();
    shell.write("pairs", "\u{feff}# applications\r\nold,hunter2\r\n");
    let line = "peer-server -h localhost -p 0 -a myaccesskey,mysecret --auth-file pairs -d hello,datomic:mem://hello";
    let (server, announcement) = announced(&shell, line);
    assert!(
        announcement.contains(".annals/pki/ca.pem") && !announcement.contains("mysecret"),
        "{announcement}"
    );
    let user = shell.with_key("myaccesskey:mysecret");
    shell.write("schema.edn", SCHEMA);
    user.ok("transact hello schema.edn");
    assert_eq!(user.ok("query hello '[:find (count ?e) . :where [?e :doc/title]]'"), "2\n");
    assert_eq!(user.ok("db list"), "hello\n");
    let status = user.ok("status");
    assert!(status.contains("hello") && !status.contains("unreachable"), "{status}");
    fails(&user, "cluster status", 13, "not key pairs or JWTs");
    fails(&user, "db create other", 13, "ROLE_MISSING");
    fails(&shell.with_key("myaccesskey:hunter2"), "db list", 13, "UNAUTHENTICATED");
    shell.with_key("old:hunter2").ok("db list");
    shell.write("pairs", "new,hunter2\n");
    until(&shell.with_key("old:hunter2"), "db list", 13);
    shell.with_key("new:hunter2").ok("db list");

    // The directory is in use, so a second server must leave it alone.
    let (_second, announcement) = announced(&shell, "peer-server -p 0 --no-auth -d other,mem");
    assert!(announcement.contains("--profile"), "{announcement}");
    assert_eq!(user.ok("db list"), "hello\n");
    assert_eq!(server.terminate(), Some(0));
}

#[test]
fn a_transient_server_leaves_the_data_of_annals_dev_alone() {
    let folder = Folder::empty();
    let shell = folder.shell();
    let dev = shell.start("dev --listen 127.0.0.1:0");
    shell.ok("db create kept");
    shell.write("peer.toml", shell.read(".annals/peer-1.toml"));
    let (configured, announcement) =
        announced(&shell, "peer-server --config peer.toml -a me,secret -d mine,mem");
    let endpoint = announcement.lines().next().unwrap().strip_prefix("ready at ").unwrap();
    shell.write(
        "mine.toml",
        format!("endpoints = ['{endpoint}']\nca = '.annals/pki/ca.pem'\naccess_key = 'me:secret'"),
    );
    assert_eq!(shell.ok("--profile mine.toml db list"), "mine\n");
    assert_eq!((configured.terminate(), dev.terminate()), (Some(0), Some(0)));

    let transient = shell.start("peer-server -p 0 -d hello,mem");
    assert_eq!(shell.ok("db list"), "hello\n");
    assert_eq!(transient.terminate(), Some(0));
    let _dev = shell.start("dev --listen 127.0.0.1:0 --no-auth");
    write_profile(&shell, "nobody.toml", "");
    shell.ok("--profile nobody.toml db create more");
    shell.ok("--profile nobody.toml query more '[:find ?e . :where [?e :db/ident :db/doc]]'");
    assert_eq!(shell.ok("--profile nobody.toml db list"), "kept\nmore\n");
}

#[test]
fn invalid_flags_are_rejected_without_showing_secrets() {
    let folder = Folder::empty();
    let shell = folder.shell().with_key("me:hunter2");
    for line in ["peer-server -h", "peer-server --help"] {
        let help = shell.ok(line);
        assert!(help.contains("--db <NAME[,URI]>") && !help.contains("hunter2"), "{help}");
    }
    fails(
        &shell,
        "peer-server -p 0 -d a,datomic:dev://localhost:4334/a?password=hunter2",
        12,
        "Datomic's dev storage",
    );
    fails(&shell, "peer-server -p 0 -d a_b,mem", 12, "DB_NAME");
    fails(&shell, "peer-server -p 0 -d a,mem -d b", 12, "cannot serve both");
    fails(&shell, "dev --listen 127.0.0.1:0 -a hunter2", 12, "key,secret");
    fails(&shell, "dev --listen 127.0.0.1:0 -a a,hunter2,c", 12, "more than one comma");
    fails(&shell, "access key create k --role admin --expires 90", 2, "90d");
    fails(&shell, "access key create k --like j --database d", 2, "cannot be used with");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refreshed_credential_applies_to_every_kind_of_call() {
    let folder = Folder::serving(&["--memory"]);
    let admin = folder.client();
    let options =
        v1::DatabaseOptions { schema_flexibility: v1::SchemaFlexibility::Read.into(), keep_history: None };
    admin.create_database("notes", options, false).await.unwrap();
    let grant = |role: v1::AccessRole| v1::Grant {
        role: role.into(),
        databases: vec!["*".into()],
        ..v1::Grant::default()
    };
    let writer = admin.create_access_key("writer", grant(v1::AccessRole::Writer)).await.unwrap();
    let reader = admin.create_access_key("reader", grant(v1::AccessRole::Reader)).await.unwrap();
    let current = Arc::new(Mutex::new(writer.clone()));
    let source = current.clone();
    let bearer = Bearer::refreshed_by(move || Ok(source.lock().unwrap().clone()));
    let client = Client::with_bearer(&folder.profile(), bearer).unwrap();
    client.transact("notes", "[{:note/n 1}]").await.unwrap();
    let mut stream = client.transact_stream("notes", StreamOptions::default());
    stream.send(TxId::random(), "[{:note/n 2}]").await.unwrap();
    assert!(matches!(stream.next().await, Ok(Some((_, Outcome::Committed(_))))));

    // The shared call of the first transaction is still open, with the writer's key.
    *current.lock().unwrap() = reader;
    assert_eq!(client.transact("notes", "[{:note/n 3}]").await.unwrap_err().code(), Code::RoleMissing);
    let sum = client.query("notes", "[:find (sum ?n) . :where [_ :note/n ?n]]", &[], &Read::default()).await;
    assert_eq!(sum.unwrap().answer().await.unwrap().as_long(), Some(3));

    *current.lock().unwrap() = writer;
    admin.update_access(vec![Change::RevokeKey("writer".to_owned())]).await.unwrap();
    eventually("the key is revoked", async || client.who_am_i().await.err().ok_or("it is accepted")).await;
    let outcome = async {
        stream.send(TxId::random(), "[{:note/n 4}]").await?;
        stream.next().await
    };
    // The client cannot tell whether the call ended before or after it sent the transaction.
    let error = outcome.await.unwrap_err();
    assert_eq!(error.code(), Code::UnknownOutcome);
    assert!(error.message().ends_with("has been revoked"), "{error}");
}
