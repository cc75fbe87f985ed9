//! Data stored by earlier versions opens completely and accepts writes: see tests/compatibility/README.md.
//!
//! `ANNALS_FREEZE=DIRECTORY` saves the data of this version, for later versions to open.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use annals_client::{Read, Results, Row};
use annals_wire::v1;

use crate::finalizing::{create_key, everywhere, servers};
use crate::load;
use crate::server::{Folder, PATIENCE, Process, annals, errors};

/// How a member can leave its data: every database in an index and the process gone tidily, or killed with a tail of
/// transactions that only the log has.
const ENDS: [&str; 2] = ["stopped", "killed"];

/// The databases, how each is made, and a query of it.
const DATABASES: [(&str, &[&str], &str); 4] = [
    (
        "things",
        &[],
        "[:find ?key ?n ?s :where [?e :thing/key ?key] [?e :thing/long ?n] [?e :thing/string ?s]]",
    ),
    ("free", &["--schema-flexibility", "read"], "[:find ?name ?age :where [?e :name ?name] [?e :age ?age]]"),
    ("forgetful", &["--keep-history", "false"], "[:find ?key ?n :where [?e :n/key ?key] [?e :n/value ?n]]"),
    ("young", &[], "[:find ?text :where [_ :note/text ?text]]"),
];

pub fn home() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../compatibility")
}

/// The frozen directories that have `part`.
pub fn frozen_with(part: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(home()).expect("the tree has frozen data").map(|entry| entry.expect("it").path());
    let found: Vec<_> = all.filter(|path| path.join(part).exists()).collect();
    assert!(!found.is_empty(), "no frozen directory has {part}");
    found
}

/// Copies what is in `from` into the folder `to`; locks are left out.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else if !entry.file_name().eq_ignore_ascii_case("lock") {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

fn run(folder: &Folder, arguments: &[&str]) -> String {
    let output = folder.run(arguments, "");
    assert!(output.status.success(), "{arguments:?}: {}", errors(&output));
    String::from_utf8(output.stdout).expect("answers are text")
}

/// Every datom that was ever written, the log, and a query: a file name and its text each. What every database begins
/// with, at t 0, may grow from version to version.
fn answers(folder: &Folder) -> Vec<(String, String)> {
    let ask = |(name, _, query): &(&str, &[&str], &str)| {
        let datoms = run(folder, &["datoms", name, "eavt", "--history", "--since", "0"]);
        let (log, query) =
            (run(folder, &["log", name]), run(folder, &["query", name, query, "--format", "edn"]));
        [("datoms", datoms), ("log", log), ("query", query)]
            .map(|(what, text)| (format!("{name}.{what}"), text))
    };
    DATABASES.iter().flat_map(ask).collect()
}

/// A result that is taken row by row: from the first, or behind the place that `token` names.
async fn texts(folder: &Folder, token: Vec<u8>) -> Results {
    // A client of its own, which has seen nothing yet: a token belongs to the very same request.
    let options = v1::StreamOptions { chunk_bytes: 1, resume_token: token.into(), ..Default::default() };
    let read = Read { options, ..Read::default() };
    let query = "[:find ?text :where [_ :thing/string ?text]]";
    folder.client().query("things", query, &[], &read).await.expect("the query")
}

/// Asserts that the member in `frozen`, however it ended, answers as it did then, and takes and keeps what is new.
async fn opens_whole(frozen: &Path) {
    for end in ENDS {
        let version = frozen.file_name().expect("a folder of its own").to_string_lossy();
        let folder = Folder::new(&format!("{version}-{end}"));
        copy(&frozen.join(end), folder.path()).expect("the frozen data is there");
        let dev = folder.dev(&[]);
        for (name, text) in answers(&folder) {
            let then = fs::read_to_string(frozen.join("answers").join(&name)).expect("the answer of then");
            assert_eq!(text, then, "{name} of {}", frozen.join(end).display());
        }
        let token = fs::read(frozen.join("answers/things.token")).expect("the token of then");
        let (whole, rest) = (texts(&folder, Vec::new()).await, texts(&folder, token).await);
        let (whole, rest): (Vec<Row>, Vec<Row>) = (load::rows(whole).await, load::rows(rest).await);
        assert!(!rest.is_empty() && rest.len() < whole.len() && whole.ends_with(&rest), "the token leads on");

        if let Ok(key) = fs::read_to_string(frozen.join("answers/access-key")) {
            everywhere(&folder, &servers(&folder), &key, Some("indexed")).await;
            let rules = folder.client().list_access().await.expect("the rules");
            let names: Vec<_> = rules.grants.iter().map(|grant| grant.name.as_str()).collect();
            assert_eq!(names, ["key:indexed", "key:tail"]);
        }

        write(&folder, "later");
        let written = answers(&folder);
        dev.kill();
        let dev = folder.dev(&[]);
        assert_eq!(answers(&folder), written, "after a kill");
        assert_eq!(dev.terminate(), Some(0));
        let _dev = folder.dev(&[]);
        assert_eq!(answers(&folder), written, "after a stop");
    }
}

/// Commits the transactions of tests/compatibility/transactions/`part`, making the databases that are not there.
fn write(folder: &Folder, part: &str) {
    for (name, options, _) in DATABASES {
        let file = home().join("transactions").join(part).join(format!("{name}.edn"));
        if file.exists() {
            run(folder, &[&["db", "create", "--if-not-exists", name], options].concat());
            run(folder, &["transact", name, file.to_str().expect("the tree is named in UTF-8")]);
        }
    }
}

