//! Tests the checker on histories of a correct in-memory database, with and without injected anomalies.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use annals_faults::check::{Violation, check};
use annals_faults::history::{Answer, Call, Change, Commit, Event, Fact, History, Key};
use annals_faults::plant::Planted;
use annals_faults::porcupine;
use annals_faults::script::Script;

const SESSIONS: usize = 8;
const CALLS: u64 = 1_500;

/// Every value that the database had, by t.
struct Honest {
    past: Vec<BTreeMap<Key, Vec<(i64, u64)>>>,
    log: Vec<Commit>,
}

impl Honest {
    fn write(&mut self, id: u64, changes: &[Change]) -> Answer {
        let mut cells = self.past.last().cloned().unwrap_or_default();
        let t = self.past.len() as u64;
        for change in changes {
            match *change {
                Change::Add(key, item) => cells.entry(key).or_default().push((item, t)),
                Change::Set(key, value) => drop(cells.insert(key, vec![(value, t)])),
                Change::Swap(key, old, new) => {
                    if cells.get(&key).is_none_or(|cell| cell[0].0 != old) {
                        return Answer::Refused;
                    }
                    cells.insert(key, vec![(new, t)]);
                }
            }
        }
        self.past.push(cells);
        self.log.push(Commit { t, instant: t as i64, call: Some(id) });
        Answer::Committed(t, changes.iter().map(|change| (key_of(change), entity(key_of(change)))).collect())
    }

    fn read(&self, keys: &[Key], t: usize) -> Answer {
        let facts = |key: &Key| {
            let key = *key;
            let cell = self.past[t].get(&key).into_iter().flatten();
            cell.map(move |(value, t)| Fact { key, entity: entity(key), value: *value, t: *t })
        };
        Answer::Facts(t as u64, keys.iter().flat_map(facts).collect::<BTreeSet<_>>())
    }
}

fn key_of(change: &Change) -> Key {
    let (Change::Add(key, _) | Change::Set(key, _) | Change::Swap(key, ..)) = change;
    *key
}

fn entity(key: Key) -> u64 {
    1_000 * key.number + key.family as u64
}

/// What `SESSIONS` clients see whose calls overlap, some of them without an answer.
fn recorded(seed: u64) -> History {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut database = Honest { past: vec![BTreeMap::new()], log: Vec::new() };
    let mut scripts: Vec<Script> = (0..SESSIONS).map(|number| Script::new(number, seed)).collect();
    let mut open: Vec<Option<Event>> = vec![None; SESSIONS];
    let mut seen = [0; SESSIONS];
    let mut events = Vec::new();
    let opening = Script::opening();
    let Call::Write(changes) = &opening else { unreachable!() };
    let answer = database.write(0, changes);
    events.push(Event { id: 0, session: SESSIONS, invoked: 0, returned: 1, call: opening, answer });
    let (mut id, mut now) = (1, 1);
    while id < CALLS {
        now += 1;
        let session = random.usize(..SESSIONS);
        // A call is begun, takes effect, and is heard of, each at a turn of its own.
        match open[session].take() {
            None => {
                let call = scripts[session].next(id);
                open[session] =
                    Some(Event { id, session, invoked: now, returned: 0, call, answer: Answer::Unknown });
                id += 1;
            }
            Some(mut event) if event.returned == 0 => {
                let newest = database.past.len() - 1;
                event.answer = match &event.call {
                    Call::Write(changes) => database.write(event.id, changes),
                    Call::Read { keys, strict: true } => database.read(keys, newest),
                    Call::Read { keys, .. } => database.read(keys, random.usize(seen[session]..=newest)),
                };
                event.returned = 1;
                open[session] = Some(event);
            }
            Some(mut event) => {
                event.returned = now;
                if random.u8(..50) == 0 {
                    event.answer = Answer::Unknown;
                }
                if let Answer::Committed(t, _) | Answer::Facts(t, _) = event.answer {
                    seen[session] = t as usize;
                }
                scripts[session].heard(&event);
                events.push(event);
            }
        }
    }
    // Nobody hears what the last calls came to; they may be in the log all the same.
    let unheard = |event: Event| Event { returned: now, answer: Answer::Unknown, ..event };
    events.extend(open.into_iter().flatten().map(unheard));
    History { events, log: database.log }
}

#[test]
fn an_honest_history_breaks_no_rule() {
    for seed in 0..6 {
        let history = recorded(seed);
        assert_eq!(check(&history), [], "seed {seed}");
        let refused = history.events.iter().filter(|event| event.answer == Answer::Refused).count();
        assert!(refused > 0, "swaps meet one another: {refused}");
    }
}

#[test]
fn porcupine_finds_nothing_in_an_honest_history() {
    let lines = Path::new(env!("CARGO_TARGET_TMPDIR")).join("honest.jsonl");
    std::fs::write(&lines, recorded(0).lines()).expect("the folder is there");
    match porcupine::agrees(&lines).expect("there is a shell") {
        Some(agrees) => assert!(agrees, "see above"),
        None => annals_suite::harness::skip_test("porcupine needs Go, and access to its module"),
    }
}

#[test]
fn every_planted_fault_is_found_by_its_rule() {
    for seed in 0..6 {
        let honest = recorded(seed);
        for (planted, rule) in Planted::ALL {
            let mut history = honest.clone();
            planted.plant(&mut history).expect("there is a place for it");
            let found = check(&history);
            let by_rule = |violation: &Violation| violation.rule == rule;
            assert!(found.iter().any(by_rule), "{planted:?} in seed {seed} breaks only {found:?}");
        }
    }
}
