//! The settings of `annals dev`: `--set`, edits to its files, and its memory budget.

use annals_suite::harness::{Folder, errors, free_addresses, http_get};

#[test]
fn flags_and_edits_apply_within_one_budget() {
    let folder = Folder::empty();
    assert_eq!(folder.dev(&[]).terminate(), Some(0));
    let edited = folder.read("peer-1.toml") + "\n# mine\n[limits]\nrows = 5\n";
    folder.write("peer-1.toml", edited.replace("127.0.0.1:0", "127.0.0.1:1"));
    let [health] = free_addresses();
    let listen = format!("transactor.health_listen={health}");
    let _dev = folder.dev(&["--set", "memory.limit=3GiB", "--set", &listen]);
    assert_eq!(folder.read("peer-1.toml"), edited, "only the address is restored");
    let metrics = http_get(&health, "/metrics");
    for line in [
        // The caches of the whole process.
        "annals_cache_max_bytes{tier=\"memory\"} 805306368",
        "annals_novelty_threshold_bytes 8388608",
        "annals_cache_evictions_total{tier=\"memory\"} 0",
    ] {
        assert!(metrics.lines().any(|known| known == line), "no {line} in {metrics}");
    }
    folder.ok(&["db", "create", "notes"]);
    let output = folder.output(&["query", "notes", "[:find ?n :where [(range 100000) [?n ...]]]"]);
    assert!(errors(&output).contains("ROWS_BUDGET_EXCEEDED"), "{}", errors(&output));
}

#[test]
#[cfg(target_os = "linux")]
fn a_server_with_a_low_memory_limit_uses_no_huge_pages() {
    let folder = Folder::empty();
    let _dev = folder.dev(&["--peers", "2", "--set", "memory.limit=2GiB"]);
    let status: serde_json::Value =
        serde_json::from_str(&folder.ok(&["status", "--format", "json"])).expect("it is JSON");
    for role in ["members", "peers"] {
        let process = std::fs::read_to_string(format!("/proc/{}/status", status[role][0]["pid"]));
        assert!(process.expect("it is running").contains("THP_enabled:\t0"), "{role}");
    }
}

#[test]
fn a_copied_directory_does_not_write_to_the_original() {
    let (original, copied) = (Folder::empty(), Folder::empty());
    let dev = original.dev(&[]);
    original.ok(&["db", "create", "before"]);
    assert_eq!(dev.terminate(), Some(0));
    crate::compatibility::copy(original.path(), copied.path()).expect("it is copied");
    let _dev = copied.dev(&[]);
    copied.ok(&["db", "create", "after"]);
    assert!(copied.ok(&["db", "list"]).contains("before"));
    for file in ["node-1.toml", "peer-1.toml"] {
        assert!(
            !copied.read(file).contains(original.path().to_str().expect("UTF-8")),
            "{}",
            copied.read(file)
        );
    }
}
