//! Tests of what garbage collection removes and retains.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use annals_db::segment::Build;
use annals_db::{Db, Options};

use super::unpublished::{LOAD_BUILDS, Upload, expire_uploads, last_possible_base, with_complete_root};
use super::*;
use crate::backend::Backend;
use crate::backend::files::Files;
use crate::remote_segments::Name;
use crate::tests::{INCARNATION, SCHEMA, indexed, own, store, texts, with};

/// How many files a store has, and how many of them are roots.
fn files(dir: &tempfile::TempDir) -> (usize, usize) {
    let store = Files::open(dir.path()).unwrap();
    (store.names("").unwrap().len(), store.names("roots").unwrap().len())
}

#[test]
fn what_no_root_needs_is_collected() {
    let (dir, store) = store();
    let mut db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    db = with(&db, &texts(0, 20_000));
    let mut roots = Vec::new();
    for number in 1..6 {
        db = with(&db, &texts(20_000 + number, 20_001 + number));
        roots.push(indexed(&store, &db, number as u64));
    }
    let before = files(&dir);
    let dry = store.collect(&roots[4..], Duration::ZERO, true).unwrap().unwrap();
    assert_eq!(files(&dir), before, "a dry run only counts");
    assert!(dry.removed > 0 && dry.removed_bytes > 0);
    let quiet = store.collect(&roots[4..], Duration::from_secs(60), false).unwrap().unwrap();
    assert_eq!((quiet.removed, quiet.kept), (0, dry.kept + dry.removed), "it is too young");
    assert_eq!(store.collect(&roots[4..], Duration::ZERO, false).unwrap().unwrap(), dry);
    assert_eq!(files(&dir), (before.0 - dry.removed as usize - 4, 1));
    let opened = Store::open(&format!("file://{}", dir.path().display())).unwrap();
    assert_eq!(opened.newest_root(INCARNATION, 1).unwrap(), Some((5, roots[4])));
    opened.verify(&roots[4..], |hash, error| panic!("{hash}: {error}")).unwrap();
    assert_eq!(store.collect(&[], Duration::ZERO, false).unwrap().unwrap().kept, 0);
    assert_eq!(files(&dir).0, 1, "a deleted database leaves the format");
}

#[test]
fn what_is_on_its_way_to_a_root_is_no_garbage() {
    use annals_db::build::SegmentSink;
    let ((_dir, leader), dir) = (store(), tempfile::tempdir().unwrap());
    let db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    let root = indexed(&leader, &with(&db, &texts(0, 9_000)), 1);
    let (member, _) = own(dir.path(), &leader);
    let removed = |roots: &[Hash]| {
        member.collect(roots, Duration::ZERO, false).unwrap().map(|collected| collected.removed)
    };
    // What a job writes; what another one was given.
    let mut sink = member.sink();
    sink.put(Hash::of(b"written"), b"written").unwrap();
    sink.flush().unwrap();
    member.keep([b"given"]).unwrap();
    assert_eq!(removed(&[]), Some(0));
    drop(sink);
    assert_eq!(removed(&[]), Some(1), "the job was given up");
    // A root that is whole here, and not published yet; then it is, and another one takes its place.
    member.fill(root, false).unwrap();
    assert_eq!(removed(&[]), Some(0));
    assert_eq!(removed(&[root]), Some(0));
    assert!(removed(&[]) > Some(3));
    assert!(member.has(&Hash::of(b"given")));
}

#[test]
fn nothing_is_collected_while_a_root_is_brought_here() {
    let ((_dir, leader), dir) = (store(), tempfile::tempdir().unwrap());
    let root = indexed(&leader, &with(&Db::empty(INCARNATION, Options::default()), SCHEMA), 1);
    let collector: Arc<OnceLock<Store>> = Arc::default();
    let (others, tried) = (collector.clone(), Arc::new(AtomicUsize::new(0)));
    let count = tried.clone();
    let ask = move |names: &[Name]| {
        let member = others.get().expect("it is there before it is filled");
        assert_eq!(member.collect(&[], Duration::ZERO, false).unwrap(), None);
        count.fetch_add(1, Ordering::Relaxed);
        leader.lend(names)
    };
    let member = collector.get_or_init(|| Store::own(dir.path(), Arc::new(ask)).unwrap());
    member.fill(root, false).unwrap();
    assert!(tried.load(Ordering::Relaxed) > 0);
}

#[test]
fn what_a_group_does_not_know_is_not_its_garbage() {
    let (dir, first) = store();
    let db = with(&with(&Db::empty(INCARNATION, Options::default()), SCHEMA), &texts(0, 100));
    let root = indexed(&first, &db, 1);
    let before = files(&dir);
    // A new group, which has nothing yet, or another one that was given the same store.
    let second = Store::open(&format!("file://{}", dir.path().display())).unwrap();
    let collected = second.collect(&[], Duration::ZERO, false).unwrap().unwrap();
    assert_eq!((collected.removed, files(&dir)), (0, before));
    first.verify(&[root], |hash, error| panic!("{hash}: {error}")).unwrap();
    first.collect(&[], Duration::ZERO, false).unwrap();
    assert_eq!(files(&dir).0, 1, "whose database it was removes it");
}

#[test]
fn a_damaged_name_stops_no_collection() {
    let (dir, store) = store();
    let mut db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    indexed(&store, &db, 1);
    db = with(&db, &texts(0, 1));
    let newest = indexed(&store, &db, 2);
    std::fs::write(dir.path().join(backend::root(INCARNATION, 1)), "no hash").unwrap();
    assert!(store.collect(&[newest], Duration::ZERO, false).unwrap().unwrap().removed > 0);
    assert_eq!(store.newest_root(INCARNATION, 1).unwrap(), Some((2, newest)));
    assert_eq!(files(&dir).1, 1);
}

