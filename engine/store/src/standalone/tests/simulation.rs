//! Writers, readers, indexers and collectors on one store, in an order that a seed chooses. At every backend call a
//! process may pause, freeze or crash, and a request may fail, lose its response or arrive much later.
//!
//! The oracle is the first file that was ever created at each log position.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

use annals_db::{Incarnation, Lineage, Options, TxBody};
use annals_edn::{Code, Error};
use annals_seeds::{scaled, seeds};
use bytes::Bytes;

use super::hooked::{Call, Hooked};
use super::{evaluate, note};
use crate::Result;
use crate::backend::Backend;
use crate::backend::memory::Memory;
use crate::backend::shared::SharedBackend;
use crate::standalone::format::Entry;
use crate::standalone::log_files::number;
use crate::standalone::{Appended, Log, Standalone};

const PROCESSES: usize = 5;
const OPERATIONS: usize = 16;
/// A database is usable as soon as it is created.
const OPTIONS: Options = Options { schema_on_write: false, keep_history: true };

struct World {
    files: Arc<Memory>,
    state: Mutex<State>,
    turns: [Condvar; PROCESSES],
}

struct State {
    rng: fastrand::Rng,
    step: u64,
    running: usize,
    /// the step until which each process is frozen; `None` once it has finished
    wakes: [Option<u64>; PROCESSES],
    is_crashed: [bool; PROCESSES],
    /// requests that failed for their sender, but are still in flight
    delayed: Vec<(String, Bytes)>,
    first_entries: BTreeMap<u64, Bytes>,
    /// the position up to which a refresh must reach
    acknowledged: u64,
    /// what the writers were told, by the number of the attempt
    outcomes: HashMap<u64, Appended>,
    seen: HashSet<(u64, Option<(Incarnation, Lineage)>)>,
    strays: usize,
}

impl World {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Lets other processes run, and then decides the fate of the call.
    fn call(&self, me: usize, call: &Call<'_>) -> Result<()> {
        let mut state = self.lock();
        if let Call::Created(name) = call {
            state.record(&self.files, name);
        }
        if !state.is_crashed[me] {
            let is_write = matches!(call, Call::Create(..) | Call::Created(_));
            if state.rng.u32(..if is_write { 8 } else { 50 }) == 0 {
                state.wakes[me] = Some(state.step + state.rng.u64(..600));
            }
            self.pass_turn(&mut state);
            state = self.turns[me].wait_while(state, |state| state.running != me).unwrap();
            state.is_crashed[me] = state.rng.u32(..300) == 0;
            if !state.is_crashed[me] && state.rng.u32(..if is_write { 20 } else { 300 }) != 0 {
                return Ok(());
            }
            if let Call::Create(name, bytes) = call {
                state.delayed.push(((*name).to_owned(), (*bytes).clone()));
            }
        }
        Err(Error::new(Code::Storage, "injected").with("store", "test"))
    }

    fn pass_turn(&self, state: &mut State) {
        state.step += 1;
        if state.rng.u32(..100) == 0
            && let Some((name, bytes)) = state.delayed.pop()
        {
            self.files.create_or_get(&name, &bytes).unwrap();
            state.record(&self.files, &name);
        }
        let Some(earliest) = state.wakes.iter().flatten().min() else { return };
        state.step = state.step.max(*earliest);
        let awake: Vec<usize> =
            (0..PROCESSES).filter(|id| state.wakes[*id].is_some_and(|at| at <= state.step)).collect();
        if !awake.contains(&state.running) || state.rng.u32(..4) == 0 {
            state.running = awake[state.rng.usize(..awake.len())];
            self.turns[state.running].notify_one();
        }
    }

