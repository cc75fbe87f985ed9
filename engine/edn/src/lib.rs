//! EDN, the notation for queries, transaction data, schemas and results, and the error type that all crates share.
//!
//! The crate provides a reader that tracks spans, a writer, and the syntax tree that they share. It does not depend on
//! databases, attributes or queries, keeps no state and performs no I/O. Parse errors are [`Error`]s with a span. Depth
//! and size are limited, so parsing takes linear time even on hostile input.
//!
//! Modules: [`tree`] (syntax tree), [`reader`] (parsing), [`instant`] (dates and times), [`writer`] (printing),
//! [`error`] (error kinds and codes), [`mod@render`] (errors with a source excerpt), [`suggest`] (spelling
//! suggestions) and `dialect` (the rules for the text of a request).
//!
//! This crate is internal to Annals: its items can change in any release.

mod dialect;
pub mod error;
mod float;
pub mod instant;
mod plural;
pub mod reader;
pub mod render;
pub mod suggest;
pub mod tree;
pub mod writer;

pub use dialect::{Dialect, body_mark};
pub use error::{Code, Error, Kind};
pub use float::widened;
pub use instant::days_from_civil;
pub use plural::counted;
pub use reader::{Forms, is_name, read_all, read_one};
pub use render::render;
pub use tree::{Edn, Keyword, Node, Span, Symbol, Uuid};
pub use writer::write;
