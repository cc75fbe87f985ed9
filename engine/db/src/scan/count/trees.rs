//! Estimates the rows of a tree range from the directory and the root's statistics, or counts them in the leaves at
//! its ends.
//!
//! Whole leaves are counted exactly. For a range within one or two leaves, the directory is too coarse, so the
//! statistics are used: the exact count for an attribute, the average for one value or entity, and interpolation
//! between the surrounding numbers for two bounds.

use std::ops::{Bound, Range as Rows};

use bigdecimal::ToPrimitive;

use crate::Result;
use crate::datoms::id::{AttrId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Key, Range};
use crate::datoms::value::{Value, ValueRef};
use crate::scan::tree::TreeRole;
use crate::segment::attempt::overlapped;
use crate::segment::{AttrStats, Leaf, Stats, Tree};

/// For this few leaves, the statistics give a better estimate than the directory.
const FEW_LEAVES: usize = 2;
/// The default selectivity of a value range about which nothing is known.
const UNKNOWN_PART: f64 = 0.3;
/// For more leaves than this, the directory alone is accurate to a few percent.
const MANY_LEAVES: usize = 32;
/// The number of closed intervals per leaf that are examined for the level in which they began.
const SAMPLED_INTERVALS: usize = 16;

/// A tree of one level, which adds facts to those of the older levels or retracts some of them.
pub(super) struct LevelTree<'a> {
    pub(super) tree: &'a Tree,
    pub(super) role: TreeRole,
    /// the root's statistics, which describe only current facts
    pub(super) stats: &'a Stats,
    /// the last t at which a fact of an older level was added
    pub(super) older: T,
    /// all of its closed intervals count
    pub(super) history: bool,
}

impl LevelTree<'_> {
    /// Estimates the facts of `range` that the tree adds or retracts, without reading a leaf.
    pub(super) fn estimate(&self, range: &Range) -> u64 {
        match self.role {
            TreeRole::Current => estimate_current(self.tree, self.stats, range),
            TreeRole::History | TreeRole::Closing => self.tree.count(range),
        }
    }

    /// Counts them by reading the first and the last leaf of `range`, unless an estimate is about as accurate.
    pub(super) fn count_closely(&self, range: &Range) -> Result<u64> {
        let is_attribute =
            range.index != Index::Eavt && matches!(prefix(range), Some(Key { e: None, v: None, .. }));
        if is_attribute && (self.role == TreeRole::Current || !self.history) {
            return Ok(self.estimate(range));
        }
        let leaves = self.tree.leaf_range(range);
        if leaves.len() > MANY_LEAVES {
            return Ok(self.tree.count(range));
        }
        // The leaves in between are assumed to have the same share of counted rows as those at the ends.
        let inner =
            self.tree.entries().get(leaves.start + 1..leaves.end.saturating_sub(1)).unwrap_or_default();
        let between: u64 = inner.iter().map(|entry| entry.count).sum();
        let (mut at_ends, mut counted) = (0, 0);
        let ends = leaves.clone().step_by(leaves.len().max(2) - 1);
        for leaf in overlapped(ends, |at| self.tree.leaf(*at)) {
            let leaf = leaf?;
            let rows = leaf.rows(range);
            at_ends += rows.len() as u64;
            counted += self.counted(&leaf, rows) as u64;
        }
        Ok(counted + (between * counted).checked_div(at_ends).unwrap_or(between))
    }

    /// How many of `rows` change the count. An interval that began in this level retracts nothing from older ones.
    fn counted(&self, leaf: &Leaf, rows: Rows<usize>) -> usize {
        if self.role == TreeRole::Current || self.history || rows.is_empty() {
            return rows.len();
        }
        let places = rows.len().min(SAMPLED_INTERVALS);
        let is_older = |i: &usize| leaf.t(rows.start + i * rows.len() / places) <= self.older;
        (0..places).filter(is_older).count() * rows.len() / places
    }
}

fn estimate_current(tree: &Tree, stats: &Stats, range: &Range) -> u64 {
    let leaves = tree.leaf_range(range);
    let most: u64 = tree.entries()[leaves.clone()].iter().map(|entry| entry.count).sum();
    let few = leaves.len() <= FEW_LEAVES;
    let told = match prefix(range) {
        Some(Key { e: None, a: Some(a), v: None }) if range.index != Index::Eavt => Some(datoms(stats, *a)),
        Some(key) if few => of_prefix(tree, stats, key),
        Some(_) => None,
        None => between(tree, stats, range),
    };
    told.unwrap_or_else(|| tree.count(range)).min(most)
}