    fn run(self: &Arc<World>, me: usize, seed: u64) {
        let _exit = Exit(self, me);
        drop(self.turns[me].wait_while(self.lock(), |state| state.running != me).unwrap());
        let (mut rng, mut opened) = (fastrand::Rng::with_seed(seed * 16 + me as u64), None);
        for n in 0..OPERATIONS {
            let id = (me * OPERATIONS + n) as u64;
            let done = match &mut opened {
                None => self.open(me, &mut rng).map(|process| opened = Some(process)),
                Some((store, log)) => self.operate(store, log, id, &mut rng),
            };
            if let Err(error) = done {
                // Without a grace period, any read of an old root can fail.
                assert!(error.message() == "injected" || error.code() == Code::SegmentUnavailable, "{error}");
            }
            if std::mem::take(&mut self.lock().is_crashed[me]) {
                opened = None;
            }
        }
    }

    fn open(self: &Arc<World>, me: usize, rng: &mut fastrand::Rng) -> Result<(Standalone, Log)> {
        let world = self.clone();
        let hooked = Hooked::new(&self.files, move |call| world.call(me, &call));
        let store = Hooked { is_retrying: rng.bool(), ..hooked }.open(rng.bool())?;
        let acknowledged = self.lock().acknowledged;
        let log = store.log("shop").inspect_err(|error| assert_eq!(error.message(), "injected"))?;
        assert!(log.position() >= acknowledged);
        Ok((store, log))
    }

    fn operate(&self, store: &Standalone, log: &mut Log, id: u64, rng: &mut fastrand::Rng) -> Result<()> {
        let acknowledged = self.lock().acknowledged;
        let done = match rng.u32(..40) {
            _ if log.tip().is_none() => log.create(OPTIONS).map(drop).or_else(unless_unknown),
            0 => log.delete().map(drop),
            1..4 => store.collect(None, false).map(drop),
            4..10 => log.refresh().inspect(|()| assert!(log.position() >= acknowledged)),
            10..14 => log.index_job().map_or(Ok(()), |job| job.run().map(drop)),
            _ => self.write(log, id),
        };
        let head = log.head().map(|head| (head.db.incarnation(), head.lineage));
        self.lock().seen.insert((log.position(), head));
        done
    }

    fn write(&self, log: &mut Log, id: u64) -> Result<()> {
        for attempt in id * 1_000..id * 1_000 + 999 {
            let Some(tip) = log.tip() else { return Ok(()) };
            let body = tip.db.transaction_by_client_id(id.into()).and_then(|known| match known {
                Some(_) => Ok(None),
                None => evaluate(log, &note(&id.to_string()), Some(id.into()), attempt).map(Some),
            });
            let Ok(Some(body)) = body else {
                if log.append(&[])? == Appended::Committed {
                    return body.map(drop);
                }
                continue;
            };
            let outcome = log.append(&[body])?;
            self.lock().outcomes.insert(attempt, outcome);
            if outcome == Appended::Committed {
                let mut state = self.lock();
                state.acknowledged = state.acknowledged.max(log.position());
                drop(state);
                return log
                    .index_job()
                    .filter(|_| log.is_index_due())
                    .map_or(Ok(()), |job| job.run().map(drop));
            }
        }
        panic!("the writer makes no progress");
    }
}

impl State {
    fn record(&mut self, files: &Memory, name: &str) {
        if let Some(position) = name.strip_prefix("logs/shop/entries/").and_then(number) {
            let bytes = files.content(name).unwrap();
            self.strays += usize::from(*self.first_entries.entry(position).or_insert(bytes.clone()) != bytes);
        }
    }

