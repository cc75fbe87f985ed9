//! Finds the intervals that start at or before one code, and end at or after another. A point is an interval too.

use std::ops::Range;

/// Groups of intervals, each sorted by its starts. A *position* is an index into all of them.
pub(super) struct Intervals {
    starts: Vec<u64>,
    /// by position: the greatest end in its group so far
    greatest_ends: Vec<u64>,
    /// a tree of the ends: they are level 0, and each entry above is the greater of two
    levels: Vec<Vec<u64>>,
}

impl Intervals {
    /// `groups` are consecutive ranges of positions.
    pub(super) fn new(
        starts: Vec<u64>,
        ends: Vec<u64>,
        groups: impl Iterator<Item = Range<usize>>,
    ) -> Intervals {
        let mut greatest_ends = ends.clone();
        for group in groups {
            let mut greatest = 0;
            for end in &mut greatest_ends[group] {
                greatest = greatest.max(*end);
                *end = greatest;
            }
        }
        let above = |level: &Vec<u64>| {
            (level.len() > 1).then(|| level.chunks(2).map(|pair| pair[0].max(pair[pair.len() - 1])).collect())
        };
        Intervals { starts, greatest_ends, levels: std::iter::successors(Some(ends), above).collect() }
    }

    /// The positions in `group` that start at or before `last_start` and end at or after `first_end`, descending. Each takes
    /// O(log n), and O(1) if it is next to the previous one.
    pub(super) fn find(
        &self,
        group: Range<usize>,
        last_start: u64,
        first_end: u64,
    ) -> impl Iterator<Item = usize> {
        let mut before =
            group.start + self.starts[group.clone()].partition_point(|start| *start <= last_start);
        std::iter::from_fn(move || {
            if before == group.start || self.greatest_ends[before - 1] < first_end {
                return None;
            }
            before = self.last_reaching(before, first_end);
            Some(before)
        })
    }

    /// Whether the interval at `position` satisfies both bounds with different codes, and so whatever its values are.
    pub(super) fn is_strictly_within(
        &self,
        position: usize,
        last_start: Option<u64>,
        first_end: Option<u64>,
    ) -> bool {
        last_start.is_none_or(|last| self.starts[position] < last)
            && first_end.is_none_or(|first| self.levels[0][position] > first)
    }

    /// The last position before `before` whose end is at least `end`. There must be one.
    fn last_reaching(&self, mut before: usize, end: u64) -> usize {
        let mut level = 0;
        loop {
            match (self.levels[level][before - 1] >= end, level) {
                (true, 0) => return before - 1,
                (true, _) => {
                    level -= 1;
                    before = (2 * before).min(self.levels[level].len());
                }
                (false, _) if before % 2 == 1 => {
                    level += 1;
                    before /= 2;
                }
                (false, _) => before -= 1,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use annals_db::split_mix;

    use super::*;

    #[test]
    fn a_search_finds_the_intervals_that_a_scan_finds() {
        for mut state in annals_seeds::seeds(0..200) {
            let mut below = |n: u64| split_mix::next(&mut state) % n;
            let (split, count) = (below(40) as usize, 40 + below(60) as usize);
            let groups = [0..split, split..count];
            let mut starts = Vec::from_iter((0..count).map(|_| below(50)));
            groups.iter().for_each(|group| starts[group.clone()].sort_unstable());
            let ends = Vec::from_iter(starts.iter().map(|start| start + below(3) * below(4) * below(8)));
            let intervals = Intervals::new(starts.clone(), ends.clone(), groups.iter().cloned());
            for group in &groups {
                let (last_start, first_end) = (below(55), below(70));
                let expected =
                    group.clone().rev().filter(|at| starts[*at] <= last_start && ends[*at] >= first_end);
                assert!(intervals.find(group.clone(), last_start, first_end).eq(expected));
            }
        }
    }
}
