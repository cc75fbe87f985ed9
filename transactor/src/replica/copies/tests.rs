//! Tests of snapshots that replace the novelty of a damaged database.

use std::sync::Arc;

use annals_db::segment::Hash;
use annals_db::segment::port::missing;
use annals_db::{Incarnation, Options};

use super::*;
use crate::engine::testing::{Sum, Sums};
use crate::engine::{IndexJob, Request};
use crate::machine::{
    BuildStart, CreateDb, Finalize, LogPosition, OLDEST_SERVED_VERSION, OpenEpoch, Provenance, PublishRoot,
    RestoreDb, RootRef,
};
use crate::raft::Replicated;
use crate::replica::committed::Committed;

const DB: Incarnation = Incarnation(7);

/// A member, and its whole log.
struct Member {
    engine: Arc<Sums>,
    replica: Replica<Sums>,
    log: Vec<Bytes>,
}

impl Member {
    /// A database whose root covers one transaction, and is damaged after `unindexed` more.
    fn with_damage(unindexed: usize) -> (Member, RootRef) {
        let engine = Arc::new(Sums { store: Some(Arc::default()), ..Sums::default() });
        let replica = Replica::new(engine.clone(), Arc::new(Committed::default()));
        let mut member = Member { engine, replica, log: Vec::new() };
        member.apply(&Command::OpenEpoch(OpenEpoch { node: 1, boot_id: 1, wall_ms: 1 }));
        member.apply(&Command::Finalize(Finalize { version: OLDEST_SERVED_VERSION, token_secret: [0; 32] }));
        member.apply(&Command::CreateDb(CreateDb {
            incarnation: DB,
            name: "sums".into(),
            options: Options::default(),
            provenance: Provenance::default(),
        }));
        member.add_one();
        let root = member.publish(None);
        member.replica.adopt(DB, root).unwrap();
        (0..unindexed).for_each(|_| member.add_one());
        assert!(member.replica.note_failure(&member.slot(), &root, &missing(&Hash(root.hash))));
        (member, root)
    }

    /// Builds and publishes a root, without adopting it.
    fn publish(&mut self, base: Option<RootRef>) -> RootRef {
        let (hash, number) = (base.map(|root| root.hash), base.map_or(1, |root| root.number + 1));
        let build = self.apply(&Command::BuildStart(BuildStart { incarnation: DB, base: hash }));
        let (tip, progress) = (self.slot().tip(), Arc::default());
        let job = IndexJob { incarnation: DB, build, base, number, lineage: tip.lineage, progress };
        let root = self.engine.build(&tip.value, &job).unwrap();
        self.apply(&Command::PublishRoot(PublishRoot {
            incarnation: DB,
            build,
            base: hash,
            root,
            holders: vec![],
        }));
        root
    }

    fn slot(&self) -> Arc<DatabaseSlot<Sums>> {
        self.replica.committed().get(DB).unwrap()
    }

    /// Returns the index of the entry.
    fn apply(&mut self, command: &Command) -> u64 {
        self.log.push(command.encode());
        let index = self.log.len() as u64;
        self.replica.apply(LogPosition { term: 1, index }, &command.encode()).unwrap();
        index
    }

    /// Commits a transaction of which three fit into an entry of copies.
    fn add_one(&mut self) {
        let (tip, text) = (self.slot().tip(), format!("add {}1", "0".repeat(COPY_BYTES / 4)));
        let tx = self
            .engine
            .evaluate(
                &tip.value,
                &annals_transactions::Evaluation::new(&Request::new(tip.t.into(), text.into()), 1),
            )
            .unwrap()
            .tx;
        let section =
            Section { incarnation: DB, first_t: tip.t + 1, prev_lineage: tip.lineage, txs: vec![tx] };
        self.apply(&Command::Batch { epoch: 1, sections: vec![section] });
    }

    /// Appends up to `entries` of a new run of copies, and returns the index of the first.
    fn copy(&mut self, root: &RootRef, entries: usize) -> u64 {
        let (first, slot, mut position) =
            (self.log.len() as u64 + 1, self.slot(), (root.covers_t, root.lineage));
        for command in std::iter::from_fn(|| slot.copy_after(&mut position).unwrap()).take(entries) {
            self.apply(&command);
        }
        first
    }

