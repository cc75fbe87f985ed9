//! `annals reindex`: equal digests, a difference, and the repair of lost index segments.

use std::path::Path;

use annals_db::segment::{Hash, Root, Segment};
use annals_store::{Store, url_of};
use annals_suite::harness::{Folder, files};

use crate::compatibility::{copy, home};

const HISTORY: [&str; 4] = ["datoms", "shop", "eavt", "--history"];
const FACTS: &str = r#"
    [{:db/ident :name :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
     {:db/ident :visits :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/noHistory true}]
    [{:db/ident :ann :name "Ann" :visits 1} {:db/ident :bob :name "Bob" :visits 1}]
    [{:db/id :ann :name "Anna" :visits 2} {:db/id :bob :visits 2}]
    [{:db/excise :bob :db.excise/attrs [:name :visits]}]"#;

/// The rows of the printed table: index, datoms, old digest and rebuilt digest.
fn rows(printed: &str) -> Vec<Vec<&str>> {
    printed.lines().skip(1).take(7).map(|row| row.split_whitespace().collect()).collect()
}

fn rebuilt_digests(printed: &str) -> Vec<&str> {
    rows(printed).iter().map(|row| row[3]).collect()
}

fn is_leaf(segment: &Segment) -> bool {
    matches!(segment, Segment::Leaf(_))
}

/// Deletes every other one of the `chosen` segments of a store, and corrupts the rest.
fn damage(store: &Path, chosen: impl Fn(&Segment) -> bool) {
    let is_chosen = |stored: &[u8]| Segment::decode(&Hash::of(stored), stored).is_ok_and(|it| chosen(&it));
    let mut segments = files(store.join("seg"));
    segments.retain(|file| is_chosen(&std::fs::read(file).expect("it is readable")));
    assert!(segments.len() >= 4, "{segments:?}");
    for (at, file) in segments.iter().enumerate() {
        let damaged = if at % 2 == 0 { std::fs::remove_file(file) } else { std::fs::write(file, "corrupt") };
        damaged.expect("it is writable");
    }
}

#[test]
fn a_cluster_and_its_backup_have_the_digests_of_their_log() {
    let folder = Folder::serving(&[]);
    for (database, keep_history) in [("shop", "true"), ("forgetful", "false")] {
        folder.ok(&["db", "create", database, "--keep-history", keep_history]);
        folder.transact(database, FACTS);
        folder.ok(&["backup", database, "backup"]);
        folder.transact(database, r#"[{:db/id :ann :name "Anne" :visits 3}]"#);
        let printed = folder.ok(&["reindex", database]);
        assert!(
            printed.contains("at t 5 are equal") && rows(&printed).iter().all(|row| row[2] == row[3]),
            "{printed}"
        );
        let count = |view: &[&str]| {
            folder.ok(&[&["datoms", database, "eavt"], view].concat()).lines().count().to_string()
        };
        assert_eq!([rows(&printed)[0][1], rows(&printed)[1][1]], [count(&[]), count(&["--history"])]);
        folder.ok(&["backup", database, "backup"]);
        assert_eq!(folder.store("backup").ok(&["reindex", database]), printed);
    }
}

#[test]
fn an_index_that_differs_from_the_log_is_a_failure() {
    let folder = Folder::empty();
    let source = folder.store("standalone");
    source.create("shop", FACTS);
    source.ok(&["reindex", "shop", "--to", "backup"]);
    source.transact("shop", r#"[{:db/id :ann :name "Anne"}]"#);
    source.ok(&["reindex", "shop", "--to", "backup"]);
    // A root with the log of the second restore point, but the AVET trees of the first.
    let store = Store::open(&url_of(&folder.path().join("backup"))).expect("it is a backup");
    let database = store.list().expect("it is readable").remove(0);
    let [first, second] = [0, 1]
        .map(|at| store.open_root(database.incarnation, database.roots[at].root).expect("it is intact").0);
    let mut root = Root::clone(&second.root);
    root.levels[0].current[2] = first.root.levels[0].current[2];
    let (hash, stored) = Segment::Root(second.build, root).as_root_of(second.build).expect("it is a root");
    store.keep([stored]).expect("it is writable");
    store.name_copied_root(database.incarnation, "shop", 3, &hash, second.t()).expect("it is writable");

    let backup = folder.store("backup");
    let message =
        backup.fails(&["reindex", "shop"], "the index avet differs from the log: only the old index has [");
    assert!(message.contains("DATA_LOSS") && message.contains(r#" :name "Anna" "#), "{message}");
    backup.fails(&["reindex", "shop", "--to", "backup"], "differs");
    assert!(backup.ok(&["reindex", "shop"]).contains("are equal"));
}

#[test]
fn lost_index_segments_of_a_standalone_store_are_replaced() {
    let folder = Folder::empty();
    let store = folder.store("standalone");
    store.create("shop", FACTS);
    store.transact("shop", r#"[{:db/id :ann :name "Anne"}]"#);
    let (history, intact) = (store.ok(&HISTORY), store.ok(&["reindex", "shop"]));
    damage(&folder.path().join("standalone"), is_leaf);
    store.fails(&HISTORY, "segment");
    let repaired = store.ok(&["reindex", "shop"]);
    assert!(repaired.contains("unreadable") && repaired.contains("have replaced"), "{repaired}");
    assert_eq!((rebuilt_digests(&repaired), store.ok(&HISTORY)), (rebuilt_digests(&intact), history));
    store.transact("shop", r#"[{:db/id :ann :name "Annie"}]"#);
    store.ok(&["gc"]);
    assert!(store.ok(&["reindex", "shop"]).contains("at t 6 are equal"));

    // Without the schema and the statistics, the database cannot even be opened.
    store.transact("shop", r#"[{:db/id :ann :name "Nan"}]"#);
    let history = store.ok(&HISTORY);
    damage(&folder.path().join("standalone"), |it| !matches!(it, Segment::Root(..) | Segment::LogLeaf(_)));
    assert!(store.fails(&HISTORY, "reindex").contains("DATA_LOSS"));
    store.fails(&["reindex", "shop", "--to", "rescue"], "DATA_LOSS");
    store.ok(&["db", "create", "empty"]);
    assert!(store.ok(&["db", "list"]).contains("empty"));
    for database in ["shop", "empty"] {
        assert!(store.ok(&["reindex", database]).contains("have replaced"));
    }
    assert_eq!(store.ok(&HISTORY), history);

    store.transact("shop", "[]");
    let entry = files(folder.path().join("standalone/logs/shop/entries")).remove(0);
    std::fs::write(entry, "garbage").expect("it is writable");
    store.fails(&["reindex", "shop"], "is corrupt");
}

#[test]
fn lost_index_segments_of_a_cluster_are_replaced_through_a_backup() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    folder.create("shop", FACTS);
    folder.ok(&["backup", "shop", "unused"]);
    folder.transact("shop", r#"[{:db/id :ann :name "Anne"}]"#);
    let history = folder.ok(&HISTORY);
    damage(&folder.path().join("store"), is_leaf);
    folder.fails(&["reindex", "shop"], "run this command with '--to DIRECTORY'");
    folder.ok(&["reindex", "shop", "--to", "rebuilt"]);
    folder.ok(&["db", "delete", "shop"]);
    folder.ok(&["restore", "rebuilt", "shop"]);
    dev.kill();
    let _dev = folder.dev(&[]);
    assert_eq!(folder.ok(&HISTORY), history);
}

#[test]
fn indexes_that_the_log_does_not_determine_are_not_replaced() {
    let folder = Folder::empty();
    let store = folder.store("standalone");
    copy(&home().join("lost-retractions"), &folder.path().join("standalone")).expect("the frozen store");
    let history = || store.ok(&["datoms", "app", "eavt", "--history"]);
    let before = history();
    store.fails(&["reindex", "app"], "the excision at t 5 has a cutoff");
    assert_eq!(history(), before);
}

#[test]
fn the_log_determines_the_indexes_after_an_excision_with_a_cutoff() {
    let folder = Folder::empty();
    let store = folder.store("standalone");
    store.create("shop", FACTS);
    store.transact("shop", "[{:db/id :ann :visits 3}] [{:db/excise :visits :db.excise/beforeT 3}]");
    let history = store.ok(&HISTORY);
    store.ok(&["reindex", "shop"]);
    assert_eq!(store.ok(&HISTORY), history);
}
