//! The result that an applied entry returns to the leader that proposed it. Results are not stored.

use annals_db::Incarnation;

use super::state::Lineage;

/// The result of one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandResult {
    /// The entry has no command, or its command has no further result.
    Done,
    /// The epoch that an `OpenEpoch` opened: its own index.
    Epoch(u64),
    /// One result per section.
    Batch(Vec<SectionResult>),
    /// The batch belongs to a closed epoch and had no effect.
    Stale,
    /// The database was created.
    Created(Incarnation),
    /// The database was deleted.
    Dropped(Incarnation),
    /// The build that a `BuildStart` opened: its own index.
    Build(u64),
    /// The result of a `Finalize` or a `ChangeAccess`.
    Rules {
        /// The revision of the rules afterwards.
        revision: u64,
        /// For each change, whether it had an effect.
        changed: Vec<bool>,
    },
    /// The command was rejected and had no effect.
    Refused(Refusal),
}

/// The result of one section of a batch. A section is atomic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SectionResult {
    /// All its transactions are committed, with this resulting lineage.
    Applied(Lineage),
    /// It does not continue the lineage and had no effect.
    Stale,
    /// Its database does not exist.
    NotFound,
}

/// Why a command changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// A database of that name exists.
    Exists(Incarnation),
    /// No such database.
    NotFound,
    /// The build has ended, or a new epoch aborted it.
    BuildOver,
    /// The base root is no longer the latest.
    BaseMoved,
    /// The root covers no new transactions, or covers uncommitted ones.
    Covers,
    /// The cluster version has no access rules.
    NotFinalized,
    /// The change at this position creates a rule, but a different one has its name or id.
    RuleExists(usize),
    /// The access rules would exceed the command's limits.
    TooManyRules,
}
