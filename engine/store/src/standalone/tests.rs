//! Tests of standalone stores in a directory and in memory. `races` has chosen interleavings, and `simulation` seeded
//! ones. `losses` has missing and copied files, `restores` the creation of a database from a backup, `loads` bulk loads, and
//! `starts` the listings that skip deleted entries.

mod frozen;
mod hooked;
mod loads;
mod losses;
mod races;
mod restores;
mod simulation;
mod starts;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use annals_db::build::build;
use annals_db::segment::Build;
use annals_db::{Context, Db, Keyword, Lineage, Options, T, TxBody, Value};
use annals_edn::{Code, read_one};
use tempfile::TempDir;

use super::{Appended, Config, Log, Standalone};
use crate::tests::{SCHEMA, store};
use crate::{Caches, Result, Store, url_of};

fn open(dir: &Path) -> Standalone {
    Standalone::open(&url_of(dir), &Config::default()).unwrap().unwrap()
}

/// Evaluates `text` on the tip.
fn evaluate(log: &Log, text: &str, client_id: Option<u128>, request_hash: u64) -> Result<Arc<TxBody>> {
    let context = Context { now: 5, client_id, request_hash, ..Context::default() };
    annals_db::transact(&log.tip().unwrap().db.fork(), &read_one(text).unwrap(), &context)
}

fn note(text: &str) -> String {
    format!("[{{:n/text {text:?}}}]")
}

fn append(log: &mut Log, text: &str) -> Appended {
    log.append(&[evaluate(log, text, None, 0).unwrap()]).unwrap()
}

fn commit(log: &mut Log, text: &str) {
    assert_eq!(append(log, text), Appended::Committed);
}

fn index(log: &mut Log) {
    assert!(log.index_job().unwrap().run().unwrap());
    log.refresh().unwrap();
}

/// Creates the database `shop` with a schema and `notes`.
fn shop(store: &Standalone, notes: &[&str]) -> Log {
    let mut log = store.log("shop").unwrap();
    assert!(log.create(Options::default()).unwrap());
    commit(&mut log, SCHEMA);
    notes.iter().for_each(|text| commit(&mut log, &note(text)));
    log
}

/// The notes in the order of their transactions.
fn notes(db: &Db) -> Vec<String> {
    let a = db.schema().attribute_of(&Keyword::new("n/text")).unwrap().id;
    let bodies = db.log(T(1), T(db.basis().0 + 1), usize::MAX).unwrap();
    let datoms = bodies.iter().flat_map(|body| &body.datoms).filter(|datom| datom.a == a);
    let text = |value: &Value| {
        assert!(db.lookup(a, &value.as_ref()).unwrap().is_some());
        let Value::String(text) = value else { panic!("{value:?}") };
        text.to_string()
    };
    datoms.map(|datom| text(&datom.v)).collect()
}

fn notes_in(store: &Standalone) -> Vec<String> {
    notes(&store.log("shop").unwrap().head().unwrap().db)
}

/// All files below `dir`, with their contents.
fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
    let one = |path: PathBuf| {
        if path.is_dir() { files(&path) } else { vec![(path.clone(), fs::read(path).unwrap())] }
    };
    let mut found: Vec<_> = paths.flat_map(one).collect();
    found.sort();
    found
}

fn entry(dir: &TempDir, position: u64) -> PathBuf {
    dir.path().join(format!("logs/shop/entries/{position:020}"))
}

#[test]
fn a_writer_that_loses_continues_from_the_winner() {
    let dir = tempfile::tempdir().unwrap();
    let mut first = shop(&open(dir.path()), &["a"]);
    let mut second = open(dir.path()).log("shop").unwrap();
    assert!(!second.create(Options::default()).unwrap());
    ["b", "c"].iter().for_each(|text| commit(&mut first, &note(text)));
    assert_eq!(append(&mut second, &note("d")), Appended::Lost);
    assert_eq!([second.head(), second.tip()].map(|head| head.unwrap().db.basis()), [T(3), T(4)]);
    commit(&mut second, &note("d"));
    assert_eq!([(); 2].map(|()| first.append(&[]).unwrap()), [Appended::Lost, Appended::Committed]);
    assert_eq!(notes(&first.head().unwrap().db), ["a", "b", "c", "d"]);
}

