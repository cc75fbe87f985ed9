//! Storage for segments and roots, and the cache in front of it.
//!
//! A store is a set of write-once files at a URL, in a directory or a bucket, with a [`SegmentPort`] that verifies,
//! decodes and caches segments. It does not build indexes or decide which roots to retire. The indexer of a transactor
//! writes to it, and every database value with a root reads from it. Calls block, so they must not run on the workers
//! of an async runtime. It fails with `SEGMENT_UNAVAILABLE`, `DATA_LOSS`, `DISK_FULL` or `STORAGE`, and nothing needs
//! to be closed.
//!
//! ```text
//! seg/<2 hex>/<64 hex>        a segment, named by its hash
//! roots/<32 hex>/<n>          root number n of an incarnation, counted from 1: the hash of the root segment
//! databases/<32 hex>          the name of the database with that incarnation
//! tails/<32 hex>/<t>-<t>      transactions after the newest root, in a continuous backup
//! format                      "annals store 1"
//! listing                     the names in roots, tails and databases, in a backup
//! annals-manifest             the cluster, the databases and the access rules of a backup
//! busy/…                      the locks of backups and prunes
//! ```
//!
//! docs/format.md has the details. All but the last three are written once, under a temporary name that is changed when
//! the file is durable, so a reader sees a complete file or none. A store is created with its first file, unless
//! something already refers to its contents, which means that it is not mounted.
//!
//! Either all processes of a cluster share a store, or each member has its own and fetches missing segments from the
//! others.
//!
//! Layout: [`store`] is the entry point. `location` parses URLs, `backend` accesses directories, buckets and web
//! servers, and `owned` recognises the store's own files. [`cache`], `disk` and [`config`] serve reads, and [`sink`]
//! writes. `fill` fetches a root's segments from [`remote_segments`], [`walk`] traverses them, and `collect` removes
//! garbage. `damage` classifies corrupt and missing segments, and `repair` replaces them. `watchdog` bounds
//! the wait for a hung disk. `ownership` has the files by which the copies of a cluster notice each other.
//! [`listing`] lists databases, `inventory` verifies the metadata files, `probe` checks readiness, and
//! [`traffic`] counts requests, which `spans` adds to traces. [`parallel`] overlaps the requests for many databases.
//! `transfer` finds and reads lists of segments for another process, and `restored` names restored databases.
//! `backup` has the parts that only backups use, and [`standalone`] is a store that processes write without a cluster.
//!
//! This crate is internal to Annals: its items can change in any release.

// Retries and the counters of requests are used only by the remote backends.
#![cfg_attr(not(feature = "cloud"), allow(dead_code, unused_imports))]

mod backend;
mod backup;
pub mod cache;
mod collect;
pub mod config;
mod damage;
mod disk;
mod fill;
mod inventory;
pub mod listing;
mod location;
mod owned;
mod ownership;
pub mod parallel;
mod probe;
pub mod remote_segments;
mod repair;
mod restored;
pub mod sink;
mod spans;
pub mod standalone;
pub mod store;
pub mod traffic;
mod transfer;
pub mod walk;
mod watchdog;

#[cfg(test)]
mod tests;

pub use annals_db::segment::{Hash, SegmentPort};
pub use backend::Listed;
pub use backend::files::permissions::{create_private_file, make_folder, make_private_folder};
pub use backend::files::trouble;
pub use backend::remote::is_outage;
pub use backup::lost_files::Losses;
pub use backup::tail::{End, Position};
pub use cache::excision::tidy_among;
pub use cache::fetcher::Background;
pub use cache::warming::{HotList, SAMPLE_INTERVAL, Warmer, cache_of, carry_over};
pub use cache::{CachedPort, Caches, DiskCache, open_root};
pub use collect::Collected;
pub use collect::unpublished::{
    LOAD_BUILDS, Upload, claimed_roots, expire_uploads, last_possible_base, with_complete_root,
};
pub use collect::unreadable::collect_around_damage;
pub use config::{CacheConfig, MemoryConfig};
pub use damage::{
    damage_error, data_loss_note, is_damage, is_loss, is_self_contained, self_contained, unavailable,
};
pub use listing::{Kept, Point, Unreadable};
pub use location::{Location, directory, url_of};
pub use ownership::{LeaderMark, OwnerFiles, RootFile};
pub use probe::{Probe, check_disk_cache, disk_cache_test};
pub use remote_segments::RemoteSegments;
pub use repair::{register_root, repair, serve_all};
pub use restored::{AncestorTag, is_restored_at, restored_incarnation};
pub use sink::Sink;
pub use spans::trace_reads;
pub use standalone::log::load::{base_of_load, load};
pub use store::{Store, StoreKind, StoreOptions};
pub use transfer::{has_all, reachable, stored_anywhere};
pub use walk::Walk;

/// The result type of this crate.
pub type Result<T, E = annals_edn::Error> = std::result::Result<T, E>;
