//! Sources for batched lookups: forward cursors over the rows of one attribute in one run or tree.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::OnceLock;

use smallvec::SmallVec;

use super::run::RunSource;
use super::tree::TreeSource;
use crate::Result;
use crate::attribute_columns::{AttributeValues, FactEvent, FactHistory, VisibleRows, within};
use crate::datoms::column::Column;
use crate::datoms::range::PackedProbe;
use crate::datoms::value::{Value, ValueRef};
use crate::scan::tree::push_marks;
use crate::scan::trees::TreeRow;

/// One key of a lookup: an entity (AEVT) or a value (AVET) of the attribute.
pub(super) struct LookupKey<'k> {
    pub(super) e: Option<u64>,
    pub(super) v: Option<ValueRef<'k>>,
}

/// The keys of a lookup, ascending.
pub(super) enum LookupKeys<'k> {
    Entities(Cow<'k, [u64]>),
    Values(Cow<'k, Column>),
}

impl LookupKeys<'_> {
    pub(super) fn len(&self) -> usize {
        match self {
            LookupKeys::Entities(entities) => entities.len(),
            LookupKeys::Values(values) => values.len(),
        }
    }

    pub(super) fn wanted(&self, i: usize) -> LookupKey<'_> {
        match self {
            LookupKeys::Entities(entities) => LookupKey { e: Some(entities[i]), v: None },
            LookupKeys::Values(values) => LookupKey { e: None, v: Some(values.get(i)) },
        }
    }

    /// Entities, or values that are references.
    fn words(&self) -> Option<&[u64]> {
        match self {
            LookupKeys::Entities(entities) => Some(entities),
            LookupKeys::Values(values) => {
                if let Column::Ref(words) = &**values {
                    Some(words)
                } else {
                    None
                }
            }
        }
    }

    /// True if the keys include decimals, also within tuples, which can match several index positions, one per scale.
    pub(super) fn have_scales(&self) -> bool {
        let scaled = |v: &Value| v.as_ref().has_scale();
        match self {
            LookupKeys::Values(values) => {
                matches!(&**values, Column::Mixed(values) if values.iter().any(scaled))
            }
            LookupKeys::Entities(_) => false,
        }
    }

    /// The keys at the given indexes.
    pub(super) fn select(&self, numbers: &[u32]) -> LookupKeys<'static> {
        match self {
            LookupKeys::Entities(entities) => {
                LookupKeys::Entities(numbers.iter().map(|&i| entities[i as usize]).collect())
            }
            LookupKeys::Values(values) => LookupKeys::Values(Cow::Owned(values.gather(numbers))),
        }
    }

    /// All keys except those at the ascending indexes `numbers`, and the indexes of the remaining keys if any were
    /// removed.
    pub(super) fn without(&self, numbers: &[u32]) -> (LookupKeys<'_>, Option<Vec<u32>>) {
        if numbers.is_empty() {
            let all = match self {
                LookupKeys::Entities(entities) => LookupKeys::Entities(Cow::Borrowed(&**entities)),
                LookupKeys::Values(values) => LookupKeys::Values(Cow::Borrowed(&**values)),
            };
            return (all, None);
        }
        let left = |number: &u32| numbers.binary_search(number).is_err();
        let left: Vec<u32> = (0..self.len() as u32).filter(left).collect();
        (self.select(&left), Some(left))
    }
}

