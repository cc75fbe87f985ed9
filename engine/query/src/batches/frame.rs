//! The batches of rows passed between operators. A batch has one column per variable, does not materialize constants,
//! and marks failed rows.
//!
//! Columns are identified by variable number, not by name. A variable that is not yet bound or no longer needed is
//! [`FrameColumn::Absent`] and has no cost.

use annals_db::{Column, DecimalColumn, PackedColumn, Value, ValueRef};
use annals_edn::{Code, Error};

use crate::batches::nils::{OptionalColumn, is_typed};
use crate::values::datum::{Datum, DatumColumn, Sharing};
use crate::values::variable::{VarId, VarSet};

/// One variable of a frame.
#[derive(Clone, Debug, Default)]
pub(crate) enum FrameColumn {
    /// not bound, or dropped
    #[default]
    Absent,
    /// the same for every row
    Const(Datum),
    /// one value per row
    Data(DatumColumn),
    /// one decimal per row, each fitting in a machine word
    Decimals(DecimalColumn),
    /// one stored value or nil per row
    Optional(Box<OptionalColumn>),
}

/// The mark of a row in which nothing failed.
pub(crate) const SOUND: u32 = u32::MAX;
/// A selection among fewer rows is built one row at a time.
const MIN_GROUPED_ROWS: usize = 128;

/// A batch of rows in columnar form.
#[derive(Clone, Debug)]
pub(crate) struct DataFrame {
    /// the row count
    pub rows: usize,
    /// by variable number
    pub cols: Vec<FrameColumn>,
    /// for each row, the lowest mark of a failed call, or [`SOUND`]; empty if no row failed
    pub marks: Vec<u32>,
}

impl DataFrame {
    /// One row without variables.
    pub(crate) fn unit(width: usize) -> DataFrame {
        DataFrame { rows: 1, cols: vec![FrameColumn::Absent; width], marks: Vec::new() }
    }

    /// No rows.
    pub(crate) fn empty(width: usize) -> DataFrame {
        DataFrame { rows: 0, cols: vec![FrameColumn::Absent; width], marks: Vec::new() }
    }

    /// The column of `var`.
    pub(crate) fn col(&self, var: VarId) -> &FrameColumn {
        &self.cols[var.0 as usize]
    }

    /// The column of a variable that a step reads.
    ///
    /// # Errors
    /// `INTERNAL` if the variable is unbound. Otherwise a faulty plan would silently treat it as nil.
    pub(crate) fn bound(&self, var: VarId) -> Result<&FrameColumn, Error> {
        match self.col(var) {
            FrameColumn::Absent if self.rows > 0 => {
                Err(Error::new(Code::Internal, "a step reads a variable that no earlier step binds"))
            }
            col => Ok(col),
        }
    }

