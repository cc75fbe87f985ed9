//! Full-text search, independent of where the strings are stored (docs/design/search.md).
//!
//! Reading order: `words` (strings as words), `syntax` (a search as it is written), `search` (what it matches), `index`
//! (the documents that contain each word) and `candidates` (the documents that a search considers, and their scores).

pub(crate) mod candidates;
pub(crate) mod index;
mod search;
mod syntax;
#[cfg(test)]
mod tests;
pub(crate) mod words;

pub use search::{Language, Search};
pub(crate) use search::{Outcome, Term};
