//! The life of an application as a seeded sequence of operations, compared with a plain model after every step.
//!
//! [`model`] and [`schema`] say what a database must contain. [`operations`] change the database and the model, through
//! a [`life`] on a [`site`]: a server, or for every fourth seed a standalone store. [`observer`] and [`feed`] compare
//! what an admin and two tenants can read, and [`replica`] what a device has. To cover a new feature, add a function to the table in [`operations`].

mod feed;
mod life;
mod model;
mod observer;
mod operations;
mod replica;
mod schema;
mod site;

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;

use annals_seeds::seeds;

use life::Life;
use site::{RUNTIME, Server};

const SEEDS: Range<u64> = 0..8;
const STEPS: usize = 30;
/// The number of seeds that run at once. Each worker has one server for all its seeds, so that a seed can restart it.
const WORKERS: usize = 4;
/// No further seed starts after this many have failed.
const MAX_FAILURES: usize = 3;

#[test]
fn every_reader_agrees_with_the_model_throughout_the_life_of_a_database() {
    let (seeds, failures) = (Mutex::new(seeds(SEEDS)), Mutex::new(Vec::new()));
    let next_seed = || {
        let goes_on = failures.lock().expect("not poisoned").len() < MAX_FAILURES;
        seeds.lock().expect("not poisoned").next().filter(|_| goes_on)
    };
    let work = || {
        let (_context, mut server) = (RUNTIME.enter(), None);
        while let Some(seed) = next_seed() {
            let on = (seed % 4 != 3).then(|| server.get_or_insert_with(Server::start));
            if let Err(report) = run(seed, on) {
                failures.lock().expect("not poisoned").push(report);
                server = None;
            }
        }
    };
    std::thread::scope(|scope| (0..WORKERS).for_each(|_| drop(scope.spawn(work))));
    let failures = failures.into_inner().expect("not poisoned");
    assert!(failures.is_empty(), "\n{}", failures.join("\n\n"));
}

/// Runs one seed. The error has its steps, the failure, and the command that repeats it.
fn run(seed: u64, server: Option<&mut Server>) -> Result<(), String> {
    let mut steps = Vec::new();
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let mut life = Life::begin(seed, server, &mut steps);
        for _ in 0..STEPS {
            operations::apply_one(&mut life);
            life.compare();
        }
        life.end();
    }));
    outcome.map_err(|panic| {
        let text = panic.downcast_ref::<&str>().copied();
        let why = panic.downcast_ref::<String>().map(String::as_str).or(text).unwrap_or_default();
        format!(
            "seed {seed}:\n  {}\nseed {seed} failed: {why}\n\
             to repeat it: ANNALS_SEED={seed} cargo test --workspace --test cluster lifecycle",
            steps.join("\n  "),
        )
    })
}
