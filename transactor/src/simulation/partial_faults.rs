//! Faults that leave a member running and in contact. The group must keep committing while they persist.

use annals_seeds::seeds;
use openraft::async_runtime::watch::WatchReceiver;

use super::faults::Faults;
use super::net::Id;
use super::world::{self, World, wall_ms};

/// The simulated time in which the group must have recovered. A stall is tolerated for 150 ms.
const RECOVERY_MS: u64 = 800;
/// The time for four split votes. Raft resolves one only by chance, so it extends the time to recover.
const MAX_SPLIT_MS: u64 = 1_800;
/// The time in which it must then commit.
const OBSERVED_MS: u64 = 400;
const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartialFault {
    HungDisk,
    /// Heartbeats arrive, but entries do not.
    LostEntries,
    ClockAhead,
    ClockBehind,
}

const ALL: [PartialFault; 4] =
    [PartialFault::HungDisk, PartialFault::LostEntries, PartialFault::ClockAhead, PartialFault::ClockBehind];

impl World {
    pub(super) fn inject(&mut self, fault: PartialFault, id: Id) {
        self.note(format_args!("member {id} has the fault {fault:?}"));
        let place = self.places.get_mut(&id).unwrap();
        match fault {
            PartialFault::HungDisk => place.seat.disk.set_hung(true),
            PartialFault::LostEntries => self.net.narrow(id),
            PartialFault::ClockAhead => place.skew_ms = 20 * DAY_MS,
            PartialFault::ClockBehind => place.skew_ms = -20 * DAY_MS,
        }
    }

    fn repair_disk_and_link(&mut self, id: Id) {
        self.note(format_args!("member {id} is repaired"));
        self.places[&id].seat.disk.set_hung(false);
        self.net.widen(id);
    }

    fn committed(&self) -> usize {
        self.history.book().logs.values().map(|log| log.len()).sum()
    }

    fn has_split_vote(&self) -> bool {
        let campaign = |id: &Id| {
            let metrics = self.node(*id)?.raft.raft().server_metrics();
            let metrics = metrics.borrow_watched();
            metrics.state.is_candidate().then_some(metrics.vote.leader_id.term)
        };
        let terms = Vec::from_iter(self.places.keys().filter_map(campaign));
        terms.iter().enumerate().any(|(at, term)| terms[..at].contains(term))
    }

    fn allow_recovery(&mut self) {
        let (begun_ms, mut split_ms) = (self.now_ms, 0);
        while self.now_ms < begun_ms + RECOVERY_MS + split_ms.min(MAX_SPLIT_MS) {
            self.run_for(1);
            split_ms += u64::from(self.has_split_vote());
        }
    }

    fn run_for(&mut self, ms: u64) {
        self.run_until(self.now_ms + ms);
    }
}

/// Runs `scenario` with the leader and a follower of an established group, and then checks the invariants.
fn run(seed: u64, scenario: impl FnOnce(&mut World, Id, Id) -> Result<(), String>) {
    let mut world = world::established(seed);
    let (_, leader) = world.leader().expect("a leader");
    let result = scenario(&mut world, leader, (leader + seed % 2) % 3 + 1);
    let outcome = world::conclude(world, Faults::new(fastrand::Rng::with_seed(seed)));
    assert!(
        result.is_ok() && outcome.broken.is_empty(),
        "seed {seed}: {result:?} {:?}\n{}",
        outcome.broken,
        outcome.story
    );
}

fn ensure(holds: bool, otherwise: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| otherwise.to_owned())
}

fn keeps_committing(world: &mut World) -> Result<(), String> {
    world.allow_recovery();
    let before = world.committed();
    world.run_for(OBSERVED_MS);
    ensure(world.committed() > before, &format!("nothing is committed: {}", world.state()))
}

