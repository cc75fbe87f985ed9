//! Converts between the messages of the API and the query engine: inputs on the way in, results on the way out.
//!
//! A peer server and a replica both use it, so that they read the same request alike. It has no I/O. [`texts`] locates
//! errors in a request, [`types`] infers the types of inputs and columns, [`queries`] prepares a query, `header` describes
//! its result, [`records`] encodes pulled maps, and [`Statement`] and [`change`] do all of that for a subscription.
//!
//! This crate is internal to Annals: its items can change in any release.

mod changes;
mod header;
pub mod queries;
pub mod records;
mod statement;
pub mod texts;
pub mod types;

pub use changes::{change, chunk};
pub use header::prepared_header;
pub use statement::Statement;

/// The maximum size of a read request.
pub const QUERY_BYTES: usize = 1 << 20;

/// The result type of this crate.
pub type Result<T, E = annals_edn::Error> = std::result::Result<T, E>;
