//! Joins each row with the range of an index that its values bound.
//!
//! A range is read by its own scan, until the scans would cost more than reading everything between the least and the
//! greatest bound of a batch. That part of the index is then copied and searched, also by later batches. A range may
//! include values that the comparisons reject, because later steps apply them.

use std::cmp::Ordering;
use std::ops::{Bound, Range as Rows};
use std::sync::Arc;

use annals_db::ranges_ahead;
use annals_db::{Attribute, Column, Db, Index, Range, Value};
use annals_edn::{Code, Error};

use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::pace::BULK;
use crate::plan::steps::RangeStep;
use crate::run::budget::Budget;
use crate::run::context::Execution;
use crate::run::paced;
use crate::run::pipeline::{BatchOperator, positions};
use crate::sources::{self, Cursor, Fields, ScanRequest, Source};
use crate::values::datum::DatumColumn;
use crate::values::identify;
use crate::values::variable::{VarId, VarSet};

/// The cost of opening a scan, in rows scanned.
const OPEN_ROWS: usize = 256;
/// Once a batch has this many matches, its remaining rows are left for the next call.
const MOST_MATCHES: usize = 1 << 17;

/// The operator of a [`RangeStep`].
pub(crate) struct RangeJoin {
    step: Arc<RangeStep>,
    copy: Option<IndexCopy>,
    /// the rows of the last batch that it did not reach
    rest: Option<DataFrame>,
    /// the cost of the scans since the last copy, in rows scanned
    spent: usize,
    /// a copy with this many estimated rows did not fit in memory
    too_large: usize,
}

/// The start and the end of a range of values, in index order.
#[derive(Clone)]
struct ValueRange(Bound<Value>, Bound<Value>);

/// The datoms in one range, in index order.
struct IndexCopy {
    range: ValueRange,
    fields: Fields,
}

/// Scans ranges of the step's pattern.
struct RangeReader<'a> {
    db: &'a Db,
    attribute: Arc<Attribute>,
    request: ScanRequest,
    /// the positions that become variables
    outs: Vec<(usize, VarId)>,
}

/// The matches of the rows of one batch.
#[derive(Default)]
struct Matches {
    /// the number of ranges that were read
    ranges: usize,
    /// the input row of each match, ascending
    rows: Vec<u32>,
    /// the datoms of the matches, except those in `copied`
    fields: Fields,
    /// the last matches, as rows of the copy
    copied: Vec<u32>,
    /// the number of matches at the last budget check
    checked: usize,
}

impl RangeJoin {
    /// Creates the operator.
    pub(crate) fn new(step: Arc<RangeStep>) -> RangeJoin {
        RangeJoin { step, copy: None, rest: None, spent: 0, too_large: usize::MAX }
    }

    /// The range of each row; `None` if it is empty.
    fn ranges(
        &self,
        frame: &DataFrame,
        db: &Db,
        attribute: &Attribute,
    ) -> Result<Vec<Option<ValueRange>>, Error> {
        let bounds = |bound: Bound<VarId>, is_start: bool| {
            let (Bound::Included(var) | Bound::Excluded(var)) = bound else {
                return Ok(vec![Bound::Unbounded; frame.rows]);
            };
            let col = frame.bound(var)?;
            let of_row = |row: usize| match col.get_ref(row) {
                Some(value) => identify::bound(db, attribute, bound.map(|_| value.to_value()), is_start),
                None => Bound::Unbounded,
            };
            Ok::<_, Error>(match col.is_data() {
                true => (0..frame.rows).map(of_row).collect(),
                false => vec![of_row(0); frame.rows],
            })
        };
        let ranges = bounds(self.step.bounds.0, true)?.into_iter().zip(bounds(self.step.bounds.1, false)?);
        Ok(ranges.map(|(start, end)| Some(ValueRange(start, end)).filter(|it| !it.is_empty())).collect())
    }

    /// Replaces the copy by one that covers all `ranges`, if that is cheaper than scanning those that it lacks.
    fn update_copy(
        &mut self,
        budget: &Budget<'_>,
        reader: &RangeReader<'_>,
        ranges: &[Option<ValueRange>],
    ) -> Result<(), Error> {
        let is_copied = |range: &ValueRange| self.copy.as_ref().is_some_and(|copy| copy.range.covers(range));
        let missing = ranges.iter().flatten().filter(|range| !is_copied(range)).count();
        if missing == 0 || (missing == 1 && self.spent == 0) {
            return Ok(());
        }
        let everything = ValueRange(Bound::Unbounded, Bound::Unbounded);
        let range = if reader.can_seek() { ValueRange::hull(ranges.iter().flatten()) } else { everything };
        let index = Range::attr_values(reader.attribute.id, range.0.clone(), range.1.clone());
        let rows = reader.db.count(&index)? as usize;
        if rows >= self.too_large || (reader.can_seek() && rows > self.spent + missing * OPEN_ROWS) {
            return Ok(());
        }
        (self.copy, self.spent) = (None, 0);
        self.copy = IndexCopy::read(budget, reader, range)?;
        if self.copy.is_none() {
            self.too_large = rows;
        }
        Ok(())
    }