#[test]
fn a_faulty_leader_gives_way_and_a_faulty_follower_changes_nothing() {
    for (seed, fault, is_leader) in (0..8).map(|seed| (seed, ALL[seed as usize % 4], seed < 4)) {
        run(seed, |world, leader, follower| {
            let before = world.leader();
            world.inject(fault, if is_leader { leader } else { follower });
            keeps_committing(world)?;
            ensure(
                (world.leader().map(|(_, id)| id) != Some(leader)) == is_leader,
                "the wrong member leads",
            )?;
            ensure(is_leader || world.leader() == before, "there was an election")?;
            let leaders = world
                .places
                .keys()
                .filter(|id| world.node(**id).unwrap().raft.leadership().borrow().is_some());
            ensure(leaders.count() == 1, "a deposed leader still claims to lead")?;
            let (book, now_ms) = (world.history.book(), wall_ms(world.now_ms));
            let latest = book.logs.values().flat_map(|log| log.values()).map(|it| it.instant).max();
            ensure(
                latest.is_some_and(|it| (now_ms - OBSERVED_MS as i64..=now_ms).contains(&it)),
                "a timestamp is wrong",
            )
        });
    }
}

#[test]
fn the_group_commits_under_pairs_of_faults_that_leave_it_a_leader_and_a_majority() {
    for seed in seeds(0..8) {
        run(seed, |world, leader, follower| {
            let mut random = fastrand::Rng::with_seed(seed);
            let first = random.choice(ALL).unwrap();
            // A majority needs two disks.
            let second = random.choice(&ALL[usize::from(first == PartialFault::HungDisk)..]).unwrap();
            world.inject(first, leader);
            world.run_for(random.u64(..400));
            // A leader that could not replicate has the longest log and refuses its vote, and a hung disk cannot store
            // one. With two such members, Raft elects nobody, so this test spares the successor. The next does not.
            let affects_votes = |fault| matches!(fault, PartialFault::HungDisk | PartialFault::LostEntries);
            let mut follower = follower;
            if affects_votes(first) && affects_votes(*second) {
                world.allow_recovery();
                let (_, successor) = world.leader().ok_or("there is no successor")?;
                follower = (1..=3).find(|id| ![leader, successor].contains(id)).expect("a third member");
            }
            world.inject(*second, follower);
            // The second member may have taken over from the first, and then has to give way in turn.
            world.allow_recovery();
            keeps_committing(world)
        });
    }
}

/// There may be no leader while both faults persist.
#[test]
fn faults_of_a_leader_and_its_successor_lose_nothing_and_writes_resume_when_either_ends() {
    use PartialFault::{HungDisk, LostEntries};
    let pairs = [(HungDisk, LostEntries), (LostEntries, HungDisk), (LostEntries, LostEntries)];
    // With the last seed, the faulty member used to win every election.
    for seed in seeds(0..12).chain([807_100_148]) {
        run(seed, |world, leader, follower| {
            let (first, second) = pairs[seed as usize % 3];
            let (repairs_leader, waits_for_successor) = (seed / 3 % 2 == 0, seed / 6 % 2 == 0);
            world.inject(first, leader);
            let other = if waits_for_successor {
                world.allow_recovery();
                world.leader().map(|(_, id)| id).filter(|id| *id != leader).ok_or("there is no successor")?
            } else {
                world.run_for(fastrand::Rng::with_seed(seed).u64(..400));
                follower
            };
            world.inject(second, other);
            world.run_for(2 * RECOVERY_MS);
            world.repair_disk_and_link(if repairs_leader { leader } else { other });
            // The member that is still faulty may be elected first.
            world.allow_recovery();
            keeps_committing(world)
        });
    }
}

#[test]
fn faults_that_all_members_share_cause_no_election() {
    for (seed, fault) in [(0, PartialFault::ClockAhead), (1, PartialFault::HungDisk)] {
        run(seed, |world, _, _| {
            let before = world.leader();
            (1..=3).for_each(|id| world.inject(fault, id));
            world.allow_recovery();
            ensure(world.leader() == before, "there was an election")
        });
    }
}

#[test]
fn an_exited_leader_is_replaced_before_its_lease_expires() {
    for seed in 0..4 {
        run(seed, |world, leader, _| {
            world.kill(leader, false);
            world.run_for(super::node::ELECTION_MS.1);
            ensure(world.leader().is_some(), "there is no leader")
        });
    }
}
