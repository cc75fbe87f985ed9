//! Buffers the rows of a pipeline if all of them must be seen before the first is returned. To save memory, it keeps
//! groups instead of their rows and, with a limit, only the rows that can be among the first.

use annals_db::Value;
use annals_edn::{Code, Error};

use crate::batches::frame::{DataFrame, SOUND};
use crate::batches::key_table::KeyTable;
use crate::batches::nils::may_have_nil;
use crate::batches::selection::selection;
use crate::batches::sort;
use crate::functions::kernels::TypedOperand;
use crate::functions::{Comparison, Function};
use crate::result::early_distinct::EarlyDistinct;
use crate::result::group::{GroupTable, ignores_repeats};
use crate::result::shape::ResultShape;
use crate::run::budget::Budget;
use crate::run::paced::GatheredRows;
use crate::run::parallel::Sink;
use crate::values::compare::compare;
use crate::values::datum::Datum;

/// The minimum number of buffered rows before pruning to the top rows.
const PRUNED_ROWS: usize = 8192;
/// Fewer rows are pruned if they have this size.
const PRUNED_BYTES: usize = 4 << 20;
/// Pruning also waits for this multiple of the wanted row count.
const PRUNED_SHARE: usize = 4;
/// The sort overhead in bytes per row: two copies of its sort code and row number, plus its final position.
pub(crate) const SORT_BYTES: usize = 36;

/// The rows of one thread.
pub(crate) struct Collector<'s> {
    shape: &'s ResultShape,
    /// the offset plus the limit
    wanted: usize,
    /// the basis rows, unless they are aggregated on arrival
    pub rows: GatheredRows,
    pub groups: Option<GroupTable<'s>>,
    repeats: EarlyDistinct,
    /// the first sort key of the last wanted row so far
    last: Option<Datum>,
    /// the least mark of all rows
    pub mark: u32,
    /// an aggregate's error; deferred to the end, because a failed call in a later row takes precedence
    pub refusal: Option<Error>,
    pub has_disk: bool,
}

