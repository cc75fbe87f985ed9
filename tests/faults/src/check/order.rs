//! Compares the order of the log with the order that clients observed.

use std::collections::HashMap;

use super::{Found, Places, Rule, place};
use crate::history::{Answer, Call, Event, History};

/// What a call can have seen: at least everything up to the first t, at most everything up to the second.
pub(super) type Bounds = HashMap<u64, (u64, u64)>;

/// Holds every call against all that had ended when it began.
pub(super) fn check(history: &History, places: &Places, found: &mut Found) -> Bounds {
    let mut begun: Vec<&Event> = history.events.iter().collect();
    begun.sort_by_key(|event| event.invoked);
    let mut ended: Vec<(&Event, u64)> = begun
        .iter()
        .filter(|event| event.answer != Answer::Unknown)
        .filter_map(|event| Some((*event, place(event, places)?)))
        .collect();
    ended.sort_by_key(|(event, _)| event.returned);
    let newest = newest_begun(&begun, places);

    let mut bounds = Bounds::new();
    let (mut ended, mut floor, mut by) = (ended.into_iter().peekable(), 0, None);
    for event in begun {
        while let Some((before, at)) = ended.next_if(|(before, _)| before.returned < event.invoked) {
            if at >= floor {
                (floor, by) = (at, Some(before.id));
            }
        }
        let wrong = match (&event.call, place(event, places)) {
            (Call::Write(_), Some(t)) if t <= floor => Some((Rule::RealTime, t)),
            (Call::Read { strict: true, .. }, Some(basis)) if basis < floor => Some((Rule::FreshRead, basis)),
            _ => None,
        };
        if let (Some((rule, at)), Some(by)) = (wrong, by) {
            let said = format!("call {} stands at {at}, but call {by} before it saw {floor}", event.id);
            found.add(rule, said);
        }
        let seen = newest.partition_point(|(invoked, _)| *invoked < event.returned);
        let ceiling = seen.checked_sub(1).map_or(0, |last| newest[last].1);
        bounds.insert(event.id, (floor, ceiling.max(floor)));
    }
    bounds
}

/// The highest t among the transactions that had begun by then.
fn newest_begun(begun: &[&Event], places: &Places) -> Vec<(u64, u64)> {
    let mut highest = 0;
    let writes = begun.iter().filter_map(|event| Some((event.invoked, *places.get(&event.id)?)));
    writes
        .map(|(invoked, t)| {
            highest = t.max(highest);
            (invoked, highest)
        })
        .collect()
}

/// Holds every read against what its own session saw before. Transactions are in [`check`].
pub(super) fn sessions(history: &History, found: &mut Found) {
    let mut calls: Vec<&Event> = history.events.iter().collect();
    calls.sort_by_key(|event| (event.session, event.invoked));
    for session in calls.chunk_by(|a, b| a.session == b.session) {
        let mut seen = 0;
        for event in session {
            match event.answer {
                Answer::Committed(t, _) => seen = t.max(seen),
                Answer::Facts(basis, _) if basis < seen => {
                    let said = format!(
                        "call {} of session {} shows t {basis} after {seen}",
                        event.id, event.session
                    );
                    found.add(Rule::SteadySession, said);
                }
                Answer::Facts(basis, _) => seen = basis,
                Answer::Refused | Answer::Unknown => {}
            }
        }
    }
}
