//! The transport of the gRPC and HTTP APIs, and the process support that all Annals binaries share.
//!
//! This crate does not know any service or database. A process passes its services to a [`Server`] as [`Routes`], and a
//! client gets a [`Channel`] from [`connect()`].
//!
//! The modules, from the lowest layer to the highest:
//!
//! | Module | Contents |
//! |---|---|
//! | [`context`] | The id and the span of the request that a thread is working on |
//! | [`auth`] | Credentials, access rules, roles and database scopes |
//! | [`telemetry`] | Logging, metrics and traces |
//! | [`process`] | Settings, runtimes, supervised tasks and signals |
//! | [`audit`], [`jwt`] | The configuration of the audit log; the verification of JWTs |
//! | [`tls`] | Certificates, keys and the built-in CA |
//! | [`client`] | Channels, retry backoff, multiplexed transactions and segment fetches |
//! | [`front_end`] | The interface between the listener and the HTTP protocols of a process |
//! | [`server`] | The listener, its middleware and health checks |
//!
//! The default features `server` and `ca` enable the server half and the built-in CA. The thin client turns both off.
//! `server` consists of `listener`, which is all that an embedded database needs, and `jwt` and `otlp`.
//!
//! This crate is internal to Annals: its items can change in any release.

// Some crate-private items of the lower layers are used only by the server.
#![cfg_attr(not(all(feature = "jwt", feature = "otlp")), allow(dead_code))]

#[cfg(feature = "listener")]
pub mod audit;
pub mod auth;
pub mod client;
pub mod context;
mod crypto;
#[cfg(feature = "listener")]
pub mod front_end;
#[cfg(feature = "listener")]
pub mod jwt;
pub mod process;
#[cfg(feature = "listener")]
pub mod server;
pub mod telemetry;
pub mod tls;

#[cfg(feature = "listener")]
pub use audit::{Audit, AuditConfig};
pub use auth::identity::{Identity, Principal, Role};
pub use auth::token_key::fingerprints;
pub use auth::{AccessControl, Caller, Scope};
pub use client::balancing::{BALANCED_HEADER, SERVER_COUNT_HEADER, SERVER_HEADER, fnv1a};
#[cfg(feature = "listener")]
pub use client::connect::reaches_another_host;
pub use client::connect::{ConnectOptions, connect};
pub use client::local_feed::{FeedItems, FeedRequests, LocalFeed};
#[cfg(feature = "listener")]
pub use client::padding::Padding;
pub use client::segments::SegmentSource;
#[cfg(feature = "listener")]
pub use client::segments::{abandon_fetches_if, has_reached_majority};
pub use client::{Backoff, Connections, Transactions};
pub use context::{RequestContext, RequestId, TraceParent};
pub use crypto::crypto_provider;
#[cfg(feature = "jwt")]
pub use jwt::JwtVerifier;
#[cfg(feature = "listener")]
pub use jwt::{JwtConfig, JwtVerifiers};
#[cfg(any(feature = "ca", feature = "listener"))]
pub use process::host::machine_name;
#[cfg(all(feature = "listener", feature = "allocator"))]
pub use process::memory::allocator::Allocator;
#[cfg(feature = "listener")]
pub use process::memory::purging::{purge_immediately, release_thread_pages};
#[cfg(feature = "listener")]
pub use process::progress::{Operation, ProgressWatch, Stall};
pub use process::repoll::OnWake;
pub use process::settings::Settings;
pub use process::tasks::Tasks;
#[cfg(feature = "listener")]
pub use server::health::balancing::Balancing;
#[cfg(feature = "listener")]
pub use server::health::conditions::{CERTIFICATE, Condition, Conditions, hide_conditions};
#[cfg(feature = "listener")]
pub use server::health::{Readiness, State};
#[cfg(feature = "listener")]
pub use server::local::{local_feed_of, with_local_feed};
#[cfg(feature = "listener")]
pub use server::startup::Startup;
#[cfg(feature = "listener")]
pub use server::{Backlog, BufferedRequests, Deadline, Handle, Limits, RemoteAddr, Server, timed};
pub use telemetry::metrics::Metrics;
#[cfg(feature = "listener")]
pub use telemetry::traces::TracingConfig;
pub use telemetry::writer::NonBlockingWriter;
#[cfg(feature = "ca")]
pub use tls::authority::Authority;
#[cfg(feature = "listener")]
pub use tls::ca_expiry::remaining_ca_validity;
pub use tls::{TlsFiles, TlsIdentity};
pub use tokio_util::sync::CancellationToken;
#[cfg(feature = "listener")]
pub use tonic::service::Routes;
pub use tonic::transport::Channel;
