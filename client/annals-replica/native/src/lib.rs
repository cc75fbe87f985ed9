//! A replica for Rust programs: a part of a database in a local directory, which is read and written without waiting
//! for a server. See docs/clients/rust.md.
//!
//! This crate drives the state machine of `annals-replica`, and evaluates nothing itself. `store` keeps its records and
//! its queue in files, `driver` acts on its outputs, and `connection` is the background task that connects it to a
//! peer server. `replica`, `scope`, `read`, `write`, `rejection` and `draft` are the API. One mutex guards all state. A
//! replica stops when it is closed, or when its last handle is dropped.

mod connection;
mod draft;
mod driver;
mod read;
mod rejection;
mod replica;
mod scope;
mod store;
mod write;

pub use annals_client::{Result, Subject};
pub use annals_replica::DRAFT_SCHEMA;
pub use draft::Edit;
pub use read::{Snapshot, Subscription, View};
pub use rejection::{Conflict, DraftAction, RejectedEdit, Rejection};
pub use replica::{Options, Replica, Status};
pub use scope::Scope;
pub use write::{Pending, TransactOptions};
