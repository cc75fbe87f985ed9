//! The client side of a connection, used by applications and by nodes that call other nodes.
//!
//! [`mod@connect`] opens a channel to one endpoint, and [`Connections`] caches channels by endpoint. [`Transactions`]
//! multiplexes transactions over one call, [`segments`] fetches segments from other nodes, and [`Backoff`] computes
//! retry delays. A [`ServerCall`] is a call that goes to every server. A [`Bearer`] is the credential of a client
//! that has no certificate. A [`Pipe`] leads to a server in the same process. `balancing` names the headers that
//! spread load.

mod backoff;
pub mod balancing;
mod bearer;
pub mod connect;
mod connections;
pub mod local_feed;
pub(crate) mod padding;
pub mod pipe;
pub mod segments;
mod server_call;
pub mod transactions;

pub use backoff::Backoff;
pub use bearer::Bearer;
pub use connections::Connections;
pub use pipe::Pipe;
pub use server_call::{ServerCall, is_same_server};
pub use transactions::Transactions;

/// The metadata key that makes a transactor catch up with the leader before it responds to `ListDatabases` or `Basis`.
/// The response repeats it, unless the server is of a release that ignores it. A peer server always catches up for
/// `ListDatabases`, unless the value is `false`.
pub const LINEARIZABLE: &str = "annals-linearizable";
