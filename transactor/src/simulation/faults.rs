//! The faults of a run, generated from its seed: members crash, freeze and restart, links fail in one or both
//! directions, disks and networks slow down, syncs fail or hang, large messages are lost, state machines stall, and
//! clocks jump.

use std::collections::BTreeMap;

use super::net::Id;
use super::partial_faults::PartialFault;
use super::world::World;

/// The longest time between two events, milliseconds.
const PAUSE_MS: u64 = 250;
/// The longest time that a member is down or frozen.
const OUTAGE_MS: u64 = 600;

/// What ends, and when.
enum End {
    Start(Id),
    /// Of a process that has been told to stop.
    Restart(Id),
    Thaw(Id, Clock),
    Links,
    Disk(Id),
}

/// What the monotonic clock of a frozen member does.
#[derive(Clone, Copy)]
enum Clock {
    /// Goes on: the process was stopped.
    Runs(u64),
    /// Stands: the machine was.
    Stands,
}

/// The misfortunes of one run.
pub(super) struct Faults {
    rng: fastrand::Rng,
    next_ms: u64,
    ends: BTreeMap<(u64, u64), End>,
    count: u64,
}

impl Faults {
    pub(super) fn new(rng: fastrand::Rng) -> Self {
        Self { rng, next_ms: 0, ends: BTreeMap::new(), count: 0 }
    }

    /// Called before each step.
    pub(super) fn act(&mut self, world: &mut World) {
        let later = self.ends.split_off(&(world.now_ms + 1, 0));
        let due = std::mem::replace(&mut self.ends, later);
        due.into_values().for_each(|end| finish(world, &end));
        world.retire();
        self.supervise(world);
        if world.now_ms >= self.next_ms {
            self.next_ms = world.now_ms + self.rng.u64(1..PAUSE_MS);
            self.begin(world);
        }
    }

    /// Everything is mended at once, and stays so.
    pub(super) fn end(&mut self, world: &mut World) {
        std::mem::take(&mut self.ends).into_values().for_each(|end| finish(world, &end));
        world.net.heal();
        let ids: Vec<Id> = world.places.keys().copied().collect();
        for id in ids {
            finish(world, &End::Disk(id));
            if world.fault(id).is_some() || world.places[&id].seat.disk.has_failed() {
                world.kill(id, false);
            }
            world.start(id);
        }
    }

    /// A process whose member has stopped by itself ends, and is started again.
    fn supervise(&mut self, world: &mut World) {
        let ids: Vec<Id> = world.places.keys().copied().collect();
        for id in ids {
            if let Some(fault) = world.fault(id) {
                world.note(format_args!("member {id} has stopped by itself: {fault}"));
                world.kill(id, self.rng.bool());
                self.later(world, End::Start(id));
            }
        }
    }

    fn begin(&mut self, world: &mut World) {
        let ids: Vec<Id> = world.places.keys().copied().collect();
        let id = ids[self.rng.usize(..ids.len())];
        match self.rng.u32(..18) {
            0..3 => {
                let power = self.rng.bool();
                self.crash(world, id, power);
            }
            3 | 4 => self.freeze(world, id),
            5..10 => self.disturb(world, &ids, id),
            10 => {
                let (disk, fails) = (&world.places[&id].seat.disk, self.rng.bool());
                if fails {
                    disk.set_failing(true)
                } else {
                    disk.set_slowest(100)
                }
                world.note(format_args!(
                    "the disk of member {id} {}",
                    if fails { "fails" } else { "is slow" }
                ));
                self.later(world, End::Disk(id));
            }
            11 => ids.into_iter().for_each(|id| self.crash(world, id, true)),
            12 => {
                world.note(format_args!("member {id} hands over, if it leads"));
                world.at(id, |node| drop(tokio::spawn(async move { node.hand_over().await })));
            }
            13 => {
                world.note(format_args!("member {id} is told to stop"));
                world.at(id, |node| drop(tokio::spawn(node.stop())));
                self.later(world, End::Restart(id));
            }
            14 => {
                world.inject(PartialFault::HungDisk, id);
                self.later(world, End::Disk(id));
            }
            15 => {
                world.inject(PartialFault::LostEntries, id);
                self.later(world, End::Links);
            }
            16 => {
                world.note(format_args!("the state machine of member {id} stalls"));
                world.places[&id].seat.disk.set_stalled(true);
                self.later(world, End::Disk(id));
            }
            _ => {
                let skew_ms = self.rng.i64(-10_000..10_000);
                world.note(format_args!("the clock of member {id} is off by {skew_ms} ms"));
                world.places.get_mut(&id).unwrap().skew_ms = skew_ms;
            }
        }
    }

    fn crash(&mut self, world: &mut World, id: Id, power: bool) {
        world.note(format_args!("member {id} {}", if power { "loses its power" } else { "is killed" }));
        world.kill(id, power);
        self.later(world, End::Start(id));
    }

    /// Something happens to the links of a member.
    fn disturb(&mut self, world: &World, ids: &[Id], id: Id) {
        let others = ids.iter().filter(|other| **other != id);
        match self.rng.u32(..5) {
            0 => {
                world.note(format_args!("member {id} is cut off"));
                others.for_each(|other| {
                    world.net.cut(id, *other);
                    world.net.cut(*other, id);
                });
            }
            1 => {
                world.note(format_args!("member {id} is not heard by the others"));
                others.for_each(|other| world.net.cut(id, *other));
            }
            2 => {
                world.note(format_args!("member {id} does not hear the others"));
                others.for_each(|other| world.net.cut(*other, id));
            }
            3 => {
                // Whoever is between them reaches both.
                let other = ids[self.rng.usize(..ids.len())];
                world.note(format_args!("members {id} and {other} do not reach each other"));
                world.net.cut(id, other);
                world.net.cut(other, id);
            }
            _ => {
                world.note(format_args!("what member {id} sends is slow"));
                others.for_each(|other| world.net.slow(id, *other));
            }
        }
        self.later(world, End::Links);
    }

    fn freeze(&mut self, world: &mut World, id: Id) {
        let place = world.places.get_mut(&id).unwrap();
        if place.process.is_none() || std::mem::replace(&mut place.frozen, true) {
            return;
        }
        let runs = self.rng.bool();
        world.note(format_args!("member {id} stands still{}", if runs { "" } else { ", its clock too" }));
        self.later(world, End::Thaw(id, if runs { Clock::Runs(world.now_ms) } else { Clock::Stands }));
    }

    fn later(&mut self, world: &World, end: End) {
        self.count += 1;
        self.ends.insert((world.now_ms + self.rng.u64(1..OUTAGE_MS), self.count), end);
    }
}

fn finish(world: &mut World, end: &End) {
    match end {
        End::Start(id) => {
            world.note(format_args!("member {id} starts"));
            world.start(*id);
        }
        End::Restart(id) => {
            world.note(format_args!("member {id} has stopped, and starts again"));
            world.kill(*id, false);
            world.start(*id);
        }
        End::Links => {
            world.note(format_args!("the links are well"));
            world.net.heal();
        }
        End::Disk(id) => {
            let disk = &world.places[id].seat.disk;
            disk.set_failing(false);
            disk.set_hung(false);
            disk.set_stalled(false);
            disk.set_slowest(2);
        }
        End::Thaw(id, clock) => {
            world.note(format_args!("member {id} goes on"));
            world.thaw(*id, if let Clock::Runs(since) = clock { world.now_ms - since } else { 0 });
        }
    }
}
