//! Facts as columns, in AEVT or AVET order. A scan copies slices, and a search stays within a dense array. Uses about
//! 20 bytes per row.
//!
//! There are two kinds of lines. *Live* lines are the net result of a single source: one line for each fact whose
//! newest event is an assertion. They serve views that include the whole source. *Past* lines are all validity
//! intervals that begin in the source, each with the t that ends it. They serve views that include part of the source.

use std::cmp::Ordering;
use std::ops::Range;

use super::entity_directory::EntityDirectory;
use super::window::LayerWindow;
use crate::datoms::column::{Column, head};
use crate::datoms::gallop::{gallop, seek};
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn::{self, Plain};
use crate::datoms::value::ValueRef;

/// Lines of a run or a leaf of AEVT or AVET, in its order: those of a run are of one attribute.
#[derive(Debug)]
pub(crate) struct AttributeColumns {
    /// the first row that they were made of
    pub(crate) first: usize,
    /// the row that each line is; `None`: line `i` is row `first + i`
    pub(crate) rows: Option<Box<[u32]>>,
    /// entities
    pub(crate) e: Box<[u64]>,
    /// relative to the base of the layer
    pub(crate) t: Box<[u32]>,
    /// of past lines: what ends them, `u32::MAX` for nothing in the run
    pub(crate) ended: Option<Box<[u32]>>,
    pub(crate) attributes: Box<[AttributeValues]>,
    /// the least of the attributes
    pub(crate) closes_from: u32,
    /// the facts of older sources that the run ends, and when
    pub(crate) ended_facts: Option<Box<AttributeColumns>>,
}

/// The lines of one attribute.
#[derive(Debug)]
pub(crate) struct AttributeValues {
    a: u32,
    /// which lines they are
    pub(crate) at: Range<usize>,
    /// their values, from 0
    pub(crate) values: PackedColumn,
    /// from this t on the run ends facts that older sources have; `u32::MAX` for never
    pub(crate) closes_from: u32,
    /// of entities in AEVT, of references in AVET
    directory: Option<EntityDirectory>,
    /// in AEVT: no entity has two lines
    single: bool,
    /// of texts in AVET the first bytes: a search reads only those that begin alike
    heads: Box<[u64]>,
}

/// Lines as a view sees them.
#[derive(Clone, Copy)]
pub(crate) struct VisibleRows<'a> {
    /// all of them
    pub(crate) lines: &'a AttributeColumns,
    /// those that it does not show must be passed over
    pub(crate) part: Option<LayerWindow>,
}

impl<'a> VisibleRows<'a> {
    /// The ended facts of an attribute, if the run has some.
    pub(crate) fn ended_facts(&self, a: u32) -> Option<(&'a AttributeColumns, &'a AttributeValues)> {
        let ended_facts = self.lines.ended_facts.as_deref()?;
        Some((ended_facts, ended_facts.of(a)?))
    }

    /// True when the view shows line number `line`.
    #[inline]
    pub(crate) fn shows(&self, line: usize) -> bool {
        let Some(span) = self.part else { return true };
        let ended = self.lines.ended.as_ref().map_or(u32::MAX, |ended| ended[line]);
        span.lo <= self.lines.t[line] && self.lines.t[line] <= span.hi && span.hi < ended
    }

    /// How many of some lines the view shows. A pass over two dense arrays.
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

    /// True when nothing in the run ends what older sources show to the view of this attribute.
    pub(crate) fn ends_nothing(&self, a: u32, span: &LayerWindow) -> bool {
        self.lines.of(a).is_none_or(|of| span.hi < of.closes_from)
    }

    /// The first row at or after `row` (before `end`) that the view shows, where it shows a part and all of it by
    /// itself: the rows between matter to nobody.
    pub(crate) fn next_shown(&self, row: usize, end: usize) -> Option<usize> {
        self.part.filter(|span| span.hi < self.lines.closes_from)?;
        let line = (self.lines.line_at(row)..self.lines.e.len())
            .find(|line| self.shows(*line) || self.lines.row_of(*line) >= end);
        Some(line.map_or(end, |line| self.lines.row_of(line).min(end)))
    }
}

impl AttributeColumns {
    /// Lines of rows that end nothing elsewhere, all of them: what a leaf has.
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

    /// Bytes they occupy in memory, about.
    pub(crate) fn weight(&self) -> usize {
        let rows = self.rows.as_ref().map_or(0, |rows| rows.len() * 4);
        let ended = self.ended.as_ref().map_or(0, |ended| ended.len() * 4);
        let of = |of: &AttributeValues| {
            of.values.weight() + of.heads.len() * 8 + of.directory.as_ref().map_or(0, EntityDirectory::weight)
        };
        let values: usize = self.attributes.iter().map(of).sum();
        rows + ended + self.e.len() * 12 + values
    }

