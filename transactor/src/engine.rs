//! The interfaces between the transactor and the database engine.
//!
//! [`Engine`] computes database values from transactions, and [`SegmentStore`] manages stored segments. [`db`] is the
//! production implementation of both; tests use a simpler one.

mod author;
pub mod db;
pub mod job_progress;
mod segment_store;
mod store_adapter;
#[cfg(test)]
pub(crate) mod testing;

use std::sync::Arc;
use std::time::Duration;

use annals_db::{Incarnation, Limits, Options};
use annals_edn::{Code, Error};
use annals_store::Collected;
use annals_transport::SegmentSource;
use annals_wire::{Message, v1};
use bytes::Bytes;

use crate::machine::{Lineage, RootHash, RootRef, Tx};
use job_progress::JobProgress;
use segment_store::NoStore;

pub use author::Author;
pub use segment_store::SegmentStore;
pub(crate) use store_adapter::store_of;

#[doc(hidden)]
pub use CommittedRequest as Known;

/// A transaction as received from a client.
#[derive(Clone, Debug)]
pub struct Request {
    /// The id that the client chose.
    pub tx_id: u128,
    /// A 64-bit hash of `tx_data`, which distinguishes a resend from a reuse of the id.
    pub request_hash: u64,
    /// The transaction data.
    pub tx_data: Bytes,
    /// The encoding of `tx_data`.
    pub format: DataFormat,
}

/// The encoding of transaction data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataFormat {
    /// EDN text.
    Text,
    /// An encoded `annals.v1.ValueList`.
    Values,
}

impl Request {
    /// Creates a request from EDN text.
    #[must_use]
    pub fn new(tx_id: u128, tx_data: Bytes) -> Self {
        Self { tx_id, request_hash: hash(&tx_data), tx_data, format: DataFormat::Text }
    }

    /// Creates a request from forms given as values. They are re-encoded, so that the hash depends only on their
    /// content.
    #[must_use]
    pub fn of_values(tx_id: u128, forms: &v1::ValueList) -> Self {
        let tx_data = Bytes::from(forms.encode_to_vec());
        // Differs from the hash of text with the same bytes.
        let request_hash = hash(&tx_data).rotate_left(1);
        Self { tx_id, request_hash, tx_data, format: DataFormat::Values }
    }
}

fn hash(data: &[u8]) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&blake3::hash(data).as_bytes()[..8]);
    u64::from_le_bytes(first)
}

/// A committed transaction, as reported to its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The database.
    pub incarnation: Incarnation,
    /// The transaction number.
    pub t: u64,
    /// The encoded `TxBody`: instant, tempids and datoms.
    pub body: Bytes,
    /// The lineage after the transaction; `None` for a replayed one.
    pub lineage: Option<Lineage>,
    /// Whether an earlier request had already committed the transaction.
    pub replayed: bool,
}

/// The result of evaluating a transaction: its log record and the new database value.
#[derive(Clone, Debug)]
pub struct Decision<V> {
    /// The database after the transaction.
    pub after: V,
    /// The transaction number.
    pub t: u64,
    /// The record for the log.
    pub tx: Tx,
    /// The number of assertions and retractions.
    pub datoms: usize,
}

/// A committed transaction, looked up by the id that its client chose.
#[derive(Clone, Debug)]
pub struct CommittedRequest {
    /// The transaction number.
    pub t: u64,
    /// The hash of the original request's data.
    pub request_hash: u64,
    /// The encoded `TxBody`.
    pub body: Bytes,
}

/// The parameters of an index build.
#[derive(Clone, Debug)]
pub struct IndexJob {
    /// The database to index.
    pub incarnation: Incarnation,
    /// The build number, which is the log index of the build's start. Every segment header contains it.
    pub build: u64,
    /// The root to build on.
    pub base: Option<RootRef>,
    /// The number of the new root.
    pub number: u64,
    /// The lineage up to the value's t.
    pub lineage: Lineage,
    /// Counts the bytes of each segment, and fails the build once the job is cancelled.
    pub progress: Arc<JobProgress>,
}

/// The initial state of a database that is restored from a root.
#[derive(Clone, Copy, Debug)]
pub struct Restored {
    /// The first root.
    pub root: RootRef,
    /// The options of the source database.
    pub options: Options,
    /// The entity counter at the root.
    pub next_counter: u64,
    /// The `:db/txInstant` of the root's t, in milliseconds.
    pub last_instant: i64,
}

