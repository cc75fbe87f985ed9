//! Adapts database scans to the row format of the query engine.

use std::ops::Bound;

use annals_db::PackedColumn::Plain;
use annals_db::range::PackedBatch;
use annals_db::{
    AttrId, Column, Columns, Db, Decimal, Direction, EntityId, Index, PackedColumn, Scan, T, Value, ValueRef,
    ValueType,
};
use annals_db::{RangesAhead, ranges_ahead, scan_in_any_order, to_the_end};
use annals_edn::Error;
use rustc_hash::FxHashMap;

use super::ScanRange;
use crate::batches::frame::{FrameColumn, selected};
use crate::batches::text_places::test_by_place;
use crate::optimizations::Optimization;
use crate::sources::{A, ByPosition, Cursor, E, Fields, OP, Reading, ScanRequest, TX, V};

/// The residual predicate: conditions that rows must satisfy in addition to being in the range.
#[derive(Clone, Debug, Default)]
pub(crate) struct Residual {
    /// the only attributes, each with its only value
    pub(crate) values: Option<FxHashMap<u32, Value>>,
    pub(crate) t: Option<u64>,
    pub(crate) added: Option<bool>,
}

/// A cursor that scans its ranges in sequence.
pub(crate) struct DatabaseCursor<'a> {
    db: &'a Db,
    parts: smallvec::IntoIter<ScanRange, 1>,
    open: Option<(Scan<'a>, Option<Value>, PackedBatch)>,
    residual: Residual,
    wanted: ByPosition<bool>,
    columns: Columns,
    /// the bounds of the values that later steps keep; an AEVT scan uses them to skip leaves
    bounds: (Bound<Value>, Bound<Value>),
    /// the direction and the size of the first batch, for a scan that is likely to stop early
    start: Option<(Direction, usize)>,
    /// the ranges are read in any order
    is_unordered: bool,
    /// set if all rows will be read
    ahead: Option<RangesAhead<'a>>,
    /// the number of ranges that have been opened
    opened: usize,
}

/// A cursor over one precomputed batch.
pub(crate) struct SingleBatch(pub(crate) Option<Fields>);

impl Cursor for SingleBatch {
    fn next(&mut self) -> Result<Option<Fields>, Error> {
        Ok(self.0.take().filter(|found| found.rows > 0))
    }
}

impl<'a> DatabaseCursor<'a> {
    /// Creates a cursor over the rows in `parts` that satisfy `residual`.
    pub(crate) fn new(
        db: &'a Db,
        request: &ScanRequest,
        parts: smallvec::SmallVec<ScanRange, 1>,
        residual: Residual,
    ) -> DatabaseCursor<'a> {
        let columns = columns(request, &residual, parts.iter().any(|part| part.value.is_some()));
        let wanted = request.wanted.clone();
        let bounds = match (request.index, &parts[..]) {
            (Index::Aevt, [ScanRange { value: Some(value), .. }]) => {
                (Bound::Included(value.clone()), Bound::Included(value.clone()))
            }
            (Index::Aevt, _) => request.bounds.clone(),
            _ => (Bound::Unbounded, Bound::Unbounded),
        };
        DatabaseCursor {
            db,
            parts: parts.into_iter(),
            bounds,
            open: None,
            residual,
            wanted,
            columns,
            start: None,
            is_unordered: db.view().history && matches!(request.reading, Reading::AnyOrder),
            ahead: request.is_complete.then(|| ranges_ahead(db)),
            opened: 0,
        }
    }

    /// Creates a cursor over the rows of `scan` that satisfy `residual`. Their values have the type `ty`.
    pub(super) fn of_scan(
        db: &'a Db,
        request: &ScanRequest,
        residual: Residual,
        ty: Option<ValueType>,
        scan: impl FnOnce(Columns) -> Scan<'a>,
    ) -> DatabaseCursor<'a> {
        let cursor = DatabaseCursor::new(db, request, smallvec::SmallVec::new(), residual);
        let scan = scan(cursor.columns);
        let scan = if request.is_complete { to_the_end(scan) } else { scan };
        DatabaseCursor { open: Some((scan, None, PackedBatch::of_type(ty))), ..cursor }
    }

    /// Reads in `direction`, starting with a batch of about `first_rows` rows.
    pub(crate) fn starting(self, direction: Direction, first_rows: usize) -> DatabaseCursor<'a> {
        DatabaseCursor { start: Some((direction, first_rows)), ..self }
    }

    /// Called before the next range is opened. A single range needs nothing but its own read-ahead.
    fn read_ahead(&mut self) {
        let (number, parts) = (self.opened, self.parts.as_slice());
        if let Some(ahead) = self.ahead.as_mut().filter(|_| number > 0 && !parts.is_empty()) {
            ahead.advance(number, || (number..).zip(parts.iter().map(|part| part.range.clone())));
        }
        self.opened += 1;
    }
}

