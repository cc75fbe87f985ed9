//! Bulk loads that are interrupted, or that run while another process collects garbage or writes.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use annals_db::Context;
use annals_db::segment::{Base, Hash};
use annals_db::{Loader, Scratch};
use annals_edn::{Code, Error, read_one};

use super::hooked::{Call, Hooked};
use super::restores::{numbered, process};
use super::{append, note, notes_in, shop};
use crate::backend::Backend;
use crate::backend::memory::Memory;
use crate::standalone::{Appended, Log};
use crate::{CachedPort, Caches, Result};
use crate::{base_of_load, load};

#[derive(Default)]
struct Segments(Mutex<HashMap<Hash, Vec<u8>>>);

impl Scratch for Segments {
    fn put(&self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.0.lock().unwrap().insert(hash, stored.to_vec());
        Ok(())
    }

    fn is_local(&self) -> bool {
        true
    }
}

/// A root that adds the note "loaded" to the database, with its new segments.
struct Prepared(Base, Arc<Segments>);

impl Prepared {
    fn after(files: &Arc<Memory>) -> Prepared {
        let (root, stored) = base_of_load(&mut process(files).log("shop").unwrap()).unwrap();
        let (segments, caches) =
            (Arc::<Segments>::default(), Caches { memory_bytes: 1 << 20, ..Caches::default() });
        let new = segments.clone();
        let fetch = move |names: &[[u8; 32]]| {
            let one = |name: &[u8; 32]| match new.0.lock().unwrap().get(&Hash(*name)) {
                Some(bytes) => Ok((*name, bytes.clone().into())),
                None => Ok(stored(&[*name])?.remove(0)),
            };
            names.iter().map(one).collect()
        };
        let base =
            Base::open(root, Arc::new(CachedPort::fetched(Arc::new(fetch), &caches).unwrap())).unwrap();
        let mut loader = Loader::new(&base, fastrand::u64(..), 0, &*segments).unwrap();
        let context = Context { now: 5, ..Context::default() };
        let body = annals_db::transact(loader.db(), &read_one(&note("loaded")).unwrap(), &context).unwrap();
        loader.append(Arc::unwrap_or_clone(body)).unwrap();
        Prepared(loader.finish(&|_, _| ()).unwrap(), segments.clone())
    }

    fn publish(&self, log: &mut Log) -> Result<()> {
        let (mut new, segments) = (self.0.reachable().unwrap(), self.1.0.lock().unwrap().clone());
        new.retain(|hash| segments.contains_key(hash));
        load(log, &self.0, &new, &|hash| Ok(segments[hash].clone()))
    }
}

fn kill() -> Error {
    Error::new(Code::Storage, "killed").with("store", "test")
}

/// It follows `killed` loads that were killed before their entry.
fn prepared(killed: usize) -> (Arc<Memory>, Prepared) {
    let files = Arc::default();
    shop(&process(&files), &["a"]);
    for _ in 0..killed {
        let is_killed = AtomicBool::new(false);
        let hook = move |call: Call<'_>| {
            let is_entry =
                matches!(call, Call::Create(_, bytes) if bytes.windows(9).any(|at| at == b"\nrestore "));
            if is_killed.fetch_or(is_entry, Ordering::Relaxed) || is_entry { Err(kill()) } else { Ok(()) }
        };
        let mut log = Hooked::new(&files, hook).open(true).unwrap().log("shop").unwrap();
        Prepared::after(&files).publish(&mut log).unwrap_err();
    }
    let prepared = Prepared::after(&files);
    (files, prepared)
}

/// Checks that a collection leaves the database with `notes`, and nothing else.
fn check(files: &Arc<Memory>, notes: &[&str], at: usize) {
    let store = process(files);
    base_of_load(&mut store.log("shop").unwrap()).unwrap();
    store.collect(Some(Duration::ZERO), false).unwrap();
    assert_eq!(notes_in(&store), notes, "request {at}");
    let db = store.log("shop").unwrap().head().unwrap().db.clone();
    let stored: Vec<Hash> = files.segments().unwrap().iter().map(|found| found.hash).collect();
    assert_eq!(stored, db.base().unwrap().reachable().unwrap(), "request {at}");
    let found = store.inspect().unwrap();
    assert!(found.problems.is_empty() && found.warnings.is_empty(), "request {at}: {found:?}");
}

/// Publishes a load once for each of its requests, also after a killed one. `hook` is called from that request on, and is
/// told whether it is the current one.
fn at_each_request(
    hook: fn(&Arc<Memory>, bool) -> Result<()>,
    check: impl Fn(&Arc<Memory>, Result<()>, usize),
) {
    for killed in [0, 1] {
        for at in 0.. {
            let ((files, load), is_reached) = (prepared(killed), Arc::new(AtomicBool::new(false)));
            let (shared, flag) = (files.clone(), is_reached.clone());
            let hook = move |call| {
                flag.fetch_or(call >= at, Ordering::Relaxed);
                if call >= at { hook(&shared, call == at) } else { Ok(()) }
            };
            let outcome = numbered(&files, hook).and_then(|mut log| load.publish(&mut log));
            if !is_reached.load(Ordering::Relaxed) {
                outcome.unwrap();
                break;
            }
            check(&files, outcome, at);
        }
    }
}

#[test]
fn a_killed_load_leaves_all_or_nothing_and_can_be_repeated() {
    let killed = |_: &_, _| Err(kill());
    at_each_request(killed, |files, outcome, at| {
        assert_eq!(process(files).inspect().unwrap().problems.len(), 0, "request {at}");
        if notes_in(&process(files)) == ["a"] {
            assert!(outcome.is_err());
            Prepared::after(files).publish(&mut process(files).log("shop").unwrap()).unwrap();
        }
        check(files, &["a", "loaded"], at);
    });
}

#[test]
fn garbage_collection_at_any_point_of_a_load_leaves_it_whole() {
    let collect = |files: &_, is_now| {
        if is_now { process(files).collect_unowned(None, false).map(drop) } else { Ok(()) }
    };
    at_each_request(collect, |files, outcome, at| {
        outcome.unwrap();
        check(files, &["a", "loaded"], at);
    });
}

#[test]
fn a_write_at_any_point_of_a_load_is_kept() {
    let write = |files: &_, is_now| {
        if is_now {
            assert_eq!(append(&mut process(files).log("shop").unwrap(), &note("b")), Appended::Committed);
        }
        Ok(())
    };
    at_each_request(write, |files, outcome, at| match outcome {
        Ok(()) => check(files, &["a", "loaded", "b"], at),
        Err(_) => check(files, &["a", "b"], at),
    });
}
