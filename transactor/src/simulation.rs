//! A deterministic simulation of a whole cluster on one thread, reproducible from a seed. It runs the production state
//! machine, replica, writer, indexer and Raft host, with simulated time, network and disks.
//!
//! [`world`] drives a run. A [`process`] can be killed or frozen, and contains a [`node`]. [`net`], [`links`] and
//! [`calls`] carry messages, and [`disk`] models crashes. [`clients`] generates load, and [`faults`] injects failures.
//! [`history`] records events, [`invariants`] checks them, and [`planted`] has bugs that the checks must detect.
//! [`partial_faults`] checks that the group keeps committing while a fault persists.
//!
//! ```text
//! tests/run simulation                                                # 5,000 seeds, optimized
//! ANNALS_SIMULATION_SEEDS=200 tests/run simulation                    # this many seeds
//! ANNALS_SIMULATION_SEED=17 cargo test --workspace --lib simulation   # one seed
//! ```

mod calls;
mod clients;
mod disk;
mod faults;
mod history;
mod invariants;
mod links;
mod net;
mod node;
mod partial_faults;
mod planted;
mod process;
mod world;

use planted::Planted;

/// Seeds that the gate runs.
const SEEDS: u64 = 24;

/// Seeds within which a planted fault must be found.
const PLANTED_SEEDS: u64 = 300;

/// A number that whoever runs the tests may set.
fn setting(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is a number, not {text}")))
}

#[test]
fn no_misfortune_breaks_a_promise() {
    let seeds = match setting("ANNALS_SIMULATION_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..setting("ANNALS_SIMULATION_SEEDS").unwrap_or(SEEDS),
    };
    let (started, mut committed, mut built_by_followers) = (std::time::Instant::now(), 0, 0);
    for seed in seeds.clone() {
        let (mut outcome, panics) = process::count_panics(|| world::run(seed, None));
        outcome.broken.extend((panics > 0).then(|| format!("{panics} tasks panicked")));
        committed += outcome.committed;
        assert!(outcome.roots > 0, "seed {seed}: no index was published");
        built_by_followers += outcome.built_by_followers;
        assert!(
            outcome.broken.is_empty(),
            "seed {seed}\n{}\n{}\nto run it again: ANNALS_SIMULATION_SEED={seed} cargo test --workspace --lib simulation",
            outcome.story,
            outcome.broken.join("\n"),
        );
    }
    assert!(built_by_followers > 0, "leaders wrote all indexes themselves");
    println!("{} seeds, {committed} transactions, {:?}", seeds.end - seeds.start, started.elapsed());
}

#[test]
fn a_seed_repeats_its_run() {
    for seed in 0..4 {
        let (first, second) = (world::run(seed, None), world::run(seed, None));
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
    let found = Planted::ALL.map(|planted| {
        let broken = |seed: &u64| !world::run(*seed, Some(planted)).broken.is_empty();
        let found = (0..PLANTED_SEEDS).find(broken);
        println!("{planted:?}: {found:?}");
        found
    });
    assert!(found.iter().all(Option::is_some), "{found:?}");
}
