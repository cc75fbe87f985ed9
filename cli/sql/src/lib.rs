//! Reads a SQLite or PostgreSQL database as a schema and transaction data.
//!
//! An [`Import`] holds one snapshot of its source, and reads it twice. The first pass finds the type of each column, what
//! cannot be carried over exactly, and a digest of all rows. The second converts the rows. Both need constant memory. The
//! crate contacts no Annals server; `annals import` does. All calls block.
//!
//! Each row is the entity whose id is its position in the source, so rows never merge. The source resolves each foreign key
//! to the position of its target with a join, under its own collations. References can therefore be written in any order,
//! also in cycles. docs/design/writing.md#imports-and-schema-files has the alternatives.
//!
//! | Modules | Role |
//! |---|---|
//! | [`value`], [`options`] | Cells and their conversion; what the user selects |
//! | [`catalog`] | The tables of a source, and the interface to it |
//! | [`sqlite`], [`postgres`] | The sources |
//! | [`selection`], [`spool`], [`survey`] | The tables to import, with their queries; a copy of their rows; the first pass |
//! | [`mapping`] | Attributes, keys and references, and the plan that the user sees |
//! | [`import`] | The second pass, and checksums |
//!
//! This crate is internal to Annals: its items can change in any release.

mod catalog;
mod import;
mod mapping;
mod options;
mod postgres;
mod selection;
mod spool;
mod sqlite;
mod survey;
mod value;

pub use import::{Batch, Checksum, Import, Location};
pub use import::{SpooledRows, add_checksums, survey};
pub use mapping::differences::exceptions;
pub use mapping::foreign_keys::{ReferenceRules, reference_rules};
pub use mapping::required::required_rules;
pub use mapping::{Attribute, Plan, TablePlan};
pub use options::Options;
