//! Batched lookups: many keys of one attribute in one forward pass. Joins are built on these.

mod ahead;
mod patch;
mod run;
mod source;
mod tree;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range as Rows;

use smallvec::SmallVec;

use super::filter::SoughtKeys;
use super::filtered_scan::to_the_end;
use super::{Db, View};
use crate::Result;
use crate::attribute_columns::{EndedFacts, FactEvent, FactHistory, LayerWindow, Window};
use crate::datoms::column::Column;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::gallop::gallop;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::range::{Batch, Columns, PackedProbe, Probe, Range};
use crate::datoms::value::ValueRef;
use crate::scan::SOURCE_ROWS;
use crate::scan::fold::UsableFold;
use crate::scan::transaction_table::{TableColumn, TableCursor};
use crate::scan::trees::TreeRow;
use crate::scan::whole_attribute::{BestSource, WholeAttribute};
use crate::segment::attempt::overlapped;
use ahead::LookupAhead;
use run::RunSource;
use source::{LookupKey, LookupKeys, ProbeSource, find_lines};
use tree::TreeSource;

/// Up to this many keys are looked up in EAVT, where an entity's other attributes are in the same leaf.
const FEW_KEYS: usize = 2;
/// The same for a writer. It mostly reads what it replaces, so columns would soon be outdated, and it needs those leaves
/// anyway.
const FEW_KEYS_OF_WRITER: usize = 32;

impl Db {
    /// Returns the values of `a` for each of `entities` (ascending), in value order. One forward pass: O(log distance)
    /// per key and source.
    ///
    /// # Errors
    /// If the store fails.
    pub fn probe_entities(&self, a: AttrId, entities: &[u64], with_t: bool) -> Result<Probe> {
        self.probe_entities_packed(a, entities, with_t).map(PackedProbe::boxed)
    }

    /// As [`Db::probe_entities`], without boxing decimals where that can be avoided.
    ///
    /// # Errors
    /// If the store fails.
    pub fn probe_entities_packed(&self, a: AttrId, entities: &[u64], with_t: bool) -> Result<PackedProbe> {
        if let Some(recorder) = &self.recorder {
            recorder.entities(Some(a), entities);
        }
        if !self.hides() {
            return self.held_by_entities(a, entities, with_t);
        }
        let probe = self.held_by_entities(a, entities, with_t || self.checks_t(a))?;
        self.shown_probe(a, probe, SoughtKeys::Entities(entities), with_t)
    }

    fn held_by_entities(&self, a: AttrId, entities: &[u64], with_t: bool) -> Result<PackedProbe> {
        let window = self.sources.netting_window();
        let is_writer = self.sources.committed().layer.maintainer.is_polled();
        let few =
            entities.len() <= if is_writer { FEW_KEYS_OF_WRITER } else { FEW_KEYS } && self.base().is_some();
        let folded = || self.sources.ready_fold(Index::Aevt, a, &window).is_some();
        if let Some(column) = TableColumn::of_attr(a).filter(|_| entities.len() > 1) {
            return self.probe_table(column, entities, &window, with_t);
        }
        if TableColumn::of_attr(a).is_some() || (few && !folded()) {
            let mut probe = self.no_probe(a);
            for (i, values) in overlapped(entities, |e| self.held_values(EntityId(**e), a)).enumerate() {
                values?.iter().for_each(|(v, t)| probe.push_value(i, v.as_ref(), t.0, with_t));
            }
            return Ok(probe);
        }
        self.probe(Index::Aevt, a, &LookupKeys::Entities(entities.into()), &window, with_t)
    }

    /// Looks up a column of the transaction table, in one pass over the log.
    fn probe_table(
        &self,
        column: TableColumn,
        entities: &[u64],
        window: &Window,
        with_t: bool,
    ) -> Result<PackedProbe> {
        let (a, mut probe) = (column.attr(), self.no_probe(column.attr()));
        let mut table = TableCursor::open(&self.sources, column, window, &Range::attr(a))?;
        for (i, &e) in entities.iter().enumerate() {
            if let Some((table, t)) = table.as_mut().zip(EntityId(e).as_t()) {
                table.find(entities, i)?.into_iter().for_each(|v| probe.push_value(i, v, t.0, with_t));
                continue;
            }
            for (v, t) in self.held_values(EntityId(e), a)? {
                probe.push_value(i, v.as_ref(), t.0, with_t);
            }
        }
        Ok(probe)
    }

