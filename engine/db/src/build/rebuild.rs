//! Rebuilds the indexes of a root from its log.
//!
//! Only the root segment and the log tree are read, so every other segment may be lost. The transactions are replayed
//! into an empty database, with an index job whenever novelty reaches a limit. The new root refers to the original log,
//! whose digests cannot be computed again once data has been excised.

use std::sync::Arc;

use super::levels::LevelPolicy;
use super::writer::NodeLimits;
use super::{Pace, SegmentSink, run_job};
use crate::Result;
use crate::database::Db;
use crate::datoms::codec::damaged;
use crate::datoms::id::T;
use crate::datoms::lineage::Lineage;
use crate::schema::bootstrap::attr;
use crate::segment::{Base, Build, Hash, LogTree, ReadAhead, Root, Segment, SegmentPort};
use crate::transaction::TxBody;

/// The approximate memory that novelty and its index job need per datom and per transaction, besides their values.
const ROW_BYTES: usize = 200;

/// The parameters of a rebuild.
#[derive(Clone, Copy, Debug)]
pub struct Rebuild {
    /// The database, and the number of the first index job. Later jobs count up from it. No other job of the database
    /// may use these numbers.
    pub build: Build,
    /// The approximate memory of the replayed transactions at which they are indexed.
    pub novelty_bytes: usize,
}

/// The result of a rebuild.
pub struct Rebuilt {
    /// The new root, which has the t, lineage and log of the old one.
    pub base: Base,
    /// The first excision after which the log may not determine the indexes. It has a cutoff and history is not kept,
    /// so an earlier release may have removed retractions with it: see [`super::replay`].
    pub lossy_excision: Option<T>,
}

impl Rebuild {
    /// Rebuilds the indexes of `root`. `port` must provide its log, and every segment that `sink` has flushed.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` or `DATA_LOSS` if the root or its log cannot be read; errors from `sink`.
    pub fn run(
        mut self,
        root: Hash,
        port: &Arc<dyn SegmentPort>,
        sink: &mut dyn SegmentSink,
    ) -> Result<Rebuilt> {
        let segment = port.get(&[root])?.pop();
        let Some(Segment::Root(_, old)) = segment.as_deref() else {
            return Err(damaged("the segment is not a root").with("segment", root));
        };
        let sink =
            &mut RebuildSink { has_words: old.words().is_some(), has_id_levels: old.has_id_levels(), sink };
        let log = LogTree::open(old.log.as_ref(), port)?;
        let mut db = Db::empty(self.build.incarnation, old.options);
        let (mut bytes, mut forgets, mut lossy_excision) = (0, !old.options.keep_history, None);
        let mut ahead = ReadAhead::complete();
        for at in 0..log.entries().len() {
            log.read_ahead(&mut ahead, at..log.entries().len(), Some);
            let leaf = log.leaf(at)?;
            for row in 0..leaf.len() {
                if bytes >= self.novelty_bytes {
                    (db, bytes) = (Db::open(self.index(&db, port, sink)?), 0);
                }
                let body = Arc::new(leaf.body(row)?);
                bytes += 2 * leaf.body_bytes(row).len() + (body.datoms.len() + 1) * ROW_BYTES;
                forgets |= asserts(&body, attr::NO_HISTORY);
                if forgets && asserts(&body, attr::EXCISE_BEFORE_T) {
                    lossy_excision.get_or_insert(body.t);
                }
                db = db.apply(&body)?;
            }
        }
        if db.basis() != old.t {
            return Err(damaged("the log does not end at the t of its root").with("segment", root));
        }
        let new = Root::clone(&self.index(&db, port, sink)?.root);
        let exact_from = new.exact_from.max(old.exact_from);
        let new = Root { lineage: old.lineage, log: old.log, previous: Some(root), exact_from, ..new };
        let (hash, stored) = new.seal(self.build);
        sink.put(hash, &stored)?;
        sink.flush()?;
        Ok(Rebuilt { base: Base::open(hash, port.clone())?, lossy_excision })
    }

    fn index(&mut self, db: &Db, port: &Arc<dyn SegmentPort>, sink: &mut dyn SegmentSink) -> Result<Base> {
        let format = (NodeLimits::FORMAT, LevelPolicy::FORMAT);
        let root = run_job(format, db, Some(&[]), self.build, Lineage::default(), sink)?;
        self.build.raft_index = self.build.raft_index.wrapping_add(1);
        Base::open(root, port.clone())
    }
}

/// A sink that accepts word indexes and levels of ids if the old root has some.
struct RebuildSink<'s> {
    sink: &'s mut dyn SegmentSink,
    has_words: bool,
    has_id_levels: bool,
}

impl SegmentSink for RebuildSink<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.sink.put(hash, stored)
    }

    fn flush(&mut self) -> Result<()> {
        self.sink.flush()
    }

    fn is_local(&self) -> bool {
        self.sink.is_local()
    }

    fn accepts_word_indexes(&self) -> bool {
        self.has_words
    }

    fn accepts_id_levels(&self) -> bool {
        self.has_id_levels
    }

    fn note_read(&mut self) -> Result<()> {
        self.sink.note_read()
    }

    fn pace(&self) -> Pace {
        self.sink.pace()
    }
}

fn asserts(body: &TxBody, a: crate::AttrId) -> bool {
    body.datoms.iter().any(|datom| datom.added && datom.a == a)
}
