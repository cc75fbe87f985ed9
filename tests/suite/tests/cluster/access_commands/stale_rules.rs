//! A peer server that cannot learn of revocations serves only what an admin needs for a recovery.

use annals_suite::harness::{Folder, Signal, errors, signal, wait_until};
use serde_json::Value;

use super::{SCHEMA, TITLES};

#[test]
fn without_a_majority_an_admin_saves_the_log_and_is_audited() {
    let folder = Folder::empty();
    let audit = format!("audit.file={}", folder.file("audit.log"));
    let _dev =
        folder.dev(&["--nodes", "3", "--peers", "1", "--set", "auth.stale_after_ms=3000", "--set", &audit]);
    folder.create("docs", SCHEMA);
    folder.ok("cert client bob --dir pki --role reader --database *");
    let [cert, key] = ["pem", "key"].map(|suffix| folder.file(&format!("pki/client-bob.{suffix}")));
    let bob = folder.with_env(&[("ANNALS_CERT", &cert), ("ANNALS_KEY", &key)]);
    let query = ["query", "docs", TITLES, "--as-of", "3", "--timeout", "1s"];
    bob.ok(&query);
    let log = folder.ok("log docs");
    for member in &folder.json("cluster status")["members"].as_array().expect("a list")[..2] {
        signal(Signal::KILL, member["pid"].as_u64().and_then(|pid| pid.try_into().ok()).expect("a process"));
    }

    wait_until("the certificate is rejected", || errors(&bob.output(&query)).contains("ACCESS_STALE"));
    bob.fails("log docs --timeout 1s", "ACCESS_STALE");
    folder.fails(&query, "ACCESS_STALE");
    assert!(folder.ok("status").contains("docs"));
    assert_eq!(
        (folder.ok("db list --read-level session"), folder.ok("log docs --read-level session")),
        ("docs\n".to_owned(), log)
    );
    let is_recorded = |record: Value| record["operation"] == "Log" && record["stale_rules"] == true;
    wait_until("the read is audited", || {
        folder.read("audit.log").lines().filter_map(|line| serde_json::from_str(line).ok()).any(is_recorded)
    });
}
