//! The database value: immutable, cheap to clone, readable at any point in time.
//!
//! What it is: schema at basis, index root, layers of novelty, basis, and a view. What it is not: a connection; it
//! never changes, and whoever holds one sees the same facts for ever. Called by everybody. It owns shares of the arenas
//! it reads. Reads fail when the store does; a value over novelty alone cannot fail.

mod excised;
mod filter;
mod filtered_scan;
mod open;
mod point;
mod probe;
mod statistics;
mod tally;
#[cfg(test)]
pub(crate) mod tests;
mod timeline;

use std::sync::Arc;

use annals_edn::{Code, Error};

use crate::Result;
use crate::datoms::id::T;
pub use crate::datoms::identity::{Incarnation, Options, Point, View};
use crate::datoms::range::{Columns, Range};
use crate::novelty::Tuning;
pub use crate::scan::whole_attribute::{VisibleAttribute, VisibleAttribute as Dense};
use crate::schema::{Attribute, Schema};
use crate::segment::Base;
use crate::sources::schema_history::SchemaHistory;
use crate::sources::{IndexedState, Sources};
use excised::Excisions;
pub(crate) use excised::rest_of;
pub use filter::Filter;
use filter::Filters;
pub use filtered_scan::Scan;
pub use tally::{AttributeTally, Tally};
pub use timeline::Transaction;

/// A database value. Clones share everything; no method blocks on a writer.
#[derive(Clone)]
pub struct Db {
    /// all that it reads
    sources: Sources,
    /// what hides datoms of it
    filters: Option<Filters>,
    /// what hides datoms for good; none once an index job has dropped them
    excisions: Option<Excisions>,
    next_counter: u64,
    last_instant: i64,
}

impl Db {
    /// A database without transactions, at t 0.
    #[must_use]
    pub fn empty(incarnation: Incarnation, options: Options) -> Db {
        Db::empty_tuned(incarnation, options, Tuning::default())
    }

    pub(crate) fn empty_tuned(incarnation: Incarnation, options: Options, tuning: Tuning) -> Db {
        let indexed = IndexedState { incarnation, options, base: None };
        Db {
            sources: Sources::new(indexed, SchemaHistory::bootstrap(), T(0), tuning),
            filters: None,
            excisions: None,
            next_counter: options.first_counter(),
            last_instant: i64::MIN,
        }
    }

    /// The newest t this value knows.
    #[must_use]
    pub fn basis(&self) -> T {
        self.sources.basis
    }

    /// The schema at the basis.
    #[must_use]
    pub fn schema(&self) -> &Arc<Schema> {
        self.sources.schema()
    }

    /// The incarnation.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.sources.indexed.incarnation
    }

    /// The options.
    #[must_use]
    pub fn options(&self) -> Options {
        self.sources.indexed.options
    }

    /// The counter the next new entity gets.
    #[must_use]
    pub fn next_counter(&self) -> u64 {
        self.next_counter
    }

    /// `:db/txInstant` of the basis, `i64::MIN` at t 0.
    #[must_use]
    pub fn last_instant(&self) -> i64 {
        self.last_instant
    }

    /// How it looks at its datoms.
    #[must_use]
    pub fn view(&self) -> View {
        self.sources.view
    }

    /// The same value seen as of `t`, inclusive, with today's schema. Of two calls the earlier t counts.
    #[must_use]
    pub fn as_of(&self, t: T) -> Db {
        let as_of = self.sources.view.as_of.map_or(t, |held| held.min(t));
        self.with_view(View { as_of: Some(as_of), ..self.sources.view })
    }

    /// As [`Db::as_of`], where what was known at `t` can be told.
    ///
    /// # Errors
    /// `BASIS_COLLECTED` for a t before the basis of a database that keeps no history.
    pub fn known_at(&self, t: T) -> Result<Db> {
        if t < self.sources.basis && !self.options().keep_history {
            let message = format!("cannot read as of t {}: the database does not keep history", t.0);
            return Err(Error::new(Code::BasisCollected, message)
                .with("t", t.0)
                .with("basis", self.sources.basis.0)
                .hint("read the current state, or read past transactions from the log"));
        }
        Ok(self.as_of(t))
    }

    /// The same value without what was known at `t`. Of two calls the later t counts.
    #[must_use]
    pub fn since(&self, t: T) -> Db {
        let since = self.sources.view.since.map_or(t, |held| held.max(t));
        self.with_view(View { since: Some(since), ..self.sources.view })
    }

    /// The same value with every assertion and retraction.
    #[must_use]
    pub fn history(&self) -> Db {
        self.with_view(View { history: true, ..self.sources.view })
    }

    /// The rows of `range` under this value's view, in index order (see [`crate::order`]). An AVET range of an
    /// attribute that AVET does not hold is answered all the same, from AEVT sorted by value; an AVET range over
    /// several attributes covers those that [`crate::Attribute::kept_in_avet`]. The client ids of transactions
    /// (`:annals.tx/id`) are in a range only if it names that attribute.
    #[must_use]
    pub fn scan(&self, range: &Range, columns: Columns) -> Scan<'_> {
        Scan::new(self, range, columns)
    }

    /// Ranges of about `rows` rows or more that, one after the other, are `range`. Only a range within one attribute of
    /// AEVT or AVET is cut. Reads no leaf.
    #[must_use]
    pub fn split(&self, range: &Range, rows: usize) -> Vec<Range> {
        self.sources.split(range, rows)
    }

    /// The same value with further attributes in its schema, as if they had always been there.
    pub(crate) fn with_attributes(&self, made: &boxcar::Vec<Attribute>) -> Db {
        let schema = self.schema().with(made.iter().map(|(_, attribute)| attribute));
        let mut db = self.clone();
        db.sources.schemas = Arc::new(self.sources.schemas.with_schema(schema));
        db
    }

    /// The index root this value stands on.
    #[must_use]
    pub fn base(&self) -> Option<&Base> {
        self.sources.base()
    }

    /// The last t that the trees cover.
    pub(crate) fn base_t(&self) -> T {
        self.base().map_or(T(0), Base::t)
    }

    /// The same value with another view.
    fn with_view(&self, view: View) -> Db {
        let mut db = self.clone();
        db.sources.view = view;
        db
    }
}
