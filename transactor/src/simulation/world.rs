//! One simulation run: its processes, their clocks, and the steps that advance time.
//!
//! Everything runs on one thread. In each one-millisecond step, every process in turn receives its messages and runs
//! until it is idle. Every message takes at least one step, so the seed determines the run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use annals_db::Incarnation;
use annals_edn::Error;

use super::clients::{Clients, databases};
use super::disk::Disk;
use super::engine::{EngineKind, Storage};
use super::faults::Faults;
use super::history::History;
use super::invariants;
use super::net::{CLIENTS, Id, Net};
use super::node::{Node, Seat};
use super::planted::Planted;
use super::process::Process;
use crate::clock::MOCK_NOW_MS;
use crate::machine::Rules;
use crate::raft::{Member, RaftHandle};

/// 2026-01-01, when every run begins.
const BEGIN_MS: i64 = 1_767_225_600_000;
/// Before it nothing goes wrong: the group is founded.
const CALM_MS: u64 = 300;
/// How long things go wrong.
const TROUBLE_MS: u64 = 2_200;
/// How long a healed group works on before it must come to rest.
const RECOVERY_MS: u64 = 300;
/// By then it must have.
const REST_MS: u64 = 10_000;
/// Who founds the group.
const MEMBERS: u64 = 3;
/// The most members that are replaced in a run.
const SPARES: u64 = 2;

/// The settings of a run that its seed does not determine.
#[derive(Clone, Copy)]
pub(super) struct Scenario {
    pub(super) kind: EngineKind,
    pub(super) planted: Option<Planted>,
    /// The most members that are replaced.
    pub(super) max_spares: u64,
    /// Whether reads ask a quorum before they fall back to a read index.
    pub(super) asks_quorum: bool,
}

/// What a run came to.
pub(super) struct Outcome {
    /// What did not hold.
    pub(super) broken: Vec<String>,
    /// Equal for equal runs.
    pub(super) digest: String,
    /// Transactions committed.
    pub(super) committed: usize,
    /// Indexes published.
    pub(super) roots: usize,
    /// Indexes that followers wrote.
    pub(super) built_by_followers: usize,
    /// Excisions committed.
    pub(super) excisions: usize,
    /// Reads that succeeded, by how they were confirmed.
    pub(super) reads_by_quorum: usize,
    pub(super) reads_by_read_index: usize,
    /// What was done to the world.
    pub(super) story: String,
}

/// One member: what it keeps, and its process while it has one.
pub(super) struct Place {
    pub(super) seat: Seat,
    pub(super) process: Option<Process>,
    node: Arc<OnceLock<Result<Arc<Node>, Error>>>,
    starts: u64,
    /// Stands still.
    pub(super) frozen: bool,
    /// How far its wall clock is off.
    pub(super) skew_ms: i64,
}

/// The world of one run.
pub(super) struct World {
    pub(super) now_ms: u64,
    pub(super) net: Net,
    pub(super) places: BTreeMap<Id, Place>,
    pub(super) history: History,
    pub(super) storage: Storage,
    pub(super) databases: Vec<Incarnation>,
    clients: Process,
    closing: Arc<AtomicBool>,
    under_way: Arc<AtomicUsize>,
    retired: Arc<Mutex<BTreeSet<Id>>>,
}

/// Runs the world of `seed` to its end.
pub(super) fn run(seed: u64, kind: EngineKind, planted: Option<Planted>) -> Outcome {
    fastrand::seed(seed);
    let mut rng = fastrand::Rng::with_seed(seed);
    let scenario = Scenario { kind, planted, max_spares: SPARES, asks_quorum: true };
    let mut world = World::new(&mut rng, databases(seed), scenario);
    world.run_until(CALM_MS);
    let mut faults = Faults::new(rng.fork());
    while world.now_ms < CALM_MS + TROUBLE_MS {
        faults.act(&mut world);
        world.step();
    }
    conclude(world, faults)
}

/// Starts a world without spare members, and runs it until its group is established.
pub(super) fn established(seed: u64) -> World {
    fastrand::seed(seed);
    // Other messages would change the runs of the seeds that once failed.
    let scenario = Scenario { kind: EngineKind::Toy, planted: None, max_spares: 0, asks_quorum: false };
    let mut world = World::new(&mut fastrand::Rng::with_seed(seed), databases(seed), scenario);
    world.run_until(2 * CALM_MS);
    world
}