    /// Returns the entities, ascending, that have each of `values` for `a`. The values must be in index order and are
    /// matched by identity. One forward pass over AVET or, if `a` is not in AVET, over AEVT with one lookup per row.
    ///
    /// # Errors
    /// If the store fails.
    pub fn probe_values(&self, a: AttrId, values: &Column, with_t: bool) -> Result<Probe> {
        if let Some(recorder) = &self.recorder {
            recorder.values(a, (0..values.len()).map(|row| values.get(row)));
        }
        if !self.hides() {
            return self.held_by_values(a, values, with_t).map(PackedProbe::boxed);
        }
        let probe = self.held_by_values(a, values, with_t || self.checks_t(a))?;
        self.shown_probe(a, probe, SoughtKeys::Values(values), with_t).map(PackedProbe::boxed)
    }

    fn held_by_values(&self, a: AttrId, values: &Column, with_t: bool) -> Result<PackedProbe> {
        if !self.avet_is_whole(a) || TableColumn::of_attr(a).is_some() {
            let mut probe = self.no_probe(a);
            self.probe_by_scan(a, values, with_t, &mut probe)?;
            return Ok(probe);
        }
        let window = self.sources.netting_window();
        self.probe(Index::Avet, a, &LookupKeys::Values(Cow::Borrowed(values)), &window, with_t)
    }

    fn no_probe(&self, a: AttrId) -> PackedProbe {
        PackedProbe {
            input: Vec::new(),
            e: Vec::new(),
            v: PackedColumn::of(self.sources.value_type(a)),
            t: Vec::new(),
        }
    }

    /// Looks up the keys in the trees or the fold, and applies each run to the result. Only keys that have rows in a
    /// source that is not simple are resolved individually.
    fn probe(
        &self,
        index: Index,
        a: AttrId,
        keys: &LookupKeys<'_>,
        window: &Window,
        with_t: bool,
    ) -> Result<PackedProbe> {
        let fold = match self.sources.best_source(index, a, window) {
            BestSource::Whole(whole) => return Ok(self.probe_whole(&whole, a, keys, with_t)),
            BestSource::Patched(usable, entry) => {
                entry.warm(keys.len() * SOURCE_ROWS);
                return Ok(self.probe_fold(usable, a, keys, window, with_t));
            }
            BestSource::Several(fold) => fold,
        };
        let trees = self.sources.trees(index, window);
        let ahead = LookupAhead::new(&trees, a, keys);
        let mut sources = self.probe_sources(index, a, window, keys.len(), &ahead);
        if let Some(fold) = fold.filter(|_| self.sources.gains_by_fold(sources.len(), window)) {
            fold.warm(keys.len() * SOURCE_ROWS);
        }
        let simple = sources.iter().filter(|source| source.is_simple()).count();
        if simple == 0 || keys.have_scales() {
            return self.probe_each(a, &mut sources, keys, window, with_t);
        }
        let mut touched: Vec<u32> = Vec::new();
        for source in sources.iter_mut().filter(|source| !source.is_simple()) {
            source.touched(keys, &mut touched)?;
        }
        touched.sort_unstable();
        touched.dedup();
        let (rest, numbers) = keys.without(&touched);
        let mut found = self.probe_trees(a, &sources, &rest, with_t)?;
        for source in sources.iter().filter(|source| source.is_simple()) {
            if let ProbeSource::SortedRun(run) = source {
                found = run.apply(found, &rest, with_t, || self.no_probe(a));
            }
        }
        if touched.is_empty() {
            return Ok(found);
        }
        found.renumber(numbers.as_deref());
        let mut others = self.probe_each(a, &mut sources, &keys.select(&touched), window, with_t)?;
        others.renumber(Some(&touched));
        Ok(found.patched(&self.no_probe(a), others))
    }

    /// Looks up the keys in a fold and in the changes since.
    fn probe_fold(
        &self,
        UsableFold { fold, changes }: UsableFold,
        a: AttrId,
        keys: &LookupKeys<'_>,
        window: &Window,
        with_t: bool,
    ) -> PackedProbe {
        let found = self.probe_whole(&WholeAttribute::Fold(fold), a, keys, with_t);
        let layer = &*self.sources.committed().layer;
        match changes.and_then(|(run, span)| RunSource::open(layer, &run, span, a.0, window, 0)) {
            Some(run) => run.apply(found, keys, with_t, || self.no_probe(a)),
            None => found,
        }
    }

