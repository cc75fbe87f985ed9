//! Randomized tests of feed cursors. Members lag, restart and take snapshots, and roots are published at any time.
//! Subscribers read slowly, temporarily fail to open roots, lose messages and switch members. Once the faults stop,
//! every subscriber must have every transaction.

use std::collections::{HashMap, HashSet, VecDeque};

use annals_db::Options;
use annals_seeds::seeds;
use annals_wire::Message as _;
use fastrand::Rng;

use super::*;
use crate::engine::testing::Sums;
use crate::engine::{IndexJob, Request};
use crate::machine::{BuildStart, Command, CommandResult, CreateDb, LogPosition, OpenEpoch, Provenance};
use crate::machine::{Finalize, OLDEST_SERVED_VERSION, PublishRoot, Section};
use crate::raft::Replicated;
use crate::replica::Replica;

struct Member {
    replica: Replica<Sums>,
    applied: usize,
}

impl Member {
    fn new(engine: &Sums) -> Self {
        let replica = Replica::new(Arc::new(engine.clone()), Arc::new(Committed::default()));
        Self { replica, applied: 0 }
    }

    fn apply(&mut self, log: &[Bytes], most: usize) -> Option<CommandResult> {
        let mut last = None;
        for entry in log.iter().skip(self.applied).take(most) {
            self.applied += 1;
            last = Some(self.replica.apply(position(self.applied), entry).unwrap());
        }
        last
    }

    fn install(&mut self, (position, state): &(LogPosition, Bytes)) {
        self.replica.install(Some(*position), state).unwrap();
        self.applied = usize::try_from(position.index).unwrap();
    }

    /// Reads every database from its newest root.
    fn adopt(&self) {
        // Here, a database is stranded only if a later entry deletes it.
        for slot in self.replica.committed().all().into_iter().filter(|slot| !slot.is_stranded()) {
            let (tip, adopted) = (slot.tip(), self.replica.adopted(slot.incarnation));
            let newer = |root: &RootRef| adopted.is_none_or(|adopted| adopted.number < root.number);
            if let Some(root) = tip.root.filter(|root| root.covers_t <= tip.t && newer(root)) {
                self.replica.adopt(slot.incarnation, root).unwrap();
            }
        }
    }
}

fn position(index: usize) -> LogPosition {
    LogPosition { term: 1, index: index as u64 }
}

/// The first member leads and is never behind.
struct Group {
    engine: Sums,
    log: Vec<Bytes>,
    members: Vec<Member>,
    epoch: u64,
    created: u128,
    /// Where every root ends that was ever built.
    roots: HashMap<Bytes, DatabasePosition>,
}

impl Group {
    fn new() -> Self {
        let engine = Sums { store: Some(Default::default()), ..Sums::default() };
        let members = (0..3).map(|_| Member::new(&engine)).collect();
        let mut group =
            Self { engine, log: Vec::new(), members, epoch: 1, created: 0, roots: HashMap::new() };
        group.enter(&Command::OpenEpoch(OpenEpoch { node: 1, boot_id: 1, wall_ms: 0 }));
        group.enter(&Command::Finalize(Finalize { version: OLDEST_SERVED_VERSION, token_secret: [0; 32] }));
        group
    }

    fn enter(&mut self, command: &Command) -> CommandResult {
        self.log.push(command.encode());
        self.members[0].apply(&self.log, 1).unwrap()
    }

    fn truth(&self) -> &Arc<Committed<Sums>> {
        self.members[0].replica.committed()
    }

    fn create(&mut self) {
        self.created += 1;
        let (incarnation, name) = (Incarnation(self.created), format!("db{}", self.created % 7));
        // Refused while another has the name, which is as well.
        self.enter(&Command::CreateDb(CreateDb {
            incarnation,
            name,
            options: Options::default(),
            provenance: Provenance::default(),
        }));
    }

