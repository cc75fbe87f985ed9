//! Keys of two columns with repeated strings, such as an entity and a state. Each string is replaced by its id in a
//! dictionary, so that the keys are hashed and compared as pairs of integers.

use std::ops::Range;

use annals_db::Column;

use super::{KeyTable, ints};
use crate::batches::frame::FrameColumn;
use crate::batches::text_places::{TextPlaces, texts};

/// The dictionaries and the pairs of a table.
#[derive(Clone, Debug)]
pub(super) struct CodedPairs {
    /// `None` for a column that is used as it is
    dictionaries: [Option<KeyTable>; 2],
    pairs: KeyTable,
}

impl CodedPairs {
    /// An empty table, if each of two columns has integers or repeated strings in `rows`.
    pub(super) fn suited_to(cols: &[&FrameColumn], rows: &Range<usize>) -> Option<CodedPairs> {
        /// The number of rows that show whether strings repeat.
        const SAMPLE: usize = 2048;
        let sample = rows.start as u32..rows.end.min(rows.start + SAMPLE) as u32;
        let dictionary = |col: &FrameColumn| match ints(col) {
            Some(_) => Some(None),
            None => TextPlaces::of(texts(col)?, sample.clone()).map(|_| Some(KeyTable::new(1))),
        };
        let [x, y] = cols else { return None };
        Some(CodedPairs { dictionaries: [dictionary(x)?, dictionary(y)?], pairs: KeyTable::new(2) })
    }

    /// Inserts the keys of `rows`, and returns their ids.
    pub(super) fn insert(&mut self, cols: &[&FrameColumn], rows: Range<usize>) -> Vec<u32> {
        let mut ids = vec![0; rows.len()];
        let [x, y] = [0, 1].map(|at| match &mut self.dictionaries[at] {
            Some(dictionary) => {
                dictionary.number(cols[at], rows.start, &mut ids);
                codes(&ids)
            }
            None => cols[at].slice(rows.clone()),
        });
        self.pairs.insert(&[&x, &y], 0..rows.len(), |row, id, _| ids[row] = id);
        ids
    }

    /// As [`KeyTable::find`]. No pair has the code of an absent string.
    pub(super) fn find(&self, cols: &[&FrameColumn], rows: usize) -> Vec<u32> {
        let [x, y] = [0, 1].map(|at| Some(codes(&self.dictionaries[at].as_ref()?.find(&[cols[at]], rows))));
        self.pairs.find(&[x.as_ref().unwrap_or(cols[0]), y.as_ref().unwrap_or(cols[1])], rows)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.dictionaries.iter().flatten().map(KeyTable::bytes).sum::<usize>() + self.pairs.heap_bytes()
    }
}

fn codes(ids: &[u32]) -> FrameColumn {
    Column::Long(ids.iter().map(|id| i64::from(*id)).collect()).into()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use annals_db::{TextColumn, split_mix};

    use super::super::{KeyForm, NONE};
    use super::*;
    use crate::values::datum::Datum;

    const ROWS: usize = 400;

    #[test]
    fn pairs_are_numbered_by_first_appearance_when_the_types_of_columns_change() {
        let (mut seed, buffer) = (54, Arc::<[u8]>::from(*b"abcabd"));
        let mut next = move |bound: u64| split_mix::next(&mut seed) % bound;
        for first in [[0, 2], [3, 0], [2, 3]].repeat(10) {
            let (mut table, mut known) = (KeyTable::new(2), Vec::<[Datum; 2]>::new());
            for batch in 0..4 {
                let [x, y] = first.map(|usual| -> FrameColumn {
                    let kind = if batch > 0 && next(3) == 0 { next(4) } else { usual };
                    let mut texts = TextColumn::default();
                    let shared = texts.share(&buffer);
                    (0..ROWS).for_each(|_| texts.push_shared(shared, next(2 + batch) as u32, 2));
                    let numbers = (0..ROWS).map(|_| next(9) as i64).collect();
                    [Column::Long(numbers), Column::Boolean(vec![true; ROWS])]
                        .into_iter()
                        .chain([Column::String(texts.clone()), Column::Keyword(texts)])
                        .nth(kind as usize)
                        .unwrap()
                        .into()
                });
                let key = |row| [x.get(row), y.get(row)];
                let id = |known: &[_], row| known.iter().position(|it| *it == key(row)).map(|id| id as u32);
                let expected: Vec<u32> = (0..ROWS).map(|row| id(&known, row).unwrap_or(NONE)).collect();
                assert_eq!(table.find(&[&x, &y], ROWS), expected);
                table.insert(&[&x, &y], next(50) as usize..ROWS, |row, found, is_new| {
                    assert_eq!(is_new, id(&known, row).is_none());
                    known.extend(is_new.then(|| key(row)));
                    assert_eq!(Some(found), id(&known, row));
                });
                assert!(matches!(table.form, KeyForm::Coded(_)));
                assert_eq!(table.len(), known.len());
            }
        }
    }
}
