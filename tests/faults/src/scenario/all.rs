//! The faults of each scenario.

use std::time::Duration;

use super::{Roles, Scenario, Step, Until};
use crate::cluster::{Servers, Setup};
use crate::fault::{EIO, ENOSPC, EROFS, Fault, Limit, Spoil};
use crate::names::Lookups;
use crate::network::{CLIENTS, Machine};
use crate::shim::Io;
use crate::wire::Wire;

const PLAIN: Setup = Setup { shares_store: false, tenants: 0, servers: Servers::FrequentIndexing };

const fn gate(name: &'static str, steps: fn(&Roles) -> Vec<Step>) -> Scenario {
    Scenario { name, short: true, setup: PLAIN, steps }
}

const fn long(name: &'static str, steps: fn(&Roles) -> Vec<Step>) -> Scenario {
    Scenario { name, short: false, setup: PLAIN, steps }
}

const fn on_one_store(name: &'static str, steps: fn(&Roles) -> Vec<Step>) -> Scenario {
    Scenario { name, short: false, setup: Setup { shares_store: true, ..PLAIN }, steps }
}

const fn with_tenants(name: &'static str, steps: fn(&Roles) -> Vec<Step>) -> Scenario {
    Scenario { name, short: false, setup: Setup { tenants: 200, ..PLAIN }, steps }
}

/// Faults under which every client is answered.
fn under(faults: Vec<Fault>) -> Step {
    Step { faults, until: Until::Written(0) }
}

/// The same, for at least so many transactions.
fn through(count: u64, faults: Vec<Fault>) -> Step {
    Step { faults, until: Until::Written(count) }
}

/// Faults that leave too few to go on, healed at once.
fn briefly(faults: Vec<Fault>) -> Step {
    Step { faults, until: Until::Nothing }
}

/// Neither side hears the other.
fn apart(one: &[Machine], other: &[Machine]) -> Vec<Fault> {
    vec![Fault::Silenced(one.to_vec(), other.to_vec()), Fault::Silenced(other.to_vec(), one.to_vec())]
}

