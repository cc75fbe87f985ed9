//! A deterministic simulation of a whole cluster on one thread, reproducible from a seed. It runs the production state
//! machine, replica, writer, indexer and Raft host, with simulated time, network and disks. The [`engine`] is the real
//! one in some runs, and a faster toy in the others. Both get the same [`workload`], and are compared with one [`model`].
//!
//! [`world`] drives a run. A [`process`] can be killed or frozen, and contains a [`node`]. [`net`], [`links`] and
//! [`calls`] carry messages, and [`disk`] models crashes. [`clients`] generates load, and [`faults`] injects failures.
//! [`history`] records events, and [`inspection`] the final state. [`invariants`] checks them, and [`planted`] has bugs
//! that the checks must detect. [`partial_faults`] checks that the group keeps committing while a fault persists.
//!
//! It does not run peer servers, garbage collection, stores of single members, or the removal of Raft log files.
//!
//! ```text
//! tests/run long simulation                     # 5,040 new seeds with the toy engine, and 1,680 with the real one
//! ANNALS_SEED=17 cargo test --lib simulation    # 24 and 8 seeds, starting with this one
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
mod workload;
mod world;

use annals_seeds::seeds;

use engine::EngineKind::{self, Real, Toy};
use invariants::{CONTENTS, EXCISIONS, READS};
use planted::Planted;
use world::Outcome;

/// The default number of seeds for each engine.
const TOY_SEEDS: u64 = 24;
const REAL_SEEDS: u64 = 8;

/// Seeds within which a planted fault must be found.
const PLANTED_SEEDS: u64 = 300;

#[test]
fn no_misfortune_breaks_a_promise() {
    check_seeds(TOY_SEEDS, Toy);
}

#[test]
fn no_misfortune_breaks_a_promise_of_the_real_engine() {
    let outcomes = check_seeds(REAL_SEEDS, Real);
    assert!(outcomes.iter().any(|outcome| outcome.excisions > 0), "no excision was committed");
}

/// Checks the invariants in `count` runs, times the scale.
fn check_seeds(count: u64, kind: EngineKind) -> Vec<Outcome> {
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let check_share = |worker| {
        Vec::from_iter(seeds(0..count).skip(worker).step_by(workers).map(|seed| check_seed(seed, kind)))
    };
    let outcomes: Vec<Outcome> = std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..workers).map(|worker| scope.spawn(move || check_share(worker))));
        threads.into_iter().flat_map(|thread| thread.join().expect("no seed fails")).collect()
    });
    assert!(
        outcomes.iter().any(|outcome| outcome.built_by_followers > 0),
        "leaders wrote all indexes themselves"
    );
    assert!(outcomes.iter().any(|outcome| outcome.reads > 0), "no read succeeded");
    outcomes
}

fn check_seed(seed: u64, kind: EngineKind) -> Outcome {
    let started = std::time::Instant::now(); // TMP
    let (mut outcome, panics) = process::count_panics(|| world::run(seed, kind, None));
    println!(
        "{seed} {kind:?} {:?} tx {} roots {} exc {} reads {} {}",
        started.elapsed(),
        outcome.committed,
        outcome.roots,
        outcome.excisions,
        outcome.reads,
        outcome.digest
    ); // TMP
    outcome.broken.extend((panics > 0).then(|| format!("{panics} tasks panicked")));
    assert!(outcome.broken.is_empty(), "seed {seed}\n{}\n{}", outcome.story, outcome.broken.join("\n"));
    assert!(outcome.roots > 0, "seed {seed}: no index was published for {} transactions", outcome.committed);
    outcome
}

#[test]
fn a_seed_repeats_its_run() {
    for (seed, kind) in (0..4).map(|seed| (seed, Toy)).chain([(2, Real), (3, Real)]) {
        let (first, second) = (world::run(seed, kind, None), world::run(seed, kind, None));
        assert_eq!(first.story, second.story, "seed {seed}, {kind:?}");
        assert_eq!(first.digest, second.digest, "seed {seed}, {kind:?}");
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
fn planted_faults_of_reads_indexes_and_excisions_break_their_invariants() {
    let found = [
        (Planted::UnconfirmedLeader, Toy, READS),
        (Planted::UnappliedReadIndex, Real, READS),
        (Planted::IgnoredExcision, Real, READS),
        (Planted::StaleIndex, Real, CONTENTS),
        (Planted::UnindexedExcision, Real, EXCISIONS),
        (Planted::RetainedFrames, Real, EXCISIONS),
    ]
    .map(|(planted, kind, invariant)| {
        first_seed_that_finds(planted, kind, |broken| broken.starts_with(invariant))
    });
    assert!(found.iter().all(Option::is_some), "{found:?}");
}

fn first_seed_that_finds(
    planted: Planted,
    kind: EngineKind,
    is_expected: impl Fn(&str) -> bool,
) -> Option<u64> {
    let started = std::time::Instant::now(); // TMP
    let finds = |seed| world::run(seed, kind, Some(planted)).broken.into_iter().find(|it| is_expected(it));
    let found = (0..PLANTED_SEEDS).find_map(|seed| Some((seed, finds(seed)?)));
    println!("{planted:?}: {found:?}");
    println!("{:?}", started.elapsed()); // TMP
    found.map(|(seed, _)| seed)
}
