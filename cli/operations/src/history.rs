//! Reads what has changed in a database, for `annals log`, `diff`, `revert` and `export --history`.
//!
//! [`log`] reads whole transactions, and [`entity`] the part of them that changed one entity. [`names`] finds
//! their authors and the readable names of entities. [`hidden`] rejects a range
//! of which a policy hides a part.

pub mod entity;
pub mod hidden;
pub mod log;
pub mod names;
