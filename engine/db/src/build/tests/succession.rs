//! The successors of the leaves that a read needs are what it needs of the next root.

use std::collections::HashSet;
use std::sync::Mutex;

use super::*;
use crate::segment::SegmentPort;
use crate::{Succession, leaves_of};

const ENTITIES: u64 = 1_200;

/// Records the segments that are read.
struct Recording(Arc<MemoryPort>, Mutex<HashSet<Hash>>);

impl SegmentPort for Recording {
    fn get(&self, hashes: &[Hash]) -> Result<Vec<Arc<Segment>>> {
        self.1.lock().unwrap().extend(hashes);
        self.0.get(hashes)
    }
}

/// The leaves that looking up some entities by name, and reading their sizes, needs.
fn needed(root: Hash, port: &Arc<MemoryPort>) -> HashSet<Hash> {
    let port = Arc::new(Recording(port.clone(), Mutex::default()));
    let db = Db::open(Base::open(root, port.clone()).unwrap());
    let [name, size] = ["n/name", "n/size"].map(|it| db.schema().attribute_of(&Keyword::new(it)).unwrap().id);
    port.1.lock().unwrap().clear();
    for number in (7..ENTITIES).step_by(200) {
        let e = db.lookup(name, &text(format!("name {number:06}")).as_ref()).unwrap().unwrap();
        assert_eq!(db.values(e, size).unwrap().len(), 1);
    }
    std::mem::take(&mut *port.1.lock().unwrap())
}

#[test]
fn hot_leaves_have_successors_in_new_levels_and_after_merges() {
    let port = Arc::default();
    let mut db = indexed(&many(&start(), 0, ENTITIES), SMALL, &port).0;
    let (never, always) = (LevelPolicy { free: 0, amplification: 0 }, LevelPolicy::FORMAT);
    for (round, policy) in (1..).zip([never, never, always, always]) {
        let change = |e: u64| {
            let size = Value::Long(e as i64 % 100);
            [(e, "size", size, false), (e, "size", Value::Long(-1), true)]
        };
        let changed = with(&db, (round..ENTITIES).step_by(5).flat_map(change).collect());
        let (build, mut sink) =
            (Build { incarnation: INCARNATION, raft_index: 9 + round }, PortSink::new(&port));
        let root = build_within(SMALL, policy, &changed, build, Lineage::default(), &mut sink).unwrap();
        let (old, new) = (db.base().unwrap(), Base::open(root, port.clone()).unwrap());
        let hot = needed(old.hash, &port);
        let Succession { replaced, successors } = Succession::of(old, &new, |leaf| hot.contains(leaf).into());

        let [before, after] = [old, &new].map(|base| leaves_of(base).copied().collect::<HashSet<_>>());
        let successors: HashSet<Hash> = successors.into_iter().map(|(leaf, _)| leaf).collect();
        assert_eq!(HashSet::from_iter(replaced), &before - &after);
        assert!((&needed(root, &port) - &before).is_subset(&successors), "round {round}");
        assert!(successors.is_disjoint(&before) && successors.len() < (&after - &before).len() / 2);
        assert!(Succession::of(old, &new, |_| 0).successors.is_empty());
        db = changed.adopt(new).unwrap();
    }
}
