//! The Rust client: queries, transactions and administration over gRPC, without an embedded engine.
//!
//! A [`Client`] connects to the peer servers and transactors listed in a [`Profile`]. If a peer server fails, results
//! resume on another one, and transactions are retried under the same id until their outcome is known. The client
//! caches no data and evaluates nothing. It connects to each endpoint on first use. Every call except a
//! subscription has a deadline, and dropping a [`Results`] cancels its query. Both applications and the `annals` command
//! use this crate.
//!
//! Modules: [`profile`] has the connection settings and [`pool`] the connections with failover. [`client`] and
//! [`entities`] have the basic calls, [`database`] database values,
//! [`results`] and [`answer`] result streams and their shapes, [`mod@transact`] and
//! [`stream`] single and pipelined transactions, [`with`] speculation, and [`mod@explain`] query plans. [`live`] has
//! subscriptions, and [`follow`] streams the log. [`survey`], [`access`], [`activity`], [`members`] and [`storage`] are
//! for administration. A [`Bearer`] is a credential other than a certificate. [`propagate_traces`] adds W3C trace
//! context to every request. [`Client::run_transaction`] runs a serializable transaction, and a [`ReadLevel`] determines
//! how recent reads are. [`testing`] starts a server for a test.

pub mod access;
pub mod activity;
pub mod answer;
pub mod client;
mod connections;
pub mod database;
mod declare;
pub mod entities;
pub mod explain;
pub mod follow;
mod idle_results;
mod inner_commits;
pub mod live;
pub mod members;
mod pinned;
pub mod pool;
pub mod profile;
mod read_level;
mod reconnect;
mod recovery;
pub mod results;
mod routes;
mod serializable;
mod session_basis;
pub mod storage;
pub mod stream;
pub mod survey;
pub mod testing;
mod trace_context;
pub mod transact;
mod transfers;
mod typed;
mod unknown_outcomes;
mod vector;
mod whole_results;
pub mod with;

pub use annals_edn::{Code, Edn, Error, Keyword, Kind, Node};
pub use annals_transport::client::Bearer;
pub use client::{Client, DEFAULT_TIMEOUT, Read};
pub use database::Db;
pub use entities::Walk;
pub use explain::Explanation;
pub use follow::{Follow, Transaction};
pub use live::{ConnectionState, LiveOptions, Session, Snapshot, Subject, Subscription};
pub use profile::Profile;
pub use read_level::ReadLevel;
pub use results::{Results, Row};
pub use serializable::{Committed, Tx};
pub use stream::{Outcome, StreamOptions, TransactStream};
pub use trace_context::propagate_traces;
pub use transact::{Report, TxId};
pub use typed::from_edn;
pub use vector::{floats, vector};
pub use with::With;

/// The result type of every call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Items for the other crates of this workspace. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::database::db_at_level;
    pub use crate::pinned::pinned;
    pub use crate::recovery::{claim_store, delete_database, own_credential, undelete_database};
    pub use crate::storage::{Upload, load, restore_at_once, restore_from_backup};
    pub use crate::transact::mark_as_resent;
}
