//! Estimates for the query planner: the rows in a range, the distinct entities and values of an attribute, and sample
//! values. They ignore filters.
//!
//! A plan can decide whether a query fails, so estimates are observable. Those of a restricted value therefore depend
//! only on the schema and the number of facts per attribute, and are neither exact nor bounds. They still count hidden
//! facts, so they must not be shown to a caller with a policy.

use std::ops::{Bound, Range as Rows};

use super::{Db, View};
use crate::Result;
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::datoms::range::{Key, Range};
use crate::datoms::split_mix::STEP;
use crate::datoms::value::{Value, ValueRef, ValueType};
use crate::novelty::{Layer, SortedRun};
use crate::schema::Cardinality;
use crate::schema::bootstrap::attr;

/// The number of positions sampled in a run.
const PLACES: usize = 256;
/// The most leaves that a sample of values reads.
const SAMPLED_LEAVES: usize = 8;
/// Novelty represents an attribute if it has at least one datom for this many in the trees.
const STANDS_FOR: u64 = 4;

/// The number of facts that a restricted value assumes for an entity, and for a value of an attribute in AVET.
const FEW_FACTS: u64 = 10;
/// The number of values per entity that it assumes for a cardinality-many attribute.
const MANY_VALUES: u64 = 4;
/// The number of distinct values that it assumes for an attribute that is not in AVET.
const UNINDEXED_VALUES: u64 = 20;
/// It assumes that each bound on the value keeps one of this many facts.
const PER_BOUND: u64 = 4;

impl Db {
    /// Estimates the rows of `range` in the current view, without regard to `since`. The count is exact for whole index entries and for novelty.
    /// It is approximate at the edges, and if the basis is so old that it includes only part of a long run. For an
    /// attribute that is not in AVET, the whole attribute is counted. Reads no leaves. O(log n).
    ///
    /// # Errors
    /// If the store fails.
    pub fn count(&self, range: &Range) -> Result<u64> {
        if self.must_assume(range) { self.assumed_count(range) } else { self.sources.count(range) }
    }

    /// Like [`Db::count`], but reads up to two leaves of each tree, at the ends of `range`. The count for one value, one
    /// entity or two bounds is then nearly exact instead of an average or an interpolation. O(log n).
    ///
    /// # Errors
    /// If the store fails.
    pub fn count_closely(&self, range: &Range) -> Result<u64> {
        if self.must_assume(range) { self.assumed_count(range) } else { self.sources.count_closely(range) }
    }

    /// True if the count of `range` could reveal hidden values. The instants of transactions are public.
    fn must_assume(&self, range: &Range) -> bool {
        self.is_restricted() && (range.index == Index::Eavt || range.attribute() != Some(attr::TX_INSTANT))
    }

    /// Returns the value in which a planner can sample the visible entities with one value of `a`. It keeps the
    /// restriction, has no view or filters, and is not recorded. `None` unless `a` is in AVET and the restriction
    /// selects entities by it.
    #[must_use]
    pub fn for_sampling_by(&self, a: AttrId) -> Option<Db> {
        let applies = self.restriction.as_ref()?.selects_by(a) && self.avet_is_whole(a);
        applies.then(|| Db { recorder: None, ..self.present() })
    }

    /// The estimate of a restricted value, from the shape of `range` and not from its entities and values.
    fn assumed_count(&self, range: &Range) -> Result<u64> {
        let has_entity = range.common(|key| key.e.as_ref()).is_some();
        let Some(a) = range.attribute() else {
            return if has_entity { Ok(FEW_FACTS) } else { self.sources.count(&Range::all(Index::Eavt)) };
        };
        let facts = self.sources.count_closely(&Range::attr(a))?;
        let parts = match (&range.start, &range.end) {
            _ if has_entity && self.view().history => self.distinct_entities(a),
            _ if has_entity => self.assumed_entities(a, facts),
            _ if range.index != Index::Avet || !self.avet_is_whole(a) => 1,
            (Bound::Included(start @ Key { v: Some(_), .. }), Bound::Included(end)) if start == end => {
                self.assumed_values(a, facts)
            }
            (start, end) => assumed_parts(start) * assumed_parts(end),
        };
        Ok(facts.div_ceil(parts.max(1)))
    }

