//! Spills a result to disk if its rows or groups exceed the query's memory limit.
//!
//! Rows are sorted externally. For aggregates, they are first sorted by group, so that few groups are open at a time,
//! and the aggregated rows are then sorted again.

mod blocks;
pub(crate) mod external_sort;

use annals_edn::Error;

use crate::batches::sort::{self, SortKey};
use crate::result::builder::ResultBuilder;
use crate::result::group::GroupTable;
use crate::run::context::Execution;
use crate::run::pipeline::RunningPipeline;
use crate::run::resources::SpillSpace;
use external_sort::{ExternalSort, MergedRuns};

impl<'a> ResultBuilder<'_, 'a> {
    /// Sorts the output of `pipe` on disk into result order. Its rows may contain duplicates, regardless of the plan.
    ///
    /// # Errors
    /// Execution errors, and failed calls in a group. `MEMORY_BUDGET_EXCEEDED` if spilling fails too.
    pub(crate) fn on_disk(
        &self,
        mut pipe: RunningPipeline<'a>,
        space: &dyn SpillSpace,
    ) -> Result<MergedRuns, Error> {
        let by_group: Vec<SortKey> = self.shape.group_by.iter().copied().map(SortKey::index).collect();
        let mut rows = ExternalSort::new(space, [&by_group[..], &self.shape.keys].concat(), true)?;
        while let Some(frame) =
            pipe.next(Execution { budget: self.budget, context: self.context, tables: None })?
        {
            if self.shape.aggregates {
                self.context.refuse_failed(&frame.marks)?;
            }
            self.budget.measure(self.step, || rows.add(self.budget, self.shape.basis_of(frame)))?;
        }
        drop(pipe);
        self.budget.measure(self.step, || {
            let rows = rows.finish(self.budget)?;
            if self.shape.aggregates { self.grouped(rows, &by_group, space) } else { Ok(rows) }
        })
    }

    fn grouped(
        &self,
        mut rows: MergedRuns,
        by_group: &[SortKey],
        space: &dyn SpillSpace,
    ) -> Result<MergedRuns, Error> {
        let mut answers = ExternalSort::new(space, self.shape.group_order.clone(), false)?;
        let (mut open, check) = (GroupTable::new(self.shape, true), self.budget.pace());
        while let Some(frame) = rows.next(self.budget)? {
            let last = frame.rows as u32 - 1;
            let ended = (0..last).rfind(|row| sort::compare_rows(&frame.cols, by_group, *row, last).is_ne());
            let ended = ended.map_or(0, |row| row as usize + 1);
            if ended > 0 {
                open.add(&frame.slice(0..ended), &check)?;
                answers.add(self.budget, self.finish(open)?)?;
                open = GroupTable::new(self.shape, true);
            }
            open.add(&frame.slice(ended..frame.rows), &check)?;
            self.budget.check_bytes(open.least_bytes())?;
        }
        answers.add(self.budget, self.finish(open)?)?;
        answers.finish(self.budget)
    }
}
