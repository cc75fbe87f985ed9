//! Callbacks from the database: stored functions, filters and row-level policies.

mod computations;
pub(crate) mod filter;
pub(crate) mod functions;
pub mod policy;
mod predicate;
mod stored_query;
mod supervision;