    fn assumed_entities(&self, a: AttrId, facts: u64) -> u64 {
        match self.schema().attribute(a).map(|attribute| attribute.cardinality) {
            Some(Cardinality::One) => facts,
            _ => facts.div_ceil(MANY_VALUES),
        }
    }

    fn assumed_values(&self, a: AttrId, facts: u64) -> u64 {
        match self.schema().attribute(a) {
            Some(attribute) if attribute.unique.is_some() || attribute.component => facts,
            Some(attribute) if attribute.value_type == Some(ValueType::Boolean) => facts.min(2),
            // A state that entities pass through has many events.
            Some(attribute) if self.view().history && !attribute.is_ref() => facts.min(UNINDEXED_VALUES),
            Some(attribute) if attribute.kept_in_avet() => facts.div_ceil(FEW_FACTS),
            _ => facts.min(UNINDEXED_VALUES),
        }
    }

    /// The number of facts of `a`, including hidden ones; zero if the store fails.
    fn facts(&self, a: AttrId) -> u64 {
        self.sources.count_facts(&Range::attr(a)).unwrap_or(0)
    }

    /// A faster [`Db::count`] for one value of the type of `a`. Available only if the attribute is contiguous and this
    /// value is not restricted, in which case both counts are exact.
    #[must_use]
    pub fn count_value(&self, a: AttrId, v: &ValueRef<'_>) -> Option<u64> {
        let is_exact = self.base().is_none() && self.sources.view == View::default() && !self.is_restricted();
        is_exact.then(|| self.sources.dense(Index::Avet, a, |dense| dense.of_value(v).len() as u64))?
    }

    /// Estimates how many entities have `a`, from the statistics of the root and from adjacent rows at a fixed number
    /// of positions in novelty. An as-of view gets the current estimate. Only a history view reads leaves.
    #[must_use]
    pub fn distinct_entities(&self, a: AttrId) -> u64 {
        let current = self.current_entities(a);
        if !self.view().history {
            return current;
        }
        // Most entities may have been deleted, and nothing counts those.
        current.max(self.sources.count_closely(&Range::attr(a)).unwrap_or(0).isqrt())
    }

    fn current_entities(&self, a: AttrId) -> u64 {
        if self.is_restricted() || a == attr::TX_INSTANT {
            return self.assumed_entities(a, self.facts(a));
        }
        let stats = self.base().and_then(|base| base.stats.attribute(a));
        let held = stats.map_or(0, |stats| stats.distinct_entities());
        held + self.in_runs(Index::Aevt, a).sum::<u64>()
    }

    /// Estimates the distinct values of `a`; `None` if it is not in AVET and the root has no statistics for it.
    #[must_use]
    pub fn distinct_values(&self, a: AttrId) -> Option<u64> {
        if a == attr::TX_INSTANT {
            return Some(self.facts(a));
        }
        if self.is_restricted() {
            return Some(self.assumed_values(a, self.facts(a)));
        }
        let stats = self.base().and_then(|base| base.stats.attribute(a));
        let held = stats.map(|stats| stats.distinct_values());
        if !self.avet_is_whole(a) {
            return held;
        }
        // With few distinct values, every source has all of them; with many, each source has its own. The datom count
        // shows which case applies, by whether values repeat.
        let (mut most, mut sum) = (held.unwrap_or(0), held.unwrap_or(0));
        for values in self.in_runs(Index::Avet, a) {
            most = most.max(values);
            sum += values;
        }
        let rows: u64 = stats.map_or(0, |stats| stats.datoms) + self.rows_in_runs(Index::Avet, a);
        Some(if sum * 2 > rows { sum } else { most })
    }

    /// Estimates the fraction of the values of `a` that lie between two bounds, from the least and the greatest in the
    /// root; `None` if the root has no such statistics or this value is restricted.
    #[must_use]
    pub fn part_between(&self, a: AttrId, start: Option<&Value>, end: Option<&Value>) -> Option<f64> {
        self.base().filter(|_| !self.is_restricted())?.stats.attribute(a)?.part_between(start, end)
    }

