//! The number of requests that a transfer needs, and what an interrupted one keeps.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use annals_db::segment::{Hash, Segment, SegmentPort};
use annals_edn::{Code, Error};

use super::{History, INCARNATION, store};
use crate::Store;
use crate::remote_segments::Name;
use crate::transfer::{has_all, reachable, stored_anywhere};

type Requests = Arc<Mutex<Vec<Vec<Hash>>>>;

/// A port that counts its calls.
struct Counting(Arc<dyn SegmentPort>, AtomicUsize);

impl SegmentPort for Counting {
    fn get(&self, hashes: &[Hash]) -> crate::Result<Vec<Arc<Segment>>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.get(hashes)
    }
}

/// An empty store that records its requests to `other`, of which only the first `working` succeed.
fn fetching(other: &Store, working: usize) -> (tempfile::TempDir, Store, Requests) {
    let (dir, other, requests) = (tempfile::tempdir().unwrap(), other.clone(), Requests::default());
    let recorded = requests.clone();
    let ask = move |names: &[Name]| {
        let mut requests = recorded.lock().unwrap();
        requests.push(names.iter().copied().map(Hash).collect());
        if requests.len() > working {
            Err(Error::new(Code::Unreachable, "cut off"))
        } else {
            other.lend(names)
        }
    };
    let store = Store::own(dir.path(), Arc::new(ask)).unwrap();
    (dir, store, requests)
}

#[test]
fn a_root_is_walked_by_levels_and_its_segments_are_read_together() {
    let (_dir, source) = store();
    let root = History::new(3, 10_000).index(&source, 3);
    let (_dir, scratch, requests) = fetching(&source, usize::MAX);
    let port = Counting(source.port(), AtomicUsize::new(0));
    let mut all = reachable(&port, root).unwrap();
    all.sort_unstable();
    assert_eq!(all, source.open_root(INCARNATION, root).unwrap().0.reachable().unwrap());
    assert_eq!(port.1.into_inner(), 2, "the root, and the inner nodes of all trees");
    let stored = stored_anywhere(&scratch, &all).unwrap();
    assert_eq!(Vec::from_iter(stored.iter().map(|stored| Hash::of(stored))), all);
    assert_eq!(requests.lock().unwrap().len(), 1);
}

#[test]
fn an_interrupted_copy_keeps_the_leaves_that_have_arrived() {
    let ((_dir, source), history) = (store(), History::new(20, 1));
    let roots = Vec::from_iter((1..=20).map(|t| history.index(&source, t)));
    let (_dir, member, requests) = fetching(&source, 2);
    assert_eq!(member.fill_all(&roots, false).unwrap_err().code(), Code::Unreachable);
    let requests = requests.lock().unwrap();
    let kept = |hashes| has_all(&member, hashes, None).into_iter().filter(|is_here| *is_here).count();
    assert_eq!(Vec::from_iter(requests.iter().map(|hashes| kept(hashes))), [0, 32, 0]);
}
