//! The values of a table. In a large table, each access misses the CPU caches unless the values are narrow: numbers
//! are stored as 32-bit offsets, and strings with few distinct values as one-byte codes. If a value does not fit, all
//! values are converted to an ordinary column.

use std::sync::Arc;

use annals_db::{Column, Decimal, TextColumn};
use annals_edn::Error;

use crate::batches::frame::{self, FrameColumn};
use crate::batches::key_table::{self, KeyTable};
use crate::run::budget::Budget;
use crate::run::paced;
use crate::values::datum::DatumColumn;

/// The maximum number of distinct strings that are stored as codes.
pub(super) const MAX_CODES: usize = 256;
/// Fewer rows fit in the CPU caches as they are.
const MIN_NARROW_ROWS: usize = 1 << 14;
/// The size of the widest rows that space is reserved for.
const PLAIN_ROW_BYTES: usize = 16;

/// One value per row of a table.
pub(super) struct TableValues {
    form: ValueForm,
    rows: usize,
    /// the number of rows to reserve space for
    expected_rows: usize,
}

enum ValueForm {
    Plain(FrameColumn),
    /// each number is `base` plus its offset
    Offsets {
        kind: NumberKind,
        base: i64,
        offsets: Vec<u32>,
    },
    /// each string is a row of `dictionary`, which `numbers` indexes
    Codes {
        numbers: KeyTable,
        dictionary: Column,
        codes: Vec<u8>,
    },
}

/// What a 64-bit number stands for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NumberKind {
    Long,
    Instant,
    Ref,
    /// the digits of a decimal with this scale
    Decimal(u32),
}

impl TableValues {
    /// Creates an empty list for about `rows` values, and reserves at most `max_bytes` for them.
    pub(super) fn new(rows: usize, max_bytes: usize) -> TableValues {
        let form = ValueForm::Plain(FrameColumn::Data(DatumColumn::empty()));
        TableValues { form, rows: 0, expected_rows: rows.min(max_bytes / PLAIN_ROW_BYTES) }
    }

    /// Appends the `rows` values of `column`, at least one.
    pub(super) fn append(&mut self, column: FrameColumn, rows: usize) {
        if self.rows == 0
            && self.expected_rows >= MIN_NARROW_ROWS
            && let Some(narrow) = ValueForm::narrow(&column, self.expected_rows)
        {
            self.form = narrow;
        }
        if !self.form.append_narrow(&column, rows) {
            let is_new = self.rows == 0 || !matches!(self.form, ValueForm::Plain(_));
            let mut all = self.take_plain();
            frame::append_col(&mut all, self.rows, column, rows);
            if is_new {
                all.reserve(self.expected_rows.saturating_sub(self.rows + rows));
            }
            self.form = ValueForm::Plain(all);
        }
        self.rows += rows;
    }

    /// Removes the values, and returns them as an ordinary column.
    fn take_plain(&mut self) -> FrameColumn {
        self.finish();
        match std::mem::replace(&mut self.form, ValueForm::Plain(FrameColumn::Absent)) {
            ValueForm::Plain(column) => column,
            narrow => narrow.gather(&Vec::from_iter(0..self.rows as u32)),
        }
    }

    /// Moves a dictionary into one shared buffer, so that gathering copies no strings.
    pub(super) fn finish(&mut self) {
        let ValueForm::Codes { dictionary: Column::String(texts) | Column::Keyword(texts), .. } =
            &mut self.form
        else {
            return;
        };
        let bytes: Arc<[u8]> = (0..texts.len()).flat_map(|row| texts.bytes(row)).copied().collect();
        let mut shared = TextColumn::default();
        let (buffer, mut start) = (shared.share(&bytes), 0);
        for len in (0..texts.len()).map(|row| texts.bytes(row).len() as u32) {
            shared.push_shared(buffer, start, len);
            start += len;
        }
        *texts = shared;
    }

    /// The values of `rows`, in that order.
    pub(super) fn gather(&self, budget: &Budget<'_>, rows: &[u32]) -> Result<FrameColumn, Error> {
        match &self.form {
            ValueForm::Plain(column) => paced::frame_column(budget, column, rows),
            narrow => Ok(narrow.gather(rows)),
        }
    }

    /// The approximate size in bytes, including the strings that it keeps in memory.
    pub(super) fn bytes(&self) -> usize {
        use Column::{Boolean, Double, Instant, Long, Ref};
        match &self.form {
            ValueForm::Offsets { offsets, .. } => size_of_val(offsets.as_slice()),
            ValueForm::Codes { numbers, codes, .. } => numbers.bytes() + codes.len(),
            ValueForm::Plain(FrameColumn::Data(DatumColumn::Stored(Boolean(_)))) => self.rows,
            ValueForm::Plain(
                FrameColumn::Decimals(_)
                | FrameColumn::Data(DatumColumn::Stored(Long(_) | Instant(_) | Ref(_) | Double(_))),
            ) => self.rows * size_of::<u64>(),
            ValueForm::Plain(column) => column.bytes() + column.pinned_bytes(),
        }
    }
}