/// Ends all faults, lets the group come to rest, and checks the invariants.
pub(super) fn conclude(mut world: World, mut faults: Faults) -> Outcome {
    faults.end(&mut world);
    world.run_until(world.now_ms + RECOVERY_MS);
    world.closing.store(true, Ordering::Relaxed);
    let limit = world.now_ms + REST_MS;
    while !world.is_at_rest() && world.now_ms < limit {
        world.retire();
        world.step();
    }
    let state = (world.now_ms >= limit).then(|| world.state());
    let members = world.members();
    let rules = world.rules();
    let unerased = world.unerased();
    world.observe_members();
    world.observe_indexes();
    let history = world.end();
    let mut book = history.book();
    book.members = members;
    book.rules = rules;
    book.unerased = unerased;
    let mut broken = invariants::broken(&book);
    broken.extend(state.map(|state| format!("the group does not come to rest after healing: {state}")));
    let committed = book.logs.values().map(BTreeMap::len).sum();
    let roots = book.roots().len();
    let reads_by_quorum = book.reads.iter().filter(|read| read.confirmed_t.is_some()).count();
    Outcome {
        broken,
        digest: book.digest(),
        committed,
        roots,
        built_by_followers: book.built_by_followers,
        excisions: book.logs.keys().map(|db| book.excisions(*db).count()).sum(),
        reads_by_quorum,
        reads_by_read_index: book.reads.len() - reads_by_quorum,
        story: book.story.join("\n"),
    }
}

impl World {
    fn new(rng: &mut fastrand::Rng, databases: Vec<Incarnation>, scenario: Scenario) -> Self {
        let Scenario { kind, planted, max_spares, .. } = scenario;
        let (net, history) = (Net::new(rng.u64(..)), History::new(kind));
        let storage = Storage::new(kind);
        let disks = rng.u64(..);
        let place = |id: Id| {
            let disk = Disk::new(disks ^ id, planted);
            let (storage, net, history) = (storage.clone(), net.clone(), history.clone());
            let seat = Seat { id, disk, snapshot: Arc::default(), storage, planted, net, history };
            let place =
                Place { seat, process: None, node: Arc::default(), starts: 0, frozen: false, skew_ms: 0 };
            (id, place)
        };
        // Each has the number of a founder.
        let spares: Vec<Id> =
            (1..=rng.u64(..=max_spares)).map(|spare| spare << 32 | rng.u64(1..=MEMBERS)).collect();
        let members: Vec<Id> = (1..=MEMBERS).chain(spares.iter().copied()).collect();
        let places = members.iter().copied().map(place).collect();
        let clients = Process::start();
        let (closing, under_way, retired) = (Arc::default(), Arc::default(), Arc::default());
        let mut this = Self {
            now_ms: 0,
            net,
            places,
            history,
            storage,
            databases,
            clients,
            closing,
            under_way,
            retired,
        };
        members.iter().for_each(|id| this.start(*id));
        this.net.up(CLIENTS, 1);
        let group = Clients {
            net: this.net.clone(),
            history: this.history.clone(),
            engine: Arc::new(this.storage.open(planted)),
            scenario,
            databases: this.databases.clone(),
            members,
            spares,
            retired: Arc::clone(&this.retired),
            closing: Arc::clone(&this.closing),
            under_way: Arc::clone(&this.under_way),
        };
        this.clients.enter(|| group.start(rng));
        this
    }

    /// Notes what is done to it.
    pub(super) fn note(&self, what: std::fmt::Arguments<'_>) {
        self.history.book().story.push(format!("{:>5} ms  {what}", self.now_ms));
    }

    /// Lets go of everything but what was written down.
    fn end(self) -> History {
        let Self { net, places, history, clients, .. } = self;
        let trace = net.close();
        drop((places, clients));
        // Once more for the last words of the processes.
        net.close();
        history.book().clock ^= trace;
        history
    }

    /// Starts the process of a member that has none and was not replaced.
    pub(super) fn start(&mut self, id: Id) {
        if self.retired.lock().unwrap().contains(&id) {
            return;
        }
        let Some(place) = self.places.get_mut(&id).filter(|place| place.process.is_none()) else { return };
        place.starts += 1;
        place.node = Arc::default();
        self.history.restarted(id);
        self.net.up(id, place.starts);
        let process = Process::start();
        let (seat, node) = (place.seat.clone(), Arc::clone(&place.node));
        process.enter(|| {
            tokio::spawn(async move {
                let started = Node::start(seat).await;
                if let Ok(started) = &started {
                    tokio::spawn(found(started.raft.clone()));
                }
                drop(node.set(started.map(Arc::new)));
            })
        });
        place.process = Some(process);
    }

    /// Ends the process of a member at once; with the power gone, what was not synced goes too.
    pub(super) fn kill(&mut self, id: Id, power: bool) {
        let Some(place) = self.places.get_mut(&id) else { return };
        self.net.down(id);
        place.frozen = false;
        place.node = Arc::default();
        place.process = None;
        if power {
            place.seat.disk.crash();
        }
    }

    /// Lets a frozen process go on, `missed_ms` later by its own clock.
    pub(super) fn thaw(&mut self, id: Id, missed_ms: u64) {
        let Some(place) = self.places.get_mut(&id) else { return };
        // Killed in the meantime, it is not the process that was frozen.
        if let Some(process) = place.process.as_mut().filter(|_| std::mem::take(&mut place.frozen)) {
            MOCK_NOW_MS.set(Some(wall_ms(self.now_ms) + place.skew_ms));
            process.miss(missed_ms);
        }
    }

    /// Ends the processes of members that were replaced.
    pub(super) fn retire(&mut self) {
        let retired = self.retired.lock().unwrap().clone();
        for id in retired.into_iter().filter(|id| self.places[id].process.is_some()).collect::<Vec<_>>() {
            self.note(format_args!("member {id} was replaced, and ends"));
            self.kill(id, false);
        }
    }

