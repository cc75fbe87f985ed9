//! No command gives a credential more access than it names.

use annals_suite::harness::{Cli, Folder, errors, one_line, printed, wait_until};

use super::{SCHEMA, TITLES, cluster, fails};
use crate::compatibility::{copy, home};

const POLICY: &str = r#"--read-policy '(doc/read? ?e "acme")'"#;
const RESTRICTED: &str = r#"["a"]"#;
const EVERYTHING: &str = r#"["a" "b"]"#;
const DENIED: &str = "ROLE_MISSING";

/// Waits until `caller` reads these titles in `database`, or gets this error.
#[track_caller]
fn reads(caller: &Cli, database: &str, expected: &str) {
    wait_until(&format!("a query of {database} gives {expected}"), || {
        let output = caller.output(&["query", database, TITLES]);
        one_line(&printed(&output)) == expected || errors(&output).contains(expected)
    });
}

#[track_caller]
fn is_rejected(shell: &Cli, line: &str, cause: &str) {
    fails(shell, line, 12, "ACCESS_WIDENED");
    fails(shell, line, 12, cause);
}

/// Issues a certificate with `rights`, and returns a shell that uses it.
fn certified(admin: &Cli, pki: &str, name: &str, rights: &str) -> Cli {
    admin.ok(&format!("cert client {name} --dir {pki} {rights}"));
    let [cert, key] = ["pem", "key"].map(|suffix| admin.file(&format!("{pki}/client-{name}.{suffix}")));
    admin.with_env(&[("ANNALS_CERT", &cert), ("ANNALS_KEY", &key)])
}

/// Deletes `database`, and returns the root that recovers it.
fn delete(admin: &Cli, database: &str) -> String {
    let notes = errors(&admin.output(&["db", "delete", database]));
    let command = notes.lines().find(|line| line.contains("db undelete")).expect("it can be undone");
    command.rsplit(' ').next().expect("a root").to_owned()
}

fn delete_and_undelete(admin: &Cli, database: &str) {
    admin.ok(&format!("db undelete {database} {}", delete(admin, database)));
}

#[test]
fn a_credential_names_its_role_and_its_databases() {
    let (_folder, admin, _server) = cluster("--memory");
    fails(&admin, "cert client a --dir .annals/pki", 2, "--role");
    for command in
        ["cert client a --dir .annals/pki", "access key create a", "access grant create a --principal jwt:a"]
    {
        for role in ["reader", "writer"] {
            fails(&admin, &format!("{command} --role {role}"), 2, "--database");
        }
    }
    fails(&admin, "cert client a --dir .annals/pki --role admin --database *", 12, "omit --database");
    reads(&certified(&admin, ".annals/pki", "all", "--role reader --database *"), "docs", EVERYTHING);
    reads(&admin.with_key(&admin.ok("access key create all --role reader --database *")), "docs", EVERYTHING);
}

#[test]
fn a_policy_is_lifted_only_by_a_change_that_names_it() {
    let (_folder, admin, _server) = cluster("--memory");
    let acme =
        admin.with_key(&admin.ok(&format!("access key create acme --role reader --database docs {POLICY}")));
    admin.ok(&format!("access grant create users --principal jwt:* --role reader --database docs {POLICY}"));
    let exported = admin.ok("access export");
    let wide = r#"{"name": "wide", "principal": "key:acme", "role": "reader", "databases": []},"#;
    admin.write("wide.json", exported.replace("\"grants\": [", &format!("\"grants\": [{wide}")));
    let replace = "access grant create key:acme --principal key:acme --role writer --database docs --replace";
    for (line, policy) in [
        (replace, "key:acme"),
        ("access grant create g --principal key:acme --role reader --database d*", "key:acme"),
        ("access grant create g --principal key:acme --role admin --lift users", "key:acme"),
        ("access grant create g --principal jwt:ana --role reader --database docs", "users"),
        ("access grant create g --principal jwt:* --when group=staff --role reader --database *", "users"),
        ("access import wide.json", "key:acme"),
    ] {
        is_rejected(&admin, line, &format!("--lift {policy}"));
    }
    assert_eq!(admin.ok("access export"), exported);
    reads(&acme, "docs", RESTRICTED);
    admin.ok(&format!("{replace} --lift key:acme"));
    reads(&acme, "docs", EVERYTHING);
}