/// A forward cursor over one source.
pub(super) enum ProbeSource<'a> {
    SortedRun(RunSource<'a>),
    Tree(TreeSource<'a>),
}

impl<'a> ProbeSource<'a> {
    /// Advances to the rows of `key` and returns their count.
    pub(super) fn seek(&mut self, key: &LookupKey<'_>) -> Result<usize> {
        match self {
            ProbeSource::SortedRun(run) => Ok(run.seek(key)),
            ProbeSource::Tree(tree) => tree.seek(key),
        }
    }

    /// Appends the indexes of the keys for which this source has rows.
    pub(super) fn touched(&mut self, keys: &LookupKeys<'_>, touched: &mut Vec<u32>) -> Result<()> {
        match self {
            ProbeSource::SortedRun(run) => run.each_key(keys, |key, _| touched.push(key as u32)),
            ProbeSource::Tree(tree) => tree.each_row(keys, |key, _, _| touched.push(key))?,
        }
        Ok(())
    }

    /// True if every row is visible as stored.
    pub(super) fn is_clear(&self) -> bool {
        match self {
            ProbeSource::SortedRun(run) => run.clear,
            ProbeSource::Tree(tree) => tree.clear,
        }
    }

    /// True if the facts that this source finds are visible unless another source retracts them.
    pub(super) fn is_simple(&self) -> bool {
        match self {
            ProbeSource::SortedRun(run) => run.simple,
            ProbeSource::Tree(tree) => tree.simple,
        }
    }

    /// Emits row `i` of the current key.
    pub(super) fn show(&self, i: usize, found: &mut impl FnMut(u64, ValueRef<'_>, u64)) {
        match self {
            ProbeSource::SortedRun(run) => run.show(i, found),
            ProbeSource::Tree(tree) => {
                let (leaf, i) = tree.row(i);
                // `Leaf::v` would keep a boxed copy of a decimal for as long as the leaf is cached.
                let boxed = OnceLock::new();
                let row = leaf.row_in(i, &boxed);
                found(row.e.0, row.v, row.t.0);
            }
        }
    }

    /// Appends the events of the current key's rows.
    pub(super) fn marks<'s>(&'s self, rows: usize, events: &mut SmallVec<(TreeRow<'s>, FactEvent), 8>) {
        match self {
            ProbeSource::SortedRun(run) => events.extend(run.marks(rows)),
            ProbeSource::Tree(tree) => {
                let mut marks = FactHistory::new();
                for (leaf, i) in (0..rows).map(|i| tree.row(i)) {
                    marks.clear();
                    push_marks(leaf, i, &tree.window, &mut marks);
                    events.extend(marks.iter().map(|mark| (TreeRow::Leaf(leaf, i), *mark)));
                }
            }
        }
    }
}

/// Looks up `keys[some]` in the lines of an attribute.
pub(super) fn find_lines(
    seen: VisibleRows<'_>,
    of: &AttributeValues,
    base: u64,
    keys: &LookupKeys<'_>,
    some: Range<usize>,
    with_t: bool,
    probe: &mut PackedProbe,
) {
    let (lines, first, from) = (seen.lines, of.at.start, some.start as u32);
    if let (LookupKeys::Entities(keys), None) = (keys, seen.part) {
        let keys = &keys[some.clone()];
        let within = within(&lines.e[of.at.clone()], keys);
        if within.is_empty() {
            return;
        }
        if let Some(rows) = of.aligned_with(&lines.e, &keys[within.clone()]) {
            probe.input.extend(from + within.start as u32..from + within.end as u32);
            if with_t {
                probe.t.extend(lines.t[first..][rows.clone()].iter().map(|t| base + u64::from(*t)));
            }
            return probe.v.extend_range(&of.values, rows);
        }
    }
    let words = keys.words().filter(|_| seen.part.is_none());
    let hits = words
        .and_then(|words| of.find_directly(&words[some.clone()], from, &mut probe.input))
        .unwrap_or_else(|| {
            let mut hits: Vec<u32> = Vec::with_capacity(some.len());
            probe.input.reserve(some.len());
            let mut hit = |key: u32, line: u32| {
                if seen.shows(first + line as usize) {
                    probe.input.push(from + key);
                    hits.push(line);
                }
            };
            match keys {
                LookupKeys::Entities(keys) => of.find_entities(&lines.e, &keys[some], &mut hit),
                LookupKeys::Values(keys) => of.find_values(keys, some, &mut hit),
            }
            hits
        });
    match keys {
        LookupKeys::Entities(_) => probe.v.extend_rows(&of.values, &hits),
        LookupKeys::Values(_) => probe.e.extend(hits.iter().map(|&line| lines.e[first + line as usize])),
    }
    if with_t {
        probe.t.extend(hits.iter().map(|line| base + u64::from(lines.t[first + *line as usize])));
    }
}
