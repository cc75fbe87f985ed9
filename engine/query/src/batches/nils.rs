//! Columns with missing values, and conversions between them and typed columns.

use crate::batches::frame::{FrameColumn, append_col, selected};
use crate::batches::identity::{packed, shared_tuples};
use crate::batches::key_table::NONE;
use crate::values::datum::{Datum, DatumColumn};

/// A column in which some rows are nil, and the others keep their type.
#[derive(Clone, Debug)]
pub(crate) struct OptionalColumn {
    /// the rows that are not nil, in their order
    pub values: FrameColumn,
    count: u32,
    /// by row: an index into `values`, or [`NONE`]
    pub places: Vec<u32>,
}

impl OptionalColumn {
    /// A column of `rows` values, of which none is nil.
    pub(super) fn full(values: FrameColumn, rows: usize) -> OptionalColumn {
        OptionalColumn { values, count: rows as u32, places: (0..rows as u32).collect() }
    }

    /// The `rows` of `values`, with nil in place of [`NONE`].
    fn of(values: &FrameColumn, mut rows: Vec<u32>) -> FrameColumn {
        let (mut present, mut count) = (vec![0; rows.len()], 0);
        // Without branches, because nils are unpredictable.
        for row in &mut rows {
            present[count as usize] = *row;
            let is_present = u32::from(*row != NONE);
            *row = count | is_present.wrapping_sub(1);
            count += is_present;
        }
        let values = match count {
            0 => FrameColumn::Data(DatumColumn::empty()),
            _ => values.gather(&present[..count as usize]),
        };
        match count as usize == rows.len() {
            true => values,
            false => FrameColumn::Optional(Box::new(OptionalColumn { values, count, places: rows })),
        }
    }

    pub(super) fn gather(&self, rows: &[u32]) -> FrameColumn {
        OptionalColumn::of(&self.values, rows.iter().map(|row| self.places[*row as usize]).collect())
    }

    pub(super) fn append(&mut self, other: OptionalColumn) {
        if other.count > 0 {
            append_col(&mut self.values, self.count as usize, other.values, other.count as usize);
        }
        self.places.extend(other.places.iter().map(|place| place.saturating_add(self.count)));
        self.count += other.count;
    }

    /// The index of `row` in `values`, unless it is nil.
    pub(crate) fn place(&self, row: usize) -> Option<usize> {
        (self.places[row] != NONE).then(|| self.places[row] as usize)
    }

    pub(crate) fn has_values(&self) -> bool {
        self.count > 0
    }

    pub(super) fn get(&self, row: usize) -> Datum {
        self.place(row).map_or(Datum::Nil, |place| self.values.get(place))
    }
}

/// The `rows` of `col`, with `default` in place of [`NONE`].
pub(crate) fn gather_or(col: &FrameColumn, rows: &[u32], default: &Datum) -> FrameColumn {
    match col {
        _ if col.is_data() && !rows.contains(&NONE) => col.gather(rows),
        _ if *default == Datum::Nil && (is_typed(col) || rows.iter().all(|row| *row == NONE)) => {
            OptionalColumn::of(col, rows.to_vec())
        }
        _ => {
            let value = |row: &u32| if *row == NONE { default.clone() } else { col.get(*row as usize) };
            typed(FrameColumn::Data(DatumColumn::Any(rows.iter().map(value).collect())))
        }
    }
}

/// A column of `count` rows that has `values` in its `rows`, which ascend, and nil in the others.
pub(crate) fn spread(
    values: FrameColumn,
    rows: impl ExactSizeIterator<Item = usize>,
    count: usize,
) -> FrameColumn {
    let present = rows.len();
    if present == count && values.is_data() {
        return values;
    }
    let mut places = vec![NONE; count];
    rows.zip(0..).for_each(|(row, place)| places[row] = place);
    match is_typed(&values) && present > 0 {
        true => FrameColumn::Optional(Box::new(OptionalColumn { values, count: present as u32, places })),
        false => gather_or(&values, &places, &Datum::Nil),
    }
}

/// The `rows` of `col`, which ascend. It copies all values at once if they are exactly the rows that are not nil.
pub(crate) fn only_rows(col: &FrameColumn, rows: &[u32]) -> FrameColumn {
    match col {
        FrameColumn::Optional(optional)
            if optional.count as usize == rows.len()
                && rows.iter().all(|row| optional.places[*row as usize] != NONE) =>
        {
            optional.values.clone()
        }
        _ => col.gather(rows),
    }
}

