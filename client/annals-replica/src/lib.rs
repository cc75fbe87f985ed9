//! A partial replica of a database: local queries, optimistic transactions, offline work and drafts
//! (docs/design/live-queries.md#replicas).
//!
//! [`Replica`] is a state machine without I/O or a clock. A driver passes it messages, stored records and the commands
//! of the application, and performs the requests and writes that it returns. It runs natively and in WebAssembly.
//!
//! From lowest to highest, the layers are [`v1`] (the interface and the stored format), `forms` (transaction data),
//! `lineage` (the server's history), `confirmed` (what the server has sent), `history`, `queue` (pending transactions),
//! `rejections`, `ids` (provisional ids), `prediction`, `checks` (conflicts), `resolution`, `drafts`, `merging` and
//! `description` (of rejections), `local` (local subscriptions), `journal` (store writes), `connection` and `replica`.
//! [`Follower`] shares `local`, and reads a published store instead of a server.
//!
//! This crate is internal to Annals: its items can change in any release.

mod checks;
mod components;
mod confirmed;
mod connection;
mod description;
mod drafts;
mod follower;
mod forms;
mod history;
mod ids;
mod journal;
mod lineage;
mod local;
mod merging;
mod prediction;
mod queue;
mod rejections;
mod replica;
mod resolution;
pub mod v1;

pub use drafts::DRAFT_SCHEMA;
pub use follower::Follower;
pub use replica::Replica;

/// The result type of this crate.
pub type Result<T, E = annals_edn::Error> = std::result::Result<T, E>;
