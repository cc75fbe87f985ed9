//! Tests of the store on a real directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use annals_db::build::build;
use annals_db::segment::{Build, Hash};
use annals_db::{
    Batch, Columns, Context, Db, Incarnation, Lineage, Options, Range, T, Value, ValueType, transact,
};
use annals_edn::{Code, Symbol, read_one};

use crate::cache::MemoryOnly;
use crate::remote_segments::Name;
use crate::{Caches, Position, Store};

mod deaths;
pub(crate) mod mock_server;
mod transfers;

pub(crate) const INCARNATION: Incarnation = Incarnation(7);
pub(crate) const SCHEMA: &str = "[{:db/ident :n/text :db/valueType :db.type/string
    :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}]";

pub(crate) fn store() -> (tempfile::TempDir, Store) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
    (dir, store)
}

/// Two roots, and a transaction after them.
pub(crate) fn backup() -> (tempfile::TempDir, Store) {
    let ((dir, store), history) = (store(), History::new(3, 1));
    for t in [1, 2] {
        store.name_copied_root(INCARNATION, "texts", t, &history.index(&store, t as usize), T(t)).unwrap();
    }
    store.append(INCARNATION, history.at(2), &history.bodies[2..]).unwrap();
    (dir, store)
}

pub(crate) fn with(db: &Db, text: &str) -> Db {
    let context = Context { now: 5, ..Context::default() };
    db.apply(&transact(db, &read_one(text).unwrap(), &context).unwrap()).unwrap()
}

pub(crate) fn indexed(store: &Store, db: &Db, number: u64) -> annals_db::segment::Hash {
    let job = Build { incarnation: db.incarnation(), raft_index: number };
    let root = build(db, job, Lineage([3; 16]), &mut store.sink()).unwrap();
    store.put_root(job.incarnation, number, &root).unwrap();
    root
}

/// A database behind each of its transactions.
pub(crate) struct History {
    values: Vec<Db>,
    pub(crate) bodies: Vec<bytes::Bytes>,
}

impl History {
    /// The schema, and then `each` entities a transaction.
    pub(crate) fn new(transactions: usize, each: usize) -> History {
        let mut values = vec![with(&Db::empty(INCARNATION, Options::default()), SCHEMA)];
        for n in 1..transactions {
            values.push(with(&values[n - 1], &texts(n * each, (n + 1) * each)));
        }
        let log = values[transactions - 1].log(T(1), T(transactions as u64 + 1), transactions).unwrap();
        History { values, bodies: log.iter().map(|body| body.encode().into()).collect() }
    }

    pub(crate) fn at(&self, t: usize) -> Position {
        Position { t: T(0), lineage: Lineage::default() }.after(&self.bodies[..t])
    }

    /// Writes an index of all up to `t`, and does not name it.
    pub(crate) fn try_index(&self, store: &Store, t: usize) -> crate::Result<Hash> {
        let job = Build { incarnation: INCARNATION, raft_index: t as u64 };
        build(&self.values[t - 1], job, self.at(t).lineage, &mut store.sink())
    }

    pub(crate) fn index(&self, store: &Store, t: usize) -> Hash {
        self.try_index(store, t).unwrap()
    }
}

#[test]
fn a_database_is_opened_from_the_store_alone() {
    let (dir, store) = store();
    let mut db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    for n in 0..3 {
        db = with(&db, &format!("[{{:n/text \"text {n}\"}}]"));
        indexed(&store, &db, n + 1);
    }
    let reader = Store::open(&format!("file://{}", dir.path().display())).unwrap();
    let (number, root) = reader.newest_root(INCARNATION, 1).unwrap().unwrap();
    assert_eq!(number, 3);
    let (base, lineage) = reader.open_root(INCARNATION, root).unwrap();
    let opened = Db::open(base);
    assert_eq!((opened.basis(), lineage), (db.basis(), Lineage([3; 16])));
    let a = opened.schema().attribute_of(&annals_edn::Keyword::new("n/text")).unwrap().id;
    let found = opened.lookup(a, &annals_db::ValueRef::String("text 1")).unwrap();
    assert!(found.is_some() && found == db.lookup(a, &annals_db::ValueRef::String("text 1")).unwrap());
    assert_eq!(opened.log(T(1), T(9), 99).unwrap().len(), 4);
}