    /// Replays the oracle, checks what the processes were told, and returns the final state.
    fn check(&self) -> Option<(Incarnation, Lineage)> {
        let (mut head, mut states) = (None, HashSet::from([(0, None)]));
        let (mut applied, mut ids) = (HashSet::new(), HashSet::new());
        for (expected, (position, bytes)) in (1..).zip(&self.first_entries) {
            assert_eq!(expected, *position);
            match Entry::decode(*position, bytes).unwrap() {
                Entry::Restore(..) => unreachable!(),
                Entry::Create(incarnation, ..) => {
                    assert!(head.replace((incarnation, Lineage::default())).is_none())
                }
                Entry::Delete(incarnation) => assert_eq!(head.take().unwrap().0, incarnation),
                Entry::Transact(batch) if head == Some((batch.incarnation, batch.start.lineage)) => {
                    let body = TxBody::head(&batch.bodies[0]).unwrap();
                    assert!(ids.insert((batch.incarnation, body.client_id)), "an id was applied twice");
                    applied.insert(body.request_hash);
                    head = Some((batch.incarnation, batch.start.after(&batch.bodies).lineage));
                }
                Entry::Transact(batch) => assert!(batch.is_tentative),
            }
            states.insert((*position, head));
        }
        assert!(self.seen.is_subset(&states), "a process saw a state that was never committed");
        for (attempt, outcome) in self.outcomes.iter().filter(|(_, outcome)| **outcome != Appended::Unknown) {
            assert_eq!(applied.contains(attempt), *outcome == Appended::Committed, "attempt {attempt}");
        }
        head
    }
}

/// Hands the turn to the other processes when one ends, even by a panic.
struct Exit<'a>(&'a World, usize);

impl Drop for Exit<'_> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.wakes[self.1] = None;
        self.0.pass_turn(&mut state);
    }
}

fn unless_unknown(error: Error) -> Result<()> {
    if error.code() == Code::UnknownOutcome { Ok(()) } else { Err(error) }
}

fn simulate(seed: u64) -> Arc<World> {
    let state = State {
        rng: fastrand::Rng::with_seed(seed),
        step: 0,
        running: 0,
        wakes: [Some(0); PROCESSES],
        is_crashed: [false; PROCESSES],
        delayed: Vec::new(),
        first_entries: BTreeMap::new(),
        acknowledged: 0,
        outcomes: HashMap::new(),
        seen: HashSet::new(),
        strays: 0,
    };
    let world =
        Arc::new(World { files: Arc::default(), state: Mutex::new(state), turns: Default::default() });
    std::thread::scope(|scope| {
        for me in 0..PROCESSES {
            let (world, thread) =
                (&world, std::thread::Builder::new().name(format!("seed {seed}, process {me}")));
            thread.spawn_scoped(scope, move || world.run(me, seed)).unwrap();
        }
    });
    world
}

/// Checks that the store has the oracle's state, and that a collection leaves exactly its segments.
fn check_store(world: &World) {
    let expected = world.lock().check();
    let store = Hooked::new(&world.files, |_| Ok(())).open(true).unwrap();
    store.collect(None, false).unwrap();
    let log = store.log("shop").unwrap();
    assert_eq!(log.head().map(|head| (head.db.incarnation(), head.lineage)), expected);
    let needed = log.head().map_or_else(Vec::new, |head| head.db.base().unwrap().reachable().unwrap());
    let stored: Vec<_> = world.files.segments().unwrap().iter().map(|found| found.hash).collect();
    assert_eq!(stored, needed);
    assert_eq!(world.files.names("logs").unwrap().len(), 1);
}

#[test]
fn no_schedule_of_pauses_and_crashes_loses_or_forks_history() {
    const SEEDS: u64 = 60;
    let (mut strays, mut outcomes) = (0, Vec::new());
    for seed in seeds(0..SEEDS) {
        let world = simulate(seed);
        check_store(&world);
        strays += world.lock().strays;
        outcomes.extend(world.lock().outcomes.values().copied());
    }
    let count = |wanted| outcomes.iter().filter(|outcome| **outcome == wanted).count();
    let counts = [count(Appended::Committed), count(Appended::Lost), count(Appended::Unknown), strays];
    println!("committed, lost, unknown, strays: {counts:?}");
    assert!(counts.iter().all(|count| *count as u64 >= scaled(SEEDS) / 4), "{counts:?}");
}