    /// The lines of an attribute.
    pub(crate) fn of(&self, a: u32) -> Option<&AttributeValues> {
        let at = self.attributes.binary_search_by_key(&a, |lines| lines.a).ok()?;
        Some(&self.attributes[at])
    }

    /// Parts of `lines`, one an attribute.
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

    /// The row of the run that a line is.
    pub(crate) fn row_of(&self, line: usize) -> usize {
        self.rows.as_ref().map_or(self.first + line, |rows| rows[line] as usize)
    }
}

impl AttributeValues {
    /// The lines `at` of an attribute that ends nothing elsewhere.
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

    /// Which attribute.
    pub(crate) fn number(&self) -> u32 {
        self.a
    }

    pub(crate) fn make_shortcuts(&mut self, e: &[u64], index: Index) {
        self.single = index == Index::Aevt && e[self.at.clone()].is_sorted_by(|x, y| x < y);
        self.directory = match (&self.values, index) {
            (_, Index::Aevt) => EntityDirectory::new(&e[self.at.clone()]),
            (Plain(Column::Ref(values)), Index::Avet) => EntityDirectory::new(values),
            _ => None,
        };
        if let (Plain(Column::String(texts)), Index::Avet) = (&self.values, index) {
            self.heads = (0..texts.len()).map(|line| texts.head(line)).collect();
        }
    }

    /// The first line (from the attribute's first) from `from` on whose value does not come before `v`; with `past`,
    /// that comes after it. The attribute's lines must be in the order of values. O(log n).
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

    /// The lines (from the attribute's first) of a word of `words`, which are its entities or references and ascend.
    pub(crate) fn rows_of_word(&self, words: &[u64], word: u64) -> Range<usize> {
        if let Some(directory) = &self.directory {
            let Range { start, end } = directory.lines(word);
            return start as usize..end as usize;
        }
        let first = words.partition_point(|other| *other < word);
        first..seek(first..words.len(), |line| words[line] == word)
    }

    /// The lines (from the attribute's first) of `keys`, if they are neighbours, one for each. That is how the attributes
    /// of one kind of entity lie beside one another.
    pub(crate) fn aligned_with(&self, e: &[u64], keys: &[u64]) -> Option<Range<usize>> {
        let e = &e[self.at.clone()];
        let first = self.rows_of_word(e, *keys.first().filter(|_| self.single)?).start;
        e[first..].starts_with(keys).then_some(first..first + keys.len())
    }

    /// See [`EntityDirectory::find`]; `None` without a directory.
    pub(crate) fn find_directly(
        &self,
        words: &[u64],
        first: u32,
        numbers: &mut Vec<u32>,
    ) -> Option<Vec<u32>> {
        let directory = self.directory.as_ref()?;
        Some(if self.single {
            directory.find::<1>(words, first, numbers)
        } else {
            directory.find::<8>(words, first, numbers)
        })
    }

    /// Calls `hit` with the number of each key and each of its lines (from the attribute's first). `keys` ascend; the
    /// attribute's lines must be in the order of entities.
    pub(crate) fn find_entities(&self, e: &[u64], keys: &[u64], mut hit: impl FnMut(u32, u32)) {
        self.find_words(&e[self.at.clone()], keys, &mut hit);
    }

    fn find_words(&self, lines: &[u64], keys: &[u64], hit: &mut impl FnMut(u32, u32)) {
        let Some(directory) = &self.directory else {
            return find(lines, keys, hit);
        };
        let within = within(lines, keys);
        for (number, key) in (within.start as u32..).zip(&keys[within]) {
            directory.lines(*key).for_each(|line| hit(number, line));
        }
    }

    /// The same for values, ascending in index order, of which only `some` are sought; the attribute's lines must be in
    /// the order of values. Keys are numbered from the first of `some`.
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
                    // The next key may be the same.
                    at = self.border(at, &wanted, false);
                    (at..self.border(at, &wanted, true))
                        .for_each(|line| hit((key - first) as u32, line as u32));
                }
            }
        }
    }
}

/// Those of `keys` that lie between the first and the last of `lines`. Both ascend.
pub(crate) fn within(lines: &[u64], keys: &[u64]) -> Range<usize> {
    let (Some(first), Some(last)) = (lines.first(), lines.last()) else { return 0..0 };
    keys.partition_point(|key| key < first)..keys.partition_point(|key| key <= last)
}

/// Passes forward through `lines` and `keys`, which ascend, in each as far as the other is ahead.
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
