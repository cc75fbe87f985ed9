//! The index of a build side: groups of rows with equal keys, each sorted by the values that are compared.

use std::borrow::Cow;
use std::ops::Range;

use annals_edn::Error;

use super::codes::{Scale, UNORDERED, equality_keys, value_keys};
use super::intervals::Intervals;
use crate::batches::frame::{DataFrame, FrameColumn};
use crate::batches::key_table::{KeyTable, NONE, RowGroups};
use crate::batches::pace::{self, Check};
use crate::batches::radix_sort;
use crate::plan::steps::{Condition, ConditionStep};
use crate::run::budget::Budget;
use crate::run::paced::RowPairs;
use crate::values::variable::VarId;

/// Finds the candidates of a row.
pub(super) struct ConditionIndex {
    /// by the keys and the equalities
    ordered: KeyGroups,
    /// by the keys alone: the rows with a failed value, or with one that is not on its scale
    unordered: Option<KeyGroups>,
    /// those of the two comparisons
    scales: [Option<Scale>; 2],
    /// by position in `ordered`, if there is a comparison
    intervals: Option<Intervals>,
    /// the first row that certainly matches is the only one that is needed
    stops_early: bool,
}

/// Some rows of the build side, by key.
struct KeyGroups {
    table: KeyTable,
    /// by key: its first position, and then the end
    starts: Vec<u32>,
    /// by position
    rows: Vec<u32>,
}

impl ConditionIndex {
    /// Indexes `build`, which has at least one row. O(n log n).
    pub(super) fn new(
        budget: &Budget<'_>,
        step: &ConditionStep,
        build: &DataFrame,
        has_failures: bool,
    ) -> Result<ConditionIndex, Error> {
        let (conditions, check) = (&step.conditions, &budget.pace());
        let scale = |condition: Condition| match conditions.needs_numbers {
            true => Ok(Scale::Numbers),
            false => Scale::of(build.bound(condition.inner)?, build.rows, check),
        };
        let scales =
            [conditions.at_most.map(scale).transpose()?, conditions.at_least.map(scale).transpose()?];
        let [starts, ends] = compared_codes(step, &scales, build, |condition| condition.inner, check)?;
        let has_failed =
            |row: usize| has_failures && conditions.iter().any(|it| build.col(it.inner).failed(row));
        let is_unordered = |row: &u32| {
            [&starts, &ends].into_iter().flatten().any(|codes| codes[*row as usize] == UNORDERED)
                || has_failed(*row as usize)
        };
        let (unordered, mut rows): (Vec<u32>, Vec<u32>) = (0..build.rows as u32).partition(is_unordered);
        if let Some(codes) = starts.as_ref().or(ends.as_ref()) {
            let mut order = Vec::from_iter(rows.iter().map(|row| (codes[*row as usize], *row)));
            radix_sort::sort(&mut order);
            rows = order.into_iter().map(|(_, row)| row).collect();
        }
        let keys = key_columns(step, build, |condition| condition.inner)?;
        let ordered = KeyGroups::new(&keys, build.rows, &rows, check)?;
        let by_position = |codes: &Option<Vec<u64>>| match codes {
            Some(codes) => ordered.rows.iter().map(|row| codes[*row as usize]).collect(),
            None => vec![0; ordered.rows.len()],
        };
        let groups = (1..ordered.starts.len() as u32).map(|next| ordered.positions(next - 1));
        let intervals = (starts.is_some() || ends.is_some())
            .then(|| Intervals::new(by_position(&starts), by_position(&ends), groups));
        let unordered = match unordered.is_empty() {
            true => None,
            false => Some(KeyGroups::new(&keys[..step.join.keys.len()], build.rows, &unordered, check)?),
        };
        let stops_early =
            step.is_test && conditions.equal.is_empty() && !conditions.needs_numbers && !has_failures;
        Ok(ConditionIndex { ordered, unordered, scales, intervals, stops_early })
    }

