//! Counts the distinct values of each group, one batch at a time.

use annals_db::Column;
use annals_edn::Error;

use super::grouped::GroupedRows;
use crate::batches::frame::{FrameColumn, append_col};
use crate::batches::key_numbers::KeyNumbers;
use crate::batches::key_table::{KeyTable, first_rows};
use crate::batches::pace::Check;

/// The distinct values, and the groups that contain each.
pub(super) struct GroupDistinct {
    numbers: KeyNumbers,
    /// by number
    values: FrameColumn,
    /// by value number: a bit for each of the first 64 groups, which are usually all
    in_groups: Vec<u64>,
    /// group and value number packed in a word, for later groups
    pairs: Vec<u64>,
    seen: KeyTable,
}

impl GroupDistinct {
    pub(super) fn new() -> GroupDistinct {
        let (values, in_groups, pairs) = Default::default();
        GroupDistinct { numbers: KeyNumbers::new(), values, in_groups, pairs, seen: KeyTable::new(1) }
    }

    /// Adds values, given the group of each.
    pub(super) fn add(&mut self, values: &FrameColumn, rows: GroupedRows<'_>) -> Result<(), Error> {
        let numbers = self.number(values, rows.ids.len(), rows.check)?;
        self.note(rows.ids.iter().zip(&numbers).map(|(group, number)| (*group, *number)));
        Ok(())
    }

    /// Merges the state of another thread, whose groups map to `rows` here.
    pub(super) fn merge(&mut self, other: &GroupDistinct, rows: GroupedRows<'_>) -> Result<(), Error> {
        let numbers = self.number(&other.values, other.numbers.len(), rows.check)?;
        self.note(other.all().map(|(group, number)| (rows.ids[group as usize], numbers[number as usize])));
        Ok(())
    }

    pub(super) fn counts(&self, groups: usize) -> Column {
        let mut counts = vec![0; groups];
        for bits in &self.in_groups {
            let mut left = *bits;
            while left != 0 {
                counts[left.trailing_zeros() as usize] += 1;
                left &= left - 1;
            }
        }
        self.pairs.iter().for_each(|pair| counts[(pair >> 32) as usize] += 1);
        Column::Long(counts)
    }

    pub(super) fn bytes(&self) -> usize {
        self.numbers.bytes()
            + self.values.bytes()
            + self.seen.bytes()
            + (self.in_groups.len() + self.pairs.len()) * size_of::<u64>()
    }

    fn number(&mut self, values: &FrameColumn, rows: usize, check: Check<'_>) -> Result<Vec<u32>, Error> {
        let known = self.numbers.len();
        let numbers = self.numbers.number(values, rows, check)?;
        let new = first_rows(&numbers, known..self.numbers.len());
        append_col(&mut self.values, known, values.gather(&new), new.len());
        self.in_groups.resize(self.numbers.len(), 0);
        Ok(numbers)
    }

    fn note(&mut self, pairs: impl Iterator<Item = (u32, u32)>) {
        let mut later = Vec::new();
        for (group, number) in pairs {
            match 1_u64.checked_shl(group) {
                Some(bit) => self.in_groups[number as usize] |= bit,
                None => later.push(u64::from(group) << 32 | u64::from(number)),
            }
        }
        if later.is_empty() {
            return;
        }
        let keys = Column::Ref(later.clone()).into();
        self.seen
            .insert(&[&keys], 0..later.len(), |row, _, new| self.pairs.extend(new.then_some(later[row])));
    }

    /// All pairs of group and value number.
    fn all(&self) -> impl Iterator<Item = (u32, u32)> {
        let first = self.in_groups.iter().zip(0..).flat_map(|(bits, number)| {
            let left = std::iter::successors(Some(*bits), |bits| Some(bits & bits.wrapping_sub(1)));
            left.take_while(|bits| *bits != 0).map(move |bits| (bits.trailing_zeros(), number))
        });
        first.chain(self.pairs.iter().map(|pair| ((pair >> 32) as u32, *pair as u32)))
    }
}
