//! Removes duplicate rows before the result is sorted. The sort would also remove them, but if most rows are
//! duplicates, it would sort the same few values thousands of times.

use annals_edn::Error;

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::key_table::KeyTable;
use crate::optimizations::Optimization;
use crate::run::budget::Budget;
use crate::run::paced;
use crate::values::variable::VarId;

/// Up to this many rows, sorting is faster than checking for duplicates.
const FEW: usize = 4096;
/// The number of rows sampled after that to decide whether to deduplicate.
const TRIED: usize = 512;

/// Tracks the rows seen, for as long as at least half of all rows are duplicates.
pub(crate) struct EarlyDistinct {
    /// the number of rows so far, or since deduplication started
    taken: usize,
    look: DistinctState,
}

enum DistinctState {
    /// too few rows have arrived to decide
    NotYet,
    Among(KeyTable),
    NoMore,
}

impl EarlyDistinct {
    /// Creates the filter. With `distinct`, the rows have no duplicates and it is disabled.
    pub(crate) fn new(distinct: bool) -> EarlyDistinct {
        EarlyDistinct { taken: 0, look: if distinct { DistinctState::NoMore } else { DistinctState::NotYet } }
    }

    /// Forgets the rows seen so far, once none of them can recur.
    pub(crate) fn forget(&mut self, basis: &[VarId]) {
        if let DistinctState::Among(seen) = &mut self.look {
            (self.taken, *seen) = (0, KeyTable::new(basis.len()));
        }
    }

    /// Removes previously seen rows from `frame`. Some duplicates may remain.
    pub(crate) fn leave_out(
        &mut self,
        budget: &Budget<'_>,
        basis: &[VarId],
        frame: DataFrame,
    ) -> Result<DataFrame, Error> {
        self.taken += frame.rows;
        let waits = matches!(self.look, DistinctState::NotYet) && self.taken <= FEW;
        if !Optimization::EarlyDistinct.applies(!waits && !matches!(self.look, DistinctState::NoMore)) {
            return Ok(frame);
        }
        let cols = frame.all_bound(basis)?;
        // Among identical rows that print differently, the least must be kept, which requires the sort.
        if cols.is_empty() || cols.iter().any(|col| col.may_have_decimals()) {
            self.look = DistinctState::NoMore;
        }
        if matches!(self.look, DistinctState::NotYet) {
            (self.taken, self.look) = (frame.rows, try_out(&cols, frame.rows.min(TRIED)));
        }
        let DistinctState::Among(seen) = &mut self.look else { return Ok(frame) };
        let rows = paced::unseen(budget, seen, &cols, &frame)?;
        if seen.len() * 2 > self.taken || !budget.is_available(seen.bytes()) {
            self.look = DistinctState::NoMore;
        }
        Ok(frame.select(&rows, &basis.iter().copied().collect()))
    }
}

/// Enables deduplication if at least half of the first `rows` rows are duplicates.
fn try_out(cols: &[&FrameColumn], rows: usize) -> DistinctState {
    let mut tried = KeyTable::new(cols.len());
    tried.insert(cols, 0..rows, |_, _, _| {});
    if tried.len() * 2 > rows {
        DistinctState::NoMore
    } else {
        DistinctState::Among(KeyTable::new(cols.len()))
    }
}
