//! The transactor: a member of the Raft group that commits transactions and streams them to peers.
//!
//! The modules form layers, listed from lowest to highest. A module uses only the layers before it.
//!
//! | Module | Contents |
//! |---|---|
//! | `encoding`, `clock` | Binary record encoding; the wall clock |
//! | [`machine`] | The deterministic state machine that defines what is committed |
//! | [`raft`] | Log replication, log storage and the data directory |
//! | [`config`] | Configuration and limits |
//! | [`engine`] | Interfaces to the database engine and the segment store |
//! | [`replica`] | This member's copy of the committed databases |
//! | [`intake`] | The write path on the leader |
//! | [`group`] | The operations of one member |
//! | `health` | Comparison with the other members, and giving way to healthier ones |
//! | [`feed`] | Subscriptions of peers to committed transactions |
//! | [`indexing`] | Index jobs, restore and garbage collection |
//! | [`membership`] | Bootstrap, and adding, replacing and removing members |
//! | [`service`] | The gRPC services |
//! | [`node`] | Startup, shutdown, readiness and metrics |
//!
//! This crate is internal to Annals: its items can change in any release.

mod clock;
mod encoding;
mod health;

pub mod config;
pub mod engine;
pub mod feed;
pub mod group;
pub mod indexing;
pub mod intake;
pub mod machine;
pub mod membership;
pub mod node;
pub mod raft;
pub mod replica;
pub mod service;

#[cfg(test)]
mod simulation;

pub use node::recovery::{pending_moves, relocate};
pub use raft::relocation::MovedMember;
pub use raft::stopped_member::{LoggedDatabase, LoggedTransaction, StoppedMember, is_data_directory};
