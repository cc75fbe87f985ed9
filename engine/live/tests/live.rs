//! Tests of live queries against ordinary runs: after every transaction, a client that has only applied differences
//! must have what a fresh query returns.
//!
//! The databases and most queries come from the differential tests of the query engine. `ANNALS_ROUNDS=n` runs n seeds
//! in each randomized test, and `ANNALS_SEED=s` starts at seed s.

#![allow(clippy::print_stdout)]

#[path = "../../query/tests/differential/application.rs"]
mod application;
#[allow(dead_code)]
#[path = "../../query/tests/differential/data.rs"]
mod data;
#[allow(dead_code)]
#[path = "../../query/tests/differential/queries.rs"]
mod queries;
#[path = "../../query/tests/differential/random.rs"]
mod random;

#[path = "live/causes.rs"]
mod causes;
#[path = "live/client.rs"]
mod client;
#[path = "live/differential.rs"]
mod differential;
#[path = "live/generate.rs"]
mod generate;
#[path = "live/simulation.rs"]
mod simulation;
#[path = "live/spec.rs"]
mod spec;
#[path = "live/timeline.rs"]
mod timeline;
#[path = "live/work.rs"]
mod work;

/// The seeds of a randomized test that has `rounds` rounds by default.
fn seeds(rounds: u64) -> std::ops::Range<u64> {
    let setting = |name| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let first = setting("ANNALS_SEED").unwrap_or(1);
    first..first + setting("ANNALS_ROUNDS").unwrap_or(rounds)
}
