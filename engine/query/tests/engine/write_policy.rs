//! Transactions under a row-level policy, and the writer's identity.

mod examples;
mod identity;
mod properties;
mod support;
