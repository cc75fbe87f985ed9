//! The steps that change the order of rows. They hold rows back, and release them when their input ends.

use annals_db::Value;
use annals_edn::Error;

use crate::batches::frame::{DataFrame, FrameColumn, selected};
use crate::batches::key_table::{self, IntegerColumn};
use crate::batches::nils::may_have_nil;
use crate::batches::radix_sort;
use crate::batches::sort::{self, SortKey};
use crate::functions::kernels::TypedOperand;
use crate::functions::{Comparison, Function};
use crate::plan::steps::{Page, SORTED_ROWS};
use crate::run::budget::Budget;
use crate::run::context::Execution;
use crate::run::paced::{self, GatheredRows};
use crate::run::pipeline::BatchOperator;
use crate::values::datum::Datum;
use crate::values::variable::{VarId, VarSet};

/// Each batch that an order step releases is this many times as large as the one before.
const GROWTH: usize = 4;
/// An order step prunes its rows once they have doubled and grown by this many.
const PRUNED_ROWS: usize = 1024;

/// Sorts rows by an entity id, so that the lookups that follow read each leaf once instead of once per batch.
pub(crate) struct SortByEntity {
    key: VarId,
    held: GatheredRows,
    /// the greatest id so far, while the input is already sorted
    passed: u64,
}

impl SortByEntity {
    /// Creates the operator that sorts by `key`.
    pub(crate) fn new(key: VarId) -> SortByEntity {
        SortByEntity { key, held: GatheredRows::default(), passed: 0 }
    }
}

impl BatchOperator for SortByEntity {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let Some(IntegerColumn::Refs(keys)) = key_table::ints(frame.bound(self.key)?) else {
            return Ok(frame);
        };
        if let (Some(first), Some(last)) = (keys.first(), keys.last())
            && *first >= self.passed
            && radix_sort::ascend(keys, 0)
        {
            self.passed = *last;
            return Ok(frame);
        }
        if !run.budget.may_keep(self.held.most_bytes() + frame.bytes()) {
            let mut sorted = self.release(run, keep)?;
            sorted.append(frame);
            return Ok(sorted);
        }
        self.held.add(run.budget, frame)?;
        if self.held.rows() < SORTED_ROWS { Ok(DataFrame::empty(0)) } else { self.release(run, keep) }
    }

    fn holds_rows(&self) -> bool {
        !self.held.is_empty()
    }

    fn release(&mut self, run: Execution<'_, '_>, keep: &VarSet) -> Result<DataFrame, Error> {
        let Some(all) = std::mem::take(&mut self.held).whole(run.budget)? else {
            return Ok(DataFrame::empty(0));
        };
        let Some(IntegerColumn::Refs(keys)) = key_table::ints(all.col(self.key)) else { return Ok(all) };
        let mut order: Vec<(u64, u32)> = keys.iter().copied().zip(0..).collect();
        radix_sort::sort(&mut order);
        run.budget.moved(order.len())?;
        let rows: Vec<u32> = order.into_iter().map(|(_, row)| row).collect();
        paced::gather(run.budget, &all, &rows, keep)
    }
}

/// Keeps the first rows in the order of a page's key, and releases them in growing batches. It never splits a tie.
pub(crate) struct FirstRows {
    page: Page,
    held: DataFrame,
    /// the rows at the start of `held` that are sorted
    sorted: usize,
    /// the key of the last row that is kept, once others have been dropped
    last: Option<Datum>,
    /// the number of rows released, and the size of the next batch
    released: (usize, usize),
}

impl FirstRows {
    /// Creates the operator for `page`.
    pub(crate) fn new(page: Page) -> FirstRows {
        FirstRows { page, held: DataFrame::empty(0), sorted: 0, last: None, released: (0, page.first) }
    }

    /// The rows of `frame` that may precede or tie with the last row kept; `None` if that is not quick to decide.
    fn up_to_last(&self, frame: &DataFrame) -> Option<Vec<u32>> {
        // Predicates order tuples differently if a slot has doubles.
        let last =
            self.last.as_ref().filter(|last| !matches!(last, Datum::Value(Value::Tuple(_)) | Datum::Nil))?;
        let beyond = if self.page.descending { Comparison::Less } else { Comparison::Greater };
        let keys = Some(frame.col(self.page.key)).filter(|col| !may_have_nil(col))?;
        let sides = [TypedOperand::of_column(keys)?, TypedOperand::Const(last)];
        let after = Function::Compare(beyond).test_kernel(&sides, frame.rows)?;
        Some(selected(after.into_iter().map(|after| !after)))
    }

    /// Sorts the rows, and drops those after the page's maximum and its ties.
    fn prune(&mut self, budget: &Budget<'_>) -> Result<(), Error> {
        let (keys, most, before) = (sort_keys(self.page.key, self.page), self.page.most, self.held.rows);
        if let Some(rows) = sort::candidates(&self.held.cols, before, &keys, most) {
            self.held = self.held.gather_all(&rows);
        }
        let mut order = by_key(budget, &self.held, self.page)?;
        if let Some(&last) = order.get(most - 1) {
            let ties = |row: &&u32| sort::compare_rows(&self.held.cols, &keys, last, **row).is_eq();
            order.truncate(most + order[most..].iter().take_while(ties).count());
            if order.len() < before {
                self.last = Some(self.held.col(self.page.key).get(last as usize));
            }
        }
        self.held = self.held.gather_all(&order);
        self.sorted = self.held.rows;
        Ok(())
    }
}

impl BatchOperator for FirstRows {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let frame = match self.up_to_last(&frame) {
            Some(rows) => frame.select(&rows, keep),
            None => frame,
        };
        if frame.rows > 0 {
            self.held.append(frame);
        }
        if self.held.rows >= self.sorted.max(self.page.most).saturating_mul(2).saturating_add(PRUNED_ROWS) {
            self.prune(run.budget)?;
        }
        let pinned: usize = self.held.cols.iter().map(FrameColumn::pinned_bytes).sum();
        run.budget.check_bytes_now(self.held.bytes() + pinned)?;
        Ok(DataFrame::empty(0))
    }

    fn holds_rows(&self) -> bool {
        self.released.0 < self.held.rows
    }

    fn release(&mut self, run: Execution<'_, '_>, _: &VarSet) -> Result<DataFrame, Error> {
        if self.sorted < self.held.rows {
            self.prune(run.budget)?;
        }
        let (from, size) = self.released;
        let to = self.held.rows.min(from.saturating_add(size));
        self.released = (to, size.saturating_mul(GROWTH));
        Ok(self.held.slice(from..to))
    }

    fn has_dropped_rows(&self) -> bool {
        self.last.is_some()
    }
}

fn sort_keys(key: VarId, page: Page) -> [SortKey; 1] {
    [SortKey { nil_is_greatest: page.nil_is_greatest, ..SortKey::compared(key.0 as usize, page.descending) }]
}

/// The rows of `frame` in the sort order of `page`.
fn by_key(budget: &Budget<'_>, frame: &DataFrame, page: Page) -> Result<Vec<u32>, Error> {
    let column = std::slice::from_ref(frame.bound(page.key)?);
    sort::sorted(column, frame.rows, &sort_keys(VarId(0), page), false, &budget.pace())
}
