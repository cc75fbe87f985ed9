//! The implementation of `annals schema`: a schema as a file, its differences from a database, and the transactions that
//! remove them.
//!
//! Both a [`file`](mod@file) and an [`installed`] schema are [`definition`]s by name. [`renames`] pairs them up, and [`changes`]
//! lists what differs. [`steps`] derives the next transaction from that. [`migration`] repeats this until nothing is left, so it needs
//! no record of its progress. It first does so speculatively, which finds invalid definitions, and [`blockers`] the data
//! that violates a new constraint, before anything is written; a large file is checked in [`parts`]. [`backfill`] gives existing entities their composites,
//! [`outdated`] finds the functions that must be installed again, and [`types`] generates code.

pub(crate) mod backfill;
pub(crate) mod blockers;
pub mod changes;
pub mod definition;
pub mod file;
pub mod installed;
pub mod migration;
pub mod outdated;
pub(crate) mod parts;
pub(crate) mod renames;
pub(crate) mod steps;
pub mod types;
