//! Pull: retrieves trees of entity data in batches.
//!
//! A pattern is parsed once, resolved against a schema ([`layout`]), and then applied to any number of entities at once
//! ([`run`]). Each attribute of a level is read for all of its entities in one pass over the index. [`index`] scans an
//! index and pulls each entity that it finds.

pub mod entity;
pub mod index;
mod layout;
pub(crate) mod run;
#[cfg(test)]
mod tests;
mod xform;

pub use crate::syntax::pull_pattern::{self as pattern, Pattern};
pub use index::{IndexPull, index_pull};
pub(crate) use run::{MAX_PULL_DEPTH, identify};
pub use run::{Pull, pull, pull_many, pull_many_until};
