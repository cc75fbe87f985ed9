//! Splits operations on many rows into pieces, and checks the cancellation flag and the limits between pieces. Small
//! inputs are processed in one piece.

use annals_edn::Error;
use smallvec::SmallVec;

use crate::batches::frame::{self, DataFrame, FrameColumn};
use crate::batches::key_table::KeyTable;
use crate::batches::pace::{self, BULK};
use crate::run::budget::Budget;
use crate::values::datum::DatumColumn;
use crate::values::variable::{VarId, VarSet};

/// The rows of `rows`, as [`DataFrame::gather`].
///
/// # Errors
/// `CANCELLED` and of budgets, as everything here.
pub(crate) fn gather(
    budget: &Budget<'_>,
    from: &DataFrame,
    rows: &[u32],
    keep: &VarSet,
) -> Result<DataFrame, Error> {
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

/// Frames that become one in the end. Until then they are kept in pieces: a long column that grows is moved again and
/// again, as a whole.
#[derive(Default)]
pub(crate) struct GatheredRows {
    pieces: SmallVec<[DataFrame; 1]>,
    rows: usize,
    bytes: usize,
}

impl GatheredRows {
    /// Adds the rows of `frame`, which binds what the others do.
    pub(crate) fn add(&mut self, budget: &Budget<'_>, frame: DataFrame) -> Result<(), Error> {
        self.rows += frame.rows;
        self.bytes += frame.bytes();
        match self.pieces.last_mut().filter(|last| last.rows + frame.rows <= BULK) {
            Some(last) => last.append(frame),
            None => self.pieces.push(frame),
        }
        budget.check_bytes(self.bytes)
    }

    /// How many there are.
    pub(crate) fn rows(&self) -> usize {
        self.rows
    }

    /// About how many bytes they take.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// All rows, as they are kept.
    pub(crate) fn into_pieces(self) -> impl Iterator<Item = DataFrame> {
        self.pieces.into_iter()
    }

    /// True without any.
    pub(crate) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// All rows; `None` without any.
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

/// As [`column()`], of any column of a frame.
pub(crate) fn frame_column(
    budget: &Budget<'_>,
    from: &FrameColumn,
    rows: &[u32],
) -> Result<FrameColumn, Error> {
    match from {
        FrameColumn::Data(data) => column(budget, data, rows).map(FrameColumn::Data),
        other => Ok(other.gather(rows)),
    }
}

/// The rows of one column.
pub(crate) fn column(budget: &Budget<'_>, from: &DatumColumn, rows: &[u32]) -> Result<DatumColumn, Error> {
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

/// Appends `from`. A long column that must be moved for that is moved piece by piece.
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

/// The rows of `frame` whose `vars` no row before had, as `seen` remembers, and every row in which a call failed: such
/// a row stands for no sound one.
pub(crate) fn unseen(
    budget: &Budget<'_>,
    seen: &mut KeyTable,
    vars: &[VarId],
    frame: &DataFrame,
) -> Result<Vec<u32>, Error> {
    let mut rows = Vec::with_capacity(frame.rows);
    let cols = frame.all_bound(vars)?;
    if frame.marks.is_empty() {
        pace::insert(&budget.pace(), seen, &cols, frame.rows, |row, _, new| {
            rows.extend(new.then_some(row as u32))
        })?;
        return Ok(rows);
    }
    let (failed, sound): (Vec<u32>, Vec<u32>) =
        (0..frame.rows as u32).partition(|row| frame.marked(*row as usize));
    let cols: Vec<FrameColumn> = cols.into_iter().map(|col| col.gather(&sound)).collect();
    let cols: Vec<&FrameColumn> = cols.iter().collect();
    pace::insert(&budget.pace(), seen, &cols, sound.len(), |row, _, new| {
        rows.extend(new.then_some(sound[row]))
    })?;
    rows.extend(failed);
    rows.sort_unstable();
    Ok(rows)
}

/// Rows of two sides beside one another.
#[derive(Debug, Default)]
pub(crate) struct RowPairs {
    /// rows of the one side
    pub left: Vec<u32>,
    /// rows of the other side
    pub right: Vec<u32>,
    /// pairs when the run was looked at last
    pub looked: usize,
    /// a row is put beside the first of its matches only
    pub once: bool,
}

impl RowPairs {
    /// None yet. With `once` it is only asked whether a row has a match: then it comes out once, whatever it matches.
    pub(crate) fn new(once: bool) -> RowPairs {
        RowPairs { once, ..RowPairs::default() }
    }

    /// Puts `row` beside each of `matches`.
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

    /// As [`RowPairs::add`], without a look at the run: for matches that are few.
    pub(crate) fn extend(&mut self, row: u32, matches: &[u32]) {
        let matches = self.wanted(matches);
        self.left.extend(std::iter::repeat_n(row, matches.len()));
        self.right.extend_from_slice(matches);
    }

    /// The rows of `frame` as they stand here; not copied where all come out once.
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

    /// Puts `row` beside the rows `from..to`.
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

    /// Long lists that grow are moved as a whole.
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
