//! The result of a live query or pull.

use std::sync::Arc;

use annals_edn::{Code, Edn, Error};
use annals_wire::v1;

use super::list::{List, without};
use crate::Result;
use crate::answer::Shape;
use crate::results::{Row, rows_of};

/// The rows of a query or a pull, in the order in which a normal read returns them. Cloning takes constant time.
#[derive(Clone, Debug, Default)]
pub struct Rows {
    header: Arc<v1::ResultHeader>,
    list: List<Row>,
}

/// The difference between two versions of [`Rows`]. A row that has only moved is in neither list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowsChange {
    /// The rows that only the old version has, in its order.
    pub removed: Vec<Row>,
    /// The rows that only the new version has, in its order.
    pub added: Vec<Row>,
}

impl Rows {
    pub(super) fn new(header: v1::ResultHeader) -> Rows {
        Rows { header: Arc::new(header), list: List::default() }
    }

    /// The shape and the columns.
    #[must_use]
    pub fn header(&self) -> &v1::ResultHeader {
        &self.header
    }

    /// The number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// Whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The row at `index`.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<&Row> {
        self.list.get(self.list.position(index))
    }

    /// The rows in order.
    pub fn iter(&self) -> impl Iterator<Item = &Row> {
        self.list.iter().map(Arc::as_ref)
    }

    /// All rows as one value in the shape of the find spec, like [`Results::answer`](crate::Results::answer).
    #[must_use]
    pub fn answer(&self) -> Edn {
        let shape = Shape::of(&self.header);
        shape.answer(self.iter().map(|row| shape.row(row.clone())).collect())
    }

    /// The difference from `old`, or `None` if both have the same rows in the same order.
    #[must_use]
    pub fn change_since(&self, old: &Rows) -> Option<RowsChange> {
        let (before, after) = self.list.unshared(&old.list);
        let owned = |rows: Vec<&Arc<Row>>| rows.into_iter().map(|row| Row::clone(row)).collect::<Vec<_>>();
        let (removed, added) = (owned(without(&before, &after)), owned(without(&after, &before)));
        let is_same = removed.is_empty()
            && added.is_empty()
            && (before.is_empty() || self.list.iter().eq(old.list.iter()));
        (!is_same).then_some(RowsChange { removed, added })
    }

    /// Applies a message of the live protocol, for callers of [`Client::live_call`](crate::Client::live_call).
    ///
    /// # Errors
    /// `INTERNAL` if it is not a change of these rows.
    pub fn apply_change(&mut self, change: &v1::LiveChange) -> Result<()> {
        if change.reset || !change.error.is_empty() {
            *self = Rows::new(change.header.clone().unwrap_or_default());
        }
        self.apply(&change.splices, change.rows.as_ref().map_or(Ok(Vec::new()), rows_of)?)
    }

    /// Applies the splices of a change, which take their rows from `inserted`.
    pub(super) fn apply(&mut self, splices: &[v1::Splice], inserted: Vec<Row>) -> Result<()> {
        let mut inserted = inserted.into_iter();
        for splice in splices {
            let (at, removed, count) =
                (splice.at as usize, splice.removed as usize, splice.inserted as usize);
            if at.saturating_add(removed) > self.len() || count > inserted.len() {
                return Err(Error::new(Code::Internal, "a change does not fit the subscription's result"));
            }
            self.list.splice(self.list.position(at), removed, inserted.by_ref().take(count));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(values: &[i64]) -> Vec<Row> {
        values.iter().map(|value| vec![Edn::long(*value)]).collect()
    }

    fn result(values: &[i64]) -> Rows {
        let mut result = Rows::default();
        result
            .apply(&[v1::Splice { at: 0, removed: 0, inserted: values.len() as u32 }], rows(values))
            .unwrap();
        result
    }

    #[test]
    fn results_without_shared_rows_are_compared_by_value_and_order() {
        let old = result(&[1, 2, 2, 3]);
        assert_eq!(result(&[1, 2, 2, 3]).change_since(&old), None);
        assert_eq!(result(&[3, 2, 2, 1]).change_since(&old), Some(RowsChange::default()));
        let change = RowsChange { removed: rows(&[2]), added: rows(&[4]) };
        assert_eq!(result(&[1, 2, 3, 4]).change_since(&old), Some(change));
    }

    #[test]
    fn a_splice_outside_the_result_is_an_error() {
        for (at, removed, inserted) in [(3, 0, 0), (1, 2, 0), (0, 0, 1)] {
            assert!(result(&[1, 2]).apply(&[v1::Splice { at, removed, inserted }], Vec::new()).is_err());
        }
    }
}
