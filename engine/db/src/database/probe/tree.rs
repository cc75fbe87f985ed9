//! Batched lookups in a tree: leaf by leaf, or key by key where several sources must be merged.

use std::ops::Range as Rows;
use std::sync::Arc;

use smallvec::SmallVec;

use super::ahead::LookupAhead;
use super::source::{LookupKey, LookupKeys};
use crate::Result;
use crate::attribute_columns::{EndedFacts, Window};
use crate::datoms::column::Column;
use crate::datoms::gallop::{gallop, seek};
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::order::Index;
use crate::datoms::range::PackedProbe;
use crate::datoms::value::{ValueRef, ValueType};
use crate::scan::tree::TreeRole;
use crate::segment::boundary::Boundary;
use crate::segment::key_index::IntegerKey;
use crate::segment::leaf::LEAF_GROUP;
use crate::segment::selection::Selection;
use crate::segment::{Leaf, Tree};

/// With up to this many keys in a leaf, each is found by binary search instead of from the previous one.
const FEW_KEYS: usize = 4;

/// The rows of one attribute in one tree. Only the leaves of the current key are held.
pub(super) struct TreeSource<'a> {
    tree: &'a Tree,
    ahead: &'a LookupAhead<'a>,
    /// the number of the tree in `ahead`
    number: usize,
    a: AttrId,
    /// the position in the tree of the first leaf held
    first: usize,
    /// the leaves that the current key spans, each with the rows of the key
    hits: SmallVec<(Arc<Leaf>, Rows<usize>), 1>,
    pub(super) clear: bool,
    /// the visibility of a row depends only on that row
    pub(super) simple: bool,
    /// simple, because it has no visible rows and only retracts facts of older levels
    pub(super) closes: bool,
    pub(super) window: Window,
}

/// The next few leaves that a lookup reads.
#[derive(Default)]
struct LeafGroup {
    len: usize,
    positions: [usize; LEAF_GROUP],
    /// for each leaf, the keys that it may contain
    keys: [Rows<usize>; LEAF_GROUP],
    /// the first key and the first leaf that the next group may have
    next_key: usize,
    next_leaf: usize,
}

impl LeafGroup {
    /// Moves to the next leaves, for `count` keys. `start` returns the position before the rows of a key.
    fn advance<'k>(&mut self, tree: &Tree, count: usize, start: impl Fn(usize) -> Boundary<'k>) {
        self.len = 0;
        while self.len < LEAF_GROUP && self.next_key < count && self.next_leaf < tree.entries().len() {
            let first = self.next_key;
            let at = tree.leaf_from(self.next_leaf, &start(first));
            // The keys from `next` to `end` are in this leaf and may continue in the next one.
            let next = seek(first..count, |i| !tree.starts_before(at + 1, &start(i).end()));
            let end = gallop(next..count, |i| !tree.ends_before(at, &start(i)));
            (self.positions[self.len], self.keys[self.len]) = (at, first..end);
            (self.len, self.next_key, self.next_leaf) = (self.len + 1, next, at + 1);
        }
    }

    /// The first key of each leaf, if the keys are entities or references.
    fn first_integers(&self, keys: &LookupKeys<'_>) -> Option<[i64; LEAF_GROUP]> {
        let all: &[u64] = match keys {
            LookupKeys::Entities(entities) => entities,
            LookupKeys::Values(values) => match &**values {
                Column::Ref(refs) => refs,
                _ => return None,
            },
        };
        Some(std::array::from_fn(|i| all[self.keys[i].start].signed()))
    }
}

