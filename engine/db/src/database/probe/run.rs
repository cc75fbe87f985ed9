//! Batched lookups in a run of novelty: in its columns if it has them, and otherwise through the arena.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use super::source::{LookupKey, LookupKeys, find_lines};
use crate::attribute_columns::{FactEvent, LayerWindow, VisibleRows, Window};
use crate::datoms::gallop::{gallop, search};
use crate::datoms::range::PackedProbe;
use crate::datoms::value::ValueRef;
use crate::novelty::{Event, KeyHash, Layer, SeekKey, SortedRun};
use crate::scan::SOURCE_ROWS;
use crate::scan::trees::TreeRow;

/// With more keys than this per row, stepping through the rows is cheaper than testing each key against the filter.
const FILTERED_KEYS_PER_ROW: usize = 32;
/// The filter is abandoned once it has passed this many keys plus a quarter of those tested.
const PASSED_KEYS: usize = 16;
/// With more rows than this per key, a search through the fences is cheaper than galloping from the previous key.
const SPARSE_ROWS: usize = 256;

/// The rows of one attribute in one run, from the current key on.
pub(super) struct RunSource<'a> {
    layer: &'a Layer,
    run: Arc<SortedRun>,
    at: usize,
    end: usize,
    span: LayerWindow,
    /// every row is visible as stored
    pub(super) clear: bool,
    /// the facts that it finds are visible unless another source retracts them
    pub(super) simple: bool,
    /// it may retract facts of older sources
    closes: bool,
    a: u32,
}