/// `col`, whose values are typed, with `default` in place of nil.
pub(crate) fn filled(col: &FrameColumn, default: &Datum) -> FrameColumn {
    let FrameColumn::Optional(optional) = col else { return col.clone() };
    let mut values = optional.values.clone();
    append_col(
        &mut values,
        optional.count as usize,
        packed(DatumColumn::from_data(vec![default.clone()])),
        1,
    );
    values.gather(&Vec::from_iter(optional.places.iter().map(|place| optional.count.min(*place))))
}

/// Whether `col` has a stored value in each row.
pub(super) fn is_typed(col: &FrameColumn) -> bool {
    matches!(col, FrameColumn::Data(DatumColumn::Stored(_)) | FrameColumn::Decimals(_))
}

pub(crate) fn may_have_nil(col: &FrameColumn) -> bool {
    matches!(
        col,
        FrameColumn::Const(Datum::Nil) | FrameColumn::Data(DatumColumn::Any(_)) | FrameColumn::Optional(_)
    )
}

pub(crate) fn is_nil(col: &FrameColumn, row: usize) -> bool {
    match col {
        FrameColumn::Data(DatumColumn::Any(items)) => matches!(items[row], Datum::Nil),
        FrameColumn::Optional(optional) => optional.place(row).is_none(),
        _ => matches!(col, FrameColumn::Const(Datum::Nil)),
    }
}

/// The rows of `col` that are not nil; `None` if that is all of them.
pub(crate) fn present_rows(col: &FrameColumn) -> Option<Vec<u32>> {
    match col {
        FrameColumn::Const(Datum::Nil) => Some(Vec::new()),
        FrameColumn::Data(DatumColumn::Any(items)) => {
            Some(selected(items.iter().map(|item| !matches!(item, Datum::Nil))))
        }
        FrameColumn::Optional(optional) => Some(selected(optional.places.iter().map(|place| *place != NONE))),
        _ => None,
    }
}

/// The values of `col` in its [`present_rows`], with a type if they can be stored.
pub(crate) fn present_values(col: &FrameColumn, present: &[u32]) -> FrameColumn {
    match col {
        FrameColumn::Optional(optional) => optional.values.clone(),
        _ => typed(col.gather(present)),
    }
}

/// `col` with a type, if all its values can be stored.
pub(crate) fn typed(col: FrameColumn) -> FrameColumn {
    match col {
        FrameColumn::Data(DatumColumn::Any(items)) => packed(shared_tuples(items)),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use annals_db::{Column, Value, split_mix};

    use super::*;
    use crate::batches::key_table::hash_rows;
    use crate::batches::sort::{self, SortKey};

    /// Compares a column that is built from random parts with an untyped one.
    #[test]
    fn an_optional_column_behaves_like_its_values() {
        let texts = DatumColumn::from_data(["", "b", "a"].map(|it| Value::String(it.into()).into()).to_vec());
        let sources: [FrameColumn; 2] =
            [Column::Long(vec![i64::MAX, 3, i64::MIN]).into(), FrameColumn::Data(texts)];
        for mut state in annals_seeds::seeds(0..200) {
            let mut below = |n: u64| split_mix::next(&mut state) % n;
            let (source, mut col, mut items) = (&sources[below(2) as usize], FrameColumn::Absent, Vec::new());
            for _ in 0..=below(5) {
                let nils = below(3);
                let rows = Vec::from_iter(
                    (0..=below(20)).map(|_| if below(2) < nils { NONE } else { below(3) as u32 }),
                );
                append_col(&mut col, items.len(), gather_or(source, &rows, &Datum::Nil), rows.len());
                items.extend(
                    rows.iter().map(|row| if *row == NONE { Datum::Nil } else { source.get(*row as usize) }),
                );
            }
            let (rows, untyped) = (items.len(), FrameColumn::Data(DatumColumn::Any(items.clone())));
            assert!(!matches!(col, FrameColumn::Data(DatumColumn::Any(_))));
            assert_eq!(hash_rows(&[&col], 0..rows), hash_rows(&[&untyped], 0..rows));
            let key = SortKey { nil_is_greatest: below(2) == 0, ..SortKey::compared(0, below(2) == 0) };
            let sorted = |col: &FrameColumn| {
                let order =
                    sort::sorted(std::slice::from_ref(col), rows, &[key], false, &|_| Ok(())).unwrap();
                let col = col.gather(&order);
                Vec::from_iter((0..rows).map(|row| col.get(row)))
            };
            assert_eq!(sorted(&col), sorted(&untyped));
            assert_eq!(Vec::from_iter((0..rows).map(|row| col.get(row))), items);
        }
    }
}
