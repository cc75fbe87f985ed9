//! Tests of the detection and the repair of damage, and of garbage collection around it.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use annals_db::build::build;
use annals_db::segment::{Build, Segment};
use annals_db::{Db, Lineage, Options};

use super::*;
use crate::repair::serve;
use crate::tests::{INCARNATION, SCHEMA, indexed, store, texts, with};
use crate::{Caches, RemoteSegments, Store, backend, url_of};
use crate::{collect_around_damage, register_root, repair};

fn file(dir: &Path, hash: &Hash) -> PathBuf {
    dir.join(backend::segment(hash))
}

fn no_copies() -> Arc<RemoteSegments> {
    Arc::new(|_| Ok(Vec::new()))
}

fn member_down() -> Arc<RemoteSegments> {
    Arc::new(|_| Err(Error::new(Code::SegmentUnavailable, "a member is down")))
}

fn shared(dir: &Path, others: Arc<RemoteSegments>) -> Store {
    Store::shared_with(&url_of(dir), others, &Caches::default()).unwrap()
}

fn database(incarnation: Incarnation, entities: usize) -> Db {
    with(&with(&Db::empty(incarnation, Options::default()), SCHEMA), &texts(0, entities))
}

/// Indexes a database. Returns its root and all its segments.
fn index(store: &Store, db: &Db, number: u64) -> (Hash, Vec<Hash>) {
    let job = Build { incarnation: db.incarnation(), raft_index: number };
    let root = build(db, job, Lineage::default(), &mut store.sink()).unwrap();
    store.put_root(db.incarnation(), number, &root).unwrap();
    (root, store.open_root(db.incarnation(), root).unwrap().0.reachable().unwrap())
}

fn find(store: &Store, segments: &[Hash], is_wanted: impl Fn(&Segment) -> bool) -> Hash {
    *segments.iter().find(|hash| is_wanted(&store.port().get(&[**hash]).unwrap()[0])).unwrap()
}

#[test]
fn a_shared_store_is_repaired_from_the_cache_of_a_member() {
    let (dir, writer) = store();
    let (root, all) = index(&writer, &database(INCARNATION, 30_000), 1);
    let running = shared(dir.path(), no_copies());
    running.open_root(INCARNATION, root).unwrap();
    fs::write(file(dir.path(), &root), "corrupt").unwrap();
    fs::remove_file(file(dir.path(), &find(&writer, &all, |it| matches!(it, Segment::Inner(_))))).unwrap();
    let lender = running.clone();
    let lend = move |names: &[[u8; 32]]| {
        Ok(names.iter().filter_map(|name| Some((*name, serve(&lender, &Hash(*name)).unwrap()?))).collect())
    };
    shared(dir.path(), Arc::new(lend)).open_root(INCARNATION, root).unwrap();
    assert!(running.is_lacking());
    running.fill(root, true).unwrap();
    writer.verify(&[root], |hash, error| panic!("{hash}: {error}")).unwrap();
}

#[test]
fn a_corrupt_leaf_in_a_shared_store_fails_each_check_but_triggers_only_one() {
    let (dir, writer) = store();
    let (root, all) = index(&writer, &database(INCARNATION, 10), 1);
    let leaf = find(&writer, &all, |it| matches!(it, Segment::Leaf(_)));
    let original = fs::read(file(dir.path(), &leaf)).unwrap();
    fs::write(file(dir.path(), &leaf), &original[1..]).unwrap();
    let member = shared(dir.path(), member_down());
    assert_eq!(member.port().get(&[leaf]).unwrap_err().code(), Code::DataLoss);
    assert_eq!(repair(&member, root).unwrap_err().code(), Code::DataLoss);
    assert!(member.is_lacking(), "other roots may refer to it too");
    assert_eq!(member.fill(root, true).unwrap_err().code(), Code::DataLoss);
    member.port().get(&[leaf]).unwrap_err();
    assert!(!member.is_lacking());
    fs::write(file(dir.path(), &leaf), original).unwrap();
    repair(&member, root).unwrap();
}

