//! The work of the commands that move or change much data: backup, export, import, schema migration and revert.
//!
//! Nothing here writes to a terminal. Operations return their results, and [`report`] the rest to the program.
//!
//! The modules, from the lowest layer to the highest:
//!
//! | Module | Contents |
//! |---|---|
//! | [`report`], [`failure`], [`shell`] | Messages, errors, and the commands in hints |
//! | [`clock`], [`options`], [`target`], [`policy`] | What an operation is given |
//! | [`forms`], [`formats`] | Reading EDN input; writing CSV, JSON and Parquet |
//! | [`access`] | The access rules as a file |
//! | [`export`], [`history`] | Reading a database and its log, and writing them to files |
//! | [`schema`] | Comparing a schema file with a database, and migrating to it |
//! | [`revert`] | Undoing transactions |
//! | `backup` | Copies of stores, with the feature `stores` |
//! | [`import`] | Files and SQL databases |
//!
//! This crate is internal to Annals: its items can change in any release.

pub mod access;
#[cfg(feature = "stores")]
pub mod backup;
pub mod clock;
pub mod export;
pub mod failure;
pub mod formats;
pub mod forms;
pub mod history;
pub mod import;
pub mod options;
pub mod policy;
pub mod report;
pub mod revert;
pub mod schema;
pub mod shell;
pub mod target;