#[test]
fn threads_in_a_directory_lose_nothing() {
    let dir = tempfile::tempdir().unwrap();
    shop(&open(dir.path()), &[]);
    let write = |writer: usize| {
        let config = Config { index_entries: Some(8), ..Config::default() };
        let mut log = Standalone::open(&url_of(dir.path()), &config).unwrap().unwrap().log("shop").unwrap();
        for n in 0..10 {
            let id = (writer * 10 + n) as u128;
            while log.head().unwrap().db.transaction_by_client_id(id).unwrap().is_none() {
                let is_new = log.tip().unwrap().db.transaction_by_client_id(id).unwrap().is_none();
                let body = is_new.then(|| evaluate(&log, &note(&format!("{id:02}")), Some(id), 0).unwrap());
                log.append(body.as_slice()).unwrap();
            }
            if log.is_index_due() {
                log.index_job().unwrap().run().unwrap();
            }
        }
    };
    std::thread::scope(|scope| (0..3).for_each(|writer| drop(scope.spawn(move || write(writer)))));
    let mut all = notes_in(&open(dir.path()));
    all.sort();
    assert_eq!(all, (0..30).map(|id| format!("{id:02}")).collect::<Vec<_>>());
}

#[test]
fn a_name_can_be_deleted_and_created_again() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let mut stale = shop(&store, &["a"]);
    index(&mut stale);
    let mut log = store.log("shop").unwrap();
    assert_eq!([(); 2].map(|()| log.delete().unwrap()), [true, false]);
    store.collect(Some(Duration::ZERO), false).unwrap();
    assert_eq!(
        files(dir.path()).len(),
        6,
        "the format, a root without a database, and the catalog with its hint"
    );

    let options = Options { keep_history: false, ..Options::default() };
    assert!(log.create(options).unwrap());
    assert_ne!(append(&mut stale, "[]"), Appended::Committed);
    let db = &stale.head().unwrap().db;
    assert_eq!((db.basis(), db.options()), (T(0), options));
    index(&mut log);
    commit(&mut log, SCHEMA);
    commit(&mut log, &note("b"));
    assert_eq!(notes_in(&store), ["b"]);
    assert_eq!(store.log("../shop").err().unwrap().code(), Code::DbName);
}

#[test]
fn an_index_is_due_by_entries_and_by_bytes() {
    let config = Config { index_entries: Some(4), index_bytes: 1_000, ..Config::default() };
    let mut log = shop(&Standalone::open("memory:", &config).unwrap().unwrap(), &["a"]);
    for text in ["b".to_owned(), "c".repeat(1_000)] {
        assert!(!log.is_index_due());
        commit(&mut log, &note(&text));
        assert!(log.is_index_due());
        index(&mut log);
    }
    assert!(log.index_job().is_none());
    assert!(Standalone::open("memory:", &config).unwrap().unwrap().names().unwrap().is_empty());
}

#[test]
fn readers_of_a_replaced_root_have_a_grace_period() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let mut log = shop(&store, &["a"]);
    index(&mut log);
    let [early, late] = [(); 2].map(|()| open(dir.path()).log("shop").unwrap());
    commit(&mut log, &note("b"));
    assert_eq!(store.collect(None, false).unwrap().removed, 0);
    assert_eq!(notes(&early.head().unwrap().db), ["a"]);

    let before = files(dir.path());
    let planned = store.collect(Some(Duration::ZERO), true).unwrap();
    assert!(planned.removed > 0 && files(dir.path()) == before);
    assert_eq!(store.collect(Some(Duration::ZERO), false).unwrap(), planned);
    assert_eq!(files(dir.path()).len() as u64, planned.kept + 6);
    assert_eq!(late.head().unwrap().db.log(T(1), T(3), 9).unwrap_err().code(), Code::SegmentUnavailable);
    let mut late = late;
    late.refresh().unwrap();
    assert_eq!(notes(&late.head().unwrap().db), ["a", "b"]);
}

