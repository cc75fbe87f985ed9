//! Searches in a leaf. Entities and integer values are found through a [`KeyIndex`], other values by binary search.

use std::cmp::Ordering;
use std::ops::Range as Rows;
use std::sync::Arc;

use super::{AttrStream, LEAF_GROUP, Leaf, RowPlaces};
use crate::datoms::datom::DatomRef;
use crate::datoms::gallop::{gallop, search, seek};
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::order::Index;
use crate::datoms::range::Range;
use crate::datoms::value::{ValueRef, ValueType};
use crate::segment::boundary::Boundary;
use crate::segment::key_index::{IntegerKey, KeyIndex};
use crate::segment::packed::PackedIntegers;
use crate::segment::selection::Selection;
use crate::segment::sep::Edge;

/// The integers by which some rows of a leaf are sorted, with their index.
pub(crate) struct SortedKeys<'a> {
    index: &'a KeyIndex,
    column: &'a PackedIntegers,
    first_row: usize,
}

impl SortedKeys<'_> {
    /// The rows of `key`. If it has none, the empty range where they would be.
    #[inline]
    pub(crate) fn rows(&self, key: impl IntegerKey) -> Rows<usize> {
        self.in_leaf(self.index.rows(self.column, key.signed()))
    }

    /// Returns the rows of the ascending `keys`, and appends the key number of each, counted from `first`, to
    /// `numbers`. Overwrites `buffer`.
    #[inline]
    pub(crate) fn find<'b>(
        &self,
        keys: &[impl IntegerKey],
        first: u32,
        numbers: &mut Vec<u32>,
        buffer: &'b mut Vec<u32>,
    ) -> Selection<'b> {
        buffer.clear();
        if let Some(rows) = self.index.find(self.column, keys, first, numbers, buffer) {
            return Selection::Range(self.in_leaf(rows));
        }
        if self.first_row > 0 {
            buffer.iter_mut().for_each(|row| *row += self.first_row as u32);
        }
        Selection::list(buffer)
    }

    #[inline]
    fn in_leaf(&self, rows: Rows<u32>) -> Rows<usize> {
        self.first_row + rows.start as usize..self.first_row + rows.end as usize
    }
}

impl Leaf {
    /// The rows of `a` in a leaf of AEVT or AVET; empty if it is absent.
    #[must_use]
    pub fn attr_rows(&self, a: AttrId) -> Rows<usize> {
        debug_assert!(self.index != Index::Eavt);
        match self.ids.binary_search(&a) {
            Ok(at) => self.attributes[at].rows(),
            Err(at) => {
                let start = self.attributes.get(at).map_or(self.len, |stream| stream.rows().start);
                start..start
            }
        }
    }

    /// The first row of `rows` whose entity is not below `e`; `rows` must be ascending by entity (a whole EAVT leaf,
    /// one attribute's rows of an AEVT leaf). Gallops from the front, so a forward pass over sorted keys costs O(log
    /// gap).
    #[must_use]
    pub fn seek_e(&self, rows: Rows<usize>, e: EntityId) -> usize {
        gallop(rows, |i| self.e(i) < e)
    }

    /// The number of rows before `edge`. O(log n).
    #[must_use]
    pub fn position(&self, edge: &Edge<'_>) -> usize {
        self.rows_before(None, &edge.boundary(self.index))
    }

    /// The rows inside `range`, which must be of this leaf's index. O(log n).
    #[must_use]
    pub fn rows(&self, range: &Range) -> Rows<usize> {
        debug_assert_eq!(range.index, self.index);
        let (start, end) = Edge::of(range);
        if let (Some(start @ Edge { after: false, .. }), Some(Edge { key, after: true })) = (&start, &end) {
            // Keys are equal if their values are identical, whatever their scale.
            let boundary = start.boundary(self.index);
            if boundary.ignores_scale() && start.key == *key {
                return self.prefix_rows(None, &boundary);
            }
        }
        let start = start.map_or(0, |edge| self.position(&edge));
        let end = end.map_or(self.len, |edge| self.rows_before(Some(start), &edge.boundary(self.index)));
        start..end.max(start)
    }

