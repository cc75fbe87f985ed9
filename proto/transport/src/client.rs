//! The client side of a connection, used by applications and by nodes that call other nodes.
//!
//! [`mod@connect`] opens a channel to one endpoint, and [`Connections`] caches channels by endpoint. [`Transactions`]
//! multiplexes transactions over one call, [`segments`] fetches segments from other nodes, and [`Backoff`] computes
//! retry delays.

mod backoff;
pub mod connect;
mod connections;
pub mod segments;
pub(crate) mod transactions;

pub use backoff::Backoff;
pub use connections::Connections;
pub use transactions::Transactions;