    fn commit(&mut self, slot: &DatabaseSlot<Sums>) {
        let tip = slot.tip();
        let request = Request::new(self.log.len() as u128, Bytes::from_static(b"add 1"));
        let tx =
            self.engine.evaluate(&tip.value, &annals_transactions::Evaluation::new(&request, 1)).unwrap().tx;
        let (incarnation, first_t, prev_lineage) = (slot.incarnation, tip.t + 1, tip.lineage);
        let sections = vec![Section { incarnation, first_t, prev_lineage, txs: vec![tx] }];
        self.enter(&Command::Batch { epoch: self.epoch, sections });
    }

    fn publish(&mut self, slot: &DatabaseSlot<Sums>) {
        let (incarnation, tip) = (slot.incarnation, slot.tip());
        let base = tip.root.map(|root| root.hash);
        let CommandResult::Build(build) = self.enter(&Command::BuildStart(BuildStart { incarnation, base }))
        else {
            panic!("the build is let in")
        };
        let number = tip.root.map_or(1, |root| root.number + 1);
        let progress = Arc::default();
        let job = IndexJob { incarnation, build, base: tip.root, number, lineage: tip.lineage, progress };
        let root = self.engine.build(&tip.value, &job).unwrap();
        self.roots.insert(Bytes::copy_from_slice(&root.hash), (root.covers_t, root.lineage));
        let holders = Vec::new();
        // Refused if nothing has been committed since the last one.
        self.enter(&Command::PublishRoot(PublishRoot { incarnation, build, base, root, holders }));
    }

    /// A follower starts again from its snapshot, or is sent the leader's while it runs.
    fn disturb(&mut self, member: usize, restart: bool) {
        let from = if restart { member } else { 0 };
        let snapshot = self.members[from].replica.checkpoint();
        if restart {
            self.members[member] = Member::new(&self.engine);
        }
        let newer = |(at, _): &&(LogPosition, Bytes)| at.index > self.members[member].applied as u64;
        if let Some(snapshot) = snapshot.as_ref().filter(newer) {
            self.members[member].install(snapshot);
        }
    }

    fn act(&mut self, rng: &mut Rng) {
        let slots = self.truth().all();
        let member = 1 + rng.usize(..2);
        match (rng.usize(..20), slots.len()) {
            (0, _) | (_, 0) => self.create(),
            (1, _) => drop(self.enter(&Command::DropDb {
                incarnation: slots[rng.usize(..slots.len())].incarnation,
                wall_ms: None,
            })),
            (2..5, many) => self.publish(&slots[rng.usize(..many)]),
            (5, _) => self.disturb(member, true),
            (6, _) => self.disturb(member, false),
            (7, _) => self.members[rng.usize(..3)].adopt(),
            (8..12, _) => drop(self.members[member].apply(&self.log, rng.usize(..40))),
            (_, many) => self.commit(&slots[rng.usize(..many)]),
        }
    }
}

/// What a peer does with what it hears.
struct Subscriber {
    member: usize,
    cursors: Cursors<Sums>,
    changes: crate::replica::changes::ChangeReader,
    held: HashMap<Incarnation, DatabasePosition>,
    sent: VecDeque<FeedItem>,
    said: VecDeque<Incarnation>,
    /// Roots that cannot be opened at the moment; what follows them is lost until then.
    closed: HashMap<Incarnation, DatabasePosition>,
    /// It has asked to go on from where it is.
    asked: HashSet<Incarnation>,
    /// Answers every root that it is told to read, and may lose the answer, as peers once did.
    old: bool,
}

impl Subscriber {
    fn new(group: &Group, old: bool) -> Self {
        let committed = group.truth();
        let start = v1::SubscribeStart { all: true, ..Default::default() };
        let mut this = Self {
            member: 0,
            cursors: Cursors::new(Arc::clone(committed), Default::default(), &start),
            changes: committed.follow(),
            held: HashMap::new(),
            sent: VecDeque::new(),
            said: VecDeque::new(),
            closed: HashMap::new(),
            asked: HashSet::new(),
            old,
        };
        this.connect(group, 0);
        this
    }

