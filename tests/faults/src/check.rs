//! Checks that a history is strictly serializable.
//!
//! The log gives the order, so no search is needed. The order must agree with real time (a call that ended before
//! another began comes first), and every response must equal that of a serial execution at its position. Plain reads
//! may be stale, but never older than what their session has seen. The checks take `O(n log n)`.

mod order;
mod state;

use std::collections::HashMap;
use std::fmt;

use crate::history::{Answer, Call, Event, History};

/// What a history must hold to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// Every t is given, once, and in order.
    DenseLog,
    /// `:db/txInstant` never goes back.
    SteadyClock,
    /// What was acknowledged is in the log where the client was told.
    NothingLost,
    /// Nothing is committed twice.
    OnlyOnce,
    /// What was refused is not committed, and could be refused at the time.
    HonestRefusal,
    /// What began after something else was seen comes after it.
    RealTime,
    /// A strict read shows all that was seen before it began.
    FreshRead,
    /// A session never sees less than before.
    SteadySession,
    /// Answers are those of one machine that does one thing after the other.
    OneMachine,
    /// A key has one entity, and an entity one key.
    OneEntity,
}

/// Something that breaks a rule.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    /// which
    pub rule: Rule,
    /// by what
    pub said: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.rule, self.said)
    }
}

/// Everything in `history` that breaks a rule; nothing if it is as it should be.
#[must_use]
pub fn check(history: &History) -> Vec<Violation> {
    let mut found = Found(Vec::new());
    let places = places(history, &mut found);
    acknowledged(history, &places, &mut found);
    let bounds = order::check(history, &places, &mut found);
    order::sessions(history, &mut found);
    state::check(history, &bounds, &mut found);
    found.0
}

struct Found(Vec<Violation>);

impl Found {
    fn add(&mut self, rule: Rule, said: String) {
        self.0.push(Violation { rule, said });
    }
}

/// The t of every call in the log.
type Places = HashMap<u64, u64>;

/// Where an event stands in the order, if it is known to stand anywhere: a transaction at its t, a read behind its basis.
fn place(event: &Event, places: &Places) -> Option<u64> {
    match (&event.call, &event.answer) {
        (Call::Write(_), _) => places.get(&event.id).copied(),
        (Call::Read { .. }, Answer::Facts(basis, _)) => Some(*basis),
        (Call::Read { .. }, _) => None,
    }
}

fn places(history: &History, found: &mut Found) -> Places {
    let mut places = Places::new();
    for pair in history.log.windows(2) {
        let [before, commit] = pair else { continue };
        if commit.t != before.t + 1 {
            found.add(Rule::DenseLog, format!("t {} is followed by {}", before.t, commit.t));
        }
        if commit.instant < before.instant {
            let said = format!("t {} is of {}, {} of {}", before.t, before.instant, commit.t, commit.instant);
            found.add(Rule::SteadyClock, said);
        }
    }
    for commit in &history.log {
        let Some(call) = commit.call else { continue };
        if let Some(first) = places.insert(call, commit.t) {
            found.add(Rule::OnlyOnce, format!("call {call} is committed at t {first} and {}", commit.t));
        }
    }
    places
}

fn acknowledged(history: &History, places: &Places, found: &mut Found) {
    for event in &history.events {
        let place = places.get(&event.id);
        match &event.answer {
            Answer::Committed(t, _) if place != Some(t) => {
                let said = format!("call {} was acknowledged at t {t}, and is at {place:?}", event.id);
                found.add(Rule::NothingLost, said);
            }
            Answer::Refused if place.is_some() => {
                found.add(Rule::HonestRefusal, format!("call {} was refused, and is at {place:?}", event.id));
            }
            _ => {}
        }
    }
}