    /// As [`DataFrame::bound`], for several variables.
    pub(crate) fn all_bound<'v>(
        &self,
        vars: impl IntoIterator<Item = &'v VarId>,
    ) -> Result<Vec<&FrameColumn>, Error> {
        vars.into_iter().map(|var| self.bound(*var)).collect()
    }

    /// The value of `var`, if it is the same for every row.
    pub(crate) fn constant(&self, var: VarId) -> Option<&Datum> {
        match self.col(var) {
            FrameColumn::Const(datum) => Some(datum),
            _ => None,
        }
    }

    /// Binds `var`.
    pub(crate) fn set(&mut self, var: VarId, col: FrameColumn) {
        self.cols[var.0 as usize] = col;
    }

    /// Drops the variables that are not in `keep`; constants stay.
    pub(crate) fn keep(&mut self, keep: &VarSet) {
        for (i, col) in self.cols.iter_mut().enumerate() {
            if col.is_data() && !keep.has(VarId(i as u32)) {
                *col = FrameColumn::Absent;
            }
        }
    }

    /// The rows at the indexes `rows`, which may repeat, with only the variables in `keep`.
    pub(crate) fn gather(&self, rows: &[u32], keep: &VarSet) -> DataFrame {
        self.gather_some(rows, |var| keep.has(var))
    }

    /// As [`DataFrame::gather`], with all variables.
    pub(crate) fn gather_all(&self, rows: &[u32]) -> DataFrame {
        self.gather_some(rows, |_| true)
    }

    /// Copies a contiguous range of rows, with all variables.
    pub(crate) fn slice(&self, rows: std::ops::Range<usize>) -> DataFrame {
        let marks = self.marks.get(rows.clone()).map(<[u32]>::to_vec).unwrap_or_default();
        DataFrame {
            rows: rows.len(),
            cols: self.cols.iter().map(|col| col.slice(rows.clone())).collect(),
            marks,
        }
    }

    fn gather_some(&self, rows: &[u32], keep: impl Fn(VarId) -> bool) -> DataFrame {
        let pick = |(i, col): (usize, &FrameColumn)| match col {
            FrameColumn::Const(datum) => FrameColumn::Const(datum.clone()),
            col if col.is_data() && keep(VarId(i as u32)) => col.gather(rows),
            _ => FrameColumn::Absent,
        };
        let cols = self.cols.iter().enumerate().map(pick).collect();
        let marks = match self.marks.is_empty() {
            true => Vec::new(),
            false => rows.iter().map(|&row| self.marks[row as usize]).collect(),
        };
        DataFrame { rows: rows.len(), cols, marks }
    }

    /// The rows of `rows`, an ascending selection without repeats; nothing is copied when all are selected.
    pub(crate) fn select(mut self, rows: &[u32], keep: &VarSet) -> DataFrame {
        if rows.len() == self.rows {
            self.keep(keep);
            return self;
        }
        self.gather(rows, keep)
    }

    /// Gives `row` the mark of a failed call. The lowest mark is kept.
    pub(crate) fn mark(&mut self, row: usize, mark: u32) {
        if self.marks.is_empty() {
            self.marks = vec![SOUND; self.rows];
        }
        self.marks[row] = self.marks[row].min(mark);
    }

    /// True if a call failed in `row`.
    pub(crate) fn marked(&self, row: usize) -> bool {
        self.marks.get(row).is_some_and(|&mark| mark != SOUND)
    }

    /// Appends the rows of `other`. Both bind the same variables.
    pub(crate) fn append(&mut self, other: DataFrame) {
        if self.rows == 0 {
            *self = other;
            return;
        }
        if !(self.marks.is_empty() && other.marks.is_empty()) {
            self.marks.resize(self.rows, SOUND);
            self.marks.extend_from_slice(&other.marks);
            self.marks.resize(self.rows + other.rows, SOUND);
        }
        let (left, right) = (self.rows, other.rows);
        self.rows += right;
        for (mine, theirs) in self.cols.iter_mut().zip(other.cols) {
            append_col(mine, left, theirs, right);
        }
    }

    /// Copies the strings, so that the frame pins no segments.
    pub(crate) fn with_own_texts(mut self) -> DataFrame {
        for col in &mut self.cols {
            let col = if let FrameColumn::Optional(optional) = col { &mut optional.values } else { col };
            if let FrameColumn::Data(DatumColumn::Stored(texts @ (Column::String(_) | Column::Keyword(_)))) =
                col
            {
                let mut own = texts.fresh();
                (0..texts.len()).for_each(|row| own.push(texts.get(row)));
                *texts = own;
            }
        }
        self
    }

    /// Makes room for `more` rows.
    pub(crate) fn reserve(&mut self, more: usize) {
        self.cols.iter_mut().for_each(|col| col.reserve(more));
    }

    /// The approximate size of the rows in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.cols.iter().map(FrameColumn::bytes).sum()
    }

    /// The approximate bytes that the values of its data columns allocate outside the columns.
    pub(crate) fn heap_bytes(&self, sharing: Sharing) -> usize {
        self.cols.iter().map(|col| col.heap_bytes(sharing)).sum()
    }
}

