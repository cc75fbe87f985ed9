//! Tests of copying and pruning, on stores that are built without a cluster.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use annals_client::Code;
use annals_db::build::build;
use annals_db::segment::{Build, Hash};
use annals_db::{Context, Db, Incarnation, Limits, Lineage, Options, T, transact};
use annals_store::standalone::{Config, Standalone};
use annals_store::{Location, RemoteSegments, Store};

use super::history::Existing::Trust;
use super::history::{NewRoot, add_restore_point, record_roots};
use super::progress::{Event, Reporter};
use super::prune::prune;
use super::restore::{find, newest_root};
use super::source::Source;

mod many;

const INCARNATION: Incarnation = Incarnation(7);

/// A store with a root after each of the first `states` transactions, and those roots. A different `hour` gives a
/// different history.
fn source(directory: &Path, states: u64, hour: i64) -> (Store, Vec<Hash>) {
    let store = Store::open(&annals_store::url_of(directory)).unwrap();
    let roots = history(&store, INCARNATION, states, hour);
    (store, roots)
}

/// Writes the segments of those roots for one database.
fn history(store: &Store, incarnation: Incarnation, states: u64, hour: i64) -> Vec<Hash> {
    let (mut db, mut roots) = (Db::empty(incarnation, Options::default()), Vec::new());
    let mut lineage = Lineage::default();
    for t in 1..=states {
        let context = Context { now: hour * 3_600_000 + t as i64, ..Context::default() };
        let forms = annals_edn::read_one(&format!("[{{:db/doc \"{t}\"}}]")).unwrap();
        let body = transact(&db, &forms, &context).unwrap();
        lineage = lineage.next(&body.encode());
        db = db.apply(&body).unwrap();
        let made = Build { incarnation, raft_index: t };
        roots.push(build(&db, made, lineage, &mut store.sink()).unwrap());
    }
    roots
}

/// Two directories: a backup in the second one fetches missing segments from the first.
fn directories(states: u64) -> ([tempfile::TempDir; 2], Store, Vec<Hash>) {
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let (from, roots) = source(directories[0].path(), states, 0);
    let others: Arc<RemoteSegments> = Arc::new(move |names| from.lend(names));
    let copy = Store::own_at(&annals_store::url_of(directories[1].path()), others).unwrap();
    (directories, copy, roots)
}

fn ts(store: &Store) -> Vec<u64> {
    store.list().unwrap()[0].roots.iter().map(|state| state.t.0).collect()
}

#[test]
fn an_older_state_does_not_become_the_newest() {
    let (_directories, store, roots) = directories(3);
    let copied = |t: u64| {
        add_restore_point(&store, INCARNATION, "docs", roots[t as usize - 1], T(t), Trust).unwrap().0
    };
    assert_eq!([2, 1, 2, 3].map(copied), [2, 2, 2, 3]);
    assert_eq!(ts(&store), [2, 3]);
    // A copy that was overtaken by another finds out when it records its root.
    let overtaken = NewRoot { incarnation: INCARNATION, name: "docs".to_owned(), root: roots[0], t: T(1) };
    assert_eq!(record_roots(&store, &[&overtaken]).unwrap().remove(0).unwrap(), T(3));
    assert_eq!(ts(&store), [2, 3]);
}

#[test]
fn a_backup_after_a_rollback_does_not_pass_for_the_same_history() {
    let (directories, store, roots) = directories(3);
    add_restore_point(&store, INCARNATION, "docs", roots[2], T(3), Trust).unwrap();
    let elsewhere = tempfile::tempdir().unwrap();
    let (from, roots) = source(elsewhere.path(), 4, 1);
    let others: Arc<RemoteSegments> = Arc::new(move |names| from.lend(names));
    let store = Store::own_at(&annals_store::url_of(directories[1].path()), others).unwrap();
    for (t, root) in (1..).zip(&roots).skip(2) {
        assert_eq!(
            add_restore_point(&store, INCARNATION, "docs", *root, T(t), Trust).unwrap_err().code(),
            Code::Diverged,
            "{t}"
        );
    }
    assert_eq!(ts(&store), [3]);
}

#[test]
fn a_published_copy_receives_no_segment_of_another_database() {
    let (_directories, store, roots) = directories(1);
    store.take_for_publication(Incarnation(INCARNATION.0 + 1)).unwrap();
    let error = add_restore_point(&store, INCARNATION, "docs", roots[0], T(1), Trust).unwrap_err();
    assert_eq!(error.code(), Code::Config);
    assert!(!store.has(&roots[0]));
}