    /// Goes to a member, if that takes it.
    fn connect(&mut self, group: &Group, member: usize) {
        let committed = group.members[member].replica.committed();
        let positions = self.held.iter().map(|(id, (t, lineage))| v1::FeedPosition {
            incarnation: incarnation_to_wire(*id),
            t: *t,
            lineage: Bytes::copy_from_slice(&lineage.0),
        });
        let start = v1::SubscribeStart { all: true, positions: positions.collect(), ..Default::default() };
        let mut cursors = Cursors::new(Arc::clone(committed), Default::default(), &start);
        match group.members[member].applied == group.log.len() {
            true => cursors.confirm(),
            false if cursors.knows_more() => return,
            false => {}
        }
        self.changes = committed.follow();
        self.sent = VecDeque::from([cursors.snapshot()]);
        (self.cursors, self.member) = (cursors, member);
        self.said.clear();
        self.closed.clear();
        self.asked.clear();
    }

    fn feed(&mut self, most: usize) -> bool {
        self.cursors.stir(self.changes.take());
        let before = self.sent.len();
        while self.sent.len() < most
            && let Some(item) = self.cursors.next()
        {
            self.sent.push_back(item);
        }
        self.sent.len() > before
    }

    fn read(&mut self, group: &Group, rng: &mut Rng) {
        match self.sent.pop_front() {
            Some(FeedItem::Frames(frames)) => {
                let batch = v1::FrameBatch::decode(Bytes::from(frames.concat())).unwrap();
                batch.frames.iter().for_each(|frame| self.apply(frame));
            }
            Some(FeedItem::Message(v1::SubscribeResponse { message: Some(message) })) => match message {
                Message::Catalog(update) => self.learn(group, &update, rng),
                Message::Behind(behind) => {
                    let id = id_of(&behind.incarnation);
                    let at = (behind.root_t, Lineage(behind.lineage[..].try_into().unwrap()));
                    self.open(id, at, rng);
                    if !self.closed.contains_key(&id) && (!self.old || rng.usize(..2) == 0) {
                        self.said.push_back(id);
                    }
                }
                other => panic!("{other:?}"),
            },
            _ => {}
        }
    }

    fn learn(&mut self, group: &Group, update: &v1::CatalogUpdate, rng: &mut Rng) {
        let listed: HashSet<_> = update.databases.iter().map(|info| id_of(&info.incarnation)).collect();
        let dropped: HashSet<_> = update.dropped.iter().map(|id| id_of(id)).collect();
        self.held.retain(|id, _| !dropped.contains(id) && (!update.snapshot || listed.contains(id)));
        self.closed.retain(|id, _| !dropped.contains(id));
        for info in &update.databases {
            let id = id_of(&info.incarnation);
            if self.held.contains_key(&id) {
                continue;
            }
            match info.root_hash.is_empty() {
                true => drop(self.held.insert(id, DatabasePosition::default())),
                false => self.open(id, group.roots[&info.root_hash], rng),
            }
        }
    }

    fn open(&mut self, id: Incarnation, at: DatabasePosition, rng: &mut Rng) {
        if !self.old && rng.usize(..4) == 0 {
            self.closed.insert(id, at);
        } else if self.held.get(&id).is_none_or(|held| held.0 < at.0) {
            self.closed.remove(&id);
            self.held.insert(id, at);
        }
    }

    /// The roots that could not be opened can be now.
    fn reopen(&mut self) {
        for (id, at) in self.closed.drain() {
            let held = self.held.entry(id).or_insert(at);
            *held = if held.0 < at.0 { at } else { *held };
            self.said.push_back(id);
        }
    }

    fn apply(&mut self, frame: &v1::Frame) {
        let id = id_of(&frame.incarnation);
        let Some(held) = self.held.get_mut(&id).filter(|held| held.0 < frame.t) else { return };
        if held.0 + 1 == frame.t {
            assert_eq!(frame.prev_lineage[..], held.1.0, "the chain is one");
            *held = (frame.t, Lineage(frame.lineage[..].try_into().unwrap()));
        } else {
            let excused =
                self.closed.contains_key(&id) || self.said.contains(&id) || self.asked.contains(&id);
            assert!(excused, "the feed has a hole between t {} and t {} of {id:?}", held.0, frame.t);
        }
    }

