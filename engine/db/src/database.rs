//! The database value: immutable, cheap to clone, and readable as of any point in time.
//!
//! A value consists of a basis, the schema at that basis, an index root, novelty layers and a view. It is not a
//! connection: it never changes, so its holder always sees the same facts. All other components read through it. It
//! shares ownership of the arenas that it reads. Reads fail only if the store fails, so a value that consists only of
//! novelty cannot fail.

mod actor;
mod changes;
mod composites;
pub(crate) mod entity_scans;
mod excised;
mod filter;
pub(crate) mod filtered_scan;
pub(crate) mod log_ahead;
pub(crate) mod log_scan;
mod maintenance;
mod marks;
mod open;
mod point;
mod probe;
mod provisional;
pub(crate) mod recording;
mod restriction;
mod retractions;
pub(crate) mod search;
mod statistics;
mod tally;
#[cfg(test)]
mod tests;
mod timeline;
mod upgrade;

use std::sync::Arc;

use annals_edn::{Code, Error};

use crate::Result;
use crate::datoms::id::T;
pub use crate::datoms::identity::{Incarnation, Options, Point, View};
use crate::datoms::range::{BATCH_ROWS, Columns, Direction, Range};
use crate::datoms::upgrade::Upgrade;
use crate::novelty::Tuning;
use crate::reads::Recorder;
pub use crate::scan::whole_attribute::{VisibleAttribute, VisibleAttribute as Dense};
use crate::schema::{Attribute, Schema};
use crate::segment::Base;
use crate::sources::schema_history::SchemaHistory;
use crate::sources::{IndexedState, Sources};
pub use actor::Actor;
pub use changes::changes_everything;
use excised::Excisions;
pub(crate) use excised::rest_of;
pub use filter::Filter;
use filter::Filters;
pub use filtered_scan::Scan;
pub use open::Adoption;
pub use restriction::{Restriction, is_public};
pub use search::{Match, Progress};
pub use tally::{AttributeTally, Tally};
pub use timeline::{Stamp, Transaction};

/// A database value. Clones share everything; no method blocks on a writer.
#[derive(Clone)]
pub struct Db {
    /// its data sources
    sources: Sources,
    /// predicates that hide datoms
    filters: Option<Filters>,
    /// the read policy of the caller, which every derived value keeps
    restriction: Option<Arc<dyn Restriction>>,
    /// excisions that hide datoms permanently; `None` once an index job has removed the data
    excisions: Option<Excisions>,
    next_counter: u64,
    /// the counters between the committed ids and the provisional ones; empty without the latter
    skipped: std::ops::Range<u64>,
    last_instant: i64,
    /// who the functions that read this value run for
    actor: Option<Arc<Actor>>,
    /// where reads are recorded
    recorder: Option<Arc<Recorder>>,
    /// the basis of the value that a private branch stands for
    apparent_basis: Option<T>,
}

crate::thread_safe! {
    Db: sources, filters, restriction, excisions, next_counter, skipped, last_instant, actor, recorder, apparent_basis
}

impl Db {
    /// A database without transactions, at t 0.
    #[must_use]
    pub fn empty(incarnation: Incarnation, options: Options) -> Db {
        Db::empty_tuned(incarnation, options, Tuning::default())
    }

    pub(crate) fn empty_tuned(incarnation: Incarnation, options: Options, tuning: Tuning) -> Db {
        let indexed = IndexedState {
            incarnation,
            options,
            base: None,
            retracted: Arc::default(),
            upgrade: Upgrade::default(),
        };
        Db {
            sources: Sources::new(indexed, SchemaHistory::bootstrap(), T(0), tuning),
            filters: None,
            restriction: None,
            excisions: None,
            next_counter: options.first_counter(),
            skipped: 0..0,
            last_instant: i64::MIN,
            actor: None,
            recorder: None,
            apparent_basis: None,
        }
    }

    /// The latest t that this value includes.
    #[must_use]
    pub fn basis(&self) -> T {
        self.sources.basis
    }

    /// The schema at the basis.
    #[must_use]
    pub fn schema(&self) -> &Arc<Schema> {
        self.sources.schema()
    }

