//! `annals db undelete` recovers what `annals db delete` has announced, and no more.

use annals_suite::harness::{Folder, PATIENCE, Signal, errors, ok, signal, wait_until};

use crate::excisions::{SECRET, create_with_secret};

const THREE_NODES: [&str; 2] = ["--nodes", "3"];

/// Deletes a database, and returns the standard error.
fn delete(folder: &Folder, name: &str) -> String {
    let output = folder.output(&["db", "delete", name]);
    assert_eq!(ok(&output), "");
    errors(&output)
}

/// The arguments of the command in the standard error of a deletion.
fn printed_command(notes: &str) -> &str {
    notes.lines().find_map(|line| line.strip_prefix("  annals ")).expect(notes)
}

/// Indexes `people`, and makes all later index jobs fail.
async fn index_for_the_last_time(folder: &Folder) {
    folder.client().checkpoint("people", PATIENCE).await.expect("it is indexed");
    for prefix in 0..=u8::MAX {
        // This fails for the few directories that exist. A job writes several segments, so it needs another one too.
        drop(std::fs::write(folder.file(&format!("store/seg/{prefix:02x}")), ""));
    }
}

#[test]
fn a_database_is_recovered_after_a_restart_without_its_excised_data() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    let excision = create_with_secret(&folder);
    folder.transact("people", &format!("{excision} [{{:db/doc \"kept\"}}]"));
    let log = folder.ok("log people");
    let notes = delete(&folder, "people");
    assert!(notes.contains("at t 3, run this within 15m") && !notes.contains("warning"), "{notes}");
    dev.kill();

    let _dev = folder.dev(&[]);
    assert_eq!(folder.shell().ok(printed_command(&notes)), "recovered people at t 3\n");
    assert_eq!(folder.ok("log people"), log);
    assert!(!folder.ok("datoms people eavt --history").contains(SECRET));
    folder.transact("people", "[{:db/doc \"later\"}]");
    folder.shell().fails(printed_command(&notes), "already exists");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_leader_recovers_a_database_from_local_stores() {
    let folder = Folder::empty();
    assert_eq!(folder.dev(&THREE_NODES).terminate(), Some(0));
    ["node-1", "node-2", "node-3", "peer-1"].iter().for_each(|name| folder.use_own_store(name, ""));
    let _dev = folder.dev(&THREE_NODES);
    folder.create("shop", "[{:db/doc \"first\"}] [{:db/doc \"second\"}]");
    let notes = delete(&folder, "shop");
    let status = folder.client().status().await.expect("the status");
    let leader = status.members.iter().find(|member| member.id == status.leader_id.to_string());
    signal(Signal::KILL, leader.expect("a leader").pid);
    assert_eq!(folder.shell().ok(printed_command(&notes)), "recovered shop at t 2\n");
    assert!(folder.ok("log shop").contains("second"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_final_index_names_the_lost_transactions() {
    let folder = Folder::serving(&[]);
    create_with_secret(&folder);
    index_for_the_last_time(&folder).await;
    folder.transact("people", "[{:db/doc \"second\"}] [{:db/doc \"third\"}]");
    let notes = delete(&folder, "people");
    assert!(
        notes.contains("recover it at t 1,") && notes.contains("t 2 to 3 cannot be recovered"),
        "{notes}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_with_excised_data_is_not_offered() {
    let folder = Folder::serving(&[]);
    let excision = create_with_secret(&folder);
    index_for_the_last_time(&folder).await;
    folder.transact("people", &excision);
    let notes = delete(&folder, "people");
    assert!(notes.contains("cannot be undone") && !notes.contains("undelete"), "{notes}");
}

#[test]
fn a_recovery_after_garbage_collection_is_reported_as_too_late() {
    let folder = Folder::empty();
    assert_eq!(folder.dev(&[]).terminate(), Some(0));
    folder.use_own_store("node-1", "[index]\nretain_seconds = 1");
    let dev = folder.dev(&[]);
    folder.create("shop", "[{:db/doc \"first\"}]");
    let notes = delete(&folder, "shop");
    let root = printed_command(&notes).rsplit(' ').next().expect("a root");
    let file = folder.path().join(format!("node-1/store/seg/{}/{root}", &root[..2]));
    folder.create("other", "[]");
    wait_until("the root is collected", || {
        // The last two snapshots of a member keep their roots.
        folder.transact("other", "[]");
        folder.ok("backup other backup");
        !file.exists()
    });
    // This empties the caches.
    dev.kill();
    let _dev = folder.dev(&[]);
    folder.shell().fails(printed_command(&notes), "it is too late");
}
