//! A copy of a cluster's volumes that runs with the shared store of the original deletes nothing there.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use annals_suite::harness::{Folder, Process, Signal, files, free_addresses, signal, wait_until};

use crate::compatibility;

const CONFLICT: &str = "another copy of this cluster";

/// Starts `annals dev` on `folder` with the store of `owner`, and a retention period of one second.
fn start(folder: &Folder, owner: &Folder, options: &[&str]) -> Process {
    let store = format!("store=file://{}", owner.file("store"));
    let settings = ["--set", &store, "--set", "index.retain_seconds=1", "--log-level", "info"];
    folder.dev(&[options, &settings].concat())
}

/// A cluster whose database `shop` is indexed at t 1.
fn original(options: &[&str]) -> (Folder, Process) {
    let folder = Folder::empty();
    let dev = start(&folder, &folder, options);
    folder.ok("db create shop");
    write_and_index(&folder, "shared");
    wait_until("the leader has a mark", || folder.path().join("store/owners").exists());
    (folder, dev)
}

fn write_and_index(folder: &Folder, text: &str) {
    folder.transact("shop", &format!("[{{:db/doc \"{text}\"}}]"));
    folder.ok("backup shop backup");
}

/// Copies everything but the store of a running cluster, and gives the copy another address.
fn snapshot(original: &Folder, dev: &Process) -> Folder {
    let copy = Folder::empty();
    signal(Signal::STOP, dev.pid());
    for file in files(original.path()) {
        let relative = file.strip_prefix(original.path()).expect("it is in the directory");
        let target = copy.path().join(relative);
        if !relative.starts_with("store") && file.is_file() {
            std::fs::create_dir_all(target.parent().expect("it is in a directory")).expect("a directory");
            std::fs::copy(&file, target).expect("a copy");
        }
    }
    signal(Signal::CONT, dev.pid());
    let (config, [address]) = (copy.read("node-1.toml"), free_addresses());
    let listen = config.lines().find_map(|line| line.strip_prefix("listen = ")).expect("an address");
    // This includes `members`, from which the copy's peer server would get the address of the original.
    copy.write("node-1.toml", config.replace(listen, &format!("\"{address}\"")));
    // Otherwise, the copy finds its original running, and does not start.
    let (config, data_dir) = (copy.file("node-1.toml"), format!("data_dir={}", copy.file("node-1")));
    copy.shell().ok(&["cluster", "relocate", "--config", &config, "--set", &data_dir, "--yes"]);
    copy
}

/// Makes the data in the store old enough to be collected, and returns its files.
fn age_store(folder: &Folder) -> Vec<PathBuf> {
    let then = SystemTime::now() - Duration::from_secs(2 * 86_400);
    let data =
        ["seg", "roots", "databases"].map(|part| files(folder.path().join("store").join(part))).concat();
    data.iter().for_each(|file| drop(std::fs::File::open(file).and_then(|file| file.set_modified(then))));
    data
}

fn has_conflict(folder: &Folder) -> bool {
    folder.ok("status --format json").contains("store_conflict")
}

fn await_collection(folder: &Folder) {
    wait_until("garbage collection runs", || folder.output("gc").status.success());
}

/// Waits until the collector has begun and ended this many rounds, each of which the conflict has stopped.
fn await_postponed_rounds(dev: &Process, count: usize) {
    dev.errors.pending();
    (0..=count).for_each(|_| drop(dev.errors.until("garbage collection postponed").expect("a round")));
}

/// Has a copy write, index, delete its database and collect garbage. None of `kept` may disappear.
fn exercise(copy: &Folder, dev: &Process, kept: &[PathBuf]) {
    (0..3).for_each(|round| write_and_index(copy, &format!("drill {round}")));
    wait_until("the copy reports the conflict", || has_conflict(copy));
    copy.ok("db delete shop");
    // They take longer than the retention period, and than the wait for an earlier leader.
    await_postponed_rounds(dev, 4);
    copy.fails("gc", CONFLICT);
    assert_eq!(
        Vec::from_iter(kept.iter().map(PathBuf::as_path).filter(|file| !file.exists())),
        [] as [&Path; 0]
    );
}

#[test]
fn a_quiet_original_is_protected_and_claims_its_store_once_the_copy_has_stopped() {
    let (original, dev) = original(&[]);
    let (copy, kept) = (snapshot(&original, &dev), age_store(&original));
    // The two no longer have a secret in common.
    original.ok("access rotate-token-secret");
    let copy_dev = start(&copy, &original, &[]);
    exercise(&copy, &copy_dev, &kept);
    assert!(has_conflict(&original) && !original.ok("log shop").contains("drill"));
    original.fails("gc --claim", "still running");
    copy.fails("gc --claim", "still running");
    // The copy has taken the number of this root.
    write_and_index(&original, "production");

    copy_dev.kill();
    original.ok("gc --claim");
    assert!(!has_conflict(&original));
    age_store(&original);
    await_collection(&original);
    dev.kill();
    let stored = original.store("store").ok("log shop");
    assert!(stored.contains("production") && !stored.contains("drill"), "{stored}");
    let _dev = start(&original, &original, &[]);
    await_collection(&original);
    assert_eq!(original.ok("log shop"), stored);
}