    /// The rows that have the prefix of `start`. If there are none, the empty range where they would be. `from` is a
    /// row at or shortly before them, if one is known.
    pub(crate) fn prefix_rows(&self, from: Option<usize>, start: &Boundary<'_>) -> Rows<usize> {
        let (rows, all_match) = self.candidates(start);
        if all_match {
            return rows;
        }
        let first = self.search(rows.clone(), from, start);
        first..gallop(first..rows.end, |i| self.cmp_prefix(i, start).is_eq())
    }

    fn rows_before(&self, from: Option<usize>, boundary: &Boundary<'_>) -> usize {
        match self.candidates(boundary) {
            (rows, true) if boundary.after => rows.end,
            (rows, true) => rows.start,
            (rows, false) => self.search(rows, from, boundary),
        }
    }

    /// The first of `rows` after `boundary`. If `from` is given, the search starts there.
    fn search(&self, rows: Rows<usize>, from: Option<usize>, boundary: &Boundary<'_>) -> usize {
        let before = |i: usize| match self.cmp_prefix(i, boundary) {
            Ordering::Equal => boundary.after,
            order => order.is_lt(),
        };
        match from {
            Some(from) => seek(from.clamp(rows.start, rows.end)..rows.end, before),
            None => search(rows, before),
        }
    }

    /// The rows that can have the prefix of `boundary`, and whether all of them do. Compares no values.
    #[inline]
    fn candidates(&self, boundary: &Boundary<'_>) -> (Rows<usize>, bool) {
        let Boundary { e, a, v, .. } = *boundary;
        if self.index == Index::Eavt {
            let Some(e) = e else { return (0..self.len, true) };
            let index = self.entities.get(&self.e, 0..self.len, 1, || self.report_growth());
            let Some(index) = index else { return (0..self.len, false) };
            let rows = SortedKeys { index, column: &self.e, first_row: 0 }.rows(e);
            return a.map_or((rows.clone(), true), |a| (self.rows_with(AttrId(a), rows), v.is_none()));
        }
        let Some(a) = a.map(AttrId) else { return (0..self.len, true) };
        let (rows, all_match) = match (self.index, e, v) {
            (Index::Aevt, Some(e), _) => (self.sorted_entities(a, 1).map(|keys| keys.rows(e)), v.is_none()),
            (Index::Avet, _, Some(v)) => (self.integer_rows(a, v), e.is_none()),
            _ => return (self.attr_rows(a), true),
        };
        rows.map_or_else(|| (self.attr_rows(a), false), |rows| (rows, all_match))
    }

    /// The rows of `a` among the rows of one entity in a leaf of EAVT.
    fn rows_with(&self, a: AttrId, rows: Rows<usize>) -> Rows<usize> {
        let id = |i: usize| match &self.places {
            RowPlaces::Scattered { codes, .. } => self.ids[codes.get(i) as usize],
            _ => self.ids[0],
        };
        let start = search(rows.clone(), |i| id(i) < a);
        start..gallop(start..rows.end, |i| id(i) == a)
    }

    #[inline]
    fn integer_rows(&self, a: AttrId, v: ValueRef<'_>) -> Option<Rows<usize>> {
        let key = match v {
            ValueRef::Long(x) | ValueRef::Instant(x) => x,
            ValueRef::Ref(x) => x.0.signed(),
            _ => return None,
        };
        Some(self.sorted_values(a, v.value_type(), 1)?.rows(key))
    }

