//! Facts as columns, in AEVT or AVET order. A scan copies slices, and a search stays within a dense array. Uses about
//! 20 bytes per row.
//!
//! There are two kinds of lines. *Live* lines are the net result of a single source: one line for each fact whose
//! newest event is an assertion. They serve views that include the whole source. *Past* lines are all validity
//! intervals that begin in the source, each with the t that ends it. They serve views that include part of the source.

use std::cmp::Ordering;
use std::ops::Range;

use super::window::LayerWindow;
use crate::datoms::column::{Column, head};
use crate::datoms::gallop::{gallop, seek};
use crate::datoms::id_index::IdIndex;
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn::{self, Plain};
use crate::datoms::value::ValueRef;

/// Below this many lines, a search is as fast as a directory.
const MIN_DIRECTORY_LINES: usize = 64;

/// The lines of an AEVT or AVET run or fold, in index order.
#[derive(Debug)]
pub(crate) struct AttributeColumns {
    /// the first source row
    pub(crate) first: usize,
    /// the source row of each line; if `None`, line `i` is row `first + i`
    pub(crate) rows: Option<Box<[u32]>>,
    /// entities
    pub(crate) e: Box<[u64]>,
    /// relative to the layer's base t
    pub(crate) t: Box<[u32]>,
    /// for past lines: the retraction t, or `u32::MAX` if the run has no retraction
    pub(crate) ended: Option<Box<[u32]>>,
    pub(crate) attributes: Box<[AttributeValues]>,
    /// the minimum `closes_from` over all attributes
    pub(crate) closes_from: u32,
    /// the facts of older sources that the run retracts, with the retraction t
    pub(crate) ended_facts: Option<Box<AttributeColumns>>,
}

/// The lines of one attribute.
#[derive(Debug)]
pub(crate) struct AttributeValues {
    a: u32,
    /// the attribute's range of lines
    pub(crate) at: Range<usize>,
    /// the values, indexed from the attribute's first line
    pub(crate) values: PackedColumn,
    /// the first t at which the run retracts a fact of an older source; `u32::MAX` if it never does
    pub(crate) closes_from: u32,
    /// keyed by entity in AEVT, by reference in AVET
    directory: Option<IdIndex>,
    /// in AEVT: no entity has two lines
    single: bool,
    /// for strings in AVET: the leading bytes, so that a search reads only strings with the same prefix
    heads: Box<[u64]>,
}

/// The lines that are visible in a view.
#[derive(Clone, Copy)]
pub(crate) struct VisibleRows<'a> {
    /// all lines, visible or not
    pub(crate) lines: &'a AttributeColumns,
    /// if set, lines outside this window must be skipped
    pub(crate) part: Option<LayerWindow>,
}

impl<'a> VisibleRows<'a> {
    /// The ended facts of an attribute, if the run has any.
    pub(crate) fn ended_facts(&self, a: u32) -> Option<(&'a AttributeColumns, &'a AttributeValues)> {
        let ended_facts = self.lines.ended_facts.as_deref()?;
        Some((ended_facts, ended_facts.of(a)?))
    }

    /// True if `line` is visible.
    #[inline]
    pub(crate) fn shows(&self, line: usize) -> bool {
        let Some(span) = self.part else { return true };
        let ended = self.lines.ended.as_ref().map_or(u32::MAX, |ended| ended[line]);
        span.lo <= self.lines.t[line] && self.lines.t[line] <= span.hi && span.hi < ended
    }

    /// Counts the visible lines in `lines`, in one pass over two dense arrays.
    pub(crate) fn count(&self, lines: Range<usize>) -> usize {
        let Some(LayerWindow { lo, hi, .. }) = self.part else { return lines.len() };
        let ts = &self.lines.t[lines.clone()];
        match &self.lines.ended {
            None => ts.iter().map(|&t| usize::from((lo <= t) & (t <= hi))).sum(),
            Some(ended) => {
                let rows = ts.iter().zip(&ended[lines]);
                rows.map(|(&t, &end)| usize::from((lo <= t) & (t <= hi) & (hi < end))).sum()
            }
        }
    }

    /// True if, in this view, the run retracts no fact of `a` that an older source holds.
    pub(crate) fn ends_nothing(&self, a: u32, span: &LayerWindow) -> bool {
        self.lines.of(a).is_none_or(|of| span.hi < of.closes_from)
    }

