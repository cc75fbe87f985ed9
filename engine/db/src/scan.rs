//! Scans: the rows of a range that are visible in a view, one batch at a time.
//!
//! A scan merges novelty runs, the transaction table and tree levels, and applies retractions as the view requires. It
//! does not apply filters, and cannot outlive the value that it reads. The database value creates it. It owns the runs
//! that it reads, and fails only if the store fails.

pub(crate) mod by_value;
mod count;
pub(crate) mod cursor;
pub(crate) mod events;
pub(crate) mod fill;
pub(crate) mod fold;
mod level_endings;
pub(crate) mod merge;
mod patch;
pub(crate) mod ranges_ahead;
pub(crate) mod run_cursor;
mod split;
pub(crate) mod stepwise;
pub(crate) mod transaction_table;
pub(crate) mod tree;
pub(crate) mod trees;
mod weave;
pub(crate) mod whole_attribute;

use std::ops::Bound;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::Result;
use crate::attribute_columns::{LayerWindow, RowOrder, Window};
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::datoms::range::{Columns, Key, PackedBatch, Range};
use crate::novelty::LayerView;
use crate::novelty::fold_cache::FoldEntry;
use crate::sources::Sources;
use by_value::ByValue;
use cursor::Cursor;
use fold::UsableFold;
use merge::Merge;
use patch::{Patch, ScannedAttribute};
use run_cursor::RunCursor;
use transaction_table::{TableColumn, TableCursor};
use tree::{ScanHints, TreeCursor};
use weave::Weave;
use whole_attribute::{BestSource, WholeAttribute, WholeAttributeScan};

/// The cost of searching one source, in rows scanned.
pub(crate) const SOURCE_ROWS: usize = 8;

/// The visible rows of a range, one batch at a time.
pub(crate) struct ViewScan<'a> {
    sources: &'a Sources,
    columns: Columns,
    pub(crate) hints: ScanHints,
    /// the parts still to be opened, in reverse order
    parts: SmallVec<RangePart, 1>,
    open: OpenScan,
    /// the fold that could replace the open sources in later scans, if that would be faster
    fold: Option<Arc<FoldEntry>>,
}

/// A part of a scan that one source or one merge serves.
enum RangePart {
    Merge(Range),
    ByValue(AttrId, Range),
}

enum OpenScan {
    Nothing,
    Merge(Merge),
    /// several trees of one attribute
    Weave(Weave),
    /// a run of novelty on top of older sources of one attribute
    Patch(Box<Patch>),
    Whole(WholeAttributeScan),
    ByValue(ByValue),
}

impl OpenScan {
    /// Appends rows until the batch is full or there are no more.
    fn fill(&mut self, columns: Columns, batch: &mut PackedBatch) -> Result<()> {
        match self {
            OpenScan::Nothing => {}
            OpenScan::Merge(merge) => merge.fill(columns, batch)?,
            OpenScan::Weave(weave) => weave.fill(columns, batch)?,
            OpenScan::Patch(patch) => patch.fill(columns, batch)?,
            OpenScan::Whole(lines) => lines.fill(columns, batch),
            OpenScan::ByValue(rows) => rows.fill(columns, batch),
        }
        Ok(())
    }

    /// This scan with the changes of a newer run.
    fn patched(self, attribute: ScannedAttribute, run: RunCursor) -> OpenScan {
        OpenScan::Patch(Box::new(Patch::new(attribute, self, run)))
    }
}

