//! Numbers the distinct keys of a sorted scan, and records the rows of each.

use annals_db::Column;
use annals_edn::Error;

use crate::batches::frame::FrameColumn;
use crate::batches::key_table::{self, IntegerColumn, KeyTable, NONE};
use crate::batches::{pace, radix_sort};
use crate::run::budget::Budget;
use crate::values::saturating_usize;

/// The number of ids per block of a bitmap.
const BLOCK_IDS: u64 = 32;
/// With more blocks per row, a bitmap is larger than a hash table.
const BLOCKS_PER_ROW: usize = 4;
/// A bitmap of this many blocks is always acceptable.
const MIN_BLOCKS: usize = 1024;

/// The keys of a table, numbered in ascending order.
pub(super) struct KeyIndex {
    form: KeyForm,
    /// the first row of each key, then the number of rows; empty while every key has one row
    starts: Vec<u32>,
    rows: u32,
    /// the greatest id so far
    last: Option<u64>,
    max_blocks: usize,
}

enum KeyForm {
    /// ids without gaps
    Consecutive { first: u64, count: u64 },
    /// ids that are close together
    Bitmap { first: u64, blocks: Vec<Block> },
    /// any keys
    Hashed(KeyTable),
}

/// Which of [`BLOCK_IDS`] consecutive ids are keys.
#[derive(Clone, Copy, Default)]
struct Block {
    bits: u32,
    /// the number of keys in earlier blocks
    rank: u32,
}

impl KeyIndex {
    /// Creates an index for about `rows` rows, whose bitmap takes at most `max_bytes`.
    pub(super) fn new(rows: usize, max_bytes: usize) -> KeyIndex {
        let max_blocks = (rows * BLOCKS_PER_ROW + MIN_BLOCKS).min(max_bytes / size_of::<Block>());
        let form = KeyForm::Bitmap { first: 0, blocks: Vec::new() };
        KeyIndex { form, starts: Vec::new(), rows: 0, last: None, max_blocks }
    }

    /// Appends the keys of `rows` rows, at least one. Keys must ascend, and may repeat.
    pub(super) fn append(
        &mut self,
        budget: &Budget<'_>,
        keys: &FrameColumn,
        rows: usize,
    ) -> Result<(), Error> {
        if let Some(IntegerColumn::Refs(ids)) = key_table::ints(keys)
            && self.set_bits(ids)
        {
            let is_distinct = self.last < ids.first().copied() && radix_sort::ascend(ids, 1);
            if !(is_distinct && self.starts.is_empty()) {
                let mut last = self.last;
                self.note_starts(ids.iter().map(|id| last.replace(*id) != Some(*id)));
            }
            self.last = ids.last().copied();
        } else {
            self.convert_to_hashed(budget)?;
            let mut is_new = Vec::with_capacity(rows);
            if let KeyForm::Hashed(table) = &mut self.form {
                table.insert(&[keys], 0..rows, |_, _, new| is_new.push(new));
            }
            if !self.starts.is_empty() || is_new.contains(&false) {
                self.note_starts(is_new.into_iter());
            }
        }
        self.rows += rows as u32;
        Ok(())
    }

    /// Adds `ids` to the bitmap; false if there is none or it would be too large.
    fn set_bits(&mut self, ids: &[u64]) -> bool {
        let (KeyForm::Bitmap { first, blocks }, Some(least), Some(most)) =
            (&mut self.form, ids.first(), ids.last())
        else {
            return false;
        };
        if blocks.is_empty() {
            *first = *least;
        }
        let (first, needed) = (*first, (most - *first) / BLOCK_IDS + 1);
        if needed > self.max_blocks as u64 {
            return false;
        }
        blocks.resize(needed as usize, Block::default());
        // The bits of a block are collected in a register, because reloading them for each id is slow.
        let mut at = ((least - first) / BLOCK_IDS) as usize;
        let mut bits = blocks[at].bits;
        for offset in ids.iter().map(|id| id - first) {
            let block = (offset / BLOCK_IDS) as usize;
            bits = (bits * u32::from(block == at)) | (1 << (offset % BLOCK_IDS));
            (blocks[block].bits, at) = (bits, block);
        }
        true
    }

