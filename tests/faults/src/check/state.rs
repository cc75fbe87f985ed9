//! Replays the log serially and compares every response with the replayed state.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::order::Bounds;
use super::{Found, Rule};
use crate::history::{Answer, Call, Change, Event, History, Key};

/// What cells hold, each value with the t that put it there.
#[derive(Default)]
struct Machine {
    cells: BTreeMap<Key, Vec<(i64, u64)>>,
    /// every value that a cell of one value ever had
    past: HashMap<Key, Vec<(i64, u64)>>,
}

impl Machine {
    fn value(&self, key: Key) -> Option<i64> {
        Some(self.cells.get(&key)?.first()?.0)
    }

    fn put(&mut self, key: Key, value: i64, t: u64) {
        self.cells.insert(key, vec![(value, t)]);
        self.past.entry(key).or_default().push((value, t));
    }

    /// Whether a transaction of these changes could be refused by someone who saw at least `from` and at most `to`.
    fn could_refuse(&self, changes: &[Change], (from, to): (u64, u64)) -> bool {
        let differs = |key: &Key, expected: i64| {
            let past = self.past.get(key).map_or(&[][..], Vec::as_slice);
            let first = past.partition_point(|(_, t)| *t <= from).saturating_sub(1);
            let absent = past.first().is_none_or(|(_, t)| *t > from);
            absent || past[first..].iter().any(|(value, t)| *t <= to && *value != expected)
        };
        changes.iter().any(|change| matches!(change, Change::Swap(key, old, _) if differs(key, *old)))
    }
}

pub(super) fn check(history: &History, bounds: &Bounds, found: &mut Found) {
    let calls: HashMap<u64, &Event> = history.events.iter().map(|event| (event.id, event)).collect();
    let mut reads: BTreeMap<u64, Vec<&Event>> = BTreeMap::new();
    for event in &history.events {
        if let Answer::Facts(basis, _) = event.answer {
            reads.entry(basis).or_default().push(event);
        }
    }
    let mut machine = Machine::default();
    for commit in &history.log {
        if let Some(event) = commit.call.and_then(|call| calls.get(&call)) {
            write(&mut machine, event, commit.t, found);
        }
        for event in reads.remove(&commit.t).unwrap_or_default() {
            read(&machine, event, found);
        }
    }
    for (basis, events) in reads.into_iter().filter(|(basis, _)| *basis > 0) {
        let said = format!("call {} saw t {basis}, which the log does not have", events[0].id);
        found.add(Rule::NothingLost, said);
    }
    for event in history.events.iter().filter(|event| event.answer == Answer::Refused) {
        if let Call::Write(changes) = &event.call
            && !machine.could_refuse(changes, bounds[&event.id])
        {
            let said = format!("call {} was refused, but what it expected was there", event.id);
            found.add(Rule::HonestRefusal, said);
        }
    }
    entities(history, found);
}

fn write(machine: &mut Machine, event: &Event, t: u64, found: &mut Found) {
    let Call::Write(changes) = &event.call else { return };
    for change in changes {
        match *change {
            Change::Add(key, item) => machine.cells.entry(key).or_default().push((item, t)),
            Change::Set(key, value) => machine.put(key, value, t),
            Change::Swap(key, old, new) => {
                if machine.value(key) != Some(old) {
                    let was = machine.value(key);
                    let said =
                        format!("call {} at t {t} swapped {key} from {old}, which was {was:?}", event.id);
                    found.add(Rule::OneMachine, said);
                }
                machine.put(key, new, t);
            }
        }
    }
}

fn read(machine: &Machine, event: &Event, found: &mut Found) {
    let (Call::Read { keys, .. }, Answer::Facts(basis, facts)) = (&event.call, &event.answer) else { return };
    let told: BTreeSet<(Key, i64, u64)> = facts.iter().map(|fact| (fact.key, fact.value, fact.t)).collect();
    let holds = |key: &Key| {
        let key = *key;
        machine.cells.get(&key).into_iter().flatten().map(move |(value, t)| (key, *value, *t))
    };
    let there: BTreeSet<(Key, i64, u64)> = keys.iter().flat_map(holds).collect();
    if told != there {
        let missing: Vec<_> = there.difference(&told).take(3).collect();
        let strange: Vec<_> = told.difference(&there).take(3).collect();
        let said = format!("call {} at t {basis} does not show {missing:?}, but shows {strange:?}", event.id);
        found.add(Rule::OneMachine, said);
    }
}

fn entities(history: &History, found: &mut Found) {
    let (mut of_key, mut of_entity) = (HashMap::new(), HashMap::new());
    let mut meet = |key: Key, entity: u64, id: u64| {
        let first = *of_key.entry(key).or_insert(entity);
        let owner = *of_entity.entry(entity).or_insert(key);
        if first != entity || owner != key {
            let said = format!("call {id} says {key} is {entity}: it was {first}, and {entity} was {owner}");
            found.add(Rule::OneEntity, said);
        }
    };
    for event in &history.events {
        match &event.answer {
            Answer::Committed(_, named) => {
                named.iter().for_each(|(key, entity)| meet(*key, *entity, event.id))
            }
            Answer::Facts(_, facts) => facts.iter().for_each(|fact| meet(fact.key, fact.entity, event.id)),
            Answer::Refused | Answer::Unknown => {}
        }
    }
}
