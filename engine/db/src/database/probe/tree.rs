//! Batched lookups in a tree: leaf by leaf, using the columns of frequently read leaves, or key by key where several
//! sources must be merged.

use std::cmp::Ordering;
use std::ops::Range as Rows;
use std::sync::Arc;

use smallvec::SmallVec;

use super::source::{LookupKey, LookupKeys, find_lines};
use crate::Result;
use crate::attribute_columns::{EndedFacts, Window};
use crate::datoms::gallop::gallop;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::range::{Key, PackedProbe};
use crate::scan::SOURCE_ROWS;
use crate::scan::tree::TreeRole;
use crate::segment::{Edge, Leaf, Tree};

/// Rows of leaf number `at`.
struct FoundLeaf<'a> {
    at: usize,
    leaf: &'a Leaf,
    rows: Rows<usize>,
}

impl FoundLeaf<'_> {
    /// Searches the packed columns for `keys[some]`, and calls `visit` with the key index and row of each match.
    fn each_row(&self, keys: &LookupKeys<'_>, mut some: Rows<usize>, mut visit: impl FnMut(usize, usize)) {
        let (leaf, mut rows) = (self.leaf, self.rows.clone());
        while let Some(i) = some.next() {
            let key = keys.wanted(i);
            rows.start = gallop(rows.clone(), |row| order(leaf, row, &key).is_lt());
            if rows.is_empty() {
                return;
            }
            rows.clone().take_while(|&row| order(leaf, row, &key).is_eq()).for_each(|row| visit(i, row));
            some.start = gallop(some.clone(), |i| order(leaf, rows.start, &keys.wanted(i)).is_gt());
        }
    }
}

/// The rows of one attribute in one tree. Only the leaves of the current key are held.
pub(super) struct TreeSource<'a> {
    tree: &'a Tree,
    a: AttrId,
    /// the index in the tree of the first leaf held
    first: usize,
    /// the leaves that the current key spans, each with its rows of the attribute
    leaves: SmallVec<[(Arc<Leaf>, Rows<usize>); 1]>,
    /// the rows of the key, leaf by leaf
    hits: SmallVec<[Rows<usize>; 1]>,
    /// there is no row at or after the key
    ended: bool,
    pub(super) clear: bool,
    /// the visibility of a row depends only on that row
    pub(super) simple: bool,
    /// simple, because it has no visible rows and only retracts facts of older levels
    pub(super) closes: bool,
    window: Window,
}

