//! The life cycle of indexes: building, publishing, adopting and garbage collection.
//!
//! [`indexer`] schedules index jobs and [`index_job`] runs one. [`segment_quorum`] ensures that a majority stores a
//! root before it is published, and [`adoption`] switches a member to a published root. [`collector`] deletes
//! unreferenced segments. [`restore`] creates a database from an existing root, and [`load`] advances one to the
//! root of a bulk load. [`deletion`] indexes a database before it is deleted, and [`ownership`] stops all deletions in
//! a store that a copy of the cluster also uses. [`ancestors`] finds what a former cluster has left in it.

mod adoption;
pub(crate) mod ancestors;
pub(crate) mod collector;
pub(crate) mod deletion;
pub(crate) mod index_job;
pub mod indexer;
mod load;
pub(crate) mod ownership;
pub(crate) mod repair;
mod restore;
pub(crate) mod segment_quorum;
