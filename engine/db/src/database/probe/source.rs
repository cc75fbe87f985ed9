//! Sources for batched lookups: forward cursors over the rows of one attribute in one run or tree.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use smallvec::SmallVec;

use super::tree::TreeSource;
use crate::Result;
use crate::attribute_columns::{
    AttributeValues, EndedFacts, FactEvent, FactHistory, LayerWindow, VisibleRows, Window, within,
};
use crate::datoms::column::Column;
use crate::datoms::gallop::gallop;
use crate::datoms::range::PackedProbe;
use crate::datoms::value::{Value, ValueRef, ValueType};
use crate::novelty::{Event, Layer, LayerView, SortedRun};
use crate::scan::SOURCE_ROWS;
use crate::scan::tree::push_marks;
use crate::scan::trees::TreeRow;

/// One key of a lookup: an entity (AEVT) or a value (AVET) of the attribute.
pub(super) struct LookupKey<'k> {
    pub(super) e: Option<u64>,
    pub(super) v: Option<ValueRef<'k>>,
}

/// The keys of a lookup, ascending.
pub(super) enum LookupKeys<'k> {
    Entities(Cow<'k, [u64]>),
    Values(Cow<'k, Column>),
}

impl LookupKeys<'_> {
    pub(super) fn len(&self) -> usize {
        match self {
            LookupKeys::Entities(entities) => entities.len(),
            LookupKeys::Values(values) => values.len(),
        }
    }

    pub(super) fn wanted(&self, i: usize) -> LookupKey<'_> {
        match self {
            LookupKeys::Entities(entities) => LookupKey { e: Some(entities[i]), v: None },
            LookupKeys::Values(values) => LookupKey { e: None, v: Some(values.get(i)) },
        }
    }

    /// Entities, or values that are references.
    fn words(&self) -> Option<&[u64]> {
        match self {
            LookupKeys::Entities(entities) => Some(entities),
            LookupKeys::Values(values) => {
                if let Column::Ref(words) = &**values {
                    Some(words)
                } else {
                    None
                }
            }
        }
    }

    /// True if the keys include decimals or tuples, which can match several index positions, one per scale.
    pub(super) fn have_scales(&self) -> bool {
        let scaled = |v: &Value| matches!(v.value_type(), ValueType::BigDec | ValueType::Tuple);
        match self {
            LookupKeys::Values(values) => {
                matches!(&**values, Column::Mixed(values) if values.iter().any(scaled))
            }
            LookupKeys::Entities(_) => false,
        }
    }

    /// The keys at the given indexes.
    pub(super) fn select(&self, numbers: &[u32]) -> LookupKeys<'static> {
        match self {
            LookupKeys::Entities(entities) => {
                LookupKeys::Entities(numbers.iter().map(|&i| entities[i as usize]).collect())
            }
            LookupKeys::Values(values) => LookupKeys::Values(Cow::Owned(values.gather(numbers))),
        }
    }

    /// All keys except those at the ascending indexes `numbers`, and the indexes of the remaining keys if any were
    /// removed.
    pub(super) fn without(&self, numbers: &[u32]) -> (LookupKeys<'_>, Option<Vec<u32>>) {
        if numbers.is_empty() {
            let all = match self {
                LookupKeys::Entities(entities) => LookupKeys::Entities(Cow::Borrowed(&**entities)),
                LookupKeys::Values(values) => LookupKeys::Values(Cow::Borrowed(&**values)),
            };
            return (all, None);
        }
        let left = |number: &u32| numbers.binary_search(number).is_err();
        let left: Vec<u32> = (0..self.len() as u32).filter(left).collect();
        (self.select(&left), Some(left))
    }
}

