//! A deterministic simulation of a whole cluster on one thread, reproducible from a seed. It runs the production state
//! machine, replica, writer, indexer and Raft host, with simulated time, network and disks. The [`engine`] is the real
//! one for every third seed, and otherwise a faster toy. Both get one [`workload`], and are compared with one [`model`].
//!
//! [`world`] drives a run. A [`process`] can be killed or frozen, and contains a [`node`]. [`net`], [`links`] and
//! [`calls`] carry messages, and [`disk`] models crashes. [`clients`] generates load, [`reads`] confirms its reads, and
//! [`faults`] injects failures. [`history`] records events, and [`inspection`] the final state. [`invariants`] checks
//! them, and [`planted`] has bugs that the checks must detect. [`partial_faults`] checks that the group keeps committing
//! while a fault persists.
//!
//! It does not run peer servers, garbage collection, stores of single members, or the removal of Raft log files.
//!
//! ```text
//! tests/run long simulation                     # 5,040 new seeds, optimized
//! ANNALS_SEED=17 cargo test --lib simulation    # 24 seeds, starting with this one
//! ```

mod calls;
mod clients;
mod disk;
mod engine;
mod faults;
mod history;
mod inspection;
mod invariants;
mod links;
mod model;
mod net;
mod node;
mod partial_faults;
mod planted;
mod process;
mod reads;
mod workload;
mod world;

use annals_seeds::seeds;

use engine::EngineKind::{self, Real, Toy};
use invariants::{CONTENTS, EXCISIONS, READS};
use planted::Planted;
use world::Outcome;

/// The default number of seeds.
const SEEDS: u64 = 24;

/// Seeds within which a planted fault must be found.
const PLANTED_SEEDS: u64 = 300;

#[test]
fn no_misfortune_breaks_a_promise() {
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let check_share = |worker| Vec::from_iter(seeds(0..SEEDS).skip(worker).step_by(workers).map(check_seed));
    let outcomes: Vec<Outcome> = std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..workers).map(|worker| scope.spawn(move || check_share(worker))));
        threads.into_iter().flat_map(|thread| thread.join().expect("no seed fails")).collect()
    });
    let occurred = |count: fn(&Outcome) -> usize| outcomes.iter().any(|outcome| count(outcome) > 0);
    assert!(occurred(|it| it.built_by_followers), "leaders wrote all indexes themselves");
    assert!(occurred(|it| it.excisions), "no excision was committed");
    assert!(occurred(|it| it.reads_by_quorum), "no read was confirmed by a quorum");
    assert!(occurred(|it| it.reads_by_read_index), "no read was confirmed by a read index");
}

fn engine_of(seed: u64) -> EngineKind {
    if seed.is_multiple_of(3) { Real } else { Toy }
}

/// Checks the invariants in one run.
fn check_seed(seed: u64) -> Outcome {
    let (mut outcome, panics) = process::count_panics(|| world::run(seed, engine_of(seed), None));
    outcome.broken.extend((panics > 0).then(|| format!("{panics} tasks panicked")));
    assert!(outcome.broken.is_empty(), "seed {seed}\n{}\n{}", outcome.story, outcome.broken.join("\n"));
    assert!(outcome.roots > 0, "seed {seed}: no index was published for {} transactions", outcome.committed);
    outcome
}

#[test]
fn a_seed_repeats_its_run() {
    for seed in 0..4 {
        let run = || world::run(seed, engine_of(seed), None);
        let (first, second) = (run(), run());
        assert_eq!(first.story, second.story, "seed {seed}");
        assert_eq!(first.digest, second.digest, "seed {seed}");
    }
}

#[test]
fn a_panic_in_a_task_is_counted() {
    let mut process = process::Process::start();
    process.enter(|| drop(tokio::spawn(async { panic!("an expected panic") })));
    assert_eq!(process::count_panics(|| process.run(1)), ((), 1));
    assert_eq!(process::count_panics(|| process.run(1)), ((), 0));
}

#[test]
fn planted_faults_are_found() {
    use Planted::{EarlyAnswer, EarlySync, ForgottenVote, LocalRead, NoChain, NoDedupe, RawClock};
    let found = [NoChain, NoDedupe, EarlyAnswer, EarlySync, ForgottenVote, LocalRead, RawClock]
        .map(|planted| first_seed_that_finds(planted, Toy, |_| true));
    assert!(found.iter().all(Option::is_some), "{found:?}");
}

#[test]
fn planted_faults_are_found_in_confirmations() {
    let found = [Planted::UnannouncedCommit, Planted::UnconfirmedLeader]
        .map(|planted| first_seed_that_finds(planted, Toy, |broken| broken.starts_with(READS)));
    assert!(found.iter().all(Option::is_some), "{found:?}");
}

#[test]
fn planted_faults_are_found_with_the_real_engine() {
    let found = [
        (Planted::UnappliedReadIndex, READS),
        (Planted::IgnoredExcision, READS),
        (Planted::StaleIndex, CONTENTS),
        (Planted::UnindexedExcision, EXCISIONS),
        (Planted::RetainedFrames, EXCISIONS),
    ]
    .map(|(planted, invariant)| first_seed_that_finds(planted, Real, |broken| broken.starts_with(invariant)));
    assert!(found.iter().all(Option::is_some), "{found:?}");
}

fn first_seed_that_finds(
    planted: Planted,
    kind: EngineKind,
    is_expected: impl Fn(&str) -> bool,
) -> Option<u64> {
    let finds = |seed| world::run(seed, kind, Some(planted)).broken.into_iter().find(|it| is_expected(it));
    let found = (0..PLANTED_SEEDS).find_map(|seed| Some((seed, finds(seed)?)));
    println!("{planted:?}: {found:?}");
    found.map(|(seed, _)| seed)
}
