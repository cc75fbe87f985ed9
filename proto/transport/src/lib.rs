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

// Some crate-private items of the lower layers are used only by the server.
#![cfg_attr(not(all(feature = "jwt", feature = "otlp")), allow(dead_code))]

#[cfg(feature = "listener")]
pub mod audit;
pub mod auth;
pub mod client;
mod compat;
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
pub use auth::{AccessControl, Caller, Scope};
pub use client::connect::{ConnectOptions, connect};
pub use client::segments::SegmentSource;
pub use client::{Backoff, Connections, Transactions};
#[doc(hidden)]
pub use compat::*;
pub use context::{RequestContext, RequestId, TraceParent};
#[cfg(feature = "jwt")]
pub use jwt::JwtVerifier;
#[cfg(feature = "listener")]
pub use jwt::{JwtConfig, JwtIssuers, JwtVerifiers};
#[cfg(any(feature = "ca", feature = "listener"))]
pub use process::host::machine_name;
pub use process::settings::Settings;
pub use process::tasks::Tasks;
#[cfg(feature = "listener")]
pub use server::health::{Readiness, State};
#[cfg(feature = "listener")]
pub use server::{Backlog, BufferedRequests, Deadline, Handle, Limits, RemoteAddr, Server, timed};
pub use telemetry::metrics::Metrics;
#[cfg(feature = "listener")]
pub use telemetry::traces::TracingConfig;
pub use telemetry::writer::NonBlockingWriter;
#[cfg(feature = "ca")]
pub use tls::authority::Authority;
pub use tls::{TlsFiles, TlsIdentity};
pub use tokio_util::sync::CancellationToken;
#[cfg(feature = "listener")]
pub use tonic::service::Routes;
pub use tonic::transport::Channel;

/// For the other crates of this workspace. Not part of the public API.
#[doc(hidden)]
pub mod internal {
    pub use crate::auth::token_key::fingerprints;
    pub use crate::client::balancing::{BALANCED_HEADER, SERVER_COUNT_HEADER, SERVER_HEADER, fnv1a};
    pub use crate::client::local_feed::{FeedItems, FeedRequests, LocalFeed};
    pub use crate::crypto::crypto_provider;
    #[cfg(all(feature = "listener", feature = "allocator"))]
    pub use crate::process::memory::allocator::Allocator;
    pub use crate::process::repoll::OnWake;
    #[cfg(feature = "listener")]
    pub use crate::{
        client::connect::reaches_another_host,
        client::padding::Padding,
        client::segments::{abandon_fetches_if, has_reached_majority},
        process::memory::purging::{purge_immediately, release_thread_pages},
        process::progress::{Operation, ProgressWatch, Stall},
        server::health::balancing::Balancing,
        server::health::conditions::{CERTIFICATE, Condition, Conditions, hide_conditions},
        server::local::{local_feed_of, with_local_feed},
        server::startup::Startup,
        tls::ca_expiry::remaining_ca_validity,
    };
}
