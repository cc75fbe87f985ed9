//! Loads a whole attribute into a table by entity, for thousands of unordered keys, such as the product of each order
//! line.
//!
//! An index lookup needs sorted keys and a descent to each leaf. With this table, a key costs two memory accesses after
//! one initial scan.

use annals_db::Column;
use annals_edn::Error;

use crate::batches::frame::{DataFrame, FrameColumn, selected};
use crate::batches::key_table::NONE;
use crate::run::budget::Budget;
use crate::sources::{E, Fields, ScanRequest, Source, V};
use crate::values::datum::DatumColumn;
use crate::values::variable::{VarId, VarSet};

/// The maximum size of the entity id range, per row.
const SPREAD: u64 = 32;
/// The bytes per row while the table is built, excluding the index by entity.
pub(super) const ROW_BYTES: usize = 32;

/// The single value of each entity.
pub(crate) struct EntityTable {
    first: u64,
    /// row numbers, indexed by offset from the first entity id
    rows: Vec<u32>,
    values: FrameColumn,
}

impl EntityTable {
    /// Loads the matches of `request` for all entities; `None` if the ids are too sparse or an entity has several
    /// values.
    pub(super) fn new(
        budget: &Budget<'_>,
        source: &dyn Source<'_>,
        request: &ScanRequest,
    ) -> Result<Option<EntityTable>, Error> {
        let mut request = request.clone();
        request.wanted[E] = true;
        let (mut cursor, mut all) = (source.scan(&request)?, Fields::default());
        while let Some(fields) = cursor.next()? {
            budget.moved(fields.rows)?;
            all.append(fields);
        }
        let FrameColumn::Data(DatumColumn::Stored(Column::Ref(entities))) = all.take(E)? else {
            return Ok(None);
        };
        let (Some(&first), Some(&last)) = (entities.first(), entities.last()) else { return Ok(None) };
        let places = (all.rows as u64 * SPREAD).min((budget.share() / size_of::<u32>()) as u64);
        if !entities.is_sorted_by(|x, y| x < y) || last - first > places {
            return Ok(None);
        }
        let mut rows = vec![NONE; (last - first) as usize + 1];
        entities.iter().zip(0..).for_each(|(e, row)| rows[(e - first) as usize] = row);
        Ok(Some(EntityTable { first, rows, values: all.cols[V].take().unwrap_or_default() }))
    }

    /// The row of each of `keys`, or [`NONE`].
    pub(super) fn find(&self, keys: &[u64]) -> Vec<u32> {
        keys.iter()
            .map(|key| *self.rows.get(key.wrapping_sub(self.first) as usize).unwrap_or(&NONE))
            .collect()
    }

    /// Keeps the rows of `frame` that were `found`, and binds their values to `out`.
    pub(super) fn join(
        &self,
        mut frame: DataFrame,
        mut found: Vec<u32>,
        out: Option<VarId>,
        keep: &VarSet,
    ) -> DataFrame {
        if found.contains(&NONE) {
            let rows = selected(found.iter().map(|row| *row != NONE));
            found = rows.iter().map(|row| found[*row as usize]).collect();
            frame = frame.gather(&rows, keep);
        }
        frame.keep(keep);
        if let Some(out) = out {
            frame.set(out, self.values.gather(&found));
        }
        frame
    }
}
