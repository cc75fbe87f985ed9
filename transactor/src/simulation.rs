//! A deterministic simulation of a whole cluster on one thread, reproducible from a seed. It runs the production state
//! machine, replica, writer, indexer and Raft host, with simulated time, network and disks.
//!
//! [`world`] drives a run. A [`process`] can be killed or frozen, and contains a [`node`]. [`net`], [`links`] and
//! [`calls`] carry messages, and [`disk`] models crashes. [`clients`] generates load, and [`faults`] injects failures.
//! [`history`] records events, [`invariants`] checks them, and [`planted`] has bugs that the checks must detect.
//! [`partial_faults`] checks that the group keeps committing while a fault persists.
//!
//! ```text
//! tests/run simulation                          # 5,040 new seeds, optimized
//! ANNALS_SEED=17 cargo test --lib simulation    # 24 seeds, starting with this one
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

use annals_seeds::seeds;

use planted::Planted;

/// The default number of seeds.
const SEEDS: u64 = 24;

/// Seeds within which a planted fault must be found.
const PLANTED_SEEDS: u64 = 300;

#[test]
fn no_misfortune_breaks_a_promise() {
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let check_share = |worker| seeds(0..SEEDS).skip(worker).step_by(workers).map(check_seed).sum::<usize>();
    let built_by_followers: usize = std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..workers).map(|worker| scope.spawn(move || check_share(worker))));
        threads.into_iter().map(|thread| thread.join().expect("no seed fails")).sum()
    });
    assert!(built_by_followers > 0, "leaders wrote all indexes themselves");
}

/// Checks the invariants in one run. Returns the number of indexes that followers built.
fn check_seed(seed: u64) -> usize {
    let (mut outcome, panics) = process::count_panics(|| world::run(seed, None));
    outcome.broken.extend((panics > 0).then(|| format!("{panics} tasks panicked")));
    assert!(outcome.broken.is_empty(), "seed {seed}\n{}\n{}", outcome.story, outcome.broken.join("\n"));
    assert!(outcome.roots > 0, "seed {seed}: no index was published for {} transactions", outcome.committed);
    outcome.built_by_followers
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
