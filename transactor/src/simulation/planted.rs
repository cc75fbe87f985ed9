//! Deliberate bugs that the invariants must detect. Each disables one mechanism that correctness depends on.

use bytes::Bytes;

use crate::machine::{Command, State};

/// What is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Planted {
    /// What is committed is applied whatever it was evaluated on, in whatever epoch.
    NoChain,
    /// A resend is not recognised.
    NoDedupe,
    /// Clients hear of a commit when their transaction is evaluated.
    EarlyAnswer,
    /// An append counts as synced when the sync begins.
    EarlySync,
    /// A vote is remembered, but not by the disk.
    ForgottenVote,
    /// A linearizable read asks nobody.
    LocalRead,
    /// A linearizable read trusts the last member that claims to lead, without a majority.
    UnconfirmedLeader,
    /// A leader confirms reads before it has applied the commits that its followers know.
    UnannouncedCommit,
    /// A linearizable read does not wait until its member has applied the read index.
    UnappliedReadIndex,
    /// Instants are what the clock says.
    RawClock,
    /// An excision is acknowledged, but has no effect.
    IgnoredExcision,
    /// An excision starts no index job.
    UnindexedExcision,
    /// Feed buffers keep the transactions that have excised data.
    RetainedFrames,
    /// An index job returns the previous index.
    StaleIndex,
}

/// `command` as a machine takes it that checks neither epoch nor lineage: written anew to fit `state`.
pub(super) fn made_to_fit(command: &Bytes, state: &State) -> Bytes {
    let Ok(Command::Batch { mut sections, .. }) = Command::decode(command.clone()) else {
        return command.clone();
    };
    for section in &mut sections {
        if let Some(database) = state.databases.get(&section.incarnation) {
            section.first_t = database.t + 1;
            section.prev_lineage = database.lineage;
        }
    }
    Command::Batch { epoch: state.epoch, sections }.encode()
}
