//! The interfaces between the transactor and the database engine.
//!
//! [`Engine`] computes database values from transactions, and [`SegmentStore`] manages stored segments. [`db`] is the
//! production implementation of both; tests use a simpler one.

pub mod db;
pub mod job_progress;
pub(crate) mod ownership;
mod segment_store;
#[cfg(test)]
pub(crate) mod testing;

use std::sync::Arc;
use std::time::Duration;

use annals_db::segment::Base;
use annals_db::{Incarnation, Limits, Options};
use annals_edn::{Code, Error};
use annals_wire::v1;
use bytes::Bytes;

use crate::machine::{Lineage, RootRef, Tx};
use job_progress::JobProgress;

pub use annals_transactions::{Author, CommittedRequest, DataFormat, Evaluation, Receipt, Request};
pub use segment_store::SegmentStore;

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

/// The size of a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DatabaseSize {
    /// The stored size of its index and of the log that the index covers.
    pub stored_bytes: u64,
    /// The approximate number of datoms, including history and novelty.
    pub datoms: u64,
}

/// Database values and the transitions between them.
///
/// Evaluation is pure, apart from reads of immutable segments. Only index builds and root adoption write to the store;
/// [`SegmentStore`] has all other store operations.
pub trait Engine: SegmentStore + 'static {
    /// A database value: immutable, cheap to clone.
    type Value: Clone + Send + Sync + 'static;

    /// The transaction limits, which peers also apply to speculative transactions.
    fn limits(&self) -> Limits {
        Limits::default()
    }

    /// How long the stored functions, predicates and policies of one transaction may run. By default there is no limit.
    fn function_timeout(&self) -> Option<Duration> {
        None
    }

    /// Called when the finalized cluster version is known, and when it may have changed.
    fn set_cluster_version(&self, version: u32) {
        let _ = version;
    }

    /// The names of the stored functions that must be installed again before the upgrade is finalized. May block.
    ///
    /// # Errors
    /// Store errors.
    fn outdated_functions(&self, value: &Self::Value) -> Result<Vec<String>, Error> {
        let _ = value;
        Ok(Vec::new())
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

    /// Evaluates a request against `value`.
    ///
    /// # Errors
    /// The reason why the transaction is rejected.
    fn evaluate(
        &self,
        value: &Self::Value,
        evaluation: &Evaluation<'_>,
    ) -> Result<Decision<Self::Value>, Error>;

    /// Looks up the transaction with the client id `tx_id`.
    ///
    /// # Errors
    /// Store errors.
    fn find(&self, value: &Self::Value, tx_id: u128) -> Result<Option<CommittedRequest>, Error>;

    /// Reads the segments that the evaluation of a request would, and has no other effect.
    fn rehearse(&self, value: &Self::Value, evaluation: &Evaluation<'_>) {
        let _ = (value, evaluation);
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

    /// The size of `value`. It reads no segments. O(leaves).
    fn size(&self, value: &Self::Value) -> DatabaseSize {
        DatabaseSize { stored_bytes: 0, datoms: self.novelty_datoms(value) }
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

    /// Like [`Engine::build`], for several databases at once. Returns a result for each job, in order.
    fn build_all(&self, jobs: &[(Self::Value, IndexJob)]) -> Vec<Result<RootRef, Error>> {
        jobs.iter().map(|(value, job)| self.build(value, job)).collect()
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

    /// Fetches what readers of `old` will need from `new`, which is its rebased value. Blocks for a bounded time.
    fn carry_over(&self, old: &Self::Value, new: &Self::Value) {
        let _ = (old, new);
    }

    /// The root of `value`, unless it may have excised data.
    fn root_to_warm(&self, value: &Self::Value) -> Option<Base> {
        let _ = value;
        None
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

    /// Builds the report of a committed transaction, optionally with its datoms. It has only what `author` can read, and
    /// may block if that has a policy. `value` is any later value of the same database.
    ///
    /// # Errors
    /// The body is corrupt; store errors.
    fn report(
        &self,
        value: &Self::Value,
        receipt: &Receipt,
        author: &Author,
        datoms: bool,
    ) -> Result<v1::TransactionReport, Error>;
}

/// Looks up the transaction that `author` sent with the id `sent`; see [`Author::find`].
pub(crate) fn find_as<E: Engine>(
    engine: &E,
    value: &E::Value,
    author: &Author,
    sent: u128,
) -> Result<Option<CommittedRequest>, Error> {
    author.find(sent, |id| engine.find(value, id), |t| engine.recorded_principal(value, t))
}
