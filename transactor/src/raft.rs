//! The Raft host: openraft behind a small interface.
//!
//! It knows nothing of transactions or databases; commands are bytes that a [`Replicated`] state machine applies. It
//! owns the member's data directory (log, snapshot and identity), the connections to other members, and its runtime. If
//! the log cannot be written or a command cannot be applied, the whole member stops.

mod attestation;
mod codec;
mod divergence;
mod elections;
mod grpc;
mod health_board;
mod host;
mod identity;
mod link_probe;
mod log_store;
mod member_check;
mod membership;
mod memory_log;
pub(crate) mod metrics;
mod participation;
pub(crate) mod relocation;
mod runtime;
mod server;
mod start;
mod state_machine;
mod status;
pub(crate) mod stopped_member;
mod storage_retry;
pub(crate) mod trace_contexts;
pub(crate) mod types;
mod version;
mod wire;

#[cfg(test)]
pub(crate) use {host::Threads, start::RaftResources, state_machine::SnapshotLocation};

pub(crate) use annals_transactions::errors::unknown_outcome;
pub use grpc::{Channels, Connect, Purpose};
pub(crate) use health_board::{HealthBoard, MemberReport};
pub(crate) use host::not_leader;
pub use host::{Outcome, RaftHandle};
pub(crate) use identity::has_identity;
pub use identity::{DATA_FORMAT, number_of, set_aside};
pub(crate) use member_check::Unanswered;
pub use member_check::was_removed;
pub(crate) use membership::no_member;
pub use membership::{Change, Follower};
pub use server::RaftServer;
pub use start::RaftConfig;
pub use state_machine::Replicated;
pub use status::{RaftStatus, Role};
pub(crate) use storage_retry::run_blocking;
pub use types::{Member, NodeId};
pub(crate) use version::finalize_command;
