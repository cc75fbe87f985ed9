//! The deterministic state machine, which defines the meaning of log entries. The same entries produce the same state
//! and the same bytes on every member.
//!
//! It reads no clock, opens no file and evaluates no transaction. It has no side effects: it returns the [`Action`]s
//! that an entry requires, and the replica performs them. Only the replica calls it, in log order. Its state consists
//! of scalars, a few hundred bytes per database, and the access [`Rules`].
//!
//! [`Command`] is the content of the log, and [`State`] is the replicated state. `apply` has the transition rules, and
//! `checkpoint` determines which past state can become a snapshot. `history` lets members compare what they have applied.

mod apply;
mod checkpoint;
mod command;
mod history;
mod result;
mod rules;
mod state;

pub use apply::{Action, CommittedTx, Machine};
pub(crate) use checkpoint::NO_ROOT;
pub(crate) use command::COPY_EPOCH;
pub use command::{
    BuildStart, Command, CreateDb, OpenEpoch, Provenance, PublishRoot, RestoreDb, RetireRoots, Section, Tx,
};
pub(crate) use history::History;
pub use result::{CommandResult, Refusal, SectionResult};
pub use rules::{ACCESS_VERSION, ChangeAccess, FIRST_VERSION, Finalize, Rules};
pub(crate) use rules::{OLDEST_SERVED_VERSION, RECOVERY_VERSION, RESTRICTIONS_VERSION};
pub use state::{Build, Database, Lineage, RootHash, RootRef, State};

/// The position of an entry in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// The term of the leader that wrote it.
    pub term: u64,
    /// Its index.
    pub index: u64,
}
