//! Index jobs that write to memory.

use std::sync::Arc;

use annals_db::SimulatedRemote;
use annals_db::build::{SegmentSink, build, build_with_small_leaves};
use annals_db::segment::{Base, Build, Hash, MemoryPort};
use annals_db::{Db, Error, Lineage};

// An index shares segments with the previous one.
thread_local!(pub static SEGMENTS: Arc<MemoryPort> = Arc::default());

/// Stores segments in a port.
pub struct Sink<'a>(pub &'a MemoryPort);

impl SegmentSink for Sink<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<(), Error> {
        self.0.put(hash, stored);
        Ok(())
    }

    fn accepts_word_indexes(&self) -> bool {
        true
    }
}

/// Writes the index of `db` to `port`, and opens it.
pub fn write_index(db: &Db, port: Arc<MemoryPort>) -> Base {
    let job = Build { incarnation: db.incarnation(), raft_index: db.basis().0 };
    let root = build(db, job, Lineage::default(), &mut Sink(&port)).expect("the index is written");
    Base::open(root, port).expect("the index opens")
}

/// Indexes `db` in leaves of about `leaf_bytes`, and returns the root.
pub fn write_small_leaves(db: &Db, leaf_bytes: usize) -> Hash {
    let (job, port) =
        (Build { incarnation: db.incarnation(), raft_index: db.basis().0 }, SEGMENTS.with(Arc::clone));
    build_with_small_leaves(db, job, Lineage::default(), leaf_bytes, &mut Sink(&port))
        .expect("the index is written")
}

/// Opens `root` in a remote store with a cache of a few segments.
pub fn open_remote(root: Hash) -> (Base, Arc<SimulatedRemote>) {
    let remote = SEGMENTS.with(|port| SimulatedRemote::new(port, 4));
    (Base::open(root, remote.clone()).expect("the index opens"), remote)
}
