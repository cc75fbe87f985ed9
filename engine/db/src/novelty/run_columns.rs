//! Converts an attribute of a run to columns, so that readers need not access the arena for every row. The columns are
//! built once the number of rows read is about the length of the attribute (see [`SortedRun::seen`]). A run that has
//! only assertions needs no past lines.

use std::ops::Range;

use super::Events;
use super::event::Event;
use super::run::SortedRun;
use crate::attribute_columns::{AttributeColumns, AttributeValues, LayerWindow};
use crate::datoms::column::{Column, TextColumn};
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::value::{ValueRef, ValueType};

/// Builds live or past lines from `rows`, which are all of the run's rows for one attribute; `None` if the strings do
/// not fit in one buffer.
pub(crate) fn lines_of(
    events: &Events,
    run: &SortedRun,
    rows: Range<usize>,
    past: bool,
) -> Option<AttributeColumns> {
    let event = |row: usize| &events[run.positions[row] as usize];
    let mut kept: Vec<u32> = Vec::with_capacity(rows.len());
    let mut ended: Vec<u32> = Vec::new();
    let mut closed: Vec<(u32, u32)> = Vec::new();
    let (first, mut row) = (rows.start, rows.start);
    while row < rows.end {
        let head = event(row);
        let mut end = row + 1;
        while !run.plain && end < rows.end && event(end).same_fact(head) {
            end += 1;
        }
        let fact = FactEvents { rows: row..end, event: &event };
        match past {
            true => fact.intervals(&mut kept, &mut ended),
            false => kept.extend(fact.live()),
        }
        let closes = fact.closes();
        if closes < u32::MAX {
            closed.push((row as u32, closes));
        }
        row = end;
    }
    let lines = || kept.iter().map(|&row| event(row as usize));
    let closes_from = closed.iter().map(|(_, t)| *t).min().unwrap_or(u32::MAX);
    let e: Box<[u64]> = lines().map(|event| event.e).collect();
    let t = lines().map(|event| event.t).collect();
    let mut of = AttributeValues::new(event(first).a(), 0..kept.len(), column(lines())?);
    of.closes_from = closes_from;
    of.make_shortcuts(&e, run.index);
    let all = kept.len() == rows.len();
    let ended_facts = match closed.is_empty() {
        true => None,
        false => Some(Box::new(closing(&event, &closed, run.index)?)),
    };
    Some(AttributeColumns {
        first,
        rows: (!all).then(|| kept.into()),
        e,
        t,
        ended: past.then(|| ended.into()),
        attributes: [of].into(),
        closes_from,
        ended_facts,
    })
}

/// Builds the ended facts from the rows that retract facts of older sources, each with its retraction t.
fn closing<'e>(
    event: &impl Fn(usize) -> &'e Event,
    closed: &[(u32, u32)],
    index: Index,
) -> Option<AttributeColumns> {
    let of = |(row, _): &(u32, u32)| event(*row as usize);
    let a = closed.first().map_or(0, |row| of(row).a());
    let e: Box<[u64]> = closed.iter().map(|row| of(row).e).collect();
    let mut values = AttributeValues::new(a, 0..closed.len(), column(closed.iter().map(of))?);
    values.make_shortcuts(&e, index);
    Some(AttributeColumns {
        first: 0,
        rows: Some(closed.iter().map(|(row, _)| *row).collect()),
        e,
        t: closed.iter().map(|(_, t)| *t).collect(),
        ended: None,
        attributes: [values].into(),
        closes_from: u32::MAX,
        ended_facts: None,
    })
}

/// The rows of one fact that a net run keeps: the retraction that ends it in an older source, and the assertion that is
/// still in effect.
pub(super) fn net_rows<'e>(rows: Range<usize>, event: &impl Fn(usize) -> &'e Event) -> [Option<usize>; 2] {
    let fact = FactEvents { rows, event };
    [fact.in_time().last().filter(|row| !event(*row).added()), fact.live().map(|row| row as usize)]
}

/// The events of one `[e a v]` in a run, newest first. Within one t, the assertion sorts second but takes effect last.
struct FactEvents<'f, F> {
    rows: Range<usize>,
    event: &'f F,
}

impl<'e, F: Fn(usize) -> &'e Event> FactEvents<'_, F> {
    /// The rows from newest to oldest.
    fn in_time(&self) -> impl Iterator<Item = usize> {
        let mut next = self.rows.start;
        let mut held = None;
        std::iter::from_fn(move || {
            if let Some(row) = held.take() {
                return Some(row);
            }
            let row = next;
            if row >= self.rows.end {
                return None;
            }
            next += 1;
            if next < self.rows.end && (self.event)(next).t == (self.event)(row).t {
                (held, next) = (Some(row), next + 1);
                return Some(row + 1);
            }
            Some(row)
        })
    }

    /// The newest event, if it is an assertion.
    fn live(&self) -> Option<u32> {
        self.in_time().next().filter(|row| (self.event)(*row).added()).map(|row| row as u32)
    }

    /// The t at which the run retracts the fact from an older source, or `u32::MAX`.
    fn closes(&self) -> u32 {
        if self.rows.len() == 1 && (self.event)(self.rows.start).added() {
            return u32::MAX;
        }
        let oldest = self.in_time().last().map(|row| (self.event)(row));
        oldest.filter(|event| !event.added()).map_or(u32::MAX, |event| event.t)
    }

    /// Appends every assertion, in row order, and the t of its retraction.
    fn intervals(&self, rows: &mut Vec<u32>, ended: &mut Vec<u32>) {
        let first = rows.len();
        let mut end = u32::MAX;
        for row in self.in_time() {
            let event = (self.event)(row);
            if event.added() {
                rows.push(row as u32);
                ended.push(end);
            }
            end = event.t;
        }
        debug_assert!(rows[first..].is_sorted(), "assertions stand in the order of time");
    }
}

