//! Compares members that have applied random logs, and restarted from snapshots at random positions.

use std::collections::BTreeMap;

use annals_db::{Incarnation, Options};
use annals_wire::v1::HistoryComparison::{Diverged, Equal};
use bytes::Bytes;

use crate::machine::{
    Command, CreateDb, Finalize, LogPosition, Machine, OpenEpoch, Provenance, RECOVERY_VERSION,
};

/// The term and the command of each entry, from index 1.
type Log = Vec<(u64, Option<Command>)>;

fn create(n: u128) -> Command {
    Command::CreateDb(CreateDb {
        incarnation: Incarnation(n),
        name: format!("db-{n}"),
        options: Options::default(),
        provenance: Provenance::default(),
    })
}

fn elect(log: &mut Log, term: u64, boot_id: u128) {
    log.extend([(term, None), (term, Some(Command::OpenEpoch(OpenEpoch { node: 1, boot_id, wall_ms: 0 })))]);
}

/// Appends elections and changes of the catalog.
fn extend(log: &mut Log, random: &mut fastrand::Rng) {
    for _ in 0..random.usize(1..30) {
        let term = log.last().unwrap().0;
        match random.u8(..4) {
            0 => elect(log, term + 1, random.u128(..)),
            1 => log.push((
                term,
                Some(Command::DropDb { incarnation: Incarnation(random.u128(..8)), wall_ms: None }),
            )),
            _ => log.push((term, Some(create(random.u128(..8))))),
        }
    }
}

fn first_entries(version: u32) -> Log {
    let mut log = vec![(1, Some(Command::Finalize(Finalize { version, token_secret: [7; 32] })))];
    elect(&mut log, 1, 1);
    log
}

/// A member that has applied `log`, and has restarted from a snapshot after `snapshot_index`.
fn member(log: &[(u64, Option<Command>)], snapshot_index: u64) -> Machine {
    let mut machine = Machine::default();
    for (index, (term, command)) in (1..).zip(log) {
        let position = LogPosition { term: *term, index };
        match command {
            Some(command) => drop(machine.apply(position, command.encode(), &mut Vec::new()).unwrap()),
            None => machine.skip(position),
        }
        if index == snapshot_index {
            let (position, bytes): (_, Bytes) = machine.checkpoint(&BTreeMap::new()).unwrap();
            let (state, _, timeline) = Machine::read_snapshot(bytes).unwrap();
            machine = Machine::default();
            machine.install_with(position, state, timeline);
        }
    }
    machine
}

fn diverge(one: &Machine, other: &Machine) -> bool {
    [(one, other), (other, one)]
        .iter()
        .any(|(a, b)| a.history().compare(&b.history().last().unwrap()) == Diverged)
}

#[test]
fn prefixes_of_one_log_never_diverge() {
    for seed in annals_seeds::seeds(0..200) {
        let random = &mut fastrand::Rng::with_seed(seed);
        let mut log = first_entries(RECOVERY_VERSION - random.u32(..2));
        extend(&mut log, random);
        let [one, other] = [(); 2].map(|()| member(&log[..random.usize(1..=log.len())], random.u64(..40)));
        assert!(!diverge(&one, &other), "seed {seed}");
        let [one, other] = [(); 2].map(|()| member(&log, random.u64(..40)));
        assert_eq!(one.history().compare(&other.history().last().unwrap()), Equal, "seed {seed}");
    }
}

#[test]
fn a_fork_is_found_across_snapshots_even_if_terms_are_reused() {
    for seed in annals_seeds::seeds(0..200) {
        let random = &mut fastrand::Rng::with_seed(seed);
        let mut common = first_entries(RECOVERY_VERSION);
        extend(&mut common, random);
        let [one, other] = [(); 2].map(|()| {
            let mut log = common.clone();
            elect(&mut log, common.last().unwrap().0 + random.u64(1..3), random.u128(..));
            extend(&mut log, random);
            member(&log, random.u64(..80))
        });
        assert!(diverge(&one, &other), "seed {seed}");
    }
}

#[test]
fn different_states_in_the_same_epoch_diverge() {
    let with = |command| member(&[first_entries(RECOVERY_VERSION - 1), vec![(1, Some(command))]].concat(), 0);
    let finalize = Command::Finalize(Finalize { version: RECOVERY_VERSION, token_secret: [7; 32] });
    let unchanged = Command::BuildAbort(1);
    assert!(diverge(&with(create(1)), &with(create(2))));
    assert!(diverge(&with(finalize), &with(unchanged)));
}