impl Cursor for DatabaseCursor<'_> {
    fn next(&mut self) -> Result<Option<Fields>, Error> {
        loop {
            let (scan, value, batch) = match &mut self.open {
                Some((scan, value, batch)) => (scan, value, batch),
                None => {
                    self.read_ahead();
                    let Some(part) = self.parts.next() else { return Ok(None) };
                    let scan = match self.start {
                        Some((direction, rows)) => {
                            self.db.scan_from(&part.range, self.columns, direction, rows)
                        }
                        None if Optimization::UnorderedHistory.applies(self.is_unordered) => {
                            scan_in_any_order(self.db, vec![part.range], self.residual.added, self.columns)
                        }
                        None => self.db.scan(&part.range, self.columns),
                    };
                    let scan = scan.wanting(self.bounds.clone());
                    let scan = if self.ahead.is_some() { to_the_end(scan) } else { scan };
                    self.open = Some((scan, part.value, PackedBatch::of_type(part.ty)));
                    continue;
                }
            };
            if !scan.next_packed(batch)? {
                self.open = None;
                continue;
            }
            return Ok(Some(self.residual.fields(batch, value.as_ref(), &self.wanted)));
        }
    }
}

impl Residual {
    /// Extracts the matching rows of a batch.
    pub(crate) fn fields(&self, batch: &mut PackedBatch, value: Option<&Value>, wanted: &[bool]) -> Fields {
        let has_other = |added: bool| batch.added.contains(&!added);
        if self.values.is_none() && self.t.is_none() && !self.added.is_some_and(has_other) && value.is_none()
        {
            let mut cols = vec![None; 5];
            cols[E] = wanted[E].then(|| Column::Ref(std::mem::take(&mut batch.e)).into());
            cols[A] = wanted[A].then(|| attributes(&batch.a));
            cols[V] = wanted[V].then(|| {
                let empty = match &batch.v {
                    PackedColumn::Plain(column) => column.fresh().into(),
                    decimals => decimals.gather(&[]),
                };
                std::mem::replace(&mut batch.v, empty).into()
            });
            cols[TX] = wanted[TX].then(|| transactions(std::mem::take(&mut batch.t)));
            cols[OP] = wanted[OP].then(|| Column::Boolean(std::mem::take(&mut batch.added)).into());
            return Fields { rows: batch.rows, cols };
        }
        let mut rows = equal_rows(&batch.v, value, batch.rows);
        rows.retain(|row| {
            let i = *row as usize;
            let has = |value: &Value| batch.v.get(i).identical(&value.as_ref());
            self.values.as_ref().is_none_or(|values| values.get(&batch.a[i]).is_some_and(has))
                && self.t.is_none_or(|t| batch.t[i] == t)
                && self.added.is_none_or(|added| batch.added[i] == added)
        });
        let pick = |from: &[u64]| rows.iter().map(|&row| from[row as usize]).collect::<Vec<u64>>();
        let mut cols = vec![None; 5];
        cols[E] = wanted[E].then(|| Column::Ref(pick(&batch.e)).into());
        cols[A] = wanted[A].then(|| {
            let all: Vec<u32> = rows.iter().map(|&row| batch.a[row as usize]).collect();
            attributes(&all)
        });
        cols[V] = wanted[V].then(|| batch.v.gather(&rows).into());
        cols[TX] = wanted[TX].then(|| transactions(pick(&batch.t)));
        cols[OP] = wanted[OP].then(|| {
            let all = rows.iter().map(|&row| batch.added[row as usize]).collect();
            Column::Boolean(all).into()
        });
        Fields { rows: rows.len(), cols }
    }
}

/// The rows of a column that are identical to `value`, or all rows if it is `None`.
pub(crate) fn equal_rows(column: &PackedColumn, value: Option<&Value>, rows: usize) -> Vec<u32> {
    let Some(value) = value else { return (0..rows as u32).collect() };
    let all = 0..rows;
    match (column, value.as_ref()) {
        (Plain(Column::Keyword(texts)), ValueRef::Keyword(text))
        | (Plain(Column::String(texts)), ValueRef::String(text)) => {
            selected(test_by_place(texts, |row| texts.bytes(row) == text.as_bytes()).into_iter().take(rows))
        }
        (Plain(Column::Long(x)), ValueRef::Long(y)) | (Plain(Column::Instant(x)), ValueRef::Instant(y)) => {
            selected(all.map(|row| x[row] == y))
        }
        (Plain(Column::Ref(x)), ValueRef::Ref(y)) => selected(all.map(|row| x[row] == y.0)),
        (PackedColumn::Decimals(x), value) if let Some(y) = Decimal::of(&value) => {
            selected(all.map(|row| x.rows()[row].cmp_value(y).is_eq()))
        }
        (column, value) => selected(all.map(|row| column.get(row).identical(&value))),
    }
}

/// Transactions as entities.
pub(crate) fn transactions(mut ts: Vec<u64>) -> FrameColumn {
    ts.iter_mut().for_each(|t| *t = EntityId::of_tx(T(*t)).0);
    Column::Ref(ts).into()
}

fn attributes(ids: &[u32]) -> FrameColumn {
    Column::Ref(ids.iter().map(|&a| AttrId(a).entity().0).collect()).into()
}

fn columns(request: &ScanRequest, residual: &Residual, valued: bool) -> Columns {
    let mut columns = Columns::NONE;
    let mut add = |wanted: bool, column| {
        if wanted {
            columns = columns.with(column);
        }
    };
    add(request.wanted[E], Columns::E);
    add(request.wanted[A] || residual.values.is_some(), Columns::A);
    add(request.wanted[V] || valued || residual.values.is_some(), Columns::V);
    add(request.wanted[TX] || residual.t.is_some(), Columns::T);
    add(request.wanted[OP] || residual.added.is_some(), Columns::ADDED);
    columns
}
