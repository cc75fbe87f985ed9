//! Backups and copies under operator mistakes: empty databases, reused names, wrong locations and corrupt files.

use std::path::Path;
use std::process::{Command, Output};

use annals_wire::v1::DatabaseOptions;

use crate::backups::{Follower, done, files, followed, refused};
use crate::load::{self, DATABASE};
use crate::server::{Folder, annals, errors};

const NUMBERS: &str = "[:find [?n ...] :where [_ :item/n ?n]]";

fn place(folder: &Folder, name: &str) -> String {
    folder.path().join(name).to_string_lossy().into_owned()
}

fn read(place: &str) -> Output {
    let arguments = ["--store", place, "query", DATABASE, NUMBERS, "--format", "edn"];
    Command::new(annals()).args(arguments).output().expect("annals starts")
}

fn numbers(place: &str) -> String {
    let output = read(place);
    assert!(output.status.success(), "{}", errors(&output));
    String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ")
}

async fn write(folder: &Folder, n: u64) -> u64 {
    folder.client().transact(DATABASE, &format!("[{{:item/n {n}}}]")).await.expect("it is committed").t
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_database_keeps_no_other_from_being_copied() {
    let folder = Folder::new("empty-database");
    let (_dev, client) = (folder.dev(&[]), folder.client());
    client.create_database("a-new-one", DatabaseOptions::default(), false).await.expect("a new name");
    load::create(&client).await;
    write(&folder, 1).await;
    let commands = [&["backup", "--all"][..], &["clone", "cluster"], &["store", "move", "cluster"]];
    for command in commands {
        let place = place(&folder, &format!("by-{}", command[0]));
        done(&folder, &[command, &[&place]].concat());
        assert_eq!(numbers(&place), "[1]");
    }
    let copy = place(&folder, "by-clone");
    let _follower = Follower::start(&folder, "cluster", &copy);
    followed(&folder, &copy, write(&folder, 2).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_means_the_database_that_had_it_last_and_earlier_ones_have_ids() {
    let folder = Folder::new("namesakes");
    let (_dev, client, backup) = (folder.dev(&[]), folder.client(), &place(&folder, "backup"));
    load::create(&client).await;
    let good = write(&folder, 1).await.to_string();
    write(&folder, 666).await;
    done(&folder, &["backup", DATABASE, backup]);
    client.delete_database(DATABASE).await.expect("it was there");
    done(&folder, &["restore", backup, DATABASE, "--t", &good]);
    done(&folder, &["backup", DATABASE, backup]);
    assert_eq!(numbers(backup), "[1]");
    let listed = done(&folder, &["backup", "list", backup]);
    let earlier = listed.lines().find_map(|line| line.split_once("an earlier one: ")).expect("its id").1;
    done(&folder, &["restore", backup, earlier.trim(), "--as", "earlier"]);
    assert!(done(&folder, &["query", "earlier", NUMBERS]).contains("666"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_and_a_copy_never_write_into_one_place() {
    let folder = Folder::new("one-writer");
    let (dev, backup, store) = (folder.dev(&[]), &place(&folder, "backup"), &place(&folder, "store"));
    load::create(&folder.client()).await;
    done(&folder, &["backup", DATABASE, backup]);
    for command in [
        &["backup", "prune", store, "--keep", "1"][..],
        &["backup", DATABASE, store],
        &["clone", backup, store],
        &["follow", backup, store],
        &["store", "move", "cluster", backup],
    ] {
        let (_, said) = refused(&folder, command);
        assert!(said.contains("CONFIG"), "{command:?}: {said}");
    }
    dev.kill();
    let mut member = Command::new(annals());
    member.args(["transactor", "--config", &place(&folder, "node-1.toml")]);
    member.args(["--set", &format!("store=file://{backup}"), "--set", "data_dir=new"]);
    let said = errors(&member.current_dir(folder.path()).output().expect("annals starts"));
    assert!(said.contains("is a backup or a copy"), "{said}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_bit_in_any_file_is_found_changes_no_answer_and_is_mended_from_another_copy() {
    let folder = Folder::new("any-file");
    let (dev, copy, other) = (folder.dev(&[]), &place(&folder, "copy"), &place(&folder, "other"));
    load::create(&folder.client()).await;
    for n in 1..=4 {
        let t = write(&folder, n).await;
        if n <= 2 {
            done(&folder, &["backup", DATABASE, copy]);
        } else {
            let _follower = Follower::start(&folder, "cluster", copy);
            followed(&folder, copy, t).await;
        }
    }
    dev.kill();
    done(&folder, &["clone", copy, other]);
    // The older state is in one of them only.
    for file in files(&Path::new(copy).join("seg")) {
        let there = Path::new(other).join(file.strip_prefix(copy).expect("it is below"));
        std::fs::create_dir_all(there.parent().expect("a folder")).expect("it is ours");
        std::fs::copy(file, there).expect("it is ours");
    }
    let right = read(copy).stdout;
    let says_something = |file: &Path| {
        let name = file.strip_prefix(copy).expect("it is below");
        ["seg", "roots", "databases", "tails", "listing"].iter().any(|part| name.starts_with(part))
    };
    for file in files(Path::new(copy)).into_iter().filter(|file| says_something(file)) {
        let Some(mut bytes) = std::fs::read(&file).ok().filter(|bytes| !bytes.is_empty()) else { continue };
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(&file, bytes).expect("it is ours");
        assert_ne!(refused(&folder, &["verify", copy]).0, Some(0), "{file:?}");
        let answer = read(copy);
        assert!(
            answer.stdout == right || errors(&answer).contains("DATA_LOSS"),
            "{file:?}: {}",
            errors(&answer)
        );
        done(&folder, &["verify", copy, "--repair", "--from", other]);
    }
    for end in ["tails", "roots"] {
        let last = files(&Path::new(copy).join(end)).into_iter().max().expect("there is one");
        std::fs::remove_file(last).expect("it is ours");
        done(&folder, &["verify", copy, "--repair", "--from", other]);
    }
    assert_eq!(numbers(copy), "[1 2 3 4]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_without_its_newest_state_does_not_pass_for_an_older_one() {
    let folder = Folder::new("cut-short");
    let (_dev, backup) = (folder.dev(&[]), &place(&folder, "backup"));
    load::create(&folder.client()).await;
    for n in 1..=2 {
        write(&folder, n).await;
        done(&folder, &["backup", DATABASE, backup]);
    }
    let newest = files(&Path::new(backup).join("roots")).into_iter().max().expect("there is one");
    std::fs::remove_file(newest).expect("it is ours");
    assert!(errors(&read(backup)).contains("DATA_LOSS"));
    for command in [
        &["restore", backup, DATABASE, "--as", "older"][..],
        &["clone", backup, &place(&folder, "clone")],
        &["store", "move", backup, &place(&folder, "moved")],
        &["backup", "prune", backup, "--keep", "1"],
    ] {
        let (_, said) = refused(&folder, command);
        assert!(said.contains("DATA_LOSS"), "{command:?}: {said}");
    }
    done(&folder, &["verify", backup, "--repair"]);
    assert_eq!(numbers(backup), "[1 2]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_that_succeeds_can_be_restored_whatever_has_expired() {
    let folder = Folder::new("expired");
    let (_dev, backup) = (folder.dev(&[]), &place(&folder, "backup"));
    load::create(&folder.client()).await;
    for n in 1..=3 {
        write(&folder, n).await;
        done(&folder, &["backup", DATABASE, backup]);
    }
    let expire = |part: &str| {
        let all = files(&Path::new(backup).join(part));
        all.iter().for_each(|file| std::fs::remove_file(file).expect("it is ours"));
    };
    for (round, part) in ["seg", "roots", "databases", ""].into_iter().enumerate() {
        expire(part);
        done(&folder, &["backup", DATABASE, backup]);
        let restored = format!("restored-{round}");
        done(&folder, &["restore", backup, DATABASE, "--as", &restored]);
        assert_eq!(done(&folder, &["log", &restored]), done(&folder, &["log", DATABASE]), "{part}");
    }
    for segment in files(&Path::new(backup).join("seg")) {
        std::fs::remove_file(&segment).expect("it is ours");
        done(&folder, &["backup", DATABASE, backup]);
        std::fs::write(&segment, "truncated").expect("it is ours");
        done(&folder, &["backup", DATABASE, backup]);
        done(&folder, &["verify", backup]);
    }
    expire("seg");
    expire("databases");
    let _follower = Follower::start(&folder, "cluster", backup);
    followed(&folder, backup, write(&folder, 4).await).await;
    assert_eq!(numbers(backup), "[1 2 3 4]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clone_of_a_store_replaces_expired_restore_points() {
    let folder = Folder::new("expired-clone");
    let (_dev, backup, clone) = (folder.dev(&[]), &place(&folder, "backup"), &place(&folder, "clone"));
    load::create(&folder.client()).await;
    for n in 1..=3 {
        write(&folder, n).await;
        done(&folder, &["backup", DATABASE, backup]);
        done(&folder, &["clone", backup, clone]);
    }
    for part in ["roots", "seg"] {
        std::fs::remove_dir_all(Path::new(clone).join(part)).expect("it is ours");
    }
    done(&folder, &["clone", backup, clone]);
    done(&folder, &["restore", clone, DATABASE, "--as", "restored"]);
    assert_eq!(done(&folder, &["log", "restored"]), done(&folder, &["log", DATABASE]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prune_keeps_databases_of_the_same_name_that_are_in_use_in_two_clusters() {
    let (production, staging) = (Folder::new("prune-production"), Folder::new("prune-staging"));
    let (_devs, backup) = ([production.dev(&[]), staging.dev(&[])], &place(&production, "backup"));
    load::create(&production.client()).await;
    done(&production, &["backup", DATABASE, backup]);
    done(&staging, &["restore", backup, DATABASE]);
    for (n, folder) in [(1, &production), (2, &staging)] {
        write(folder, n).await;
        done(folder, &["backup", DATABASE, backup]);
    }
    done(&production, &["backup", "prune", backup, "--keep", "1"]);
    assert_eq!(files(&Path::new(backup).join("roots")).len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prune_removes_earlier_databases_of_the_same_name() {
    let folder = Folder::new("pruned-namesakes");
    let (_dev, client, backup) = (folder.dev(&[]), folder.client(), &place(&folder, "backup"));
    load::create(&client).await;
    write(&folder, 1).await;
    done(&folder, &["backup", DATABASE, backup]);
    let follower = Follower::start(&folder, "cluster", backup);
    followed(&folder, backup, write(&folder, 2).await).await;
    drop(follower);
    client.delete_database(DATABASE).await.expect("it was there");
    done(&folder, &["restore", backup, DATABASE]);
    let e = done(&folder, &["query", DATABASE, "[:find ?e . :where [?e :item/n 2]]", "--format", "edn"]);
    folder.client().transact(DATABASE, &format!("[{{:db/excise {e}}}]")).await.expect("it is committed");
    done(&folder, &["backup", DATABASE, backup]);
    // The follower was killed, perhaps while it held a lock.
    std::fs::remove_dir_all(Path::new(backup).join("busy")).expect("it is ours");
    let (code, said) = refused(&folder, &["backup", "prune", backup, "--keep", "2"]);
    assert!(code == Some(0) && said.contains("an earlier database"), "{said}");
    done(&folder, &["backup", "prune", backup, "--keep", "1"]);
    for (part, count) in [("roots", 1), ("tails", 0), ("databases", 2)] {
        assert_eq!(files(&Path::new(backup).join(part)).len(), count, "{part}");
    }
    let segments = files(&Path::new(backup).join("seg")).len();
    assert!(done(&folder, &["verify", backup]).starts_with(&format!("{segments} segments")));
    assert_eq!(numbers(backup), "[1]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destination_is_understood_or_rejected_before_anything_is_written() {
    let folder = Folder::new("spellings");
    let (_dev, work) = (folder.dev(&[]), folder.path().join("work"));
    load::create(&folder.client()).await;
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
    let backup = place(&folder, "backup");
    assert!(run(&["backup", DATABASE, &format!("file:{backup}")]).status.success());
    assert_eq!(numbers(&backup), "[1]");
    assert_eq!(files(&work), [work.join("listing")]);
}
