//! The public scan: the rows that are visible in the view and pass the restriction and the filters.

use std::collections::VecDeque;
use std::ops::Bound;

use super::Db;
use super::log_scan::{LogScan, LogSelection};
use super::restriction::{Restriction, keep_public, may_be_public};
use crate::Result;
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::range::{BATCH_ROWS, Batch, Columns, Direction, PackedBatch, Range};
use crate::datoms::value::{Value, ValueType};
use crate::reads::Region;
use crate::scan::ViewScan;
use crate::scan::events::EventScan;
use crate::scan::stepwise::StepwiseScan;
use crate::segment::attempt::{fetches_started, overlapped};
use crate::segment::zone::Zone;

/// If the check of a scan fetches segments, it takes up to this many batches at once, with about this much text.
const CHECKED_BATCHES: usize = 128;
const CHECKED_TEXT_BYTES: usize = 8 << 20;

/// Rows of a range, a batch at a time.
pub struct Scan<'a> {
    rows: VisibleScan<'a>,
    check: RowCheck<'a>,
    /// the requested columns; the check may need more
    columns: Columns,
    /// for a recorded value: what is recorded when the first batch is read
    unrecorded: Option<Box<(&'a Db, Region)>>,
    ahead: CheckAhead,
}

/// Lets the checks of several batches share their round trips.
#[derive(Default)]
struct CheckAhead {
    /// the scan is read to its end
    is_allowed: bool,
    /// the last check has started fetches
    is_useful: bool,
    /// the checked batches; only the last can be an error
    ready: VecDeque<Result<PackedBatch>>,
}