    /// Records which of the next rows start a key.
    fn note_starts(&mut self, is_new: impl Iterator<Item = bool>) {
        if self.starts.is_empty() {
            self.starts.extend(0..self.rows);
        }
        self.starts.extend(is_new.zip(self.rows..).filter_map(|(is_new, row)| is_new.then_some(row)));
    }

    fn convert_to_hashed(&mut self, budget: &Budget<'_>) -> Result<(), Error> {
        let KeyForm::Bitmap { first, blocks } = &self.form else { return Ok(()) };
        let mut ids = Vec::new();
        for (block, number) in blocks.iter().zip(0u64..) {
            let mut bits = block.bits;
            while bits != 0 {
                ids.push(first + number * BLOCK_IDS + u64::from(bits.trailing_zeros()));
                bits &= bits - 1;
            }
        }
        let (mut table, count) = (KeyTable::new(1), ids.len());
        pace::insert(&budget.pace(), &mut table, &[&Column::Ref(ids).into()], count, |_, _, _| {})?;
        self.form = KeyForm::Hashed(table);
        Ok(())
    }

    /// Prepares the index for [`KeyIndex::find`], after the last row.
    pub(super) fn finish(&mut self) {
        if !self.starts.is_empty() {
            self.starts.push(self.rows);
        }
        let KeyForm::Bitmap { first, blocks } = &mut self.form else { return };
        let mut count = 0;
        for block in blocks {
            block.rank = count;
            count += block.bits.count_ones();
        }
        let (first, count) = (*first, u64::from(count));
        if self.last.is_some_and(|last| last - first + 1 == count) {
            self.form = KeyForm::Consecutive { first, count };
        }
    }

    /// The number of each of `rows` keys, or [`NONE`]. The keys must have the type of those that were appended.
    pub(super) fn find(&self, keys: &FrameColumn, rows: usize) -> Vec<u32> {
        match (&self.form, key_table::ints(keys)) {
            (KeyForm::Hashed(table), _) => table.find(&[keys], rows),
            (_, Some(IntegerColumn::Refs(ids))) => self.find_ids(ids),
            (_, Some(integers)) => self.find_ids(&integers.to_vec(rows)),
            (_, None) => vec![NONE; rows],
        }
    }

    fn find_ids(&self, ids: &[u64]) -> Vec<u32> {
        match &self.form {
            KeyForm::Consecutive { first, count } => {
                let number = |offset: u64| if offset < *count { offset as u32 } else { NONE };
                ids.iter().map(|id| number(id.wrapping_sub(*first))).collect()
            }
            KeyForm::Bitmap { first, blocks } => {
                let number = |offset: u64| {
                    let block = blocks.get(saturating_usize(offset / BLOCK_IDS)).copied().unwrap_or_default();
                    let place = offset % BLOCK_IDS;
                    // All ones if the bit is clear. A branch on it would often be mispredicted.
                    let absent = ((block.bits >> place) & 1).wrapping_sub(1);
                    (block.rank + (block.bits & ((1 << place) - 1)).count_ones()) | absent
                };
                ids.iter().map(|id| number(id.wrapping_sub(*first))).collect()
            }
            KeyForm::Hashed(_) => vec![NONE; ids.len()],
        }
    }

    /// The first row of each key, then the number of rows; `None` if key `i` has only row `i`.
    pub(super) fn starts(&self) -> Option<&[u32]> {
        (!self.starts.is_empty()).then_some(self.starts.as_slice())
    }

    /// The approximate size in bytes.
    pub(super) fn bytes(&self) -> usize {
        let keys = match &self.form {
            KeyForm::Consecutive { .. } => 0,
            KeyForm::Bitmap { blocks, .. } => size_of_val(blocks.as_slice()),
            KeyForm::Hashed(table) => table.bytes(),
        };
        keys + size_of_val(self.starts.as_slice())
    }
}