impl<'s> Collector<'s> {
    /// Creates an empty collector. With `has_disk`, it reports the memory limit while there is still room to sort.
    pub(crate) fn new(shape: &'s ResultShape, wanted: usize, has_disk: bool) -> Collector<'s> {
        let streams = shape.aggregates && (shape.distinct || shape.elements.iter().all(ignores_repeats));
        Collector {
            shape,
            wanted,
            rows: GatheredRows::default(),
            groups: streams.then(|| GroupTable::new(shape, shape.distinct)),
            repeats: EarlyDistinct::new(shape.distinct || streams),
            mark: SOUND,
            last: None,
            refusal: None,
            has_disk,
        }
    }

    /// Merges the collector of another thread, which must have no failed rows.
    pub(crate) fn merge(&mut self, budget: &Budget<'_>, other: Collector<'_>) -> Result<(), Error> {
        if let (Some(mine), Some(theirs)) = (&mut self.groups, other.groups) {
            mine.merge(theirs, &budget.pace())?;
        }
        other.rows.into_pieces().try_for_each(|piece| self.rows.add(budget, piece))
    }

    /// Filters out the rows of `basis` whose first sort key is after that of the last wanted row.
    fn up_to_last(&self, basis: &DataFrame) -> Option<DataFrame> {
        let (last, key) = (self.last.as_ref()?, self.shape.keys.first()?);
        let beyond = if key.descending { Comparison::Less } else { Comparison::Greater };
        let column = &basis.cols[key.column];
        let after = match last {
            // Predicates order nil before every value.
            _ if key.nil_is_greatest && (*last == Datum::Nil || may_have_nil(column)) => return None,
            // Predicates can see a tie in a slot where the sort order does not, and then let a later slot decide.
            Datum::Value(Value::Tuple(_)) => {
                (0..basis.rows).map(|row| beyond.holds(compare(&column.get(row), last))).collect()
            }
            _ => {
                let sides = [TypedOperand::of_column(column)?, TypedOperand::Const(last)];
                Function::Compare(beyond).test_kernel(&sides, basis.rows)?
            }
        };
        let before = basis.gather_all(&selection(&Vec::from_iter(after.into_iter().map(|after| !after))));
        // Copy the strings, or a few rows per batch would pin many segments until they are pruned.
        Some(if before.rows * PRUNED_SHARE < basis.rows { before.with_own_texts() } else { before })
    }

    /// Filters out rows of `basis` that are beyond the limit of their group.
    fn within_group_limit(&self, basis: &DataFrame) -> Option<DataFrame> {
        let (columns, wanted) = self.shape.group_limit.filter(|_| !self.shape.aggregates)?;
        let group_by = &self.shape.find[..columns];
        let key = self.shape.keys.iter().find(|key| !group_by.contains(&key.column))?;
        let cols: Vec<_> = group_by.iter().map(|column| &basis.cols[*column]).collect();
        let (mut groups, mut ids) = (KeyTable::new(columns), vec![0; basis.rows]);
        groups.insert(&cols, 0..basis.rows, |row, id, _| ids[row] = id);
        let rows = sort::candidates_of_groups(&basis.cols[key.column], key, (&ids, groups.len()), wanted)?;
        Some(basis.gather_all(&rows))
    }

    /// Drops the rows that come after the wanted ones.
    fn prune(&mut self, budget: &Budget<'_>) -> Result<(), Error> {
        let Some(mut all) = std::mem::take(&mut self.rows).whole(budget)? else { return Ok(()) };
        let (keys, distinct) = (&self.shape.keys, self.shape.distinct);
        let first = |all: &mut DataFrame| sort::sorted_frame(all, keys, !distinct, &budget.pace());
        let mut some =
            sort::candidates(&all.cols, all.rows, keys, self.wanted).map(|rows| all.gather_all(&rows));
        let mut order = some.as_mut().map_or(Ok(Vec::new()), first)?;
        match some {
            Some(some) if order.len() >= self.wanted => all = some,
            // There were no candidates, or too few distinct ones.
            _ => order = first(&mut all)?,
        }
        order.truncate(self.wanted);
        let last = keys.first().filter(|key| key.compared).zip(order.get(self.wanted - 1));
        self.last = last.map(|(key, row)| all.cols[key.column].get(*row as usize));
        self.rows.add(budget, all.gather_all(&order).with_own_texts())
    }
}

impl Sink for Collector<'_> {
    fn add(&mut self, budget: &Budget<'_>, frame: DataFrame) -> Result<(), Error> {
        self.mark = frame.marks.iter().copied().fold(self.mark, u32::min);
        let basis = self.shape.basis_of(self.repeats.leave_out(budget, &self.shape.basis, frame)?);
        if self.has_disk {
            // Spill to disk instead of waiting for memory.
            budget.check_bytes_now((self.bytes() + basis.bytes()).min(budget.ctx.limits.bytes))?;
        }
        match &mut self.groups {
            _ if basis.rows == 0 => {}
            Some(_) if self.mark != SOUND || self.refusal.is_some() => {}
            Some(groups) => match groups.add(&basis, &budget.pace()) {
                Err(error) if error.code() == Code::FunctionFailed => self.refusal = Some(error),
                other => other?,
            },
            None => {
                let fewer = self.up_to_last(&basis).or_else(|| self.within_group_limit(&basis));
                self.rows.add(budget, fewer.unwrap_or(basis))?
            }
        }
        let is_enough = self.rows.rows() >= PRUNED_ROWS || self.rows.most_bytes() >= PRUNED_BYTES;
        let is_many = is_enough && self.rows.rows() >= self.wanted.saturating_mul(PRUNED_SHARE);
        if is_many && !self.shape.aggregates {
            self.prune(budget)?;
        }
        if self.has_disk { budget.check_bytes_now(self.bytes()) } else { budget.check_bytes(self.bytes()) }
    }

    fn bytes(&self) -> usize {
        let groups = self.groups.as_ref();
        match self.has_disk {
            true => {
                self.rows.most_bytes() + self.rows.rows() * SORT_BYTES + groups.map_or(0, GroupTable::bytes)
            }
            false => self.rows.bytes() + groups.map_or(0, GroupTable::least_bytes),
        }
    }
}
