//! How the contract is carried: TLS, HTTP/2, health, certificates, and the stack every call passes.
//!
//! Only this crate knows rustls and tower. It knows no service and no database: processes give a [`Server`] their
//! services as [`Routes`], clients get a [`Channel`] from [`mod@connect`].
//!
//! Layout: [`identity`] who calls, [`access`] what they may, [`Scope`] with which databases; [`authority`],
//! [`certificate`] and [`tls`] certificates; [`server`] the listener, [`inlet`] what a client streams to it, [`health`]
//! its readiness, `stack` what calls pass; [`mod@connect`](mod@connect) the client's end; [`segments`] what other nodes
//! have; [`transactions`] many on one call; [`metrics`] numbers, [`settings`] files, environment and flags;
//! [`telemetry`] logs, [`outlet`] where they leave, [`process`] a server's `main`, [`runtime`] its threads, [`tasks`]
//! what it cannot do without, [`Backoff`] pauses between attempts.

pub mod access;
pub mod authority;
mod backoff;
pub mod certificate;
pub mod connect;
mod connections;
pub mod health;
pub mod identity;
pub mod inlet;
pub mod metrics;
pub mod outlet;
mod private_key;
pub mod process;
pub mod runtime;
mod scope;
pub mod segments;
pub mod server;
pub mod settings;
mod stack;
pub mod tasks;
pub mod telemetry;
pub mod tls;
pub mod transactions;

pub use authority::{Authority, machine_name};
pub use backoff::Backoff;
pub use connect::{ConnectOptions, connect};
pub use connections::Connections;
pub use health::{Readiness, State};
pub use identity::{Identity, Principal, Role};
pub use inlet::{Backlog, Inlet};
pub use metrics::Metrics;
pub use outlet::Outlet;
pub use scope::Scope;
pub use segments::SegmentSource;
pub use server::connection::RemoteAddr;
pub use server::limits::Limits;
pub use server::{Handle, Server};
pub use settings::Settings;
pub use stack::deadline::{Deadline, timed};
pub use tasks::Tasks;
pub use tls::{TlsFiles, TlsIdentity};
pub use tokio_util::sync::CancellationToken;
pub use tonic::service::Routes;
pub use tonic::transport::Channel;
pub use transactions::Transactions;