/// Appends the `right` rows of `theirs` to the `left` rows of `mine`.
pub(crate) fn append_col(mine: &mut FrameColumn, left: usize, theirs: FrameColumn, right: usize) {
    match (&mut *mine, theirs) {
        (_, theirs) if left == 0 => *mine = theirs,
        (FrameColumn::Const(x), FrameColumn::Const(y)) if *x == y => {}
        (FrameColumn::Absent, _) => {}
        (_, FrameColumn::Absent) => *mine = FrameColumn::Absent,
        (FrameColumn::Data(x), FrameColumn::Data(y)) => append(x, &y),
        (FrameColumn::Decimals(x), FrameColumn::Decimals(y)) => x.rows_mut().extend(y.rows()),
        (FrameColumn::Decimals(_) | FrameColumn::Optional(_), _) if right == 0 => {}
        (FrameColumn::Optional(x), FrameColumn::Optional(y)) => x.append(*y),
        (FrameColumn::Optional(x), theirs) if is_typed(&theirs) => {
            x.append(OptionalColumn::full(theirs, right))
        }
        (x, FrameColumn::Optional(y)) if is_typed(x) => {
            let mut all = OptionalColumn::full(std::mem::take(x), left);
            all.append(*y);
            *x = FrameColumn::Optional(Box::new(all));
        }
        (FrameColumn::Data(x), theirs) => append(x, &materialize(&theirs, right)),
        (_, theirs) => {
            let mut data = materialize(mine, left);
            append(&mut data, &materialize(&theirs, right));
            *mine = FrameColumn::Data(data);
        }
    }
}

/// Converts any kind of column to `rows` explicit values.
pub(crate) fn materialize(col: &FrameColumn, rows: usize) -> DatumColumn {
    match col {
        FrameColumn::Data(data) => data.clone(),
        FrameColumn::Decimals(decimals) => decimals.to_column().into(),
        FrameColumn::Optional(optional) => {
            DatumColumn::Any((0..optional.places.len()).map(|row| optional.get(row)).collect())
        }
        FrameColumn::Const(datum @ Datum::Value(value)) if !datum.is_large() => {
            let mut column = Column::of(value.value_type());
            (0..rows).for_each(|_| column.push(value.as_ref()));
            DatumColumn::Stored(column)
        }
        FrameColumn::Const(datum) => DatumColumn::Any(vec![datum.clone(); rows]),
        FrameColumn::Absent => DatumColumn::Any(vec![Datum::Nil; rows]),
    }
}

/// Gathers `rows`. String bytes that the column owns are copied only for those rows.
pub(crate) fn gather(data: &DatumColumn, rows: &[u32]) -> DatumColumn {
    match data {
        DatumColumn::Stored(column) => DatumColumn::Stored(column.gather(rows)),
        other => other.gather(rows),
    }
}

/// Appends `from` to `to`.
pub(crate) fn append(to: &mut DatumColumn, from: &DatumColumn) {
    match (&mut *to, from) {
        (DatumColumn::Stored(to), DatumColumn::Stored(from)) => {
            if to.is_empty() {
                *to = from.clone();
            } else {
                to.extend_range(from, 0..from.len());
            }
        }
        (DatumColumn::Any(to), DatumColumn::Any(from)) => to.extend_from_slice(from),
        (DatumColumn::Stored(_), DatumColumn::Any(from)) if from.iter().any(Datum::is_large) => {
            let items = (0..to.len()).map(|i| to.get(i)).chain(from.iter().cloned()).collect();
            *to = DatumColumn::Any(items);
        }
        (to, from) => (0..from.len()).for_each(|i| to.push(from.get(i))),
    }
}

impl FrameColumn {
    /// The rows of `rows`, in that order.
    pub(crate) fn gather(&self, rows: &[u32]) -> FrameColumn {
        match self {
            FrameColumn::Data(data) => FrameColumn::Data(gather(data, rows)),
            FrameColumn::Decimals(decimals) => FrameColumn::Decimals(decimals.gather(rows)),
            FrameColumn::Optional(optional) => optional.gather(rows),
            other => other.clone(),
        }
    }