/// Waits until `count` databases have a root in the store.
async fn indexed(folder: &Folder, count: usize) {
    let deadline = Instant::now() + PATIENCE;
    while fs::read_dir(folder.path().join("store/roots")).map_or(0, Iterator::count) < count {
        assert!(Instant::now() < deadline, "no index of each database in time");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Makes a member that has an index and a tail, and keeps it killed, then stopped.
async fn freeze(to: &Path) {
    let folder = Folder::new("freeze");
    assert_eq!(folder.dev(&[]).terminate(), Some(0));
    let config = folder.path().join("node-1.toml");
    let usual = fs::read_to_string(&config).expect("its configuration was written");
    fs::write(&config, format!("{usual}\n[index]\nthreshold_bytes = 1\n")).expect("it is ours");
    let dev = folder.dev(&[]);
    let key = create_key(&folder.client(), "indexed").await.expect("a key");
    write(&folder, "indexed");
    indexed(&folder, 3).await;
    assert_eq!(dev.terminate(), Some(0));
    fs::write(&config, usual).expect("it is ours");

    let dev = folder.dev(&[]);
    write(&folder, "tail");
    create_key(&folder.client(), "tail").await.expect("a key");
    let keep = |dev: Process, end: &str| {
        if end == "killed" {
            dev.kill()
        } else {
            assert_eq!(dev.terminate(), Some(0))
        }
        for part in ["node-1", "store"] {
            copy(&folder.path().join(part), &to.join(end).join(part)).expect("the data can be kept");
        }
        // It holds the absolute path of the store, which differs wherever the data is opened.
        fs::remove_file(to.join(end).join("node-1/store-in-use")).unwrap_or_default();
    };
    keep_answers(&folder, &to.join("answers"));
    fs::write(to.join("answers/access-key"), key).expect("the key can be kept");
    let part = texts(&folder, Vec::new()).await.next_chunk().await.expect("the result begins");
    let token = part.expect("there are rows").resume_token;
    fs::write(to.join("answers/things.token"), token).expect("the token can be kept");
    keep(dev, "killed");
    keep(folder.dev(&[]), "stopped");
    freeze_backups(&folder, to);
}

/// Keeps a backup of the member, and a copy that has later transactions after its last root.
fn freeze_backups(folder: &Folder, to: &Path) {
    let _dev = folder.dev(&[]);
    let [backup, copy] = ["backup", "copy"].map(|name| to.join(name).to_string_lossy().into_owned());
    run(folder, &["backup", "--all", &backup]);
    run(folder, &["clone", "cluster", &copy]);
    write(folder, "later");
    keep_answers(folder, &to.join("copy-answers"));
    let follow = folder.command(&["follow", "cluster", &copy, "--every", "1h"]).spawn();
    let follow = Process::of(follow.expect("annals starts"));
    for (name, ..) in DATABASES {
        let (log, mut read) = (run(folder, &["log", name]), Command::new(annals()));
        read.args(["--store", &copy, "log", name]);
        let deadline = Instant::now() + PATIENCE;
        while read.output().expect("annals starts").stdout != log.as_bytes() {
            assert!(Instant::now() < deadline, "the copy of {name} does not catch up");
        }
    }
    follow.terminate();
}

fn keep_answers(folder: &Folder, to: &Path) {
    fs::create_dir_all(to).expect("the folder can be made");
    for (name, text) in answers(folder) {
        fs::write(to.join(name), text).expect("an answer can be kept");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_earlier_versions_stored_opens_whole() {
    for version in frozen_with("answers") {
        opens_whole(&version).await;
    }
}

#[test]
fn backups_of_earlier_releases_are_restored_extended_and_pruned() {
    frozen_with("backup").iter().for_each(|frozen| restores_whole(frozen));
}

#[test]
fn a_log_that_lost_retractions_in_an_excision_revives_nothing() {
    let folder = Folder::new("lost-retractions");
    let store = folder.path().join("old");
    copy(&home().join("lost-retractions"), &store).expect("the frozen store is there");
    let _dev = folder.dev(&[]);
    for t in ["4", "5", "6", "7"] {
        let name = format!("at-{t}");
        run(&folder, &["restore", &store.to_string_lossy(), "app", "--as", &name, "--t", t]);
        let tokens = "[:find ?id ?token :where [?e :user/id ?id] [?e :user/token ?token]]";
        assert_eq!(run(&folder, &["query", &name, tokens]).trim(), r#"#{[3 "new"]}"#, "t {t}");
    }
}

/// Asserts that the backups in `frozen` restore to its results, and can be extended and pruned.
fn restores_whole(frozen: &Path) {
    let version = frozen.file_name().expect("a folder of its own").to_string_lossy();
    for (kind, expected) in [("backup", "answers"), ("copy", "copy-answers")] {
        let folder = Folder::new(&format!("{version}-{kind}"));
        let backup = folder.path().join("backup");
        copy(&frozen.join(kind), &backup).expect("the frozen backup is there");
        let backup = backup.to_str().expect("the temporary directory is named in UTF-8");
        let _dev = folder.dev(&[]);
        run(&folder, &["verify", backup]);
        for (name, ..) in DATABASES {
            run(&folder, &["restore", backup, name]);
        }
        for (name, text) in answers(&folder) {
            let then = fs::read_to_string(frozen.join(expected).join(&name)).expect("the frozen answer");
            assert_eq!(text, then, "{name} of {version}/{kind}");
        }
        run(&folder, &["backup", "--all", backup]);
        run(&folder, &["backup", "prune", backup, "--keep", "1"]);
        run(&folder, &["verify", backup]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_this_version_stores_can_be_frozen() {
    let kept = std::env::var_os("ANNALS_FREEZE").map(PathBuf::from);
    let scratch = Folder::new("frozen");
    let to = kept.as_deref().unwrap_or(scratch.path());
    freeze(to).await;
    opens_whole(to).await;
    restores_whole(to);
}
