//! A part of a run of novelty as a sorted source.

use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;

use super::SOURCE_ROWS;
use crate::attribute_columns::{EndedFacts, FactEvent, FactHistory, LayerWindow, VisibleRows};
use crate::datoms::datom::DatomRef;
use crate::datoms::gallop::gallop;
use crate::datoms::order::Index;
use crate::datoms::range::Range;
use crate::novelty::{Event, Layer, SeekKey, SortedRun};

/// A part of a run.
pub(crate) struct RunCursor {
    pub(crate) layer: Arc<Layer>,
    pub(crate) run: Arc<SortedRun>,
    pub(crate) at: usize,
    pub(crate) end: usize,
    /// the visible range of t, relative to the layer's base
    pub(crate) span: LayerWindow,
    /// every row of the run is visible as stored
    pub(crate) clear: bool,
    /// rows that are not visible may be skipped
    skips: bool,
    /// the attribute of all rows, if it can have columns
    a: Option<u32>,
}

impl RunCursor {
    /// The rows of `run` in `range`; `None` when there are none.
    pub(crate) fn open(
        layer: &Arc<Layer>,
        run: &Arc<SortedRun>,
        span: LayerWindow,
        range: &Range,
        history: bool,
    ) -> Option<Self> {
        if run.t_min > span.read {
            return None;
        }
        let events = layer.events();
        let a = range.attribute().filter(|_| range.index != Index::Eavt).map(|a| a.0);
        if a.is_some_and(|a| run.rows_of(events, a).is_empty()) {
            return None;
        }
        let at = match &range.start {
            Bound::Unbounded => 0,
            Bound::Included(key) => run.lower(events, &SeekKey::of(key)),
            Bound::Excluded(key) => run.upper(events, &SeekKey::of(key)),
        };
        let end = match &range.end {
            end if *end == range.start && *end != Bound::Unbounded => match end {
                Bound::Included(key) => run.upper_near(events, &SeekKey::of(key), at),
                _ => at,
            },
            Bound::Unbounded => run.len(),
            Bound::Included(key) => run.upper(events, &SeekKey::of(key)),
            Bound::Excluded(key) => run.lower(events, &SeekKey::of(key)),
        };
        let clear = (run.plain || history) && span.covers(run);
        let (layer, run) = (layer.clone(), run.clone());
        (at < end).then_some(RunCursor { layer, run, at, end, span, clear, skips: false, a })
    }

    /// Prepares for a read by a non-history view: frequently read rows are converted to columns, and invisible rows are
    /// skipped unless facts must be checked individually.
    pub(crate) fn warm(&mut self, careful: bool) {
        if let Some(a) = self.a {
            let rows = (self.end - self.at).max(SOURCE_ROWS);
            self.run.seen(self.layer.events(), a, &self.span, self.layer.tuning.tail, rows);
        }
        self.skips = !careful && !self.span.covers(&self.run);
        self.go_to(self.at);
    }

    pub(super) fn ended_facts(&self, ended_facts: &mut EndedFacts) {
        if self.run.plain {
            return;
        }
        let absolute = |t: u32| (t <= self.span.hi).then(|| self.layer.t_offset + u64::from(t));
        let Some(seen) = self.lines() else {
            return self.run.ended_facts(self.layer.events(), self.at..self.end, |event, t| {
                absolute(t).into_iter().for_each(|t| ended_facts.push(event.e, event.v(), t));
            });
        };
        let Some((lines, of)) = self.a.and_then(|a| seen.ended_facts(a)) else { return };
        for line in lines.line_at(self.at)..lines.line_at(self.end) {
            if let Some(t) = absolute(lines.t[line]) {
                ended_facts.push_with(
                    lines.e[line],
                    |values| values.extend_range(&of.values, line..line + 1),
                    t,
                );
            }
        }
    }

    /// Moves the head to row `at`, or to the next visible row.
    pub(super) fn go_to(&mut self, at: usize) {
        self.at = at;
        if self.skips && self.at < self.end {
            let next = self.lines().and_then(|seen| seen.next_shown(self.at, self.end));
            self.at = next.unwrap_or(at);
        }
    }

    /// The rows as columns, if they have been built.
    pub(crate) fn lines(&self) -> Option<VisibleRows<'_>> {
        self.run.ready(self.a?, &self.span)
    }

    pub(crate) fn event(&self, i: usize) -> &Event {
        &self.layer.events()[self.run.positions[i] as usize]
    }

    pub(super) fn row(&self, i: usize) -> Option<DatomRef<'_>> {
        (i < self.end).then(|| self.event(i).datom(self.layer.t_offset))
    }

    /// The first row not before `bound`'s fact.
    pub(super) fn before(&self, bound: &DatomRef<'_>) -> usize {
        gallop(self.at..self.end, |row| {
            let row = self.event(row).datom(self.layer.t_offset);
            self.run.index.cmp_eav(&row, bound) == Ordering::Less
        })
    }

    pub(super) fn peek_fact(&self, marks: &mut FactHistory) -> usize {
        let head = self.event(self.at);
        let mut rows = 0;
        while self.at + rows < self.end {
            let event = self.event(self.at + rows);
            if rows > 0 && !event.same_fact(head) {
                break;
            }
            if event.t <= self.span.read {
                let t = self.layer.t_offset + u64::from(event.t);
                marks.push(FactEvent { t, added: event.added(), unkept: event.unkept() });
            }
            rows += 1;
        }
        rows
    }
}
