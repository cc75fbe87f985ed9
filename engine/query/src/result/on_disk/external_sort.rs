//! External merge sort. Sorted runs are written to a file in blocks and then merged.
//!
//! The first row of each block stays in memory, and blocks are read in the order of these rows. All rows that precede
//! the first row of the next block have therefore been read and can be emitted. At most one block per run remains
//! buffered.

use std::collections::VecDeque;

use annals_edn::Error;

use super::blocks::{Block, BlockFile, weight};
use crate::batches::frame::DataFrame;
use crate::batches::sort::{self, SortKey};
use crate::result::collector::SORT_BYTES;
use crate::run::budget::Budget;
use crate::run::resources::SpillSpace;

/// The number of blocks per run, and so the number of runs that can be merged in the memory of one.
const BLOCKS: usize = 256;
/// The minimum number of rows per block.
const BLOCK_ROWS: usize = 32;
/// The approximate maximum size of a block with more than one row.
const BLOCK_BYTES: usize = 1 << 20;

/// The input phase: buffers rows and spills them as sorted runs.
pub(crate) struct ExternalSort {
    runs: MergedRuns,
    /// the size of the buffered rows
    bytes: usize,
}

/// The output phase: merges the runs and returns the rows in order.
pub(crate) struct MergedRuns {
    keys: Vec<SortKey>,
    /// whether duplicates are removed
    distinct: bool,
    file: BlockFile,
    blocks: Vec<Block>,
    /// the first row of each block
    firsts: DataFrame,
    /// block numbers, sorted by first row
    unread: VecDeque<u32>,
    /// rows in memory
    held: DataFrame,
}

impl ExternalSort {
    pub(crate) fn new(
        space: &dyn SpillSpace,
        keys: Vec<SortKey>,
        distinct: bool,
    ) -> Result<ExternalSort, Error> {
        let (file, firsts, held) = (BlockFile::new(space)?, DataFrame::empty(0), DataFrame::empty(0));
        let runs =
            MergedRuns { keys, distinct, file, blocks: Vec::new(), firsts, unread: VecDeque::new(), held };
        Ok(ExternalSort { runs, bytes: 0 })
    }

    pub(crate) fn add(&mut self, budget: &Budget<'_>, frame: DataFrame) -> Result<(), Error> {
        self.bytes += weight(&frame) + frame.rows * SORT_BYTES;
        self.runs.held.append(frame);
        if budget.may_keep(self.bytes) { Ok(()) } else { self.write_run(budget) }
    }

    pub(crate) fn finish(mut self, budget: &Budget<'_>) -> Result<MergedRuns, Error> {
        self.write_run(budget)?;
        let MergedRuns { firsts, keys, .. } = &self.runs;
        self.runs.unread = sort::sorted(&firsts.cols, firsts.rows, keys, false, &budget.pace())?.into();
        Ok(self.runs)
    }

    fn write_run(&mut self, budget: &Budget<'_>) -> Result<(), Error> {
        let (all, order) = self.runs.take_sorted(budget)?;
        let fitting = BLOCK_BYTES * all.rows / std::mem::take(&mut self.bytes).max(1);
        for rows in order.chunks(BLOCK_ROWS.max(all.rows / BLOCKS).min(fitting).max(1)) {
            budget.moved(rows.len())?;
            self.runs.blocks.push(self.runs.file.write(&all.gather_all(rows))?);
            self.runs.firsts.append(self.runs.file.detached(&all.gather_all(&rows[..1]))?);
            budget.check_bytes(self.runs.firsts.bytes() + self.runs.file.bytes())?;
        }
        Ok(())
    }
}

impl MergedRuns {
    /// The next non-empty batch; `None` at the end.
    pub(crate) fn next(&mut self, budget: &Budget<'_>) -> Result<Option<DataFrame>, Error> {
        while !self.unread.is_empty() {
            // The leftover rows are sorted again, so read at least as many new ones to amortize that.
            let enough = 2 * self.held.rows;
            while self.held.rows <= enough
                && let Some(block) = self.unread.pop_front()
            {
                self.held.append(self.file.read(&self.blocks[block as usize])?);
                budget.check()?;
                budget.check_bytes(self.held.bytes())?;
            }
            let (mut all, order) = self.take_sorted(budget)?;
            let mut ready = order.len();
            if let Some(next) = self.unread.front() {
                let border = all.rows as u32;
                all.append(self.firsts.gather_all(&[*next]));
                ready = order
                    .partition_point(|row| sort::compare_rows(&all.cols, &self.keys, *row, border).is_lt());
            }
            self.held = all.gather_all(&order[ready..]);
            if ready > 0 {
                return Ok(Some(all.gather_all(&order[..ready])));
            }
        }
        Ok(None)
    }

    /// Removes the buffered rows, and returns them with their sort order.
    fn take_sorted(&mut self, budget: &Budget<'_>) -> Result<(DataFrame, Vec<u32>), Error> {
        let mut all = std::mem::replace(&mut self.held, DataFrame::empty(0));
        let order = sort::sorted_frame(&mut all, &self.keys, self.distinct, &budget.pace())?;
        Ok((all, order))
    }
}
