//! `annals clone` of a stopped member, `annals restore --all`, and indexing by age.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use annals_suite::harness::{Cli, Folder, errors, files, ok, one_line, printed, wait_until};

use super::members;
use crate::compatibility::{copy, frozen_with};

const SCHEMA: &str = "[{:db/ident :item/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one \
                      :db/unique :db.unique/identity}]";
const COUNT: &str = "[:find (count ?e) . :where [?e :item/n]]";

/// Commits one transaction for each item.
fn add(cli: &Cli, database: &str, items: std::ops::Range<usize>) {
    cli.transact(database, &items.map(|n| format!("[{{:item/n {n}}}]\n")).collect::<String>());
}

#[track_caller]
fn count(cli: &Cli, database: &str) -> usize {
    cli.ok(&["query", database, COUNT]).trim().parse().expect("a number")
}

/// Every file in `directory`, with its modification time and its content.
fn contents(directory: &Path) -> Vec<(PathBuf, SystemTime, Vec<u8>)> {
    let read = |path: PathBuf| {
        let modified = fs::metadata(&path).and_then(|file| file.modified()).expect("a file");
        (path.clone(), modified, fs::read(path).expect("it is readable"))
    };
    files(directory).into_iter().map(read).collect()
}

/// The newest log file of the member in `directory`.
fn log_file(directory: &Path) -> PathBuf {
    let all = files(directory.join("raft")).into_iter();
    all.rev().find(|file| file.extension().is_some_and(|it| it == "wal")).expect("a log file")
}

/// A killed member with the databases `indexed`, which has 5 of its 8 items in an index, and `young`, which has 3.
fn killed_member() -> Folder {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    folder.create("indexed", SCHEMA);
    add(&folder, "indexed", 0..5);
    folder.ok("backup indexed nightly");
    add(&folder, "indexed", 5..8);
    folder.create("young", SCHEMA);
    add(&folder, "young", 0..2);
    // The last transaction has a log entry of its own.
    add(&folder, "young", 2..3);
    dev.kill();
    folder
}

#[test]
fn a_killed_member_restores_every_database_and_the_access_rules() {
    let (folder, new) = (Folder::empty(), Folder::serving(&[]));
    let dev = folder.dev(&[]);
    for name in ["deleted", "loaded", "recreated", "young"] {
        folder.create(name, SCHEMA);
    }
    folder.write("items.edn", (100..20_100).map(|n| format!("{{:item/n {n}}}\n")).collect::<String>());
    assert!(errors(&folder.output("import loaded items.edn")).contains("path: bulk load"));
    folder.ok("fork loaded forked");
    folder.ok("db delete deleted");
    folder.ok("db delete recreated");
    folder.create("recreated", SCHEMA);
    folder.ok("db create empty");
    folder.ok("access key create app --role reader --database *");
    let expected = [("forked", 20_001), ("loaded", 20_002), ("recreated", 3), ("young", 4)];
    expected.iter().for_each(|(name, count)| add(&folder, name, 0..count % 10));
    let rules = folder.ok("access export");
    folder.shell().fails("clone node-1 copy", "DATA_DIR_LOCKED");
    dev.kill();

    let member = folder.path().join("node-1");
    let mut log = fs::File::options().append(true).open(log_file(&member)).expect("it is writable");
    log.write_all(&[0, 0, 0, 1, 0, 0]).expect("a torn write");
    fs::remove_file(member.join("lock")).expect("the lock file");
    let before = [contents(&member), contents(&folder.path().join("store"))];
    for _ in 0..2 {
        let output = folder.shell().output("clone node-1 copy --save-access rules.json");
        assert!(ok(&output).contains("young up to t 5 is in copy"), "{output:?}");
        assert!(errors(&output).contains("may be behind") && errors(&output).contains("skipping empty"));
    }
    assert!(before == [contents(&member), contents(&folder.path().join("store"))], "the source has changed");
    let mode = fs::metadata(folder.file("rules.json")).expect("the rules").permissions().mode();
    assert_eq!((mode & 0o777, folder.read("rules.json")), (0o600, rules.clone()));

    // An interrupted run has restored one database, which has been written to since.
    let (backup, file) = (folder.file("copy"), folder.file("rules.json"));
    new.ok(&["restore", &backup, "young"]);
    add(&new, "young", 0..1);
    for present in [1, 4] {
        let output = new.ok(&["restore", "--all", &backup, "--access", &file]);
        assert_eq!((output.lines().count(), output.matches("already restored").count()), (4, present));
    }
    assert_eq!(expected.map(|(name, _)| (name, count(&new, name))), expected);
    assert_eq!(new.ok("access export"), rules);

    new.ok("db delete forked");
    new.ok("db delete young");
    new.create("forked", SCHEMA);
    new.fails(&["restore", "--all", &backup], "DB_EXISTS");
    assert_eq!(count(&new, "young"), 4, "a conflict stops no other database");
}