    /// Whether this is the partial copy in a replica, with [`Incarnation::REPLICA`]. Its transactions are local ones, so
    /// it has no transaction table, and keeps the instants of the server's transactions as ordinary facts.
    #[must_use]
    pub fn is_replica(&self) -> bool {
        self.sources.is_replica()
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

    /// The counter of the next new entity.
    #[must_use]
    pub fn next_counter(&self) -> u64 {
        self.next_counter
    }

    /// `:db/txInstant` of the basis, `i64::MIN` at t 0.
    #[must_use]
    pub fn last_instant(&self) -> i64 {
        self.last_instant
    }

    /// The view, which determines the visible datoms.
    #[must_use]
    pub fn view(&self) -> View {
        self.sources.view
    }

    /// Returns this value as of `t`, inclusive, with the current schema. If called twice, the earlier t applies.
    #[must_use]
    pub fn as_of(&self, t: T) -> Db {
        let as_of = self.sources.view.as_of.map_or(t, |held| held.min(t));
        self.with_view(View { as_of: Some(as_of), ..self.sources.view })
    }

    /// Like [`Db::as_of`], but fails if the state at `t` was not retained.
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
        if !self.options().keep_history {
            // A later transaction makes this fail.
            self.record_basis();
        }
        Ok(self.as_of(t))
    }

    /// The basis on which `basis-t` and random choices depend. It differs from [`Db::basis`] only while a transaction
    /// checks its calls.
    #[must_use]
    pub fn apparent_basis(&self) -> T {
        self.apparent_basis.unwrap_or(self.sources.basis)
    }

    /// This value, whose apparent basis stays the same when transactions are applied to it.
    pub(crate) fn keeping_apparent_basis(self) -> Db {
        Db { apparent_basis: Some(self.apparent_basis()), ..self }
    }

    /// Returns this value restricted to the datoms after `t`. If called twice, the later t applies.
    #[must_use]
    pub fn since(&self, t: T) -> Db {
        let since = self.sources.view.since.map_or(t, |held| held.max(t));
        self.with_view(View { since: Some(since), ..self.sources.view })
    }

    /// Returns this value with every assertion and retraction visible.
    #[must_use]
    pub fn history(&self) -> Db {
        self.with_view(View { history: true, ..self.sources.view })
    }

    /// Scans the rows of `range` in this value's view, in index order (see [`crate::order`]). An AVET range of an
    /// attribute that is not in AVET is served by sorting its AEVT range by value. An AVET range that spans several
    /// attributes covers those for which [`crate::Attribute::kept_in_avet`] is true. Client transaction ids
    /// (`:annals.tx/id`) are included only if the range specifies that attribute.
    #[must_use]
    pub fn scan(&self, range: &Range, columns: Columns) -> Scan<'_> {
        self.scan_from(range, columns, Direction::Forward, BATCH_ROWS)
    }

    /// Scans the same rows as [`Db::scan`] from either end of `range`, for a reader that may stop early. The first batch
    /// has about `first_rows` rows, and batches grow about fourfold up to [`BATCH_ROWS`]. The work is proportional to
    /// the stored rows passed, except for an AVET range of an attribute that is not in AVET, which is sorted first.
    #[must_use]
    pub fn scan_from(
        &self,
        range: &Range,
        columns: Columns,
        direction: Direction,
        first_rows: usize,
    ) -> Scan<'_> {
        Scan::new(self, range, columns, direction, first_rows)
    }

    /// Splits `range` into consecutive ranges of about `rows` rows or more. Only a range within one attribute of AEVT
    /// or AVET is split. Reads no leaves.
    #[must_use]
    pub fn split(&self, range: &Range, rows: usize) -> Vec<Range> {
        self.sources.split(range, rows)
    }

    /// This value with additional attributes in its schema, as if they had always existed.
    pub(crate) fn with_attributes(&self, made: &boxcar::Vec<Attribute>) -> Db {
        let schema = self.schema().with(made.iter().map(|(_, attribute)| attribute));
        let mut db = self.clone();
        db.sources.schemas = Arc::new(self.sources.schemas.with_schema(schema));
        db
    }

    /// The index root that this value is based on.
    #[must_use]
    pub fn base(&self) -> Option<&Base> {
        self.sources.base()
    }

    /// The last t of this timeline that the trees cover.
    pub(crate) fn base_t(&self) -> T {
        T(self.sources.stored_t())
    }

    /// The same value with another view.
    fn with_view(&self, view: View) -> Db {
        let mut db = self.clone();
        db.sources.view = view;
        db
    }
}
