//! The peer library: database values in your process, kept current by the novelty feed.
//!
//! A peer subscribes to the feed of any transactor and maintains its databases as immutable values, which queries read
//! locally. It does not serve clients (the peer server does) or evaluate a cluster's transactions. The peer
//! server and applications embed it. Its tasks include the feed and the maintenance worker. It owns one value per
//! database, which is replaced as transactions arrive. While all transactors are down, it continues to serve reads at
//! its current basis. [`Peer::stop`] ends the tasks. With [`Loading`], it keeps only the databases that are in use.
//!
//! A peer can also serve the databases in stores, instead of or in addition to those of a cluster. It is then the writer
//! of the standalone ones; see [`Peer::standalone`].
//!
//! Layout: [`peer`] is the handle, [`databases`] the catalog, `database` one advancing value, [`feed`] the
//! subscription, `confirmations` the round trips of linearizable reads,
//! `paths` the transactors that respond, `observations` the health of the process, and `maintenance`
//! the worker that prepares values for readers. [`roots`] opens published roots,
//! [`spill`] provides disk space for large queries, [`Stores`] serves the databases in stores, and [`open`] opens one
//! without a runtime. `loss_report` reports the databases that have lost a segment, and `warming` shares hot leaves.
//!
//! Except for [`open`], this crate is internal to Annals: its items can change in any release.

mod confirmations;
mod database;
pub mod databases;
pub mod feed;
mod leases;
mod loading;
mod loss_report;
mod maintenance;
mod observations;
mod paths;
pub mod peer;
pub mod roots;
mod shared_basis;
pub mod spill;
mod stores;
mod unserved;
mod warming;

pub use annals_db as db;
pub use annals_query as query;
pub use annals_store as store;
pub use annals_transport::{TlsFiles, TlsIdentity};
pub use databases::{Database, Databases, Roots};
pub use feed::follow_locally;
pub use loading::Loading;
pub use loss_report::report_data_loss;
pub use observations::{Observations, request_outage};
pub use peer::{Config, Peer, Selection};
pub use stores::Stores;
pub use unserved::open;
pub use warming::keep_warm;

/// The result type of this crate.
pub type Result<T, E = annals_edn::Error> = std::result::Result<T, E>;