#[test]
fn data_directories_of_earlier_releases_are_cloned() {
    for frozen in frozen_with("killed") {
        let folder = Folder::empty();
        copy(&frozen.join("killed"), folder.path()).expect("the frozen data is there");
        folder.shell().ok("clone node-1 copy");
        for name in ["things", "free", "forgetful", "young"] {
            let then = fs::read_to_string(frozen.join(format!("answers/{name}.datoms"))).expect("the result");
            let now = folder.store("copy").ok(&["datoms", name, "eavt", "--history", "--since", "0"]);
            assert_eq!(now, then, "{name} of {}", frozen.display());
        }
    }
}

#[test]
fn a_copied_directory_finds_its_store_or_reports_what_is_missing() {
    let (folder, elsewhere) = (killed_member(), Folder::empty());
    copy(&folder.path().join("node-1"), &elsewhere.path().join("disk")).expect("a copy");
    fs::rename(folder.path().join("store"), elsewhere.path().join("moved")).expect("a move");
    let shell = elsewhere.shell();
    // The log still has every transaction.
    shell.ok("clone disk from-log");
    assert_eq!(count(&elsewhere.store("from-log"), "indexed"), 8);

    let frozen = frozen_with("killed").into_iter().find(|it| it.ends_with("format-10")).expect("0.2.0");
    copy(&frozen.join("killed/node-1"), &elsewhere.path().join("purged")).expect("a copy");
    let output = shell.output("clone purged partial");
    let message = one_line(&errors(&output));
    assert!(!output.status.success() && message.contains("DATA_LOSS"), "{output:?}");
    assert!(message.contains("--shared-store") && printed(&output).contains("young up to t"), "{output:?}");
    let store = frozen.join("killed/store").display().to_string();
    assert_eq!(shell.ok(&["clone", "purged", "partial", "--shared-store", &store]).lines().count(), 4);

    fs::rename(elsewhere.path().join("moved"), elsewhere.path().join("disk/store")).expect("a move");
    shell.write("disk/store-in-use", "own");
    shell.ok("clone disk from-own");
    for _ in 0..2 {
        elsewhere.store("standalone").ok("restore --all from-own");
    }
    assert_eq!(["indexed", "young"].map(|name| count(&elsewhere.store("standalone"), name)), [8, 3]);
}

#[test]
fn a_shared_store_that_is_ahead_of_the_member_supplies_the_later_transactions() {
    let folder = killed_member();
    copy(&folder.path().join("node-1"), &folder.path().join("behind")).expect("a copy");
    let dev = folder.dev(&[]);
    add(&folder, "indexed", 8..10);
    folder.ok("backup indexed nightly");
    dev.kill();
    let output = folder.shell().output("clone behind copy");
    assert!(
        ok(&output).contains("indexed up to t 11") && errors(&output).contains("newer index"),
        "{output:?}"
    );

    let owner = folder.path().join(format!("store/owners/{:032x}", 1));
    fs::create_dir_all(&owner)
        .and_then(|()| fs::write(owner.join("conflict"), "a copy"))
        .expect("a conflict");
    let output = folder.shell().output("clone behind cautious");
    assert!(ok(&output).contains("indexed up to t 9"), "{output:?}");
    assert!(errors(&output).contains("index up to t 11"), "{output:?}");
}

#[test]
fn an_index_of_another_history_does_not_replace_the_log() {
    let (folder, drill) = (killed_member(), Folder::empty());
    copy(folder.path(), drill.path()).expect("a copy");
    for (cluster, items) in [(&folder, 8..9), (&drill, 100..105)] {
        let dev = cluster.dev(&[]);
        add(cluster, "indexed", items);
        cluster.ok("backup indexed nightly");
        dev.kill();
    }
    let output = folder.shell().output(&["clone", "node-1", "copy", "--shared-store", &drill.file("store")]);
    assert!(ok(&output).contains("indexed up to t 10"), "{output:?}");
    assert!(errors(&output).contains("index up to t 14"), "{output:?}");
}

