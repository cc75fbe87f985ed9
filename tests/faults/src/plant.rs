//! Injects anomalies into a history, to verify that the checker detects them.

use std::collections::{HashMap, HashSet};

use crate::check::Rule;
use crate::history::{Answer, Call, Change, Commit, Event, History, Key};

/// What a database could do wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// forget what it acknowledged
    LostWrite,
    /// apply a transaction again
    SecondWrite,
    /// give two transactions the places of one another
    Reordered,
    /// answer a strict read from an old value
    StaleRead,
    /// show a session less than before
    SessionBack,
    /// show a part of a transaction
    HalfRead,
    /// refuse what it then commits
    RefusedAndDone,
    /// refuse because of what nobody committed
    RefusedInVain,
    /// make a second entity for a unique key
    SecondEntity,
    /// leave a t out
    Gap,
    /// stamp a transaction with an earlier time
    ClockBack,
}

impl Planted {
    /// Every kind, with the rule that it breaks.
    pub const ALL: [(Planted, Rule); 11] = [
        (Planted::LostWrite, Rule::NothingLost),
        (Planted::SecondWrite, Rule::OnlyOnce),
        (Planted::Reordered, Rule::RealTime),
        (Planted::StaleRead, Rule::FreshRead),
        (Planted::SessionBack, Rule::SteadySession),
        (Planted::HalfRead, Rule::OneMachine),
        (Planted::RefusedAndDone, Rule::HonestRefusal),
        (Planted::RefusedInVain, Rule::HonestRefusal),
        (Planted::SecondEntity, Rule::OneEntity),
        (Planted::Gap, Rule::DenseLog),
        (Planted::ClockBack, Rule::SteadyClock),
    ];

    /// Writes the fault into `history`; nothing where the history has no place for it.
    pub fn plant(self, history: &mut History) -> Option<()> {
        match self {
            Planted::LostWrite => commit_of(history, last_written(history)?)?.call = None,
            Planted::SecondWrite => {
                let last = *history.log.last()?;
                let call = history.log.iter().find_map(|commit| commit.call);
                history.log.push(Commit { t: last.t + 1, call, ..last });
            }
            Planted::Reordered => reorder(history)?,
            Planted::StaleRead => answer_from_the_past(history, true)?,
            Planted::SessionBack => answer_from_the_past(history, false)?,
            Planted::HalfRead => {
                let full =
                    |event: &&mut Event| matches!(&event.answer, Answer::Facts(_, facts) if facts.len() > 1);
                let event = history.events.iter_mut().rfind(full)?;
                let Answer::Facts(_, facts) = &mut event.answer else { return None };
                facts.pop_first();
            }
            Planted::RefusedAndDone => {
                let written = last_written(history)?;
                history.events[written].answer = Answer::Refused;
            }
            Planted::RefusedInVain => refuse_in_vain(history)?,
            Planted::SecondEntity => {
                let full = |event: &&mut Event| matches!(&event.answer, Answer::Facts(_, facts) if !facts.is_empty());
                let event = history.events.iter_mut().rfind(full)?;
                let Answer::Facts(_, facts) = &mut event.answer else { return None };
                let mut fact = facts.pop_last()?;
                fact.entity += 1 << 40;
                facts.insert(fact);
            }
            Planted::Gap => {
                history.log.remove(history.log.len() / 2);
            }
            Planted::ClockBack => history.log.last_mut()?.instant = history.log.first()?.instant - 1,
        }
        Some(())
    }
}

fn last_written(history: &History) -> Option<usize> {
    history.events.iter().rposition(|event| matches!(event.answer, Answer::Committed(..)))
}

fn commit_of(history: &mut History, event: usize) -> Option<&mut Commit> {
    let call = history.events[event].id;
    history.log.iter_mut().find(|commit| commit.call == Some(call))
}

/// Exchanges the first transaction that was acknowledged and the last that was asked for.
fn reorder(history: &mut History) -> Option<()> {
    let written = |event: &&mut Event| matches!(event.answer, Answer::Committed(..));
    let first = history.events.iter_mut().filter(written).min_by_key(|event| event.returned)?.id;
    let last = history.events.iter_mut().filter(written).max_by_key(|event| event.invoked)?.id;
    let place = |id| history.log.iter().position(|commit| commit.call == Some(id));
    let (a, b) = (place(first)?, place(last)?);
    (history.log[a].call, history.log[b].call) = (Some(last), Some(first));
    for event in &mut history.events {
        if let Answer::Committed(t, _) = &mut event.answer {
            match event.id {
                id if id == first => *t = history.log[b].t,
                id if id == last => *t = history.log[a].t,
                _ => {}
            }
        }
    }
    Some(())
}

/// Gives a late read the answer that was right for an early one of the same cells: by whomever, or in one session.
fn answer_from_the_past(history: &mut History, strict: bool) -> Option<()> {
    let mut first: HashMap<(Option<usize>, &[Key]), &Event> = HashMap::new();
    let mut widest: Option<(u64, u64, Answer)> = None;
    for event in &history.events {
        let (Call::Read { keys, strict: fresh }, Answer::Facts(basis, _)) = (&event.call, &event.answer)
        else {
            continue;
        };
        let session = (!strict).then_some(event.session);
        let early = *first.entry((session, keys)).or_insert(event);
        let Answer::Facts(old, _) = early.answer else { continue };
        let width = basis.saturating_sub(old);
        if *fresh == strict && widest.as_ref().is_none_or(|(most, ..)| width > *most) {
            widest = Some((width, event.id, early.answer.clone()));
        }
    }
    let (_, id, answer) = widest.filter(|(width, ..)| *width > 0)?;
    history.events.iter_mut().find(|event| event.id == id)?.answer = answer;
    Some(())
}

/// A swap at the very end that expects what is there, and is refused. The value must be one that nobody may have changed
/// behind the last t that a client heard of: before such a change the refusal would be right.
fn refuse_in_vain(history: &mut History) -> Option<()> {
    let calls: HashMap<u64, &Event> = history.events.iter().map(|event| (event.id, event)).collect();
    let heard = history.events.iter().filter_map(|event| match event.answer {
        Answer::Committed(t, _) | Answer::Facts(t, _) => Some(t),
        Answer::Refused | Answer::Unknown => None,
    });
    let (heard, mut changed) = (heard.max()?, HashSet::new());
    let set = |change: &Change| match *change {
        Change::Set(key, value) | Change::Swap(key, _, value) => Some((key, value)),
        Change::Add(..) => None,
    };
    let (key, value) = history.log.iter().rev().find_map(|commit| {
        let Call::Write(changes) = &calls.get(&commit.call?)?.call else { return None };
        // The last change of a key first: any other is not what is there.
        changes.iter().rev().filter_map(set).find(|(key, _)| changed.insert(*key) && commit.t <= heard)
    })?;
    let end = history.events.iter().map(|event| event.returned.max(event.invoked)).max()?;
    history.events.push(Event {
        id: u64::MAX,
        session: usize::MAX,
        invoked: end + 1,
        returned: end + 2,
        call: Call::Write(vec![Change::Swap(key, value, -1)]),
        answer: Answer::Refused,
    });
    Some(())
}
