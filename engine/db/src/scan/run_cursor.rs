//! A part of a run of novelty as a sorted source.

use std::cmp::Ordering;
use std::ops::{Bound, Range as Rows};
use std::sync::Arc;

use super::SOURCE_ROWS;
use crate::attribute_columns::{FactEvent, FactHistory, LayerWindow, VisibleRows};
use crate::datoms::datom::DatomRef;
use crate::datoms::gallop::gallop;
use crate::datoms::order::Index;
use crate::datoms::range::{Key, PackedBatch, Range};
use crate::novelty::{Event, KeyHash, Layer, SeekKey, SortedRun};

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
    /// The rows of `run` in `range`, or those of its net run if the view allows; `None` when there are none.
    pub(crate) fn open(
        layer: &Arc<Layer>,
        run: &Arc<SortedRun>,
        span: LayerWindow,
        range: &Range,
        history: bool,
    ) -> Option<Self> {
        if run.t_min > span.read || only_key(range).is_some_and(|key| !run.may_have(key)) {
            return None;
        }
        let (run, events) = (run.for_view(&span, history), layer.events());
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
            // Equal keys may differ in the scale of a decimal, and then denote different positions.
            Bound::Included(key) if range.end == range.start && !has_scale(key) => {
                run.upper_near(events, &SeekKey::of(key), at)
            }
            Bound::Unbounded => run.len(),
            Bound::Included(key) => run.upper(events, &SeekKey::of(key)),
            Bound::Excluded(key) => run.lower(events, &SeekKey::of(key)),
        };
        let clear = (run.plain || history) && span.covers(run);
        (at < end).then(|| RunCursor {
            layer: layer.clone(),
            run: run.clone(),
            at,
            end,
            span,
            clear,
            skips: false,
            a,
        })
    }

    /// Prepares for a read by a non-history view: frequently read rows are converted to columns, and invisible rows are
    /// skipped unless facts must be checked individually.
    pub(crate) fn warm(&mut self, careful: bool) {
        if let Some(a) = self.a {
            let rows = (self.end - self.at).max(SOURCE_ROWS);
            self.run.seen(&self.layer, a, &self.span, rows);
        }
        self.skips = !careful && !self.span.covers(&self.run);
        self.go_to(self.at);
    }

    /// Appends the entity and value of each fact in `rows` that the run retracts from an older source within the view.
    pub(super) fn ended_facts(&self, rows: Rows<usize>, ended: &mut PackedBatch) {
        if self.run.plain {
            return;
        }
        let Some(seen) = self.lines() else {
            return self.run.ended_facts(self.layer.events(), rows, |event, t| {
                if t <= self.span.hi {
                    ended.e.push(event.e);
                    ended.v.push(event.v());
                    ended.rows += 1;
                }
            });
        };
        let Some((lines, of)) = self.a.and_then(|a| seen.ended_facts(a)) else { return };
        let all = lines.line_at(rows.start) as u32..lines.line_at(rows.end) as u32;
        let chosen: Vec<u32> = all.filter(|line| lines.t[*line as usize] <= self.span.hi).collect();
        ended.e.extend(chosen.iter().map(|line| lines.e[*line as usize]));
        ended.v.extend_rows(&of.values, &chosen);
        ended.rows += chosen.len();
    }

    /// The row after the facts that the next `rows` rows belong to.
    pub(super) fn end_of_facts(&self, rows: usize) -> usize {
        let end = self.end.min(self.at + rows);
        gallop(end..self.end, |row| self.event(row).same_fact(self.event(end - 1)))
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

/// The filter key that all rows of `range` have, if there is one.
fn only_key(range: &Range) -> Option<KeyHash> {
    let e = range.common(|key| key.e.as_ref()).map(|e| e.0);
    let v = (range.index == Index::Avet).then(|| range.common(|key| key.v.as_ref())).flatten();
    let prefix = SeekKey { e, a: range.attribute().map(|a| a.0), v: v.map(|v| v.as_ref()) };
    KeyHash::of_prefix(range.index, &prefix)
}

fn has_scale(key: &Key) -> bool {
    key.v.as_ref().is_some_and(|v| v.as_ref().has_scale())
}