    /// The entities of `a` in a leaf of AEVT, unless this many `keys` do not justify their index yet.
    #[inline]
    pub(crate) fn sorted_entities(&self, a: AttrId, keys: usize) -> Option<SortedKeys<'_>> {
        let stream = self.stream(a).filter(|_| self.index == Index::Aevt)?;
        let index = stream.keys.get(&self.e, stream.rows(), keys, || self.report_growth())?;
        Some(SortedKeys { index, column: &self.e, first_row: stream.rows().start })
    }

    /// The same for the values of `a` in a leaf of AVET, if they are integers of type `ty`.
    #[inline]
    pub(crate) fn sorted_values(&self, a: AttrId, ty: ValueType, keys: usize) -> Option<SortedKeys<'_>> {
        let stream = self.stream(a).filter(|_| self.index == Index::Avet)?;
        let (_, column) = stream.values.integers().filter(|(own, _)| *own == ty)?;
        let index = stream.keys.get(column, 0..stream.rows.len(), keys, || self.report_growth())?;
        Some(SortedKeys { index, column, first_row: stream.rows().start })
    }

    #[inline(always)]
    pub(super) fn stream(&self, a: AttrId) -> Option<&AttrStream> {
        match *self.ids {
            [only] => self.attributes.first().filter(|_| only == a),
            _ => Some(&self.attributes[self.ids.binary_search(&a).ok()?]),
        }
    }

    /// Reads the memory that a lookup of `keys[i]` in `leaves[i]` will need. The processor overlaps the cache misses of
    /// these short loops, whereas the lookups would wait for them one after the other.
    pub(crate) fn preload(leaves: &[Arc<Leaf>], a: AttrId, keys: &[i64; LEAF_GROUP]) {
        let (mut found, mut bits) = ([None; LEAF_GROUP], 0);
        for ((leaf, key), found) in leaves.iter().zip(keys).zip(&mut found) {
            let Some(stream) = leaf.stream(a) else { continue };
            let Some(index) = stream.keys.built() else { continue };
            let column = match stream.values.integers() {
                Some((_, values)) if leaf.index == Index::Avet => values,
                _ => &leaf.e,
            };
            *found = Some((stream, index.rows(column, *key).start));
        }
        for (leaf, found) in leaves.iter().zip(&found) {
            let Some((stream, row)) = *found else { continue };
            let row = row.min(stream.rows.end - stream.rows.start - 1) as usize;
            bits ^= match leaf.index {
                Index::Avet => leaf.e.get(stream.rows().start + row),
                _ => stream.values.touch(row),
            };
        }
        std::hint::black_box(bits);
    }

    /// Compares the `[e a v]` of row `i` with that of `row`, in index order.
    pub(crate) fn cmp_row(&self, i: usize, row: &DatomRef<'_>) -> Ordering {
        let (e, a, v) = (Some(row.e.0), Some(row.a.0), Some(row.v));
        self.cmp_components(i, &Boundary { index: self.index, e, a, v, after: false }, false)
    }

    /// Compares row `i` with the prefix of `boundary`.
    #[inline]
    pub(crate) fn cmp_prefix(&self, i: usize, boundary: &Boundary<'_>) -> Ordering {
        self.cmp_components(i, boundary, boundary.ignores_scale())
    }

    /// Decodes only the components that decide the order.
    #[inline]
    fn cmp_components(&self, i: usize, key: &Boundary<'_>, ignore_scale: bool) -> Ordering {
        let e = || key.e.map(|e| self.e(i).0.cmp(&e));
        let a = || key.a.map(|a| self.a(i).0.cmp(&a));
        let v = || key.v.as_ref().map(|v| self.cmp_value(i, v, ignore_scale));
        let end = || Ordering::Equal;
        match self.index {
            Index::Eavt => by(e(), || by(a(), || by(v(), end))),
            Index::Aevt => by(a(), || by(e(), || by(v(), end))),
            Index::Avet => by(a(), || by(v(), || by(e(), end))),
        }
    }

    fn cmp_value(&self, i: usize, v: &ValueRef<'_>, ignore_scale: bool) -> Ordering {
        let (code, position) = self.place(i);
        self.attributes[code].values.cmp_value(position, v, ignore_scale)
    }
}

/// Compares by one component of a prefix, then by the next on a tie. Components after a missing one are ignored.
#[inline]
fn by(order: Option<Ordering>, next: impl FnOnce() -> Ordering) -> Ordering {
    match order {
        Some(Ordering::Equal) => next(),
        order => order.unwrap_or(Ordering::Equal),
    }
}
