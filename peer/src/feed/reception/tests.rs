//! Tests of the peer's side of the feed, with scripted transactor messages.

use annals_wire::db::incarnation_to_wire;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_db::segment::{Base, Build, Hash};
use annals_db::{Context, Db, Limits, Lineage, Options, transact};
use annals_store::Store;
use annals_wire::v1::subscribe_request::Request;

mod loading;

use super::*;
use crate::databases::Roots;

/// A store that can be out of reach.
struct Shelf {
    store: Store,
    reachable: AtomicBool,
    _folder: tempfile::TempDir,
}

impl Shelf {
    fn new() -> Arc<Shelf> {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", folder.path().display())).unwrap();
        Arc::new(Shelf { store, reachable: AtomicBool::new(true), _folder: folder })
    }
}

struct Reader(Arc<Shelf>);

impl Roots for Reader {
    fn open(&self, incarnation: Incarnation, root: &[u8]) -> Result<(Base, Lineage)> {
        match self.0.reachable.load(Ordering::Relaxed) {
            true => self.0.store.open_root(incarnation, Hash(root.try_into().unwrap())),
            false => Err(Error::new(Code::SegmentUnavailable, "the store is away")),
        }
    }
}

/// A database as the group has it.
struct Origin {
    name: String,
    db: Db,
    lineage: Lineage,
    root: (Vec<u8>, u64),
}

impl Origin {
    fn new(number: u128) -> Origin {
        let db = Db::empty(Incarnation(number), Options::default());
        Origin { name: format!("db{number}"), db, lineage: Lineage::default(), root: (Vec::new(), 0) }
    }

    fn info(&self) -> v1::DatabaseInfo {
        let (name, incarnation, t) = (self.name.clone(), self.position().incarnation, self.db.basis().0);
        let (root_hash, root_t, lineage) = (self.root.0.clone().into(), self.root.1, self.position().lineage);
        v1::DatabaseInfo { name, incarnation, t, lineage, root_hash, root_t, ..Default::default() }
    }

    fn position(&self) -> v1::FeedPosition {
        v1::FeedPosition {
            incarnation: incarnation_to_wire(self.db.incarnation()),
            t: self.db.basis().0,
            lineage: self.lineage.0.to_vec().into(),
        }
    }

    fn commit(&mut self) -> v1::Frame {
        let functions = annals_query::Datalog::default();
        let limits = Limits::default();
        let context = Context { now: 1, limits, functions: &functions, ..Context::default() };
        let body = transact(&self.db, &annals_edn::read_one("[]").unwrap(), &context).unwrap();
        let (tx_body, before) = (body.encode(), self.position().lineage);
        self.db = self.db.apply(&body).unwrap();
        self.lineage = self.lineage.next(&tx_body);
        let v1::FeedPosition { incarnation, t, lineage } = self.position();
        v1::Frame {
            incarnation,
            epoch: 1,
            t,
            prev_lineage: before,
            lineage,
            tx_body: tx_body.into(),
            traceparent: String::new(),
        }
    }

    fn publish(&mut self, shelf: &Shelf) -> v1::FeedBehind {
        let build = Build { incarnation: self.db.incarnation(), raft_index: self.db.basis().0 };
        let hash = annals_db::build::build(&self.db, build, self.lineage, &mut shelf.store.sink()).unwrap();
        self.root = (hash.0.to_vec(), self.db.basis().0);
        let v1::DatabaseInfo { incarnation, root_hash, root_t, .. } = self.info();
        v1::FeedBehind { incarnation, root_hash, root_t, ..Default::default() }
    }
}

fn catalog(origins: &[Origin]) -> Message {
    let databases = origins.iter().map(Origin::info).collect();
    Message::Catalog(v1::CatalogUpdate { snapshot: true, databases, ..Default::default() })
}

fn frames(frames: Vec<v1::Frame>) -> Message {
    Message::Frames(v1::FrameBatch { frames })
}

fn heartbeat(committed: Vec<v1::FeedPosition>) -> Message {
    Message::Heartbeat(v1::FeedHeartbeat { committed, ..Default::default() })
}

fn peer(shelf: &Arc<Shelf>) -> (Reception, Arc<Databases>) {
    let databases = Arc::new(Databases::new(Arc::new(Reader(shelf.clone()))));
    (Reception::new(databases.clone(), None), databases)
}

/// Reads all queued roots, and returns their number.
fn read_roots(reception: &mut Reception) -> usize {
    let mut count = 0;
    while let Some(read) = reception.start_read() {
        reception.finish_read(read.run());
        count += 1;
    }
    count
}

/// Where the feed is asked to go on.
fn resumed(reception: &mut Reception) -> Vec<u64> {
    let databases = reception.databases.clone();
    let said = std::iter::from_fn(|| reception.outgoing.next(&databases, 1));
    said.filter_map(|said| match said.request {
        Some(Request::Resume(resume)) => Some(resume.position.unwrap().t),
        _ => None,
    })
    .collect()
}

#[test]
fn every_database_that_is_told_to_read_a_root_says_that_it_has() {
    let shelf = Shelf::new();
    let (mut reception, databases) = peer(&shelf);
    let mut origins: Vec<_> = (1..=40).map(Origin::new).collect();
    reception.take(&catalog(&origins)).unwrap();
    assert_eq!(resumed(&mut reception), [0; 40]);
    for origin in &mut origins {
        drop((origin.commit(), origin.commit()));
        reception.take(&Message::Behind(origin.publish(&shelf))).unwrap();
    }
    read_roots(&mut reception);
    assert_eq!(resumed(&mut reception), [2; 40], "however slowly the connection takes it");
    assert!(databases.all().iter().all(|database| database.basis() == 2 && database.lag() == 0));
}

