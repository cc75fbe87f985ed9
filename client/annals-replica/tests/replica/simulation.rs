//! A seeded simulation of devices with several tabs each, under faults.
//!
//! A seed determines the [`workload`], the [`faults`], and the order of all messages and store writes. The
//! [`invariants`] are checked after every step. Then the faults end, and all replicas must equal the server.

mod faults;
mod invariants;
mod workload;

use std::collections::{BTreeSet, HashMap};

use annals_edn::Code;
use annals_replica::v1::input::Input;
use annals_replica::v1::{Read, Scopes, Settings};
use annals_seeds::{scaled, seeds};
use annals_wire::v1;
use bytes::Bytes;

use crate::model::{Server, Store, Tab, events, query, scope};

const ROUNDS: u64 = 3;
/// With this many rounds, every one of [`EVENTS`] must occur.
const FULL_ROUNDS: u64 = 10;
const STEPS: usize = 400;
const USERS: [&str; 2] = ["ana", "bo"];
const TABS: usize = 2;

/// Every tab wants the first.
const SCOPES: [(&str, &str); 8] = [
    ("[:find ?e :where [?e :log/mark]]", ""),
    ("[:find ?e :where [?e :task/team]]", ""),
    ("[:find ?e :where [?e :draft/name]]", "[:draft/edits]"),
    ("[:find ?e :where [?e :task/team \"red\"]]", "[{:task/owner [:db/id]} {:note/_task [:db/id]}]"),
    ("[:find ?e :where [?e :note/task]]", "[{:note/task [{:task/owner [:db/id]}]}]"),
    ("[:find ?e :where [?e :task/rank ?rank] [(< ?rank 5)]]", ""),
    ("[:find ?e :where [?e :task/extra]]", ""),
    ("[:find ?e :where [?e :person/name]]", ""),
];

const QUERIES: [&str; 5] = [
    "[:find ?e ?title :where [?e :task/title ?title]]",
    "[:find ?team (count ?e) :where [?e :task/team ?team] (not [_ :note/task ?e])]",
    "[:find (pull ?e [* {:task/owner [:person/name]} :note/_task]) :where [?e :task/team]]",
    "[:find ?rank ?e :where [?e :task/rank ?rank] :order-by [[?rank :desc] [?e :asc]] :limit 3]",
    "[:find ?e ?extra :where [?e :task/extra ?extra]]",
];
/// Every tab subscribes to the first query in this draft too.
const DRAFT: &str = "plan";

/// What must have happened in some round.
const EVENTS: [&str; 31] = [
    "committed",
    "rejected with CAS_FAILED",
    "rejected with DB_NOT_FOUND",
    "conflict",
    "alias",
    "reference to a provisional id",
    "unpredicted transaction",
    "draft edit",
    "draft commit",
    "duplicate of a committed transaction",
    "duplicate of a rejected transaction",
    "late transaction",
    "dropped connection",
    "dropped connection during an update",
    "crash before a write",
    "crash after a write",
    "failed write of a record",
    "failed write of an entry",
    "fenced write",
    "change of owner",
    "absence",
    "resumed scope",
    "unusable token",
    "failing scope",
    "stream ended with ROLE_MISSING",
    "stream ended with DB_NOT_FOUND",
    "change of membership",
    "excision of a stored value",
    "renamed attribute",
    "dropped scope",
    "comparison with the server",
];

struct World {
    random: fastrand::Rng,
    /// The most events in one step. With few, queues grow long and faults overlap.
    pace: usize,
    server: Server,
    devices: Vec<Device>,
    /// Makes titles, marks and secrets unique.
    serial: u64,
    /// The outcome that was reported for each transaction: `None` for a commit.
    outcomes: HashMap<Bytes, Option<Code>>,
    /// The latest incarnation in which an outcome was reported for each transaction that belongs to none.
    decided_in: HashMap<Bytes, u128>,
    /// The secrets that were excised, each with the incarnation and the t of its excision.
    excised: Vec<(String, (u128, u64))>,
    /// The titles that were written in a draft, and whether a commit of a draft has been requested since.
    draft_titles: HashMap<String, bool>,
    trace: Vec<String>,
}

struct Device {
    store: Store,
    tabs: Vec<Observed>,
    /// The incarnation and the t of the latest record.
    stored_basis: (u128, u64),
    /// The step until which it has no network.
    absent_until: usize,
}

/// A tab, and what the invariants remember about it.
struct Observed {
    tab: Tab,
    basis: (u128, u64),
    /// The marks that it has shown optimistically, by transaction, unless those were withdrawn or rejected.
    marks: HashMap<Bytes, u64>,
    settled: BTreeSet<Bytes>,
}

#[test]
fn replicas_converge_under_faults() {
    for seed in seeds(0..ROUNDS) {
        let mut world = World::new(seed);
        (0..STEPS).for_each(|step| world.step(step));
        world.heal();
        invariants::after_healing(&mut world);
    }
    let events = events();
    println!("{events:#?}");
    let missing: Vec<_> = EVENTS.iter().filter(|event| !events.contains_key(**event)).collect();
    assert!(scaled(ROUNDS) < FULL_ROUNDS || missing.is_empty(), "these never happened: {missing:?}");
}