#[test]
fn the_databases_of_a_former_cluster_are_reported_until_its_successor_claims_the_store() {
    let (former, dev) = original(&[]);
    former.ok("backup --all backup");
    let originals = files(former.file("store/roots"));
    let successor = Folder::empty();
    let _successor_dev = start(&successor, &former, &[]);
    successor.ok(&["restore", "--all", &former.file("backup")]);
    let is_reported = || successor.ok("status --format json").contains("former_databases");
    wait_until("the successor reports them", is_reported);
    successor.fails("gc", "annals gc --claim");
    successor.fails("gc --claim", "still running");
    await_collection(&former);

    dev.kill();
    let owner = files(former.file("store/owners")).into_iter().map(|mark| mark.with_file_name("conflict"));
    let manifest = former.read("backup/annals-manifest");
    let name_of = |file: &PathBuf| Some(file.parent()?.file_name()?.to_str()?.to_owned());
    let conflict = owner.into_iter().find(|file| name_of(file).is_some_and(|name| manifest.contains(&name)));
    std::fs::write(conflict.expect("the former cluster has a mark"), "a reason").expect("it is ours");
    successor.ok("gc --claim");
    assert!(originals.iter().all(|root| !root.exists()));
    age_store(&former);
    await_collection(&successor);
    assert!(!is_reported() && successor.ok("log shop").contains("shared"));
}

#[test]
fn a_collection_that_is_postponed_fails() {
    Folder::serving(&[]).fails("gc", "started too recently");
}

#[test]
fn a_stopped_original_with_a_newer_root_is_protected_across_restarts_of_the_copy() {
    let (original, dev) = original(&[]);
    let copy = snapshot(&original, &dev);
    write_and_index(&original, "production");
    dev.kill();
    // Only the roots show the conflict, as with an original that runs an earlier release.
    std::fs::remove_dir_all(original.file("store/owners")).expect("it is ours");
    let (kept, copy_dev) = (age_store(&original), start(&copy, &original, &[]));
    wait_until("the copy reports the conflict", || has_conflict(&copy));
    write_and_index(&copy, "drill");
    copy_dev.kill();
    let copy_dev = start(&copy, &original, &[]);
    exercise(&copy, &copy_dev, &kept);
    copy_dev.kill();
    let _dev = start(&original, &original, &[]);
    assert!(original.ok("log shop").contains("production"));
}

#[test]
fn a_stopped_original_with_only_a_longer_log_is_protected() {
    let (original, dev) = original(&[]);
    let copy = snapshot(&original, &dev);
    original.ok("db create other");
    (0..10).for_each(|_| drop(original.transact("other", "[]")));
    let marks = || files(original.file("store/owners"));
    for _ in 0..2 {
        let before = marks();
        wait_until("the leader writes a mark", || marks().iter().any(|mark| !before.contains(mark)));
    }
    dev.kill();
    let (kept, copy_dev) = (age_store(&original), start(&copy, &original, &[]));
    exercise(&copy, &copy_dev, &kept);
}

#[test]
fn an_original_that_is_ahead_is_protected_after_an_upgrade_from_version_1() {
    let original = Folder::empty();
    compatibility::copy(&compatibility::home().join("format-4/killed"), original.path())
        .expect("frozen data");
    let dev = start(&original, &original, &[]);
    original.ok("db create shop");
    write_and_index(&original, "shared");
    let copy = snapshot(&original, &dev);
    write_and_index(&original, "production");
    dev.kill();
    let (kept, copy_dev) = (age_store(&original), start(&copy, &original, &[]));
    (0..3).for_each(|_| write_and_index(&copy, "drill"));
    // A round would retire the copy's roots.
    await_postponed_rounds(&copy_dev, 1);
    copy_dev.kill();
    let copy_dev = start(&copy, &original, &[]);
    exercise(&copy, &copy_dev, &kept);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failovers_and_an_unrelated_cluster_cause_no_conflict() {
    let (cluster, _dev) = original(&["--nodes", "3"]);
    let unrelated = Folder::empty();
    let _unrelated_dev = start(&unrelated, &cluster, &[]);
    unrelated.ok("db create shop");
    let client = cluster.client();
    for round in 0..3 {
        let status = client.status().await.expect("the status");
        let leader = status.members.iter().find(|member| member.id == status.leader_id.to_string());
        let pid = leader.expect("a leader").pid;
        signal(Signal::STOP, pid);
        write_and_index(&cluster, &format!("round {round}"));
        signal(Signal::CONT, pid);
        write_and_index(&unrelated, "unrelated");
        await_collection(&cluster);
    }
    await_collection(&unrelated);
    assert!(!has_conflict(&cluster) && !has_conflict(&unrelated));
}

#[test]
fn a_database_that_is_deleted_while_the_leader_may_not_delete_is_removed_by_a_later_one() {
    let (folder, dev) = original(&[]);
    dev.kill();
    // With the default period, this leader leaves a mark, and is killed before its collector runs again.
    let store = format!("store=file://{}", folder.file("store"));
    let dev = folder.dev(&["--set", &store]);
    folder.ok("db delete shop");
    dev.kill();
    let registered = || files(folder.file("store/roots"));
    assert!(!registered().is_empty());
    // The next leader would wait 90 s for that mark.
    let owner_files = || files(folder.file("store/owners"));
    let marks = owner_files().into_iter().filter(|file| file.to_string_lossy().ends_with("-30000"));
    marks.for_each(|mark| std::fs::remove_file(mark).expect("it is ours"));
    let _dev = start(&folder, &folder, &[]);
    wait_until("its files are removed", || {
        registered().is_empty()
            && !owner_files().iter().any(|file| file.to_string_lossy().contains("deleted-"))
    });
}