#[test]
fn a_policy_protects_the_copies_of_its_database() {
    let (_folder, admin, _server) = cluster("");
    let bob = certified(&admin, ".annals/pki", "bob", "--role reader --database *");
    admin.ok(&format!("access grant create bob --principal cert:bob --role reader --database docs {POLICY}"));
    admin.ok(&format!("access key create acme --role reader --database docs {POLICY}"));
    admin.ok("access grant create tests --principal key:acme --role reader --database test-*");
    admin.ok("backup docs backups");
    for copy in ["fork docs", "restore backups docs --as"] {
        is_rejected(&admin, &format!("{copy} test-1"), "the policy of the grant key:acme");
    }
    admin.ok("fork docs forked");
    admin.ok("restore backups docs --as restored");
    is_rejected(&admin, "fork forked test-1", "the policy of the grant key:acme");
    reads(&bob, "docs", RESTRICTED);
    ["forked", "restored"].iter().for_each(|copy| reads(&bob, copy, DENIED));

    admin.ok("access grant remove bob");
    reads(&bob, "docs", DENIED);
    reads(&certified(&admin, ".annals/pki", "bob", "--role admin"), "docs", DENIED);
    admin.create("other", SCHEMA);
    admin.ok("fork other test-2");
    delete_and_undelete(&admin, "test-2");
}

#[test]
fn a_later_grant_for_a_copy_must_name_the_policy_of_its_source() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    ["docs", "other"].iter().for_each(|name| folder.create(name, SCHEMA));
    let acme = folder
        .with_key(&folder.ok(&format!("access key create acme --role reader --database docs {POLICY}")));
    folder.ok("backup docs backups");
    for line in
        ["fork docs docs-old", "fork docs-old second", "restore backups docs --as restored", "fork other tmp"]
    {
        folder.ok(line);
    }
    dev.kill();

    let _dev = folder.dev(&[]);
    let grant = |name: &str, databases: &str| {
        format!("access grant create {name} --principal key:acme --role reader --database {databases}")
    };
    for databases in ["docs-*", "second", "restored"] {
        is_rejected(&folder, &grant("g", databases), "the policy of the grant key:acme in the copy");
    }
    folder.ok(&grant("tests", "test-*"));
    folder.ok("fork tmp test-1");
    folder.ok("backup tmp backups");
    folder.ok("restore backups tmp --as test-2");
    reads(&acme, "test-2", EVERYTHING);

    folder.ok(&format!("{} --lift key:acme", grant("lifted", "second")));
    delete_and_undelete(&folder, "second");
    reads(&acme, "second", EVERYTHING);
    let root = delete(&folder, "restored");
    folder.ok(&grant("next", "restored"));
    is_rejected(&folder, &format!("db undelete restored {root}"), "the policy of the grant key:acme");
    folder.create("restored", SCHEMA);
}