    /// Looks up the keys in the simple trees among `sources`, and removes the facts that newer levels retract.
    fn probe_trees(
        &self,
        a: AttrId,
        sources: &[ProbeSource<'_>],
        keys: &LookupKeys<'_>,
        with_t: bool,
    ) -> Result<PackedProbe> {
        let trees = sources.iter().filter_map(|source| match source {
            ProbeSource::Tree(tree) if tree.simple => Some(tree),
            _ => None,
        });
        let mut endings = Vec::new();
        for tree in trees.clone().filter(|tree| tree.closes) {
            let mut facts = EndedFacts::new(self.sources.value_type(a));
            let found = tree.ended_facts(keys, &mut facts)?;
            endings.extend((!found.is_empty()).then_some((facts, found)));
        }
        let mut all = self.no_probe(a);
        for tree in trees {
            let mut part = self.no_probe(a);
            tree.find_all(keys, with_t || !endings.is_empty(), &mut part)?;
            endings.iter().for_each(|(facts, keys)| facts.take_from(keys, &mut part));
            if !with_t {
                part.t.clear();
            }
            all = all.patched(&self.no_probe(a), part);
        }
        Ok(all)
    }

    fn probe_whole(
        &self,
        whole: &WholeAttribute,
        a: AttrId,
        keys: &LookupKeys<'_>,
        with_t: bool,
    ) -> PackedProbe {
        let (mut probe, seen) = (self.no_probe(a), whole.seen());
        if let Some(of) = seen.lines.of(a.0) {
            find_lines(seen, of, whole.base(), keys, 0..keys.len(), with_t, &mut probe);
        }
        probe
    }

    /// Looks up the keys one at a time, each in all sources.
    fn probe_each(
        &self,
        a: AttrId,
        sources: &mut [ProbeSource<'_>],
        keys: &LookupKeys<'_>,
        window: &Window,
        with_t: bool,
    ) -> Result<PackedProbe> {
        let mut probe = self.no_probe(a);
        for i in 0..keys.len() {
            let key = keys.wanted(i);
            probe_key(sources, window, &key, |e, v, t| match key.v {
                None => probe.push_value(i, v, t, with_t),
                Some(_) => probe.push_entity(i, e, t, with_t),
            })?;
        }
        Ok(probe)
    }

    fn probe_by_scan(&self, a: AttrId, values: &Column, with_t: bool, probe: &mut PackedProbe) -> Result<()> {
        let ty = self.sources.value_type(a);
        let netting = self.unrestricted().with_view(View { history: false, ..self.sources.view });
        let netting = Db { recorder: None, ..netting };
        let mut batch = Batch::new(ty);
        let mut scan =
            to_the_end(netting.scan(&Range::attr(a), Columns::E.with(Columns::V).with(Columns::T)));
        let mut found: Vec<(u32, u64, u64)> = Vec::new();
        while scan.next(&mut batch)? {
            for row in 0..batch.rows {
                let first = lower(values, &batch.v.get(row));
                let same = |&i: &usize| values.get(i).identical(&batch.v.get(row));
                let inputs = (first..values.len()).take_while(same);
                found.extend(inputs.map(|i| (i as u32, batch.e[row], batch.t[row])));
            }
        }
        found.sort_unstable();
        found.into_iter().for_each(|(i, e, t)| probe.push_entity(i as usize, e, t, with_t));
        Ok(())
    }

    /// The runs from oldest to newest, and then the trees.
    fn probe_sources<'a>(
        &'a self,
        index: Index,
        a: AttrId,
        window: &Window,
        keys: usize,
        ahead: &'a LookupAhead<'a>,
    ) -> SmallVec<ProbeSource<'a>, 6> {
        let mut sources = SmallVec::new();
        for held in &self.sources.layers {
            let Some(span) = LayerWindow::of(window, held) else { continue };
            let levels = held.layer.sorted_runs(index, held.end);
            let runs = levels
                .runs()
                .rev()
                .filter_map(|run| RunSource::open(&held.layer, run, span, a.0, window, keys));
            // The bootstrap datoms are also in the trees, so duplicates must be resolved.
            let twice = held.upto == 0 && self.base().is_some();
            sources.extend(runs.map(|run| ProbeSource::SortedRun(run.or_twice(twice))));
        }
        let trees = (0..ahead.trees.len()).map(|number| TreeSource::open(ahead, number, a, window));
        sources.extend(trees.map(ProbeSource::Tree));
        sources
    }
}

