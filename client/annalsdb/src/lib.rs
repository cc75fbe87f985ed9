//! Annals as a library: one API for a database in memory, in a directory, in a bucket or in a cluster.
//!
//! ```
//! # #[tokio::main] async fn main() -> annalsdb::Result<()> {
//! let client = annalsdb::connect("memory:").await?;
//! client.create_database("notes", Default::default(), true).await?;
//! client.transact("notes", r#"[{:db/doc "Hello"}]"#).await?;
//! let db = client.db("notes").await?;
//! assert_eq!(db.query(r#"[:find (count ?e) . :where [?e :db/doc "Hello"]]"#, &[]).await?.as_long(), Some(1));
//! # Ok(()) }
//! ```
//!
//! [`connect`] returns a [`Client`] in every mode, and only its target differs; see [`Config`]. In the in-process
//! modes, that client calls the operations of a peer server through memory, so they behave as they do over the network.
//! What it starts ends when the client and everything that came from it are dropped. A program that is only ever a thin
//! client can depend on `annals-client` instead, which has the same types and does not contain the engine.

mod config;
mod functions;

pub use annals_client::*;
pub use annals_wire::v1;
pub use config::{Config, connect};
pub use functions::register_function;
