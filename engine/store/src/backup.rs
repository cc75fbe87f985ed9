//! The parts of a store that only backups use.
//!
//! `locks` keeps a backup and a prune from running concurrently, `lost_files` detects files that have disappeared,
//! `manifest` stores what a backup knows about its source,
//! `published` reserves a location for one database, `purpose` keeps a cluster and a backup out of each other's
//! location, and `tail` stores the transactions after the newest root. `snapshot` reads many databases with one
//! listing, and `unchanged` finds those that a copy can skip. The files that they share with a cluster's store are
//! handled by [`crate::store`].

mod locks;
pub(crate) mod lost_files;
pub(crate) mod manifest;
pub(crate) mod published;
mod purpose;
mod snapshot;
pub(crate) mod tail;
mod unchanged;