    /// Copies a contiguous range of rows.
    pub(crate) fn slice(&self, rows: std::ops::Range<usize>) -> FrameColumn {
        match self {
            FrameColumn::Absent | FrameColumn::Const(_) => self.clone(),
            FrameColumn::Decimals(decimals) => FrameColumn::Decimals(decimals.rows()[rows].to_vec().into()),
            FrameColumn::Optional(_)
            | FrameColumn::Data(
                DatumColumn::Stored(Column::String(_) | Column::Keyword(_)) | DatumColumn::Any(_),
            ) => self.gather(&Vec::from_iter(rows.start as u32..rows.end as u32)),
            FrameColumn::Data(DatumColumn::Stored(column)) => {
                let mut part = column.fresh();
                part.extend_range(column, rows);
                part.into()
            }
        }
    }

    /// Makes room for `more` rows.
    pub(crate) fn reserve(&mut self, more: usize) {
        match self {
            FrameColumn::Data(data) => data.reserve(more),
            FrameColumn::Decimals(decimals) => decimals.rows_mut().reserve(more),
            FrameColumn::Optional(optional) => optional.places.reserve(more),
            FrameColumn::Absent | FrameColumn::Const(_) => {}
        }
    }

    /// Row `i`, borrowed, if it is a stored value.
    pub(crate) fn get_ref(&self, i: usize) -> Option<ValueRef<'_>> {
        match self {
            FrameColumn::Data(data) => data.get_ref(i),
            FrameColumn::Decimals(decimals) => Some(decimals.get(i)),
            FrameColumn::Optional(optional) => optional.values.get_ref(optional.place(i)?),
            FrameColumn::Const(datum) => datum.value().map(Value::as_ref),
            FrameColumn::Absent => None,
        }
    }

    /// Row `i`, owned.
    pub(crate) fn get(&self, i: usize) -> Datum {
        match self {
            FrameColumn::Data(data) => data.get(i),
            FrameColumn::Decimals(decimals) => decimals.rows()[i].to_value().into(),
            FrameColumn::Optional(optional) => optional.get(i),
            FrameColumn::Const(datum) => datum.clone(),
            FrameColumn::Absent => Datum::Nil,
        }
    }

    /// True when row `i` holds the value of a failed call.
    pub(crate) fn failed(&self, i: usize) -> bool {
        matches!(self, FrameColumn::Data(DatumColumn::Any(items)) if matches!(items[i], Datum::Failed))
    }

    /// True if no row holds the value of a failed call.
    pub(crate) fn sound(&self) -> bool {
        match self {
            FrameColumn::Data(DatumColumn::Any(items)) => {
                !items.iter().any(|item| matches!(item, Datum::Failed))
            }
            _ => true,
        }
    }

    /// True where rows that are equal may differ in scale.
    pub(crate) fn may_have_decimals(&self) -> bool {
        matches!(
            self.without_nils(),
            FrameColumn::Decimals(_)
                | FrameColumn::Data(DatumColumn::Any(_) | DatumColumn::Stored(Column::Mixed(_)))
        )
    }

    /// The values of an optional column, or else this column.
    pub(crate) fn without_nils(&self) -> &FrameColumn {
        if let FrameColumn::Optional(optional) = self { &optional.values } else { self }
    }

    /// True if the column has one value per row.
    pub(crate) fn is_data(&self) -> bool {
        !matches!(self, FrameColumn::Absent | FrameColumn::Const(_))
    }

    /// As [`materialize`], without a copy if the column is already materialized.
    pub(crate) fn into_data(self, rows: usize) -> DatumColumn {
        match self {
            FrameColumn::Data(data) => data,
            other => materialize(&other, rows),
        }
    }

    /// The approximate size in bytes, with room to grow. String bytes that are in a segment do not count. O(1).
    pub(crate) fn bytes(&self) -> usize {
        const ROW: usize = 16;
        match self {
            FrameColumn::Absent | FrameColumn::Const(_) => 0,
            FrameColumn::Data(data) => data.len() * ROW + data.heap_bytes(Sharing::Divided),
            FrameColumn::Decimals(decimals) => decimals.rows().len() * ROW,
            FrameColumn::Optional(optional) => size_of_val(&optional.places[..]) + optional.values.bytes(),
        }
    }

    /// As [`DatumColumn::pinned_bytes`]; 0 for other kinds of columns.
    pub(crate) fn pinned_bytes(&self) -> usize {
        if let FrameColumn::Data(data) = self.without_nils() { data.pinned_bytes() } else { 0 }
    }

    /// As [`DatumColumn::heap_bytes`]; 0 for other kinds of columns.
    pub(crate) fn heap_bytes(&self, sharing: Sharing) -> usize {
        if let FrameColumn::Data(data) = self.without_nils() { data.heap_bytes(sharing) } else { 0 }
    }
}