/// Database values and the transitions between them.
///
/// Evaluation is pure, apart from reads of immutable segments. Only index builds and root adoption write to the store;
/// [`SegmentStore`] has all other store operations.
pub trait Engine: Send + Sync + 'static {
    /// A database value: immutable, cheap to clone.
    type Value: Clone + Send + Sync + 'static;

    /// The transaction limits, which peers also apply to speculative transactions.
    fn limits(&self) -> Limits {
        Limits::default()
    }

    /// The store that holds the segments of this engine. By default there is none.
    fn segment_store(&self) -> &dyn SegmentStore {
        &NoStore
    }

    /// Returns an empty database at t 0.
    fn empty(&self, incarnation: Incarnation, options: Options) -> Self::Value;

    /// Opens a database at a published root.
    ///
    /// # Errors
    /// The root is missing from the store, or incomplete.
    fn open(&self, incarnation: Incarnation, options: Options, root: &RootRef) -> Result<Self::Value, Error>;

    /// Applies the next committed transaction to `value`.
    ///
    /// # Errors
    /// The body is corrupt or is not the successor of `value`.
    fn apply(&self, value: &Self::Value, body: &Bytes) -> Result<Self::Value, Error>;

    /// Evaluates a request against `value` at the time `now_ms`.
    ///
    /// # Errors
    /// The reason why the transaction is rejected.
    fn evaluate(
        &self,
        value: &Self::Value,
        request: &Request,
        now_ms: i64,
    ) -> Result<Decision<Self::Value>, Error>;

    /// Looks up the transaction with the client id `tx_id`.
    ///
    /// # Errors
    /// Store errors.
    fn find(&self, value: &Self::Value, tx_id: u128) -> Result<Option<CommittedRequest>, Error>;

    /// Like [`Engine::evaluate`], on behalf of `author` and under its policy.
    ///
    /// # Errors
    /// The reason why the transaction is rejected. By default, every transaction of an author with a policy is.
    fn evaluate_as(
        &self,
        value: &Self::Value,
        request: &Request,
        author: &Author,
        now_ms: i64,
    ) -> Result<Decision<Self::Value>, Error> {
        author.check_unrestricted()?;
        self.evaluate(value, request, now_ms)
    }

    /// The principal that is recorded on transaction `t`, if any.
    ///
    /// # Errors
    /// Store errors.
    fn recorded_principal(&self, value: &Self::Value, t: u64) -> Result<Option<Arc<str>>, Error> {
        let _ = (value, t);
        Ok(None)
    }

    /// Whether there is a store for indexes. Without one, the log holds all data and is never truncated.
    fn indexes(&self) -> bool {
        false
    }

    /// Whether `value` needs an index job: to make a schema change to an attribute usable, or to remove excised data.
    fn awaits_index(&self, value: &Self::Value) -> bool {
        let _ = value;
        false
    }

    /// The number of datoms that `value` holds in memory because its root does not cover them. O(1).
    fn novelty_datoms(&self, value: &Self::Value) -> u64 {
        let _ = value;
        0
    }

    /// Whether `value` has excised data that the next index will omit.
    fn has_excised(&self, value: &Self::Value) -> bool {
        let _ = value;
        false
    }

    /// Whether building and rebasing are slow enough to need a blocking thread.
    fn blocks(&self) -> bool {
        true
    }

    /// Registers an index job that starts on any member, so that rejections that depend on it can report its progress.
    fn follow_job(&self, incarnation: Incarnation, progress: &Arc<JobProgress>) {
        let _ = (incarnation, progress);
    }

    /// Durably writes the index of `value` on top of the base root of `job`. May block.
    ///
    /// # Errors
    /// Store errors. Segments that were already written become garbage.
    fn build(&self, value: &Self::Value, job: &IndexJob) -> Result<RootRef, Error> {
        let _ = (value, job);
        Err(Error::new(Code::Unsupported, "this engine does not build indexes"))
    }

    /// Returns a value equal to `value` that reads from `root`, with the later transactions as novelty. `name` is the
    /// database name. May block.
    ///
    /// # Errors
    /// The root is missing from the store, or incomplete.
    fn rebase(&self, value: &Self::Value, root: &RootRef, name: &str) -> Result<Self::Value, Error> {
        let _ = (value, root, name);
        Err(Error::new(Code::Unsupported, "this engine does not build indexes"))
    }

    /// Opens the database `name` at a published root, on a member that has no value to rebase. May block.
    ///
    /// # Errors
    /// The same as [`Engine::rebase`].
    fn begin_at(
        &self,
        incarnation: Incarnation,
        options: Options,
        root: &RootRef,
        name: &str,
    ) -> Result<Self::Value, Error> {
        let _ = name;
        self.open(incarnation, options, root)
    }

    /// Builds the client's report of a committed transaction, optionally with its datoms. `value` is any later value of
    /// the same database.
    ///
    /// # Errors
    /// The body is corrupt.
    fn report(
        &self,
        value: &Self::Value,
        receipt: &Receipt,
        datoms: bool,
    ) -> Result<v1::TransactionReport, Error>;

    /// Like [`Engine::report`], with only what `author` can read. May block if the author has a policy.
    ///
    /// # Errors
    /// The body is corrupt; store errors. By default, an author with a policy gets no report.
    fn report_as(
        &self,
        value: &Self::Value,
        receipt: &Receipt,
        author: &Author,
        datoms: bool,
    ) -> Result<v1::TransactionReport, Error> {
        author.check_unrestricted()?;
        self.report(value, receipt, datoms)
    }

    // The store methods of earlier releases; see `store_adapter`. New code uses `SegmentStore`.

    #[doc(hidden)]
    fn meet(&self, source: SegmentSource) {
        self.segment_store().set_remote_source(source);
    }

    #[doc(hidden)]
    fn keeps_own(&self) -> bool {
        self.segment_store().is_local()
    }

    #[doc(hidden)]
    fn check_store(&self) -> Result<(), Error> {
        self.segment_store().check_health()
    }

    #[doc(hidden)]
    fn look_for_store(&self, root_missing: bool) {
        self.segment_store().update_presence(root_missing);
    }

    #[doc(hidden)]
    fn lacks_store(&self) -> bool {
        self.segment_store().is_absent()
    }

    #[doc(hidden)]
    fn is_moving(&self) -> bool {
        self.segment_store().is_migrating()
    }

    #[doc(hidden)]
    fn settle(&self) {
        self.segment_store().finish_migration();
    }

    #[doc(hidden)]
    fn has_segment(&self, hash: &RootHash) -> bool {
        self.segment_store().contains(hash)
    }

    #[doc(hidden)]
    fn segment(&self, hash: &RootHash) -> Result<Option<Bytes>, Error> {
        self.segment_store().get(hash)
    }

    #[doc(hidden)]
    fn keep(&self, segments: Vec<Bytes>) -> Result<(), Error> {
        self.segment_store().put(segments)
    }

    #[doc(hidden)]
    fn hold(&self, root: &RootHash, thorough: bool) -> Result<(), Error> {
        self.segment_store().fetch_missing(root, thorough)
    }

    #[doc(hidden)]
    fn is_lacking(&self) -> bool {
        self.segment_store().has_missing_segments()
    }

    #[doc(hidden)]
    fn name(&self, incarnation: Incarnation, root: &RootRef, name: &str) -> Result<(), Error> {
        self.segment_store().register_root(incarnation, root, name)
    }

    #[doc(hidden)]
    fn is_named(&self, incarnation: Incarnation, root: &RootRef) -> Result<bool, Error> {
        self.segment_store().is_registered(incarnation, root)
    }

    #[doc(hidden)]
    fn unname(&self, incarnation: Incarnation) -> Result<(), Error> {
        self.segment_store().unregister_database(incarnation)
    }

    #[doc(hidden)]
    fn restore(&self, incarnation: Incarnation, root: &RootHash) -> Result<Restored, Error> {
        self.segment_store().restore_root(incarnation, root)
    }

    #[doc(hidden)]
    fn release(&self, roots: &[RootHash]) {
        self.segment_store().release_roots(roots);
    }

    #[doc(hidden)]
    fn collect(
        &self,
        roots: &[RootHash],
        min_age: Duration,
        dry_run: bool,
    ) -> Result<Option<Collected>, Error> {
        self.segment_store().collect_garbage(roots, min_age, dry_run)
    }
}
