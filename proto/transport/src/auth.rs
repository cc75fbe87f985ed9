//! Authentication and authorization: who the caller is, and what it may do.
//!
//! [`identity`] derives a principal from a certificate. [`routes`] has the rule for each request path. The server's
//! middleware combines the two into the [`Caller`] of a request, whose [`Scope`] lists the databases that it can
//! access.

pub mod access;
mod caller;
pub mod identity;
pub mod routes;
mod scope;

pub use caller::{CALLER_HEADER, Caller};
pub use scope::Scope;
