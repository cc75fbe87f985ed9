//! Applies the changes of one run to the result of a lookup in older sources.

use std::cmp::Ordering;

use crate::datoms::gallop::gallop;
use crate::datoms::range::PackedProbe;

impl PackedProbe {
    /// These rows without `ended` and with `added`. All three must be sorted by key, then by value or entity.
    pub(super) fn patched(mut self, ended: &PackedProbe, added: PackedProbe) -> PackedProbe {
        let dropped = self.rows_of(ended);
        if added.input.is_empty() {
            if !dropped.is_empty() {
                self.drop_rows(&dropped);
            }
            return self;
        }
        if dropped.len() == self.input.len() {
            return added;
        }
        // Changes can be as frequent as every other row, and one gather is then faster than copying each stretch.
        let order = self.interleaved(&dropped, &added);
        self.extend(&added, 0..added.input.len());
        let pick = |column: &[u64]| match column {
            [] => Vec::new(),
            _ => order.iter().map(|&row| column[row as usize]).collect(),
        };
        PackedProbe {
            input: order.iter().map(|&row| self.input[row as usize]).collect(),
            e: pick(&self.e),
            t: pick(&self.t),
            v: if self.e.is_empty() { self.v.gather(&order) } else { self.v },
        }
    }

    /// The rows that equal a row of `facts`, ascending.
    fn rows_of(&self, facts: &PackedProbe) -> Vec<u32> {
        let (mut found, mut row) = (Vec::with_capacity(facts.input.len()), 0);
        for fact in 0..facts.input.len() {
            let order;
            (row, order) = self.seek_row(row, (facts, fact));
            if order.is_eq() {
                found.push(row as u32);
                row += 1;
            }
        }
        found
    }

    /// The rows of the result in order, without `dropped`. Those of `added` are numbered after these.
    fn interleaved(&self, dropped: &[u32], added: &PackedProbe) -> Vec<u32> {
        let rows = self.input.len();
        let mut order = Vec::with_capacity(rows + added.input.len());
        let mut dropped = dropped.iter().copied().peekable();
        let mut keep = |order: &mut Vec<u32>, mut from: u32, to: u32| {
            while let Some(skipped) = dropped.next_if(|skipped| *skipped < to) {
                order.extend(from..skipped);
                from = skipped + 1;
            }
            order.extend(from..to);
        };
        let (mut row, mut next) = (0, 0);
        while next < added.input.len() {
            let (to, _) = self.seek_row(row, (added, next));
            keep(&mut order, row as u32, to as u32);
            let end = if to == rows { added.input.len() } else { added.before(next, (self, to)) };
            order.extend((rows + next) as u32..(rows + end) as u32);
            (row, next) = (to, end);
        }
        keep(&mut order, row as u32, rows as u32);
        order
    }

    /// The first row from `from` on that is not less than a row of another result, and how it compares with that row.
    #[inline]
    fn seek_row(&self, from: usize, other: (&PackedProbe, usize)) -> (usize, Ordering) {
        let (rows, key) = (self.input.len(), other.0.input[other.1]);
        let compare = |row: usize| if row < rows { self.cmp_row(row, other) } else { Ordering::Greater };
        let first = gallop(from..rows, |row| self.input[row] < key);
        match compare(first) {
            Ordering::Less => {
                let row = gallop(first + 1..rows, |row| compare(row).is_lt());
                (row, compare(row))
            }
            order => (first, order),
        }
    }
}
