//! The rows to read from a column: a range, which is decoded in bulk, or a list.

use std::ops::Range;

/// Rows of a column, in the order in which they are read.
#[derive(Clone, Debug)]
pub(crate) enum Selection<'a> {
    Range(Range<usize>),
    /// `origin` is subtracted from each of `rows`
    List {
        rows: &'a [u32],
        origin: usize,
    },
}

impl<'a> Selection<'a> {
    pub(crate) fn list(rows: &'a [u32]) -> Selection<'a> {
        Selection::List { rows, origin: 0 }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self {
            Selection::Range(rows) => rows.len(),
            Selection::List { rows, .. } => rows.len(),
        }
    }

    pub(crate) fn first(&self) -> Option<usize> {
        match self {
            Selection::Range(rows) => rows.clone().next(),
            Selection::List { rows, origin } => rows.first().map(|row| *row as usize - origin),
        }
    }

    /// The same rows, counted from row `first`.
    #[inline]
    pub(crate) fn relative_to(&self, first: usize) -> Selection<'a> {
        match *self {
            Selection::Range(ref rows) => Selection::Range(rows.start - first..rows.end - first),
            Selection::List { rows, origin } => Selection::List { rows, origin: origin + first },
        }
    }

    /// The rows before row `end`, which must come first, and the others.
    pub(crate) fn split_at(&self, end: usize) -> (Selection<'a>, Selection<'a>) {
        match *self {
            Selection::Range(ref rows) => {
                let middle = end.min(rows.end);
                (Selection::Range(rows.start..middle), Selection::Range(middle..rows.end))
            }
            Selection::List { rows, origin } => {
                let (head, tail) = rows.split_at(rows.partition_point(|row| *row as usize - origin < end));
                (Selection::List { rows: head, origin }, Selection::List { rows: tail, origin })
            }
        }
    }

    #[inline]
    pub(crate) fn for_each(&self, mut visit: impl FnMut(usize)) {
        match self {
            Selection::Range(rows) => rows.clone().for_each(visit),
            Selection::List { rows, origin } => rows.iter().for_each(|row| visit(*row as usize - origin)),
        }
    }

    /// Appends `value` of each row to `out`.
    #[inline]
    pub(crate) fn map_into<T>(&self, out: &mut Vec<T>, value: impl Fn(usize) -> T) {
        match *self {
            Selection::Range(ref rows) => out.extend(rows.clone().map(value)),
            Selection::List { rows, origin } => {
                out.extend(rows.iter().map(|row| value(*row as usize - origin)))
            }
        }
    }

    /// Appends the selected rows of `column` to `out`.
    #[inline]
    pub(crate) fn copy_into<T: Clone>(&self, column: &[T], out: &mut Vec<T>) {
        match self {
            Selection::Range(rows) => out.extend_from_slice(&column[rows.clone()]),
            Selection::List { .. } => self.map_into(out, |row| column[row].clone()),
        }
    }
}