#[test]
fn a_rebuilt_index_replaces_only_the_root_that_it_was_built_for() {
    let (dir, (_scratch_dir, scratch)) = (tempfile::tempdir().unwrap(), store());
    let store = open(dir.path());
    let mut log = shop(&store, &["a"]);
    index(&mut log);
    commit(&mut log, &note("b"));
    let head = log.head().unwrap().clone();
    let (lineage, incarnation) = (Lineage(head.db.base().unwrap().root.lineage), head.db.incarnation());
    let bodies = head.db.log(T(1), T(3), 9).unwrap();
    let db =
        bodies.iter().fold(Db::empty(incarnation, Options::default()), |db, body| db.apply(body).unwrap());
    let rebuilt =
        |lineage| build(&db, Build { incarnation, raft_index: 1 }, lineage, &mut scratch.sink()).unwrap();
    commit(&mut log, &note("c"));
    let stored = || store.stored_index("shop").unwrap().unwrap();
    let error = stored().replace(rebuilt(Lineage::default()), &scratch).unwrap_err();
    assert_eq!(error.code(), Code::Diverged);
    let root = rebuilt(lineage);
    assert_eq!([stored(), stored()].map(|old| old.replace(root, &scratch).unwrap()), [true, false]);
    log.refresh().unwrap();
    assert_eq!(log.head().unwrap().db.base().unwrap().hash, root);
    assert_eq!(notes_in(&open(dir.path())), ["a", "b", "c"]);
}

#[test]
fn excised_data_leaves_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    let mut log = shop(&store, &["kept", "Qz7secret"]);
    index(&mut log);
    let has_secret =
        || files(dir.path()).iter().any(|(_, bytes)| bytes.windows(9).any(|at| at == b"Qz7secret"));
    assert!(has_secret());
    commit(&mut log, r#"[{:db/excise [:n/text "Qz7secret"]}]"#);
    assert!(log.is_index_due());
    let view = Store::open(&url_of(dir.path())).unwrap();
    let (db, _) = view.open_newest(view.list().unwrap()[0].incarnation).unwrap().unwrap();
    assert!(!db.has_excised(), "a copy gets an index without the data");
    store.collect(Some(Duration::ZERO), false).unwrap();
    assert!(!has_secret() && files(&dir.path().join("logs")).len() == 1);
    assert_eq!(notes_in(&store), ["kept"]);
}

#[test]
fn a_missing_or_corrupt_file_is_never_taken_for_the_end_of_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path());
    shop(&store, &["a", "b"]);
    assert!(store.log("other").unwrap().create(Options::default()).unwrap());
    let error = || store.log("shop").err().unwrap();
    let [third, last] = [3, 4].map(|position| fs::read(entry(&dir, position)).unwrap());
    for wrong in [&last[..last.len() - 1], &third, b""] {
        fs::write(entry(&dir, 4), wrong).unwrap();
        assert!(error().message().ends_with("entries/00000000000000000004 is corrupt"));
    }
    fs::write(entry(&dir, 4), last).unwrap();
    fs::remove_file(entry(&dir, 3)).unwrap();
    assert!(error().message().ends_with("entries/00000000000000000003 is missing"));
    assert_eq!(store.collect(None, false).unwrap_err().code(), Code::DataLoss);

    let view = Store::open(&url_of(dir.path())).unwrap();
    let opened =
        |kept: &crate::Kept| view.open_newest(kept.incarnation).map(drop).map_err(|error| error.code());
    assert_eq!(view.list().unwrap().iter().map(opened).collect::<Vec<_>>(), [Ok(()), Err(Code::DataLoss)]);
}

