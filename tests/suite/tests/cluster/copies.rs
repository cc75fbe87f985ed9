//! Backups and copies under operator mistakes: empty databases, reused names, wrong locations and corrupt files.

use std::path::Path;
use std::process::Output;

use annals_suite::harness::{Folder, assert_exit, errors, files, ok, one_line};
use annals_wire::v1::DatabaseOptions;

use crate::backups::{follow, followed};
use crate::load::{self, DATABASE};

const NUMBERS: &str = "[:find [?n ...] :where [_ :item/n ?n]]";

fn read(folder: &Folder, place: &str) -> Output {
    folder.store(place).output(&["query", DATABASE, NUMBERS, "--format", "edn"])
}

fn numbers(folder: &Folder, place: &str) -> String {
    one_line(&ok(&read(folder, place)))
}

async fn write(folder: &Folder, n: u64) -> u64 {
    folder.client().transact(DATABASE, &format!("[{{:item/n {n}}}]")).await.expect("it is committed").t
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_database_keeps_no_other_from_being_copied() {
    let folder = Folder::empty();
    let (_dev, client) = (folder.dev(&[]), folder.client());
    client.create_database("a-new-one", DatabaseOptions::default(), false).await.expect("a new name");
    load::create(&client).await;
    write(&folder, 1).await;
    let commands = [&["backup", "--all"][..], &["clone", "cluster"], &["store", "move", "cluster"]];
    for command in commands {
        let place = folder.file(&format!("by-{}", command[0]));
        folder.ok(&[command, &[&place]].concat());
        assert_eq!(numbers(&folder, &place), "[1]");
    }
    let copy = folder.file("by-clone");
    let _follower = follow(&folder, "cluster", &copy);
    followed(&folder, &copy, write(&folder, 2).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_means_the_database_that_had_it_last_and_earlier_ones_have_ids() {
    let (folder, client) = load::serve(&[]).await;
    let backup = &folder.file("backup");
    let good = write(&folder, 1).await.to_string();
    write(&folder, 666).await;
    folder.ok(&["backup", DATABASE, backup]);
    client.delete_database(DATABASE).await.expect("it was there");
    folder.ok(&["restore", backup, DATABASE, "--t", &good]);
    folder.ok(&["backup", DATABASE, backup]);
    assert_eq!(numbers(&folder, backup), "[1]");
    let listed = folder.ok(&["backup", "list", backup]);
    let earlier = listed.lines().find_map(|line| line.split_once("an earlier one: ")).expect("its id").1;
    folder.ok(&["restore", backup, earlier.trim(), "--as", "earlier"]);
    assert!(folder.ok(&["query", "earlier", NUMBERS]).contains("666"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_and_a_copy_never_write_into_one_place() {
    let folder = Folder::empty();
    let (dev, backup, store) = (folder.dev(&[]), &folder.file("backup"), &folder.file("store"));
    load::create(&folder.client()).await;
    folder.ok(&["backup", DATABASE, backup]);
    for command in [
        &["backup", "prune", store, "--keep", "1"][..],
        &["backup", DATABASE, store],
        &["clone", backup, store],
        &["follow", backup, store],
        &["store", "move", "cluster", backup],
    ] {
        folder.fails(command, "CONFIG");
    }
    dev.kill();
    let member = folder.server_arguments("node-1", &[&format!("store=file://{backup}"), "data_dir=new"]);
    folder.shell().fails(&member, "is a backup or a copy");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_bit_in_any_file_is_found_changes_no_answer_and_is_mended_from_another_copy() {
    let folder = Folder::empty();
    let (dev, copy, other) = (folder.dev(&[]), &folder.file("copy"), &folder.file("other"));
    load::create(&folder.client()).await;
    for n in 1..=4 {
        let t = write(&folder, n).await;
        if n <= 2 {
            folder.ok(&["backup", DATABASE, copy]);
        } else {
            let _follower = follow(&folder, "cluster", copy);
            followed(&folder, copy, t);
        }
    }
    dev.kill();
    folder.ok(&["clone", copy, other]);
    // The older state is in one of them only.
    for file in files(Path::new(copy).join("seg")) {
        let there = Path::new(other).join(file.strip_prefix(copy).expect("it is below"));
        std::fs::create_dir_all(there.parent().expect("a folder")).expect("it is ours");
        std::fs::copy(file, there).expect("it is ours");
    }
    let right = read(&folder, copy).stdout;
    let says_something = |file: &Path| {
        let name = file.strip_prefix(copy).expect("it is below");
        ["seg", "roots", "databases", "tails", "listing"].iter().any(|part| name.starts_with(part))
    };
    for file in files(Path::new(copy)).into_iter().filter(|file| says_something(file)) {
        let Some(mut bytes) = std::fs::read(&file).ok().filter(|bytes| !bytes.is_empty()) else { continue };
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(&file, bytes).expect("it is ours");
        assert!(!folder.output(&["verify", copy]).status.success(), "{file:?}");
        let answer = read(&folder, copy);
        assert!(
            answer.stdout == right || errors(&answer).contains("DATA_LOSS"),
            "{file:?}: {}",
            errors(&answer)
        );
        folder.ok(&["verify", copy, "--repair", "--from", other]);
    }
    for end in ["tails", "roots"] {
        let last = files(Path::new(copy).join(end)).into_iter().max().expect("there is one");
        std::fs::remove_file(last).expect("it is ours");
        folder.ok(&["verify", copy, "--repair", "--from", other]);
    }
    assert_eq!(numbers(&folder, copy), "[1 2 3 4]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_without_its_newest_state_does_not_pass_for_an_older_one() {
    let (folder, _) = load::serve(&[]).await;
    let backup = &folder.file("backup");
    for n in 1..=2 {
        write(&folder, n).await;
        folder.ok(&["backup", DATABASE, backup]);
    }
    let newest = files(Path::new(backup).join("roots")).into_iter().max().expect("there is one");
    std::fs::remove_file(newest).expect("it is ours");
    assert!(errors(&read(&folder, backup)).contains("DATA_LOSS"));
    for command in [
        &["restore", backup, DATABASE, "--as", "older"][..],
        &["clone", backup, &folder.file("clone")],
        &["store", "move", backup, &folder.file("moved")],
        &["backup", "prune", backup, "--keep", "1"],
    ] {
        folder.fails(command, "DATA_LOSS");
    }
    folder.ok(&["verify", backup, "--repair"]);
    assert_eq!(numbers(&folder, backup), "[1 2]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_that_succeeds_can_be_restored_whatever_has_expired() {
    let (folder, _) = load::serve(&[]).await;
    let backup = &folder.file("backup");
    for n in 1..=3 {
        write(&folder, n).await;
        folder.ok(&["backup", DATABASE, backup]);
    }
    let expire = |part: &str| {
        let all = files(Path::new(backup).join(part));
        all.iter().for_each(|file| std::fs::remove_file(file).expect("it is ours"));
    };
    for (round, part) in ["seg", "roots", "databases", ""].into_iter().enumerate() {
        expire(part);
        folder.ok(&["backup", DATABASE, backup]);
        let restored = format!("restored-{round}");
        folder.ok(&["restore", backup, DATABASE, "--as", &restored]);
        assert_eq!(folder.ok(&["log", &restored]), folder.ok(&["log", DATABASE]), "{part}");
    }
    for segment in files(Path::new(backup).join("seg")) {
        std::fs::remove_file(&segment).expect("it is ours");
        folder.ok(&["backup", DATABASE, backup]);
        std::fs::write(&segment, "truncated").expect("it is ours");
        folder.ok(&["backup", DATABASE, backup]);
        folder.ok(&["verify", backup]);
    }
    expire("seg");
    expire("databases");
    let _follower = follow(&folder, "cluster", backup);
    followed(&folder, backup, write(&folder, 4).await);
    assert_eq!(numbers(&folder, backup), "[1 2 3 4]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clone_of_a_store_replaces_expired_restore_points() {
    let (folder, _) = load::serve(&[]).await;
    let (backup, clone) = (&folder.file("backup"), &folder.file("clone"));
    for n in 1..=3 {
        write(&folder, n).await;
        folder.ok(&["backup", DATABASE, backup]);
        folder.ok(&["clone", backup, clone]);
    }
    for part in ["roots", "seg"] {
        std::fs::remove_dir_all(Path::new(clone).join(part)).expect("it is ours");
    }
    folder.ok(&["clone", backup, clone]);
    folder.ok(&["restore", clone, DATABASE, "--as", "restored"]);
    assert_eq!(folder.ok(&["log", "restored"]), folder.ok(&["log", DATABASE]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prune_keeps_databases_of_the_same_name_that_are_in_use_in_two_clusters() {
    let (production, staging) = (Folder::empty(), Folder::empty());
    let (_devs, backup) = ([production.dev(&[]), staging.dev(&[])], &production.file("backup"));
    load::create(&production.client()).await;
    production.ok(&["backup", DATABASE, backup]);
    staging.ok(&["restore", backup, DATABASE]);
    for (n, folder) in [(1, &production), (2, &staging)] {
        write(folder, n).await;
        folder.ok(&["backup", DATABASE, backup]);
    }
    production.ok(&["backup", "prune", backup, "--keep", "1"]);
    assert_eq!(files(Path::new(backup).join("roots")).len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prune_removes_earlier_databases_of_the_same_name() {
    let (folder, client) = load::serve(&[]).await;
    let backup = &folder.file("backup");
    write(&folder, 1).await;
    folder.ok(&["backup", DATABASE, backup]);
    let follower = follow(&folder, "cluster", backup);
    followed(&folder, backup, write(&folder, 2).await);
    drop(follower);
    client.delete_database(DATABASE).await.expect("it was there");
    folder.ok(&["restore", backup, DATABASE]);
    let e = folder.ok(&["query", DATABASE, "[:find ?e . :where [?e :item/n 2]]", "--format", "edn"]);
    folder.client().transact(DATABASE, &format!("[{{:db/excise {e}}}]")).await.expect("it is committed");
    folder.ok(&["backup", DATABASE, backup]);
    // The follower was killed, perhaps while it held a lock.
    std::fs::remove_dir_all(Path::new(backup).join("busy")).expect("it is ours");
    assert_exit(&folder.output(&["backup", "prune", backup, "--keep", "2"]), 0, "an earlier database");
    let reader = annalsdb::connect(backup).await.expect("the backup is listed");
    folder.ok(&["backup", "prune", backup, "--keep", "1"]);
    reader.db(DATABASE).await.expect("the pruned database does not hide its successor");
    for (part, count) in [("roots", 1), ("tails", 0), ("databases", 2)] {
        assert_eq!(files(Path::new(backup).join(part)).len(), count, "{part}");
    }
    let segments = files(Path::new(backup).join("seg")).len();
    assert!(folder.ok(&["verify", backup]).starts_with(&format!("{segments} segment")));
    assert_eq!(numbers(&folder, backup), "[1]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destination_is_understood_or_rejected_before_anything_is_written() {
    let (folder, _) = load::serve(&[]).await;
    let work = folder.path().join("work");
    write(&folder, 1).await;
    std::fs::create_dir(&work).expect("it is ours");
    std::fs::write(work.join("listing"), "mine").expect("it is ours");
    let run =
        |arguments: &[&str]| folder.command(arguments).current_dir(&work).output().expect("annals starts");
    for destination in [".", "file:backup", "host:/backup", "~/backup", "http://127.0.0.1:9/backup"] {
        for command in [["backup", DATABASE], ["clone", "cluster"], ["follow", "cluster"]] {
            let said = errors(&run(&[&command[..], &[destination]].concat()));
            assert!(said.contains("CONFIG"), "{command:?} {destination}: {said}");
        }
    }
    let backup = folder.file("backup");
    assert!(run(&["backup", DATABASE, &format!("file:{backup}")]).status.success());
    assert_eq!(numbers(&folder, &backup), "[1]");
    assert_eq!(files(&work), [work.join("listing")]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_all_databases_has_every_acknowledged_transaction_and_skips_the_rest() {
    let (folder, client) = load::serve(&[]).await;
    let backup = &folder.file("backup");
    for name in ["a", "b", "empty"] {
        client.create_database(name, DatabaseOptions::default(), false).await.expect("a new name");
    }
    let change =
        async |name: &str| client.transact(name, "[{:db/doc \"x\"}]").await.expect("it is committed");
    change("a").await;
    change("b").await;
    assert_eq!(folder.ok(&["backup", "--all", backup]).lines().count(), 3);
    change("b").await;
    let output = folder.output(&["backup", "--all", backup]);
    assert_exit(&output, 0, "skipping empty: database 'empty' has no transactions");
    let printed = ok(&output);
    let [a, b, items] = printed.lines().collect::<Vec<_>>()[..] else { panic!("{printed}") };
    assert_eq!(a, format!("a up to t 1 is in {backup}; 0 B copied"));
    assert!(b.starts_with("b up to t 2 ") && !b.ends_with("; 0 B copied"), "{b}");
    assert!(items.ends_with("; 0 B copied"), "{items}");
    assert_eq!(files(Path::new(backup).join("roots")).len(), 4);
    folder.ok(&["verify", backup]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_admin_of_one_database_is_told_that_a_backup_needs_all() {
    let (folder, _) = load::serve(&[]).await;
    let backup = &folder.file("backup");
    let key = folder.ok(&["access", "key", "create", "owner", "--role", "admin", "--database", DATABASE]);
    let owner = folder.with_env(&[("ANNALS_ACCESS_KEY", key.trim())]);
    for command in [["backup", DATABASE], ["backup", "--all"], ["clone", "cluster"], ["publish", DATABASE]] {
        owner.fails(&[command[0], command[1], backup], "ROLE_MISSING");
        assert!(!Path::new(backup).exists());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_transactor_lists_what_was_just_acknowledged() {
    let (folder, client) = load::serve(&["--nodes", "3"]).await;
    for address in folder.profile().transactors {
        let profile = annals_client::Profile { transactors: vec![address], ..folder.profile() };
        let member = annals_client::Client::new(&profile).expect("a client");
        let t_of =
            async || member.committed_database(DATABASE).await.expect("it exists").expect("confirmed").t;
        for _ in 0..10 {
            let before = t_of().await;
            client.transact(DATABASE, "[{:db/doc \"x\"}]").await.expect("it is committed");
            let all = member.committed_databases().await.expect("a list").expect("confirmed");
            assert_eq!(Vec::from_iter(all.databases.iter().map(|info| info.t)), [before + 1]);
        }
    }
}
