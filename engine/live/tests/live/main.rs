//! Tests of live queries against ordinary runs: after every transaction, a client that has only applied differences
//! must have what a fresh query returns.
//!
//! The databases and most queries come from the differential tests of the query engine. `ANNALS_ROUNDS=n` runs n seeds
//! in each randomized test, and `ANNALS_SEED=s` starts at seed s.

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

/// The seeds of a randomized test that has `rounds` rounds by default.
fn seeds(rounds: u64) -> std::ops::Range<u64> {
    let setting = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let first = setting("ANNALS_SEED").unwrap_or(1);
    first..first + setting("ANNALS_ROUNDS").unwrap_or(rounds)
}