fn prefix(range: &Range) -> Option<&Key> {
    match (&range.start, &range.end) {
        (Bound::Included(start), Bound::Included(end)) if start == end => Some(start),
        _ => None,
    }
}

fn datoms(stats: &Stats, a: AttrId) -> u64 {
    stats.attribute(a).map_or(0, |of| of.datoms)
}

/// The average number of rows for a prefix of this shape.
fn of_prefix(tree: &Tree, stats: &Stats, key: &Key) -> Option<u64> {
    let average = |all: u64, of: u64| all.div_ceil(of.max(1));
    match (tree.index(), key.a, key.e, &key.v) {
        (Index::Eavt, None, Some(_), _) => {
            // The attribute with the most datoms approximates the number of entities.
            let of = stats.largest()?;
            Some(average(tree.len(), of.distinct_entities()))
        }
        (_, Some(_), Some(_), Some(_)) => Some(1),
        (_, Some(a), Some(_), None) => {
            stats.attribute(a).map(|of| average(of.datoms, of.distinct_entities()))
        }
        (_, Some(a), None, Some(_)) => stats.attribute(a).map(|of| average(of.datoms, of.distinct_values())),
        _ => None,
    }
}

/// Estimates an AVET range of one attribute between two values.
fn between(tree: &Tree, stats: &Stats, range: &Range) -> Option<u64> {
    let key = |bound: &'_ Bound<Key>| match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key.clone()),
        Bound::Unbounded => None,
    };
    let (start, end) = (key(&range.start)?, key(&range.end)?);
    let a = start.a.filter(|a| tree.index() == Index::Avet && Some(*a) == end.a)?;
    let of = stats.attribute(a)?;
    let leaves = tree.leaf_range(&Range::attr_by_value(a));
    if leaves.len() <= FEW_LEAVES {
        let part = of.part_between(start.v.as_ref(), end.v.as_ref()).unwrap_or(UNKNOWN_PART);
        return Some((of.datoms as f64 * part).round() as u64);
    }
    let inside = tree.leaf_range(range);
    let counts = |at: usize| tree.entries()[at].count as f64;
    let whole: f64 = inside.clone().map(counts).sum();
    let (Some(first), Some(last)) = (inside.clone().next(), inside.clone().next_back()) else {
        return Some(0);
    };
    let before = counts(first) * within(tree, a, first, start.v.as_ref(), 0.0);
    let after = counts(last) * (1.0 - within(tree, a, last, end.v.as_ref(), 1.0));
    Some((whole - before - after).max(0.0).round() as u64).map(|count| count.min(of.datoms))
}

impl AttrStats {
    /// The fraction of datoms between two numbers or instants, assuming a uniform distribution from minimum to maximum.
    #[must_use]
    pub fn part_between(&self, start: Option<&Value>, end: Option<&Value>) -> Option<f64> {
        Some((part(self, end, 1.0)? - part(self, start, 0.0)?).max(0.0))
    }
}

/// The position of `v` between the attribute's minimum and maximum, from 0 to 1.
fn part(of: &AttrStats, v: Option<&Value>, without: f64) -> Option<f64> {
    let Some(v) = v else { return Some(without) };
    ratio(number(v)?, number(of.min.as_ref()?)?, number(of.max.as_ref()?)?)
}

/// The position of `v` within one leaf, interpolated between its separators; 0.5 if they give no information.
fn within(tree: &Tree, a: AttrId, at: usize, v: Option<&Value>, without: f64) -> f64 {
    let Some(v) = v else { return without };
    let border = |at: usize| {
        let sep = &tree.entries().get(at)?.sep;
        number(sep.v.as_ref().filter(|_| sep.a == Some(a))?)
    };
    let told = || ratio(number(v)?, border(at)?, border(at + 1)?);
    told().unwrap_or(0.5)
}

fn ratio(v: f64, least: f64, most: f64) -> Option<f64> {
    (most > least).then(|| ((v - least) / (most - least)).clamp(0.0, 1.0))
}

fn number(v: &Value) -> Option<f64> {
    match v.as_ref() {
        ValueRef::Long(x) | ValueRef::Instant(x) => Some(x as f64),
        ValueRef::Double(x) => Some(x),
        ValueRef::Float(x) => Some(x.into()),
        ValueRef::BigDec(x) => x.to_f64(),
        _ => None,
    }
}