#[test]
fn a_read_from_memory_only_fails_on_a_miss_and_has_no_lasting_effect() {
    let (dir, store) = store();
    let root = History::new(2, 100).index(&store, 2);
    let reader = Store::open(&format!("file://{}", dir.path().display())).unwrap();
    let db = Db::open(reader.open_root(INCARNATION, root).unwrap().0);
    let read = || db.log(T(2), T(3), 1).map(|log| log.len()).map_err(|error| error.code());
    let from_memory = || {
        let _period = MemoryOnly::begin();
        (read(), MemoryOnly::has_missed())
    };
    assert_eq!(from_memory(), (Err(Code::SegmentUnavailable), true));
    assert_eq!((read(), MemoryOnly::has_missed()), (Ok(1), false));
    assert_eq!(from_memory(), (Ok(1), false));
}

#[test]
fn symbols_that_an_earlier_version_indexed_are_in_todays_order() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compatibility/symbols-by-code-point");
    let incarnation = Incarnation(0x93b0_ab3f_44cd_4be7_a2d4_5e28_0041_ada9);
    let store = Store::open(&format!("file://{folder}")).unwrap();
    let (_, root) = store.newest_root(incarnation, 1).unwrap().unwrap();
    let old = Db::open(store.open_root(incarnation, root).unwrap().0);
    let goes_on = with(&old, "[{:op/code [c bit/clear]}]");
    let codes = |db: &Db| {
        let a = db.schema().attribute_of(&annals_edn::Keyword::new("op/code")).unwrap().id;
        let mut scan = db.scan(&Range::attr_by_value(a), Columns::ALL);
        let (mut batch, mut codes) = (Batch::new(Some(ValueType::Symbol)), Vec::new());
        while scan.next(&mut batch).unwrap() {
            for row in 0..batch.rows {
                let code = batch.v.get(row);
                assert!(db.lookup(a, &code).unwrap().is_some(), "{code:?}");
                codes.push(format!("{:?}", code.to_value()));
            }
        }
        codes
    };
    let shown = |names: &[&str]| -> Vec<String> {
        names.iter().map(|name| format!("{:?}", Value::Symbol(Symbol::new(*name)))).collect()
    };
    let order = ["a", "b", "shift", "zip", "a/z", "a-b/c", "arith/sub", "bit/and", "bit/and", "bit.wide/or"];
    assert_eq!(codes(&old), shown(&order));
    let order = [&["a", "b", "c"][..], &order[2..7], &["bit/and", "bit/and", "bit/clear", "bit.wide/or"][..]]
        .concat();
    assert_eq!(codes(&goes_on), shown(&order));
}

#[test]
fn the_cache_counts_decimals_packed_until_they_are_borrowed() {
    const ROWS: u64 = 2000;
    let (_dir, store) = store();
    let schema = "[{:db/ident :n/amount :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}]";
    let amounts: String = (0..ROWS).map(|n| format!("{{:n/amount {n}.25M}}")).collect();
    let db = with(&with(&Db::empty(INCARNATION, Options::default()), schema), &format!("[{amounts}]"));
    let base = store.open_root(INCARNATION, indexed(&store, &db, 1)).unwrap().0;
    let opened = Db::open(base.clone());
    let a = opened.schema().attribute_of(&annals_edn::Keyword::new("n/amount")).unwrap().id;
    let range = annals_db::Range::attr(a);
    let tree = base.base_level().current(annals_db::Index::Aevt);
    let (leaf, rows) = tree.leaves(&range).next().unwrap().unwrap();
    let (loaded, packed) = (store.cache_weight(), leaf.weight());
    for _ in 0..6 {
        let mut batch = annals_db::Batch::new(None);
        assert!(opened.scan(&range, annals_db::Columns::ALL).next(&mut batch).unwrap());
        assert_eq!(batch.rows as u64, ROWS);
    }
    assert_eq!(leaf.weight(), packed, "scans leave the leaf packed");
    assert!(rows.map(|row| leaf.v(row)).all(|v| v.value_type() == annals_db::ValueType::BigDec));
    assert!(store.cache_weight() > loaded + ROWS * 64);
}