/// A forward cursor over one source.
pub(super) enum ProbeSource<'a> {
    SortedRun(RunSource<'a>),
    Tree(TreeSource<'a>),
}

impl<'a> ProbeSource<'a> {
    /// Advances to the rows of `key` and returns their count.
    pub(super) fn seek(&mut self, key: &LookupKey<'_>) -> Result<usize> {
        match self {
            ProbeSource::SortedRun(run) => Ok(run.seek(key)),
            ProbeSource::Tree(tree) => tree.seek(key),
        }
    }

    /// Appends the indexes of the keys for which this source has rows.
    pub(super) fn touched(&mut self, keys: &LookupKeys<'_>, touched: &mut Vec<u32>) -> Result<()> {
        match self {
            ProbeSource::SortedRun(run) => run.each_key(keys, |_, key, _| touched.push(key as u32)),
            ProbeSource::Tree(tree) => tree.each_row(keys, |key, _, _| touched.push(key))?,
        }
        Ok(())
    }

    /// True if every row is visible as stored.
    pub(super) fn is_clear(&self) -> bool {
        match self {
            ProbeSource::SortedRun(run) => run.clear,
            ProbeSource::Tree(tree) => tree.clear,
        }
    }

    /// True if the facts that this source finds are visible unless another source retracts them.
    pub(super) fn is_simple(&self) -> bool {
        match self {
            ProbeSource::SortedRun(run) => run.simple,
            ProbeSource::Tree(tree) => tree.simple,
        }
    }

    /// True for a simple source that retracts facts of other sources.
    pub(super) fn closes(&self) -> bool {
        match self {
            ProbeSource::SortedRun(run) => run.simple && run.closes,
            ProbeSource::Tree(tree) => tree.closes,
        }
    }

    /// Collects the facts of `keys` that a simple source retracts in older sources, and returns the key index of each.
    pub(super) fn ended_facts(
        &self,
        keys: &LookupKeys<'_>,
        ended_facts: &mut EndedFacts,
    ) -> Result<Vec<u32>> {
        let run = match self {
            ProbeSource::Tree(tree) => return tree.ended_facts(keys, ended_facts),
            ProbeSource::SortedRun(run) => run,
        };
        let mut found = Vec::new();
        let Some((lines, of)) = run.run.ready(run.a, &run.span).and_then(|seen| seen.ended_facts(run.a))
        else {
            return Ok(found);
        };
        let first = of.at.start;
        let mut hit = |key: u32, line: u32| {
            let t = lines.t[first + line as usize];
            if t <= run.span.hi {
                let line = line as usize;
                ended_facts.push_with(
                    lines.e[first + line],
                    |values| values.extend_range(&of.values, line..line + 1),
                    run.layer.t_offset + u64::from(t),
                );
                found.push(key);
            }
        };
        match keys {
            LookupKeys::Entities(keys) => of.find_entities(&lines.e, keys, &mut hit),
            LookupKeys::Values(keys) => of.find_values(keys, 0..keys.len(), &mut hit),
        }
        Ok(found)
    }

    /// Looks up all keys in a simple source that has not been advanced yet.
    pub(super) fn seek_all(
        &mut self,
        keys: &LookupKeys<'_>,
        with_t: bool,
        probe: &mut PackedProbe,
    ) -> Result<()> {
        let run = match self {
            ProbeSource::Tree(tree) => return tree.find_all(keys, with_t, probe),
            ProbeSource::SortedRun(run) => run,
        };
        if let Some(seen) = run.run.ready(run.a, &run.span) {
            run.find_lines(seen, keys, with_t, probe);
            return Ok(());
        }
        run.each_key(keys, |run, i, rows| {
            let key = keys.wanted(i);
            for event in (run.at..run.at + rows).map(|row| run.event(row)) {
                match key.v {
                    _ if !run.span.shows(event) => {}
                    None => probe.push_value(i, event.v(), run.t(event), with_t),
                    Some(_) => probe.push_entity(i, event.e, run.t(event), with_t),
                }
            }
        });
        Ok(())
    }

    /// Emits row `i` of the current key.
    pub(super) fn show(&self, i: usize, found: &mut impl FnMut(u64, ValueRef<'_>, u64)) {
        match self {
            ProbeSource::SortedRun(run) => {
                let event = run.event(run.at + i);
                found(event.e, event.v(), run.t(event));
            }
            ProbeSource::Tree(tree) => {
                let (leaf, i) = tree.row(i);
                found(leaf.e(i).0, leaf.v(i), leaf.t(i).0);
            }
        }
    }

    /// Appends the events of the current key's rows.
    pub(super) fn marks<'s>(&'s self, rows: usize, events: &mut SmallVec<[(TreeRow<'s>, FactEvent); 8]>) {
        match self {
            ProbeSource::SortedRun(run) => events.extend(run.marks(rows)),
            ProbeSource::Tree(tree) => {
                let mut marks = FactHistory::new();
                for (leaf, i) in (0..rows).map(|i| tree.row(i)) {
                    marks.clear();
                    push_marks(leaf, i, &mut marks);
                    events.extend(marks.iter().map(|mark| (TreeRow::Leaf(leaf, i), *mark)));
                }
            }
        }
    }
}

/// Looks up `keys[some]` in the lines of an attribute.
pub(super) fn find_lines(
    seen: VisibleRows<'_>,
    of: &AttributeValues,
    base: u64,
    keys: &LookupKeys<'_>,
    some: Range<usize>,
    with_t: bool,
    probe: &mut PackedProbe,
) {
    let (lines, first, from) = (seen.lines, of.at.start, some.start as u32);
    if let (LookupKeys::Entities(keys), None) = (keys, seen.part) {
        let keys = &keys[some.clone()];
        let within = within(&lines.e[of.at.clone()], keys);
        if within.is_empty() {
            return;
        }
        if let Some(rows) = of.aligned_with(&lines.e, &keys[within.clone()]) {
            probe.input.extend(from + within.start as u32..from + within.end as u32);
            if with_t {
                probe.t.extend(lines.t[first..][rows.clone()].iter().map(|t| base + u64::from(*t)));
            }
            return probe.v.extend_range(&of.values, rows);
        }
    }
    let words = keys.words().filter(|_| seen.part.is_none());
    let hits = words
        .and_then(|words| of.find_directly(&words[some.clone()], from, &mut probe.input))
        .unwrap_or_else(|| {
            let mut hits: Vec<u32> = Vec::with_capacity(some.len());
            probe.input.reserve(some.len());
            let mut hit = |key: u32, line: u32| {
                if seen.shows(first + line as usize) {
                    probe.input.push(from + key);
                    hits.push(line);
                }
            };
            match keys {
                LookupKeys::Entities(keys) => of.find_entities(&lines.e, &keys[some], &mut hit),
                LookupKeys::Values(keys) => of.find_values(keys, some, &mut hit),
            }
            hits
        });
    match keys {
        LookupKeys::Entities(_) => probe.v.extend_rows(&of.values, &hits),
        LookupKeys::Values(_) => probe.e.extend(hits.iter().map(|&line| lines.e[first + line as usize])),
    }
    if with_t {
        probe.t.extend(hits.iter().map(|line| base + u64::from(lines.t[first + *line as usize])));
    }
}

/// The rows of one attribute in one run, from the current key on.
pub(super) struct RunSource<'a> {
    layer: &'a Layer,
    run: Arc<SortedRun>,
    at: usize,
    end: usize,
    span: LayerWindow,
    clear: bool,
    simple: bool,
    /// simple, but retracts facts of older sources
    closes: bool,
    a: u32,
}

impl<'a> RunSource<'a> {
    pub(super) fn open(
        held: &'a LayerView,
        run: &Arc<SortedRun>,
        span: LayerWindow,
        a: u32,
        window: &Window,
        keys: usize,
    ) -> Option<RunSource<'a>> {
        if run.t_min > span.read {
            return None;
        }
        let layer = &*held.layer;
        let Range { start: at, end } = run.rows_of(layer.events(), a);
        if at == end {
            return None;
        }
        let clear = run.plain && span.covers(run) && !window.careful;
        let reading = (keys * SOURCE_ROWS).min(end - at);
        let seen = run.seen(layer.events(), a, &span, layer.tuning.tail, reading);
        let ends_nothing = run.plain || seen.is_some_and(|seen| seen.ends_nothing(a, &span));
        let closes = !ends_nothing && seen.is_some();
        let simple = !window.careful && (ends_nothing || closes);
        Some(RunSource { layer, run: run.clone(), at, end, span, clear, simple, closes, a })
    }

    /// If `twice`, marks that another source may contain the same facts.
    pub(super) fn or_twice(self, twice: bool) -> RunSource<'a> {
        RunSource { simple: self.simple && !twice, ..self }
    }

    /// Looks up all keys in the run's lines.
    fn find_lines(
        &self,
        seen: VisibleRows<'_>,
        keys: &LookupKeys<'_>,
        with_t: bool,
        probe: &mut PackedProbe,
    ) {
        if let Some(of) = seen.lines.of(self.a) {
            find_lines(seen, of, self.layer.t_offset, keys, 0..keys.len(), with_t, probe);
        }
    }

    fn event(&self, i: usize) -> &'a Event {
        &self.layer.events()[self.run.positions[i] as usize]
    }

    /// Advances to each key that has rows, and calls `visit` with the key index and the row count.
    fn each_key(&mut self, keys: &LookupKeys<'_>, mut visit: impl FnMut(&Self, usize, usize)) {
        let mut key = 0;
        while key < keys.len() {
            let rows = self.seek(&keys.wanted(key));
            if rows > 0 {
                visit(self, key, rows);
            } else if self.at == self.end {
                return;
            }
            // A recent run has few rows relative to the number of keys.
            let next = self.event(self.at);
            key = gallop(key + 1..keys.len(), |key| match keys {
                LookupKeys::Entities(entities) => entities[key] < next.e,
                LookupKeys::Values(values) => values.get(key).cmp_class(&next.v()).is_lt(),
            });
        }
    }

    fn seek(&mut self, key: &LookupKey<'_>) -> usize {
        match (key.e, key.v) {
            (Some(e), _) => self.pass(|event| event.e.cmp(&e)),
            (None, Some(v)) => self.pass(|event| event.v().cmp_class(&v)),
            (None, None) => 0,
        }
    }

    /// Advances to the first row that is not less than the key, and returns the number of equal rows.
    fn pass(&mut self, order: impl Fn(&Event) -> Ordering) -> usize {
        self.at = gallop(self.at..self.end, |row| order(self.event(row)) == Ordering::Less);
        (self.at..self.end).take_while(|&i| order(self.event(i)) == Ordering::Equal).count()
    }

    fn t(&self, event: &Event) -> u64 {
        self.layer.t_offset + u64::from(event.t)
    }

    fn marks(&self, rows: usize) -> impl Iterator<Item = (TreeRow<'a>, FactEvent)> {
        let events = (self.at..self.at + rows).map(|i| self.event(i));
        events.filter(|event| event.t <= self.span.read).map(|event| {
            (
                TreeRow::Event(event),
                FactEvent { t: self.t(event), added: event.added(), unkept: event.unkept() },
            )
        })
    }
}