#[test]
fn a_prune_refuses_where_a_state_cannot_be_read() {
    let (directories, store, roots) = directories(4);
    for (t, root) in (1..).zip(&roots) {
        add_restore_point(&store, INCARNATION, "docs", *root, T(t), Trust).unwrap();
    }
    let url = annals_store::url_of(directories[1].path());
    let open = || Store::open(&url).unwrap();
    let file = directories[1].path().join(format!("roots/{:032x}/4", INCARNATION.0));
    let named = std::fs::read(&file).unwrap();
    std::fs::write(&file, "no hash").unwrap();
    let refused = prune(&open(), 1, Duration::ZERO, false).err().unwrap();
    assert!(refused.message().contains(&format!("roots/{:032x}/4 of 'docs'", INCARNATION.0)), "{refused}");
    let kept = find(&open(), "docs").unwrap();
    assert!(newest_root(&open(), &kept).unwrap_err().hint_text().unwrap().contains("--t 3"));
    std::fs::write(&file, named).unwrap();
    assert_eq!(ts(&open()), [1, 2, 3, 4]);
    prune(&open(), 1, Duration::ZERO, false).unwrap();
    assert_eq!(newest_root(&open(), &find(&open(), "docs").unwrap()).unwrap(), roots[3]);
    assert_eq!(ts(&open()), [4]);
}

#[test]
fn a_root_of_another_history_leaves_the_tail_alone() {
    let (_directories, store, roots) = directories(3);
    add_restore_point(&store, INCARNATION, "docs", roots[0], T(1), Trust).unwrap();
    let whole = Db::open(store.open_root(INCARNATION, roots[2]).unwrap().0);
    let mut lost = (*whole.log(T(2), T(3), 1).unwrap()[0]).clone();
    lost.instant += 1;
    let end = || store.end(INCARNATION).unwrap().unwrap().position;
    store.append(INCARNATION, end(), &[lost.encode().into()]).unwrap();
    assert_eq!(
        add_restore_point(&store, INCARNATION, "docs", roots[2], T(3), Trust).unwrap_err().code(),
        Code::Diverged
    );
    assert_eq!((ts(&store), end().t), (vec![1], T(2)));
}

#[tokio::test]
async fn a_copy_reports_every_byte_within_a_transfer() {
    let (_directories, store, roots) = directories(2);
    add_restore_point(&store, INCARNATION, "docs", roots[1], T(2), Trust).unwrap();
    let target = tempfile::tempdir().unwrap();
    let to = Location::from_argument(target.path().to_str().unwrap()).unwrap();
    // The byte count of the open transfer, and those of the transfers that have ended.
    let counts = Arc::new(Mutex::new((None::<u64>, Vec::new())));
    let recorded = counts.clone();
    let reporter = Reporter::new(move |event| {
        let (open, ended) = &mut *recorded.lock().unwrap();
        match event {
            Event::TransferStarted => assert_eq!(open.replace(0), None),
            Event::Transferred(bytes) => *open.as_mut().unwrap() += bytes,
            Event::TransferEnded => ended.push(open.take().unwrap()),
            _ => {}
        }
    });
    let source = Source::Store(store);
    let copied = source.copy_all(&to, &reporter).await.unwrap();
    assert_eq!(
        copied.iter().map(|copied| (copied.name.as_str(), copied.t)).collect::<Vec<_>>(),
        [("docs", T(2))]
    );
    assert!(source.copy_all(&to, &reporter).await.unwrap().is_empty());
    assert_eq!(*counts.lock().unwrap(), (None, vec![copied[0].bytes, 0]));
}

#[tokio::test]
async fn a_clone_of_a_standalone_store_has_every_acknowledged_transaction() {
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [from, to] = directories.each_ref().map(|directory| annals_store::url_of(directory.path()));
    let standalone = Standalone::open(&from, &Config::default()).unwrap().unwrap();
    let [mut log, mut empty] = ["docs", "empty"].map(|name| standalone.log(name).unwrap());
    assert!(log.create(Options::default()).unwrap() && empty.create(Options::default()).unwrap());
    let (source, reporter) = (Source::Store(Store::open(&from).unwrap()), Reporter::new(|_| ()));
    for t in 1..=6 {
        let limits = Limits::default();
        let context = Context { now: t, limits, ..Context::default() };
        let forms = annals_edn::read_one(&format!("[{{:db/doc \"{t}\"}}]")).unwrap();
        log.append(&[transact(&log.tip().unwrap().db.fork(), &forms, &context).unwrap()]).unwrap();
        if t % 3 == 0 {
            standalone.collect(Some(Duration::ZERO), false).unwrap();
        }
        source.copy_all(&Location::parse(&to).unwrap(), &reporter).await.unwrap();
        let copy = Store::open(&to).unwrap();
        let [kept] = &copy.list().unwrap()[..] else { panic!("an empty database is not copied") };
        let (db, lineage) = copy.open_newest(kept.incarnation).unwrap().unwrap();
        assert_eq!((db.basis().0 as i64, lineage), (t, log.head().unwrap().lineage));
        for url in [&from, &to] {
            let verified = super::verify::check(&Location::parse(url).unwrap(), &reporter).await.unwrap();
            assert_eq!(verified.problems, [""; 0]);
        }
    }
    let onto_standalone = Source::Store(Store::open(&to).unwrap());
    let error = onto_standalone.copy_all(&Location::parse(&from).unwrap(), &reporter).await.err().unwrap();
    assert_eq!(error.code(), Code::Config);
}
