//! Splits operations on many rows into pieces, and checks the cancellation flag and the limits between pieces. Small
//! inputs are processed in one piece.

use annals_db::Column;
use annals_edn::Error;
use smallvec::SmallVec;

use crate::batches::frame::{self, DataFrame, FrameColumn};
use crate::batches::key_table::KeyTable;
use crate::batches::pace::{self, BULK};
use crate::run::budget::Budget;
use crate::values::datum::DatumColumn;
use crate::values::variable::{VarId, VarSet};

/// Gathers `rows`, as [`DataFrame::gather`] does.
///
/// # Errors
/// `CANCELLED` and budget errors, like every fallible function in this module.
pub(crate) fn gather(
    budget: &Budget<'_>,
    from: &DataFrame,
    rows: &[u32],
    keep: &VarSet,
) -> Result<DataFrame, Error> {
    if rows.len() > from.rows {
        let kept = from.cols.iter().zip(0..).filter(|(_, var)| keep.has(VarId(*var)));
        check_texts(budget, kept.map(|(col, _)| col), rows.len())?;
    }
    if rows.len() <= BULK {
        return Ok(from.gather(rows, keep));
    }
    let mut all = from.gather(&rows[..BULK], keep);
    all.reserve(rows.len() - BULK);
    for piece in rows[BULK..].chunks(BULK) {
        budget.moved(piece.len())?;
        all.append(from.gather(piece, keep));
        budget.check_bytes(all.bytes())?;
    }
    Ok(all)
}

/// Checks the memory limit before the rows of `frame` are repeated to make `rows` rows.
pub(crate) fn check_copies(budget: &Budget<'_>, frame: &DataFrame, rows: usize) -> Result<(), Error> {
    check_texts(budget, frame.cols.iter(), rows)
}

fn check_texts<'c>(
    budget: &Budget<'_>,
    cols: impl Iterator<Item = &'c FrameColumn>,
    rows: usize,
) -> Result<(), Error> {
    let copied = |col: &FrameColumn| match col.without_nils() {
        FrameColumn::Data(data) => copied_bytes(data, rows),
        _ => 0,
    };
    budget.check_bytes(cols.map(copied).sum())
}

/// The approximate size of the strings that gathering `rows` rows copies.
fn copied_bytes(from: &DatumColumn, rows: usize) -> usize {
    let DatumColumn::Stored(Column::String(texts) | Column::Keyword(texts)) = from else { return 0 };
    texts.own_bytes().saturating_mul(rows) / texts.len().max(1)
}

/// Frames that will be concatenated. They are kept in pieces until then, because growing one long column would copy it
/// repeatedly.
#[derive(Default)]
pub(crate) struct GatheredRows {
    pieces: SmallVec<DataFrame, 1>,
    rows: usize,
    bytes: usize,
    pinned_bytes: usize,
}

impl GatheredRows {
    /// Adds the rows of `frame`, which must bind the same variables as the others.
    pub(crate) fn add(&mut self, budget: &Budget<'_>, frame: DataFrame) -> Result<(), Error> {
        self.rows += frame.rows;
        self.bytes += frame.bytes();
        self.pinned_bytes += frame.cols.iter().map(FrameColumn::pinned_bytes).sum::<usize>();
        match self.pieces.last_mut().filter(|last| last.rows + frame.rows <= BULK) {
            Some(last) => last.append(frame),
            None => self.pieces.push(frame),
        }
        budget.check_bytes(self.bytes)
    }

    /// The row count.
    pub(crate) fn rows(&self) -> usize {
        self.rows
    }

    /// The approximate size in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The size including strings in segments. Rows may share these, so it only decides whether to use less memory.
    pub(crate) fn most_bytes(&self) -> usize {
        self.bytes + self.pinned_bytes
    }

    /// All rows, in their stored pieces.
    pub(crate) fn into_pieces(self) -> impl Iterator<Item = DataFrame> {
        self.pieces.into_iter()
    }

    /// True if there are no rows.
    pub(crate) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// All rows as one frame; `None` if there are none.
    pub(crate) fn whole(self, budget: &Budget<'_>) -> Result<Option<DataFrame>, Error> {
        let mut pieces = self.pieces.into_iter();
        let Some(mut all) = pieces.next() else { return Ok(None) };
        all.reserve(self.rows - all.rows);
        for piece in pieces {
            budget.moved(piece.rows)?;
            all.append(piece);
        }
        Ok(Some(all))
    }
}

/// As [`column()`], for any kind of frame column.
pub(crate) fn frame_column(
    budget: &Budget<'_>,
    from: &FrameColumn,
    rows: &[u32],
) -> Result<FrameColumn, Error> {
    match from {
        FrameColumn::Data(data) => column(budget, data, rows).map(FrameColumn::Data),
        other => check_texts(budget, [other].into_iter(), rows.len()).map(|()| other.gather(rows)),
    }
}

/// Gathers `rows` from one column.
pub(crate) fn column(budget: &Budget<'_>, from: &DatumColumn, rows: &[u32]) -> Result<DatumColumn, Error> {
    if rows.len() > from.len() {
        budget.check_bytes(copied_bytes(from, rows.len()))?;
    }
    if rows.len() <= BULK {
        return Ok(frame::gather(from, rows));
    }
    let mut all = frame::gather(from, &rows[..BULK]);
    all.reserve(rows.len() - BULK);
    for piece in rows[BULK..].chunks(BULK) {
        budget.moved(piece.len())?;
        frame::append(&mut all, &frame::gather(from, piece));
    }
    Ok(all)
}

