//! What the transactor asks of the database engine: values that advance by transactions. The product's engine stands
//! behind it; tests put a simpler one there.

pub mod db;
pub mod job_progress;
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
        Err(Error::new(Code::Unsupported, "this engine builds no index"))
    }

    /// `value`, of the database `name`, as it is, read from `root` with the transactions after it as novelty. Runs
    /// where it may block.
    ///
    /// # Errors
    /// The store does not have the root, or not whole.
    fn rebase(&self, value: &Self::Value, root: &RootRef, name: &str) -> Result<Self::Value, Error> {
        let _ = (value, root, name);
        Err(Error::new(Code::Unsupported, "this engine builds no index"))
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

    /// Names a published root of the database `name` in the store, where those find it who have nothing but the store.
    /// Blocks.
    ///
    /// # Errors
    /// Of the store.
    fn name(&self, incarnation: Incarnation, root: &RootRef, name: &str) -> Result<(), Error> {
        let _ = (incarnation, root, name);
        Ok(())
    }

    /// Whether this member was given another store, to which it has yet to bring all that it reads: until then it is not
    /// ready, so that the others do not leave the old store too early.
    fn is_moving(&self) -> bool {
        false
    }

    /// Looks whether the store is there at all, if a published root `is_missed`. Blocks then.
    fn look_for_store(&self, is_missed: bool) {
        let _ = is_missed;
    }

    /// Whether it was not: it is not mounted, or another one is meant.
    fn lacks_store(&self) -> bool {
        false
    }

    /// Checks that the store can be read and written. Blocks.
    ///
    /// # Errors
    /// Why it cannot.
    fn check_store(&self) -> Result<(), Error> {
        Ok(())
    }

    /// Notes that the store has all of it. Blocks for a moment.
    fn settle(&self) {}

    /// Whether the store has this root under its number. Only one that is whole there is named. Blocks.
    ///
    /// # Errors
    /// Of the store.
    fn is_named(&self, incarnation: Incarnation, root: &RootRef) -> Result<bool, Error> {
        let _ = (incarnation, root);
        Ok(true)
    }

    /// Takes those names, and its own, from a database that is gone. Blocks.
    ///
    /// # Errors
    /// Of the store.
    fn unname(&self, incarnation: Incarnation) -> Result<(), Error> {
        let _ = incarnation;
        Ok(())
    }

    /// Lets go of roots that counted, and count no more.
    fn release(&self, roots: &[RootHash]) {
        let _ = roots;
    }

    /// Removes the segments that none of `roots` needs and that are older than `quiet`; only counts them in a dry run.
    /// `None` when there is nothing to keep order in, or no time for it. Runs where it may block.
    ///
    /// # Errors
    /// Of the store.
    fn collect(
        &self,
        roots: &[RootHash],
        quiet: Duration,
        dry_run: bool,
    ) -> Result<Option<Collected>, Error> {
        let _ = (roots, quiet, dry_run);
        Ok(None)
    }

    /// Told once, before anything is opened: how this member fetches segments that others have.
    fn meet(&self, others: SegmentSource) {
        drop(others);
    }

    /// Whether each member keeps segments of its own.
    fn keeps_own(&self) -> bool {
        false
    }

    /// Brings all below a root to this member, durable when it returns. `thorough` looks at each segment. Blocks.
    ///
    /// # Errors
    /// Nobody who answers has it; those of the disk.
    fn hold(&self, root: &RootHash, thorough: bool) -> Result<(), Error> {
        let _ = (root, thorough);
        Ok(())
    }

    /// Puts stored segments into this member's store, durable when it returns. Blocks.
    ///
    /// # Errors
    /// There is no store; those of the disk.
    fn keep(&self, segments: Vec<Bytes>) -> Result<(), Error> {
        drop(segments);
        Err(Error::new(Code::Unsupported, "this engine keeps no segments"))
    }

    /// Makes the first root of a new database of one whose segments the group has. Blocks.
    ///
    /// # Errors
    /// A segment is missing; it is no root.
    fn restore(&self, incarnation: Incarnation, root: &RootHash) -> Result<Restored, Error> {
        let _ = (incarnation, root);
        Err(Error::new(Code::Unsupported, "this engine keeps no segments"))
    }

    /// Whether a read has missed a segment that this member should have; a thorough [`Engine::hold`] mends it.
    fn is_lacking(&self) -> bool {
        false
    }

    /// Whether a segment is here.
    fn has_segment(&self, name: &RootHash) -> bool {
        let _ = name;
        false
    }

    /// The stored bytes of a segment for another node, if it is here. Blocks, for as long as the node is to be slowed
    /// down.
    ///
    /// # Errors
    /// Those of the disk.
    fn segment(&self, name: &RootHash) -> Result<Option<Bytes>, Error> {
        let _ = name;
        Ok(None)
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
}