impl ValueForm {
    /// The empty narrow form for values like those of `column`, if there is one.
    fn narrow(column: &FrameColumn, capacity: usize) -> Option<ValueForm> {
        let (kind, first) = match (column, stored(column)) {
            (FrameColumn::Decimals(decimals), _) => {
                (NumberKind::Decimal(decimals.common_scale()?), decimals.rows().first()?.digits())
            }
            (_, Some(Column::Long(x))) => (NumberKind::Long, *x.first()?),
            (_, Some(Column::Instant(x))) => (NumberKind::Instant, *x.first()?),
            (_, Some(Column::Ref(x))) => (NumberKind::Ref, *x.first()? as i64),
            (_, Some(texts @ (Column::String(_) | Column::Keyword(_)))) => {
                let codes = Vec::with_capacity(capacity);
                return Some(ValueForm::Codes {
                    numbers: KeyTable::new(1),
                    dictionary: texts.fresh(),
                    codes,
                });
            }
            _ => return None,
        };
        Some(ValueForm::Offsets {
            kind,
            base: first.wrapping_sub(1 << 31),
            offsets: Vec::with_capacity(capacity),
        })
    }

    /// Appends `column` if this form is narrow and can hold it.
    fn append_narrow(&mut self, column: &FrameColumn, rows: usize) -> bool {
        match self {
            ValueForm::Plain(_) => false,
            ValueForm::Offsets { kind, base, offsets } => match (*kind, column, stored(column)) {
                (NumberKind::Long, _, Some(Column::Long(x)))
                | (NumberKind::Instant, _, Some(Column::Instant(x))) => {
                    append_offsets(offsets, *base, x.iter().copied())
                }
                (NumberKind::Ref, _, Some(Column::Ref(x))) => {
                    append_offsets(offsets, *base, x.iter().map(|id| *id as i64))
                }
                (NumberKind::Decimal(scale), FrameColumn::Decimals(x), _)
                    if x.common_scale() == Some(scale) =>
                {
                    append_offsets(offsets, *base, x.rows().iter().map(|decimal| decimal.digits()))
                }
                _ => false,
            },
            ValueForm::Codes { numbers, dictionary, codes } => {
                let (known, mut ids) = (numbers.len(), vec![0; rows]);
                numbers.number(column, 0, &mut ids);
                let Some(texts) = stored(column).filter(|_| numbers.len() <= MAX_CODES) else { return false };
                dictionary.extend_rows(texts, &key_table::first_rows(&ids, known..numbers.len()));
                codes.extend(ids.iter().map(|id| *id as u8));
                true
            }
        }
    }

    fn gather(&self, rows: &[u32]) -> FrameColumn {
        match self {
            ValueForm::Plain(column) => column.gather(rows),
            ValueForm::Offsets { kind, base, offsets } => {
                let numbers = rows.iter().map(|row| base.wrapping_add(i64::from(offsets[*row as usize])));
                match *kind {
                    NumberKind::Long => Column::Long(numbers.collect()).into(),
                    NumberKind::Instant => Column::Instant(numbers.collect()).into(),
                    NumberKind::Ref => Column::Ref(numbers.map(|id| id as u64).collect()).into(),
                    NumberKind::Decimal(scale) => FrameColumn::Decimals(
                        numbers.map(|digits| Decimal::new(digits, scale).unwrap_or_default()).collect(),
                    ),
                }
            }
            ValueForm::Codes { dictionary, codes, .. } => {
                let picked: Vec<u32> = rows.iter().map(|row| u32::from(codes[*row as usize])).collect();
                dictionary.gather(&picked).into()
            }
        }
    }
}

fn stored(column: &FrameColumn) -> Option<&Column> {
    if let FrameColumn::Data(DatumColumn::Stored(column)) = column { Some(column) } else { None }
}

/// Appends the offsets of `numbers` from `base`, or nothing unless all of them fit.
fn append_offsets(offsets: &mut Vec<u32>, base: i64, numbers: impl Iterator<Item = i64> + Clone) -> bool {
    let wide = numbers.map(|number| number.wrapping_sub(base) as u64);
    let fits = wide.clone().fold(0, |all, offset| all | offset) <= u64::from(u32::MAX);
    if fits {
        offsets.extend(wide.map(|offset| offset as u32));
    }
    fits
}