#[test]
fn a_segment_is_not_lost_while_a_member_or_the_store_is_unreachable() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("store");
    let member = shared(&dir, no_copies());
    let root = indexed(&member, &database(INCARNATION, 1), 1);
    let own = Store::own(&parent.path().join("own"), member_down()).unwrap();
    for error in [own.port().get(&[root]).unwrap_err(), repair(&own, root).unwrap_err()] {
        assert!(is_damage(&error) && !is_loss(&error), "{error}");
        assert_eq!(damage_error("shop", &error).code(), Code::SegmentUnavailable);
    }
    fs::rename(&dir, parent.path().join("unmounted")).unwrap();
    let failures =
        [member.port().get(&[root]).err(), repair(&member, root).err(), serve(&member, &root).err()];
    assert!(failures.iter().all(|error| error.as_ref().is_some_and(|it| !is_damage(it))), "{failures:?}");
}

#[test]
fn a_corrupt_root_file_is_rewritten_but_that_of_another_root_is_not() {
    let (dir, store) = store();
    let [first, second] = [1, 2].map(|number| indexed(&store, &database(INCARNATION, 1), number));
    let register =
        |root| register_root(&store, (INCARNATION, 1), &root, || store.put_root(INCARNATION, 1, &root));
    for content in [String::new(), Hash([7; 32]).to_hex()] {
        fs::write(dir.path().join(backend::root(INCARNATION, 1)), content).unwrap();
        register(first).unwrap();
    }
    assert_eq!(register(second).unwrap_err().code(), Code::Diverged);
    assert_eq!(store.root(INCARNATION, 1).unwrap(), Some(first));
}

#[test]
fn a_collection_keeps_what_an_unreadable_root_or_inner_node_might_refer_to() {
    let (dir, writer) = store();
    let [south, west, north] = [1, 2, 3].map(|id| self_contained(Incarnation(id << 64)));
    let (south_root, mut kept) = index(&writer, &database(south, 10), 1);
    let (west_root, of_west) = index(&writer, &database(west, 30_000), 1);
    let (_, garbage) = index(&writer, &database(north, 10), 1);
    let (north_root, of_north) = index(&writer, &database(north, 11), 2);
    for hash in [south_root, find(&writer, &of_west, |it| matches!(it, Segment::Inner(_)))] {
        fs::write(file(dir.path(), &hash), "corrupt").unwrap();
    }
    kept.extend(of_west.into_iter().chain(of_north));
    let member = shared(dir.path(), no_copies());
    member.open_root(north, north_root).unwrap();
    let roots = [south_root, west_root, north_root];
    assert!(is_damage(&member.collect(&roots, Duration::ZERO, false).unwrap_err()));
    collect_around_damage(&member, &roots, HashMap::new(), Duration::ZERO, false).unwrap().unwrap();
    assert!(kept.iter().all(|hash| file(dir.path(), hash).exists()));
    assert!(!garbage.iter().any(|hash| file(dir.path(), hash).exists()));
}

#[test]
fn nothing_is_collected_while_the_root_of_a_fork_is_unreadable() {
    let (dir, writer) = store();
    let (origin, segments) = index(&writer, &database(self_contained(INCARNATION), 10), 1);
    let fork = Incarnation(8);
    let (root, _) = writer.put_root_of(Build { incarnation: fork, raft_index: 0 }, origin).unwrap();
    writer.unname(self_contained(INCARNATION)).unwrap();
    fs::remove_file(file(dir.path(), &root)).unwrap();
    let (member, owners) = (shared(dir.path(), no_copies()), HashMap::from([(root, fork)]));
    let error = collect_around_damage(&member, &[root], owners, Duration::ZERO, false).unwrap_err();
    assert_eq!(error.code(), Code::NotReady);
    assert!(segments.iter().all(|hash| file(dir.path(), hash).exists()));
}