#[test]
fn a_name_in_a_certificate_opens_only_the_database_that_it_was_issued_for() {
    let (_folder, admin, _server) = cluster("");
    let issue = |name, rights| certified(&admin, ".annals/pki", name, rights);
    let [former, both] = [
        issue("former", "--role reader --database trial"),
        issue("both", "--role reader --database trial docs"),
    ];
    let owner = issue("owner", "--role admin --database trial");
    admin.create("trial", SCHEMA);
    admin.ok("backup trial backups");
    delete_and_undelete(&admin, "trial");
    for _ in 0..2 {
        admin.ok("db delete trial");
        admin.ok("restore backups trial");
        reads(&former, "trial", EVERYTHING);
    }

    admin.ok("db delete trial");
    let next = issue("next", "--role reader --database trial");
    owner.create("trial", SCHEMA);
    for caller in [&former, &both] {
        reads(caller, "trial", "may be for an earlier database called trial");
    }
    reads(&former, "docs", DENIED);
    reads(&both, "docs", EVERYTHING);
    [&next, &owner].iter().for_each(|caller| reads(caller, "trial", EVERYTHING));
    admin.ok("access grant create both --principal cert:both --role reader --database trial");
    reads(&both, "trial", EVERYTHING);
    admin.ok("access grant remove both");

    admin.ok("db delete trial");
    admin.ok("restore backups trial");
    [&next, &owner].iter().for_each(|caller| reads(caller, "trial", DENIED));
}

#[test]
fn a_restored_cluster_remembers_its_copies_and_reused_names() {
    let ((_old, admin, _first), folder) = (cluster(""), Folder::empty());
    copy(admin.file(".annals/pki").as_ref(), &folder.path().join("pki")).expect("a writable folder");
    let _dev = folder.dev(&[]);
    let former = certified(&folder, "pki", "former", "--role reader --database trial gone docs");
    admin.ok(&format!("access key create acme --role reader --database docs {POLICY}"));
    for line in ["db create trial", "db delete trial", "fork docs trial", "db create gone", "db delete gone"]
    {
        admin.ok(line);
    }
    let backups = folder.file("backups");
    admin.ok(&["backup", "--all", backups.as_str()]);
    folder.ok("restore --all backups");
    assert_eq!(folder.ok("access export"), admin.ok("access export"));
    folder.create("gone", SCHEMA);
    ["trial", "gone"].iter().for_each(|name| reads(&former, name, DENIED));
    reads(&former, "docs", EVERYTHING);
    is_rejected(
        &folder,
        "access grant create g --principal key:acme --role reader --database trial",
        "--lift key:acme",
    );
}

#[test]
fn an_export_without_deletions_opens_only_existing_and_restored_databases() {
    let ((_old, admin, _first), (_new, restored, _second)) = (cluster(""), cluster(""));
    admin.create("shop", SCHEMA);
    let key =
        admin.ok("access key create app --role reader --database docs --database shop --database trial");
    admin.ok(&["backup", "shop", restored.file("backups").as_str()]);
    restored.write("access.json", admin.ok("access export").replace("\"format\": 2", "\"format\": 1"));
    restored.ok("access import access.json");
    is_rejected(&restored, "db create trial", "access grant confirm key:app --database trial");
    restored.ok("restore backups shop");
    ["docs", "shop"].iter().for_each(|name| reads(&restored.with_key(&key), name, EVERYTHING));
}

#[test]
fn an_undeletion_under_another_name_lifts_no_policy_after_a_restart() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    folder.create("firm-1", SCHEMA);
    let key = folder.ok(&format!("access key create acme --role reader --database firm-* {POLICY}"));
    folder.ok("access grant create tests --principal key:acme --role reader --database test-*");
    let root = delete(&folder, "firm-1");
    let renaming = format!("db undelete test-1 {root}");
    is_rejected(&folder, &renaming, "the policy of the grant key:acme");
    dev.kill();

    let _dev = folder.dev(&[]);
    is_rejected(&folder, &renaming, "the policy of the grant key:acme");
    folder.ok(&format!("db undelete firm-1 {root}"));
    reads(&folder.with_key(&key), "firm-1", RESTRICTED);
}

