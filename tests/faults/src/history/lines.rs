//! The text format of a history, for external checkers: one JSON object per call and line, in any order.
//!
//! | field | meaning |
//! |---|---|
//! | `client` | the caller, which makes one call at a time |
//! | `start`, `end` | the time of the request, and of the response or timeout, in nanoseconds of one monotonic clock |
//! | `kind` | `append`, `set`, `swap`; `read`, which must be linearizable; `plain-read`, which may be stale |
//! | `input` | every key that is read or written, with `[]`, `[value]`, or `[expected, value]` for a swap |
//! | `output` | the values that a read found, by key, in write order; empty keys are omitted |
//! | `entities` | the entities that the keys identify, if the response contains them |
//! | `outcome` | `done`, `refused` (a value was not the expected one) or `unknown` |
//!
//! All keys of a line are read or written atomically. A transaction whose outcome is `unknown` may take effect at any
//! time after its `start`, even after its `end`, or never. Readers must ignore additional fields.

use std::collections::{BTreeMap, BTreeSet};

use super::{Answer, Call, Change, Event, Fact, History};

/// Numbers by key. As keys are plain, Rust shows it as JSON does.
type Cells<T> = BTreeMap<String, Vec<T>>;

impl History {
    /// The calls, as described above.
    #[must_use]
    pub fn lines(&self) -> String {
        self.events.iter().map(line).collect()
    }
}

fn line(event: &Event) -> String {
    let Event { session, invoked, returned, call, answer, .. } = event;
    let (kind, input) = asked(call);
    let (outcome, output, entities) = heard(answer);
    format!(
        "{{\"client\": {session}, \"start\": {invoked}, \"end\": {returned}, \"kind\": \"{kind}\", \
         \"input\": {input:?}, \"output\": {output:?}, \"entities\": {entities:?}, \"outcome\": \"{outcome}\"}}\n"
    )
}

/// The changes of a transaction are all of one kind.
fn asked(call: &Call) -> (&'static str, Cells<i64>) {
    let changes = match call {
        Call::Write(changes) => changes,
        Call::Read { keys, strict } => {
            let kind = if *strict { "read" } else { "plain-read" };
            return (kind, keys.iter().map(|key| (key.to_string(), Vec::new())).collect());
        }
    };
    let kind = match changes[0] {
        Change::Add(..) => "append",
        Change::Set(..) => "set",
        Change::Swap(..) => "swap",
    };
    let input = changes.iter().map(|change| match *change {
        Change::Add(key, value) | Change::Set(key, value) => (key.to_string(), vec![value]),
        Change::Swap(key, expected, value) => (key.to_string(), vec![expected, value]),
    });
    (kind, input.collect())
}

fn heard(answer: &Answer) -> (&'static str, Cells<i64>, Cells<u64>) {
    match answer {
        Answer::Committed(_, named) => {
            let entities = named.iter().map(|(key, entity)| (key.to_string(), vec![*entity]));
            ("done", Cells::new(), entities.collect())
        }
        Answer::Facts(_, facts) => {
            let (output, entities) = found(facts);
            ("done", output, entities)
        }
        Answer::Refused => ("refused", Cells::new(), Cells::new()),
        Answer::Unknown => ("unknown", Cells::new(), Cells::new()),
    }
}

fn found(facts: &BTreeSet<Fact>) -> (Cells<i64>, Cells<u64>) {
    let (mut output, mut entities) = (Cells::new(), Cells::new());
    let mut facts: Vec<&Fact> = facts.iter().collect();
    facts.sort_by_key(|fact| fact.t);
    for fact in facts {
        output.entry(fact.key.to_string()).or_default().push(fact.value);
        let named = entities.entry(fact.key.to_string()).or_default();
        if !named.contains(&fact.entity) {
            named.push(fact.entity);
        }
    }
    (output, entities)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Family, Key};

    /// The checker is tested with the same file.
    #[test]
    fn a_history_is_written_as_porcupine_reads_it() {
        let key = |family, number| Key { family, number };
        let (list, other) = (key(Family::List, 0), key(Family::List, 1));
        let (payer, payee) = (key(Family::Account, 0), key(Family::Account, 1));
        let fact = |key, entity, value, t| Fact { key, entity, value, t };
        let lists = BTreeSet::from([fact(list, 11, 9, 2), fact(list, 11, 4, 3), fact(other, 12, 9, 2)]);
        let calls = [
            (
                Call::Write(vec![Change::Set(payer, 100), Change::Set(payee, 100)]),
                Answer::Committed(1, vec![(payer, 21), (payee, 22)]),
            ),
            (
                Call::Write(vec![Change::Add(list, 9), Change::Add(other, 9)]),
                Answer::Committed(2, vec![(list, 11), (other, 12)]),
            ),
            (Call::Write(vec![Change::Add(list, 4)]), Answer::Unknown),
            (
                Call::Write(vec![Change::Swap(payer, 100, 95), Change::Swap(payee, 100, 105)]),
                Answer::Committed(4, Vec::new()),
            ),
            (Call::Write(vec![Change::Swap(payer, 100, 93)]), Answer::Refused),
            (Call::Read { keys: vec![list, other], strict: true }, Answer::Facts(4, lists)),
            (Call::Read { keys: vec![payer], strict: false }, Answer::Facts(0, BTreeSet::new())),
        ];
        let events = (0..).zip(calls).map(|(id, (call, answer))| Event {
            id,
            session: 3,
            invoked: 10 * id,
            returned: 10 * id + 5,
            call,
            answer,
        });
        let history = History { events: events.collect(), log: Vec::new() };
        assert_eq!(history.lines(), include_str!("../../porcupine/testdata/written.jsonl"));
    }
}
