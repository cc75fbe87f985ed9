//! Reads many rows of a leaf at a time, one column after the other.

use std::ops::Range as Rows;

use smallvec::SmallVec;

use super::{Leaf, RowPlaces};
use crate::attribute_columns::Window;
use crate::datoms::id::T;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::range::{Batch, Columns, PackedBatch};
use crate::segment::packed::BLOCK;
use crate::segment::selection::Selection;

impl Leaf {
    /// Appends the requested columns of `rows` to `batch`, all marked as added. Values go into a typed column without
    /// boxing, and strings share this leaf's bytes.
    pub fn slice_into(&self, rows: Rows<usize>, columns: Columns, batch: &mut Batch) {
        batch.as_packed(|batch| self.slice_packed(rows, columns, batch));
    }

    pub(crate) fn slice_packed(&self, rows: Rows<usize>, columns: Columns, batch: &mut PackedBatch) {
        self.select_into(&Selection::Range(rows), columns, batch);
    }

    /// Appends the requested columns of `rows` to `batch`, all marked as added.
    pub(crate) fn select_into(&self, rows: &Selection<'_>, columns: Columns, batch: &mut PackedBatch) {
        batch.rows += rows.len();
        if columns.has(Columns::E) {
            self.entities_into(rows, &mut batch.e);
        }
        if columns.has(Columns::A) {
            self.each_stream(rows, |code, rows| batch.a.resize(batch.a.len() + rows.len(), self.ids[code].0));
        }
        if columns.has(Columns::V) {
            self.values_into(rows, &mut batch.v);
        }
        if columns.has(Columns::T) {
            self.times_into(rows, &mut batch.t);
        }
        if columns.has(Columns::ADDED) {
            batch.added.resize(batch.added.len() + rows.len(), true);
        }
    }

    /// Appends the events of the intervals `rows` for which `is_wanted(t, added)` holds, each retraction before its
    /// assertion. A row of a current tree has only an assertion.
    pub(crate) fn events_into(
        &self,
        rows: Rows<usize>,
        is_wanted: impl Fn(u64, bool) -> bool,
        columns: Columns,
        batch: &mut PackedBatch,
    ) {
        let (mut chosen, first) = (SmallVec::<u32, 64>::with_capacity(2 * rows.len()), batch.t.len());
        let (mut row, mut ends, flags) = (rows.start, [0; BLOCK], batch.added.len());
        self.t.chunks(rows, |starts| {
            if let Some(column) = &self.ended {
                column.chunks(row..row + starts.len(), |chunk| ends[..chunk.len()].copy_from_slice(chunk));
            }
            for (start, end) in starts.iter().zip(&ends) {
                for (t, added) in [(*end as u64, false), (*start as u64, true)] {
                    if (added || self.ended.is_some()) && is_wanted(t, added) {
                        chosen.push(row as u32);
                        batch.t.push(t);
                        batch.added.push(added);
                    }
                }
                row += 1;
            }
        });
        if !columns.has(Columns::T) {
            batch.t.truncate(first);
        }
        if !columns.has(Columns::ADDED) {
            batch.added.truncate(flags);
        }
        self.select_into(&Selection::list(&chosen), columns.without(Columns::T.with(Columns::ADDED)), batch);
    }

    /// Calls `visit` with those of `rows` that can affect which facts hold at `t`: not with intervals that began later,
    /// or that began after `older` and have ended.
    pub(crate) fn each_relevant(&self, rows: Rows<usize>, (older, t): (T, T), mut visit: impl FnMut(usize)) {
        let Some(column) = &self.ended else { return rows.for_each(visit) };
        let (mut row, mut ends) = (rows.start, [0; BLOCK]);
        self.t.chunks(rows, |starts| {
            column.chunks(row..row + starts.len(), |chunk| ends[..chunk.len()].copy_from_slice(chunk));
            for (at, (start, end)) in starts.iter().zip(&ends).enumerate() {
                let (start, end) = (*start as u64, *end as u64);
                if (start <= t.0) & ((start <= older.0) | (t.0 < end)) {
                    visit(row + at);
                }
            }
            row += starts.len();
        });
    }

    /// Appends the entities of `rows`.
    pub(crate) fn entities_into(&self, rows: &Selection<'_>, out: &mut Vec<u64>) {
        self.e.copy_into(rows, out);
    }

    /// Appends the values of `rows`.
    pub(crate) fn values_into(&self, rows: &Selection<'_>, out: &mut PackedColumn) {
        self.each_stream(rows, |code, rows| self.attributes[code].values.copy_into(rows, out));
    }

    /// Appends the value of row `i` to `column`.
    pub(crate) fn v_into(&self, i: usize, column: &mut PackedColumn) {
        self.values_into(&Selection::Range(i..i + 1), column);
    }

    /// Appends the t added of `rows`.
    pub(crate) fn times_into(&self, rows: &Selection<'_>, out: &mut Vec<u64>) {
        self.t.copy_into(rows, out);
    }

    /// Splits `rows` into parts of one attribute, and calls `visit` with its code and the positions in its stream.
    #[inline]
    fn each_stream(&self, rows: &Selection<'_>, mut visit: impl FnMut(usize, &Selection<'_>)) {
        match self.places {
            RowPlaces::One => visit(0, rows),
            RowPlaces::Runs => {
                let mut rest = rows.clone();
                while let Some(first) = rest.first() {
                    let (code, _) = self.place(first);
                    let of_attribute = self.attributes[code].rows();
                    let (own, later) = rest.split_at(of_attribute.end);
                    visit(code, &own.relative_to(of_attribute.start));
                    rest = later;
                }
            }
            RowPlaces::Scattered { .. } => rows.for_each(|row| {
                let (code, position) = self.place(row);
                visit(code, &Selection::Range(position..position + 1));
            }),
        }
    }

    /// True if row `i` was added within `window`, and has not ended by the end of it.
    #[inline]
    pub(crate) fn is_shown(&self, i: usize, window: &Window) -> bool {
        window.shows(self.t(i).0) && self.ended(i).is_none_or(|t| t.0 > window.hi)
    }

    /// Appends those of `rows` for which [`Leaf::is_shown`] holds.
    pub(crate) fn shown_rows(&self, rows: Rows<usize>, window: &Window, out: &mut Vec<u32>) {
        let (mut row, mut ended, mut shown) = (rows.start, [-1; BLOCK], [0; BLOCK]);
        let Window { lo, hi, .. } = *window;
        self.t.chunks(rows, |added| {
            if let Some(column) = &self.ended {
                column.chunks(row..row + added.len(), |chunk| ended[..chunk.len()].copy_from_slice(chunk));
            }
            let (is_current, mut count) = (self.ended.is_none(), 0);
            for (i, (added, ended)) in added.iter().zip(&ended).enumerate() {
                let (added, ended) = (*added as u64, *ended as u64);
                shown[count % BLOCK] = (row + i) as u32;
                count += usize::from((lo <= added) & (added <= hi) & (is_current | (hi < ended)));
            }
            out.extend_from_slice(&shown[..count]);
            row += added.len();
        });
    }
}