#[test]
fn a_damaged_segment_is_data_loss_and_a_lost_one_unavailable() {
    let (dir, store) = store();
    let db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    let root = indexed(&store, &db, 1);
    let hex = root.to_hex();
    let file = dir.path().join("seg").join(&hex[..2]).join(&hex);
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[50] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    assert_eq!(store.open_root(INCARNATION, root).err().unwrap().code(), Code::DataLoss);
    std::fs::remove_file(&file).unwrap();
    assert_eq!(store.open_root(INCARNATION, root).err().unwrap().code(), Code::SegmentUnavailable);
}

#[test]
fn one_number_has_one_root() {
    let (_dir, store) = store();
    let db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    let first = indexed(&store, &db, 1);
    store.put_root(INCARNATION, 1, &first).unwrap();
    let other =
        build(&db, Build { incarnation: INCARNATION, raft_index: 2 }, Lineage::default(), &mut store.sink());
    let error = store.put_root(INCARNATION, 1, &other.unwrap()).unwrap_err();
    assert_eq!(error.code(), Code::Diverged);
}

#[test]
fn eight_writers_of_one_segment_leave_it_whole() {
    let (_dir, store) = store();
    let db = Arc::new(with(&Db::empty(INCARNATION, Options::default()), SCHEMA));
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| indexed(&store, &db, 1));
        }
    });
    let (_, root) = store.newest_root(INCARNATION, 1).unwrap().unwrap();
    assert!(store.open_root(INCARNATION, root).is_ok());
}

#[test]
fn another_format_and_other_urls_are_refused() {
    let (dir, _) = store();
    std::fs::write(dir.path().join("format"), "annals store 9\n").unwrap();
    let error = Store::open(&format!("file://{}", dir.path().display())).err().unwrap();
    assert_eq!(error.code(), Code::FormatUnsupported);
    assert!(error.message().contains("annals store 9"));
    for url in ["ftp://host/store", "store", "s3://key:secret@bucket"] {
        assert_eq!(Store::open(url).err().unwrap().code(), Code::Config, "{url}");
    }
}

#[test]
fn drafts_of_another_process_are_left_alone() {
    let (dir, store) = store();
    let taken = (0..5).map(|n| dir.path().join(format!("draft-{}-{n}.annals-tmp", std::process::id())));
    let taken: Vec<_> = taken.collect();
    taken.iter().for_each(|path| std::fs::write(path, "another's").unwrap());
    let db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    let root = indexed(&store, &db, 1);
    assert!(store.open_root(INCARNATION, root).is_ok());
    assert!(taken.iter().all(|path| std::fs::read_to_string(path).unwrap() == "another's"));
}

#[test]
fn an_abandoned_job_leaves_no_drafts() {
    use annals_db::build::SegmentSink;
    let (dir, store) = store();
    let mut sink = store.sink();
    sink.put(annals_db::segment::Hash::of(b"x"), b"x").unwrap();
    drop(sink);
    let names = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(names.collect::<Vec<_>>(), ["format"]);
}

#[test]
fn a_directory_that_cannot_be_made_is_a_fault_of_storage() {
    let error = Store::open("file:///dev/null/segments").err().expect("a file is no folder");
    assert_eq!(error.code(), Code::Storage);
}

/// The root of an indexed database, and its store under a name that can be taken away.
fn mounted(dir: &tempfile::TempDir) -> (Store, annals_db::segment::Hash) {
    let store = Store::open(&format!("file://{}/store", dir.path().display())).unwrap();
    let db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    let root = indexed(&store, &db, 1);
    (store, root)
}

