//! The standalone stores in tests/compatibility, which every later version must read and extend.

use std::fs;
use std::path::Path;

use annals_db::layout::Position;
use annals_db::{Lineage, Options, T};

use super::{commit, files, index, note, notes, open, shop};
use crate::standalone::Appended;
use crate::standalone::format::{Batch, Entry};
use crate::tests::{SCHEMA, with};

/// Writes every kind of file: `shop` has a retired root, a stray, a batch and a void entry, `gone` is deleted, and
/// `young` has no index.
fn write(dir: &Path) {
    let store = open(dir);
    let mut log = shop(&store, &["a"]);
    index(&mut log);
    commit(&mut log, &note("b"));
    let (stray, bytes) = files(&dir.join("logs/shop/entries")).remove(0);
    index(&mut log);
    fs::write(stray, bytes).unwrap();

    let ahead = with(&with(&log.tip().unwrap().db.fork(), &note("c")), &note("d"));
    let bodies = ahead.log(T(4), T(6), 2).unwrap();
    assert_eq!(log.append(&bodies).unwrap(), Appended::Committed);
    let void = Entry::Transact(Batch {
        incarnation: ahead.incarnation(),
        start: Position { t: T(4), lineage: Lineage([1; 16]) },
        is_tentative: true,
        bodies: vec![bodies[1].encode().into()],
    });
    fs::write(dir.join(log.files().entry(6)), void.encode(6)).unwrap();
    log.refresh().unwrap();
    commit(&mut log, r#"[{:n/text "e" :db/doc "first"}]"#);
    commit(&mut log, r#"[{:n/text "e" :db/doc "second"}]"#);

    for name in ["gone", "young"] {
        let mut log = store.log(name).unwrap();
        assert!(log.create(Options::default()).unwrap());
        commit(&mut log, SCHEMA);
        commit(&mut log, &note(name));
    }
    assert!(store.log("gone").unwrap().delete().unwrap());
}

/// Reads a copy of the store in `from`, and writes to it.
fn check(from: &Path) {
    let dir = tempfile::tempdir().unwrap();
    for (path, bytes) in files(from) {
        let copy = dir.path().join(path.strip_prefix(from).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::write(copy, bytes).unwrap();
    }
    let store = open(dir.path());
    assert_eq!(store.names().unwrap(), ["gone", "shop", "young"]);
    assert!(store.log("gone").unwrap().head().is_none());
    for (name, expected) in
        [("shop", &["a", "b", "c", "d", "e", "later"][..]), ("young", &["young", "later"])]
    {
        commit(&mut store.log(name).unwrap(), &note("later"));
        store.collect(Some(std::time::Duration::ZERO), false).unwrap();
        assert_eq!(notes(&open(dir.path()).log(name).unwrap().head().unwrap().db), expected);
    }
}

#[test]
fn what_this_standalone_store_writes_opens() {
    let dir = tempfile::tempdir().unwrap();
    let dir = std::env::var_os("ANNALS_FREEZE").map_or_else(|| dir.path().to_owned(), Into::into);
    write(&dir);
    check(&dir);
}

#[test]
fn what_earlier_standalone_stores_wrote_opens() {
    for name in ["standalone-1", "standalone-2", "standalone-3", "standalone-4", "standalone-5"] {
        check(&Path::new("../../tests/compatibility").join(name));
    }
}
