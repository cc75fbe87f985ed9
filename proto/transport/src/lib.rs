//! What clients and servers share to connect to each other: identities, TLS, channels and settings.
//!
//! The modules, from the lowest layer to the highest:
//!
//! | Module | Contents |
//! |---|---|
//! | [`context`] | The id and the span of the request that a thread is working on |
//! | [`auth`] | The identities in certificates, access keys, and the cluster version |
//! | [`secrets`], [`pem`] | Keeping keys out of messages; reading certificates and keys |
//! | [`settings`] | The configuration file, the environment and flags |
//! | [`runtime`], [`repoll`], `host` | Threads and their wakeups; the name of the host |
//! | [`tls`] | TLS configurations, and the built-in CA, which needs the feature `ca` |
//! | [`client`] | Channels, retry backoff, multiplexed transactions and segment fetches |
//!
//! This crate is internal to Annals: its items can change in any release.

pub mod auth;
pub mod client;
pub mod context;
mod crypto;
#[cfg(feature = "host")]
mod host;
pub mod pem;
pub mod repoll;
pub mod runtime;
pub mod secrets;
pub mod settings;
pub mod tls;

pub use auth::identity::{Identity, Role};
pub use client::balancing::{BALANCED_HEADER, SERVER_COUNT_HEADER, SERVER_HEADER, fnv1a};
pub use client::connect::reaches_another_host;
pub use client::connect::{ConnectOptions, connect};
pub use client::local_feed::{FeedItems, FeedRequests, FeedSource, LocalFeed};
pub use client::padding::Padding;
pub use client::segments::SegmentSource;
pub use client::segments::{abandon_fetches_if, has_reached_majority};
pub use client::{Backoff, Connections, Transactions};
pub use context::{RequestContext, RequestId, TraceParent};
pub use crypto::crypto_provider;
#[cfg(feature = "host")]
pub use host::machine_name;
pub use repoll::OnWake;
pub use settings::Settings;
#[cfg(feature = "ca")]
pub use tls::authority::Authority;
pub use tls::ca_expiry::remaining_ca_validity;
pub use tls::{TlsFiles, TlsIdentity};
pub use tokio_util::sync::CancellationToken;
pub use tonic::transport::Channel;