impl World {
    fn new(seed: u64) -> World {
        let (outcomes, decided_in, excised, draft_titles, trace, devices) = Default::default();
        let (random, server) = (fastrand::Rng::with_seed(seed), Server::new());
        let mut world = World {
            random,
            pace: [12, 24, 48][seed as usize % 3],
            server,
            devices,
            serial: 0,
            outcomes,
            decided_in,
            excised,
            draft_titles,
            trace,
        };
        for user in USERS {
            let store = Store::default();
            let mut tabs: Vec<Observed> = (0..TABS).map(|_| world.open(&store, user)).collect();
            tabs[0].tab.take_over();
            world.devices.push(Device { store, tabs, stored_basis: (0, 0), absent_until: 0 });
        }
        world
    }

    fn open(&mut self, store: &Store, user: &str) -> Observed {
        let settings = Settings { history_count: [0, 3, 3][self.random.usize(..3)], ..Settings::default() };
        let mut tab = Tab::open(&self.server, store, user, settings);
        tab.want(self.some_scopes());
        QUERIES.iter().zip(1..).for_each(|(text, id)| tab.subscribe(id, query(text)));
        tab.subscribe(100, Read { draft: DRAFT.to_owned(), ..query(QUERIES[0]) });
        Observed { tab, basis: (0, 0), marks: HashMap::new(), settled: BTreeSet::new() }
    }

    fn some_scopes(&mut self) -> Vec<v1::LiveScope> {
        let chosen = SCOPES
            .iter()
            .enumerate()
            .filter(|(at, _)| *at == 0 || self.random.f32() < 1.5 / (*at as f32 + 1.0));
        chosen.map(|(_, (query, pattern))| scope(query, pattern)).collect()
    }

    fn step(&mut self, step: usize) {
        let (device, tab) = (self.random.usize(..USERS.len()), self.random.usize(..TABS));
        self.devices[device].tabs[tab].tab.now_ms += 100;
        self.trace.push(format!("{step}: {} {tab}", USERS[device]));
        match self.random.u32(..100) {
            0..16 => workload::edit(self, device, tab),
            16..20 => workload::edit_on_server(self),
            20..30 => faults::in_device(self, device, tab, step),
            30..35 => faults::in_server(self),
            _ => (0..self.random.usize(1..self.pace)).for_each(|_| self.progress(device, tab, step)),
        }
        invariants::after_step(self, device, tab);
    }

    /// Moves some of a tab's messages or writes.
    fn progress(&mut self, device: usize, at: usize, step: usize) {
        let (is_online, random) = (step >= self.devices[device].absent_until, &mut self.random);
        let wanted = self.devices[device].wanted();
        let tab = &mut self.devices[device].tabs[at].tab;
        let (name, is_done) = match random.u32(..16) {
            0..3 => ("write", (0..random.usize(1..4)).filter(|_| tab.write_store(false)).count() > 0),
            3..5 => ("read", tab.read_store()),
            5 => ("repair", tab.repair_store()),
            6 => ("hold", hold(tab, wanted)),
            7..9 => ("connect", is_online && tab.connect()),
            9..11 => ("send", (0..random.usize(1..4)).filter(|_| tab.send()).count() > 0),
            11..13 => ("update", tab.update([0, 0, 1, 6][random.usize(..4)])),
            _ => ("receive", (0..random.usize(1..20)).filter(|_| tab.receive()).count() > 0),
        };
        if is_done {
            let done = format!(" {name} (t {}, {} pending)", tab.status.basis_t, tab.status.pending);
            self.note(&done);
            invariants::after_step(self, device, at);
        }
    }

    /// Ends all faults, and runs until nothing is left to do.
    fn heal(&mut self) {
        self.trace.push("healing".to_owned());
        self.server.0.borrow_mut().revoked.clear();
        let mut is_busy = true;
        while std::mem::take(&mut is_busy) {
            for (device, at) in (0..USERS.len()).flat_map(|device| (0..TABS).map(move |at| (device, at))) {
                let wanted = self.devices[device].wanted();
                let tab = &mut self.devices[device].tabs[at].tab;
                is_busy |= tab.flush();
                hold(tab, wanted);
                is_busy |= tab.sync();
                invariants::after_step(self, device, at);
            }
            is_busy = is_busy || faults::late_transaction(self);
        }
    }

    fn note(&mut self, text: &str) {
        self.trace.last_mut().unwrap().push_str(text);
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.trace.join("\n"));
        }
    }
}

impl Device {
    /// The scopes that any tab wants.
    fn wanted(&self) -> Vec<v1::LiveScope> {
        let all = SCOPES.iter().map(|(query, pattern)| scope(query, pattern));
        all.filter(|scope| self.tabs.iter().any(|observed| observed.tab.wanted.contains(scope))).collect()
    }
}

fn hold(tab: &mut Tab, scopes: Vec<v1::LiveScope>) -> bool {
    if tab.ownership.is_some() {
        tab.notify(Input::Hold(Scopes { scopes }));
    }
    tab.ownership.is_some()
}