    /// Samples the values of about `count` datoms of `a`, spread across its entities. Only novelty is sampled, so the
    /// result is empty if most of the attribute is in trees, or if this value is restricted. It may include values that
    /// a view of the past hides.
    #[must_use]
    pub fn some_values(&self, a: AttrId, count: usize) -> Vec<Value> {
        if self.is_restricted() || self.is_mostly_in_trees(a) {
            return Vec::new();
        }
        self.sample_runs(a, self.rows_in_runs(Index::Aevt, a), count)
    }

    /// True if novelty has too few datoms of `a` to represent it. False if this value is restricted.
    #[must_use]
    pub fn is_mostly_in_trees(&self, a: AttrId) -> bool {
        let in_trees = if self.is_restricted() { 0 } else { self.rows_in_trees(a) };
        in_trees > 0 && self.rows_in_runs(Index::Aevt, a).saturating_mul(STANDS_FOR) < in_trees
    }

    /// Samples the values of about `count` datoms of `a`, from novelty and from the trees in proportion to their sizes.
    /// Reads at most eight leaves, spread across the attribute's entities. The result is the same on every call, and is
    /// empty if this value is restricted. It may include values that have been retracted or that the view hides.
    ///
    /// # Errors
    /// If the store fails.
    pub fn sample_values(&self, a: AttrId, count: usize) -> Result<Vec<Value>> {
        if self.is_restricted() {
            return Ok(Vec::new());
        }
        let (in_runs, in_trees) = (self.rows_in_runs(Index::Aevt, a), self.rows_in_trees(a));
        let all = in_runs + in_trees;
        let count = all.min(count as u64);
        let from_runs = (count * in_runs + all / 2) / all.max(1);
        let mut values = self.sample_trees(a, (count - from_runs) as usize)?;
        values.extend(self.sample_runs(a, in_runs, from_runs as usize));
        Ok(values)
    }

    fn sample_trees(&self, a: AttrId, count: usize) -> Result<Vec<Value>> {
        let Some(base) = self.base().filter(|_| count > 0) else { return Ok(Vec::new()) };
        let range = Range::attr(a);
        let trees = base.levels.iter().map(|level| level.current(Index::Aevt));
        let all: Vec<_> = trees.flat_map(|tree| tree.leaf_range(&range).map(move |at| (tree, at))).collect();
        let picks = all.len().min(SAMPLED_LEAVES);
        let picked = (0..picks).map(|i| all[(2 * i + 1) * all.len() / (2 * picks)]);
        let _fetches: Vec<_> = picked.clone().map(|(tree, at)| tree.start_fetch(at)).collect();
        let leaves = picked.map(|(tree, at)| tree.leaf(at)).collect::<Result<Vec<_>>>()?;
        let rows: usize = leaves.iter().map(|leaf| leaf.attr_rows(a).len()).sum();
        let count = count.min(rows);
        let mut places = (0..count).map(|i| scattered(i, rows, count)).peekable();
        let (mut values, mut passed) = (Vec::with_capacity(count), 0);
        for leaf in &leaves {
            let here = leaf.attr_rows(a);
            while let Some(place) = places.next_if(|place| *place < passed + here.len()) {
                values.push(leaf.value(here.start + place - passed));
            }
            passed += here.len();
        }
        Ok(values)
    }

    /// Samples about `count` of the `rows` events of `a` in novelty, and keeps the asserted values.
    fn sample_runs(&self, a: AttrId, rows: u64, count: usize) -> Vec<Value> {
        let mut values = Vec::new();
        if rows == 0 {
            return values;
        }
        for held in &self.sources.layers {
            let events = held.layer.events();
            for run in held.layer.sorted_runs(Index::Aevt, held.end).runs() {
                let Rows { start, end } = run.rows_of(events, a.0);
                let places = ((end - start) * count.min(rows as usize)).div_ceil(rows as usize);
                let picked = (0..places)
                    .map(|i| &events[run.positions[start + scattered(i, end - start, places)] as usize]);
                values.extend(picked.filter(|event| event.added()).map(|event| event.value()));
            }
        }
        values
    }

    /// For each run, the estimated number of distinct leading components of `a`.
    fn in_runs(&self, index: Index, a: AttrId) -> impl Iterator<Item = u64> {
        let mut found = Vec::new();
        for held in &self.sources.layers {
            let levels = held.layer.sorted_runs(index, held.end);
            found.extend(
                levels.runs().map(|run| {
                    run.distinct(held.layer.events(), a.0, |rows| changes(&held.layer, run, rows))
                }),
            );
        }
        found.into_iter()
    }

