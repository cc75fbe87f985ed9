//! Index jobs that write to memory.

use std::sync::Arc;

use annals_db::build::{SegmentSink, build};
use annals_db::segment::{Base, Build, Hash, MemoryPort};
use annals_db::{Db, Error, Lineage};

struct Sink<'a>(&'a MemoryPort);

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