impl<'a> ViewScan<'a> {
    pub(crate) fn new(sources: &'a Sources, range: &Range, columns: Columns) -> ViewScan<'a> {
        let mut parts = match range.index {
            Index::Avet => avet_parts(sources, range),
            _ => SmallVec::from([RangePart::Merge(range.clone())]),
        };
        parts.reverse();
        ViewScan { sources, columns, hints: ScanHints::default(), parts, open: OpenScan::Nothing, fold: None }
    }

    /// Refills `batch` (cleared first) with at most [`crate::range::BATCH_ROWS`] rows; false at the end.
    pub(crate) fn next(&mut self, batch: &mut PackedBatch) -> Result<bool> {
        batch.drop_all();
        loop {
            let before = batch.rows;
            self.open.fill(self.columns, batch)?;
            if let Some(fold) = &self.fold {
                fold.warm(batch.rows - before);
            }
            if fill::is_full(batch) {
                return Ok(true);
            }
            let Some(part) = self.parts.pop() else { return Ok(batch.rows > 0) };
            (self.open, self.fold) = match part {
                RangePart::Merge(range) => open(self.sources, &range, self.hints)?,
                RangePart::ByValue(a, range) => (OpenScan::ByValue(by_value(self.sources, a, &range)?), None),
            };
        }
    }
}

/// Opens the best source for `range`. If all sources must be read, also returns the fold entry that could replace them.
fn open(sources: &Sources, range: &Range, hints: ScanHints) -> Result<(OpenScan, Option<Arc<FoldEntry>>)> {
    let window = sources.window();
    let attribute = scanned_attribute(sources, range, &window);
    let mut fold = None;
    if let Some(attribute @ ScannedAttribute { a, .. }) = attribute {
        match sources.best_source(range.index, a, &window) {
            BestSource::Whole(whole) => {
                return Ok((OpenScan::Whole(WholeAttributeScan::new(whole, a, range)), None));
            }
            BestSource::Patched(usable, entry) => {
                entry.warm(SOURCE_ROWS);
                return Ok((from_fold(sources, range, attribute, usable), Some(entry)));
            }
            BestSource::Several(could) => {
                // However few rows there are, every source is searched.
                let searched = sources.sources_of(range.index, a, &window);
                fold = could.filter(|_| sources.gains_by_fold(searched, &window));
                fold.iter().for_each(|fold| fold.warm(searched * SOURCE_ROWS));
            }
        }
    }
    Ok((every_source(sources, range, attribute, &window, hints)?, fold))
}

/// Reads `range` from a fold and the changes since.
fn from_fold(sources: &Sources, range: &Range, attribute: ScannedAttribute, usable: UsableFold) -> OpenScan {
    let lines =
        OpenScan::Whole(WholeAttributeScan::new(WholeAttribute::Fold(usable.fold), attribute.a, range));
    let layer = &sources.committed().layer;
    match usable.changes.and_then(|(run, span)| RunCursor::open(layer, &run, span, range, false)) {
        Some(changes) => lines.patched(attribute, changes),
        None => lines,
    }
}

/// Merges every source that has rows in `range`; `attribute` is the result of [`scanned_attribute`] for the range.
fn every_source(
    sources: &Sources,
    range: &Range,
    attribute: Option<ScannedAttribute>,
    window: &Window,
    hints: ScanHints,
) -> Result<OpenScan> {
    // The bootstrap datoms are also in the trees, so they are merged with them rather than applied to them.
    let (bootstrap, novelty) = sources.layers.split_at(1);
    let mut cursors: Vec<Cursor> =
        open_runs(bootstrap, range, window).into_iter().map(Cursor::SortedRun).collect();
    let trees = sources.trees(range.index, window);
    for (tree, role) in &trees {
        let Some(mut cursor) = TreeCursor::open(tree, *role, window, range, hints) else { continue };
        if trees.len() > 1 {
            cursor.read_ahead();
        }
        cursors.push(Cursor::Tree(cursor));
    }
    for column in TableColumn::ALL {
        let cursor = TableCursor::open(sources, column, window, range)?;
        cursors.extend(cursor.map(|cursor| Cursor::Table(cursor.hinted(hints))));
    }
    let mut runs = open_runs(novelty, range, window).into_iter();
    let Some(attribute) = attribute.filter(|_| cursors.iter().all(Cursor::nets_alone)) else {
        cursors.extend(runs.map(Cursor::SortedRun));
        return Ok(OpenScan::Merge(Merge::new(range.index, *window, cursors)));
    };
    if cursors.is_empty() {
        cursors.extend(runs.next().map(Cursor::SortedRun));
    }
    let oldest = match cursors.len() {
        0 | 1 => OpenScan::Merge(Merge::new(range.index, *window, cursors)),
        _ => OpenScan::Weave(Weave::new(attribute, cursors)),
    };
    Ok(runs.fold(oldest, |older, run| older.patched(attribute, run)))
}

/// The runs of `layers` that have rows in `range`, from oldest to newest.
fn open_runs(layers: &[LayerView], range: &Range, window: &Window) -> Vec<RunCursor> {
    let mut cursors = Vec::new();
    for held in layers {
        let Some(span) = LayerWindow::of(window, held) else { continue };
        let levels = held.layer.sorted_runs(range.index, held.end);
        let open = |run| RunCursor::open(&held.layer, run, span, range, window.history);
        cursors.extend(levels.runs().rev().filter_map(open));
    }
    if !window.history {
        cursors.iter_mut().for_each(|cursor| cursor.warm(window.careful));
    }
    cursors
}

/// The attribute of a range whose sources can be combined by comparing columns. Not possible for one decimal value,
/// whose scales sort separately, or for views with history or hidden intervals, which are resolved per fact.
fn scanned_attribute(sources: &Sources, range: &Range, window: &Window) -> Option<ScannedAttribute> {
    if window.history || window.careful || range.index == Index::Eavt {
        return None;
    }
    let a = range.attribute()?;
    let value = range.common(|key| key.v.as_ref()).filter(|_| range.index == Index::Avet);
    if value.is_some_and(|v| v.as_ref().has_scale()) {
        return None;
    }
    let order = RowOrder::of(range.index, value.is_some());
    Some(ScannedAttribute { a, ty: sources.value_type(a), order, window: *window })
}

fn by_value(sources: &Sources, a: AttrId, range: &Range) -> Result<ByValue> {
    let ty = sources.value_type(a);
    let mut scan = ViewScan {
        sources,
        columns: Columns::ALL,
        hints: ScanHints::COMPLETE,
        parts: SmallVec::from([RangePart::Merge(Range::attr(a))]),
        open: OpenScan::Nothing,
        fold: None,
    };
    let (mut batch, mut rows) = (PackedBatch::of_type(ty), ByValue::default());
    while scan.next(&mut batch)? {
        rows.take(a, range, &batch);
    }
    rows.sort();
    Ok(rows)
}

/// One part per attribute: AVET if the attribute is complete there, otherwise AEVT sorted by value. A range over
/// several attributes covers only those kept in AVET.
fn avet_parts(sources: &Sources, range: &Range) -> SmallVec<RangePart, 1> {
    let attr = |bound: &Bound<Key>| match bound {
        Bound::Included(key) | Bound::Excluded(key) => key.a,
        Bound::Unbounded => None,
    };
    let (first, last) = (attr(&range.start), attr(&range.end));
    if let (Some(first), Some(last)) = (first, last)
        && first == last
    {
        return SmallVec::from([avet_part(sources, first, range.clone())]);
    }
    let excludes_all = |bound: &Bound<Key>| matches!(bound, Bound::Excluded(key) if key.a.is_none());
    if excludes_all(&range.start) || excludes_all(&range.end) {
        return SmallVec::new();
    }
    let inside = |a: AttrId| first.is_none_or(|first| first <= a) && last.is_none_or(|last| a <= last);
    let schema = sources.schema();
    let kept = schema.attributes().filter(|attribute| attribute.kept_in_avet() && inside(attribute.id));
    let mut attrs: Vec<AttrId> =
        kept.map(|attribute| attribute.id).filter(|&a| TableColumn::ClientId.attr() != a).collect();
    attrs.compact().sort_unstable();
    attrs.into_iter().map(|a| avet_part(sources, a, clip(range, a))).collect()
}

fn avet_part(sources: &Sources, a: AttrId, range: Range) -> RangePart {
    if sources.avet_is_whole(a) { RangePart::Merge(range) } else { RangePart::ByValue(a, range) }
}

/// The part of an AVET range within attribute `a`.
fn clip(range: &Range, a: AttrId) -> Range {
    let within = |bound: &Bound<Key>| match bound {
        Bound::Included(key) | Bound::Excluded(key) if key.a == Some(a) => bound.clone(),
        _ => Bound::Included(Key { a: Some(a), ..Key::default() }),
    };
    Range { index: Index::Avet, start: within(&range.start), end: within(&range.end) }
}
