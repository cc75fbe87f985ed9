//! Converts the rows of a pipeline to result rows, by sorting and deduplicating them or by grouping them.

use annals_edn::{Code, Error};

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::key_table::{IntegerColumn, KeyTable, ints};
use crate::batches::pace::{self, BULK, Check, every_bulk};
use crate::batches::sort;
use crate::functions::aggregate::Group;
use crate::functions::{Aggregate, Operand};
use crate::result::collector::Collector;
use crate::result::group::GroupTable;
use crate::result::shape::{Mode, ResultShape};
use crate::run::budget::Budget;
use crate::run::context::RunContext;
use crate::syntax::ast::{ConstId, Query, SourceId};
use crate::values::datum::{Datum, DatumColumn};

/// Sorts and groups the rows of one run.
pub(crate) struct ResultBuilder<'r, 'a> {
    pub query: &'r Query,
    pub shape: &'r ResultShape,
    pub budget: &'r Budget<'a>,
    pub context: &'r RunContext<'a>,
    /// the seed for random aggregates
    pub seed: u64,
    /// the number of the step that this work is charged to
    pub step: usize,
}

/// A sorted part of the result.
pub(crate) struct OrderedRows {
    /// by basis column, or by find element for groups
    pub cols: Vec<DatumColumn>,
    pub rows: usize,
    /// failure marks, as in a frame
    pub marks: Vec<u32>,
}

/// A whole result: its columns, and their rows in order.
#[derive(Default)]
pub(crate) struct SortedRows {
    pub cols: Vec<FrameColumn>,
    pub order: Vec<u32>,
}

impl SortedRows {
    /// The result of `query` if nothing matches, unless that is empty.
    pub(crate) fn of_no_matches(query: &Query) -> Option<SortedRows> {
        let column = |value: Datum| FrameColumn::Data(DatumColumn::from_data(vec![value]));
        Some(SortedRows {
            cols: query.row_of_no_matches()?.into_iter().map(column).collect(),
            order: vec![0],
        })
    }
}

impl ResultBuilder<'_, '_> {
    /// Sorts and deduplicates a frame that contains all rows for each of its lead values.
    pub(crate) fn part(&self, frame: DataFrame) -> Result<OrderedRows, Error> {
        let mut basis = self.shape.basis_of(frame);
        if matches!(self.shape.mode, Mode::Pass(_)) && basis.marks.is_empty() {
            let DataFrame { cols, rows, marks } = basis;
            return Ok(OrderedRows {
                cols: cols.into_iter().map(|col| col.into_data(rows)).collect(),
                rows,
                marks,
            });
        }
        self.budget.measure(self.step, || {
            let (order, marks) = self.in_order(&mut basis)?;
            let cols = basis.cols.iter().map(|col| pick(col, &order)).collect();
            Ok(OrderedRows { cols, rows: order.len(), marks })
        })
    }

    /// The distinct rows in order, and their marks if any. A row counts as failed if any of its duplicates failed.
    fn in_order(&self, rows: &mut DataFrame) -> Result<(Vec<u32>, Vec<u32>), Error> {
        let order = sort::sorted_frame(rows, &self.shape.keys, !self.shape.distinct, &self.budget.pace())?;
        let marks = order.iter().map_while(|row| rows.marks.get(*row as usize).copied()).collect();
        Ok((order, marks))
    }

    /// Sorts or groups all rows. Fails if any returned row (`left` rows after `skip`) has failed.
    pub(crate) fn whole(&self, all: Collector<'_>, skip: u64, left: u64) -> Result<SortedRows, Error> {
        self.budget.measure(self.step, || self.sorted(all, skip, left))
    }

    fn sorted(&self, all: Collector<'_>, skip: u64, left: u64) -> Result<SortedRows, Error> {
        if self.shape.aggregates {
            return self.aggregate(all, usize::try_from(skip.saturating_add(left)).unwrap_or(usize::MAX));
        }
        let mut all = all.rows.whole(self.budget)?.unwrap_or_else(|| DataFrame::empty(0));
        let (order, marks) = self.in_order(&mut all)?;
        self.refuse_given(&marks, skip, left)?;
        Ok(SortedRows { cols: all.cols, order })
    }

    /// Fails if any returned row (`left` rows after `skip`) has failed.
    pub(crate) fn refuse_given(&self, marks: &[u32], skip: u64, left: u64) -> Result<(), Error> {
        let within = |at: u64| at.min(marks.len() as u64) as usize;
        self.context.refuse_failed(&marks[within(skip)..within(skip.saturating_add(left))])
    }

