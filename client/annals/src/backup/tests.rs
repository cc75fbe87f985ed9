//! Copies and prunes of a database that is made here.

use std::path::Path;

use annals_db::{Context, Limits, NoFunctions, Options, transact};

use super::Existing::Trust;
use super::*;

const INCARNATION: Incarnation = Incarnation(7);

/// A database with a root at each of the first `states` transactions, and those roots. Of another one at another `hour`
/// the history is another.
fn origin(folder: &Path, states: u64, hour: i64) -> (Store, Vec<Hash>) {
    let store = Store::open(&annals_store::url_of(folder)).unwrap();
    let (mut db, mut roots) = (Db::empty(INCARNATION, Options::default()), Vec::new());
    let mut lineage = Lineage::default();
    for t in 1..=states {
        let context = Context {
            now: hour * 3_600_000 + t as i64,
            limits: Limits::default(),
            functions: &NoFunctions,
            client_id: None,
            request_hash: 0,
        };
        let said = annals_edn::read_one(&format!("[{{:db/doc \"{t}\"}}]")).unwrap();
        let body = transact(&db, &said, &context).unwrap();
        lineage = lineage.next(&body.encode());
        db = db.apply(&body).unwrap();
        let made = Build { incarnation: INCARNATION, raft_index: t };
        roots.push(build(&db, made, lineage, &mut store.sink()).unwrap());
    }
    (store, roots)
}

/// Two folders; a copy in the second one takes what it lacks from the first.
fn folders(states: u64) -> ([tempfile::TempDir; 2], Store, Vec<Hash>) {
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let (from, roots) = origin(folders[0].path(), states, 0);
    let others: Arc<Others> = Arc::new(move |names| from.lend(names));
    let copy = Store::own_at(&annals_store::url_of(folders[1].path()), others).unwrap();
    (folders, copy, roots)
}

fn ts(store: &Store) -> Vec<u64> {
    store.list().unwrap()[0].roots.iter().map(|state| state.t.0).collect()
}

#[test]
fn an_older_state_does_not_become_the_newest() {
    let (_folders, store, roots) = folders(3);
    let copied = |t: u64| copy(&store, INCARNATION, "docs", roots[t as usize - 1], T(t), Trust).unwrap().0;
    assert_eq!([2, 1, 2, 3].map(copied), [2, 2, 2, 3]);
    assert_eq!(ts(&store), [2, 3]);
    // One that was slower than another finds that out when it names its own.
    assert_eq!(name_root(&store, INCARNATION, "docs", roots[0], T(1)).unwrap(), T(3));
    assert_eq!(ts(&store), [2, 3]);
}

#[test]
fn a_backup_after_a_rollback_does_not_pass_for_the_same_history() {
    let (folders, store, roots) = folders(3);
    copy(&store, INCARNATION, "docs", roots[2], T(3), Trust).unwrap();
    let elsewhere = tempfile::tempdir().unwrap();
    let (from, roots) = origin(elsewhere.path(), 4, 1);
    let others: Arc<Others> = Arc::new(move |names| from.lend(names));
    let store = Store::own_at(&annals_store::url_of(folders[1].path()), others).unwrap();
    for (t, root) in (1..).zip(&roots).skip(2) {
        assert_eq!(
            copy(&store, INCARNATION, "docs", *root, T(t), Trust).unwrap_err().code(),
            Code::Diverged,
            "{t}"
        );
    }
    assert_eq!(ts(&store), [3]);
}

#[test]
fn a_prune_refuses_where_a_state_cannot_be_read() {
    let (folders, store, roots) = folders(4);
    for (t, root) in (1..).zip(&roots) {
        copy(&store, INCARNATION, "docs", *root, T(t), Trust).unwrap();
    }
    let url = annals_store::url_of(folders[1].path());
    let open = || Store::open(&url).unwrap();
    let file = folders[1].path().join(format!("roots/{:032x}/4", INCARNATION.0));
    let named = std::fs::read(&file).unwrap();
    std::fs::write(&file, "no hash").unwrap();
    let refused = prune(&open(), 1, Duration::ZERO, false).err().unwrap();
    assert!(refused.message().contains(&format!("roots/{:032x}/4 of 'docs'", INCARNATION.0)), "{refused}");
    let kept = find(&open(), "docs").unwrap();
    assert!(newest(&kept).unwrap_err().hint_text().unwrap().contains("--t 3"));
    std::fs::write(&file, named).unwrap();
    assert_eq!(ts(&open()), [1, 2, 3, 4]);
    prune(&open(), 1, Duration::ZERO, false).unwrap();
    assert_eq!(newest(&find(&open(), "docs").unwrap()).unwrap(), roots[3]);
    assert_eq!(ts(&open()), [4]);
}

#[test]
fn a_root_of_another_history_leaves_the_tail_alone() {
    let (_folders, store, roots) = folders(3);
    copy(&store, INCARNATION, "docs", roots[0], T(1), Trust).unwrap();
    let whole = Db::open(store.open_root(INCARNATION, roots[2]).unwrap().0);
    let mut lost = (*whole.log(T(2), T(3), 1).unwrap()[0]).clone();
    lost.instant += 1;
    let end = || store.end(INCARNATION).unwrap().unwrap().position;
    store.append(INCARNATION, end(), &[lost.encode().into()]).unwrap();
    assert_eq!(copy(&store, INCARNATION, "docs", roots[2], T(3), Trust).unwrap_err().code(), Code::Diverged);
    assert_eq!((ts(&store), end().t), (vec![1], T(2)));
}
