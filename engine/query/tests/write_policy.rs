//! Transactions under a row-level policy, and the writer's identity.

#[path = "write_policy/examples.rs"]
mod examples;
#[path = "write_policy/identity.rs"]
mod identity;
#[path = "write_policy/properties.rs"]
mod properties;
#[path = "write_policy/support.rs"]
mod support;
