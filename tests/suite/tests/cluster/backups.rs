//! Backups: taken during writes, restored as of any transaction, verified and repaired.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_suite::harness::{Folder, PATIENCE, Process, files, printed, wait_until};

use crate::load::{self, DATABASE};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_taken_while_others_write_and_restored_as_of_any_transaction() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    let client = folder.client();
    load::create(&client).await;
    let backup = folder.file("backup");
    let stop = Arc::new(AtomicBool::new(false));
    let writing = {
        let (client, stop) = (client.clone(), stop.clone());
        tokio::spawn(async move {
            for n in 0.. {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                // A value that is replaced now and then leaves a history.
                let forms = format!("[{{:item/n {n}}} {{:db/id :item/n :db/doc \"{}\"}}]", n / 7);
                client.transact(DATABASE, &forms).await.expect("it is committed");
            }
        })
    };
    for _ in 0..4 {
        let basis = client.sync(DATABASE, None, PATIENCE).await.expect("a basis");
        client.sync(DATABASE, Some(basis + 20), PATIENCE).await.expect("writing goes on");
        folder.ok(&["backup", DATABASE, &backup]);
    }
    stop.store(true, Ordering::Relaxed);
    writing.await.expect("it ends");
    let listed = folder.ok(&["backup", "list", &backup]);
    let kept: Vec<u64> =
        listed.lines().skip(1).filter_map(|line| line.split_whitespace().nth(1)?.parse().ok()).collect();
    assert_eq!(kept.len(), 4, "{listed}");
    for (number, t) in [1, 2, kept[0], kept[1] - 3, kept[2] + 5, kept[3]].into_iter().enumerate() {
        let (name, t) = (format!("then-{number}"), t.to_string());
        folder.ok(&["restore", &backup, DATABASE, "--as", &name, "--t", &t]);
        for more in [&[][..], &["--history"]] {
            let then = [&["datoms", DATABASE, "eavt", "--as-of", &t][..], more].concat();
            let restored = [&["datoms", &name, "eavt"][..], more].concat();
            assert!(folder.ok(&then) == folder.ok(&restored), "at t {t} {more:?}");
        }
    }
    let last = kept[3].to_string();
    folder.ok(&["fork", "then-5", "branch"]);
    client.transact("branch", "[{:item/n -1}]").await.expect("it goes on by itself");
    let before = folder.ok(&["datoms", DATABASE, "eavt", "--as-of", &last]);
    assert!(folder.ok(&["datoms", "then-5", "eavt"]) == before, "others are not touched");
    assert!(folder.ok(&["datoms", "branch", "eavt", "--as-of", &last]) == before);
    folder.fails(&["restore", &backup, DATABASE], "DB_EXISTS");
    dev.kill();
    assert!(folder.store(&backup).ok(&["datoms", DATABASE, "eavt"]) == before);
    folder
        .store(&backup)
        .fails(&["transact", DATABASE, &folder.write("more.edn", "[{:item/n 1}]")], "UNSUPPORTED");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_backup_has_lost_is_named_and_mended() {
    let (folder, _) = load::serve(&[]).await;
    let backup = folder.path().join("backup");
    let name = backup.to_string_lossy().into_owned();
    folder.ok(&["backup", DATABASE, &name]);
    folder.ok(&["verify", &name]);
    for (number, segment) in files(backup.join("seg")).iter().enumerate() {
        let whole = std::fs::read(segment).expect("a segment");
        match number % 2 {
            0 => std::fs::remove_file(segment).expect("it is ours"),
            _ => {
                let mut bytes = whole.clone();
                bytes[whole.len() / 2] ^= 1;
                std::fs::write(segment, bytes).expect("it is ours");
            }
        }
        let hash = segment.file_name().expect("a file").to_string_lossy().into_owned();
        folder.fails(&["verify", &name], &hash);
        folder.ok(&["verify", &name, "--repair"]);
        assert!(std::fs::read(segment).expect("it is back") == whole);
    }
}

