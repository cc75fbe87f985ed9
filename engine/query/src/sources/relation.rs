//! Evaluates patterns on an input relation: a collection of tuples, or a map as key-value pairs.

use std::sync::Arc;

use annals_edn::{Code, Error};

use super::{Cursor, Fields, FoundRows, ScanRequest, Source};
use crate::batches::frame::FrameColumn;
use crate::batches::key_table;
use crate::values::datum::{Datum, DatumColumn};

/// Rows of equal width, in columnar form.
#[derive(Clone, Debug)]
pub(crate) struct Relation {
    /// the row count
    pub rows: usize,
    /// by position
    pub cols: Vec<DatumColumn>,
    /// the original value
    pub datum: Datum,
}

impl Relation {
    /// Creates a relation from a collection of tuples, truncated to the width of the shortest.
    ///
    /// # Errors
    /// `INVALID_DATA_SOURCE` if `datum` is not a collection of tuples.
    pub(crate) fn new(datum: &Datum) -> Result<Relation, Error> {
        let refuse = || {
            Error::new(
                Code::InvalidDataSource,
                "a data source must be a database, a collection of tuples or a map",
            )
        };
        let rows = datum.items().ok_or_else(refuse)?;
        let rows: Option<Vec<Vec<Datum>>> = rows.iter().map(Datum::items).collect();
        let rows = rows.ok_or_else(refuse)?;
        let width = rows.iter().map(Vec::len).min().unwrap_or(0);
        let column = |i: usize| DatumColumn::from_data(rows.iter().map(|row| row[i].clone()).collect());
        Ok(Relation { rows: rows.len(), cols: (0..width).map(column).collect(), datum: datum.clone() })
    }
}

struct RelationCursor(Option<Fields>);

impl<'a> Source<'a> for Arc<Relation> {
    fn scan(&self, request: &ScanRequest) -> Result<Box<dyn Cursor + Send + 'a>, Error> {
        let width = self.cols.len();
        if request.wanted.len() > width && self.rows > 0 {
            let message = format!(
                "the pattern has {} terms, but the tuples have only {width} elements",
                request.wanted.len()
            );
            return Err(Error::new(Code::InvalidDataSource, message));
        }
        let fixed: Vec<(usize, FrameColumn)> = request
            .fixed
            .iter()
            .enumerate()
            .filter_map(|(i, datum)| datum.clone().map(|datum| (i, FrameColumn::Const(datum))))
            .collect();
        let column = |i: usize| FrameColumn::Data(self.cols[i].clone());
        let tested: Vec<(FrameColumn, FrameColumn)> = match self.rows {
            0 => Vec::new(),
            _ => fixed.into_iter().map(|(i, datum)| (column(i), datum)).collect(),
        };
        let fits =
            |row: &u32| tested.iter().all(|(col, datum)| key_table::identical(col, *row as usize, datum, 0));
        let rows: Vec<u32> = (0..self.rows as u32).filter(fits).collect();
        let wanted = request.wanted.iter().enumerate();
        let cols = wanted.map(|(i, wanted)| match self.cols.get(i) {
            Some(col) if *wanted => Some(FrameColumn::Data(col.gather(&rows))),
            _ => None,
        });
        let fields = Fields { rows: rows.len(), cols: cols.collect() };
        Ok(Box::new(RelationCursor(Some(fields))))
    }

    fn lookup(&self, _: &ScanRequest, _: usize, _: &DatumColumn) -> Result<Option<FoundRows>, Error> {
        Ok(None)
    }
}

impl Cursor for RelationCursor {
    fn next(&mut self) -> Result<Option<Fields>, Error> {
        Ok(self.0.take().filter(|fields| fields.rows > 0))
    }
}