/// The rows that are visible in the view.
#[allow(
    clippy::large_enum_variant,
    reason = "a plain scan is opened for every small read and must not allocate"
)]
enum VisibleScan<'a> {
    Plain(ViewScan<'a>),
    Stepwise(Box<StepwiseScan<'a>>),
    Events(Box<EventScan<'a>>),
    Log(Box<LogScan<'a>>),
}

impl VisibleScan<'_> {
    fn next(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        match self {
            VisibleScan::Plain(rows) => rows.next(batch),
            VisibleScan::Stepwise(rows) => rows.next(batch),
            VisibleScan::Events(rows) => rows.next(batch),
            VisibleScan::Log(rows) => rows.next(batch),
        }
    }
}

/// How a scan finds the rows to hide.
#[derive(Clone, Copy)]
enum RowCheck<'a> {
    None,
    Entities(&'a dyn Restriction),
    Datoms(&'a Db),
}

impl<'a> RowCheck<'a> {
    /// The check for rows of `attribute`, or of any, and the columns that it needs.
    fn of(db: &'a Db, attribute: Option<AttrId>) -> (RowCheck<'a>, Columns) {
        match db.entity_restriction() {
            Some(restriction) => {
                let attributes = if attribute.is_none_or(may_be_public) { Columns::A } else { Columns::NONE };
                (RowCheck::Entities(restriction), Columns::E.with(attributes))
            }
            None if db.hides() => (RowCheck::Datoms(db), db.checked_columns()),
            None => (RowCheck::None, Columns::NONE),
        }
    }

    /// For each row of `batch`, whether it is visible; `None` if there is nothing to check.
    fn keep(self, batch: &mut PackedBatch) -> Result<Option<Vec<bool>>> {
        match self {
            RowCheck::Entities(restriction) if batch.rows > 0 => {
                let mut keep = restriction.keep_entities(&batch.e)?;
                keep_public(&mut keep, &batch.e, &batch.a);
                Ok(Some(keep))
            }
            RowCheck::Datoms(db) if batch.rows > 0 => {
                let boxed = std::mem::replace(batch, PackedBatch::of_type(None));
                let boxed = boxed.map_values(PackedColumn::into_column);
                let keep = db.kept(&boxed);
                *batch = boxed.map_values(PackedColumn::Plain);
                keep.map(Some)
            }
            _ => Ok(None),
        }
    }
}

/// Scans `ranges` one after the other, each in any order, which is much faster in a history view. With `added`, rows of
/// the other kind may be skipped. A batch may be empty.
#[must_use]
pub fn scan_in_any_order(db: &Db, ranges: Vec<Range>, added: Option<bool>, columns: Columns) -> Scan<'_> {
    if let Some(recorder) = &db.recorder {
        ranges.iter().for_each(|range| recorder.region(Region::around(range)));
    }
    let (check, needed) = RowCheck::of(db, None);
    let rows =
        VisibleScan::Events(Box::new(EventScan::new(&db.sources, ranges, added, columns.with(needed))));
    Scan { rows, check, columns, unrecorded: None, ahead: CheckAhead::default() }
}

/// Hints that `scan` will be read to its end, so that its leaves are fetched together from the start.
#[must_use]
pub fn to_the_end(mut scan: Scan<'_>) -> Scan<'_> {
    match &mut scan.rows {
        VisibleScan::Plain(rows) => rows.hints.is_complete = true,
        VisibleScan::Stepwise(rows) => rows.hints.is_complete = true,
        VisibleScan::Events(rows) => rows.is_complete = true,
        VisibleScan::Log(rows) => rows.ahead.is_complete = true,
    }
    scan.ahead.is_allowed = true;
    scan
}

/// True if a history view of `db` has only assertions of `a`, which a lookup in its netted view finds faster. This
/// depends on hidden facts, so it must not affect anything but speed.
///
/// # Errors
/// If the store fails.
pub fn never_retracts(db: &Db, a: AttrId) -> Result<bool> {
    db.sources.never_retracts(a)
}

/// Scans the rows of the view that the selected transactions wrote, one transaction after the other. The first batch
/// has up to `first_rows` rows, and later ones grow. A batch may be empty. O(datoms of the transactions).
#[must_use]
pub fn scan_log(db: &Db, selection: LogSelection, columns: Columns, first_rows: usize) -> Scan<'_> {
    let (check, needed) = RowCheck::of(db, selection.a);
    let rows = VisibleScan::Log(Box::new(LogScan::new(db, selection, columns.with(needed), first_rows)));
    Scan { rows, check, columns, unrecorded: None, ahead: CheckAhead::default() }
}

impl<'a> Scan<'a> {
    pub(super) fn new(
        db: &'a Db,
        range: &Range,
        columns: Columns,
        direction: Direction,
        first_rows: usize,
    ) -> Scan<'a> {
        let (check, needed) = RowCheck::of(db, range.attribute().filter(|_| range.index != Index::Eavt));
        let (sources, read) = (&db.sources, columns.with(needed));
        let rows = match direction {
            Direction::Forward if first_rows >= BATCH_ROWS => {
                VisibleScan::Plain(ViewScan::new(sources, range, read))
            }
            _ => VisibleScan::Stepwise(Box::new(StepwiseScan::new(
                sources, range, read, direction, first_rows,
            ))),
        };
        let unrecorded = db.is_recorded().then(|| Box::new((db, Region::around(range))));
        Scan { rows, check, columns, unrecorded, ahead: CheckAhead::default() }
    }

    /// Clears `batch` and fills it with at most [`BATCH_ROWS`] rows. For a filtered or restricted value,
    /// a batch may be empty. Returns false at the end.
    ///
    /// # Errors
    /// `SEGMENT_UNAVAILABLE` or `DATA_LOSS` from the store; errors from filters.
    pub fn next(&mut self, batch: &mut Batch) -> Result<bool> {
        batch.as_packed(|batch| self.next_packed(batch))
    }

    /// As [`Scan::next`], without boxing decimals where that can be avoided.
    ///
    /// # Errors
    /// As [`Scan::next`].
    pub fn next_packed(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        if let Some((Db { recorder: Some(recorder), .. }, region)) = self.unrecorded.take().map(|it| *it) {
            recorder.region(region);
        }
        if let RowCheck::None = self.check {
            return self.rows.next(batch);
        }
        let checked = self.next_checked(batch);
        if checked.is_err() {
            batch.drop_all();
        }
        checked
    }

    fn next_checked(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        if self.ahead.is_useful && self.ahead.ready.is_empty() {
            self.check_ahead(batch);
        }
        if let Some(ready) = self.ahead.ready.pop_front() {
            *batch = ready?;
            return Ok(true);
        }
        let more = self.rows.next(batch)?;
        let started = fetches_started();
        if let Some(keep) = self.check.keep(batch)? {
            batch.retain(&keep, self.columns);
        }
        self.ahead.is_useful = self.ahead.is_allowed && fetches_started() != started;
        Ok(more)
    }

    /// Reads and checks the next batches, which have the type of `batch`.
    #[cold]
    fn check_ahead(&mut self, batch: &mut PackedBatch) {
        let (mut batches, mut bytes, mut more) = (Vec::new(), 0, Ok(true));
        while matches!(more, Ok(true)) && batches.len() < CHECKED_BATCHES && bytes < CHECKED_TEXT_BYTES {
            more = self.rows.next(batch);
            if matches!(more, Ok(true)) {
                bytes += batch.v.text_bytes();
                batches.push(batch.take());
            }
        }
        let (mut verdicts, mut failure, started) = (Vec::new(), more.err(), fetches_started());
        for keep in overlapped(0..batches.len(), |at| self.check.keep(&mut batches[*at])) {
            match keep {
                Ok(keep) => verdicts.push(keep),
                Err(error) => {
                    failure = Some(error);
                    break;
                }
            }
        }
        self.ahead.is_useful = fetches_started() != started;
        for (mut batch, keep) in batches.into_iter().zip(verdicts) {
            if let Some(keep) = keep {
                batch.retain(&keep, self.columns);
            }
            self.ahead.ready.push_back(Ok(batch));
        }
        self.ahead.ready.extend(failure.map(Err));
    }

    /// Hints that the reader discards values outside `wanted`, so that leaves with only such values can be skipped.
    #[must_use]
    pub fn wanting(mut self, wanted: (Bound<Value>, Bound<Value>)) -> Scan<'a> {
        if let Some((db, region)) = self.unrecorded.as_deref_mut() {
            narrow(db, region, &wanted);
        }
        let zone = Zone::between(&wanted.0, &wanted.1);
        match &mut self.rows {
            VisibleScan::Plain(rows) => rows.hints.wanted = zone,
            VisibleScan::Stepwise(rows) => rows.hints.wanted = zone,
            VisibleScan::Events(_) | VisibleScan::Log(_) => {}
        }
        self
    }
}

/// Restricts `region` to the `wanted` values, as far as the reader's comparisons are known to agree with index order.
fn narrow(db: &Db, region: &mut Region, wanted: &(Bound<Value>, Bound<Value>)) {
    use ValueType::{Boolean, Instant, Keyword, Long, Ref, String, Uuid};
    let ty = region.attribute.and_then(|a| db.sources.value_type(a));
    let [least, greatest] = [&wanted.0, &wanted.1].map(|bound| match bound {
        Bound::Included(value) | Bound::Excluded(value) if Some(value.value_type()) == ty => Some(value),
        _ => None,
    });
    let agrees = match ty {
        Some(Long | Instant) => true,
        Some(Boolean | Ref | Uuid | Keyword | String) => least == greatest,
        _ => false,
    };
    // A filter can fail on a row that the reader would have discarded.
    if agrees && region.has_all_values() && !db.is_filtered() {
        (region.least, region.greatest) = (least.cloned(), greatest.cloned());
    }
}

#[cfg(test)]
pub(super) mod tests;
