//! Kills a process at each of its changes to a store in turn, and checks that every recorded root is complete, that
//! readers lose nothing, and that the next process finishes the work.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, Ordering};
use std::time::Duration;

use annals_db::T;
use annals_db::build::SegmentSink;
use annals_db::segment::Hash;
use annals_edn::{Code, Error};
use bytes::Bytes;

use super::{History, INCARNATION, store};
use crate::backend::files::Files;
use crate::backend::{Backend, Found};
use crate::{CachedPort, Caches, RemoteSegments, Result, Store};

/// A folder that takes so many changes, and none after them.
struct Mortal {
    files: Files,
    left: AtomicIsize,
}

impl Mortal {
    fn change(&self) -> Result<&Files> {
        let lives = self.left.fetch_sub(1, Ordering::Relaxed) > 0;
        lives.then_some(&self.files).ok_or_else(|| Error::new(Code::Storage, "the process is dead"))
    }
}

/// Until a flush nothing says which segments are there: here the last one comes first.
struct MortalSink<'a>(&'a Mortal, Vec<(Hash, Vec<u8>)>);

impl SegmentSink for MortalSink<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.1.push((hash, stored.to_vec()));
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        while let Some((hash, stored)) = self.1.pop() {
            let mut sink = Backend::sink(self.0.change()?);
            sink.put(hash, &stored)?;
            sink.flush()?;
        }
        Ok(())
    }
}

impl Backend for Mortal {
    fn make(&self) -> Result<()> {
        Backend::make(&self.files)
    }

    fn check_writable(&self) -> Result<()> {
        Backend::check_writable(&self.files)
    }

    fn read(&self, hashes: &[Hash]) -> Vec<Result<Bytes>> {
        Backend::read(&self.files, hashes)
    }

    fn have(&self, hashes: &[Hash]) -> Result<Vec<bool>> {
        self.files.have(hashes)
    }

    fn set_aside(&self, hash: &Hash) -> Result<()> {
        Backend::set_aside(self.change()?, hash)
    }

    fn sink(&self) -> Box<dyn SegmentSink + '_> {
        Box::new(MortalSink(self, Vec::new()))
    }

    fn text(&self, name: &str) -> Result<Option<String>> {
        self.files.text(name)
    }

    fn put_text(&self, name: &str, text: &str) -> Result<()> {
        self.change()?.put_text(name, text)
    }

    fn replace_text(&self, name: &str, text: &str) -> Result<()> {
        self.change()?.replace_text(name, text)
    }

    fn names(&self, folder: &str) -> Result<Vec<String>> {
        self.files.names(folder)
    }

    fn segments(&self) -> Result<Vec<Found>> {
        self.files.segments()
    }

    fn remove(&self, names: Vec<String>) -> Result<()> {
        names.into_iter().try_for_each(|name| self.change()?.remove(vec![name]))
    }
}

/// A process that has `dir`, takes what it lacks from `source`, and dies after `changes`.
fn process(dir: &Path, source: &Store, changes: isize) -> Store {
    let files = Files::open_own(dir).unwrap();
    // Its predecessor has been silent for long enough.
    for mark in files.names("busy").unwrap() {
        files.replace_text(&format!("busy/{mark}"), "0").unwrap();
    }
    let backend: Arc<dyn Backend> = Arc::new(Mortal { files, left: changes.into() });
    let source = source.clone();
    let others: Arc<RemoteSegments> = Arc::new(move |names| source.lend(names));
    Store::of(
        backend.clone(),
        CachedPort::with(Some(backend), None, &Caches::default()).unwrap(),
        Some(others),
    )
}

/// The t that a reader of `dir` gets to, all that is named there being whole.
fn read(dir: &Path, history: &History) -> usize {
    let store = Store::open(&crate::url_of(dir)).unwrap();
    for kept in store.list().unwrap() {
        assert!(kept.unreadable.is_empty() && kept.name == "texts", "{kept:?}");
        let roots: Vec<Hash> = kept.roots.iter().map(|state| state.root).collect();
        store.verify(&roots, |hash, error| panic!("{hash}: {error}")).unwrap();
    }
    store.verify_tail(INCARNATION).unwrap();
    let Some((db, lineage)) = store.open_newest(INCARNATION).unwrap() else { return 0 };
    let t = db.basis().0 as usize;
    assert_eq!(lineage, history.at(t).lineage);
    t
}

/// What a process does, and the t that readers get to afterwards.
type Step<'a> = (&'a dyn Fn(&Store) -> Result<()>, usize);

fn dies_everywhere(history: &History, source: &Store, steps: &[Step<'_>]) {
    for changes in 0.. {
        let (dir, mut before, mut deaths) = (tempfile::tempdir().unwrap(), 0, 0);
        for (number, (step, after)) in steps.iter().enumerate() {
            if step(&process(dir.path(), source, changes)).is_err() {
                deaths += 1;
                assert!(
                    [before, *after].contains(&read(dir.path(), history)),
                    "step {number}, change {changes}"
                );
                step(&process(dir.path(), source, isize::MAX)).unwrap();
            }
            before = read(dir.path(), history);
            assert_eq!(before, *after, "step {number}, change {changes}");
        }
        if deaths == 0 {
            return assert!(changes > 5, "too little was tried");
        }
    }
}

#[test]
fn a_member_dies_while_it_indexes_fetches_restores_or_collects() {
    let ((_dir, other), history) = (store(), History::new(4, 20));
    let [third, fourth] = [3, 4].map(|t| history.index(&other, t));
    let name = |store: &Store, number, root| store.put_named_root(INCARNATION, "texts", number, &root);
    let given = |store: &Store| {
        let all = other.open_root(INCARNATION, fourth)?.0.reachable()?;
        let lacking = all.iter().filter(|hash| !store.has(hash));
        store.keep(lacking.map(|hash| other.stored_anywhere(hash)).collect::<Result<Vec<_>>>()?)
    };
    let steps: [Step<'_>; 4] = [
        (&|store| name(store, 1, history.try_index(store, 2)?), 2),
        (&|store| store.fill(third, false).and_then(|()| name(store, 2, third)), 3),
        (&|store| given(store).and_then(|()| name(store, 3, fourth)), 4),
        (&|store| store.collect(&[fourth], Duration::ZERO, false).map(drop), 4),
    ];
    dies_everywhere(&history, &other, &steps);
}

#[test]
fn a_copy_dies_while_it_is_made_followed_or_pruned() {
    let ((_dir, source), history) = (store(), History::new(6, 20));
    let [second, fifth] = [2, 5].map(|t| history.index(&source, t));
    let copy = |store: &Store, number, root, t| {
        store.bring(root, || store.name_copied_root(INCARNATION, "texts", number, &root, T(t)))
    };
    let follow = |store: &Store, from, to| {
        store.append(INCARNATION, history.at(from), &history.bodies[from..to]).map(drop)
    };
    let steps: [Step<'_>; 5] = [
        (&|store| copy(store, 1, second, 2), 2),
        (&|store| follow(store, 2, 4), 4),
        (&|store| follow(store, 4, 6), 6),
        (&|store| copy(store, 2, fifth, 5), 6),
        (&|store| store.prune(|| Ok(vec![fifth]), Duration::ZERO, false).map(drop), 6),
    ];
    dies_everywhere(&history, &source, &steps);
}