    /// The first visible row in `row..end`, or `end`. `None` unless the run is partly visible and retracts nothing in
    /// older sources within the view, which makes the rows in between safe to skip.
    pub(crate) fn next_shown(&self, row: usize, end: usize) -> Option<usize> {
        self.part.filter(|span| span.hi < self.lines.closes_from)?;
        let line = (self.lines.line_at(row)..self.lines.e.len())
            .find(|line| self.shows(*line) || self.lines.row_of(*line) >= end);
        Some(line.map_or(end, |line| self.lines.row_of(line).min(end)))
    }
}

impl AttributeColumns {
    /// Builds the lines of a fold: one per row, with no retractions of facts in other sources.
    pub(crate) fn of_columns(
        e: Box<[u64]>,
        t: Box<[u32]>,
        ended: Option<Box<[u32]>>,
        mut attributes: Box<[AttributeValues]>,
        index: Index,
    ) -> AttributeColumns {
        attributes.iter_mut().for_each(|of| of.make_shortcuts(&e, index));
        AttributeColumns {
            first: 0,
            rows: None,
            e,
            t,
            ended,
            attributes,
            closes_from: u32::MAX,
            ended_facts: None,
        }
    }

    /// Approximate memory use, in bytes.
    pub(crate) fn weight(&self) -> usize {
        let rows = self.rows.as_ref().map_or(0, |rows| rows.len() * 4);
        let ended = self.ended.as_ref().map_or(0, |ended| ended.len() * 4);
        let of = |of: &AttributeValues| {
            of.values.weight() + of.heads.len() * 8 + of.directory.as_ref().map_or(0, IdIndex::heap_bytes)
        };
        let values: usize = self.attributes.iter().map(of).sum();
        rows + ended + self.e.len() * 12 + values
    }

    /// The lines of an attribute.
    pub(crate) fn of(&self, a: u32) -> Option<&AttributeValues> {
        let at = self.attributes.binary_search_by_key(&a, |lines| lines.a).ok()?;
        Some(&self.attributes[at])
    }

    /// Splits `lines` into one part per attribute.
    pub(crate) fn parts(
        &self,
        lines: Range<usize>,
    ) -> impl Iterator<Item = (u32, &PackedColumn, Range<usize>)> {
        let first = self.attributes.partition_point(|part| part.at.end <= lines.start);
        let parts = self.attributes[first..].iter().take_while(move |part| part.at.start < lines.end);
        parts.filter(|part| !part.at.is_empty()).map(move |part| {
            let (start, end) = (lines.start.max(part.at.start), lines.end.min(part.at.end));
            (part.a, &part.values, start - part.at.start..end - part.at.start)
        })
    }

    /// The first line at or after row `row` of the run.
    pub(crate) fn line_at(&self, row: usize) -> usize {
        match &self.rows {
            None => row.saturating_sub(self.first).min(self.e.len()),
            Some(rows) => rows.partition_point(|&at| (at as usize) < row),
        }
    }

    /// The row of the run that a line was built from.
    pub(crate) fn row_of(&self, line: usize) -> usize {
        self.rows.as_ref().map_or(self.first + line, |rows| rows[line] as usize)
    }
}

impl AttributeValues {
    /// The lines `at` of an attribute that retracts nothing in other sources.
    pub(crate) fn new(a: u32, at: Range<usize>, values: PackedColumn) -> AttributeValues {
        AttributeValues {
            a,
            at,
            values,
            closes_from: u32::MAX,
            directory: None,
            single: false,
            heads: Box::default(),
        }
    }

    /// The attribute id.
    pub(crate) fn number(&self) -> u32 {
        self.a
    }

    pub(crate) fn make_shortcuts(&mut self, e: &[u64], index: Index) {
        self.single = index == Index::Aevt && e[self.at.clone()].is_sorted_by(|x, y| x < y);
        self.directory = match (&self.values, index) {
            _ if self.at.len() < MIN_DIRECTORY_LINES => None,
            (_, Index::Aevt) => IdIndex::of(&e[self.at.clone()]),
            (Plain(Column::Ref(values)), Index::Avet) => IdIndex::of(values),
            _ => None,
        };
        if let (Plain(Column::String(texts)), Index::Avet) = (&self.values, index) {
            self.heads = (0..texts.len()).map(|line| texts.head(line)).collect();
        }
    }

    /// The first line at or after `from` whose value is `>= v` (`> v` with `past`), relative to the attribute's first
    /// line. The lines must be sorted by value. O(log n).
    pub(crate) fn border(&self, from: usize, v: &ValueRef<'_>, past: bool) -> usize {
        let (Plain(Column::String(texts)), ValueRef::String(text), false) =
            (&self.values, v, self.heads.is_empty())
        else {
            return self.values.border(from, v, past);
        };
        let (text, start) = (text.as_bytes(), head(text.as_bytes()));
        let alike = seek(from..texts.len(), |line| self.heads[line] < start);
        let end = seek(alike..texts.len(), |line| self.heads[line] == start);
        seek(alike..end, |line| match texts.bytes(line).cmp(text) {
            Ordering::Less => true,
            Ordering::Equal => past,
            Ordering::Greater => false,
        })
    }

