//! The parts of a store that only backups use.
//!
//! `locks` keeps a backup and a prune from running concurrently, `lost_files` detects files that have disappeared,
//! `published` reserves a location for one database, `purpose` keeps a cluster and a backup out of each other's
//! location, and `tail` stores the transactions after the newest root. The files that they share with a cluster's store
//! are handled by [`crate::store`].

mod locks;
mod lost_files;
mod published;
mod purpose;
pub(crate) mod tail;