    /// Another member, which starts from a snapshot of this one. Also returns the index of that snapshot.
    fn successor(&mut self) -> (Member, u64) {
        let (position, snapshot) = self.replica.checkpoint().unwrap();
        let mut replica = Replica::new(self.engine.clone(), Arc::new(Committed::default()));
        replica.install(Some(position), &snapshot).unwrap();
        for (index, entry) in (1..).zip(&self.log).skip(position.index as usize) {
            replica.apply(LogPosition { term: 1, index }, entry).unwrap();
        }
        assert_eq!(replica.state(), self.replica.state());
        (Member { engine: self.engine.clone(), replica, log: self.log.clone() }, position.index)
    }

    fn total_at(&self, root: RootRef) -> i64 {
        self.replica.adopt(DB, root).unwrap();
        self.slot().tip().value.total
    }
}

#[test]
fn a_damaged_database_without_novelty_does_not_pin_the_log() {
    let (mut member, root) = Member::with_damage(0);
    let store = member.engine.store.clone().unwrap();
    let intact = store.lock().unwrap().insert(root.hash, Sum::default()).unwrap();
    let (mut member, _) = member.successor();
    assert_eq!(member.slot().readable().unwrap_err().code(), Code::DataLoss);
    member.apply(&Command::BuildAbort(0));
    store.lock().unwrap().insert(root.hash, intact);
    let (successor, index) = member.successor();
    assert_eq!((index, successor.total_at(root)), (member.log.len() as u64, 1));
}

#[test]
fn copies_keep_the_novelty_through_successive_snapshots() {
    let (mut member, root) = Member::with_damage(8);
    let state = member.replica.state();
    for _ in 0..2 {
        let first = member.copy(&root, usize::MAX);
        assert_eq!(member.log.len() as u64, first + 2, "the run has several entries");
        let (successor, index) = member.successor();
        assert_eq!(index, first - 1);
        assert!(successor.slot().is_stranded());
        member = successor;
    }
    assert_eq!(member.replica.state(), state);
    assert_eq!(member.total_at(root), 9);
}

#[test]
fn a_snapshot_replaces_only_what_an_interrupted_run_has_copied() {
    for entries in 0..3 {
        let (mut member, root) = Member::with_damage(8);
        let published = member.log.len() as u64 - 8;
        member.copy(&root, entries);
        let (successor, index) = member.successor();
        assert_eq!((index, successor.total_at(root)), (published + 3 * entries as u64, 9));
    }
}

#[test]
fn an_interrupted_run_does_not_invalidate_the_snapshot_before_it() {
    let (mut member, root) = Member::with_damage(8);
    let first = member.copy(&root, usize::MAX);
    member.replica.checkpoint();
    member.copy(&root, 1);
    let (successor, index) = member.successor();
    assert_eq!((index, successor.total_at(root)), (first - 1, 9));
}

#[test]
fn copies_do_not_replace_the_log_from_which_a_lost_root_can_be_rebuilt() {
    let (mut member, first) = Member::with_damage(0);
    member.replica.note_complete(&member.slot(), &first);
    let published = member.log.len() as u64;
    member.add_one();
    let lost = member.publish(Some(first));
    member.add_one();
    assert!(member.replica.note_failure(&member.slot(), &lost, &missing(&Hash(lost.hash))));
    member.copy(&lost, usize::MAX);
    assert_eq!(member.successor().1, published);
}

#[test]
fn the_collector_learns_of_a_restored_root_whose_database_is_deleted_before_it_looks() {
    let (mut member, root) = Member::with_damage(0);
    member.apply(&Command::DropDb { incarnation: DB, wall_ms: None });
    member.replica.take_published();
    let (name, options) = ("restored".into(), Options::default());
    let restore = RestoreDb {
        incarnation: DB,
        name,
        options,
        root,
        next_counter: 0,
        last_instant: 0,
        provenance: Provenance::default(),
    };
    member.apply(&Command::RestoreDb(restore));
    member.apply(&Command::DropDb { incarnation: DB, wall_ms: None });
    assert_eq!(member.replica.take_published(), [root.hash]);
}