    /// Finds the datoms in the leading `ranges`.
    fn matches(
        &mut self,
        budget: &Budget<'_>,
        reader: &RangeReader<'_>,
        ranges: &[Option<ValueRange>],
    ) -> Result<Matches, Error> {
        self.update_copy(budget, reader, ranges)?;
        let (mut matches, copy) = (Matches::default(), self.copy.as_ref());
        let scanned = |(row, range): (usize, &Option<ValueRange>)| {
            let range = range.as_ref().filter(|range| !copy.is_some_and(|copy| copy.range.covers(range)))?;
            Some((row, Range::attr_values(reader.attribute.id, range.0.clone(), range.1.clone())))
        };
        let mut ahead = ranges_ahead(reader.db);
        for (range, row) in ranges.iter().zip(0_u32..) {
            if matches.rows.len() >= MOST_MATCHES {
                break;
            }
            matches.ranges += 1;
            let Some(range) = range else { continue };
            if let Some(copy) = copy.filter(|copy| copy.range.covers(range)) {
                matches.add_copied(budget, row, copy.find(range))?;
                continue;
            }
            matches.gather_copied(budget, copy)?;
            ahead.advance(row as usize, || ranges.iter().enumerate().skip(row as usize).filter_map(scanned));
            let mut cursor = reader.scan(range)?;
            self.spent += OPEN_ROWS;
            while let Some(fields) = cursor.next()? {
                self.spent += fields.rows;
                matches.add_scanned(budget, row, fields)?;
            }
            budget.check()?;
        }
        matches.gather_copied(budget, copy)?;
        Ok(matches)
    }
}

impl BatchOperator for RangeJoin {
    fn apply(&mut self, run: Execution<'_, '_>, frame: DataFrame, keep: &VarSet) -> Result<DataFrame, Error> {
        let at = self.step.pattern.at;
        let reader = RangeReader::new(run, &frame, &self.step, keep)?;
        let ranges = self.ranges(&frame, reader.db, &reader.attribute)?;
        let mut matches = self.matches(run.budget, &reader, &ranges).map_err(|error| error.at(at))?;
        let mut joined = paced::gather(run.budget, &frame, &matches.rows, keep)?;
        for (position, var) in reader.outs {
            joined.set(var, matches.fields.take(position)?);
        }
        self.rest = (matches.ranges < frame.rows).then(|| frame.slice(matches.ranges..frame.rows));
        Ok(joined)
    }

    fn take_rest(&mut self) -> Option<DataFrame> {
        self.rest.take()
    }
}

impl<'a> RangeReader<'a> {
    fn new(
        run: Execution<'_, 'a>,
        frame: &DataFrame,
        step: &RangeStep,
        keep: &VarSet,
    ) -> Result<Self, Error> {
        let (attribute, terms) = positions(&step.pattern);
        let (Some(db), Some(attribute)) = (run.context.sources.database(step.pattern.source), attribute)
        else {
            return Err(Error::new(Code::Internal, "a range join has no attribute of a database"));
        };
        let mut request = ScanRequest {
            attribute: Some(attribute.clone()),
            fixed: sources::none(terms.len()),
            wanted: sources::none(terms.len()),
            index: Index::Avet,
            reading: sources::Reading::InOrder,
            bounds: (Bound::Unbounded, Bound::Unbounded),
            identity: false,
            start: None,
            is_complete: true,
            part: None,
            window: None,
        };
        let mut outs = Vec::new();
        for (position, term) in terms.iter().enumerate() {
            let Some(var) = *term else { continue };
            match frame.col(var) {
                FrameColumn::Absent => outs.extend(keep.has(var).then_some((position, var))),
                FrameColumn::Const(datum) if position >= sources::TX => {
                    request.fixed[position] = Some(datum.clone());
                }
                _ => return Err(Error::new(Code::Internal, "a range join binds a bound variable")),
            }
        }
        outs.iter().for_each(|(position, _)| request.wanted[*position] = true);
        request.wanted[sources::V] = true;
        Ok(RangeReader { db, attribute, request, outs })
    }

    /// False if the scan of any range reads the whole attribute.
    fn can_seek(&self) -> bool {
        self.db.avet_is_whole(self.attribute.id)
    }

    fn scan(&self, range: &ValueRange) -> Result<Box<dyn Cursor + Send + 'a>, Error> {
        let request = ScanRequest { bounds: (range.0.clone(), range.1.clone()), ..self.request.clone() };
        sources::Database(self.db).scan(&request)
    }
}

