//! Where segments and roots are kept, and the cache before them.
//!
//! What it is: a write-once store named by a URL, a folder or a bucket, and a [`SegmentPort`] over it that verifies,
//! decodes and caches. What it is not: it builds no index and retires no root. Called by the indexer of a transactor
//! (writing) and by every database value that stands on a root (reading), on threads that may block: reads are
//! synchronous and must not run on the workers of an async runtime. It owns files and a cache of bounded weight. It
//! fails with `SEGMENT_UNAVAILABLE`, `DATA_LOSS`, `DISK_FULL` or `STORAGE`, and holds nothing that must be closed.
//!
//! ```text
//! seg/<2 hex>/<64 hex>        a segment under its hash
//! roots/<32 hex>/<n>          root number n of an incarnation, from 1, dense: the hash of the root segment
//! databases/<32 hex>          what people call the database of that incarnation
//! tails/<32 hex>/<t>-<t>      transactions behind the newest root, in a copy that follows
//! format                      "annals store 1"
//! listing                     the names below roots, tails and databases, in a backup
//! busy/…                      who copies to a backup or prunes it
//! ```
//! docs/format.md has the rest. Everything but the last two is written once: to a temporary name, made durable, then given
//! its own name, so that a reader sees a whole file or none. The store is made with its first file, unless something names
//! what should be in it already: then it is not mounted.
//!
//! A store is shared by all processes of a cluster, or each member has its own, and fetches what it lacks from the
//! others.
//!
//! Layout: `place` what a store asks of where it lies, [`files`] a folder, `bucket` an object store; [`cache`] the
//! port, `disk` what it keeps of segments from afar, [`config`] how much; [`sink`] where jobs write, [`others`] who
//! else has segments, `fill` how a member gets what a root names, [`walk`] the way down from a root, `collect` how
//! garbage goes, `busy` how copying and pruning keep out of each other's way, [`listing`] which databases there are,
//! `inventory` how damage to their names is found, `losses` and what is gone, `purpose` whether a cluster writes there or
//! a copy, `tail` what follows their roots, [`traffic`] what was read, [`store`] the whole.

mod bucket;
mod busy;
pub mod cache;
mod collect;
pub mod config;
mod disk;
pub mod files;
mod fill;
mod inventory;
pub mod listing;
mod location;
mod losses;
pub mod others;
mod owned;
mod place;
mod probe;
mod purpose;
mod remote;
pub mod sink;
pub mod store;
mod tail;
pub mod traffic;
pub mod walk;
mod web;

#[cfg(test)]
mod tests;

pub use annals_db::segment::{Hash, SegmentPort};
pub use cache::{CachedPort, Caches, DiskCache, open_root};
pub use collect::Collected;
pub use config::CacheConfig;
pub use files::{make_folder, trouble};
pub use listing::{Kept, Point, Unreadable};
pub use location::{Location, directory, url_of};
pub use others::Others;
pub use place::Listed;
pub use probe::Probe;
pub use sink::Sink;
pub use store::Store;
pub use tail::{End, Position};
pub use walk::Walk;

/// What every call answers.
pub type Result<T, E = annals_edn::Error> = std::result::Result<T, E>;
