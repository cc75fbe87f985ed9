//! The public scan: the rows that are visible in the view and pass the restriction and the filters.

use std::ops::Bound;

use super::Db;
use super::restriction::{Restriction, keep_public, may_be_public};
use crate::Result;
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::range::{Batch, Columns, PackedBatch, Range};
use crate::datoms::value::Value;
use crate::scan::ViewScan;
use crate::segment::zone::Zone;

/// Rows of a range, a batch at a time.
pub struct Scan<'a> {
    rows: ViewScan<'a>,
    check: RowCheck<'a>,
    /// the requested columns; the check may need more
    columns: Columns,
}

/// How a scan finds the rows to hide.
#[derive(Clone, Copy)]
enum RowCheck<'a> {
    None,
    Entities(&'a dyn Restriction),
    Datoms(&'a Db),
}

impl<'a> Scan<'a> {
    pub(super) fn new(db: &'a Db, range: &Range, columns: Columns) -> Scan<'a> {
        let (check, needed) = match db.entity_restriction() {
            Some(restriction) => {
                let attribute = range.attribute().filter(|_| range.index != Index::Eavt);
                let attributes = if attribute.is_none_or(may_be_public) { Columns::A } else { Columns::NONE };
                (RowCheck::Entities(restriction), Columns::E.with(attributes))
            }
            None if db.hides() => (RowCheck::Datoms(db), db.checked_columns()),
            None => (RowCheck::None, Columns::NONE),
        };
        Scan { rows: ViewScan::new(&db.sources, range, columns.with(needed)), check, columns }
    }

    /// Clears `batch` and fills it with at most [`crate::range::BATCH_ROWS`] rows. For a filtered or restricted value,
    /// a batch may be empty. Returns false at the end.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` or `DATA_LOSS` from the store; errors from filters.
    pub fn next(&mut self, batch: &mut Batch) -> Result<bool> {
        batch.as_packed(|batch| self.next_packed(batch))
    }

    /// As [`Scan::next`], without boxing decimals where that can be avoided.
    ///
    /// # Errors
    /// As [`Scan::next`].
    pub fn next_packed(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        if let RowCheck::None = self.check {
            return self.rows.next(batch);
        }
        let checked = self.next_checked(batch);
        if checked.is_err() {
            batch.drop_all();
        }
        checked
    }

    fn next_checked(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        let more = self.rows.next(batch)?;
        let keep = match self.check {
            RowCheck::Entities(restriction) if batch.rows > 0 => {
                let mut keep = restriction.keep_entities(&batch.e)?;
                keep_public(&mut keep, &batch.e, &batch.a);
                keep
            }
            RowCheck::Datoms(db) if batch.rows > 0 => {
                let boxed = std::mem::replace(batch, PackedBatch::of_type(None));
                let boxed = boxed.map_values(PackedColumn::into_column);
                let keep = db.kept(&boxed);
                *batch = boxed.map_values(PackedColumn::Plain);
                keep?
            }
            _ => return Ok(more),
        };
        batch.retain(&keep, self.columns);
        Ok(more)
    }

    /// Hints that the reader discards values outside `wanted`, so that leaves with only such values can be skipped.
    #[must_use]
    pub fn wanting(mut self, wanted: (Bound<Value>, Bound<Value>)) -> Scan<'a> {
        self.rows.wanted = Zone::between(&wanted.0, &wanted.1);
        self
    }
}
