//! Restores that are interrupted, or that run while another process collects garbage or uses the name.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use annals_db::segment::Hash;
use annals_db::{Db, Options, T};
use annals_edn::{Code, Error};
use tempfile::TempDir;

use super::hooked::{Call, Hooked};
use super::{commit, index, note, notes, notes_in, open, shop};
use crate::backend::Backend;
use crate::backend::memory::Memory;
use crate::standalone::catalog::{self, Event};
use crate::standalone::{Log, Standalone};
use crate::tests::texts;
use crate::{Result, Store, url_of};

/// A store with an indexed database, as the source of a restore.
struct Backup {
    store: Store,
    root: Hash,
    db: Db,
    dir: TempDir,
}

impl Backup {
    fn of(transaction: &str) -> Backup {
        let dir = tempfile::tempdir().unwrap();
        let mut log = shop(&open(dir.path()), &[]);
        commit(&mut log, transaction);
        index(&mut log);
        let db = log.head().unwrap().db.clone();
        Backup { store: Store::open(&url_of(dir.path())).unwrap(), root: db.base().unwrap().hash, db, dir }
    }

    fn restore(&self, log: &mut Log) -> Result<bool> {
        log.restore(&self.store, self.db.incarnation(), self.root, &|_| ())
    }
}

pub(super) fn process(files: &Arc<Memory>) -> Standalone {
    Hooked::new(files, |_| Ok(())).open(true).unwrap()
}

/// The log of a process that calls `hook` with the number of each of its requests.
pub(super) fn numbered(
    files: &Arc<Memory>,
    hook: impl Fn(usize) -> Result<()> + Send + Sync + 'static,
) -> Result<Log> {
    let calls = AtomicUsize::new(0);
    Hooked::new(files, move |_| hook(calls.fetch_add(1, Ordering::Relaxed))).open(true)?.log("shop")
}

/// Checks that a collection leaves the restored database, and nothing else.
fn check_restored(files: &Arc<Memory>) {
    let store = process(files);
    store.collect(None, false).unwrap();
    let db = store.log("shop").unwrap().head().unwrap().db.clone();
    assert_eq!(notes(&db), ["a"]);
    let stored: Vec<Hash> = files.segments().unwrap().iter().map(|found| found.hash).collect();
    assert_eq!(stored, db.base().unwrap().reachable().unwrap());
    let found = store.inspect().unwrap();
    assert!(found.problems.is_empty() && found.warnings.is_empty(), "{found:?}");
}

#[test]
fn a_restored_database_shares_no_segment_with_its_source() {
    let backup = Backup::of(&texts(0, 20_000));
    let store = open(backup.dir.path());
    let mut log = store.log("copy").unwrap();
    assert_eq!([(); 2].map(|()| backup.restore(&mut log).unwrap()), [true, false]);
    let mut expected = notes(&backup.db);
    assert!(
        log.head().unwrap().db.base().unwrap().levels[0].current(annals_db::Index::Eavt).entries().len() > 1
    );
    assert!(store.log("shop").unwrap().delete().unwrap());
    store.collect(Some(std::time::Duration::ZERO), false).unwrap();

    let mut log = open(backup.dir.path()).log("copy").unwrap();
    commit(&mut log, &note("later"));
    index(&mut log);
    expected.push("later".into());
    assert_eq!((log.head().unwrap().db.basis(), notes(&log.head().unwrap().db)), (T(3), expected));
}

#[test]
fn a_restore_that_is_killed_leaves_all_of_the_database_or_none() {
    let backup = Backup::of(&note("a"));
    for last in 0.. {
        let (files, killed) = (Arc::default(), Error::new(Code::Storage, "killed").with("store", "test"));
        let is_killed = Arc::new(Mutex::new(false));
        let flag = is_killed.clone();
        let hook = move |call| {
            *flag.lock().unwrap() |= call > last;
            if call > last { Err(killed.clone()) } else { Ok(()) }
        };
        let outcome = numbered(&files, hook).and_then(|mut log| backup.restore(&mut log));
        let store = process(&files);
        assert_eq!(store.inspect().unwrap().problems.len(), 0, "after request {last}");
        store.collect(None, false).unwrap();
        let is_repeated = backup.restore(&mut store.log("shop").unwrap()).unwrap();
        assert!(!(is_repeated && outcome.is_ok()));
        check_restored(&files);
        if !*is_killed.lock().unwrap() {
            break;
        }
    }
}

#[test]
fn garbage_collection_at_any_point_of_a_restore_leaves_it_whole() {
    let backup = Backup::of(&note("a"));
    for at in 0.. {
        let (files, collections): (Arc<Memory>, _) = (Arc::default(), Arc::new(AtomicUsize::new(0)));
        let (other, count) = (process(&files), collections.clone());
        let hook = move |call| {
            if call == at {
                other.collect_unowned(None, false).unwrap();
                count.fetch_add(1, Ordering::Relaxed);
            }
            Ok(())
        };
        assert!(backup.restore(&mut numbered(&files, hook).unwrap()).unwrap(), "at request {at}");
        check_restored(&files);
        if collections.load(Ordering::Relaxed) == 0 {
            break;
        }
    }
}

#[test]
fn a_frozen_restore_cannot_commit_once_its_position_is_taken() {
    let backup = Backup::of(&note("a"));
    for is_created in [false, true] {
        let files: Arc<Memory> = Arc::default();
        let (other, shared) = (process(&files), files.clone());
        let hook = move |call: Call<'_>| {
            if matches!(call, Call::Create(_, bytes) if bytes.windows(9).any(|at| at == b"\nrestore ")) {
                let record = catalog::read(&*shared).unwrap().remove(0);
                assert_eq!(record.event, Event::Restoring(2));
                if is_created {
                    shop(&other, &["other"]);
                } else {
                    let mut log = other.log("shop").unwrap();
                    assert!(log.end_restore(2, true).unwrap());
                    log.settle_restore(record.incarnation, 2).unwrap();
                }
                assert!(other.collect(None, false).unwrap().removed > 0);
            }
            Ok(())
        };
        let mut log = Hooked::new(&files, hook).open(true).unwrap().log("shop").unwrap();
        assert_ne!(backup.restore(&mut log).ok(), Some(true));
        if is_created {
            assert_eq!(notes_in(&process(&files)), ["other"]);
        } else {
            assert!(files.segments().unwrap().is_empty());
            assert!(process(&files).log("shop").unwrap().create(Options::default()).unwrap());
        }
    }
}
