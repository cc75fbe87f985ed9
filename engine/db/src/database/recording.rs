//! Recorded database values, which note every read in a read set ([`crate::reads`]).
//!
//! Each method of [`Db`] that returns facts records its question. Estimates are not recorded, because results do not
//! depend on them. Every value that is derived from a recorded one records into the same read set, unless its
//! recorder keeps the reads under a policy apart.

use std::ops::Bound;
use std::sync::Arc;

use super::Db;
use crate::Result;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::{Batch, Columns, Direction, Key, Range};
use crate::datoms::value::ValueRef;
use crate::reads::{Recorder, Region};
use crate::schema::bootstrap::attr;

/// Returns `db` without its recorder.
#[must_use]
pub fn unrecorded(db: &Db) -> Db {
    Db { recorder: None, ..db.clone() }
}

/// Shortens `ranges`, which are in index order, to the first `rows` rows from one of their ends, if `db` is recorded. A
/// read of those rows then does not depend on the rest. They stay as they are if they have fewer.
///
/// # Errors
/// If the store or a filter fails.
pub fn shorten_to_page(db: &Db, ranges: &mut Vec<Range>, direction: Direction, rows: usize) -> Result<()> {
    if !db.is_recorded() || rows == 0 || rows == usize::MAX {
        return Ok(());
    }
    let (db, mut left, mut batch) = (unrecorded(db), rows, Batch::new(None));
    for passed in 0..ranges.len() {
        let at = if direction == Direction::Forward { passed } else { ranges.len() - 1 - passed };
        let mut scan = db.scan_from(&ranges[at], Columns::ALL, direction, left);
        while scan.next(&mut batch)? {
            if batch.rows < left {
                left -= batch.rows;
                continue;
            }
            let (e, a, v) = (EntityId(batch.e[left - 1]), AttrId(batch.a[left - 1]), batch.v.get(left - 1));
            let last = Bound::Included(Key { e: Some(e), a: Some(a), v: Some(v.to_value()) });
            if direction == Direction::Forward {
                ranges.truncate(at + 1);
                ranges[at].end = last;
            } else {
                ranges.drain(..at);
                ranges[0].start = last;
            }
            return Ok(());
        }
    }
    Ok(())
}

impl Db {
    /// Returns this value with its reads going to `recorder`. Apply it before a restriction that reads the same value.
    #[must_use]
    pub fn recorded(&self, recorder: Arc<Recorder>) -> Db {
        Db { recorder: Some(recorder), ..self.clone() }
    }

    /// Returns this value as the predicates of a read policy read it; see [`Recorder::by_policy`].
    #[must_use]
    pub fn for_predicates(mut self) -> Db {
        if let Some([_, predicates]) =
            self.recorder.as_ref().and_then(|recorder| recorder.under_policy.clone())
        {
            self.recorder = Some(predicates);
        }
        self
    }

    /// Whether reads are recorded. A reader should then prefer looking up keys to scanning whole attributes.
    #[must_use]
    pub fn is_recorded(&self) -> bool {
        self.recorder.is_some()
    }

    /// Records that the result depends on the basis itself, so that every transaction may change it.
    pub fn record_basis(&self) {
        if let Some(recorder) = &self.recorder {
            recorder.region(Region::of(Some(attr::TX_INSTANT)));
        }
    }

    /// Records a read of the log before `end`. Only the part after the basis can change, unless a policy hides some.
    pub(super) fn record_log(&self, end: T) {
        if end.0 > self.basis().0 + 1 || self.is_restricted() {
            self.record_basis();
        }
    }

    /// Records a read of the values of `a` for `e`.
    #[inline]
    pub fn record_entity(&self, e: EntityId, a: AttrId) {
        if let Some(recorder) = &self.recorder {
            recorder.entities(Some(a), &[e.0]);
        }
    }

    /// Records a read of the entities that have the value `v` for `a`.
    #[inline]
    pub fn record_value(&self, a: AttrId, v: &ValueRef<'_>) {
        if let Some(recorder) = &self.recorder {
            recorder.values(a, [*v].into_iter());
        }
    }
}
