//! Callbacks from the database: stored functions and the predicates of filtered database values.

pub(crate) mod filter;
pub(crate) mod functions;
mod stored_query;