    /// The lines that contain `word`, relative to the attribute's first line. `words` is its sorted entity or reference
    /// column.
    pub(crate) fn rows_of_word(&self, words: &[u64], word: u64) -> Range<usize> {
        if let Some(directory) = &self.directory {
            let Range { start, end } = directory.rows(word);
            return start as usize..end as usize;
        }
        let first = words.partition_point(|other| *other < word);
        first..seek(first..words.len(), |line| words[line] == word)
    }

    /// The lines of `keys`, relative to the attribute's first line, if they are consecutive with one per key. This is
    /// typical of attributes that belong to the same kind of entity.
    pub(crate) fn aligned_with(&self, e: &[u64], keys: &[u64]) -> Option<Range<usize>> {
        let e = &e[self.at.clone()];
        let first = self.rows_of_word(e, *keys.first().filter(|_| self.single)?).start;
        e[first..].starts_with(keys).then_some(first..first + keys.len())
    }

    /// The lines of `words`, as found by [`IdIndex::find`]; `None` without a directory.
    pub(crate) fn find_directly(
        &self,
        words: &[u64],
        first: u32,
        numbers: &mut Vec<u32>,
    ) -> Option<Vec<u32>> {
        let mut lines = Vec::new();
        let range = self.directory.as_ref()?.find(words.iter().copied(), first, numbers, &mut lines);
        Some(range.map_or(lines, Vec::from_iter))
    }

    /// Calls `hit` with the key index and the line (relative to the attribute's first) of every match. `keys` must be
    /// ascending, and the lines sorted by entity.
    pub(crate) fn find_entities(&self, e: &[u64], keys: &[u64], mut hit: impl FnMut(u32, u32)) {
        self.find_words(&e[self.at.clone()], keys, &mut hit);
    }

    fn find_words(&self, lines: &[u64], keys: &[u64], hit: &mut impl FnMut(u32, u32)) {
        let Some(directory) = &self.directory else {
            return find(lines, keys, hit);
        };
        let within = within(lines, keys);
        for (number, key) in (within.start as u32..).zip(&keys[within]) {
            directory.rows(*key).for_each(|line| hit(number, line));
        }
    }

    /// Like `find_entities`, for the values `keys[some]`, which are in index order. The lines must be sorted by value.
    /// Key indexes are relative to `some.start`.
    pub(crate) fn find_values(&self, keys: &Column, some: Range<usize>, mut hit: impl FnMut(u32, u32)) {
        match (&self.values, keys) {
            (Plain(Column::Ref(values)), Column::Ref(keys)) => self.find_words(values, &keys[some], &mut hit),
            (Plain(Column::Long(values)), Column::Long(keys))
            | (Plain(Column::Instant(values)), Column::Instant(keys)) => {
                find(values, &keys[some], &mut hit);
            }
            (_, keys) => {
                let (mut at, first) = (0, some.start);
                for key in some {
                    let wanted = keys.get(key);
                    // The next key may be a duplicate.
                    at = self.border(at, &wanted, false);
                    (at..self.border(at, &wanted, true))
                        .for_each(|line| hit((key - first) as u32, line as u32));
                }
            }
        }
    }
}

/// The range of `keys` between the first and last of `lines`. Both are ascending.
pub(crate) fn within(lines: &[u64], keys: &[u64]) -> Range<usize> {
    let (Some(first), Some(last)) = (lines.first(), lines.last()) else { return 0..0 };
    keys.partition_point(|key| key < first)..keys.partition_point(|key| key <= last)
}

/// Merge-joins the ascending `lines` and `keys`, galloping in whichever is behind.
fn find<X: Ord>(lines: &[X], keys: &[X], hit: &mut impl FnMut(u32, u32)) {
    let (mut at, mut key) = (0, 0);
    while at < lines.len() && key < keys.len() {
        match lines[at].cmp(&keys[key]) {
            Ordering::Less => at = gallop(at + 1..lines.len(), |line| lines[line] < keys[key]),
            Ordering::Greater => key = gallop(key + 1..keys.len(), |key| keys[key] < lines[at]),
            Ordering::Equal => {
                let same = (at..lines.len()).take_while(|line| lines[*line] == keys[key]);
                same.for_each(|line| hit(key as u32, line as u32));
                key += 1;
            }
        }
    }
}
