//! The window step. It holds all rows, sorts them by partition and order, and releases them with its result.

use std::sync::Arc;

use annals_db::Column;
use annals_edn::Error;

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::key_table::KeyTable;
use crate::batches::pace::{self, Check, every_bulk};
use crate::batches::sort::{self, SortKey};
use crate::functions::window::{SortedPartitions, WindowFunction};
use crate::plan::steps::WindowStep;
use crate::run::context::Execution;
use crate::run::paced::{self, GatheredRows};
use crate::run::pipeline::BatchOperator;
use crate::values::variable::{VarId, VarSet};

/// The memory per row for its partition, its sort codes, its position and its result.
const ROW_BYTES: usize = 64;

/// Binds the result of a window.
pub(crate) struct WindowRows {
    step: Arc<WindowStep>,
    held: GatheredRows,
}

impl WindowRows {
    /// Creates the operator for a window step.
    pub(crate) fn new(step: Arc<WindowStep>) -> WindowRows {
        WindowRows { step, held: GatheredRows::default() }
    }

    /// The function with the values of its parameters. `all` has at least one row.
    fn function(&self, run: Execution<'_, '_>, all: &DataFrame) -> Result<WindowFunction, Error> {
        let mut values = Vec::new();
        for (parameter, var) in &self.step.window.parameters {
            let value = match run.context.constants.constant(*var) {
                Some(value) => value.clone(),
                // It is computed from inputs, so all rows have the same value.
                None => all.bound(*var)?.get(0),
            };
            values.push((*parameter, value));
        }
        self.step.window.function.with_parameters(values)
    }

    /// The keys of a total order of distinct rows, which does not depend on the plan.
    fn tie_breaks(&self) -> impl Iterator<Item = SortKey> {
        self.step.rows.iter().map(|var| SortKey::index(var.0 as usize))
    }

    /// The number of each row's partition, and the number of partitions.
    fn partitions(&self, all: &DataFrame, check: Check<'_>) -> Result<(Vec<u32>, usize), Error> {
        let (mut ids, mut cols) = (vec![0; all.rows], all.all_bound(&self.step.window.partition)?);
        cols.retain(|col| col.is_data());
        let mut table = KeyTable::new(cols.len());
        if !cols.is_empty() {
            pace::insert(&check, &mut table, &cols, all.rows, |row, id, _| ids[row] = id)?;
        }
        Ok((ids, table.len().max(1)))
    }

    /// The rows whose rank the next steps may accept, if those are few.
    fn leading_rows(
        &self,
        run: Execution<'_, '_>,
        all: &DataFrame,
        partitions: (&[u32], usize),
    ) -> Option<Vec<u32>> {
        let last = run.context.constants.constant(self.step.last_rank?)?.value()?.as_ref().as_integer()?;
        let key = self.step.window.order.first()?;
        sort::candidates_of_groups(&all.cols[key.column], key, partitions, usize::try_from(last).ok()?)
    }

    /// One row of each partition, if its rows are the same in the variables to `keep`. A result such as a set is then not
    /// hashed and compared for every row.
    fn one_row_each(&self, all: &DataFrame, sorted: &SortedPartitions, keep: &VarSet) -> Option<Vec<u32>> {
        let WindowStep { window, rows, .. } = &*self.step;
        let is_same = |var: &VarId| window.partition.contains(var) && !all.col(*var).may_have_decimals();
        let has_one_result = !window.function.breaks_ties() && !window.function.reads_ties();
        (has_one_result && rows.iter().all(|var| !keep.has(*var) || is_same(var)))
            .then(|| sorted.partitions.iter().map(|end| sorted.order[*end as usize - 1]).collect())
    }

    /// Sorts the rows. The column of the result temporarily holds `ids`, the number of each row's partition.
    fn sorted(&self, all: &mut DataFrame, ids: &[u32], check: Check<'_>) -> Result<SortedPartitions, Error> {
        let WindowStep { window, result, .. } = &*self.step;
        let mut keys = Vec::new();
        if !window.partition.is_empty() {
            all.set(*result, Column::Ref(ids.iter().copied().map(u64::from).collect()).into());
            keys.push(SortKey::index(result.0 as usize));
        }
        keys.extend(&window.order);
        keys.extend(self.tie_breaks().filter(|_| window.function.breaks_ties()));
        let order = sort::sorted(&all.cols, all.rows, &keys, false, check)?;
        let (mut partitions, mut ties) = (Vec::new(), Vec::new());
        let reads_ties = window.function.reads_ties();
        for (pair, end) in order.windows(2).zip(1..) {
            every_bulk(end as usize, check)?;
            let is_last = ids[pair[0] as usize] != ids[pair[1] as usize];
            partitions.extend(is_last.then_some(end));
            if is_last || reads_ties && sort::compare_rows(&all.cols, &window.order, pair[0], pair[1]).is_ne()
            {
                ties.push(end);
            }
        }
        [&mut partitions, &mut ties].into_iter().for_each(|ends| ends.push(order.len() as u32));
        Ok(SortedPartitions { order, partitions, ties })
    }
}

impl BatchOperator for WindowRows {
    fn apply(
        &mut self,
        run: Execution<'_, '_>,
        mut frame: DataFrame,
        _: &VarSet,
    ) -> Result<DataFrame, Error> {
        frame.keep(&self.step.rows.iter().copied().collect());
        self.held.add(run.budget, frame)?;
        run.budget.check_bytes(self.held.bytes() + self.held.rows() * ROW_BYTES)?;
        Ok(DataFrame::empty(0))
    }

    fn holds_rows(&self) -> bool {
        !self.held.is_empty()
    }

    fn release(&mut self, run: Execution<'_, '_>, keep: &VarSet) -> Result<DataFrame, Error> {
        let Some(mut all) = std::mem::take(&mut self.held).whole(run.budget)? else {
            return Ok(DataFrame::empty(0));
        };
        // Every row can affect any other.
        run.context.refuse_failed(&all.marks)?;
        let (step, check) = (&*self.step, run.budget.pace());
        let function = self.function(run, &all)?;
        if !step.is_distinct || run.context.tolerates_repeats {
            let distinct =
                sort::sorted(&all.cols, all.rows, &Vec::from_iter(self.tie_breaks()), true, &check)?;
            all = paced::gather(run.budget, &all, &distinct, &step.rows.iter().copied().collect())?;
        }
        let (mut ids, partitions) = self.partitions(&all, &check)?;
        if let Some(rows) = self.leading_rows(run, &all, (&ids, partitions)) {
            ids = rows.iter().map(|row| ids[*row as usize]).collect();
            all = paced::gather(run.budget, &all, &rows, &step.rows.iter().copied().collect())?;
        }
        let (sorted, bytes) = (self.sorted(&mut all, &ids, &check)?, all.bytes() + all.rows * ROW_BYTES);
        let values = step.window.value.map_or(Ok(&FrameColumn::Absent), |var: VarId| all.bound(var))?;
        let reserve = |more: usize| run.budget.check_bytes(bytes + more);
        let results = function.evaluate(values, &sorted, (&check, &reserve))?;
        all.set(step.result, results);
        if let Some(rows) = self.one_row_each(&all, &sorted, keep) {
            return paced::gather(run.budget, &all, &rows, keep);
        }
        all.keep(keep);
        Ok(all)
    }
}
