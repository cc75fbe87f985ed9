//! Authentication and authorization: who the caller is, and what it may do.
//!
//! [`identity`] derives a principal from a certificate, [`access`] maps request paths to the roles that they require,
//! and [`Scope`] limits a request to the caller's databases. The server's middleware enforces these rules.

pub mod access;
pub mod identity;
pub(crate) mod scope;

pub use scope::Scope;