    /// The member hears what was said.
    fn hear(&mut self) {
        for id in self.said.drain(..) {
            if let Some((t, lineage)) = self.held.get(&id) {
                self.asked.insert(id);
                let lineage = Bytes::copy_from_slice(&lineage.0);
                let incarnation = incarnation_to_wire(id);
                self.cursors.resume(&v1::FeedPosition { incarnation, t: *t, lineage });
            }
        }
    }
}

fn id_of(bytes: &[u8]) -> Incarnation {
    incarnation_from_wire(bytes).unwrap()
}

fn run(seed: u64) {
    let mut rng = Rng::with_seed(seed);
    let mut group = Group::new();
    let mut subscribers: Vec<_> = (0..4).map(|number| Subscriber::new(&group, number == 0)).collect();
    for _ in 0..600 {
        group.act(&mut rng);
        let subscriber = &mut subscribers[rng.usize(..4)];
        match rng.usize(..12) {
            0 => subscriber.connect(&group, rng.usize(..3)),
            1 => subscriber.reopen(),
            2..4 => subscriber.hear(),
            4..8 => drop(subscriber.feed(3)),
            _ => subscriber.read(&group, &mut rng),
        }
        // A member that starts again takes its subscribers' connections with it.
        for subscriber in &mut subscribers {
            let committed = group.members[subscriber.member].replica.committed();
            if !Arc::ptr_eq(&subscriber.cursors.committed, committed) {
                subscriber.connect(&group, 0);
            }
        }
    }
    group.members.iter_mut().for_each(|member| drop(member.apply(&group.log, usize::MAX)));
    let truth: HashMap<Incarnation, DatabasePosition> =
        group.truth().all().iter().map(|slot| (slot.incarnation, (slot.t(), slot.tip().lineage))).collect();
    for (number, subscriber) in subscribers.iter_mut().enumerate() {
        for _ in 0..10_000 {
            subscriber.reopen();
            subscriber.hear();
            if !subscriber.feed(usize::MAX) && subscriber.sent.is_empty() {
                break;
            }
            while !subscriber.sent.is_empty() {
                subscriber.read(&group, &mut rng);
            }
        }
        assert_eq!(subscriber.held, truth, "subscriber {number} at member {}", subscriber.member);
        let (committed, _) = subscriber.cursors.news();
        assert!(committed.len() >= subscriber.held.len(), "the first heartbeat tells of every database");
        assert!(subscriber.cursors.news().0.is_empty(), "the next one of none that has not changed");
    }
}

#[test]
fn every_subscriber_comes_to_the_tip_whatever_happened_before() {
    for seed in seeds(1..301) {
        run(seed);
    }
}

#[test]
fn a_subscriber_of_another_history_reads_this_one_anew() {
    let mut group = Group::new();
    group.create();
    let slot = group.truth().all().remove(0);
    (0..3).for_each(|_| group.commit(&slot));
    let mut rng = Rng::with_seed(1);
    for foreign in [(2, Lineage([7; 16])), (3, Lineage([7; 16])), (9, Lineage([7; 16]))] {
        let mut subscriber = Subscriber::new(&group, true);
        subscriber.held.insert(slot.incarnation, foreign);
        subscriber.connect(&group, 0);
        while subscriber.feed(usize::MAX) || !subscriber.sent.is_empty() {
            subscriber.read(&group, &mut rng);
        }
        assert_eq!(subscriber.held[&slot.incarnation], (3, slot.tip().lineage), "it was at {foreign:?}");
    }
}

#[test]
fn a_snapshot_keeps_the_root_of_a_database_that_is_dropped_behind_it() {
    let mut group = Group::new();
    group.create();
    group.create();
    let slots = group.truth().all();
    group.commit(&slots[0]);
    group.publish(&slots[0]);
    group.members[0].adopt();
    assert!(group.members[0].replica.checkpoint().is_some(), "everything is covered");
    group.commit(&slots[1]);
    group.commit(&slots[0]);
    group.enter(&Command::DropDb { incarnation: slots[0].incarnation, wall_ms: None });
    let snapshot = group.members[0].replica.checkpoint().unwrap();
    let mut member = Member::new(&group.engine);
    member.install(&snapshot);
    member.apply(&group.log, usize::MAX);
    assert_eq!(member.replica.committed().all().len(), 1);
}