    /// Pairs the rows of `frame` with their candidates, until there are `enough` pairs. Also returns the number of rows
    /// that it has reached. `build` has the indexed rows.
    pub(super) fn candidates(
        &self,
        budget: &Budget<'_>,
        step: &ConditionStep,
        build: &DataFrame,
        frame: &DataFrame,
        enough: usize,
    ) -> Result<(RowPairs, usize), Error> {
        let keys = key_columns(step, frame, |condition| condition.outer)?;
        let groups = self.ordered.find(&keys, frame.rows);
        let unordered =
            self.unordered.as_ref().map(|all| (all, all.find(&keys[..step.join.keys.len()], frame.rows)));
        let bounds = compared_codes(step, &self.scales, frame, |condition| condition.outer, &budget.pace())?;
        let has_failed = |row: usize| step.conditions.iter().any(|it| frame.col(it.outer).failed(row));
        // A failed value satisfies every condition, so only the keys restrict its candidates.
        let mut by_keys = None;
        if !frame.marks.is_empty() && (0..frame.rows).any(has_failed) {
            let build_keys = key_columns(step, build, |condition| condition.inner)?;
            let rows = Vec::from_iter(0..build.rows as u32);
            let all = KeyGroups::new(&build_keys[..step.join.keys.len()], build.rows, &rows, &budget.pace())?;
            by_keys = Some((all.find(&keys[..step.join.keys.len()], frame.rows), all));
        }
        let mut pairs = RowPairs::default();
        let mut found = Vec::new();
        for (row, group) in groups.into_iter().enumerate() {
            if pairs.left.len() >= enough {
                return Ok((pairs, row));
            }
            if let Some((groups, all)) = &by_keys
                && has_failed(row)
            {
                pairs.add(budget, row as u32, &all.rows[all.positions(groups[row])])?;
                continue;
            }
            let positions = self.ordered.positions(group);
            let candidates = match &self.intervals {
                Some(intervals) => {
                    let bounds = bounds.each_ref().map(|codes| codes.as_ref().map(|codes| codes[row]));
                    self.search(intervals, positions, bounds, &mut found);
                    &found[..]
                }
                None => &self.ordered.rows[positions],
            };
            pairs.add(budget, row as u32, candidates)?;
            if let Some((all, groups)) = &unordered {
                pairs.add(budget, row as u32, &all.rows[all.positions(groups[row])])?;
            }
        }
        Ok((pairs, frame.rows))
    }

    /// Replaces `found` with the rows at `positions` that may satisfy the comparisons with the codes in `bounds`.
    fn search(
        &self,
        intervals: &Intervals,
        positions: Range<usize>,
        bounds: [Option<u64>; 2],
        found: &mut Vec<u32>,
    ) {
        let [last_start, first_end] = bounds;
        let stops_early = self.stops_early && !bounds.contains(&Some(UNORDERED));
        let least_end = first_end.filter(|code| *code != UNORDERED).unwrap_or(0);
        found.clear();
        for position in intervals.find(positions, last_start.unwrap_or(UNORDERED), least_end) {
            found.push(self.ordered.rows[position]);
            if stops_early && intervals.is_strictly_within(position, last_start, first_end) {
                return;
            }
        }
    }
}

impl KeyGroups {
    /// Groups `rows` by `keys`, which have `count` rows, and keeps their order within each group.
    fn new(
        keys: &[Cow<'_, FrameColumn>],
        count: usize,
        rows: &[u32],
        check: Check<'_>,
    ) -> Result<KeyGroups, Error> {
        let mut table = KeyTable::new(keys.len());
        let mut ids = vec![0; count];
        if !keys.is_empty() {
            let cols = Vec::from_iter(keys.iter().map(Cow::as_ref));
            pace::insert(check, &mut table, &cols, count, |row, id, _| ids[row] = id)?;
        }
        let key_count = table.len().max(1);
        let groups =
            RowGroups::new(&Vec::from_iter(rows.iter().map(|row| ids[*row as usize])), key_count, check)?;
        let mut grouped = KeyGroups { table, starts: vec![0], rows: Vec::with_capacity(rows.len()) };
        for id in 0..key_count as u32 {
            grouped.rows.extend(groups.of(id).iter().map(|at| rows[*at as usize]));
            grouped.starts.push(grouped.rows.len() as u32);
        }
        Ok(grouped)
    }

    /// The group of each of the `rows` of `keys`, or [`NONE`].
    fn find(&self, keys: &[Cow<'_, FrameColumn>], rows: usize) -> Vec<u32> {
        match keys {
            [] => vec![0; rows],
            _ => self.table.find(&Vec::from_iter(keys.iter().map(Cow::as_ref)), rows),
        }
    }

    fn positions(&self, group: u32) -> Range<usize> {
        match group {
            NONE => 0..0,
            _ => self.starts[group as usize] as usize..self.starts[group as usize + 1] as usize,
        }
    }
}

/// The keys of `frame`, followed by one `side` of each equality.
fn key_columns<'f>(
    step: &ConditionStep,
    frame: &'f DataFrame,
    side: fn(Condition) -> VarId,
) -> Result<Vec<Cow<'f, FrameColumn>>, Error> {
    let keys = step.join.keys.iter().map(|var| frame.bound(*var).map(Cow::Borrowed));
    let keys_of = if step.conditions.is_by_value { value_keys } else { equality_keys };
    let equal = step.conditions.equal.iter().map(|it| Ok(keys_of(frame.bound(side(*it))?, frame.rows)));
    keys.chain(equal).collect()
}

/// The codes of one `side` of each of the two comparisons.
fn compared_codes(
    step: &ConditionStep,
    scales: &[Option<Scale>; 2],
    frame: &DataFrame,
    side: fn(Condition) -> VarId,
    check: Check<'_>,
) -> Result<[Option<Vec<u64>>; 2], Error> {
    let codes = |(condition, scale): (Condition, &Scale)| {
        scale.codes(frame.bound(side(condition))?, frame.rows, check)
    };
    let starts = step.conditions.at_most.zip(scales[0].as_ref()).map(codes).transpose()?;
    let ends = step.conditions.at_least.zip(scales[1].as_ref()).map(codes).transpose()?;
    Ok([starts, ends])
}
