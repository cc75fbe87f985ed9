//! Encodes values of fixed size as machine words that are equal exactly if the values are identical.

use annals_db::{Column, Decimal, ValueRef};

use super::equal_word;
use crate::batches::frame::FrameColumn;
use crate::values::datum::DatumColumn::Stored;

/// The number of bits of a decimal's word that hold its scale.
const SCALE_BITS: u32 = 5;

/// A type other than the integers whose values fit in a word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WordType {
    Boolean,
    Instant,
    Double,
    Decimal,
}

impl WordType {
    /// The type of all values in `col`, if it is known from the kind of column.
    pub(super) fn of(col: &FrameColumn) -> Option<WordType> {
        match col {
            FrameColumn::Data(Stored(Column::Boolean(_))) => Some(WordType::Boolean),
            FrameColumn::Data(Stored(Column::Instant(_))) => Some(WordType::Instant),
            FrameColumn::Data(Stored(Column::Double(_))) => Some(WordType::Double),
            FrameColumn::Decimals(_) => Some(WordType::Decimal),
            _ => None,
        }
    }

    /// The word of `value`; `None` if no value of this type is identical to it.
    pub(super) fn word(self, value: &ValueRef<'_>) -> Option<u64> {
        match (self, value) {
            (WordType::Boolean, ValueRef::Boolean(x)) => Some(u64::from(*x)),
            (WordType::Instant, ValueRef::Instant(x)) => Some(*x as u64),
            (WordType::Double, ValueRef::Double(x)) => Some(x.to_bits()),
            (WordType::Decimal, value) => equal_word(value).map(decimal_word),
            _ => None,
        }
    }

    /// Values that are identical to those that `words` encode.
    pub(super) fn column(self, words: impl Iterator<Item = u64>) -> FrameColumn {
        let decimal = |word: u64| Decimal::new(word as i64 >> SCALE_BITS, word as u32 % (1 << SCALE_BITS));
        match self {
            WordType::Boolean => Column::Boolean(words.map(|word| word != 0).collect()).into(),
            WordType::Instant => Column::Instant(words.map(|word| word as i64).collect()).into(),
            WordType::Double => Column::Double(words.map(f64::from_bits).collect()).into(),
            WordType::Decimal => FrameColumn::Decimals(words.filter_map(decimal).collect()),
        }
    }
}

/// The words of `rows`, for a column that has a [`WordType`].
pub(super) fn words(col: &FrameColumn, rows: std::ops::Range<usize>) -> Vec<u64> {
    match col {
        FrameColumn::Data(Stored(Column::Boolean(x))) => x[rows].iter().map(|x| u64::from(*x)).collect(),
        FrameColumn::Data(Stored(Column::Instant(x))) => x[rows].iter().map(|x| *x as u64).collect(),
        FrameColumn::Data(Stored(Column::Double(x))) => x[rows].iter().map(|x| x.to_bits()).collect(),
        FrameColumn::Decimals(x) => x.rows()[rows].iter().map(|x| decimal_word(*x)).collect(),
        _ => Vec::new(),
    }
}

fn decimal_word(decimal: Decimal) -> u64 {
    let least = decimal.normalized();
    (least.digits() << SCALE_BITS) as u64 | u64::from(least.scale())
}

#[cfg(test)]
mod tests {
    use annals_db::{Value, split_mix};

    use super::*;
    use crate::batches::key_table::{KeyTable, NONE};
    use crate::values::datum::{Datum, DatumColumn};

    #[test]
    fn a_large_table_of_strings_finds_its_keys_again() {
        let mut table = KeyTable::new(1);
        for (round, count) in [10_000, 12_000].into_iter().enumerate() {
            let names = (0..count).map(|number| Datum::text(&format!("name {number}"))).collect();
            let col = FrameColumn::Data(DatumColumn::from_data(names));
            table.insert(&[&col], 0..count, |row, id, is_new| {
                assert_eq!((id as usize, is_new), (row, round == 0 || row >= 10_000));
            });
        }
    }

    #[test]
    fn keys_keep_their_numbers_when_the_type_of_column_changes() {
        let mut seed = 38;
        let mut next = move |bound: u64| split_mix::next(&mut seed) % bound;
        for _ in 0..200 {
            let (mut table, mut known, usual) = (KeyTable::new(1), Vec::<Datum>::new(), next(5));
            for _ in 0..4 {
                let kind = if next(4) == 0 { next(5) } else { usual };
                let numbers: Vec<i64> = (0..300).map(|_| next(40) as i64 - 10).collect();
                let decimal = |x: &i64| Decimal::new(x * 5, next(3) as u32).unwrap();
                let mut col: FrameColumn = match kind {
                    0 => Column::Boolean(numbers.iter().map(|x| *x > 0).collect()).into(),
                    1 => Column::Instant(numbers).into(),
                    2 => Column::Double(numbers.iter().map(|x| *x as f64 / 4.0).collect()).into(),
                    3 => FrameColumn::Decimals(numbers.iter().map(decimal).collect()),
                    _ => Column::Long(numbers).into(),
                };
                let values: Vec<Datum> = (0..300).map(|row| col.get(row)).collect();
                if next(5) == 0 {
                    let boxed: Vec<Value> = values.iter().filter_map(Datum::value).cloned().collect();
                    col = FrameColumn::Data(DatumColumn::Stored(Column::Mixed(boxed)));
                }
                let ids = |known: &[Datum]| -> Vec<u32> {
                    let id =
                        |value| known.iter().position(|known| known == value).map_or(NONE, |id| id as u32);
                    values.iter().map(id).collect()
                };
                assert_eq!(table.find(&[&col], 300), ids(&known));
                let mut found = vec![0; 300];
                match next(2) {
                    0 => table.number(&col, 0, &mut found),
                    _ => table.insert(&[&col], 0..300, |row, id, _| found[row] = id),
                }
                for value in &values {
                    if !known.contains(value) {
                        known.push(value.clone());
                    }
                }
                assert_eq!((found, table.len()), (ids(&known), known.len()));
            }
        }
    }
}
