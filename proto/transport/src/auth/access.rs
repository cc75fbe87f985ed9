//! Queries on the [route table](super::routes) by path, kept for programs written against earlier releases.

use super::identity::Role;
pub use super::routes::{Access, METRICS_PATH};
use super::routes::{ScopeRule, find};

/// The paths of the HTTP health probes.
pub const HEALTH_PATHS: [&str; 3] = ["/health", "/livez", "/readyz"];

/// What `path` requires of its caller. An unlisted path, which the server denies to everyone, reports the highest role.
#[must_use]
pub fn required(path: &str) -> Access {
    find(path).map_or(Access::Needs(Role::Node), |route| route.access)
}

/// Whether a caller that is restricted to some databases may use `path`.
#[must_use]
pub fn is_within_databases(path: &str) -> bool {
    find(path).is_some_and(|route| route.scope != ScopeRule::Cluster)
}

/// Whether only nodes may use `path`.
#[must_use]
pub fn between_nodes(path: &str) -> bool {
    find(path).is_some_and(|route| route.access == Access::Needs(Role::Node))
}
