//! Reads and prints what has changed in a database, for `annals log`, `diff`, `revert` and `export --history`.
//!
//! [`log`] reads whole transactions, and [`entity`] the part of them that changed one entity. [`mod@print`] writes them in
//! each format, with the authors and the readable names of entities that [`names`] finds.

pub mod entity;
pub mod log;
pub mod names;
pub mod print;
