//! Compares a database value with a naive model: a list of all datoms, read with nested loops.

mod check;
mod excisions;
mod folds;
mod maintenance;
mod model;
mod naive_build;
mod random;
mod rebuild;
mod recording;
mod smoke;
mod threads;

use annals_seeds::seeds;

use random::Walk;

use super::Options;

/// The default number of random walks.
const WALKS: u64 = 60;

#[test]
fn every_read_agrees_with_the_model_in_every_view() {
    for seed in seeds(0..WALKS) {
        let mut walk = Walk::new(seed, Options::default());
        walk.run(40);
        walk.check_all(6);
    }
}

#[test]
fn a_speculation_before_the_root_sees_no_later_transaction() {
    for seed in seeds(0..WALKS / 2) {
        let mut walk = Walk::new(3_000_000 + seed, Options::default());
        walk.run(30);
        walk.branch_from_the_past();
    }
}

#[test]
fn what_was_excised_is_in_no_view_before_and_after_index_jobs() {
    for seed in seeds(0..WALKS / 3) {
        let options = Options { keep_history: seed % 5 > 0, ..Options::default() };
        let mut walk = Walk::new(2_000_000 + seed, options);
        walk.excises = true;
        walk.run(40);
        walk.check_all(6);
    }
}

#[test]
fn without_history_every_read_agrees_with_the_model() {
    for seed in seeds(0..WALKS / 4) {
        let mut walk = Walk::new(1_000_000 + seed, Options { keep_history: false, ..Options::default() });
        walk.run(40);
        walk.check_all(4);
    }
}