#[test]
fn the_grants_of_a_deleted_database_apply_only_to_its_restore() {
    let (_folder, admin, _server) = cluster("");
    let former = admin.with_key(&admin.ok("access key create former --role reader --database trial"));
    admin.create("trial", SCHEMA);
    admin.ok("backup --all backups");
    admin.ok("db delete trial");
    for line in ["db create trial", "fork docs trial", "restore backups docs --as trial"] {
        is_rejected(&admin, line, "access grant confirm key:former --database trial");
    }
    admin
        .ok("access grant create key:former --principal key:former --role writer --database trial --replace");
    is_rejected(&admin, "db create trial", "key:former");
    admin.ok("restore backups trial");
    reads(&former, "trial", EVERYTHING);
    delete_and_undelete(&admin, "trial");
    reads(&former, "trial", EVERYTHING);
    admin.ok("db delete trial");

    admin.ok("access grant confirm key:former --database trial");
    admin.create("trial", SCHEMA);
    reads(&former, "trial", EVERYTHING);
    admin.ok("db delete trial");
    is_rejected(&admin, "restore backups trial", "key:former");

    admin.ok("access key revoke former");
    let owner = admin.with_key(&admin.ok("access key create owner --role admin --database trial"));
    for _ in 0..2 {
        owner.ok("db create trial");
        owner.ok("db delete trial");
    }
    is_rejected(&admin, "db create trial", "key:owner");
}

#[test]
fn an_export_carries_every_restriction_into_a_new_cluster() {
    let ((_old, admin, _first), (_new, restored, _second)) = (cluster("--memory"), cluster("--memory"));
    let reader = "--role reader --database docs";
    admin.ok(&format!("access grant create bob --principal cert:bob {reader} {POLICY}"));
    admin.ok("access grant remove bob");
    admin.ok(&format!("access grant create users --principal jwt:* {reader} {POLICY}"));
    admin.ok(&format!("access grant create staff --principal jwt:ana {reader} --lift users"));
    admin.ok("access key create former --role reader --database trial");
    restored.write("early.json", admin.ok("access export"));
    admin.ok("db create trial");
    admin.ok("db delete trial");
    let exported = admin.ok("access export");
    restored.write("access.json", &exported);

    restored.ok("db create trial");
    is_rejected(&restored, "access import access.json", "deleted database 'trial'");
    restored.ok("db delete trial");
    // The history of the name remains that of the later deletion.
    let export =
        |shell: &Cli| serde_json::from_str::<serde_json::Value>(&shell.ok("access export")).expect("JSON");
    let mut expected = export(&admin);
    expected["name_histories"] = export(&restored)["name_histories"].clone();
    for file in ["access.json", "access.json", "early.json"] {
        restored.ok(&["access", "import", file]);
        assert_eq!(export(&restored), expected);
    }
    reads(&certified(&restored, ".annals/pki", "bob", reader), "docs", DENIED);
    is_rejected(&restored, "db create trial", "key:former");
}

#[test]
fn the_grants_of_an_earlier_cluster_version_are_covered() {
    let folder = Folder::empty();
    copy(&home().join("format-12/killed"), folder.path()).expect("the frozen data is there");
    let _dev = folder.dev(&[]);
    assert!(folder.json("cluster status")["cluster_version"].as_u64() < Some(6));
    for name in ["docs", "trial"] {
        folder.create(name, SCHEMA);
    }
    let bob = certified(&folder, "pki", "bob", "--role reader --database *");
    folder
        .ok(&format!("access grant create bob --principal cert:bob --role reader --database docs {POLICY}"));
    folder.ok("access key create former --role reader --database trial");
    reads(&bob, "trial", DENIED);
    delete_and_undelete(&folder, "trial");
    folder.ok("db delete trial");
    is_rejected(&folder, "access grant remove bob", "annals cluster finalize");
    is_rejected(&folder, "db create trial", "key:former");
    let exported = folder.ok("access export");
    assert!(!exported.contains("deleted_databases") && !exported.contains("restricted_certificates"));

    folder.ok("cluster finalize");
    is_rejected(&folder, "db create trial", "key:former");
    folder.ok("access grant remove bob");
    reads(&bob, "docs", DENIED);
}