/// Starts `annals follow`.
pub fn follow(folder: &Folder, from: &str, to: &str) -> Process {
    folder.launch(&["follow", from, to, "--every", "50ms", "--keep", "2"])
}

/// Waits until `place` has the database up to `t`.
pub fn followed(folder: &Folder, place: &str, t: u64) {
    let is_it = |line: &str| line.split_whitespace().take(2).eq([DATABASE, &t.to_string()]);
    wait_until(&format!("{place} has t {t}"), || folder.ok(&["backup", "list", place]).lines().any(is_it));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_follows_its_cluster_and_another_one_the_copy() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    let client = folder.client();
    load::create(&client).await;
    let [first, second] = &["first", "second"].map(|name| folder.file(name));
    let datoms = ["datoms", DATABASE, "aevt", ":item/n"];
    folder.ok(&["clone", "cluster", first]);
    for round in 0..3 {
        // Followers that were killed go on where they were.
        let _followers = [follow(&folder, "cluster", first), follow(&folder, first, second)];
        for n in 0..10 {
            client.transact(DATABASE, &format!("[{{:item/n 1{round}{n}}}]")).await.expect("it is committed");
        }
        let there = folder.ok(&datoms);
        wait_until("it follows", || printed(&folder.store(second).output(&datoms)) == there);
    }
    let there = folder.ok(&["datoms", DATABASE, "eavt", "--history"]);
    dev.kill();
    folder.ok(&["verify", second]);
    assert!(folder.store(second).ok(&["datoms", DATABASE, "eavt", "--history"]) == there, "history and all");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_datom_costs_a_copy_one_small_file_and_an_excision_a_root() {
    let (folder, client) = load::serve(&[]).await;
    let copy = folder.path().join("copy");
    let place = &copy.to_string_lossy().into_owned();
    let write = async |forms: &str| {
        let _follower = follow(&folder, "cluster", place);
        let t = client.transact(DATABASE, forms).await.expect("it is committed").t;
        followed(&folder, place, t);
    };
    folder.ok(&["clone", "cluster", place]);
    let before = &folder.file("before");
    folder.ok(&["clone", place, before]);
    // The mark of the store's owner can be written at any time.
    let index_files =
        || ["seg", "roots", "databases"].map(|part| files(folder.path().join("store").join(part)));
    let indexed = index_files();
    write("[{:item/n 1}]").await;
    assert_eq!(index_files(), indexed, "the cluster has not indexed");
    let [piece] = &files(copy.join("tails"))[..] else { panic!("one piece") };
    let mut bytes = std::fs::read(piece).expect("it is there");
    assert!(bytes.len() < 1024);
    let new = "[:find ?n . :in $ $then :where [?e :item/n ?n] (not [$then ?e :item/n])]";
    let then = format!("#annals/db {{:name \"{DATABASE}-2\"}}");
    let across = ["--store", place, "--store", before, "query", DATABASE, new, "--arg", &then];
    assert_eq!(folder.shell().ok(&across), "1\n");

    bytes[40] ^= 1;
    std::fs::write(piece, bytes).expect("it is ours");
    for command in [&["verify", place][..], &["restore", place, DATABASE, "--as", "part"]] {
        folder.fails(command, "/2-2 is corrupt");
    }
    folder.ok(&["verify", place, "--repair"]);

    write("[{:item/n 2}]").await;
    let e = folder.ok(&["query", DATABASE, "[:find ?e . :where [?e :item/n 2]]", "--format", "edn"]);
    write(&format!("[{{:db/excise {e}}}]")).await;
    let excised = files(copy.join("tails"));
    assert!(excised.iter().all(|piece| piece.ends_with("3-3")), "{excised:?}");
    folder.ok(&["restore", place, DATABASE, "--as", "whole"]);
    assert_eq!(folder.ok(&["log", "whole"]), folder.ok(&["log", DATABASE]));
}
