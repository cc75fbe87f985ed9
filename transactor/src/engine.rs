//! What the transactor asks of the database engine: values that advance by transactions. The product's engine stands
//! behind it; tests put a simpler one there.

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

pub use segment_store::SegmentStore;
pub(crate) use store_adapter::store_of;

#[doc(hidden)]
pub use CommittedRequest as Known;

/// One client's transaction as it arrived.
#[derive(Clone, Debug)]
pub struct Request {
    /// The id that the client chose.
    pub tx_id: u128,
    /// 64-bit hash of `tx_data`, to tell a resend from a reuse of the id.
    pub request_hash: u64,
    /// What it says, as [`DataFormat`] tells.
    pub tx_data: Bytes,
    /// How it says it.
    pub format: DataFormat,
}

/// What the bytes of a transaction's data are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataFormat {
    /// EDN text.
    Text,
    /// An encoded `ValueList` of the contract.
    Values,
}

impl Request {
    /// Takes the hash of `tx_data`, which is EDN text.
    #[must_use]
    pub fn new(tx_id: u128, tx_data: Bytes) -> Self {
        Self { tx_id, request_hash: hash(&tx_data), tx_data, format: DataFormat::Text }
    }

    /// The same of forms given as values. They are encoded anew, so that a resend is told by what it says.
    #[must_use]
    pub fn of_values(tx_id: u128, forms: &v1::ValueList) -> Self {
        let tx_data = Bytes::from(forms.encode_to_vec());
        // Of another kind than text of the same bytes.
        let request_hash = hash(&tx_data).rotate_left(1);
        Self { tx_id, request_hash, tx_data, format: DataFormat::Values }
    }
}

fn hash(data: &[u8]) -> u64 {
    let mut first = [0; 8];
    first.copy_from_slice(&blake3::hash(data).as_bytes()[..8]);
    u64::from_le_bytes(first)
}

/// A committed transaction, as its client is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The database.
    pub incarnation: Incarnation,
    /// Its number.
    pub t: u64,
    /// The encoded `TxBody`: instant, tempids and datoms.
    pub body: Bytes,
    /// The lineage after it; unknown where an old transaction is told again.
    pub lineage: Option<Lineage>,
    /// An earlier call had committed it.
    pub replayed: bool,
}

/// A transaction decided on a value: what goes into the log, and the value after it.
#[derive(Clone, Debug)]
pub struct Decision<V> {
    /// The database after it.
    pub after: V,
    /// Its number.
    pub t: u64,
    /// Its entry.
    pub tx: Tx,
    /// Assertions and retractions in it.
    pub datoms: usize,
}

/// A committed transaction found by its client's id.
#[derive(Clone, Debug)]
pub struct CommittedRequest {
    /// Its number.
    pub t: u64,
    /// The hash of the bytes that it was made from.
    pub request_hash: u64,
    /// The encoded `TxBody`.
    pub body: Bytes,
}

/// What an index build is told.
#[derive(Clone, Debug)]
pub struct IndexJob {
    /// Whose index.
    pub incarnation: Incarnation,
    /// The build's number: the log index of its start. In every segment's header.
    pub build: u64,
    /// The root to build upon.
    pub base: Option<RootRef>,
    /// The number of the new root.
    pub number: u64,
    /// The lineage up to the value's t.
    pub lineage: Lineage,
    /// Told of each segment; refuses them once nobody waits for the index.
    pub progress: Arc<JobProgress>,
}

/// What a database begins with that is made of a root.
#[derive(Clone, Copy, Debug)]
pub struct Restored {
    /// Its first root.
    pub root: RootRef,
    /// As the database had them that the root is from.
    pub options: Options,
    /// The entity counter after it.
    pub next_counter: u64,
    /// `:db/txInstant` of its t, milliseconds.
    pub last_instant: i64,
}

/// Database values and what turns one into the next. All calls are pure but for reads of immutable segments.
pub trait Engine: Send + Sync + 'static {
    /// A database value: immutable, cheap to clone.
    type Value: Clone + Send + Sync + 'static;

    /// What one transaction may be, for those who speculate.
    fn limits(&self) -> Limits {
        Limits::default()
    }

    /// The store that holds the segments of this engine. By default there is none.
    fn segment_store(&self) -> &dyn SegmentStore {
        &NoStore
    }

    /// A database at t 0.
    fn empty(&self, incarnation: Incarnation, options: Options) -> Self::Value;

    /// A database at a published root.
    ///
    /// # Errors
    /// The store does not have it, or not whole.
    fn open(&self, incarnation: Incarnation, options: Options, root: &RootRef) -> Result<Self::Value, Error>;

    /// The value after a committed transaction that continues it.
    ///
    /// # Errors
    /// The body is damaged or does not continue `value`.
    fn apply(&self, value: &Self::Value, body: &Bytes) -> Result<Self::Value, Error>;

    /// Decides a request on `value` at the clock `now_ms`.
    ///
    /// # Errors
    /// The refusal.
    fn evaluate(
        &self,
        value: &Self::Value,
        request: &Request,
        now_ms: i64,
    ) -> Result<Decision<Self::Value>, Error>;

    /// The transaction that `tx_id` became in `value`.
    ///
    /// # Errors
    /// Only of the store.
    fn find(&self, value: &Self::Value, tx_id: u128) -> Result<Option<CommittedRequest>, Error>;

    /// Whether there is a store to build an index in. Without, the log is all there is, and is never cut.
    fn indexes(&self) -> bool {
        false
    }

    /// Whether `value` waits for an index to be built: an attribute can be used as its schema says only then, or
    /// something was excised, and goes with it.
    fn awaits_index(&self, value: &Self::Value) -> bool {
        let _ = value;
        false
    }

    /// Whether something was excised that the next index leaves out.
    fn has_excised(&self, value: &Self::Value) -> bool {
        let _ = value;
        false
    }

    /// Whether building and rebasing take long enough to need a thread for themselves.
    fn blocks(&self) -> bool {
        true
    }

    /// Told of a job that begins, here or at another member: whoever has to wait for it is told how far it is.
    fn follow_job(&self, incarnation: Incarnation, progress: &Arc<JobProgress>) {
        let _ = (incarnation, progress);
    }

    /// Writes the index of `value` upon the root of `job`, durable before it returns. Runs where it may block.
    ///
    /// # Errors
    /// Of the store; what was written is garbage then.
    fn build(&self, value: &Self::Value, job: &IndexJob) -> Result<RootRef, Error> {
        let _ = (value, job);
        Err(Error::new(Code::Unsupported, "this engine does not build indexes"))
    }

    /// `value`, of the database `name`, as it is, read from `root` with the transactions after it as novelty. Runs
    /// where it may block.
    ///
    /// # Errors
    /// The store does not have the root, or not whole.
    fn rebase(&self, value: &Self::Value, root: &RootRef, name: &str) -> Result<Self::Value, Error> {
        let _ = (value, root, name);
        Err(Error::new(Code::Unsupported, "this engine does not build indexes"))
    }

    /// The database `name` at a published root, for a member that has nothing to go on from. Runs where it may block.
    ///
    /// # Errors
    /// As [`Engine::rebase`].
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

    /// What a client is told of a committed transaction, with its datoms if asked for; `value` is any later value of
    /// the same database.
    ///
    /// # Errors
    /// The body is damaged.
    fn report(
        &self,
        value: &Self::Value,
        receipt: &Receipt,
        datoms: bool,
    ) -> Result<v1::TransactionReport, Error>;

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