#[test]
fn a_store_that_is_not_mounted_is_named_and_not_made_anew() {
    use annals_db::build::SegmentSink;
    let dir = tempfile::tempdir().unwrap();
    let (running, root) = mounted(&dir);
    std::fs::rename(dir.path().join("store"), dir.path().join("elsewhere")).unwrap();
    std::fs::create_dir(dir.path().join("store")).unwrap();

    let started = Store::open(&format!("file://{}/store", dir.path().display())).unwrap();
    let error = started.open_root(INCARNATION, root).err().unwrap();
    assert_eq!(error.code(), Code::SegmentUnavailable);
    assert!(error.message().contains("store"), "{error}");
    for store in [&running, &started] {
        let refused = store.sink().put(annals_db::segment::Hash::of(b"x"), b"x").unwrap_err();
        assert_eq!(refused.code(), Code::SegmentUnavailable);
        assert_eq!(store.put_root(INCARNATION, 2, &root).unwrap_err().code(), Code::SegmentUnavailable);
    }
    assert_eq!(
        std::fs::read_dir(dir.path().join("store")).unwrap().count(),
        0,
        "the mount point stays empty"
    );

    std::fs::remove_dir(dir.path().join("store")).unwrap();
    std::fs::rename(dir.path().join("elsewhere"), dir.path().join("store")).unwrap();
    started.open_root(INCARNATION, root).unwrap();
}

#[test]
fn a_shared_store_gets_what_another_has_but_not_where_nothing_is_mounted() {
    let (dir, old) = store();
    let db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    let root = indexed(&old, &db, 1);
    let new = tempfile::tempdir().unwrap();
    let url = format!("file://{}", new.path().display());
    let lender = old.clone();
    let shared = || {
        let lender = lender.clone();
        Store::shared_with(&url, Arc::new(move |names| lender.lend(names)), &Caches::default()).unwrap()
    };
    assert_eq!(shared().expect(&url).unwrap_err().code(), Code::SegmentUnavailable);
    assert_eq!(shared().fill(root, false).unwrap_err().code(), Code::SegmentUnavailable);
    assert_eq!(std::fs::read_dir(new.path()).unwrap().count(), 0, "the mount point stays empty");
    Store::own_at(&url, Arc::new(|_| Ok(Vec::new()))).unwrap();
    shared().expect(&url).unwrap();
    shared().fill(root, false).unwrap();
    drop((dir, old));
    let (base, _) = Store::open(&url).unwrap().open_root(INCARNATION, root).unwrap();
    assert_eq!(Db::open(base).basis(), db.basis());
}

#[test]
fn a_url_is_percent_encoded_unless_its_folder_is_there() {
    let dir = tempfile::tempdir().unwrap();
    let url = |name: &str| format!("file://{}/{name}", dir.path().display());
    let make = |url: &str| {
        let root = annals_db::segment::Hash::of(b"x");
        Store::open(url).and_then(|store| store.put_root(INCARNATION, 1, &root))
    };
    make(&url("my%20store")).unwrap();
    assert!(dir.path().join("my store/format").exists());
    std::fs::create_dir(dir.path().join("old%20store")).unwrap();
    make(&url("old%20store")).unwrap();
    assert!(dir.path().join("old%20store/format").exists());
    make(&format!("file://localhost{}/here", dir.path().display())).unwrap();
    assert!(dir.path().join("here/format").exists());
    assert_eq!(make("file://elsewhere/srv").unwrap_err().code(), Code::Config);
}

#[test]
fn a_place_is_tried_without_making_a_store() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&format!("file://{}/a/b", dir.path().display())).unwrap();
    store.try_place().unwrap();
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    assert_eq!(Store::open("file:///proc/annals").unwrap().try_place().unwrap_err().code(), Code::Storage);
}

#[test]
fn a_file_system_without_hard_links_will_do() {
    let dir = tempfile::tempdir().unwrap();
    let (draft, path) = (dir.path().join("draft"), dir.path().join("name"));
    // A folder has no hard links on any file system.
    std::fs::create_dir(&draft).unwrap();
    crate::backend::files::publish(&draft, &path).unwrap();
    assert!(path.exists() && !draft.exists());
}

