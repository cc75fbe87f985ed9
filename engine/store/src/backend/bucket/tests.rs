//! Tests of a store on an in-memory object store with fault injection.

use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use annals_db::segment::Build;
use annals_db::{Db, Incarnation, Lineage, Options, T};
use futures_util::FutureExt;
use futures_util::stream::BoxStream;
use object_store::memory::InMemory;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, PutMultipartOptions,
    PutPayload, PutResult,
};

use super::*;
use crate::Store;
use crate::backend::remote::Timeouts;
use crate::cache::{CachedPort, Caches, DiskCache};
use crate::tests::with;

mod protocol;

const INCARNATION: Incarnation = Incarnation(7);

/// Memory with faults.
#[derive(Debug, Default)]
struct Faulty {
    memory: InMemory,
    /// a second object takes the place of the first
    forgets: bool,
    /// so many puts from now on are done, and their answers lost
    lost_answers: AtomicUsize,
    /// so many reads from now on bring other bytes
    garbled_reads: AtomicUsize,
    gets: AtomicUsize,
}

fn due(count: &AtomicUsize) -> bool {
    count.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
}

impl fmt::Display for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("memory with faults")
    }
}

#[async_trait::async_trait]
impl ObjectStore for Faulty {
    async fn put_opts(
        &self,
        path: &Path,
        bytes: PutPayload,
        mut options: PutOptions,
    ) -> object_store::Result<PutResult> {
        if self.forgets {
            options.mode = PutMode::Overwrite;
        }
        let put = self.memory.put_opts(path, bytes, options).await;
        if due(&self.lost_answers) {
            return Err(object_store::Error::Generic { store: "test", source: "the answer is lost".into() });
        }
        put
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> object_store::Result<Box<dyn MultipartUpload>> {
        self.memory.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> object_store::Result<GetResult> {
        self.gets.fetch_add(1, Ordering::Relaxed);
        if due(&self.garbled_reads) {
            let other = InMemory::new();
            other.put(path, Bytes::from_static(b"other bytes").into()).await?;
            return other.get_opts(path, options).await;
        }
        self.memory.get_opts(path, options).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, object_store::Result<Path>>,
    ) -> BoxStream<'static, object_store::Result<Path>> {
        self.memory.delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
        self.memory.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> object_store::Result<ListResult> {
        self.memory.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> object_store::Result<()> {
        self.memory.copy_opts(from, to, options).await
    }
}

fn store(objects: &Arc<Faulty>, caches: &Caches) -> Store {
    let timeouts = Timeouts { deadline: Duration::from_secs(3), ..Timeouts::default() };
    let remote = Remote::new("test".into(), timeouts).unwrap();
    let backend: Arc<dyn Backend> = Arc::new(Bucket::of(objects.clone(), remote).unwrap());
    let port = CachedPort::with(Some(backend.clone()), None, caches).unwrap();
    Store::of(backend, port, None)
}

fn grown(db: &Db, entities: std::ops::Range<u64>) -> Db {
    let schema = "[{:db/ident :n/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";
    let db = if db.basis() == T(0) { with(db, schema) } else { db.clone() };
    let entities = entities.map(|n| format!("{{:n/text \"text {n}\"}}")).collect::<Vec<_>>();
    with(&db, &format!("[{}]", entities.join(" ")))
}

fn publish(store: &Store, db: &Db, number: u64) -> Hash {
    let build = Build { incarnation: INCARNATION, raft_index: number };
    let root = annals_db::build::build(db, build, Lineage::default(), &mut store.sink()).unwrap();
    store.put_named_root(INCARNATION, "texts", number, &root).unwrap();
    root
}

fn datoms(store: &Store, root: Hash) -> usize {
    let db = Db::open(store.open_root(INCARNATION, root).unwrap().0);
    db.log(T(1), T(99), 99).unwrap().iter().map(|body| body.datoms.len()).sum()
}

#[test]
fn a_database_is_written_and_read() {
    let objects = Arc::new(Faulty::default());
    let writer = store(&objects, &Caches::default());
    writer.try_place().unwrap();
    assert_eq!(objects.memory.list(None).count().now_or_never(), Some(0), "nothing is left behind");
    let db = grown(&Db::empty(INCARNATION, Options::default()), 0..30_000);
    let first = publish(&writer, &db, 1);
    let second = publish(&writer, &grown(&db, 30_000..30_001), 2);
    let reader = store(&objects, &Caches::default());
    assert_eq!(reader.newest_root(INCARNATION, 1).unwrap(), Some((2, second)));
    assert_eq!(datoms(&reader, second), datoms(&writer, first) + 1);
    let kept = reader.list().unwrap().pop().unwrap();
    assert_eq!((kept.name.as_str(), kept.roots.len()), ("texts", 2));
    let (segments, _) = reader.verify(&[first, second], |hash, error| panic!("{hash}: {error}")).unwrap();
    assert!(segments > 20);
}

#[test]
fn a_bucket_that_forgets_the_first_of_two_is_refused() {
    let objects = Arc::new(Faulty { forgets: true, ..Faulty::default() });
    assert_eq!(store(&objects, &Caches::default()).try_place().unwrap_err().code(), Code::Config);
}

#[test]
fn a_job_whose_answers_are_lost_tries_again_until_it_gives_up() {
    let objects = Arc::new(Faulty::default());
    let writer = store(&objects, &Caches::default());
    let db = grown(&Db::empty(INCARNATION, Options::default()), 0..10);
    objects.lost_answers.store(3, Ordering::Relaxed);
    publish(&writer, &db, 1);
    objects.lost_answers.store(1_000, Ordering::Relaxed);
    let build = Build { incarnation: INCARNATION, raft_index: 2 };
    let failed = annals_db::build::build(&db, build, Lineage::default(), &mut writer.sink());
    assert_eq!(failed.unwrap_err().code(), Code::Storage);
    objects.lost_answers.store(0, Ordering::Relaxed);
    publish(&writer, &db, 2);
}

#[test]
fn what_was_garbled_on_its_way_is_read_again() {
    let objects = Arc::new(Faulty::default());
    let writer = store(&objects, &Caches::default());
    let db = grown(&Db::empty(INCARNATION, Options::default()), 0..10);
    let root = publish(&writer, &db, 1);
    let reader = store(&objects, &Caches::default());
    objects.garbled_reads.store(1, Ordering::Relaxed);
    assert_eq!(datoms(&reader, root), datoms(&writer, root));
    let reader = store(&objects, &Caches::default());
    objects.garbled_reads.store(2, Ordering::Relaxed);
    assert_eq!(reader.open_root(INCARNATION, root).err().unwrap().code(), Code::DataLoss);
}

#[test]
fn a_disk_cache_saves_the_way_after_a_restart() {
    let (objects, dir) = (Arc::new(Faulty::default()), tempfile::tempdir().unwrap());
    let db = grown(&Db::empty(INCARNATION, Options::default()), 0..30_000);
    let root = publish(&store(&objects, &Caches::default()), &db, 1);
    let disk = DiskCache { folder: dir.path().into(), bytes: 100 << 20 };
    let caches = Caches { disk: Some(disk), ..Caches::default() };
    let count = datoms(&store(&objects, &caches), root);
    let before = objects.gets.swap(0, Ordering::Relaxed);
    assert_eq!(datoms(&store(&objects, &caches), root), count);
    let after = objects.gets.load(Ordering::Relaxed);
    assert!(before > 3 && after == 1, "only the format is asked for: {before}, {after}");
}

#[test]
fn garbage_is_collected() {
    let objects = Arc::new(Faulty::default());
    let writer = store(&objects, &Caches::default());
    let db = grown(&Db::empty(INCARNATION, Options::default()), 0..30_000);
    publish(&writer, &db, 1);
    let second = publish(&writer, &grown(&db, 30_000..30_001), 2);
    let collected = writer.collect(&[second], Duration::ZERO, false).unwrap().unwrap();
    assert!(collected.removed > 0 && collected.kept > collected.removed, "{collected:?}");
    let reader = store(&objects, &Caches::default());
    assert_eq!(reader.list().unwrap()[0].roots.len(), 1);
    reader.verify(&[second], |hash, error| panic!("{hash}: {error}")).unwrap();
}
