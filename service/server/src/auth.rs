//! Authentication and authorization: who the caller is, and what it may do.
//!
//! [`AccessControl`] holds the cluster's rules. It turns a credential (the identity in a certificate, an
//! access key, a key pair or a JWT) into a principal with the rights of its grants. [`routes`] has the rule for each
//! request path. The server's middleware combines the two into the [`Caller`] of a request, whose [`Scope`] lists the
//! databases that it can access, and holds a [`permit`] that ends the call when the caller's rights change.
//! [`widening`] finds the changes that would lift a policy.
//!
//! Nothing here reads a database: a [`RowPolicy`] is only data, which the query engine evaluates.

mod caller;
mod changes;
mod claims;
pub(crate) mod control;
mod forwarding;
#[cfg(test)]
mod identity_tests;
pub(crate) mod issuer;
pub(crate) mod permit;
mod policy_text;
mod principal;
mod rights;
pub mod routes;
mod scope;
pub(crate) mod token_key;
pub mod widening;

pub(crate) use caller::missing_caller;
pub use caller::{CALLER_HEADER, Caller};
pub use changes::check_change;
pub use claims::{Claims, parse_claims};
pub use control::{AccessControl, TokenVerifier, VerifiedToken};
pub use issuer::any_subject;
pub use policy_text::{guard_policy, read_predicate, unguard_policy};
pub use principal::Principal;
pub use rights::RowPolicy;
pub use scope::Scope;
pub use token_key::TokenKey;