#[test]
fn a_failed_write_is_not_taken_for_a_segment_later() {
    use annals_db::build::SegmentSink;
    let (dir, store) = store();
    let mut sink = store.sink();
    sink.put(annals_db::segment::Hash::of(b"x"), b"x").unwrap();
    // Where segments go there is a file now.
    std::fs::write(dir.path().join("seg"), "in the way").unwrap();
    assert!(sink.flush().is_err());
    std::fs::remove_file(dir.path().join("seg")).unwrap();
    assert!(sink.flush().is_err(), "the job has failed");
}

/// A store of one member, which asks the store in `dir`, and how many segments it has asked for.
pub(crate) fn own(dir: &std::path::Path, other: &Store) -> (Store, Arc<AtomicUsize>) {
    let (other, asked) = (other.clone(), Arc::new(AtomicUsize::new(0)));
    let count = asked.clone();
    let ask = move |names: &[Name]| {
        count.fetch_add(names.len(), Ordering::Relaxed);
        let found = names.iter().map(|name| Ok((*name, other.stored(&Hash(*name))?)));
        let found: Vec<_> = found.collect::<crate::Result<_>>()?;
        Ok(found.into_iter().filter_map(|(name, stored)| Some((name, stored?))).collect())
    };
    (Store::own(dir, Arc::new(ask)).unwrap(), asked)
}

pub(crate) fn texts(from: usize, to: usize) -> String {
    let entities = (from..to).map(|n| format!("{{:n/text \"text {n}\"}}"));
    format!("[{}]", entities.collect::<Vec<_>>().join(" "))
}

#[test]
fn a_member_fetches_what_a_root_names_and_it_lacks() {
    let ((_dir, leader), dir) = (store(), tempfile::tempdir().unwrap());
    let mut db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    db = with(&db, &texts(0, 30_000));
    let first = indexed(&leader, &db, 1);
    let (member, asked) = own(dir.path(), &leader);
    member.fill(first, false).unwrap();
    let whole = asked.swap(0, Ordering::Relaxed);
    let (base, _) = member.open_root(INCARNATION, first).unwrap();
    assert_eq!(whole, base.reachable().unwrap().len(), "each once");
    db = with(&Db::open(leader.open_root(INCARNATION, first).unwrap().0), &texts(30_000, 30_001));
    let second = indexed(&leader, &db, 2);
    member.fill(second, false).unwrap();
    let new = asked.swap(0, Ordering::Relaxed);
    assert!(new < whole, "of the second root only what is new: {new} of {whole}");
    member.fill(second, true).unwrap();
    assert_eq!(asked.load(Ordering::Relaxed), 0, "all is there");
}

#[test]
fn a_member_heals_what_its_disk_has_lost() {
    let ((_dir, leader), dir) = (store(), tempfile::tempdir().unwrap());
    let db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    let db = with(&db, &texts(0, 20_000));
    let root = indexed(&leader, &db, 1);
    own(dir.path(), &leader).0.fill(root, false).unwrap();
    let all = leader.open_root(INCARNATION, root).unwrap().0.reachable().unwrap();
    let file = |hash: &Hash| dir.path().join("seg").join(&hash.to_hex()[..2]).join(hash.to_hex());
    for (at, hash) in all.iter().enumerate().filter(|(at, _)| at % 3 != 2) {
        match at % 3 {
            0 => std::fs::remove_file(file(hash)).unwrap(),
            _ => {
                let mut bytes = std::fs::read(file(hash)).unwrap();
                let middle = bytes.len() / 2;
                bytes[middle] ^= 4;
                std::fs::write(file(hash), bytes).unwrap();
            }
        }
    }
    let (member, _) = own(dir.path(), &leader);
    let opened = Db::open(member.open_root(INCARNATION, root).unwrap().0);
    let rows = |db: &Db| db.log(T(1), T(9), 99).unwrap().iter().map(|body| body.datoms.len()).sum::<usize>();
    assert_eq!(rows(&opened), rows(&db), "readers notice nothing");
    assert_eq!(member.port().get(&all).unwrap().len(), all.len());
    assert!(member.is_lacking());
    member.fill(root, true).unwrap();
    let intact = |hash: &&Hash| std::fs::read(file(hash)).is_ok_and(|bytes| Hash::of(&bytes) == **hash);
    assert_eq!(all.iter().filter(intact).count(), all.len());
    std::fs::remove_dir_all(dir.path()).unwrap();
    let (member, _) = own(dir.path(), &leader);
    member.fill(root, true).unwrap();
    assert_eq!(all.iter().filter(intact).count(), all.len(), "an emptied folder too");
}