impl<'a> TreeSource<'a> {
    pub(super) fn open(tree: &'a Tree, role: TreeRole, a: AttrId, window: &Window) -> TreeSource<'a> {
        let span = tree.span();
        let shown = window.lo <= span.added_min.0 && span.added_max.0 <= window.hi;
        let clear = role == TreeRole::Current && !window.careful && shown;
        let closes = role == TreeRole::Closing && !window.careful && span.ended_max.0 <= window.hi;
        let simple = closes || (role != TreeRole::Closing && !window.careful);
        TreeSource {
            tree,
            a,
            first: 0,
            leaves: SmallVec::new(),
            hits: SmallVec::new(),
            ended: false,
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
        let mut in_order = true;
        self.each_leaf(keys, |found, some| {
            in_order &= probe.input.last().is_none_or(|last| *last as usize <= some.start);
            self.find_in(found, keys, some, with_t, probe);
        })?;
        if !in_order {
            probe.sort();
        }
        Ok(())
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
        self.each_leaf(keys, |found, some| {
            found.each_row(keys, some, |key, row| visit(key as u32, found.leaf, row))
        })
    }

    /// Calls `visit` for each leaf, with the keys that it may contain.
    fn each_leaf(
        &self,
        keys: &LookupKeys<'_>,
        mut visit: impl FnMut(&FoundLeaf<'_>, Rows<usize>),
    ) -> Result<()> {
        let (mut key, mut least) = (0, 0);
        while key < keys.len() {
            let at = self.leaf_of(&keys.wanted(key)).max(least);
            if at >= self.tree.entries().len() {
                return Ok(());
            }
            let leaf = self.tree.leaf(at)?;
            let rows = leaf.attr_rows(self.a);
            let Some(last) = rows.clone().next_back() else {
                // The attribute starts in the next leaf, or the leaf is beyond it.
                if leaf.attributes().next().is_none_or(|a| a > self.a) {
                    return Ok(());
                }
                least = at + 1;
                continue;
            };
            // Keys greater than the last row can only be in later leaves; a key equal to it may continue there.
            let behind = gallop(key..keys.len(), |i| order(&leaf, last, &keys.wanted(i)).is_ge());
            if behind > key {
                visit(&FoundLeaf { at, leaf: &leaf, rows }, key..behind);
            }
            // Keys may be duplicated.
            let same = |i: &usize| order(&leaf, last, &keys.wanted(*i)).is_eq();
            key = (key..behind).rev().take_while(same).last().unwrap_or(behind);
            least = at + 1;
        }
        Ok(())
    }

    /// The leaf where a key starts.
    fn leaf_of(&self, key: &LookupKey<'_>) -> usize {
        let key = Key { a: Some(self.a), e: key.e.map(EntityId), v: key.v.map(|v| v.to_value()) };
        self.tree.leaf_at(&Edge { key: &key, after: false })
    }

    /// Looks up `keys[some]` in one leaf.
    fn find_in(
        &self,
        found: &FoundLeaf<'_>,
        keys: &LookupKeys<'_>,
        some: Rows<usize>,
        with_t: bool,
        probe: &mut PackedProbe,
    ) {
        let FoundLeaf { at, leaf, ref rows } = *found;
        if let Some(dense) = self.tree.dense(at, leaf, (some.len() * SOURCE_ROWS).min(rows.len())) {
            let covered = !leaf.is_history() && self.tree.covers(at, &self.window);
            if let (Some(seen), Some(of)) = (dense.seen(&self.window, covered), dense.lines.of(self.a.0)) {
                find_lines(seen, of, dense.base, keys, some, with_t, probe);
            }
            return;
        }
        found.each_row(keys, some, |key, row| {
            let t = leaf.t(row).0;
            if !self.window.shows(t) || leaf.ended(row).is_some_and(|ended| ended.0 <= self.window.hi) {
                return;
            }
            probe.input.push(key as u32);
            probe.t.extend(with_t.then_some(t));
            match keys {
                LookupKeys::Entities(_) => leaf.v_into(row, &mut probe.v),
                LookupKeys::Values(_) => probe.e.push(leaf.e(row).0),
            }
        });
    }

    pub(super) fn seek(&mut self, key: &LookupKey<'_>) -> Result<usize> {
        self.hits.clear();
        if self.ended {
            return Ok(0);
        }
        // Skip the held leaves that end before this key.
        let order = |leaf: &Leaf, i: usize| order(leaf, i, key);
        let within =
            |(leaf, rows): &(Arc<Leaf>, Rows<usize>)| !rows.is_empty() && order(leaf, rows.end - 1).is_ge();
        match self.leaves.iter().position(within) {
            Some(at) => {
                self.leaves.drain(..at);
                self.first += at;
            }
            None => self.descend(key)?,
        }
        let mut count = 0;
        for at in 0.. {
            if at == self.leaves.len() && !self.go_on(key)? {
                break;
            }
            let (leaf, rows) = &mut self.leaves[at];
            rows.start = gallop(rows.clone(), |i| order(leaf, i) == Ordering::Less);
            let same = gallop(rows.clone(), |i| order(leaf, i) != Ordering::Greater);
            self.hits.push(rows.start..same);
            count += same - rows.start;
            if same < rows.end {
                break;
            }
        }
        Ok(count)
    }

    /// Finds the leaf where the key starts.
    fn descend(&mut self, key: &LookupKey<'_>) -> Result<()> {
        self.leaves.clear();
        let key = Key { a: Some(self.a), e: key.e.map(EntityId), v: key.v.map(|v| v.to_value()) };
        match self.tree.leaf_for(&key)? {
            Some((at, leaf)) => {
                self.first = at;
                let rows = leaf.attr_rows(self.a);
                self.leaves.push((leaf, rows));
            }
            None => self.ended = true,
        }
        Ok(())
    }

    /// Also loads the next leaf, if the key may continue there; false at the end of the attribute.
    fn go_on(&mut self, key: &LookupKey<'_>) -> Result<bool> {
        let next = self.first + self.leaves.len();
        if self.leaves.is_empty() || next >= self.tree.entries().len() {
            return Ok(false);
        }
        let leaf = self.tree.leaf(next)?;
        let rows = leaf.attr_rows(self.a);
        let goes_on = !rows.is_empty() && order(&leaf, rows.start, key).is_le();
        // A leaf that starts after this key may still contain a later key.
        if !rows.is_empty() || self.leaves.iter().all(|(_, rows)| rows.is_empty()) {
            self.leaves.push((leaf, rows));
        }
        Ok(goes_on)
    }

    pub(super) fn row(&self, mut i: usize) -> (&Leaf, usize) {
        for ((leaf, _), hits) in self.leaves.iter().zip(&self.hits) {
            if i < hits.len() {
                return (leaf, hits.start + i);
            }
            i -= hits.len();
        }
        unreachable!("only rows that were counted are asked for")
    }
}

/// Compares row `i` with the key.
fn order(leaf: &Leaf, i: usize, key: &LookupKey<'_>) -> Ordering {
    match (key.e, key.v) {
        (Some(e), _) => leaf.e(i).0.cmp(&e),
        (None, Some(v)) => leaf.v(i).cmp_class(&v),
        (None, None) => Ordering::Equal,
    }
}