    /// Evaluates the query of a stored aggregate on the values of one group.
    fn stored_aggregate(&self, constant: u32, values: &Datum) -> Result<Datum, Error> {
        let query = self.query;
        let spelled = query.constant(ConstId(constant)).as_seq().unwrap_or_default();
        let main = query.sources.iter().position(|source| source.name.as_str() == "$");
        let db = main.and_then(|at| self.context.sources.database(SourceId(at as u16)));
        let ([ask, rules, _], Some(db)) = (spelled, db) else {
            return Err(Error::new(
                Code::Internal,
                "a stored aggregate was not resolved against its database",
            ));
        };
        let rules = Some(rules).filter(|rules| !rules.is_nil()).map(Operand::Form);
        let args: Vec<Operand<'_>> =
            std::iter::once(Operand::Db(db)).chain(rules).chain([Operand::Const(values)]).collect();
        self.context.nested.run(ask, &args).map_err(Error::without_span)
    }

    /// The groups in order, including at least the first `wanted`.
    fn aggregate(&self, all: Collector<'_>, wanted: usize) -> Result<SortedRows, Error> {
        self.context.refuse_failed(&[all.mark])?;
        all.refusal.map_or(Ok(()), Err)?;
        let (keys, check) = (&self.shape.group_order, self.budget.pace());
        let mut groups = all.groups.unwrap_or_else(|| GroupTable::new(self.shape, true));
        if let Some(rows) = all.rows.whole(self.budget)? {
            for piece in self.distinct(&rows)?.chunks(BULK) {
                groups.add(&rows.gather_all(piece), &check)?;
                every_bulk(piece.len(), &check)?;
                // With several aggregates, the groups can be much larger than their rows. Without a disk, rows that fit
                // the limit can always be grouped.
                let bytes = rows.bytes() + groups.bytes();
                match all.has_disk {
                    true => self.budget.check_bytes_now(bytes)?,
                    false => self.budget.check_bytes(bytes.min(self.budget.ctx.limits.bytes))?,
                }
            }
        }
        let mut groups = self.finish(groups)?;
        if groups.rows == 0
            && let Some(row) = SortedRows::of_no_matches(self.query)
        {
            return Ok(row);
        }
        if let Some(first) = sort::candidates(&groups.cols, groups.rows, keys, wanted) {
            groups = groups.gather_all(&first);
        }
        let order = sort::sorted(&groups.cols, groups.rows, keys, false, &check)?;
        Ok(SortedRows { cols: groups.cols, order })
    }

    /// Computes the final values of all aggregates.
    pub(crate) fn finish(&self, groups: GroupTable<'_>) -> Result<DataFrame, Error> {
        let of_one = |aggregate: Aggregate, group: Group<'_>| match aggregate {
            Aggregate::Stored(constant) => self.stored_aggregate(constant, &group.ordered()?),
            aggregate => aggregate.apply_to(group, self.seed),
        };
        groups.finish(&of_one, &self.budget.pace())
    }

    /// One of each set of identical rows.
    fn distinct(&self, all: &DataFrame) -> Result<Vec<u32>, Error> {
        let check = self.budget.pace();
        for col in all.cols.iter().filter(|col| matches!(ints(col), Some(IntegerColumn::Refs(_)))) {
            if is_unique(col, all.rows, &check)? {
                return Ok((0..all.rows as u32).collect());
            }
        }
        // Which of `1.0M` and `1.00M` counts must not depend on which came first.
        if all.cols.iter().any(sort::is_mixed) {
            return sort::sorted(&all.cols, all.rows, &self.shape.keys, true, &check);
        }
        let data: Vec<&FrameColumn> = all.cols.iter().filter(|col| col.is_data()).collect();
        let mut picked = Vec::with_capacity(all.rows);
        pace::insert(&check, &mut KeyTable::new(data.len()), &data, all.rows, |row, _, new| {
            picked.extend(new.then_some(row as u32))
        })?;
        Ok(picked)
    }
}

/// True if no value repeats. For entity ids, this is much faster than hashing whole rows.
fn is_unique(col: &FrameColumn, rows: usize, check: Check<'_>) -> Result<bool, Error> {
    /// The number of rows after which a repeated value ends the test.
    const PIECE: usize = 1024;
    let (mut seen, mut ids) = (KeyTable::new(1), [0; PIECE]);
    for from in (0..rows).step_by(PIECE) {
        let to = rows.min(from + PIECE);
        seen.number(col, from, &mut ids[..to - from]);
        if seen.len() < to {
            return Ok(false);
        }
        every_bulk(to, check)?;
    }
    Ok(true)
}

/// These rows of a column.
pub(crate) fn pick(col: &FrameColumn, rows: &[u32]) -> DatumColumn {
    col.gather(rows).into_data(rows.len())
}