#[test]
fn what_nobody_has_is_named() {
    let ((_dir, empty), dir) = (store(), tempfile::tempdir().unwrap());
    let (member, _) = own(dir.path(), &empty);
    let error = member.fill(Hash([7; 32]), false).unwrap_err();
    assert_eq!(error.code(), Code::SegmentUnavailable);
    assert_eq!(member.open_root(INCARNATION, Hash([7; 32])).err().unwrap().code(), Code::SegmentUnavailable);
}

#[test]
fn a_damaged_segment_is_replaced_when_it_is_given_again() {
    let (dir, store) = store();
    let db = with(&with(&Db::empty(INCARNATION, Options::default()), SCHEMA), &texts(0, 100));
    let root = indexed(&store, &db, 1);
    for hash in store.open_root(INCARNATION, root).unwrap().0.reachable().unwrap() {
        let file = dir.path().join(crate::backend::segment(&hash));
        let whole = std::fs::read(&file).unwrap();
        assert!(store.has(&hash));
        std::fs::write(&file, &whole[1..]).unwrap();
        assert!(!store.has(&hash), "whoever restores must send it");
        store.keep([&whole]).unwrap();
        assert!(store.has(&hash) && std::fs::read(&file).unwrap() == whole);
    }
}

#[test]
fn a_member_gives_nobody_what_is_damaged_and_fetches_it_anew() {
    let ((_dir, leader), dir) = (store(), tempfile::tempdir().unwrap());
    let db = with(&with(&Db::empty(INCARNATION, Options::default()), SCHEMA), &texts(0, 100));
    let root = indexed(&leader, &db, 1);
    let (member, _) = own(dir.path(), &leader);
    member.fill(root, false).unwrap();
    for hash in leader.open_root(INCARNATION, root).unwrap().0.reachable().unwrap() {
        std::fs::write(dir.path().join(crate::backend::segment(&hash)), "damaged").unwrap();
        assert_eq!(member.stored(&hash).unwrap_err().code(), Code::DataLoss);
        assert!(member.is_lacking());
        member.fill(root, true).unwrap();
        assert!(member.stored(&hash).unwrap().is_some() && !member.is_lacking());
    }
}

#[test]
fn a_state_that_cannot_be_read_is_told_and_takes_no_other_with_it() {
    let (dir, store) = store();
    let mut db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    let mut roots = Vec::new();
    for number in 1..5 {
        db = with(&db, &texts(number, number + 1));
        roots.push(indexed(&store, &db, number as u64));
    }
    std::fs::write(dir.path().join(crate::backend::root(INCARNATION, 2)), "no hash").unwrap();
    std::fs::remove_file(dir.path().join(crate::backend::segment(&roots[3]))).unwrap();
    let listed = store.list().unwrap();
    let numbers: Vec<u64> = listed[0].roots.iter().map(|state| state.number).collect();
    let unreadable: Vec<_> =
        listed[0].unreadable.iter().map(|state| (state.number, state.error.code())).collect();
    assert_eq!(numbers, [1, 3]);
    assert_eq!(unreadable, [(2, Code::DataLoss), (4, Code::SegmentUnavailable)]);
    let (greatest, newest) = store.newest_state(INCARNATION).unwrap();
    assert_eq!((greatest, newest.unwrap().root), (4, roots[2]));
    let refused = store.open_newest(INCARNATION).err().expect("an older state does not pass for the newest");
    assert_eq!(refused.code(), Code::DataLoss);
}

#[test]
fn a_copy_whose_folder_has_gone_is_not_made_anew() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("copy");
    let copy = Store::own_at(&crate::url_of(&folder), Arc::new(|_| Ok(Vec::new()))).unwrap();
    std::fs::remove_dir_all(&folder).unwrap();
    assert_eq!(copy.keep([b"x"]).unwrap_err().code(), Code::SegmentUnavailable);
    assert!(!folder.exists());
}