#[test]
fn a_root_that_could_not_be_had_stops_no_collection() {
    let ((_dir, empty), dir) = (store(), tempfile::tempdir().unwrap());
    let (member, _) = own(dir.path(), &empty);
    member.fill(Hash([7; 32]), false).unwrap_err();
    assert_eq!(member.collect(&[], Duration::ZERO, false).unwrap(), Some(Collected::default()));
}

#[test]
fn directories_go_before_what_they_name() {
    let (_dir, store) = store();
    let db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
    let roots = [30_000, 30_001].map(|to| indexed(&store, &with(&db, &texts(0, to)), to as u64));
    let all = |root: &Hash| store.open_root(INCARNATION, *root).unwrap().0.reachable().unwrap();
    let mut garbage: Vec<Hash> = roots.iter().flat_map(all).collect();
    store.put_in_order(&mut garbage, roots.to_vec());
    let places: HashMap<Hash, usize> = garbage.iter().enumerate().map(|(at, hash)| (*hash, at)).collect();
    let mut directories = 0;
    for (hash, segment) in garbage.iter().zip(store.port().get(&garbage).unwrap()) {
        let below = segment.names(1);
        directories += usize::from(!below.is_empty());
        assert!(below.iter().all(|(below, _)| places[below] > places[hash]), "{hash}");
    }
    assert!(directories > roots.len(), "some are below a root");
}

#[test]
fn drafts_of_a_dead_process_go_when_segments_of_their_age_do() {
    let (dir, store) = store();
    indexed(&store, &with(&Db::empty(INCARNATION, Options::default()), SCHEMA), 1);
    let (draft, hour) = (dir.path().join("draft-1-1.annals-tmp"), Duration::from_secs(3_600));
    std::fs::File::create(&draft).unwrap().set_modified(SystemTime::now() - hour).unwrap();
    store.collect(&[], Duration::MAX, false).unwrap();
    store.collect(&[], hour * 2, false).unwrap();
    assert!(draft.exists());
    store.collect(&[], hour / 2, false).unwrap();
    assert!(!draft.exists(), "it may have what was excised");
}

#[test]
fn a_root_that_is_copied_during_a_collection_keeps_its_segments() {
    let ((_dir, leader), dir) = (store(), tempfile::tempdir().unwrap());
    let db = with(&with(&Db::empty(INCARNATION, Options::default()), SCHEMA), &texts(0, 9_000));
    let root = indexed(&leader, &db, 1);
    let (member, _) = own(dir.path(), &leader);
    member.fill(root, false).unwrap();
    member.release(&[root]);
    assert!(member.collect(&[], Duration::ZERO, true).unwrap().unwrap().removed > 3);
    // This is called once the garbage is known, and finds everything in place.
    let copy = || member.fill(root, false);
    assert_eq!(member.sweep(&[], &[], Duration::ZERO, Some(&copy)).unwrap().removed, 0);
    member.verify(&[root], |hash, error| panic!("{hash}: {error}")).unwrap();
}

#[test]
fn a_segment_stays_until_every_upload_that_relies_on_it_has_ended() {
    let ((_dir, store), hash) = (store(), Hash::of(b"given"));
    let [first, second] = [1, 2].map(|id| Upload { id, lease: CLAIM });
    let removed = || store.collect(&[], Duration::ZERO, false).unwrap().unwrap().removed;
    first.keep(&store, [b"given"]).unwrap();
    assert_eq!(crate::transfer::has_all(&store, &[hash], Some(second)), [true]);
    first.end(&store);
    assert_eq!((removed(), expire_uploads(&store)), (0, false));
    // The client of the second has been killed.
    Upload { lease: Duration::ZERO, ..second }.renew(&store);
    assert_eq!((removed(), expire_uploads(&store), expire_uploads(&store)), (1, true, false));
}

#[test]
fn a_load_can_follow_only_its_base_and_an_index_job_any_earlier_root() {
    let (_dir, store) = store();
    let db = with(&with(&Db::empty(INCARNATION, Options::default()), SCHEMA), &texts(0, 1));
    let root = indexed(&store, &with(&db, &texts(1, 2)), 7);
    let (load, _) =
        store.put_root_of(Build { incarnation: INCARNATION, raft_index: LOAD_BUILDS + 1 }, root).unwrap();
    assert_eq!(
        [root, load].map(|root| last_possible_base(&store, root)),
        [2, 1].map(|t| Some((INCARNATION, t)))
    );
}

#[test]
fn the_source_of_a_copied_root_is_kept_only_for_the_copy() {
    let ((_dir, leader), dir) = (store(), tempfile::tempdir().unwrap());
    let db = with(&with(&Db::empty(INCARNATION, Options::default()), SCHEMA), &texts(0, 100));
    let (root, (member, _)) = (indexed(&leader, &db, 1), own(dir.path(), &leader));
    let collect = || member.collect(&[], Duration::ZERO, false).unwrap();
    let copy = || {
        assert_eq!(collect(), None);
        member.put_root_of(Build { incarnation: Incarnation(99), raft_index: 0 }, root)
    };
    let (copy, _) = with_complete_root(&member, root, copy).unwrap();
    assert_eq!(collect().unwrap().removed, 1);
    member.verify(&[copy], |hash, error| panic!("{hash}: {error}")).unwrap();
    member.release(&[copy]);
    assert_eq!(collect().unwrap().kept, 0);
}
