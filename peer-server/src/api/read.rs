//! Queries, pulls, indexes and the log.

mod clock;
pub mod cursor;
pub mod plans;
pub mod request;
mod speculate;
pub mod stream;
pub(crate) mod unary;

/// The maximum size of a read request.
pub const QUERY_BYTES: usize = 1 << 20;
