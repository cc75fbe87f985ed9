//! Data stored by earlier versions opens completely and accepts writes: see tests/compatibility/README.md.
//!
//! `ANNALS_FREEZE=DIRECTORY` saves the data of this version, for later versions to open.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use annals_client::{Read, Results, Row};
use annals_suite::harness::{Folder, Process, printed, wait_until};
use annals_wire::v1;
use annals_wire::v1::access_change::Change;

use crate::finalizing::{create_key, everywhere, servers};
use crate::load;

/// How a member can leave its data: every database in an index and the process gone tidily, or killed with a tail of
/// transactions that only the log has.
const ENDS: [&str; 2] = ["stopped", "killed"];

/// The file that a backup has since cluster version 6.
const MANIFEST: &str = "annals-manifest";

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

/// Every datom that was ever written, the log, and a query: a file name and its text each. What every database begins
/// with, at t 0, may grow from version to version.
fn answers(folder: &Folder) -> Vec<(String, String)> {
    let ask = |(name, _, query): &(&str, &[&str], &str)| {
        let datoms = folder.ok(&["datoms", name, "eavt", "--history", "--since", "0"]);
        let (log, query) = (folder.ok(&["log", name]), folder.ok(&["query", name, query, "--format", "edn"]));
        [("datoms", datoms), ("log", log), ("query", query)]
            .map(|(what, text)| (format!("{name}.{what}"), text))
    };
    DATABASES.iter().flat_map(ask).collect()
}

/// A result that is taken row by row: from the first, or behind the place that `token` names.
async fn texts(folder: &Folder, token: Vec<u8>) -> Result<Results, annals_client::Error> {
    // A client of its own, which has seen nothing yet: a token belongs to the very same request.
    let options = v1::StreamOptions { chunk_bytes: 1, resume_token: token.into(), ..Default::default() };
    let read = Read { options, ..Read::default() };
    let query = "[:find ?text :where [_ :thing/string ?text]]";
    folder.client().query("things", query, &[], &read).await
}

/// A token resumes its result, unless it is of order version 1.
async fn assert_resumes(folder: &Folder, token: Vec<u8>) {
    let has_first_order = token[1] == 1;
    let rest = texts(folder, token).await;
    if has_first_order {
        return assert_eq!(rest.err().map(|error| error.code()), Some(annals_client::Code::CursorInvalid));
    }
    let whole: Vec<Row> = load::rows(texts(folder, Vec::new()).await.expect("the query")).await;
    let rest = load::rows(rest.expect("the token is valid")).await;
    assert!(!rest.is_empty() && rest.len() < whole.len() && whole.ends_with(&rest), "{rest:?} of {whole:?}");
}

/// Asserts that the member in `frozen`, however it ended, answers as it did then, and takes and keeps what is new.
async fn opens_whole(frozen: &Path) {
    for end in ENDS {
        let folder = Folder::empty();
        copy(&frozen.join(end), folder.path()).expect("the frozen data is there");
        let dev = folder.dev(&[]);
        for (name, text) in answers(&folder) {
            let then = fs::read_to_string(frozen.join("answers").join(&name)).expect("the answer of then");
            assert_eq!(text, then, "{name} of {}", frozen.join(end).display());
        }
        let token = fs::read(frozen.join("answers/things.token")).expect("the token of then");
        assert_resumes(&folder, token).await;

        if let Ok(key) = fs::read_to_string(frozen.join("answers/access-key")) {
            everywhere(&folder, &servers(&folder), &key, Some("indexed")).await;
            let rules = folder.client().list_access().await.expect("the rules");
            let names: Vec<_> = rules.grants.iter().map(|grant| grant.name.as_str()).collect();
            assert_eq!(names, ["key:indexed", "key:tail"]);
        }

        if frozen.join("backup").join(MANIFEST).exists() {
            let rules = folder.client().list_access().await.expect("the rules");
            assert_eq!(rules.restored_from, Some(restored_backup()));
            assert_has_restrictions(&folder);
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
            folder.ok(&[&["db", "create", "--if-not-exists", name], options].concat());
            folder.ok(&["transact", name, file.to_str().expect("the tree is named in UTF-8")]);
        }
    }
}

/// Makes the changes that cluster version 6 records, with names that end in `part`.
async fn restrict(folder: &Folder, part: &str) {
    let (closed, copy) = (format!("closed-{part}"), format!("copy-{part}"));
    folder.create(&closed, "[{:db/doc \"closed\"}]");
    folder.ok(&["fork", &closed, &copy]);
    folder.ok(&["backup", "--all", "backup"]);
    folder.ok(&["db", "delete", &copy]);
    folder.ok(&["db", "delete", &closed]);
    let restrict = Change::RestrictCertificate(format!("cert:{part}"));
    let changes = vec![restrict, Change::RecordRestore(restored_backup())];
    folder.client().update_access(changes).await.expect("a change");
}

