//! The data sources of patterns. One trait has four implementations: a database value, a range of log events, the
//! transaction table and a relation.
//!
//! A pattern is evaluated either as a *scan* of all rows that match its fixed positions, or as a *lookup* of a sorted
//! set of keys in one position. Both work with any subset of fixed positions. If a source does not support a lookup,
//! the engine builds a hash table from a scan instead. Sources keep no state between calls.

use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use annals_db::{Attribute, Db, Direction, Index, Range, Value};
use annals_edn::{Code, Error};
use smallvec::SmallVec;

use crate::batches::frame::FrameColumn;
use crate::syntax::ast::SourceId;
use crate::values::datum::{Datum, DatumColumn};
use crate::values::variable::VarId;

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

/// One item per position of a pattern. The five positions of a database pattern need no allocation.
pub(crate) type ByPosition<T> = SmallVec<T, 5>;

/// The default value for each of `positions` positions.
pub(crate) fn none<T: Default>(positions: usize) -> ByPosition<T> {
    match positions {
        5 => ByPosition::inline::<5>(Default::default()),
        _ => (0..positions).map(|_| T::default()).collect(),
    }
}

/// A request to read from a source.
#[derive(Clone, Debug)]
pub(crate) struct ScanRequest {
    /// the attribute, where it is known
    pub attribute: Option<Arc<Attribute>>,
    /// the positions that are constant for the whole scan, unresolved
    pub fixed: ByPosition<Option<Datum>>,
    /// positions whose values are wanted
    pub wanted: ByPosition<bool>,
    /// which index
    pub index: Index,
    /// whether the order of that index matters, or the log is read instead
    pub reading: Reading,
    /// bounds of the value
    pub bounds: (Bound<Value>, Bound<Value>),
    /// the fixed value comes from a variable, so it is compared as is rather than resolved as an identifier
    pub identity: bool,
    /// rows before this value of the index's leading free component may be skipped
    pub start: Option<Datum>,
    /// the caller reads all rows, so their segments can be fetched together
    pub is_complete: bool,
    /// restricts the scan to one of the parts from [`Source::split`]
    pub part: Option<Box<Range>>,
    /// a position, and the entity ids outside of which its rows may be skipped
    pub window: Option<(usize, RangeInclusive<u64>)>,
}

/// How a database produces the rows of a scan.
#[derive(Clone, Debug)]
pub(crate) enum Reading {
    /// in the order of the index
    InOrder,
    /// from the index, in any order
    AnyOrder,
    /// from these transactions of the log, in their order
    Log(RangeInclusive<u64>),
}

/// Rows by position; positions that were not wanted are `None`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields {
    /// the row count
    pub rows: usize,
    /// by position
    pub cols: Vec<Option<FrameColumn>>,
}

impl Fields {
    /// Takes the column of a requested position. An empty result may have no columns.
    pub(crate) fn take(&mut self, position: usize) -> Result<FrameColumn, Error> {
        let column = self.cols.get_mut(position).and_then(Option::take);
        let column = column.or_else(|| (self.rows == 0).then(|| FrameColumn::Data(DatumColumn::empty())));
        column.ok_or_else(|| Error::new(Code::Internal, "a data source did not return a requested column"))
    }
}

/// The matches of a lookup: row `i` belongs to key number `input[i]`, ascending.
#[derive(Clone, Debug, Default)]
pub(crate) struct FoundRows {
    /// the key index of each row
    pub input: Vec<u32>,
    /// the rows
    pub fields: Fields,
}

/// Batches of a scan.
pub(crate) trait Cursor {
    /// The next rows; `None` at the end. A batch may be empty.
    fn next(&mut self) -> Result<Option<Fields>, Error>;
}

/// A cursor of any source.
pub(crate) type BoxedCursor<'a> = Box<dyn Cursor + Send + 'a>;

/// A data source that patterns are evaluated on.
pub(crate) trait Source<'a> {
    /// All rows that match `request`, in the order of its index.
    fn scan(&self, request: &ScanRequest) -> Result<Box<dyn Cursor + Send + 'a>, Error>;

    /// As [`Source::scan`], in `direction` and in growing batches, the first of which has about `first_rows` rows.
    fn scan_from(
        &self,
        _: &ScanRequest,
        _: Direction,
        _first_rows: usize,
    ) -> Result<Box<dyn Cursor + Send + 'a>, Error> {
        Err(Error::new(Code::Internal, "the data source has no order"))
    }

    /// The rows that have one of `keys` (distinct, ascending in index order) in position `by`; `None` if this source
    /// does not support the lookup.
    fn lookup(
        &self,
        request: &ScanRequest,
        by: usize,
        keys: &DatumColumn,
    ) -> Result<Option<FoundRows>, Error>;

    /// As [`Source::lookup`] for ascending entity ids, if their matches are better read in batches. Those of one id
    /// follow each other, and include position `by`.
    fn scan_keys(&self, _: &ScanRequest, _by: usize, _ids: &[u64]) -> Result<Option<BoxedCursor<'a>>, Error> {
        Ok(None)
    }

    /// Splits a scan into parts of about `rows` rows. Empty if it cannot be split.
    fn split(&self, _: &ScanRequest, _rows: usize) -> Result<Vec<Range>, Error> {
        Ok(Vec::new())
    }

    /// An upper bound on the matches of a lookup that may have many. Intended for few keys.
    fn weight(&self, _: &ScanRequest, _: usize, _: &DatumColumn) -> Result<u64, Error> {
        Ok(0)
    }
}

/// The sources of one run, by number.
#[derive(Clone)]
pub(crate) struct QuerySources<'a> {
    /// by source number
    pub kinds: Vec<SourceKind<'a>>,
    /// a variable, and the entity ids outside of which the caller discards its rows
    pub window: Option<(VarId, RangeInclusive<u64>)>,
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
    /// The [`ScanRequest::window`] of a pattern with these terms.
    pub(crate) fn window_of(&self, terms: &[Option<VarId>]) -> Option<(usize, RangeInclusive<u64>)> {
        let (var, ids) = self.window.as_ref()?;
        Some((terms.iter().position(|term| *term == Some(*var))?, ids.clone()))
    }

    /// True if the reads of a database are recorded.
    pub(crate) fn are_recorded(&self) -> bool {
        self.kinds.iter().any(|kind| matches!(kind, SourceKind::Database(db) if db.0.is_recorded()))
    }

    /// The database, if it is one.
    pub(crate) fn database(&self, source: SourceId) -> Option<&'a Db> {
        match self.kinds.get(source.0 as usize) {
            Some(SourceKind::Database(db)) => Some(db.0),
            _ => None,
        }
    }

    /// The estimated cardinality of a source other than a database.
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
