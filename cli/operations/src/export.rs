//! The implementation of `annals export`: writes the current facts of a database as records from which `annals import`
//! recreates them, and counts the facts that it cannot carry.
//!
//! A reference identifies its target independently of entity ids: by ident, by a unique identity, or else by a name that
//! is local to the file. The database is streamed at one basis, entity by entity; only the set of referenced entities is
//! held in memory. Former names that still resolve are written as aliases ([`idents`]), and [`constraints`] come last.
//!
//! A Parquet export is for analysis instead, and keeps the entity ids: see [`snapshot`]. An export of the [`history`]
//! has transactions instead of records.

pub(crate) mod constraints;
pub mod draft;
pub mod entities;
pub mod format;
pub mod history;
pub mod idents;
pub mod omissions;
pub mod reader;
pub mod references;
pub mod schema;
pub mod snapshot;
pub mod write;