impl From<Column> for FrameColumn {
    fn from(column: Column) -> FrameColumn {
        FrameColumn::Data(column.into())
    }
}

impl From<PackedColumn> for FrameColumn {
    fn from(column: PackedColumn) -> FrameColumn {
        match column {
            PackedColumn::Plain(column) => column.into(),
            PackedColumn::Decimals(decimals) => FrameColumn::Decimals(decimals),
        }
    }
}

/// True if `rows` is 0, 1, 2 and so on. There is no early exit, so that the loop vectorizes.
pub(crate) fn is_identity(rows: &[u32]) -> bool {
    rows.iter().zip(0..).fold(0, |differences, (row, i)| differences | (row ^ i)) == 0
}

/// Builds a selection vector from `truths`, without branching.
#[inline]
pub(crate) fn selected(truths: impl ExactSizeIterator<Item = bool>) -> Vec<u32> {
    if truths.len() >= MIN_GROUPED_ROWS {
        return selected_in_groups(&truths.collect::<Vec<bool>>());
    }
    let (mut rows, mut count) = (vec![0; truths.len()], 0);
    for (holds, row) in truths.zip(0..) {
        rows[count] = row;
        count += usize::from(holds);
    }
    rows.truncate(count);
    rows
}

/// As [`selected`], eight rows at a time.
fn selected_in_groups(truths: &[bool]) -> Vec<u32> {
    /// The positions of the bits that are set in each byte.
    static POSITIONS: [[u32; 8]; 256] = {
        let (mut positions, mut byte) = ([[0; 8]; 256], 0);
        while byte < 256 {
            let (mut bits, mut count) = (byte as u32, 0);
            while bits != 0 {
                positions[byte][count] = bits.trailing_zeros();
                (bits, count) = (bits & (bits - 1), count + 1);
            }
            byte += 1;
        }
        positions
    };
    let (groups, rest) = truths.as_chunks::<8>();
    let (mut rows, mut count) = (vec![0; truths.len()], 0);
    for (group, first) in groups.iter().zip((0u32..).step_by(8)) {
        let byte = |i: usize| u64::from(group[i]) << (8 * i);
        let bytes = byte(0) | byte(1) | byte(2) | byte(3) | byte(4) | byte(5) | byte(6) | byte(7);
        // The products collect the low bits of the eight bytes, and their sum, in the highest byte.
        let bits = bytes.wrapping_mul(0x0102_0408_1020_4080) >> 56;
        for (row, position) in rows[count..count + 8].iter_mut().zip(&POSITIONS[bits as usize]) {
            *row = first + position;
        }
        count += (bytes.wrapping_mul(0x0101_0101_0101_0101) >> 56) as usize;
    }
    rows.truncate(count);
    let first = (truths.len() - rest.len()) as u32;
    rows.extend(rest.iter().zip(first..).filter_map(|(holds, row)| holds.then_some(row)));
    rows
}