    /// The node of a member that has started.
    pub(super) fn node(&self, id: Id) -> Option<&Arc<Node>> {
        self.places.get(&id)?.node.get()?.as_ref().ok()
    }

    /// Does something in the process of a member that runs.
    pub(super) fn at(&self, id: Id, act: impl FnOnce(Arc<Node>)) {
        let place = &self.places[&id];
        if let (Some(process), Some(node)) = (&place.process, self.node(id)) {
            process.enter(|| act(Arc::clone(node)));
        }
    }

    /// Why a member has stopped by itself, or did not start.
    pub(super) fn fault(&self, id: Id) -> Option<String> {
        match self.places.get(&id)?.node.get()? {
            Ok(node) => node.raft.status().borrow().fault.clone(),
            Err(error) => Some(error.to_string()),
        }
    }

    pub(super) fn run_until(&mut self, ms: u64) {
        while self.now_ms < ms {
            self.step();
        }
    }

    /// A millisecond passes.
    pub(super) fn step(&mut self) {
        self.now_ms += 1;
        let now = wall_ms(self.now_ms);
        for (id, place) in &mut self.places {
            let Some(process) = place.process.as_mut().filter(|_| !place.frozen) else { continue };
            MOCK_NOW_MS.set(Some(now + place.skew_ms));
            let node = place.node.get().and_then(|node| node.as_ref().ok());
            let arrivals = self.net.arrivals(*id, self.now_ms);
            process.enter(|| arrivals.into_iter().for_each(|deliver| deliver(node)));
            process.run(1);
        }
        MOCK_NOW_MS.set(Some(now));
        let arrivals = self.net.arrivals(CLIENTS, self.now_ms);
        self.clients.enter(|| arrivals.into_iter().for_each(|deliver| deliver(None)));
        self.clients.run(1);
        MOCK_NOW_MS.set(None);
    }

    fn is_at_rest(&self) -> bool {
        self.is_caught_up() && self.unerased().is_empty()
    }

    /// Every client has its answer, and every member and reader all that is committed.
    fn is_caught_up(&self) -> bool {
        let members = self.members();
        let book = self.history.book();
        let newest =
            |db: Incarnation| book.logs.get(&db).and_then(|log| log.keys().next_back()).copied().unwrap_or(0);
        self.under_way.load(Ordering::Relaxed) == 0
            && book.readers.iter().all(|reader| reader.t == newest(reader.db))
            && !members.is_empty()
            && members.iter().all(|id| {
                let has =
                    |db| self.node(*id)?.group.committed().get(db).filter(|slot| slot.readable().is_ok());
                self.databases.iter().all(|db| has(*db).is_some_and(|slot| slot.t() == newest(*db)))
            })
            && self.rules().values().map(|rules| rules.revision()).collect::<BTreeSet<_>>().len() == 1
    }

    /// The access rules that each running member has applied.
    fn rules(&self) -> BTreeMap<Id, Arc<Rules>> {
        let of = |id: Id| Some((id, self.node(id)?.group.committed().rules()));
        self.members().into_iter().filter_map(of).collect()
    }

    /// The latest term that has a leader, and that leader.
    pub(super) fn leader(&self) -> Option<(u64, Id)> {
        let term = |id: &Id| Some(((*self.node(*id)?.raft.leadership().borrow())?, *id));
        self.places.keys().filter_map(term).max()
    }

    /// Who belongs to the group, as its leader says.
    pub(super) fn members(&self) -> BTreeSet<Id> {
        let status = |id: &Id| Some(self.node(*id)?.raft.status().borrow().clone());
        let led = self.places.keys().filter_map(|id| status(id).filter(|status| status.leader == Some(*id)));
        led.max_by_key(|status| status.term)
            .map_or_else(BTreeSet::new, |it| it.members.keys().copied().collect())
    }

    /// Where everybody stands, for people.
    pub(super) fn state(&self) -> String {
        let of = |id: &Id| {
            let Some(node) = self.node(*id) else { return format!("\n  member {id}: {:?}", self.fault(*id)) };
            let reached =
                Vec::from_iter(self.databases.iter().map(|db| Some(node.group.committed().get(*db)?.t())));
            let status = node.raft.status().borrow().clone();
            let phase = *node.group.parts().intake.phase().borrow();
            format!("\n  member {id}: t {reached:?}, {phase:?}, {status:?}")
        };
        let members: String = self.places.keys().map(of).collect();
        format!("{} operations under way{members}", self.under_way.load(Ordering::Relaxed))
    }
}

/// What a right clock shows.
pub(super) fn wall_ms(now_ms: u64) -> i64 {
    BEGIN_MS + i64::try_from(now_ms).unwrap()
}

/// The first member founds the group; the same again does nothing.
async fn found(raft: RaftHandle) {
    let member = |id: Id| (id, Member { addr: format!("member-{id}"), name: format!("member-{id}") });
    if raft.node_id() == 1 {
        raft.initialize((1..=MEMBERS).map(member).collect()).await.unwrap();
    }
}
