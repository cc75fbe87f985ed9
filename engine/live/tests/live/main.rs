//! Tests of live queries against ordinary runs: after every transaction, a client that has only applied differences
//! must have what a fresh query returns.
//!
//! The databases and most queries come from the differential tests of the query engine.

#![allow(clippy::print_stdout)]

#[path = "../../../query/tests/engine/differential/application.rs"]
mod application;
#[allow(dead_code)]
#[path = "../../../query/tests/engine/differential/data.rs"]
mod data;
#[allow(dead_code)]
#[path = "../../../query/tests/engine/differential/queries.rs"]
mod queries;
#[path = "../../../query/tests/engine/random.rs"]
mod random;
#[path = "../../../query/tests/engine/segments.rs"]
mod segments;

mod causes;
mod client;
mod differential;
mod generate;
mod simulation;
mod spec;
mod timeline;
mod work;