#[test]
fn the_end_of_a_log_is_reported_as_unacknowledged_or_corrupt() {
    let folder = killed_member();
    let file = log_file(&folder.path().join("node-1"));
    let mut bytes = fs::read(&file).expect("the log");
    // A commit mark has 28 bytes, and its kind is 2.
    while bytes[bytes.len() - 28..].starts_with(&[0, 0, 0, 2]) {
        bytes.truncate(bytes.len() - 28);
    }
    fs::write(&file, &bytes).expect("it is writable");
    let output = folder.shell().output("clone node-1 copy");
    assert!(ok(&output).contains("young up to t 4"), "{output:?}");
    assert!(errors(&output).contains("4 may not have been acknowledged"), "{output:?}");

    let at = bytes.len() - 12;
    bytes[at] ^= 1;
    fs::write(&file, &bytes).expect("it is writable");
    folder.shell().fails("clone node-1 partial", "DAMAGED_LOG");
    assert_eq!(["indexed", "young"].map(|name| count(&folder.store("partial"), name)), [8, 2]);
}

#[test]
fn a_pending_excision_applies_to_the_clone() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    folder.create("shop", SCHEMA);
    folder.transact("shop", "[{:item/n 1 :db/doc \"a secret\"} {:item/n 2}]");
    // This makes every index job fail.
    fs::create_dir_all(folder.path().join("store")).expect("a directory");
    folder.write("store/seg", "");
    folder.transact("shop", "[{:db/excise [:item/n 1]}]");
    dev.kill();
    folder.shell().ok("clone node-1 copy");
    assert_eq!(count(&folder.store("copy"), "shop"), 1);
    let has_secret = |(.., bytes): &(_, _, Vec<u8>)| bytes.windows(8).any(|it| it == b"a secret");
    assert!(contents(&folder.path().join("node-1")).iter().any(has_secret));
    assert!(!contents(&folder.path().join("copy")).iter().any(has_secret));
}

#[test]
fn mistaken_sources_and_destinations_are_reported() {
    let folder = killed_member();
    let (shell, before) = (folder.shell(), contents(&folder.path().join("node-1")));
    shell.write("notes.txt", "mine");
    for (command, expected) in [
        ("clone nightly cluster", "restore --all"),
        ("follow nightly cluster", "restore --all"),
        ("clone node-1 new/../node-1/copy", "must not change"),
        ("clone node-1 copy --save-access node-1/rules.json", "must not change"),
        ("clone node-1 copy --save-access copy/rules.json", "cannot be saved in the backup"),
        ("clone node-1 copy --save-access nightly/rules.json", "cannot be saved in the backup"),
        ("clone node-1 copy --save-access notes.txt", "already exists"),
        ("clone node-1 copy --shared-store nowhere", "no store found"),
        ("clone nightly node-1", "data directory of a member"),
        ("follow nightly node-1/raft", "data directory of a member"),
        ("clone node-1 store", "store of a cluster"),
        ("clone nightly copy --save-access rules.json", "need a data directory"),
        ("restore node-1 indexed", "annals clone DATA_DIR"),
    ] {
        shell.fails(command, expected);
    }
    assert!(before == contents(&folder.path().join("node-1")), "the source has changed");
    assert!(["cluster", "copy"].iter().all(|name| !folder.path().join(name).exists()));
    for _ in 0..2 {
        let output = shell.output("clone store copy");
        assert!(
            !ok(&output).contains("up to date") && errors(&output).contains("not indexed yet"),
            "{output:?}"
        );
    }
}

#[tokio::test]
async fn old_novelty_is_indexed_after_a_restart_and_recent_novelty_is_not() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    folder.create("recent", SCHEMA);
    folder.create("old", "[{:db/id \"annals.tx\" :db/txInstant #inst \"2020-01-01\"}]");
    // The oldest transaction counts.
    folder.transact("old", SCHEMA);
    dev.kill();
    let _dev = folder.dev(&[]);
    wait_until("a database is indexed", || folder.path().join("store/roots").exists());
    let all = folder.client().list_databases().await.expect("the databases");
    assert_eq!(
        Vec::from_iter(all.iter().map(|it| (it.name.as_str(), it.root_t))),
        [("old", 2), ("recent", 0)]
    );
}

#[test]
fn replacing_a_member_without_a_majority_names_the_runbook() {
    let folder = members::stopped_cluster();
    for lost in ["node-1", "node-2"] {
        fs::remove_dir_all(folder.path().join(lost)).expect("the volume is deleted");
    }
    let _members = [1, 2, 3].map(|number| members::launch(&folder, number));
    members::await_output(&folder, "cluster status", "no majority, with 1 of 3 voters available");
    let doctor = format!("doctor --config {}", folder.file("node-3.toml"));
    let diagnosis = members::await_output(&folder, &doctor, "(group)");
    assert!(diagnosis.contains("see AnnalsNotReady"), "{diagnosis}");
    let replacing = folder.launch(&["cluster", "replace", "1"]);
    replacing.errors.until("see 'Lost quorum'").expect("it says why it waits");
}
