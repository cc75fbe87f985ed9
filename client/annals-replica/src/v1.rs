//! The interface of the state machine and the format of its store, generated from `proto/annals/replica/v1`.

#![allow(missing_docs, clippy::all, reason = "generated code")]

include!("generated/annals.replica.v1.rs");

/// The format of records and queue entries.
pub(crate) const FORMAT: u32 = 1;
/// The row format of all changes.
pub(crate) const ROW_FORMAT: u32 = 3;
