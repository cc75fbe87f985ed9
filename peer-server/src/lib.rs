//! The peer server: serves a peer's databases to thin clients.
//!
//! It runs queries, pulls, index scans and log reads as resumable streams, and forwards transactions and catalog
//! changes to the writer. It owns no database and no session state: a resume token holds everything that is needed to
//! continue on another server. It owns the listener, a peer, and a bounded number of worker threads, one per running
//! result. Every request has a deadline. A client that stops reading pauses its worker and is eventually disconnected.
//! [`PeerServer::stop`] drains the server and stops it.
//!
//! The modules, from the lowest layer to the highest: [`config`] the configuration; [`flags`]
//! Datomic's command-line flags; [`scheduler`] the sharing
//! of threads, cores and memory; [`activity`] statistics and the slow-query log; [`forward`] the client of the
//! transactors; [`api`] the operations; [`grpc`] the gRPC front end; [`http`](mod@crate::http) the HTTP front ends;
//! `metrics`; [`server`] startup and shutdown. `flags` and `http` need the
//! default feature `http`, which an embedded database turns off.
//!
//! This crate is internal to Annals: its items can change in any release.

pub mod activity;
pub mod api;
pub mod config;
#[cfg(feature = "http")]
pub mod flags;
pub mod forward;
pub mod grpc;
#[cfg(feature = "http")]
pub mod http;
mod metrics;
pub mod scheduler;
pub mod server;

pub use config::Config;
pub use server::{PeerServer, run};

/// The result type of this crate.
pub type Result<T, E = annals_edn::Error> = std::result::Result<T, E>;