impl SortedRun {
    /// Calls `close` with an event and the retraction t of each fact in `rows` whose oldest event is a retraction.
    pub(crate) fn ended_facts(
        &self,
        events: &Events,
        rows: Range<usize>,
        mut close: impl FnMut(&Event, u32),
    ) {
        let event = |row: usize| &events[self.positions[row] as usize];
        for rows in self.facts(events, rows) {
            let first = event(rows.start);
            let closes = FactEvents { rows, event: &event }.closes();
            if closes < u32::MAX {
                close(first, closes);
            }
        }
    }

    /// Calls `show` with each assertion in `rows` that is visible in `span` and that the run has not retracted there.
    pub(crate) fn visible_facts(
        &self,
        events: &Events,
        rows: Range<usize>,
        span: &LayerWindow,
        mut show: impl FnMut(&Event),
    ) {
        let event = |row: usize| &events[self.positions[row] as usize];
        for rows in self.facts(events, rows) {
            let fact = FactEvents { rows, event: &event };
            let newest = fact.in_time().map(event).find(|event| event.t <= span.hi);
            if let Some(event) = newest.filter(|event| event.added() && span.lo <= event.t) {
                show(event);
            }
        }
    }

    /// Splits `rows` into the rows of each fact.
    fn facts(&self, events: &Events, mut rows: Range<usize>) -> impl Iterator<Item = Range<usize>> {
        let event = move |row: usize| &events[self.positions[row] as usize];
        std::iter::from_fn(move || {
            let first = rows.next()?;
            while !self.plain && !rows.is_empty() && event(rows.start).same_fact(event(first)) {
                rows.start += 1;
            }
            Some(first..rows.start)
        })
    }
}

/// Values of one attribute as a column.
fn column<'e>(events: impl Iterator<Item = &'e Event> + Clone) -> Option<PackedColumn> {
    let Some(first) = events.clone().next() else { return Some(PackedColumn::of(None)) };
    let ty = first.v().value_type();
    let text = |event: &'e Event| match event.v() {
        ValueRef::Keyword(text) | ValueRef::String(text) => text,
        _ => "",
    };
    let of_one_type = events.clone().all(|event| event.v().value_type() == ty);
    Some(match ty {
        ValueType::Keyword if of_one_type => Column::Keyword(TextColumn::interned(events.map(text))?).into(),
        ValueType::String if of_one_type => Column::String(TextColumn::interned(events.map(text))?).into(),
        _ => {
            let mut column = PackedColumn::of(of_one_type.then_some(ty));
            events.for_each(|event| column.push(event.v()));
            column
        }
    })
}

#[cfg(test)]
mod tests {
    use super::super::event::EventFlags;
    use super::*;
    use crate::attribute_columns::{LayerWindow, VisibleRows};
    use crate::datoms::datom::Datom;
    use crate::datoms::id::{AttrId, EntityId, T};
    use crate::datoms::value::Value;

    fn run(facts: &[(u64, i64, u32, bool)]) -> (Events, SortedRun) {
        let events = Events::new();
        for &(e, v, t, added) in facts {
            let (e, v) = (EntityId(e), Value::Long(v));
            let datom = Datom { e, a: AttrId(9), v, t: T(t.into()), added };
            events.push(Event::new(&datom, t, EventFlags::default()));
        }
        let run = SortedRun::sorted(&events, Index::Aevt, (0..facts.len() as u32).collect());
        (events, run)
    }

    #[test]
    fn lines_are_what_a_run_nets_to() {
        let facts = [(1, 5, 1, true), (1, 5, 2, false), (1, 6, 2, true), (2, 7, 1, true), (3, 8, 3, false)];
        let (events, run) = run(&facts);
        let lines = lines_of(&events, &run, 0..run.len(), false).expect("there is no text");
        assert_eq!((&*lines.e, &*lines.t), (&[1, 2][..], &[2, 1][..]));
        let of = lines.of(9).expect("it has lines");
        assert_eq!(of.closes_from, 3, "entity 3 held its value before");
        assert_eq!((lines.line_at(0), lines.row_of(0)), (0, 2));
        let mut hits = Vec::new();
        of.find_entities(&lines.e, &[0, 1, 2, 3], |key, line| hits.push((key, line)));
        assert_eq!(hits, [(1, 0), (2, 1)]);
    }

    #[test]
    fn what_is_retracted_and_asserted_at_once_holds_and_closes() {
        let (events, run) = run(&[(1, 5, 4, false), (1, 5, 4, true)]);
        let lines = lines_of(&events, &run, 0..run.len(), false).expect("there is no text");
        assert_eq!(lines.e.len(), 1);
        assert_eq!(lines.of(9).expect("it has lines").closes_from, 4);
    }

    #[test]
    fn past_lines_are_intervals() {
        let facts = [(1, 5, 1, true), (1, 5, 4, false), (1, 5, 4, true), (1, 5, 6, false), (2, 5, 3, true)];
        let (events, run) = run(&facts);
        let lines = lines_of(&events, &run, 0..run.len(), true).expect("there is no text");
        assert_eq!((&*lines.e, &*lines.t), (&[1, 1, 2][..], &[4, 1, 3][..]));
        assert_eq!(lines.ended.as_deref(), Some(&[6, 4, u32::MAX][..]));
        let shown = |hi| {
            let seen = VisibleRows { lines: &lines, part: Some(LayerWindow { lo: 0, hi, read: hi }) };
            (0..3).filter(|line| seen.shows(*line)).collect::<Vec<_>>()
        };
        assert_eq!([shown(0), shown(1), shown(4), shown(6)], [vec![], vec![1], vec![0, 2], vec![2]]);
    }
}
