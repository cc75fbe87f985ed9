//! Durability of one node that is killed under load and restarted, and exclusive use of its data directory.

use annals_suite::harness::{Folder, assert_exit, errors};

use crate::compatibility::{copy, home};
use crate::load::{self, Writers};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_transactions_survive_kill_and_stop() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    let client = folder.client();
    load::create(&client).await;
    let mut writers = Writers::start(&client, 16);
    // The kill comes at another point in each run.
    writers.wait(fastrand::usize(200..1000)).await;
    dev.kill();
    let acknowledged = writers.stop().await;

    let dev = folder.dev(&[]);
    let after_kill = load::counts(&folder.client()).await;
    load::assert_exactly_once(&acknowledged, &after_kill);
    assert_eq!(dev.terminate(), Some(0), "SIGTERM leaves cleanly");

    // Stopping wrote an index; the next start reads its root.
    let dev = folder.dev(&[]);
    assert_eq!(load::counts(&folder.client()).await, after_kill);
    assert_eq!(dev.terminate(), Some(0));
}

#[test]
fn a_second_process_is_kept_out() {
    let folder = Folder::serving(&[]);
    let data = folder.path().to_str().expect("UTF-8");
    assert_exit(&folder.output(&folder.dev_arguments(&[])), 16, data);
    folder.ok("db list");
}

/// Starts `annals dev` on `folder`, which it must refuse: its exit code, and what it said.
fn refused(folder: &Folder) -> (Option<i32>, String) {
    let output = folder.output(&folder.dev_arguments(&[]));
    (output.status.code(), errors(&output))
}

#[test]
fn a_store_that_is_not_mounted_is_told_from_damage() {
    let folder = Folder::empty();
    let (stopped, store) = (home().join("format-1/stopped"), folder.path().join("store"));
    copy(&stopped.join("node-1"), &folder.path().join("node-1")).expect("the frozen data is there");
    let (code, said) = refused(&folder);
    assert_eq!(code, Some(10), "{said}");
    assert!(said.contains("SEGMENT_UNAVAILABLE") && said.contains("mount"), "{said}");
    assert!(!said.contains("DAMAGED_LOG"), "{said}");
    let made = std::fs::read_dir(&store).expect("`annals dev` makes the folder").count();
    assert_eq!(made, 0, "no new store in the place of the old");
    copy(&stopped.join("store"), &store).expect("the frozen store is there");
    assert_eq!(folder.dev(&[]).terminate(), Some(0));
}

#[test]
fn a_damaged_log_is_refused_and_names_the_way_back() {
    let folder = Folder::empty();
    copy(&home().join("format-1/killed"), folder.path()).expect("the frozen data is there");
    let log = std::fs::read_dir(folder.path().join("node-1/raft")).expect("a log").next().expect("a file");
    let log = log.expect("a file").path();
    let mut bytes = std::fs::read(&log).expect("it is ours");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 4;
    std::fs::write(&log, bytes).expect("it is ours");
    let (code, said) = refused(&folder);
    assert_eq!(code, Some(17), "{said}");
    assert!(said.contains("DAMAGED_LOG") && said.contains("annals cluster replace 1"), "{said}");
}