/// The first row of `values` that is not less than `v`, ignoring decimal scale.
fn lower(values: &Column, v: &ValueRef<'_>) -> usize {
    let (mut low, mut high) = (0, values.len());
    while low < high {
        let middle = low + (high - low) / 2;
        if values.get(middle).cmp_class(v) == Ordering::Less {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

/// Looks up one key in all sources, and calls `found` with the entity, value and t of each visible fact, in index
/// order.
fn probe_key(
    sources: &mut [ProbeSource<'_>],
    window: &Window,
    key: &LookupKey<'_>,
    mut found: impl FnMut(u64, ValueRef<'_>, u64),
) -> Result<()> {
    let mut hits: SmallVec<(usize, usize), 6> = SmallVec::new();
    for (i, source) in sources.iter_mut().enumerate() {
        let rows = source.seek(key)?;
        if rows > 0 {
            hits.push((i, rows));
        }
    }
    // Equal decimals of different scales sort separately, so their entities are not in order.
    let in_order = key.v.is_none_or(|v| !v.has_scale());
    if let [(i, rows)] = hits[..]
        && in_order
        && sources[i].is_clear()
    {
        (0..rows).for_each(|row| sources[i].show(row, &mut found));
        return Ok(());
    }
    let mut events: SmallVec<(TreeRow<'_>, FactEvent), 8> = SmallVec::new();
    for (i, rows) in hits {
        sources[i].marks(rows, &mut events);
    }
    let order = |x: &TreeRow<'_>, y: &TreeRow<'_>| match key.v {
        None => x.v().cmp_index(&y.v()),
        Some(_) => x.e().cmp(&y.e()),
    };
    events.compact().sort_by(|(x, _), (y, _)| order(x, y));
    for fact in events.chunk_by(|(x, _), (y, _)| order(x, y) == Ordering::Equal) {
        if let Some(t) = net(window, fact.iter().map(|(_, mark)| *mark)) {
            found(fact[0].0.e().0, fact[0].0.v(), t);
        }
    }
    Ok(())
}

fn net(window: &Window, marks: impl Iterator<Item = FactEvent>) -> Option<u64> {
    let mut marks: FactHistory = marks.collect();
    window.net(&mut marks);
    marks.first().map(|mark| mark.t)
}

impl PackedProbe {
    /// Compares row `i` with a row of another source: by key, then by value or entity.
    fn cmp_row(&self, i: usize, (other, j): (&PackedProbe, usize)) -> Ordering {
        self.input[i].cmp(&other.input[j]).then_with(|| match self.e.is_empty() {
            true => self.v.cmp_rows(i, &other.v, j),
            false => self.e[i].cmp(&other.e[j]),
        })
    }

    /// The end of the rows from `at` on that sort before another source's row. Always greater than `at`.
    fn before(&self, at: usize, other: (&PackedProbe, usize)) -> usize {
        let (rows, key) = (self.input.len(), other.0.input[other.1]);
        let start = gallop(at..rows, |row| self.input[row] < key);
        let before = |row: usize| self.cmp_row(row, other).is_lt();
        // Equal rows are emitted one at a time, which guarantees progress.
        gallop(start..rows, before).max(at + 1)
    }

    fn extend(&mut self, from: &PackedProbe, rows: Rows<usize>) {
        self.input.extend_from_slice(&from.input[rows.clone()]);
        for (to, from) in [(&mut self.e, &from.e), (&mut self.t, &from.t)] {
            if !from.is_empty() {
                to.extend_from_slice(&from[rows.clone()]);
            }
        }
        if from.e.is_empty() {
            self.v.extend_range(&from.v, rows);
        }
    }

    /// Restores key order after a lookup with duplicate keys.
    fn sort(&mut self) {
        let mut order: Vec<u32> = (0..self.input.len() as u32).collect();
        order.compact().sort_by_key(|&row| self.input[row as usize]);
        self.input.sort_unstable();
        for column in [&mut self.e, &mut self.t] {
            if !column.is_empty() {
                *column = order.iter().map(|&row| column[row as usize]).collect();
            }
        }
        if !self.v.is_empty() {
            self.v = self.v.gather(&order);
        }
    }

    /// Maps indexes into a subset of the keys back to indexes into all keys.
    fn renumber(&mut self, numbers: Option<&[u32]>) {
        if let Some(numbers) = numbers {
            self.input.iter_mut().for_each(|number| *number = numbers[*number as usize]);
        }
    }

    pub(super) fn push_value(&mut self, input: usize, v: ValueRef<'_>, t: u64, with_t: bool) {
        self.input.push(input as u32);
        self.v.push(v);
        if with_t {
            self.t.push(t);
        }
    }

    pub(super) fn push_entity(&mut self, input: usize, e: u64, t: u64, with_t: bool) {
        self.input.push(input as u32);
        self.e.push(e);
        if with_t {
            self.t.push(t);
        }
    }
}