#[test]
fn a_root_that_cannot_be_read_for_a_while_holds_up_its_own_database_only() {
    let shelf = Shelf::new();
    let (mut reception, databases) = peer(&shelf);
    let mut origins = [Origin::new(1), Origin::new(2)];
    origins[0].commit();
    origins[0].publish(&shelf);
    shelf.reachable.store(false, Ordering::Relaxed);
    reception.take(&catalog(&origins)).unwrap();
    read_roots(&mut reception);
    assert_eq!(resumed(&mut reception), [0], "the empty one");
    let news = vec![origins[0].commit(), origins[1].commit()];
    reception.take(&frames(news)).unwrap();
    assert_eq!(databases.get("db2").unwrap().basis(), 1);
    assert_eq!(databases.get("db1").err().unwrap().code(), Code::NotReady, "it exists");
    assert!(reception.trouble().unwrap().contains("db1"));

    shelf.reachable.store(true, Ordering::Relaxed);
    for _ in 0..3 {
        reception.take(&heartbeat(Vec::new())).unwrap();
        read_roots(&mut reception);
    }
    assert_eq!(databases.get("db1").unwrap().basis(), 1);
    assert_eq!(reception.trouble(), None);
    assert_eq!(resumed(&mut reception), [1], "what came in the meantime is asked for");
}

#[test]
fn what_is_missing_is_asked_for_once() {
    let shelf = Shelf::new();
    let (mut reception, databases) = peer(&shelf);
    let mut origins = [Origin::new(1)];
    reception.take(&catalog(&origins)).unwrap();
    assert_eq!(resumed(&mut reception), [0]);
    let all: Vec<_> = (0..5).map(|_| origins[0].commit()).collect();
    for lost in [1..2, 2..4, 4..5] {
        reception.take(&frames(all[lost].to_vec())).unwrap();
    }
    assert_eq!(resumed(&mut reception), [0]);
    reception.take(&frames(all)).unwrap();
    assert_eq!(databases.get("db1").unwrap().basis(), 5);
}

#[test]
fn a_database_that_stands_still_is_told_of_and_read_anew() {
    let shelf = Shelf::new();
    let (mut reception, databases) = peer(&shelf);
    let mut origins = [Origin::new(1), Origin::new(2)];
    reception.take(&catalog(&origins)).unwrap();
    assert_eq!(resumed(&mut reception), [0, 0]);
    reception.take(&frames(vec![origins[0].commit(), origins[1].commit()])).unwrap();
    drop((origins[0].commit(), origins[0].publish(&shelf)));
    reception.take(&heartbeat(vec![origins[0].position()])).unwrap();
    let mut beats = 0;
    while reception.trouble().is_none() {
        beats += 1;
        reception.take(&heartbeat(Vec::new())).unwrap();
    }
    assert_eq!(beats, MAX_STALLED_HEARTBEATS);
    assert_eq!(resumed(&mut reception), [1], "first where it stands");
    while reception.take(&heartbeat(Vec::new())).is_ok() {
        beats += 1;
    }
    assert!(beats < 3 * MAX_STALLED_HEARTBEATS, "then another transactor is asked");
    assert_eq!(reception.begin().len(), 1, "without a position of the one that stood still");
    assert!(reception.trouble().is_some(), "nothing is better yet");
    reception.take(&catalog(&origins)).unwrap();
    read_roots(&mut reception);
    assert_eq!(databases.get("db1").unwrap().basis(), 2);
    reception.take(&heartbeat(Vec::new())).unwrap();
    assert_eq!(reception.trouble(), None);
}

#[test]
fn no_database_is_missing_before_the_catalog_is_known() {
    let shelf = Shelf::new();
    let (mut reception, databases) = peer(&shelf);
    assert_eq!(databases.get("db1").err().unwrap().code(), Code::NotReady);
    reception.take(&catalog(&[])).unwrap();
    assert_eq!(databases.get("db1").err().unwrap().code(), Code::DbNotFound);
}

#[test]
fn an_acknowledgement_names_what_has_moved() {
    let shelf = Shelf::new();
    let (mut reception, databases) = peer(&shelf);
    let mut origins: Vec<_> = (1..=20).map(Origin::new).collect();
    reception.take(&catalog(&origins)).unwrap();
    assert_eq!(resumed(&mut reception), [0; 20]);
    let named = |reception: &mut Reception, committed: Vec<v1::FeedPosition>| {
        reception.take(&heartbeat(committed)).unwrap();
        match reception.outgoing.next(&databases, 1).unwrap().request {
            Some(Request::Ack(ack)) => ack.applied.len(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(named(&mut reception, origins.iter().map(Origin::position).collect()), 20);
    assert_eq!(named(&mut reception, Vec::new()), 0);
    reception.take(&frames(vec![origins[3].commit()])).unwrap();
    assert_eq!(named(&mut reception, vec![origins[3].position()]), 1);
    let whole = origins.iter().map(Origin::position).collect();
    assert_eq!(named(&mut reception, whole), 20, "a transactor that repeats everything wants everything");
}