#[test]
fn overlapping_deleted_databases_do_not_pin_the_log() {
    let mut group = Group::new();
    let slot = |group: &Group, id| group.truth().get(Incarnation(id)).unwrap();
    group.create();
    for id in 2..20 {
        let before = group.log.len() as u64;
        group.create();
        group.commit(&slot(&group, id));
        group.commit(&slot(&group, id - 1));
        group.enter(&Command::DropDb { incarnation: Incarnation(id - 1), wall_ms: None });
        let snapshot = group.members[0].replica.checkpoint().unwrap();
        assert!(snapshot.0.index >= before, "{snapshot:?}");
        let mut member = Member::new(&group.engine);
        member.install(&snapshot);
        assert_eq!(member.replica.roots(), Default::default());
        member.apply(&group.log, usize::MAX);
        assert_eq!(member.replica.state(), group.members[0].replica.state());
        assert_eq!(member.replica.committed().get(Incarnation(id)).unwrap().tip().value.total, 1);
    }
}

#[test]
fn no_snapshot_passes_a_deletion_that_still_needs_its_sweep() {
    let mut group = Group::new();
    group.create();
    group.truth().all()[0].strand(true);
    group.enter(&Command::DropDb { incarnation: Incarnation(1), wall_ms: None });
    let replica = &mut group.members[0].replica;
    assert_eq!((replica.unswept_deletions(), replica.checkpoint()), (1, None));
    replica.note_sweep(1);
    assert!(replica.checkpoint().is_some());
}

#[test]
fn a_deletion_is_unsent_until_its_catalog_message() {
    let mut group = Group::new();
    group.create();
    let start = v1::SubscribeStart { all: true, ..Default::default() };
    let mut cursors = Cursors::new(Arc::clone(group.truth()), Default::default(), &start);
    cursors.snapshot();
    assert!(!cursors.has_unsent_deletion());
    group.enter(&Command::DropDb { incarnation: Incarnation(1), wall_ms: None });
    cursors.stir(Changed::Any);
    assert!(cursors.has_unsent_deletion());
    while cursors.next().is_some() {}
    assert!(!cursors.has_unsent_deletion());
}

/// The database and the t of each frame in the next message.
fn next_frames(cursors: &mut Cursors<Sums>) -> Vec<(u128, u64)> {
    let Some(FeedItem::Frames(frames)) = cursors.next() else { return Vec::new() };
    let batch = v1::FrameBatch::decode(Bytes::from(frames.concat())).unwrap();
    let mut all: Vec<_> = batch.frames.iter().map(|frame| (id_of(&frame.incarnation).0, frame.t)).collect();
    all.sort_unstable();
    all
}

#[test]
fn an_on_demand_subscriber_gets_one_batch_for_its_loaded_databases() {
    let mut group = Group::new();
    (0..3).for_each(|_| group.create());
    let slots = group.truth().all();
    let origin = |id| v1::FeedPosition {
        incarnation: incarnation_to_wire(Incarnation(id)),
        t: 0,
        lineage: vec![0; 16].into(),
    };
    let start =
        v1::SubscribeStart { all: true, on_demand: true, positions: vec![origin(1)], ..Default::default() };
    let mut cursors = Cursors::new(Arc::clone(group.truth()), Default::default(), &start);
    cursors.snapshot();
    assert_eq!(cursors.news().0.len(), 1, "the catalog has just described the others");
    let mut commit_to_all = |cursors: &mut Cursors<Sums>| {
        slots.iter().for_each(|slot| group.commit(slot));
        cursors.stir(Changed::Any);
    };

    commit_to_all(&mut cursors);
    assert_eq!(next_frames(&mut cursors), [(1, 1)]);
    cursors.resume(&origin(2));
    commit_to_all(&mut cursors);
    assert_eq!(next_frames(&mut cursors), [(1, 2), (2, 1), (2, 2)]);
    cursors.unload(Incarnation(1));
    commit_to_all(&mut cursors);
    assert_eq!(next_frames(&mut cursors), [(2, 3)]);
    assert_eq!(cursors.news().0.iter().map(|position| position.t).collect::<Vec<_>>(), [3; 3]);
}