fn restored_backup() -> v1::RestoredBackup {
    v1::RestoredBackup { cluster: vec![7; 16].into(), as_of_ms: 1, log_index: 2 }
}

/// Asserts that the cluster has the access rules that [`restrict`] has left in a snapshot and in the log.
fn assert_has_restrictions(folder: &Folder) {
    let export = folder.ok("access export");
    for entry in ["cert:indexed", "cert:tail", "copy-indexed", "copy-tail", "key:indexed", "key:tail"] {
        assert!(export.contains(entry), "{entry} is missing from {export}");
    }
}

/// Waits until `count` databases have a root in the store.
fn indexed(folder: &Folder, count: usize) {
    let roots = || fs::read_dir(folder.path().join("store/roots")).map_or(0, Iterator::count);
    wait_until("each database has an index", || roots() >= count);
}

/// Makes a member that has an index and a tail, and keeps it killed, then stopped.
async fn freeze(to: &Path) {
    let folder = Folder::empty();
    assert_eq!(folder.dev(&[]).terminate(), Some(0));
    let usual = folder.read("node-1.toml");
    folder.write("node-1.toml", format!("{usual}\n[index]\nthreshold_bytes = 1\n"));
    let dev = folder.dev(&[]);
    let key = create_key(&folder.client(), "indexed").await.expect("a key");
    write(&folder, "indexed");
    indexed(&folder, 3);
    restrict(&folder, "indexed").await;
    wait_until("the log no longer has the excised value, or the padding that removes it", || {
        let files = fs::read_dir(folder.path().join("node-1/raft")).expect("a log").flatten();
        files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum::<u64>() < 1 << 20
    });
    assert_eq!(dev.terminate(), Some(0));
    folder.write("node-1.toml", usual);

    let dev = folder.dev(&[]);
    // Its backup indexes every database, so it precedes the transactions that only the log has.
    restrict(&folder, "tail").await;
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
    let part =
        texts(&folder, Vec::new()).await.expect("the query").next_chunk().await.expect("the result begins");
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
    folder.ok("backup --all backup");
    self::copy(&folder.path().join("backup"), backup.as_ref()).expect("the backup can be kept");
    folder.ok(&["clone", "cluster", &copy]);
    write(folder, "later");
    keep_answers(folder, &to.join("copy-answers"));
    let follow = folder.launch(&["follow", "cluster", &copy, "--every", "1h"]);
    for (name, ..) in DATABASES {
        let log = folder.ok(&["log", name]);
        wait_until("the copy catches up", || printed(&folder.store(&copy).output(&["log", name])) == log);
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
    let folder = Folder::empty();
    let store = folder.path().join("old");
    copy(&home().join("lost-retractions"), &store).expect("the frozen store is there");
    let _dev = folder.dev(&[]);
    for t in ["4", "5", "6", "7"] {
        let name = format!("at-{t}");
        folder.ok(&["restore", &store.to_string_lossy(), "app", "--as", &name, "--t", t]);
        let tokens = "[:find ?id ?token :where [?e :user/id ?id] [?e :user/token ?token]]";
        assert_eq!(folder.ok(&["query", &name, tokens]).trim(), r#"#{[3 "new"]}"#, "t {t}");
    }
}

/// Asserts that the backups in `frozen` restore to its results, and can be extended and pruned.
fn restores_whole(frozen: &Path) {
    let version = frozen.file_name().expect("a folder of its own").to_string_lossy();
    for (kind, expected) in [("backup", "answers"), ("copy", "copy-answers")] {
        let folder = Folder::empty();
        let backup = &folder.file("backup");
        copy(&frozen.join(kind), backup.as_ref()).expect("the frozen backup is there");
        let _dev = folder.dev(&[]);
        folder.ok(&["verify", backup]);
        if frozen.join(kind).join(MANIFEST).exists() {
            folder.ok(&["restore", "--all", backup]);
            assert_eq!(
                folder.ok("db list").lines().count(),
                DATABASES.len(),
                "deleted databases are skipped"
            );
            assert_has_restrictions(&folder);
        } else {
            DATABASES.iter().for_each(|(name, ..)| drop(folder.ok(&["restore", backup, name])));
        }
        for (name, text) in answers(&folder) {
            let then = fs::read_to_string(frozen.join(expected).join(&name)).expect("the frozen answer");
            assert_eq!(text, then, "{name} of {version}/{kind}");
        }
        folder.ok(&["backup", "--all", backup]);
        folder.ok(&["backup", "prune", backup, "--keep", "1"]);
        folder.ok(&["verify", backup]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_this_version_stores_can_be_frozen() {
    let kept = std::env::var_os("ANNALS_FREEZE").map(|to| std::path::absolute(to).expect("a path"));
    let scratch = Folder::empty();
    let to = kept.as_deref().unwrap_or(scratch.path());
    freeze(to).await;
    opens_whole(to).await;
    restores_whole(to);
}
