//! The conformance runner: runs cases in the oracle's format against any [`System`] and compares the results.
//!
//! It contains no database logic. The integration tests of this crate call it with the case files in tests/conformance.
//!
//! A *system* creates empty databases and responds in EDN, so the same cases run against the in-process [`engine`], an
//! [`embedded`] peer, the [`remote`] thin client and the [`http`] protocols. A failing case must be listed as
//! [`pending`], or among the intentional [`differences`], and a passing case must not be.
//!
//! [`case`] and [`data`] read the inputs. [`names`], [`columns`] and [`shape`] normalize results. [`runner`] runs one
//! case, and [`suite`] runs all files. [`harness`] supports tests that start processes.

#![allow(clippy::print_stdout)]

pub mod case;
pub mod columns;
pub mod data;
pub mod differences;
pub mod embedded;
pub mod engine;
pub mod harness;
pub mod http;
pub mod names;
pub mod pending;
pub mod remote;
pub mod runner;
pub mod shape;
pub mod suite;
pub mod system;

pub use case::Case;
pub use differences::Differences;
pub use pending::Pending;
pub use runner::{Outcome, run_case};
pub use suite::{Selection, Tally, run_files};
pub use system::{Attribute, Committed, Database, Datom, Point, Source, System, View};

/// Runs the serializable transaction of the manual's page on Rust as a doctest. Its other programs need a server.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/clients/rust.md")]
struct RustPage;