/// Every scenario, in the order in which they are run.
pub const ALL: &[Scenario] = &[
    gate("the_leader_is_killed", |roles| vec![under(vec![Fault::Killed(roles.leader)])]),
    gate("all_transactors_are_killed", |roles| {
        vec![briefly(roles.transactors().into_iter().map(Fault::Killed).collect())]
    }),
    gate("a_paused_leader_comes_back", |roles| vec![under(vec![Fault::Paused(roles.leader)])]),
    long("a_peer_server_is_killed", |roles| vec![under(vec![Fault::Killed(roles.peers[0])])]),
    long("a_peer_server_is_paused", |roles| vec![under(vec![Fault::Paused(roles.peers[0])])]),
    gate("everything_is_restarted_in_turn", |roles| {
        let all = roles.followers.iter().chain([&roles.leader]).chain(&roles.peers);
        all.map(|machine| under(vec![Fault::Stopped(*machine)])).collect()
    }),
    long("members_are_killed_again_and_again_while_indexes_are_built", |roles| {
        let victims = roles.transactors().into_iter().cycle().take(15);
        victims.map(|machine| through(200, vec![Fault::Killed(machine)])).collect()
    }),
    on_one_store("members_on_one_store_are_killed_singly_and_in_pairs", |_| {
        let single = |machine| through(300, vec![Fault::Killed(machine)]);
        let pair = || briefly(vec![Fault::Killed(3), Fault::Killed(1)]);
        (0..3).flat_map(|_| [single(1), single(2), through(300, Vec::new()), pair()]).collect()
    }),
    with_tenants("servers_are_killed_while_hundreds_of_databases_are_written", |roles| {
        // Each round kills every transactor, and so at least one leader.
        let round = [roles.transactors(), roles.peers.clone()].concat();
        round.repeat(2).into_iter().map(|machine| through(1_000, vec![Fault::Killed(machine)])).collect()
    }),
    long("a_follower_that_fell_far_behind_is_killed_while_it_is_filled", |roles| {
        let follower = roles.followers[0];
        vec![through(3_000, vec![Fault::KilledWhileFilled(follower)])]
    }),
    // Members.
    long("a_machine_is_lost_and_replaced", |roles| vec![under(vec![Fault::Lost(roles.followers[0])])]),
    long("the_machine_of_the_leader_is_lost_and_replaced", |roles| {
        vec![under(vec![Fault::Lost(roles.leader)])]
    }),
    gate("indexes_of_members_are_deleted_in_turn", |roles| {
        roles.transactors().into_iter().map(|machine| under(vec![Fault::IndexLost(machine)])).collect()
    }),
    long("three_members_become_five_and_three_again", |roles| {
        vec![
            through(300, vec![Fault::Joined(4), Fault::Joined(5)]),
            under(vec![Fault::Joined(6), Fault::Killed(roles.leader)]),
        ]
    }),
    long("a_member_that_was_removed_comes_back_with_its_data", |roles| {
        vec![through(300, vec![Fault::Removed(roles.followers[0], 4)])]
    }),
    // Networks.
    gate("the_leader_is_cut_off_from_the_others", |roles| {
        vec![under(apart(&[roles.leader], &roles.followers))]
    }),
    long("each_transactor_is_cut_off_from_the_others_in_turn", |roles| {
        // One of them is where a peer server listens.
        let cut_off = |machine: Machine| {
            let others: Vec<_> = roles.transactors().into_iter().filter(|other| *other != machine).collect();
            under(apart(&[machine], &others))
        };
        roles.transactors().into_iter().map(cut_off).collect()
    }),
    long("the_leader_is_cut_off_from_everybody", |roles| {
        let everybody = [&roles.followers[..], &roles.peers, &[CLIENTS]].concat();
        vec![under(apart(&[roles.leader], &everybody))]
    }),
    long("the_leader_hears_and_is_not_heard", |roles| {
        vec![under(vec![Fault::Silenced(vec![roles.leader], roles.followers.clone())])]
    }),
    long("the_leader_is_heard_and_does_not_hear", |roles| {
        vec![under(vec![Fault::Silenced(roles.followers.clone(), vec![roles.leader])])]
    }),
    long("only_one_follower_reaches_both_others", |roles| {
        vec![under(apart(&[roles.leader], &[roles.followers[0]]))]
    }),
    gate("the_cable_of_the_leader_is_pulled", |roles| vec![under(vec![Fault::Unplugged(roles.leader)])]),
    long("a_peer_server_is_not_heard_by_its_clients", |roles| {
        vec![under(vec![Fault::Silenced(vec![roles.peers[0]], vec![CLIENTS])])]
    }),
    gate("all_connections_of_the_leader_are_reset_again_and_again", |roles| {
        (0..10).map(|_| under(vec![Fault::Reset(roles.leader)])).collect()
    }),
    long("all_connections_of_a_peer_server_are_reset_again_and_again", |roles| {
        (0..10).map(|_| under(vec![Fault::Reset(roles.peers[0])])).collect()
    }),
    long("members_have_one_megabit_a_second", |roles| {
        let narrow = roles.transactors().into_iter().map(|machine| Fault::Narrow(machine, 1));
        vec![through(300, narrow.collect())]
    }),
    long("a_round_trip_takes_40_ms", |roles| {
        // Two wires lie between two members.
        let slow = Wire { delay_ms: 10, ..Wire::default() };
        vec![through(
            300,
            roles.transactors().into_iter().map(|machine| Fault::BadWire(machine, slow)).collect(),
        )]
    }),
    long("a_round_trip_takes_100_ms", |roles| {
        let slow = Wire { delay_ms: 25, ..Wire::default() };
        let patient = |machine| under(vec![Fault::Configured(machine, "raft = { heartbeat_ms = 400 }")]);
        let far = roles.transactors().into_iter().map(|machine| Fault::BadWire(machine, slow)).collect();
        roles.transactors().into_iter().rev().map(patient).chain([through(300, far)]).collect()
    }),
    long("a_third_of_the_leaders_packets_is_lost", |roles| {
        vec![through(300, vec![Fault::BadWire(roles.leader, Wire { lost: 30, ..Wire::default() })])]
    }),
    long("packets_are_lost_doubled_and_overtake_one_another", |roles| {
        let bad = Wire { jitter_ms: 4, lost: 2, twice: 10, ..Wire::default() };
        vec![through(
            300,
            roles.transactors().into_iter().map(|machine| Fault::BadWire(machine, bad)).collect(),
        )]
    }),
    long("packets_of_the_leader_are_small", |roles| {
        vec![through(300, vec![Fault::SmallPackets(roles.leader)])]
    }),
    long("names_are_not_resolved_for_a_while", |_| vec![through(300, vec![Fault::Names(Lookups::NotFound)])]),
    // Disks.
    long("a_sync_of_the_leader_fails", |roles| vec![under(vec![Fault::SyncFails(roles.leader, EIO)])]),
    long("a_sync_of_the_leader_finds_no_room", |roles| {
        vec![under(vec![Fault::SyncFails(roles.leader, ENOSPC)])]
    }),
    long("the_disk_of_the_leader_becomes_read_only", |roles| {
        vec![under(vec![Fault::WritesFail(roles.leader, EROFS)])]
    }),
    long("the_disk_of_the_leader_is_full", |roles| vec![under(vec![Fault::DiskFull(roles.leader)])]),
    long("the_disk_of_the_leader_takes_no_more_files", |roles| {
        vec![through(2_000, vec![Fault::NoMoreFiles(roles.leader)])]
    }),
    long("files_of_the_leader_may_not_grow", |roles| {
        vec![under(vec![Fault::Limited(roles.leader, Limit::FilesFull)])]
    }),
    gate("the_disk_of_the_leader_hangs", |roles| vec![under(vec![Fault::DiskHangs(roles.leader, Io::All)])]),
    gate("every_sync_takes_300_ms", |roles| {
        let slow = |machine| Fault::SyncSlow(machine, Duration::from_millis(300));
        vec![under(roles.transactors().into_iter().map(slow).collect())]
    }),
    long("the_disks_write_a_megabyte_a_second", |roles| {
        let slow = |machine| Fault::WritesSlow(machine, 1_000);
        vec![through(1_000, roles.transactors().into_iter().map(slow).collect())]
    }),
    long("the_last_record_of_a_member_is_torn", |roles| {
        // The record that is begun has 18.
        (1..18).map(|bytes| under(vec![Fault::TornLog(roles.followers[0], bytes)])).collect()
    }),
    long("the_log_of_a_member_is_damaged_while_it_is_away", |roles| {
        let spoilt = |how| through(300, vec![Fault::Spoilt(roles.followers[0], how)]);
        vec![through(300, Vec::new()), spoilt(Spoil::Flipped), spoilt(Spoil::Swapped)]
    }),
    long("a_disk_forgets_what_it_has_confirmed", |roles| {
        vec![
            through(300, Vec::new()),
            through(300, vec![Fault::Spoilt(roles.followers[0], Spoil::Forgotten)]),
        ]
    }),
    // Clocks.
    gate("clocks_jump", |roles| {
        let days = 86_400;
        vec![
            under(vec![Fault::Clock(roles.leader, 3 * days), Fault::Clock(roles.followers[0], -3_000)]),
            under(vec![Fault::Clock(roles.leader, -3_000), Fault::Killed(roles.followers[0])]),
            under(vec![Fault::Killed(roles.leader)]),
        ]
    }),
    long("a_member_has_been_up_for_a_year_longer", |roles| {
        vec![
            under(vec![Fault::Uptime(roles.followers[0], 31_536_000)]),
            under(vec![Fault::Killed(roles.leader)]),
        ]
    }),
    // What the system gives a process.
    long("the_leader_is_killed_for_its_memory", |roles| {
        vec![under(vec![Fault::Limited(roles.leader, Limit::OutOfMemory)])]
    }),
    long("a_peer_server_is_killed_for_its_memory", |roles| {
        vec![under(vec![Fault::Limited(roles.peers[0], Limit::OutOfMemory)])]
    }),
    long("a_peer_server_may_take_little_more_memory", |roles| {
        vec![through(1_000, vec![Fault::Limited(roles.peers[0], Limit::LittleMemory(64))])]
    }),
    long("no_process_may_start_another_thread", |roles| {
        let all = roles.transactors().into_iter().chain(roles.peers.clone());
        vec![through(300, all.map(|machine| Fault::Limited(machine, Limit::NoThreads)).collect())]
    }),
    long("the_leader_has_a_tenth_of_a_core", |roles| {
        vec![through(300, vec![Fault::Limited(roles.leader, Limit::Throttled(10))])]
    }),
    long("the_leader_may_open_no_more_files", |roles| {
        vec![through(
            300,
            vec![Fault::Limited(roles.leader, Limit::NoDescriptors), Fault::Reset(roles.leader)],
        )]
    }),
    long("a_peer_server_may_open_no_more_files", |roles| {
        vec![through(
            300,
            vec![Fault::Limited(roles.peers[0], Limit::NoDescriptors), Fault::Reset(roles.peers[0])],
        )]
    }),
];
