//! Evaluates patterns on the log: a range of events, or the transaction table.
//!
//! Events are the assertions and retractions of the transactions in `start..end`, in log order, with the same positions
//! as a database pattern. The transaction table has one row per transaction, with its entity and its instant. Queries
//! access them through `tx-data` and `tx-ids`. Live queries will read events as the difference between two bases.

use annals_db::LogAhead;
use annals_db::{Column, Db, EntityId, T, ValueType};
use annals_edn::{Code, Error};

use super::{A, Cursor, E, Fields, FoundRows, OP, ScanRequest, Source, TX, V};
use crate::batches::frame::FrameColumn;
use crate::batches::key_table;
use crate::values::datum::{Datum, DatumColumn};

/// Transactions read at a time.
const CHUNK: usize = 256;

/// The datoms of transactions `start..end`.
#[derive(Clone, Copy)]
pub(crate) struct Events<'a> {
    /// the database whose log is read
    pub db: &'a Db,
    /// first transaction
    pub start: T,
    /// one past the last
    pub end: T,
}

/// The rows of the transaction table `start..end`: entity, instant.
#[derive(Clone, Copy)]
pub(crate) struct Transactions<'a> {
    /// the database whose log is read
    pub db: &'a Db,
    /// first transaction
    pub start: T,
    /// one past the last
    pub end: T,
}

struct LogCursor<'a> {
    db: &'a Db,
    next: T,
    end: T,
    request: ScanRequest,
    table: bool,
    ahead: LogAhead,
}

impl<'a> Source<'a> for Events<'a> {
    fn scan(&self, request: &ScanRequest) -> Result<Box<dyn Cursor + Send + 'a>, Error> {
        check_width(request, 5)?;
        let (db, next, end, ahead) = (self.db, self.start, self.end, LogAhead::new(request.is_complete));
        Ok(Box::new(LogCursor { db, next, end, request: request.clone(), table: false, ahead }))
    }

    fn lookup(&self, _: &ScanRequest, _: usize, _: &DatumColumn) -> Result<Option<FoundRows>, Error> {
        Ok(None)
    }
}

impl<'a> Source<'a> for Transactions<'a> {
    fn scan(&self, request: &ScanRequest) -> Result<Box<dyn Cursor + Send + 'a>, Error> {
        check_width(request, 2)?;
        let (db, next, end, ahead) = (self.db, self.start, self.end, LogAhead::new(request.is_complete));
        Ok(Box::new(LogCursor { db, next, end, request: request.clone(), table: true, ahead }))
    }

    fn lookup(&self, _: &ScanRequest, _: usize, _: &DatumColumn) -> Result<Option<FoundRows>, Error> {
        Ok(None)
    }
}

/// Rejects a pattern that has more terms than a row has columns.
fn check_width(request: &ScanRequest, width: usize) -> Result<(), Error> {
    let terms = request.wanted.len();
    if terms <= width {
        return Ok(());
    }
    Err(Error::new(
        Code::InvalidDataSource,
        format!("the pattern has {terms} terms, but the rows have only {width} columns"),
    ))
}

impl LogCursor<'_> {
    fn events(bodies: &[std::sync::Arc<annals_db::TxBody>]) -> Vec<DatumColumn> {
        let (mut e, mut a, mut tx, mut op) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let mut v = Column::Mixed(Vec::new());
        for body in bodies {
            for datom in &body.datoms {
                e.push(datom.e.0);
                a.push(datom.a.entity().0);
                v.push(datom.v.as_ref());
                tx.push(EntityId::of_tx(body.t).0);
                op.push(datom.added);
            }
        }
        let mut cols = vec![DatumColumn::empty(); 5];
        cols[E] = Column::Ref(e).into();
        cols[A] = Column::Ref(a).into();
        cols[V] = v.into();
        cols[TX] = Column::Ref(tx).into();
        cols[OP] = Column::Boolean(op).into();
        cols
    }

    fn rows(bodies: &[std::sync::Arc<annals_db::TxBody>]) -> Vec<DatumColumn> {
        let ids = bodies.iter().map(|body| EntityId::of_tx(body.t).0).collect();
        let mut instants = Column::of(ValueType::Instant);
        bodies.iter().for_each(|body| instants.push(annals_db::ValueRef::Instant(body.instant)));
        vec![Column::Ref(ids).into(), instants.into()]
    }
}

impl Cursor for LogCursor<'_> {
    fn next(&mut self) -> Result<Option<Fields>, Error> {
        if self.next >= self.end {
            return Ok(None);
        }
        self.ahead.advance(self.db, self.next, self.end);
        let bodies = self.db.log(self.next, self.end, CHUNK)?;
        let Some(last) = bodies.last() else { return Ok(None) };
        self.next = T(last.t.0 + 1);
        let cols = if self.table { Self::rows(&bodies) } else { Self::events(&bodies) };
        let cols: Vec<FrameColumn> = cols.into_iter().map(FrameColumn::Data).collect();
        let rows = cols.first().map_or(0, |col| match col {
            FrameColumn::Data(data) => data.len(),
            _ => 0,
        });
        let constant = |datum: &Datum| FrameColumn::Const(datum.clone());
        let fits = |row: &u32| {
            let fixed = self.request.fixed.iter().enumerate();
            fixed
                .filter_map(|(i, datum)| datum.as_ref().map(|datum| (i, datum)))
                .all(|(i, datum)| key_table::identical(&cols[i], *row as usize, &constant(datum), 0))
        };
        let picked: Vec<u32> = (0..rows as u32).filter(fits).collect();
        let wanted = self.request.wanted.iter().enumerate();
        let cols = wanted.map(|(i, wanted)| match &cols[i] {
            col if *wanted && col.is_data() => Some(col.gather(&picked)),
            _ => None,
        });
        Ok(Some(Fields { rows: picked.len(), cols: cols.collect() }))
    }
}