impl<'a> RunSource<'a> {
    /// `None` if the run has no rows of `a` for this view. `keys` is the size of the lookup.
    pub(super) fn open(
        layer: &'a Layer,
        run: &Arc<SortedRun>,
        span: LayerWindow,
        a: u32,
        window: &Window,
        keys: usize,
    ) -> Option<RunSource<'a>> {
        if run.t_min > span.read {
            return None;
        }
        let run = run.for_view(&span, window.history);
        let Range { start: at, end } = run.rows_of(layer.events(), a);
        if at == end {
            return None;
        }
        let clear = run.plain && span.covers(run) && !window.careful;
        let seen = run.seen(layer, a, &span, (keys * SOURCE_ROWS).min(end - at));
        let closes = !run.plain && !seen.is_some_and(|seen| seen.ends_nothing(a, &span));
        Some(RunSource { layer, run: run.clone(), at, end, span, clear, simple: !window.careful, closes, a })
    }

    /// If `twice`, marks that another source may contain the same facts.
    pub(super) fn or_twice(self, twice: bool) -> RunSource<'a> {
        RunSource { simple: self.simple && !twice, ..self }
    }

    /// Applies the run, which must be simple, to `older`, the facts of `keys` in all older sources. `empty` creates a
    /// result without rows.
    pub(super) fn apply(
        &self,
        older: PackedProbe,
        keys: &LookupKeys<'_>,
        with_t: bool,
        empty: impl Fn() -> PackedProbe,
    ) -> PackedProbe {
        let numbers = self.candidates(keys);
        if numbers.as_ref().is_some_and(Vec::is_empty) {
            return older;
        }
        let some = numbers.as_deref().map(|numbers| keys.select(numbers));
        let (keys, mut ended, mut added) = (some.as_ref().unwrap_or(keys), empty(), empty());
        if self.closes && !older.input.is_empty() {
            self.find_ended(keys, &mut ended);
            ended.renumber(numbers.as_deref());
        }
        self.find_visible(keys, with_t, &mut added);
        added.renumber(numbers.as_deref());
        older.patched(&ended, added)
    }

    /// The indexes of the keys that the run may have; `None` if it is better to look up all of them.
    fn candidates(&self, keys: &LookupKeys<'_>) -> Option<Vec<u32>> {
        let (first, last) = (self.event(self.at), self.event(self.end - 1));
        // A recent run often has only new entities or late instants.
        let start = gallop(0..keys.len(), |key| order(first, &keys.wanted(key)).is_gt());
        let end = search(start..keys.len(), |key| order(last, &keys.wanted(key)).is_ge());
        if end - start > (self.end - self.at) * FILTERED_KEYS_PER_ROW {
            return None;
        }
        let mut passed = Vec::new();
        for key in start..end {
            let hash = match keys {
                LookupKeys::Entities(entities) => KeyHash::of_entity(self.a, entities[key]),
                LookupKeys::Values(values) => KeyHash::of_value(self.a, &values.get(key)),
            };
            if self.run.may_have(hash) {
                passed.push(key as u32);
                if passed.len() > PASSED_KEYS + (key - start) / 4 {
                    return None;
                }
            }
        }
        (passed.len() < keys.len()).then_some(passed)
    }

    /// Appends the facts of `keys` that the run retracts in older sources.
    fn find_ended(&self, keys: &LookupKeys<'_>, probe: &mut PackedProbe) {
        let Some(seen) = self.run.ready(self.a, &self.span) else {
            return self.each_key(keys, |key, rows| {
                self.run.ended_facts(self.layer.events(), rows, |event, t| {
                    if t <= self.span.hi {
                        self.push(keys, key, event, false, probe);
                    }
                });
            });
        };
        if let Some((lines, of)) = seen.ended_facts(self.a) {
            let part = (self.span.hi < self.run.t_max).then_some(LayerWindow { lo: 0, ..self.span });
            find_lines(VisibleRows { lines, part }, of, 0, keys, 0..keys.len(), false, probe);
        }
    }

    /// Appends the facts of `keys` that are visible unless a newer source retracts them.
    fn find_visible(&self, keys: &LookupKeys<'_>, with_t: bool, probe: &mut PackedProbe) {
        let Some(seen) = self.run.ready(self.a, &self.span) else {
            return self.each_key(keys, |key, rows| {
                let push = |event: &Event| self.push(keys, key, event, with_t, probe);
                self.run.visible_facts(self.layer.events(), rows, &self.span, push);
            });
        };
        if let Some(of) = seen.lines.of(self.a) {
            find_lines(seen, of, self.layer.t_offset, keys, 0..keys.len(), with_t, probe);
        }
    }

    fn push(&self, keys: &LookupKeys<'_>, key: usize, event: &Event, with_t: bool, probe: &mut PackedProbe) {
        match keys {
            LookupKeys::Entities(_) => probe.push_value(key, event.v(), self.t(event), with_t),
            LookupKeys::Values(_) => probe.push_entity(key, event.e, self.t(event), with_t),
        }
    }

    /// Calls `visit` with the index and the rows of each key that has any. Does not advance.
    pub(super) fn each_key(&self, keys: &LookupKeys<'_>, mut visit: impl FnMut(usize, Range<usize>)) {
        let is_sparse = self.end - self.at > keys.len() * SPARSE_ROWS;
        let (mut key, mut at) = (0, self.at);
        while key < keys.len() {
            let wanted = keys.wanted(key);
            if is_sparse {
                at = self
                    .run
                    .lower(self.layer.events(), &SeekKey { e: wanted.e, a: Some(self.a), v: wanted.v });
            }
            let rows = self.rows_of(&wanted, at);
            at = rows.start;
            if at == self.end {
                return;
            }
            if !rows.is_empty() {
                visit(key, rows);
            }
            // A recent run has few rows relative to the number of keys.
            let next = self.event(at);
            key = gallop(key + 1..keys.len(), |key| order(next, &keys.wanted(key)).is_gt());
        }
    }

    /// Advances to the rows of `key` and returns their count.
    pub(super) fn seek(&mut self, key: &LookupKey<'_>) -> usize {
        let rows = self.rows_of(key, self.at);
        self.at = rows.start;
        rows.len()
    }

    /// The rows of `key`, which do not start before `from`.
    fn rows_of(&self, key: &LookupKey<'_>, from: usize) -> Range<usize> {
        let start = gallop(from..self.end, |row| order(self.event(row), key).is_lt());
        start..gallop(start..self.end, |row| order(self.event(row), key).is_eq())
    }

    /// Emits row `i` of the current key.
    pub(super) fn show(&self, i: usize, found: &mut impl FnMut(u64, ValueRef<'_>, u64)) {
        let event = self.event(self.at + i);
        found(event.e, event.v(), self.t(event));
    }

    /// The events of the current key's rows.
    pub(super) fn marks(&self, rows: usize) -> impl Iterator<Item = (TreeRow<'a>, FactEvent)> {
        let events = (self.at..self.at + rows).map(|i| self.event(i));
        events.filter(|event| event.t <= self.span.read).map(|event| {
            (
                TreeRow::Event(event),
                FactEvent { t: self.t(event), added: event.added(), unkept: event.unkept() },
            )
        })
    }

    fn event(&self, i: usize) -> &'a Event {
        &self.layer.events()[self.run.positions[i] as usize]
    }

    fn t(&self, event: &Event) -> u64 {
        self.layer.t_offset + u64::from(event.t)
    }
}

/// Compares an event with the key.
#[inline]
fn order(event: &Event, key: &LookupKey<'_>) -> Ordering {
    match (key.e, &key.v) {
        (Some(e), _) => event.e.cmp(&e),
        (None, Some(v)) => event.v().cmp_class(v),
        (None, None) => Ordering::Less,
    }
}
