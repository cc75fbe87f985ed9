//! The data formats of the HTTP front ends, the command line and imported files: JSON, EDN, CSV and transit.
//!
//! Readers convert bytes to EDN forms. Writers append forms and result cells to a buffer. The crate performs no I/O and
//! does not know about HTTP or schemas.
//!
//! Readers are safe on hostile input. They take linear time, limit nesting and numbers as the EDN reader does, and
//! accept at most [`VALUES_LIMIT`] values. Every error has a position.
//!
//! Modules: `view` (one interface to forms and cells, for all writers), `text` (scalars as text), `syntax` (tokens, and
//! the checks that all readers share), `footprint` (the memory that reading will take), and one module per format:
//! [`json`], [`edn`], [`csv`] and [`transit`].
//!
//! This crate is internal to Annals: its items can change in any release.

mod footprint;
mod syntax;
mod text;
mod view;

pub mod csv;
pub mod edn;
pub mod json;
pub mod transit;

pub use syntax::VALUES_LIMIT;
pub use text::{instant_text, uuid_text};
