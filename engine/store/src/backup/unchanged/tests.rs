//! Tests of a backup of many databases in a bucket, which count its requests.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use annals_db::build::{SegmentSink, build};
use annals_db::segment::Build;
use annals_db::segment::port::missing;
use annals_db::{Db, Lineage, Options, T};
use bytes::Bytes;

use super::*;
use crate::backend::memory::Memory;
use crate::backend::{self, Backend, Found};
use crate::cache::{CachedPort, Caches};
use crate::tests::{SCHEMA, with};

const COUNT: usize = 40;

#[derive(Default)]
struct Bucket {
    files: Memory,
    /// listed, but not readable
    archived: Mutex<HashSet<Hash>>,
    requests: AtomicUsize,
}

impl Bucket {
    fn request(&self, count: usize) -> &Memory {
        self.requests.fetch_add(count, Ordering::Relaxed);
        &self.files
    }

    fn take_requests(&self) -> usize {
        self.requests.swap(0, Ordering::Relaxed)
    }
}

impl Backend for Bucket {
    fn make(&self) -> Result<()> {
        Ok(())
    }

    fn check_writable(&self) -> Result<()> {
        Ok(())
    }

    fn is_afar(&self) -> bool {
        true
    }

    fn read(&self, hashes: &[Hash]) -> Vec<Result<Bytes>> {
        let (read, archived) = (self.request(hashes.len()).read(hashes), self.archived.lock().unwrap());
        let unless_archived = |(hash, read)| if archived.contains(hash) { Err(missing(hash)) } else { read };
        hashes.iter().zip(read).map(unless_archived).collect()
    }

    fn have(&self, hashes: &[Hash]) -> Result<Vec<bool>> {
        Ok(self.read(hashes).iter().map(Result::is_ok).collect())
    }

    fn set_aside(&self, _: &Hash) -> Result<()> {
        Ok(())
    }

    fn sink(&self) -> Box<dyn SegmentSink + '_> {
        self.files.sink()
    }

    fn text(&self, name: &str) -> Result<Option<String>> {
        self.request(1).text(name)
    }

    fn put_text(&self, name: &str, text: &str) -> Result<()> {
        self.request(1).put_text(name, text)
    }

    fn replace_text(&self, name: &str, text: &str) -> Result<()> {
        self.request(1).replace_text(name, text)
    }

    fn names(&self, folder: &str) -> Result<Vec<String>> {
        self.request(1).names(folder)
    }

    fn segments(&self) -> Result<Vec<Found>> {
        self.request(1).segments()
    }

    fn remove(&self, names: Vec<String>) -> Result<()> {
        self.request(1).remove(names)
    }
}

struct Tenants {
    bucket: Arc<Bucket>,
    store: Store,
    all: Vec<(Incarnation, String, Hash)>,
}

impl Tenants {
    fn new() -> Tenants {
        let bucket = Arc::new(Bucket::default());
        let backend: Arc<dyn Backend> = bucket.clone();
        let port = CachedPort::with(Some(backend.clone()), None, &Caches::default()).unwrap();
        let store = Store::of(backend, port, None);
        let add = |number: usize| {
            let (incarnation, name) = (Incarnation(number as u128 + 1), format!("firm-{number}"));
            let db = with(&Db::empty(incarnation, Options::default()), SCHEMA);
            let job = Build { incarnation, raft_index: 1 };
            let root = build(&db, job, Lineage::default(), &mut store.sink()).unwrap();
            store.put_named_root(incarnation, &name, 1, &root).unwrap();
            (incarnation, name, root)
        };
        let all = (0..COUNT).map(add).collect();
        store.put_listing().unwrap();
        bucket.take_requests();
        Tenants { bucket, store, all }
    }

    fn changed(&self) -> Vec<usize> {
        let all: Vec<_> = self.all.iter().map(|(id, name, root)| (*id, name.as_str(), *root)).collect();
        let unchanged = self.store.are_unchanged(&all, || ()).unwrap();
        (0..COUNT).filter(|at| !unchanged[*at]).collect()
    }

    /// A leaf of one database.
    fn schema(&self, at: usize) -> Hash {
        use annals_db::layout::StoreReader;
        self.store.read_root(self.all[at].0, 1).unwrap().unwrap().1.schema
    }
}

#[test]
fn an_unchanged_database_takes_two_requests() {
    let tenants = Tenants::new();
    assert_eq!(tenants.changed(), [0_usize; 0]);
    let requests = tenants.bucket.take_requests();
    assert!(requests < 2 * COUNT + 24, "{requests}");
}

#[test]
fn a_database_that_needs_anything_is_not_skipped() {
    let mut tenants = Tenants::new();
    let id = |at: usize| Incarnation(at as u128 + 1);
    let removed = vec![backend::segment(&tenants.schema(1)), backend::root(id(2), 1), backend::name(id(3))];
    tenants.bucket.files.remove(removed).unwrap();
    tenants.bucket.files.insert(format!("tails/{}/2-2", id(4).to_hex()), b"");
    tenants.bucket.files.insert(backend::segment(&tenants.all[5].2), b"corrupt");
    tenants.all[6].2 = tenants.all[7].2;
    assert_eq!(tenants.changed(), [1, 2, 3, 4, 5, 6]);
}

#[test]
fn nothing_is_skipped_once_the_oldest_segments_are_archived() {
    let tenants = Tenants::new();
    let found = tenants.bucket.files.segments().unwrap();
    let oldest = found.iter().min_by_key(|segment| (segment.written, segment.hash)).unwrap();
    tenants.bucket.archived.lock().unwrap().insert(oldest.hash);
    assert_eq!(tenants.changed().len(), COUNT);
}

#[test]
fn work_for_one_database_sends_no_requests_for_the_others() {
    let Tenants { bucket, store, all } = Tenants::new();
    assert_eq!(store.find("firm-7").unwrap().unwrap().roots[0].root, all[7].2);
    store.name_copied_root(all[7].0, "firm-7", 1, &all[7].2, T(1)).unwrap();
    let snapshot = store.snapshot().unwrap();
    for database in snapshot.databases().unwrap() {
        assert_eq!(snapshot.last_t(database.incarnation, T(1)).unwrap(), T(1));
    }
    let requests = bucket.take_requests();
    assert!(requests < COUNT, "{requests}");
}