#[test]
fn garbage_collection_spares_a_log_that_it_cannot_read_or_must_follow_a_link_to() {
    let (dir, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = open(dir.path());
    index(&mut shop(&store, &["a"]));
    let moved = elsewhere.path().join("shop");
    fs::rename(dir.path().join("logs/shop"), &moved).unwrap();
    std::os::unix::fs::symlink(&moved, dir.path().join("logs/shop")).unwrap();
    store.collect(Some(Duration::ZERO), false).unwrap();

    fs::rename(&moved, elsewhere.path().join("unmounted")).unwrap();
    store.collect(Some(Duration::ZERO), false).unwrap_err();
    fs::rename(elsewhere.path().join("unmounted"), &moved).unwrap();

    let (root, bytes) = files(&moved).remove(0);
    fs::remove_file(&root).unwrap();
    let mut other = store.log("toys").unwrap();
    assert!(other.create(Options::default()).unwrap());
    assert_eq!(store.collect(Some(Duration::ZERO), false).unwrap_err().code(), Code::DataLoss);
    assert!(store.stored_index("toys").unwrap().is_some());
    fs::write(root, bytes).unwrap();
    assert_eq!(notes_in(&open(dir.path())), ["a"]);
}

#[test]
fn writers_wait_for_a_request_for_priority_until_it_ends_or_expires() {
    let dir = tempfile::tempdir().unwrap();
    let mut slow = shop(&open(dir.path()), &[]);
    let mut fast = open(dir.path()).log("shop").unwrap();
    slow.request_priority(Duration::from_secs(3600)).unwrap();
    fast.request_priority(Duration::from_secs(3600)).unwrap();
    fast.release_priority();
    assert_eq!([slow.must_wait().unwrap(), fast.must_wait().unwrap()], [false, true]);
    slow.release_priority();
    assert!(!fast.must_wait().unwrap());
    slow.request_priority(Duration::ZERO).unwrap();
    assert!(!fast.must_wait().unwrap() && !dir.path().join("logs/shop/priority").exists());
}

#[test]
fn the_writer_of_a_removed_store_leaves_its_location_alone() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("new/store");
    let mut log = shop(&open(&path), &[]);
    fs::remove_dir_all(&path).unwrap();
    let body = evaluate(&log, &note("a"), None, 0).unwrap();
    assert_eq!(log.append(&[body]).unwrap_err().code(), Code::Storage);
    assert!(!path.exists());

    assert!(open(&path).log("shop").unwrap().create(Options::default()).unwrap());
    let before = files(&path);
    let body = evaluate(&log, &note("a"), None, 0).unwrap();
    assert_eq!(log.append(&[body]).unwrap_err().code(), Code::DataLoss);
    assert_eq!(log.refresh().unwrap_err().code(), Code::DataLoss);
    assert_eq!(files(&path), before);
}

#[test]
fn other_stores_and_directories_are_not_written() {
    let (dir, backup) = store();
    let early = open(dir.path());
    backup.put_listing().unwrap();
    assert!(Standalone::open(&url_of(dir.path()), &Config::default()).unwrap().is_none());
    assert_eq!(early.collect(None, false).unwrap_err().code(), Code::Config);
    let thesis = tempfile::tempdir().unwrap();
    fs::write(thesis.path().join("thesis.txt"), "mine").unwrap();
    for (dir, store) in [(&dir, early), (&thesis, open(thesis.path()))] {
        let before = files(dir.path());
        assert_eq!(store.log("shop").unwrap().create(Options::default()).unwrap_err().code(), Code::Config);
        assert_eq!(files(dir.path()), before);
    }
}

#[test]
fn clusters_and_backups_read_a_standalone_store_but_never_write_it() {
    let (dir, early) = store();
    let mut log = shop(&open(dir.path()), &["a"]);
    let (url, incarnation) = (url_of(dir.path()), log.head().unwrap().db.incarnation());
    let view = Store::open(&url).unwrap();
    for (text, is_indexed) in [("b", false), ("c", true), ("d", false)] {
        commit(&mut log, &note(text));
        if is_indexed {
            index(&mut log);
        }
        let (before, head) = (files(dir.path()), log.head().unwrap());
        assert_eq!(view.list().unwrap()[0].name, "shop");
        let (db, lineage) = view.open_newest(incarnation).unwrap().unwrap();
        assert_eq!((notes(&db), lineage), (notes(&head.db), head.lineage));
        assert_eq!(files(dir.path()), before);
    }

    let before = files(dir.path());
    for written in [view.take_for_cluster(), view.refuse_cluster(), view.put_listing(), view.keep([b"x"])] {
        assert_eq!(written.unwrap_err().code(), Code::Config);
    }
    assert!(view.collect(&[], Duration::ZERO, false).is_err() && early.take_for_cluster().is_err());
    let nobody = || Arc::new(|_: &[_]| Ok(Vec::new()));
    assert!(
        Store::shared_with(&url, nobody(), &Caches::default()).is_err()
            && Store::own_at(&url, nobody()).is_err()
    );
    assert_eq!(files(dir.path()), before);
}
