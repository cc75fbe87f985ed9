//! The settings of `annals dev`: `--set`, edits to its files, and its memory budget.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use crate::server::{Folder, errors};

fn metrics(address: &str) -> String {
    let (mut socket, mut text) = (TcpStream::connect(address).expect("it listens"), String::new());
    socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").expect("it reads");
    socket.read_to_string(&mut text).expect("it responds");
    text
}

#[test]
fn flags_and_edits_apply_within_one_budget() {
    let folder = Folder::new("dev-settings");
    assert_eq!(folder.dev(&[]).terminate(), Some(0));
    let file = folder.path().join("peer-1.toml");
    let edited = fs::read_to_string(&file).expect("it was written") + "\n# mine\n[limits]\nrows = 5\n";
    fs::write(&file, edited.replace("127.0.0.1:0", "127.0.0.1:1")).expect("the folder is writable");

    let free = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr());
    let health = free.expect("a port is free").to_string();
    let listen = format!("transactor.health_listen={health}");
    let _dev = folder.dev(&["--set", "memory.limit=3GiB", "--set", &listen]);
    assert_eq!(fs::read_to_string(&file).expect("it is kept"), edited, "only the address is restored");
    let metrics = metrics(&health);
    for line in [
        // The caches of the whole process.
        "annals_cache_max_bytes{tier=\"memory\"} 805306368",
        "annals_novelty_threshold_bytes 8388608",
        "annals_cache_evictions_total{tier=\"memory\"} 0",
    ] {
        assert!(metrics.lines().any(|known| known == line), "no {line} in {metrics}");
    }
    assert!(folder.run(&["db", "create", "notes"], "").status.success());
    let output = folder.run(&["query", "notes", "[:find ?n :where [(range 100000) [?n ...]]]"], "");
    assert!(errors(&output).contains("ROWS_BUDGET_EXCEEDED"), "{}", errors(&output));
}
