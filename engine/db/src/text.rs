//! Full-text search, independent of where the strings are stored (docs/design/reading.md#search).
//!
//! Reading order: `words` (strings as words), `syntax` (a search as it is written), `search` (what it matches), `index`
//! (the documents that contain each word), `candidates` (the documents that a search considers) and `score` (their
//! relevance).

pub(crate) mod candidates;
pub(crate) mod index;
pub(crate) mod score;
mod search;
mod syntax;
#[cfg(test)]
mod tests;
pub(crate) mod words;

pub use search::{Language, Search};
pub(crate) use search::{Outcome, Term};
