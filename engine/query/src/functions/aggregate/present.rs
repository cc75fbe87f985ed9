//! Aggregates an optional value, by skipping nil.
//!
//! An accumulator expects every group to have a value, so it gets its own group numbers: for those that do.

use annals_edn::Error;

use super::grouped::{Accumulator, GroupedRows, OfOneGroup};
use crate::batches::frame::FrameColumn;
use crate::batches::key_table::NONE;
use crate::batches::nils::{gather_or, present_rows, present_values};
use crate::batches::pace::Check;
use crate::values::datum::Datum;

/// The state of an aggregate of the values that are not nil.
pub(super) struct PresentValues {
    inner: Accumulator,
    /// by group: its inner number, or [`NONE`]
    numbers: Vec<u32>,
    /// by inner number: the group, and its number of values
    groups: Vec<u32>,
    counts: Vec<u64>,
    /// the result of a group without values
    empty: Datum,
}

impl PresentValues {
    pub(super) fn new(inner: Accumulator, empty: Datum) -> PresentValues {
        PresentValues { inner, numbers: Vec::new(), groups: Vec::new(), counts: Vec::new(), empty }
    }

    pub(super) fn add(&mut self, values: &FrameColumn, rows: GroupedRows<'_>) -> Result<(), Error> {
        let present = present_rows(values);
        let (ids, new) = match &present {
            Some(present) => self.number(present.iter().map(|row| rows.ids[*row as usize]), rows.groups),
            None => self.number(rows.ids.iter().copied(), rows.groups),
        };
        if ids.is_empty() {
            return Ok(());
        }
        match &mut self.counts[..] {
            [only] => *only += ids.len() as u64,
            counts => ids.iter().for_each(|id| counts[*id as usize] += 1),
        }
        let dense = present.map(|present| present_values(values, &present));
        let rows = GroupedRows { ids: &ids, new: &new, groups: self.groups.len(), check: rows.check };
        self.inner.add(dense.as_ref().unwrap_or(values), rows)
    }

    /// Merges the state of another thread, whose groups map to `rows` here.
    pub(super) fn merge(&mut self, other: PresentValues, rows: GroupedRows<'_>) -> Result<(), Error> {
        let (ids, new) = self.number(other.groups.iter().map(|group| rows.ids[*group as usize]), rows.groups);
        if ids.is_empty() {
            return Ok(());
        }
        ids.iter().zip(&other.counts).for_each(|(id, count)| self.counts[*id as usize] += count);
        let rows = GroupedRows { ids: &ids, new: &new, groups: self.groups.len(), check: rows.check };
        self.inner.merge(other.inner, &other.counts, rows)
    }

    pub(super) fn finish(
        mut self,
        groups: usize,
        of_one: OfOneGroup<'_>,
        check: Check<'_>,
    ) -> Result<FrameColumn, Error> {
        self.numbers.resize(groups, NONE);
        let results = match self.counts.is_empty() {
            true => FrameColumn::Absent,
            false => self.inner.finish(&self.counts, of_one, check)?,
        };
        Ok(gather_or(&results, &self.numbers, &self.empty))
    }

    pub(super) fn bytes(&self) -> usize {
        self.inner.bytes() + self.numbers.len() * size_of::<(u32, u32, u64)>()
    }

    /// The inner number of each of `ids`, and the positions at which one is new.
    fn number(&mut self, ids: impl Iterator<Item = u32>, groups: usize) -> (Vec<u32>, Vec<u32>) {
        self.numbers.resize(groups, NONE);
        let mut new = Vec::new();
        let number = |(group, at): (u32, u32)| {
            let number = &mut self.numbers[group as usize];
            if *number == NONE {
                *number = self.groups.len() as u32;
                self.groups.push(group);
                new.push(at);
            }
            *number
        };
        let numbers = ids.zip(0..).map(number).collect();
        self.counts.resize(self.groups.len(), 0);
        (numbers, new)
    }
}
