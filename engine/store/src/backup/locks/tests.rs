//! Tests of concurrent copies and prunes in one location.

use annals_db::segment::Segment;
use annals_db::{Db, Options};

use super::*;
use crate::backend;
use crate::tests::{INCARNATION, SCHEMA, indexed, own, store, texts, with};

/// A database in a store of its own, a place that takes copies of it, and the same place as others open it.
struct Copying {
    _folders: [tempfile::TempDir; 2],
    root: Hash,
    copy: Store,
    pruner: Store,
}

impl Copying {
    fn new() -> Copying {
        let ((origin, from), to) = (store(), tempfile::tempdir().unwrap());
        let db = with(&Db::empty(INCARNATION, Options::default()), SCHEMA);
        let root = indexed(&from, &with(&db, &texts(0, 20_000)), 1);
        let (copy, _) = own(to.path(), &from);
        let pruner = Store::open(&format!("file://{}", to.path().display())).unwrap();
        Copying { _folders: [origin, to], root, copy, pruner }
    }

    fn name(&self) -> Result<()> {
        self.copy.put_root(INCARNATION, 1, &self.root)
    }

    fn marks(&self) -> Vec<String> {
        self.copy.backend.names(FOLDER).unwrap()
    }

    /// A leaf of the database.
    fn leaf(&self) -> Hash {
        let all = self.copy.open_root(INCARNATION, self.root).unwrap().0.reachable().unwrap();
        let segments = self.copy.port().get(&all).unwrap();
        all[segments.iter().position(|segment| matches!(&**segment, Segment::Leaf(_))).unwrap()]
    }

    fn is_whole(&self) -> bool {
        let mut flaws = 0;
        let (segments, _) = self.pruner.verify(&[self.root], |_, _| flaws += 1).unwrap();
        segments > 3 && flaws == 0
    }
}

#[test]
fn a_prune_gives_way_to_a_copy() {
    let copying = Copying::new();
    let named = copying.copy.bring(copying.root, || {
        let refused = copying.pruner.prune(|| panic!("it must not begin"), Duration::ZERO, false);
        assert_eq!(refused.unwrap_err().code(), Code::Overloaded);
        copying.name()
    });
    named.unwrap();
    assert!(copying.is_whole());
    assert_eq!(copying.marks(), Vec::<String>::new());
    let kept = copying.pruner.prune(|| Ok(vec![copying.root]), Duration::ZERO, false).unwrap();
    assert!(kept.removed == 0 && kept.kept > 3);
    assert_eq!(copying.marks(), Vec::<String>::new());
}

#[test]
fn a_copy_that_was_taken_for_dead_begins_again() {
    let copying = Copying::new();
    let mut rounds = 0;
    let named = copying.copy.bring(copying.root, || {
        rounds += 1;
        if rounds > 1 {
            return copying.name();
        }
        let dead = copying.marks().into_iter().map(|mark| format!("{FOLDER}/{mark}")).collect();
        copying.pruner.backend.remove(dead)?;
        copying
            .pruner
            .prune(|| Ok(Vec::new()), Duration::ZERO, false)
            .map(|pruned| assert_eq!(pruned.kept, 0))
    });
    named.unwrap();
    assert_eq!(rounds, 2);
    assert!(copying.is_whole());
}

#[test]
fn a_copy_trusts_nothing_that_a_prune_may_have_left() {
    let copying = Copying::new();
    copying.copy.bring(copying.root, || copying.name()).unwrap();
    let leaf = copying.leaf();
    copying.copy.backend.remove(vec![backend::segment(&leaf)]).unwrap();
    copying.copy.backend.put_text(CUT_OFF, "").unwrap();
    let dead = format!("{PRUNE}-0000000000000001");
    copying.copy.backend.put_text(&dead, "1").unwrap();
    copying.copy.bring(copying.root, || copying.name()).unwrap();
    assert!(copying.is_whole());
    assert_eq!(copying.marks(), ["cut-off"], "until a prune comes to its end");
    copying.pruner.prune(|| Ok(vec![copying.root]), Duration::ZERO, false).unwrap();
    assert_eq!(copying.marks(), Vec::<String>::new());
}

#[test]
fn a_prune_that_was_taken_for_dead_removes_nothing() {
    let copying = Copying::new();
    copying.copy.bring(copying.root, || copying.name()).unwrap();
    let stopped = copying.pruner.prune(
        || {
            let marks = copying.marks().into_iter().map(|mark| format!("{FOLDER}/{mark}")).collect();
            copying.copy.backend.remove(marks).map(|()| Vec::new())
        },
        Duration::ZERO,
        false,
    );
    assert_eq!(stopped.unwrap_err().code(), Code::Overloaded);
    assert!(copying.is_whole());
    assert_eq!(copying.marks(), ["cut-off"]);
}

#[test]
#[cfg(target_os = "linux")]
fn the_lock_of_a_killed_prune_expires_at_once_only_on_the_same_host() {
    let copying = Copying::new();
    copying.copy.bring(copying.root, || copying.name()).unwrap();
    let prune = || copying.pruner.prune(|| Ok(vec![copying.root]), Duration::ZERO, false);
    let mut mark = String::new();
    let keep = || {
        assert!(copying.copy.is_pruned()?);
        assert_eq!(prune().unwrap_err().code(), Code::Overloaded);
        mark = format!("{FOLDER}/{}", copying.marks()[0]);
        Ok(vec![copying.root])
    };
    copying.pruner.prune(keep, Duration::ZERO, false).unwrap();

    let leave = |mark: &str| copying.copy.backend.put_text(mark, &now_ms().to_string()).unwrap();
    leave(&mark);
    assert!(!copying.copy.is_pruned().unwrap());
    leave(&mark);
    prune().unwrap();
    assert_eq!(copying.marks(), Vec::<String>::new());

    let other_scope = copying.copy.presence().unwrap().scope.wrapping_add(1);
    leave(&format!("{PRUNE}-{other_scope:08x}00000000"));
    assert!(copying.copy.is_pruned().unwrap());
}
