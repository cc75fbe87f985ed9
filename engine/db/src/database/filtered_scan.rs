//! The public scan: the rows that are visible in the view and pass the filters.

use std::ops::Bound;

use super::Db;
use crate::Result;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::range::{Batch, Columns, PackedBatch, Range};
use crate::datoms::value::Value;
use crate::scan::ViewScan;
use crate::segment::zone::Zone;

/// Rows of a range, a batch at a time.
pub struct Scan<'a> {
    rows: ViewScan<'a>,
    /// for a filtered value: the value and the requested columns, since filters need all columns
    filtered: Option<(&'a Db, Columns)>,
}

impl<'a> Scan<'a> {
    pub(super) fn new(db: &'a Db, range: &Range, columns: Columns) -> Scan<'a> {
        let filtered = db.hides().then_some((db, columns));
        let columns = if filtered.is_some() { Columns::ALL } else { columns };
        Scan { rows: ViewScan::new(&db.sources, range, columns), filtered }
    }

    /// Clears `batch` and fills it with at most [`crate::range::BATCH_ROWS`] rows. For a filtered value, a batch may be
    /// empty. Returns false at the end.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` or `DATA_LOSS` from the store; errors from filters.
    pub fn next(&mut self, batch: &mut Batch) -> Result<bool> {
        let more = batch.as_packed(|batch| self.rows.next(batch))?;
        if let Some((db, columns)) = self.filtered {
            batch.retain(&db.kept(batch)?, columns);
        }
        Ok(more)
    }

    /// As [`Scan::next`], without boxing decimals where that can be avoided.
    ///
    /// # Errors
    /// As [`Scan::next`].
    pub fn next_packed(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        if self.filtered.is_none() {
            return self.rows.next(batch);
        }
        batch.drop_all();
        let mut boxed = batch.clone().map_values(PackedColumn::into_column);
        let more = self.next(&mut boxed)?;
        *batch = boxed.map_values(PackedColumn::Plain);
        Ok(more)
    }

    /// Hints that the reader discards values outside `wanted`, so that leaves with only such values can be skipped.
    #[must_use]
    pub fn wanting(mut self, wanted: (Bound<Value>, Bound<Value>)) -> Scan<'a> {
        self.rows.wanted = Zone::between(&wanted.0, &wanted.1);
        self
    }
}
