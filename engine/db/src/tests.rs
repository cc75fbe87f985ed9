//! Helpers for the unit tests of this crate.

use annals_edn::read_one;

use crate::build::SegmentSink;
use crate::segment::{Hash, MemoryPort};
use crate::{
    AttrId, Batch, Columns, Context, Datom, Db, EntityId, Keyword, Range, Result, Scan, T, transact,
};

/// Writes the segments of an index job to a port, and counts them.
pub(crate) struct PortSink<'a> {
    port: &'a MemoryPort,
    pub(crate) segments: usize,
    pub(crate) bytes: usize,
}

impl<'a> PortSink<'a> {
    pub(crate) fn new(port: &'a MemoryPort) -> PortSink<'a> {
        PortSink { port, segments: 0, bytes: 0 }
    }
}

impl SegmentSink for PortSink<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.segments += 1;
        self.bytes += stored.len();
        self.port.put(hash, stored);
        Ok(())
    }

    fn accepts_word_indexes(&self) -> bool {
        true
    }

    fn accepts_id_levels(&self) -> bool {
        true
    }
}

/// Applies the transaction in `text`.
pub(crate) fn commit(db: &Db, text: &str) -> Db {
    commit_at(db, text, 5, None)
}

/// As [`commit`], with the given time and client id.
pub(crate) fn commit_at(db: &Db, text: &str, now: i64, client_id: Option<u128>) -> Db {
    let context = Context { now, client_id, ..Context::default() };
    db.apply(&transact(db, &read_one(text).unwrap(), &context).unwrap()).unwrap()
}

pub(crate) fn attribute(db: &Db, ident: &str) -> AttrId {
    db.schema().attribute_of(&Keyword::new(ident)).unwrap().id
}

/// The datoms in `range`, in index order.
pub(crate) fn rows(db: &Db, range: &Range) -> Vec<Datom> {
    scanned(db.scan(range, Columns::ALL))
}

/// The datoms of a scan of all columns.
pub(crate) fn scanned(mut scan: Scan<'_>) -> Vec<Datom> {
    let (mut batch, mut rows) = (Batch::new(None), Vec::new());
    while scan.next(&mut batch).unwrap() {
        rows.extend(datoms_of(&batch));
    }
    rows
}

pub(crate) fn datoms_of(batch: &Batch) -> impl Iterator<Item = Datom> + '_ {
    (0..batch.rows).map(|i| {
        let (e, a, v) = (EntityId(batch.e[i]), AttrId(batch.a[i]), batch.v.get(i).to_value());
        Datom { e, a, v, t: T(batch.t[i]), added: batch.added[i] }
    })
}
