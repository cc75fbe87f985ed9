//! The data sources of patterns. One trait has four implementations: a database value, a range of log events, the
//! transaction table and a relation.
//!
//! A pattern is evaluated either as a *scan* of all rows that match its fixed positions, or as a *lookup* of a sorted
//! set of keys in one position. Both work with any subset of fixed positions. If a source does not support a lookup,
//! the engine builds a hash table from a scan instead. Sources keep no state between calls.

use std::ops::Bound;
use std::sync::Arc;

use annals_db::{Attribute, Db, Index, Range, Value};
use annals_edn::{Code, Error};
use smallvec::SmallVec;

use crate::batches::frame::FrameColumn;
use crate::syntax::ast::SourceId;
use crate::values::datum::{Datum, DatumColumn};

pub(crate) mod database;
pub(crate) mod log;
pub(crate) mod relation;

pub(crate) use database::Database;
pub(crate) use relation::Relation;

/// Positions of a database pattern.
pub(crate) const E: usize = 0;
/// attribute
pub(crate) const A: usize = 1;
/// value
pub(crate) const V: usize = 2;
/// transaction entity
pub(crate) const TX: usize = 3;
/// asserted or retracted
pub(crate) const OP: usize = 4;

/// Something for each position of a pattern; those of a database have room without an allocation.
pub(crate) type ByPosition<T> = SmallVec<[T; 5]>;

/// The default for each of so many positions.
pub(crate) fn none<T: Default>(positions: usize) -> ByPosition<T> {
    match positions {
        5 => ByPosition::from_buf(Default::default()),
        _ => (0..positions).map(|_| T::default()).collect(),
    }
}

/// What is read.
#[derive(Clone, Debug)]
pub(crate) struct ScanRequest {
    /// the attribute, where it is known
    pub attribute: Option<Arc<Attribute>>,
    /// positions with one value for the whole scan, as the query gives it
    pub fixed: ByPosition<Option<Datum>>,
    /// positions whose values are wanted
    pub wanted: ByPosition<bool>,
    /// which index
    pub index: Index,
    /// bounds of the value
    pub bounds: (Bound<Value>, Bound<Value>),
    /// the fixed value is what a variable holds: it is compared, not read as an identifier
    pub identity: bool,
    /// rows before this value of the index's leading free component may be left out
    pub start: Option<Datum>,
    /// only this one of the parts that [`Source::split`] made of it
    pub part: Option<Box<Range>>,
}

/// Rows by position; positions that were not wanted are `None`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields {
    /// how many rows
    pub rows: usize,
    /// by position
    pub cols: Vec<Option<FrameColumn>>,
}

impl Fields {
    /// Takes the column of a position that was wanted. Without rows there may be none.
    pub(crate) fn take(&mut self, position: usize) -> Result<FrameColumn, Error> {
        let column = self.cols.get_mut(position).and_then(Option::take);
        let column = column.or_else(|| (self.rows == 0).then(|| FrameColumn::Data(DatumColumn::empty())));
        column.ok_or_else(|| Error::new(Code::Internal, "a data source did not return a requested column"))
    }
}

/// What a look-up found: row `i` belongs to key number `input[i]`, ascending.
#[derive(Clone, Debug, Default)]
pub(crate) struct FoundRows {
    /// numbers of keys
    pub input: Vec<u32>,
    /// the rows
    pub fields: Fields,
}

/// Batches of a scan.
pub(crate) trait Cursor {
    /// The next rows; `None` at the end. A batch may be empty.
    fn next(&mut self) -> Result<Option<Fields>, Error>;
}

/// A source of patterns.
pub(crate) trait Source<'a> {
    /// Everything that `request` leaves, in the order of its index.
    fn scan(&self, request: &ScanRequest) -> Result<Box<dyn Cursor + Send + 'a>, Error>;

    /// The rows with each of `keys` (distinct, ascending in index order) in position `by`; `None` when this source
    /// has no such look-up.
    fn lookup(
        &self,
        request: &ScanRequest,
        by: usize,
        keys: &DatumColumn,
    ) -> Result<Option<FoundRows>, Error>;

    /// A scan in parts of about `rows` rows; none where it cannot be cut.
    fn split(&self, _: &ScanRequest, _rows: usize) -> Result<Vec<Range>, Error> {
        Ok(Vec::new())
    }

    /// At most how many rows a look-up would find, if they can be many; for few keys.
    fn weight(&self, _: &ScanRequest, _: usize, _: &DatumColumn) -> Result<u64, Error> {
        Ok(0)
    }
}

/// The sources of one run, by number.
#[derive(Clone)]
pub(crate) struct QuerySources<'a> {
    /// a database or a relation each
    pub kinds: Vec<SourceKind<'a>>,
}

/// One source of a run.
#[derive(Clone)]
pub(crate) enum SourceKind<'a> {
    /// a database value
    Database(Database<'a>),
    /// a relation
    Relation(Arc<Relation>),
    /// a range of events
    Events(log::Events<'a>),
    /// a range of the transaction table
    Transactions(log::Transactions<'a>),
}

impl<'a> QuerySources<'a> {
    /// The database, if it is one.
    pub(crate) fn database(&self, source: SourceId) -> Option<&'a Db> {
        match self.kinds.get(source.0 as usize) {
            Some(SourceKind::Database(db)) => Some(db.0),
            _ => None,
        }
    }

    /// About how many rows a source other than a database has.
    pub(crate) fn rows(&self, source: SourceId) -> f64 {
        match self.kinds.get(source.0 as usize) {
            Some(SourceKind::Relation(relation)) => relation.rows as f64,
            Some(SourceKind::Events(events)) => events.end.0.saturating_sub(events.start.0) as f64 * 10.0,
            Some(SourceKind::Transactions(table)) => table.end.0.saturating_sub(table.start.0) as f64,
            _ => 0.0,
        }
    }

    /// The source as something to scan.
    pub(crate) fn get(&self, source: SourceId) -> Option<&(dyn Source<'a> + 'a)> {
        Some(match self.kinds.get(source.0 as usize)? {
            SourceKind::Database(db) => db,
            SourceKind::Relation(relation) => relation,
            SourceKind::Events(events) => events,
            SourceKind::Transactions(table) => table,
        })
    }

    /// The relation, if it is one.
    pub(crate) fn relation(&self, source: SourceId) -> Option<&Arc<Relation>> {
        match self.kinds.get(source.0 as usize) {
            Some(SourceKind::Relation(relation)) => Some(relation),
            _ => None,
        }
    }
}