impl<'a> TreeSource<'a> {
    pub(super) fn open(
        ahead: &'a LookupAhead<'a>,
        number: usize,
        a: AttrId,
        window: &Window,
    ) -> TreeSource<'a> {
        let (tree, role) = ahead.trees[number];
        let span = tree.span();
        let shown = window.lo <= span.added_min.0 && span.added_max.0 <= window.hi;
        let clear = role == TreeRole::Current && !window.careful && shown;
        let closes = role == TreeRole::Closing && !window.careful && span.ended_max.0 <= window.hi;
        let simple = closes || (role != TreeRole::Closing && !window.careful);
        TreeSource {
            tree,
            ahead,
            number,
            a,
            first: 0,
            hits: SmallVec::new(),
            clear,
            simple,
            closes,
            window: *window,
        }
    }

    /// Looks up all keys in a simple tree, one leaf at a time.
    pub(super) fn find_all(
        &self,
        keys: &LookupKeys<'_>,
        with_t: bool,
        probe: &mut PackedProbe,
    ) -> Result<()> {
        if self.closes {
            return Ok(());
        }
        // Duplicate keys that span two leaves are returned in leaf order, not key order.
        let (mut in_order, mut buffer, mut shown) = (true, Vec::new(), Vec::new());
        self.each_leaf(keys, |at, leaf, some| {
            in_order &= probe.input.last().is_none_or(|last| *last as usize <= some.start);
            if some.start == 0 && some.end < keys.len() {
                reserve(keys, probe);
            }
            let mut rows = self.find_in(leaf, keys, some, &mut probe.input, &mut buffer);
            if !self.clear && (leaf.is_history() || !self.tree.covers(at, &self.window)) {
                self.keep_shown(leaf, &rows, &mut probe.input, &mut shown);
                rows = Selection::list(&shown);
            }
            if rows.len() == 0 {
                return;
            }
            match keys {
                LookupKeys::Entities(_) => leaf.values_into(&rows, &mut probe.v),
                LookupKeys::Values(_) => leaf.entities_into(&rows, &mut probe.e),
            }
            if with_t {
                leaf.times_into(&rows, &mut probe.t);
            }
        })?;
        if !in_order {
            probe.sort();
        }
        Ok(())
    }

    /// Overwrites `shown` with the visible ones of `rows`, and removes the others from the end of `numbers`.
    fn keep_shown(&self, leaf: &Leaf, rows: &Selection<'_>, numbers: &mut Vec<u32>, shown: &mut Vec<u32>) {
        let (first, mut read, mut count) = (numbers.len() - rows.len(), 0, 0);
        shown.resize(rows.len(), 0);
        rows.for_each(|row| {
            (numbers[first + count], shown[count]) = (numbers[first + read], row as u32);
            read += 1;
            count += usize::from(leaf.is_shown(row, &self.window));
        });
        numbers.truncate(first + count);
        shown.truncate(count);
    }

    /// Collects the facts of `keys` that a closing tree retracts, and returns the key index of each.
    pub(super) fn ended_facts(&self, keys: &LookupKeys<'_>, facts: &mut EndedFacts) -> Result<Vec<u32>> {
        let mut found = Vec::new();
        self.each_row(keys, |key, leaf, row| {
            found.push(key);
            facts.push_with(
                leaf.e(row).0,
                |values| leaf.v_into(row, values),
                leaf.ended(row).map_or(0, |t| t.0),
            );
        })?;
        Ok(found)
    }

    /// Calls `visit` for every row of every key, visible or not, leaf by leaf.
    pub(super) fn each_row(
        &self,
        keys: &LookupKeys<'_>,
        mut visit: impl FnMut(u32, &Leaf, usize),
    ) -> Result<()> {
        let (mut numbers, mut buffer) = (Vec::new(), Vec::new());
        self.each_leaf(keys, |_, leaf, some| {
            numbers.clear();
            let mut next = 0;
            self.find_in(leaf, keys, some, &mut numbers, &mut buffer).for_each(|row| {
                visit(numbers[next], leaf, row);
                next += 1;
            });
        })
    }

    /// Calls `visit` with the position of each leaf that may contain some of `keys`, the leaf, and those keys.
    fn each_leaf(
        &self,
        keys: &LookupKeys<'_>,
        mut visit: impl FnMut(usize, &Leaf, Rows<usize>),
    ) -> Result<()> {
        let (mut group, mut leaves) = (LeafGroup::default(), SmallVec::new());
        while group.next_key < keys.len() && group.next_leaf < self.tree.entries().len() {
            self.advance(&mut group, keys);
            leaves.clear();
            self.tree
                .load(&group.positions[..group.len], &mut leaves, |at| self.ahead.advance(self.number, at))?;
            if group.len > 2
                && let Some(integers) = group.first_integers(keys)
            {
                Leaf::preload(&leaves, self.a, &integers);
            }
            for (i, leaf) in leaves.iter().enumerate() {
                visit(group.positions[i], leaf, group.keys[i].clone());
            }
        }
        Ok(())
    }

    /// Moves `group` to the next leaves. The most common kinds of keys get their own copy of the search.
    fn advance(&self, group: &mut LeafGroup, keys: &LookupKeys<'_>) {
        let (a, count) = (Some(self.a.0), keys.len());
        if let LookupKeys::Entities(entities) = keys {
            let entities = &**entities;
            let start =
                |i: usize| Boundary { index: Index::Aevt, e: Some(entities[i]), a, v: None, after: false };
            group.advance(self.tree, count, start);
        } else if let LookupKeys::Values(values) = keys
            && let Column::Ref(refs) = &**values
        {
            let v = |i: usize| Some(ValueRef::Ref(EntityId(refs[i])));
            group.advance(self.tree, count, |i| Boundary {
                index: Index::Avet,
                e: None,
                a,
                v: v(i),
                after: false,
            });
        } else {
            group.advance(self.tree, count, |i| self.start_of(&keys.wanted(i)));
        }
    }

    /// The position before the rows of `key`.
    #[inline]
    fn start_of<'k>(&self, key: &LookupKey<'k>) -> Boundary<'k> {
        Boundary { index: self.tree.index(), e: key.e, a: Some(self.a.0), v: key.v, after: false }
    }

    /// Returns the rows of `keys[some]` in `leaf`, and appends the key index of each to `numbers`. Overwrites `buffer`.
    #[inline]
    fn find_in<'b>(
        &self,
        leaf: &Leaf,
        keys: &LookupKeys<'_>,
        some: Rows<usize>,
        numbers: &mut Vec<u32>,
        buffer: &'b mut Vec<u32>,
    ) -> Selection<'b> {
        let (first, count) = (some.start as u32, some.len());
        let (sorted, unsigned, signed): (_, &[u64], &[i64]) = match keys {
            LookupKeys::Entities(keys) => (leaf.sorted_entities(self.a, count), keys, &[]),
            LookupKeys::Values(values) => match &**values {
                Column::Ref(keys) => (leaf.sorted_values(self.a, ValueType::Ref, count), keys, &[]),
                Column::Long(keys) => (leaf.sorted_values(self.a, ValueType::Long, count), &[], keys),
                Column::Instant(keys) => (leaf.sorted_values(self.a, ValueType::Instant, count), &[], keys),
                _ => (None, &[], &[]),
            },
        };
        match sorted {
            Some(sorted) if signed.is_empty() => sorted.find(&unsigned[some], first, numbers, buffer),
            Some(sorted) => sorted.find(&signed[some], first, numbers, buffer),
            None => self.search_in(leaf, keys, some, numbers, buffer),
        }
    }

    /// As [`TreeSource::find_in`], for keys that the leaf has no index for.
    fn search_in<'b>(
        &self,
        leaf: &Leaf,
        keys: &LookupKeys<'_>,
        mut some: Rows<usize>,
        numbers: &mut Vec<u32>,
        buffer: &'b mut Vec<u32>,
    ) -> Selection<'b> {
        let start = |i: usize| self.start_of(&keys.wanted(i));
        let (mut from, is_single) = ((some.len() > FEW_KEYS).then_some(0), some.len() == 1);
        buffer.clear();
        while let Some(i) = some.next() {
            let rows = leaf.prefix_rows(from, &start(i));
            numbers.extend(std::iter::repeat_n(i as u32, rows.len()));
            if is_single {
                return Selection::Range(rows);
            }
            if rows.start == leaf.len() {
                break;
            }
            if rows.is_empty() {
                // A newer level has few rows relative to the number of keys.
                some.start = gallop(some.clone(), |i| leaf.cmp_prefix(rows.start, &start(i)).is_gt());
            }
            from = from.and(Some(rows.start));
            buffer.extend(rows.map(|row| row as u32));
        }
        Selection::list(buffer)
    }

    /// Advances to the rows of `key`, which must not be less than the previous key, and returns their count.
    pub(super) fn seek(&mut self, key: &LookupKey<'_>) -> Result<usize> {
        if self.tree.entries().is_empty() {
            return Ok(0);
        }
        let start = self.start_of(key);
        let first = self.tree.leaf_from(self.first, &start);
        let mut held = std::mem::take(&mut self.hits).into_iter().nth(first - self.first);
        self.first = first;
        let (mut at, mut count) = (first, 0);
        while at == first || self.tree.starts_before(at, &start.end()) {
            let (leaf, from) = match held.take() {
                Some((leaf, rows)) => (leaf, Some(rows.start)),
                None => (self.tree.leaf_after(at, || self.ahead.advance(self.number, at))?, None),
            };
            let rows = leaf.prefix_rows(from, &start);
            count += rows.len();
            self.hits.push((leaf, rows));
            at += 1;
        }
        Ok(count)
    }

    pub(super) fn row(&self, mut i: usize) -> (&Leaf, usize) {
        for (leaf, rows) in &self.hits {
            if i < rows.len() {
                return (leaf, rows.start + i);
            }
            i -= rows.len();
        }
        unreachable!("only rows that were counted are asked for")
    }
}

/// The positions of the leaves of `tree` that may contain `keys` of `a`, ascending.
pub(super) fn leaves_of(tree: &Tree, a: AttrId, keys: &LookupKeys<'_>) -> Vec<usize> {
    let start = |i: usize| {
        let LookupKey { e, v } = keys.wanted(i);
        Boundary { index: tree.index(), e, a: Some(a.0), v, after: false }
    };
    let (mut group, mut positions) = (LeafGroup::default(), Vec::new());
    while group.next_key < keys.len() && group.next_leaf < tree.entries().len() {
        group.advance(tree, keys.len(), start);
        positions.extend_from_slice(&group.positions[..group.len]);
    }
    positions
}

/// Reserves one match per key, for a result that is collected from several leaves.
fn reserve(keys: &LookupKeys<'_>, probe: &mut PackedProbe) {
    probe.input.reserve(keys.len());
    match keys {
        LookupKeys::Entities(_) => probe.v.reserve(keys.len()),
        LookupKeys::Values(_) => probe.e.reserve(keys.len()),
    }
}
