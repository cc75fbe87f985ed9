//! Reads and prints what has changed in a database, for `annals log`, `diff`, `revert` and `export --history`.
//!
//! [`log`] reads whole transactions, and [`entity`] the part of them that changed one entity. [`mod@print`] writes them in
//! each format, with the authors and the readable names of entities that [`names`] finds. [`hidden`] rejects a range
//! of which a policy hides a part.

pub mod entity;
pub mod hidden;
pub mod log;
pub mod names;
pub mod print;