    fn rows_in_trees(&self, a: AttrId) -> u64 {
        self.base().and_then(|base| base.stats.attribute(a)).map_or(0, |stats| stats.datoms)
    }

    fn rows_in_runs(&self, index: Index, a: AttrId) -> u64 {
        let mut rows = 0;
        for held in &self.sources.layers {
            let events = held.layer.events();
            let levels = held.layer.sorted_runs(index, held.end);
            rows += levels.runs().map(|run| run.rows_of(events, a.0).len() as u64).sum::<u64>();
        }
        rows
    }
}

/// The factor by which one end of an AVET range is assumed to reduce it. A bound within one value does not, because
/// that value may have all facts.
fn assumed_parts(bound: &Bound<Key>) -> u64 {
    match bound {
        Bound::Included(Key { v: Some(_), e: None, .. })
        | Bound::Excluded(Key { v: Some(_), e: None, .. }) => PER_BOUND,
        _ => 1,
    }
}

/// A pseudorandom position in part `i` of `parts` equal parts of `rows`. A fixed stride would always hit the same phase
/// of values that repeat cyclically.
fn scattered(i: usize, rows: usize, parts: usize) -> usize {
    let (from, to) = (i * rows / parts, (i + 1) * rows / parts);
    let any = (i as u64 + 1).wrapping_mul(STEP) >> 32;
    from + any as usize % (to - from).max(1)
}

/// Estimates how often the leading component changes in the attribute's rows, from evenly spread samples. With few
/// values, each is hit by a sample; with many, the samples' neighbours give the rate of change.
fn changes(layer: &Layer, run: &SortedRun, Rows { start, end }: Rows<usize>) -> u64 {
    const CHANCE_CHANGES: usize = 2;
    let events = layer.events();
    let rows = end - start;
    if rows < 2 {
        return rows as u64;
    }
    let event = |row: usize| &events[run.positions[row] as usize];
    let differ = |x: usize, y: usize| match run.index {
        Index::Avet => !event(x).v().identical(&event(y).v()),
        _ => event(x).e != event(y).e,
    };
    let pairs = rows - 1;
    let places = pairs.min(PLACES);
    let place = |i: usize| start + i * pairs / places;
    let met = 1 + (1..places).filter(|&i| differ(place(i - 1), place(i))).count();
    let changed = (0..places).filter(|&i| differ(place(i), place(i) + 1)).count();
    // Among values that span several samples, a few neighbours differ by chance.
    if places < pairs && met < places && changed <= CHANCE_CHANGES {
        return met as u64;
    }
    (met as u64).max(1 + (changed as f64 / places as f64 * pairs as f64) as u64)
}

#[cfg(test)]
mod tests {
    use super::super::{Incarnation, Options};
    use super::*;
    use crate::tests::{attribute, commit};

    #[test]
    fn values_that_come_in_turn_are_all_met() {
        let db = Db::empty(Incarnation(1), Options::default());
        let db =
            commit(&db, "[{:db/ident :n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]");
        let maps: Vec<String> = (0..5120).map(|i| format!("{{:n {}}}", i % 8)).collect();
        let db = commit(&db, &format!("[{}]", maps.join(" ")));
        let a = attribute(&db, "n");
        let mut values = db.some_values(a, 128);
        assert_eq!(values.len(), 128);
        values.sort_by(Value::cmp_index);
        values.dedup();
        assert_eq!(values.len(), 8);
    }

    #[test]
    fn few_and_many_values_are_told_apart() {
        for (rows, values) in [(1u64, 1u64), (50, 3), (5000, 5), (5000, 120), (5000, 2500), (5000, 5000)] {
            let db = Db::empty(Incarnation(1), Options::default());
            let db = commit(
                &db,
                "[{:db/ident :n :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}]",
            );
            let maps: Vec<String> = (0..rows).map(|i| format!("{{:n {}}}", i % values)).collect();
            let db = commit(&db, &format!("[{}]", maps.join(" ")));
            let a = attribute(&db, "n");
            let found = db.distinct_values(a).expect("it is indexed");
            assert!(found >= values / 2 && found <= values * 2, "{found} for {values} of {rows}");
            assert_eq!(db.distinct_entities(a), rows);
        }
    }
}