/// Appends `from`. If a long column must be reallocated, it is copied piece by piece.
pub(crate) fn append(budget: &Budget<'_>, to: &mut DatumColumn, from: &DatumColumn) -> Result<(), Error> {
    if to.len() > BULK && !to.has_room(from.len()) {
        *to = copy(budget, to, to.len() + from.len())?;
    }
    frame::append(to, from);
    Ok(())
}

/// A copy of one column, with room for `more` rows.
pub(crate) fn copy(budget: &Budget<'_>, from: &DatumColumn, more: usize) -> Result<DatumColumn, Error> {
    let (DatumColumn::Stored(column), true) = (from, from.len() > BULK) else { return Ok(from.clone()) };
    let mut all = column.gather(&[]);
    all.reserve(column.len() + more);
    for start in (0..column.len()).step_by(BULK) {
        let end = column.len().min(start + BULK);
        all.extend_range(column, start..end);
        budget.moved(end - start)?;
    }
    Ok(all.into())
}

/// The rows of `frame` whose `cols` are not yet in `seen`, plus every row in which a call failed. A failed row must not
/// replace a valid duplicate.
pub(crate) fn unseen(
    budget: &Budget<'_>,
    seen: &mut KeyTable,
    cols: &[&FrameColumn],
    frame: &DataFrame,
) -> Result<Vec<u32>, Error> {
    let mut rows = Vec::with_capacity(frame.rows);
    if frame.marks.is_empty() {
        pace::insert(&budget.pace(), seen, cols, frame.rows, |row, _, new| {
            rows.extend(new.then_some(row as u32))
        })?;
        return Ok(rows);
    }
    let (failed, sound): (Vec<u32>, Vec<u32>) =
        (0..frame.rows as u32).partition(|row| frame.marked(*row as usize));
    let cols: Vec<FrameColumn> = cols.iter().map(|col| col.gather(&sound)).collect();
    let cols: Vec<&FrameColumn> = cols.iter().collect();
    pace::insert(&budget.pace(), seen, &cols, sound.len(), |row, _, new| {
        rows.extend(new.then_some(sound[row]))
    })?;
    rows.extend(failed);
    rows.sort_unstable();
    Ok(rows)
}

/// The matching row pairs of a join.
#[derive(Debug, Default)]
pub(crate) struct RowPairs {
    /// rows of the probe side
    pub left: Vec<u32>,
    /// rows of the other side
    pub right: Vec<u32>,
    /// the number of pairs at the last budget check
    pub looked: usize,
    /// each row is paired with its first match only
    pub once: bool,
}

impl RowPairs {
    /// Creates an empty list. With `once`, the join is a semi-join: each row that has a match appears once.
    pub(crate) fn new(once: bool) -> RowPairs {
        RowPairs { once, ..RowPairs::default() }
    }

    /// Pairs `row` with each of `matches`.
    pub(crate) fn add(&mut self, budget: &Budget<'_>, row: u32, matches: &[u32]) -> Result<(), Error> {
        let matches = self.wanted(matches);
        if matches.len() <= BULK {
            self.extend(row, matches);
            return self.look(budget);
        }
        self.make_room(matches.len());
        for piece in matches.chunks(BULK) {
            self.extend(row, piece);
            self.look(budget)?;
        }
        Ok(())
    }

    /// As [`RowPairs::add`], without a budget check.
    fn extend(&mut self, row: u32, matches: &[u32]) {
        let matches = self.wanted(matches);
        self.left.extend(std::iter::repeat_n(row, matches.len()));
        self.right.extend_from_slice(matches);
    }

    /// Gathers the left rows from `frame`, without a copy if `once` is set and every row matches.
    pub(crate) fn rows(
        &self,
        budget: &Budget<'_>,
        frame: DataFrame,
        keep: &VarSet,
    ) -> Result<DataFrame, Error> {
        if self.once { Ok(frame.select(&self.left, keep)) } else { gather(budget, &frame, &self.left, keep) }
    }

    fn wanted<'m>(&self, matches: &'m [u32]) -> &'m [u32] {
        if self.once { &matches[..matches.len().min(1)] } else { matches }
    }

    /// Pairs `row` with the rows `from..to`.
    pub(crate) fn add_range(
        &mut self,
        budget: &Budget<'_>,
        row: u32,
        from: u32,
        to: u32,
    ) -> Result<(), Error> {
        let to = if self.once { to.min(from.saturating_add(1)) } else { to };
        // Most rows have one match or none.
        if to.saturating_sub(from) <= 1 {
            self.left.extend((from < to).then_some(row));
            self.right.extend((from < to).then_some(from));
            return self.look(budget);
        }
        self.make_room((to - from) as usize);
        for start in (from..to).step_by(BULK) {
            let end = to.min(start.saturating_add(BULK as u32));
            self.left.extend(std::iter::repeat_n(row, (end - start) as usize));
            self.right.extend(start..end);
            self.look(budget)?;
        }
        Ok(())
    }

    /// Reserves space up front, because growing a long list copies all of it.
    fn make_room(&mut self, more: usize) {
        self.left.reserve(more);
        self.right.reserve(more);
    }

    fn look(&mut self, budget: &Budget<'_>) -> Result<(), Error> {
        let new = self.left.len() - self.looked;
        if new < BULK {
            return Ok(());
        }
        self.looked = self.left.len();
        budget.moved(new)?;
        budget.check_size(self.looked, 0)
    }
}
