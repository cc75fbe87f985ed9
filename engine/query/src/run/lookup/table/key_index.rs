//! Numbers the distinct keys of a sorted scan, and records the rows of each.

use annals_db::{Column, IdIndex};
use annals_edn::Error;

use crate::batches::frame::FrameColumn;
use crate::batches::key_table::{self, IntegerColumn, KeyTable, NONE};
use crate::batches::pace;
use crate::run::budget::Budget;

/// With more bytes per row, a bitmap is larger than a hash table.
const BITMAP_ROW_BYTES: usize = 32;
/// A bitmap of this size is always acceptable.
const MIN_BITMAP_BYTES: usize = 8192;
const _: () = assert!(IdIndex::NONE == NONE);

/// The keys of a table, numbered in ascending order.
pub(super) struct KeyIndex {
    /// the rows of each key, and also the keys unless they are `hashed`
    ids: IdIndex,
    /// the keys, if they are not ids or are far apart
    hashed: Option<KeyTable>,
    max_bitmap_bytes: usize,
}

impl KeyIndex {
    /// Creates an index for about `rows` rows, whose bitmap takes at most `max_bytes`.
    pub(super) fn new(rows: usize, max_bytes: usize) -> KeyIndex {
        let max_bitmap_bytes = rows.saturating_mul(BITMAP_ROW_BYTES).saturating_add(MIN_BITMAP_BYTES);
        KeyIndex { ids: IdIndex::default(), hashed: None, max_bitmap_bytes: max_bitmap_bytes.min(max_bytes) }
    }

    /// Appends the keys of `rows` rows, at least one. Keys must ascend, and may repeat.
    pub(super) fn append(
        &mut self,
        budget: &Budget<'_>,
        keys: &FrameColumn,
        rows: usize,
    ) -> Result<(), Error> {
        if let (None, Some(IntegerColumn::Refs(ids))) = (&self.hashed, key_table::ints(keys))
            && self.ids.append(ids, self.max_bitmap_bytes)
        {
            return Ok(());
        }
        let (table, ids) = (self.hashed.get_or_insert_with(|| KeyTable::new(1)), self.ids.take_ids());
        if let count @ 1.. = ids.len() {
            pace::insert(&budget.pace(), table, &[&Column::Ref(ids).into()], count, |_, _, _| {})?;
        }
        let mut is_new = Vec::with_capacity(rows);
        table.insert(&[keys], 0..rows, |_, _, new| is_new.push(new));
        self.ids.append_rows(is_new.iter().copied(), is_new.contains(&false));
        Ok(())
    }

    /// Prepares the index for [`KeyIndex::find`], after the last row.
    pub(super) fn finish(&mut self) {
        self.ids.finish();
    }

    /// The number of each of `rows` keys, or [`NONE`]. The keys must have the type of those that were appended.
    pub(super) fn find(&self, keys: &FrameColumn, rows: usize) -> Vec<u32> {
        let mut numbers = Vec::new();
        match (&self.hashed, key_table::ints(keys)) {
            (Some(table), _) => return table.find(&[keys], rows),
            (_, Some(IntegerColumn::Refs(ids))) => self.ids.numbers(ids.iter().copied(), &mut numbers),
            (_, Some(integers)) => self.ids.numbers((0..rows).map(|row| integers.get(row)), &mut numbers),
            (_, None) => numbers.resize(rows, NONE),
        }
        numbers
    }

    /// See [`IdIndex::starts`].
    pub(super) fn starts(&self) -> Option<&[u32]> {
        self.ids.starts()
    }

    /// The approximate size in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.ids.heap_bytes() + self.hashed.as_ref().map_or(0, KeyTable::bytes)
    }
}
