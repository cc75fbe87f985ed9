//! What every Annals server has, whatever it serves: the listener, access control, telemetry and process support.
//!
//! This crate does not know any service or database. A process passes its services to a [`Server`] as [`Routes`].
//!
//! The modules, from the lowest layer to the highest:
//!
//! | Module | Contents |
//! |---|---|
//! | [`auth`] | Principals, access rules, roles and database scopes |
//! | [`telemetry`] | Logging, metrics and traces |
//! | [`process`] | Memory, supervised tasks and signals |
//! | [`audit`], [`jwt`] | The configuration of the audit log; the verification of JWTs |
//! | [`front_end`] | The interface between the listener and the HTTP protocols of a process |
//! | [`server`] | The listener, its middleware and health checks |
//!
//! This crate is internal to Annals: its items can change in any release.

// Some crate-private items are used only by the optional features.
#![cfg_attr(not(all(feature = "jwt", feature = "otlp")), allow(dead_code))]

pub mod audit;
pub mod auth;
pub mod front_end;
pub mod jwt;
pub mod process;
pub mod server;
pub mod telemetry;

pub use audit::{Audit, AuditConfig};
pub use auth::Principal;
pub use auth::token_key::fingerprints;
pub use auth::{AccessControl, Caller, Scope};
#[cfg(feature = "jwt")]
pub use jwt::JwtVerifier;
pub use jwt::{JwtConfig, JwtVerifiers};
#[cfg(feature = "allocator")]
pub use process::memory::allocator::Allocator;
pub use process::memory::purging::{purge_immediately, release_thread_pages};
pub use process::progress::{Operation, ProgressWatch, Stall};
pub use process::tasks::Tasks;
pub use server::health::balancing::Balancing;
pub use server::health::conditions::{CERTIFICATE, Condition, Conditions, hide_conditions};
pub use server::health::{Readiness, State};
pub use server::local::{local_feed_of, with_local_feed};
pub use server::startup::Startup;
pub use server::{Backlog, BufferedRequests, Deadline, Handle, Limits, RemoteAddr, Server, timed};
pub use telemetry::metrics::Metrics;
pub use telemetry::traces::TracingConfig;
pub use telemetry::writer::NonBlockingWriter;
pub use tonic::service::Routes;