impl ValueRange {
    /// The smallest range that covers all `ranges`, of which there is at least one.
    fn hull<'r>(ranges: impl Iterator<Item = &'r ValueRange> + Clone) -> ValueRange {
        let start = ranges.clone().map(|range| &range.0).max_by(|x, y| cmp_reach(x, y, true));
        let end = ranges.map(|range| &range.1).max_by(|x, y| cmp_reach(x, y, false));
        ValueRange(start.cloned().unwrap_or(Bound::Unbounded), end.cloned().unwrap_or(Bound::Unbounded))
    }

    fn covers(&self, other: &ValueRange) -> bool {
        cmp_reach(&self.0, &other.0, true).is_ge() && cmp_reach(&self.1, &other.1, false).is_ge()
    }

    fn is_empty(&self) -> bool {
        use Bound::{Excluded, Included};
        match (&self.0, &self.1) {
            (Included(start), Included(end)) => start.as_ref().cmp_class(&end.as_ref()).is_gt(),
            (Included(start) | Excluded(start), Included(end) | Excluded(end)) => {
                start.as_ref().cmp_class(&end.as_ref()).is_ge()
            }
            _ => false,
        }
    }
}

/// Compares two starts or two ends. The greater one admits more values.
fn cmp_reach(x: &Bound<Value>, y: &Bound<Value>, is_start: bool) -> Ordering {
    use Bound::{Excluded, Included, Unbounded};
    let (Included(left) | Excluded(left), Included(right) | Excluded(right)) = (x, y) else {
        return matches!(x, Unbounded).cmp(&matches!(y, Unbounded));
    };
    let order = left.as_ref().cmp_class(&right.as_ref());
    let order = if is_start { order.reverse() } else { order };
    order.then(matches!(x, Included(_)).cmp(&matches!(y, Included(_))))
}

impl IndexCopy {
    /// Copies `range`; `None` if it does not fit in memory.
    fn read(budget: &Budget<'_>, reader: &RangeReader<'_>, range: ValueRange) -> Result<Option<Self>, Error> {
        let (mut cursor, mut fields, mut bytes) = (reader.scan(&range)?, Fields::default(), 0);
        while let Some(more) = cursor.next()? {
            bytes += more.cols.iter().flatten().map(|col| col.bytes() + col.pinned_bytes()).sum::<usize>();
            budget.read(more.rows);
            budget.check()?;
            if !budget.may_keep(bytes) {
                return Ok(None);
            }
            fields.append(more);
        }
        Ok(Some(IndexCopy { range, fields }))
    }

    /// The rows in `range`. O(log n).
    fn find(&self, range: &ValueRange) -> Rows<u32> {
        let start = match &range.0 {
            Bound::Included(value) => self.count_before(value, false),
            Bound::Excluded(value) => self.count_before(value, true),
            Bound::Unbounded => 0,
        };
        let end = match &range.1 {
            Bound::Included(value) => self.count_before(value, true),
            Bound::Excluded(value) => self.count_before(value, false),
            Bound::Unbounded => self.fields.rows,
        };
        start as u32..end.max(start) as u32
    }

    /// The number of rows whose value is less than `value`, or with `or_equal`, not greater.
    fn count_before(&self, value: &Value, or_equal: bool) -> usize {
        let Some(Some(values)) = self.fields.cols.get(sources::V) else { return 0 };
        let is_before = |order: Ordering| order.is_lt() | (or_equal & order.is_eq());
        if let FrameColumn::Data(DatumColumn::Stored(column)) = values
            && let (Column::Long(longs), Value::Long(long)) | (Column::Instant(longs), Value::Instant(long)) =
                (column, value)
        {
            return longs.partition_point(|other| is_before(other.cmp(long)));
        }
        let (mut low, mut high, value) = (0, self.fields.rows, value.as_ref());
        while low < high {
            let middle = low + (high - low) / 2;
            match values.get_ref(middle).is_some_and(|other| is_before(other.cmp_class(&value))) {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        low
    }
}

impl Matches {
    fn add_copied(&mut self, budget: &Budget<'_>, row: u32, found: Rows<u32>) -> Result<(), Error> {
        self.add_rows(budget, row, found.len())?;
        self.copied.extend(found);
        Ok(())
    }

    fn add_scanned(&mut self, budget: &Budget<'_>, row: u32, found: Fields) -> Result<(), Error> {
        budget.read(found.rows);
        self.add_rows(budget, row, found.rows)?;
        self.fields.append(found);
        Ok(())
    }

    fn add_rows(&mut self, budget: &Budget<'_>, row: u32, count: usize) -> Result<(), Error> {
        let total = self.rows.len() + count;
        if total - self.checked >= BULK {
            budget.moved(total - std::mem::replace(&mut self.checked, total))?;
            budget.check_size(total, 1)?;
        }
        self.rows.resize(total, row);
        Ok(())
    }

    /// Moves the matches in `copied` to `fields`.
    fn gather_copied(&mut self, budget: &Budget<'_>, copy: Option<&IndexCopy>) -> Result<(), Error> {
        let Some(copy) = copy.filter(|_| !self.copied.is_empty()) else { return Ok(()) };
        let rows = std::mem::take(&mut self.copied);
        let gather = |col: &Option<FrameColumn>| {
            col.as_ref().map(|col| paced::frame_column(budget, col, &rows)).transpose()
        };
        let cols = copy.fields.cols.iter().map(gather).collect::<Result<_, Error>>()?;
        self.fields.append(Fields { rows: rows.len(), cols });
        Ok(())
    }
}
