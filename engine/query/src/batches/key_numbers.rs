//! Numbers the keys of one column in order of first occurrence. As long as they are entity ids that arrive in ascending
//! order, a key is new exactly if it differs from the previous one, so no table is needed.

use annals_db::Column;
use annals_edn::Error;

use crate::batches::frame::FrameColumn;
use crate::batches::key_table::{IntegerColumn, KeyTable, ints};
use crate::batches::pace::{self, BULK, Check, every_bulk};
use crate::batches::radix_sort::ascend;

/// The keys seen so far. At most one of the two collections is in use.
pub(crate) struct KeyNumbers {
    /// the distinct keys of each batch
    ascending: Vec<Vec<u64>>,
    len: usize,
    table: KeyTable,
}

impl KeyNumbers {
    /// No keys.
    pub(crate) fn new() -> KeyNumbers {
        KeyNumbers { ascending: Vec::new(), len: 0, table: KeyTable::new(1) }
    }

    /// The number of distinct keys.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The approximate size in bytes. Ascending keys count as the table that they may have to become.
    pub(crate) fn bytes(&self) -> usize {
        self.table.bytes().max(self.len * 2 * size_of::<u64>())
    }

    /// Adds the keys of `rows` rows, and returns the number of each.
    ///
    /// # Errors
    /// Errors of `check`.
    pub(crate) fn number(
        &mut self,
        col: &FrameColumn,
        rows: usize,
        check: Check<'_>,
    ) -> Result<Vec<u32>, Error> {
        let last = self.ascending.last().and_then(|keys| keys.last()).copied();
        if let Some(IntegerColumn::Refs(keys @ [first, ..])) = ints(col)
            && self.table.len() == 0
            && last.is_none_or(|last| last <= *first)
            && rows <= BULK
            && ascend(keys, 0)
        {
            every_bulk(rows, check)?;
            return Ok(self.append(keys, last.unwrap_or(!*first)));
        }
        for keys in std::mem::take(&mut self.ascending) {
            let count = keys.len();
            pace::number(check, &mut self.table, &Column::Ref(keys).into(), count)?;
            check(count)?;
        }
        let numbers = pace::number(check, &mut self.table, col, rows)?;
        self.len = self.table.len();
        Ok(numbers)
    }

    /// Numbers ascending `keys` that follow the key `previous`.
    fn append(&mut self, keys: &[u64], mut previous: u64) -> Vec<u32> {
        let (mut numbers, mut new, mut count) = (vec![0; keys.len()], vec![0; keys.len()], 0);
        // There is no branch, which would be mispredicted once per key.
        for (row, key) in keys.iter().enumerate() {
            new[count] = *key;
            count += usize::from(*key != previous);
            (numbers[row], previous) = ((self.len + count - 1) as u32, *key);
        }
        if count > 0 {
            self.len += count;
            self.ascending.push(new[..count].to_vec());
        }
        numbers
    }
}
