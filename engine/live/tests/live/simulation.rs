//! A seeded simulation of streams that share views in one registry. A stream acts only while it is awake, and
//! evaluations end in any order, late, or without an outcome.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use annals_db::{Db, T};
use annals_live::{Changes, Context, Evaluation, Limits, Progress, Registry, StreamId, Update};
use annals_seeds::{scaled, seeds};

use crate::client::Subscription;
use crate::data::{self, Domain};
use crate::generate;
use crate::random::Random;
use crate::spec::{Observed, Outcome, Spec};
use crate::timeline::Timeline;

const ROUNDS: u64 = 50;
const STREAMS: usize = 4;
const SPECS: usize = 5;
const STEPS: usize = 600;

const EVENTS: [&str; 9] = [
    "a changed result",
    "an update behind the registry",
    "a late outcome",
    "no outcome",
    "an outcome for a removed view",
    "a shared evaluation",
    "a volunteer",
    "a close during an update",
    "a wake-up during an update",
];

struct Simulation<'a> {
    seed: u64,
    random: Random,
    timeline: Timeline,
    domain: Domain,
    registry: Registry<Observed>,
    streams: Vec<Stream>,
    specs: Vec<Spec>,
    /// the evaluations that were claimed and are not complete
    running: Vec<Evaluation<Observed>>,
    /// the basis of the latest outcome of each view, which its definition identifies
    evaluated: Vec<(Arc<Observed>, T)>,
    /// the results of ordinary runs, by spec and basis
    fresh: HashMap<(usize, T), Outcome>,
    counts: &'a mut BTreeMap<&'static str, usize>,
}

struct Stream {
    id: StreamId,
    is_awake: Arc<AtomicBool>,
    /// the basis of the registry when its update was started, if it has one
    started: Option<T>,
    /// by spec
    subscriptions: BTreeMap<usize, Subscription>,
}

#[test]
fn streams_that_share_views_get_fresh_updates_in_any_interleaving() {
    let mut counts = BTreeMap::new();
    for seed in seeds(1..1 + ROUNDS) {
        let mut simulation = Simulation::new(seed, &mut counts);
        for _ in 0..STEPS {
            simulation.step();
            (0..STREAMS).for_each(|at| simulation.check_sleeper(at));
        }
        simulation.settle();
        simulation.end();
    }
    println!("{counts:?}");
    let is_rare = |event: &&str| counts.get(event).is_none_or(|count| *count < scaled(ROUNDS) as usize / 8);
    assert_eq!(EVENTS.into_iter().filter(is_rare).collect::<Vec<_>>(), [""; 0], "{counts:?}");
}

impl Stream {
    fn open(registry: &mut Registry<Observed>) -> Stream {
        let is_awake = Arc::new(AtomicBool::new(false));
        let flag = is_awake.clone();
        let id = registry.open(move || flag.store(true, Relaxed));
        Stream { id, is_awake, started: None, subscriptions: BTreeMap::new() }
    }
}

