//! Transactions as values, and a reader of the log that holds one at a time.

use std::collections::HashSet;

use annals_client::{Edn, Results, Row};
use annals_edn::{Error, Keyword, Node};
use annals_wire::v1::TimePoint;
use annals_wire::v1::time_point::Point;

use crate::export::reader::Reader;

/// The attribute that holds the time of a transaction.
pub const TX_INSTANT: &str = "db/txInstant";
/// The entity id of a transaction is its t plus this.
pub const TX_BASE: i64 = 2 << 42;

/// An assertion or a retraction.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Datom {
    /// The entity.
    pub e: i64,
    /// The current name of the attribute.
    pub a: Keyword,
    /// The value.
    pub v: Edn,
    /// False for a retraction.
    pub added: bool,
}

/// The datoms of one transaction that the caller can read.
pub struct Transaction {
    /// Its number.
    pub t: i64,
    /// What it asserted and retracted.
    pub datoms: Vec<Datom>,
}

/// A range of the log.
pub struct Log {
    results: Results,
    /// The transaction whose first datom has been read.
    open: Option<Transaction>,
}

impl Datom {
    /// Converts `[e a v tx added]`, and also returns its t.
    pub fn of(row: impl IntoIterator<Item = Edn>) -> Option<(i64, Datom)> {
        let mut row = row.into_iter();
        let (e, a, v) = (row.next()?.as_long()?, row.next()?.as_keyword()?.clone(), row.next()?);
        let (tx, added) = (row.next()?.as_long()?, row.next()?.as_bool()?);
        Some((tx - TX_BASE, Datom { e, a, v, added }))
    }
}

impl Transaction {
    /// Converts the `[e a v tx added]` vectors of a report or of the change feed.
    pub fn of(t: u64, datoms: &[Edn]) -> Transaction {
        let datoms = datoms.iter().filter_map(|datom| Datom::of(datom.as_vector()?.iter().cloned()));
        Transaction { t: t.cast_signed(), datoms: datoms.map(|(_, datom)| datom).collect() }
    }

    /// The id of its own entity.
    pub fn entity(&self) -> i64 {
        TX_BASE + self.t
    }

    /// The value that it asserts for its own entity.
    pub fn annotation(&self, attribute: &str) -> Option<&Edn> {
        let is_wanted = |datom: &&Datom| datom.e == self.entity() && datom.a.as_str() == attribute;
        self.datoms.iter().find(is_wanted).map(|datom| &datom.v)
    }

    /// Whether it is before `point`.
    pub fn precedes(&self, point: TimePoint) -> bool {
        match (point.point, self.annotation(TX_INSTANT).map(|instant| &instant.node)) {
            (Some(Point::TOrTx(start)), _) => self.t < t_of(start),
            (Some(Point::InstantMs(start)), Some(Node::Instant(instant))) => *instant < start,
            _ => false,
        }
    }

    /// Drops the retraction that precedes the assertion of a fact that had been excised. It changes nothing.
    pub fn drop_void_retractions(&mut self) {
        if self.datoms.iter().all(|datom| datom.added) {
            return;
        }
        let added = self.datoms.iter().filter(|datom| datom.added);
        let added: HashSet<_> = added.map(|datom| (datom.e, datom.a.clone(), datom.v.clone())).collect();
        self.datoms.retain(|it| it.added || !added.contains(&(it.e, it.a.clone(), it.v.clone())));
    }
}

impl Log {
    /// Starts at `from`, and stops before `to`.
    ///
    /// # Errors
    /// The request fails.
    pub async fn open(
        reader: &Reader<'_>,
        from: Option<TimePoint>,
        to: Option<TimePoint>,
    ) -> Result<Log, Error> {
        Ok(Log { results: reader.client.log(reader.database, from, to, &reader.read).await?, open: None })
    }

    /// The latest t of the database when the read started.
    pub fn basis_t(&self) -> u64 {
        self.results.header().basis_t
    }

    /// The next transaction that has a visible datom.
    ///
    /// # Errors
    /// The result stream fails.
    pub async fn next(&mut self) -> Result<Option<Transaction>, Error> {
        while let Some(row) = self.results.next().await? {
            let Some((t, datom)) = datom_in(row) else { continue };
            match &mut self.open {
                Some(open) if open.t == t => open.datoms.push(datom),
                open => {
                    if let Some(complete) = open.replace(Transaction { t, datoms: vec![datom] }) {
                        return Ok(Some(complete));
                    }
                }
            }
        }
        Ok(self.open.take())
    }
}

/// The t of the first transaction at or after `point`, if there is one.
///
/// # Errors
/// The request fails.
pub async fn first_t(reader: &Reader<'_>, point: TimePoint) -> Result<Option<i64>, Error> {
    let mut read = reader.read.clone();
    read.options.limit = Some(1);
    let mut results = reader.client.log(reader.database, Some(point), None, &read).await?;
    Ok(results.next().await?.and_then(datom_in).map(|(t, _)| t))
}

/// The latest t of the database.
///
/// # Errors
/// The request fails.
pub async fn latest_t(reader: &Reader<'_>) -> Result<i64, Error> {
    Ok(Log::open(reader, None, Some(at(0))).await?.basis_t().cast_signed())
}

/// The point of transaction `t`.
pub fn at(t: i64) -> TimePoint {
    TimePoint { point: Some(Point::TOrTx(t)) }
}

/// Converts a t or the entity id of a transaction to a t.
pub fn t_of(number: i64) -> i64 {
    if crate::export::references::is_transaction(number) { number - TX_BASE } else { number }
}

/// A row of the log has the t before the datom.
fn datom_in(row: Row) -> Option<(i64, Datom)> {
    Datom::of(row.into_iter().skip(1))
}