impl<'a> Simulation<'a> {
    fn new(seed: u64, counts: &'a mut BTreeMap<&'static str, usize>) -> Simulation<'a> {
        let mut random = Random(seed);
        let (timeline, domain) = generate::database(data::ENTITIES, &mut random);
        let specs = (0..SPECS).map(|_| generate::listed(domain, timeline.db.basis(), &mut random)).collect();
        let mut registry = Registry::new(timeline.db.clone());
        let streams = (0..STREAMS).map(|_| Stream::open(&mut registry)).collect();
        let (running, evaluated, fresh) = Default::default();
        Simulation {
            seed,
            random,
            timeline,
            domain,
            registry,
            streams,
            specs,
            running,
            evaluated,
            fresh,
            counts,
        }
    }

    fn step(&mut self) {
        let at = self.random.below(STREAMS);
        match self.random.below(100) {
            0..=7 => drop(generate::change(&mut self.timeline, self.domain, &mut self.random)),
            8..=17 => self.advance(),
            18..=29 => self.change_subscriptions(at),
            30 | 31 => self.reopen(at),
            32..=35 => self.volunteer(at),
            36..=38 => self.complete(false),
            39..=56 => self.complete(true),
            57 => self.settle(),
            _ => self.act(at),
        }
    }

    fn advance(&mut self) {
        self.registry.advance(Changes::read(self.registry.db().basis(), self.timeline.db.clone()));
    }

    fn change_subscriptions(&mut self, at: usize) {
        let (stream, number) = (&mut self.streams[at], self.random.below(SPECS));
        if stream.started.is_some() {
            return;
        }
        if self.random.chance(70) {
            let spec = self.specs[number].clone();
            let subscription = Subscription::new(&mut self.registry, stream.id, number, spec);
            stream.subscriptions.insert(number, subscription);
            stream.is_awake.store(true, Relaxed);
        } else if let Some(subscription) = stream.subscriptions.remove(&number) {
            self.registry.unsubscribe(stream.id, subscription.view);
        }
    }

    fn reopen(&mut self, at: usize) {
        self.count("a close during an update", self.streams[at].started.is_some());
        self.registry.close(self.streams[at].id);
        assert!(self.registry.claim(self.streams[at].id, |_| true).is_none());
        self.streams[at] = Stream::open(&mut self.registry);
    }

    fn volunteer(&mut self, at: usize) {
        let Stream { id, started: Some(_), is_awake, .. } = &self.streams[at] else { return };
        let had_work = self.registry.peek(*id).is_some();
        self.registry.volunteer(*id);
        is_awake.store(true, Relaxed);
        let has_work = self.registry.peek(*id).is_some();
        self.count("a volunteer", has_work && !had_work);
    }

    /// Lets a stream take one step, if it is awake. It falls asleep when the registry has nothing for it.
    fn act(&mut self, at: usize) {
        let (stream, registry) = (&mut self.streams[at], &mut self.registry);
        if !stream.is_awake.load(Relaxed) {
            return;
        }
        if stream.started.is_none() {
            match registry.is_touched(stream.id) {
                true => {
                    stream.started = Some(registry.db().basis());
                    registry.start(stream.id);
                }
                false => stream.is_awake.store(false, Relaxed),
            }
            return;
        }
        match registry.poll(stream.id) {
            Progress::Evaluate => self.running.extend(registry.claim(stream.id, |_| true)),
            Progress::Wait => stream.is_awake.store(false, Relaxed),
            Progress::Ready(update) => self.deliver(at, &update),
        }
    }

    fn deliver(&mut self, at: usize, update: &Update) {
        let stream = &mut self.streams[at];
        assert!(stream.started.take() <= Some(update.db.basis()), "seed {}", self.seed);
        let is_subscribed = |view| stream.subscriptions.values().any(|it| it.view == view);
        assert!(update.answers.iter().all(|(view, _)| is_subscribed(*view)), "seed {}", self.seed);
        stream.subscriptions.values_mut().for_each(|subscription| subscription.receive(update));
        let has_changed = stream.subscriptions.values().any(|subscription| subscription.edits > 0);
        self.count("a changed result", has_changed);
        self.count("an update behind the registry", update.db.basis() < self.registry.db().basis());
        self.assert_fresh(at, &update.db);
    }

    /// Ends one of the running evaluations.
    fn complete(&mut self, has_outcome: bool) {
        if self.running.is_empty() {
            return;
        }
        let evaluation = self.running.swap_remove(self.random.below(self.running.len()));
        let limits = Limits { slice_rows: 1 + self.random.below(2), ..Limits::default() };
        let context = Context { limits, ..Context::default() };
        let outcome = has_outcome.then(|| evaluation.run(&context).expect("nothing interrupts it"));
        if has_outcome {
            self.note_outcome(&evaluation);
        }
        let sleepers = |streams: &[Stream]| {
            streams.iter().filter(|it| it.started.is_some() && !it.is_awake.load(Relaxed)).count()
        };
        let before = sleepers(&self.streams);
        self.registry.complete(&evaluation, outcome);
        self.count("a wake-up during an update", sleepers(&self.streams) < before);
        self.count("no outcome", !has_outcome);
    }

    /// A view is evaluated at ascending bases, and therefore at most once for each transaction.
    fn note_outcome(&mut self, evaluation: &Evaluation<Observed>) {
        let definition = evaluation.definition();
        let basis = definition.state().basis;
        match self.evaluated.iter_mut().find(|(other, _)| Arc::ptr_eq(other, definition)) {
            Some((_, last)) => assert!(std::mem::replace(last, basis) < basis, "seed {}", self.seed),
            None => self.evaluated.push((definition.clone(), basis)),
        }
        let subscriptions = self.streams.iter().flat_map(|stream| stream.subscriptions.values());
        let subscribers = subscriptions.filter(|it| Arc::ptr_eq(&it.definition, definition)).count();
        self.count("an outcome for a removed view", subscribers == 0);
        self.count("a late outcome", basis < self.registry.db().basis());
        self.count("a shared evaluation", subscribers > 1);
    }

    /// No wake-up is lost: a stream that sleeps either must wait, or is current.
    fn check_sleeper(&mut self, at: usize) {
        let Stream { id, is_awake, started, .. } = &self.streams[at];
        match (is_awake.load(Relaxed), started) {
            (true, _) => {}
            (false, Some(_)) => {
                assert!(matches!(self.registry.poll(*id), Progress::Wait), "seed {}", self.seed)
            }
            (false, None) => {
                assert!(!self.registry.is_touched(*id), "seed {}", self.seed);
                self.assert_fresh(at, &self.registry.db().clone());
            }
        }
    }

    /// Without further transactions and without volunteers, every stream must become current.
    fn settle(&mut self) {
        for _ in 0..200 {
            (0..STREAMS).for_each(|at| self.act(at));
            self.complete(true);
            if self.running.is_empty() && self.streams.iter().all(|it| !it.is_awake.load(Relaxed)) {
                break;
            }
        }
        for at in 0..STREAMS {
            let Stream { is_awake, started, .. } = &self.streams[at];
            assert_eq!((is_awake.load(Relaxed), *started), (false, None), "seed {}", self.seed);
            self.check_sleeper(at);
        }
    }

    fn end(mut self) {
        self.streams.iter().for_each(|stream| self.registry.close(stream.id));
        assert_eq!((self.registry.views(), self.registry.bytes()), (0, 0), "seed {}", self.seed);
    }

    fn assert_fresh(&mut self, at: usize, db: &Db) {
        for (number, subscription) in &self.streams[at].subscriptions {
            let spec = subscription.spec();
            let fresh = self.fresh.entry((*number, db.basis()));
            let fresh = fresh.or_insert_with(|| spec.fresh(db, Default::default()));
            assert_eq!(subscription.outcome(), *fresh, "seed {}, {:?}, {spec:?}", self.seed, db.basis());
        }
    }

    fn count(&mut self, event: &'static str, has_occurred: bool) {
        *self.counts.entry(event).or_default() += usize::from(has_occurred);
    }
}
