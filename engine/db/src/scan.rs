//! Scans: the rows of a range that are visible in a view, one batch at a time.
//!
//! A scan merges novelty runs, the transaction table and tree levels, and applies retractions as the view requires. It
//! does not apply filters, and cannot outlive the value that it reads. The database value creates it. It owns the runs
//! that it reads, and fails only if the store fails.

pub(crate) mod by_value;
mod count;
pub(crate) mod cursor;
pub(crate) mod fill;
mod fold;
mod level_endings;
pub(crate) mod merge;
pub(crate) mod run_cursor;
mod split;
pub(crate) mod stepwise;
pub(crate) mod transaction_table;
pub(crate) mod tree;
pub(crate) mod trees;
pub(crate) mod weave;
pub(crate) mod whole_attribute;

use std::ops::Bound;
use std::sync::Arc;

use smallvec::{SmallVec, smallvec};

use crate::Result;
use crate::attribute_columns::{EndedFacts, LayerWindow, RowOrder, Window};
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::datoms::range::{Columns, Key, PackedBatch, Range};
use crate::novelty::fold_cache::FoldEntry;
use crate::segment::zone::Zone;
use crate::sources::Sources;
use by_value::ByValue;
use cursor::Cursor;
use level_endings::LevelEndings;
use merge::Merge;
use run_cursor::RunCursor;
use transaction_table::{TableColumn, TableCursor};
use tree::TreeCursor;
use weave::{Ended, Weave};
use whole_attribute::{BestSource, WholeAttributeScan};

/// The cost of searching one source, in rows scanned.
pub(crate) const SOURCE_ROWS: usize = 8;

/// The visible rows of a range, one batch at a time.
pub(crate) struct ViewScan<'a> {
    sources: &'a Sources,
    columns: Columns,
    /// the values that the reader needs; others may be skipped
    pub(crate) wanted: Option<Zone>,
    /// the parts still to be opened, in reverse order
    parts: SmallVec<[RangePart; 1]>,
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
    /// several sources of one attribute
    Weave(Weave),
    Whole(WholeAttributeScan),
    ByValue(ByValue),
}

impl OpenScan {
    /// Appends rows until the batch is full or there are no more.
    fn fill(&mut self, columns: Columns, batch: &mut PackedBatch) -> Result<()> {
        match self {
            OpenScan::Nothing => {}
            OpenScan::Merge(merge) => merge.fill(batch)?,
            OpenScan::Weave(weave) => weave.fill(batch)?,
            OpenScan::Whole(lines) => lines.fill(columns, batch),
            OpenScan::ByValue(rows) => rows.fill(columns, batch),
        }
        Ok(())
    }
}

impl<'a> ViewScan<'a> {
    pub(crate) fn new(sources: &'a Sources, range: &Range, columns: Columns) -> ViewScan<'a> {
        let mut parts = match range.index {
            Index::Avet => avet_parts(sources, range),
            _ => smallvec![RangePart::Merge(range.clone())],
        };
        parts.reverse();
        ViewScan { sources, columns, wanted: None, parts, open: OpenScan::Nothing, fold: None }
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
                RangePart::Merge(range) => open(self.sources, &range, self.columns, self.wanted)?,
                RangePart::ByValue(a, range) => (OpenScan::ByValue(by_value(self.sources, a, &range)?), None),
            };
        }
    }
}

/// Opens the best source for `range`. If all sources must be read, also returns the fold entry that could replace them.
fn open(
    sources: &Sources,
    range: &Range,
    columns: Columns,
    wanted: Option<Zone>,
) -> Result<(OpenScan, Option<Arc<FoldEntry>>)> {
    let window = sources.window();
    let woven = woven(range, &window);
    let mut fold = None;
    if let Some((a, _)) = woven {
        match sources.best_source(range.index, a, &window) {
            BestSource::Whole(whole) => {
                return Ok((OpenScan::Whole(WholeAttributeScan::new(whole, a, range)), None));
            }
            BestSource::Several(could) => {
                // However few rows there are, every source is searched.
                let searched = sources.sources_of(range.index, a, &window);
                fold = could.filter(|_| sources.gains_by_fold(searched, &window));
                fold.iter().for_each(|fold| fold.warm(searched * SOURCE_ROWS));
            }
        }
    }
    Ok((every_source(sources, range, woven, &window, columns, wanted)?, fold))
}

/// Merges every source that has rows in `range`; `woven` is the result of [`woven`] for the range.
fn every_source(
    sources: &Sources,
    range: &Range,
    woven: Option<(AttrId, RowOrder)>,
    window: &Window,
    columns: Columns,
    wanted: Option<Zone>,
) -> Result<OpenScan> {
    let mut cursors = Vec::new();
    for held in &sources.layers {
        let Some(span) = LayerWindow::of(window, held) else { continue };
        let levels = held.layer.sorted_runs(range.index, held.end);
        let runs = levels
            .runs()
            .filter_map(|run| RunCursor::open(&held.layer, run, span, range, window.history))
            .map(|mut part| {
                if !window.history {
                    part.warm(window.careful);
                }
                Cursor::SortedRun(part)
            });
        cursors.extend(runs);
    }
    for (tree, role) in sources.trees(range.index, window) {
        cursors.extend(TreeCursor::open(tree, role, window, range, wanted).map(Cursor::Tree));
    }
    for column in TableColumn::ALL {
        cursors.extend(TableCursor::open(sources, column, window, range)?.map(Cursor::Table));
    }
    if let Some((a, order)) = woven.filter(|_| cursors.len() > 1)
        && cursors.iter().all(Cursor::nets_alone)
    {
        let ty = sources.value_type(a);
        let mut ended_facts = EndedFacts::new(ty);
        cursors.iter().for_each(|cursor| cursor.ended_facts(&mut ended_facts));
        ended_facts.sort(order);
        let sources = cursors.len();
        let mut level_endings: Vec<LevelEndings> =
            cursors.iter_mut().filter_map(|cursor| cursor.take_endings(ty, sources)).collect();
        for (number, _) in cursors.iter().enumerate().filter(|(_, cursor)| cursor.is_past_levels()) {
            level_endings.iter_mut().for_each(|endings| endings.end(number));
        }
        let ended = Ended { facts: ended_facts, level_endings };
        return Ok(OpenScan::Weave(Weave::new(order, *window, columns, ty, cursors, ended)));
    }
    Ok(OpenScan::Merge(Merge::new(range.index, *window, columns, cursors)))
}

/// The attribute and row order of a range whose sources can be interleaved. Not possible for decimal bounds, since
/// scales sort separately in trees, or for views with history or hidden intervals, which are resolved per fact.
fn woven(range: &Range, window: &Window) -> Option<(AttrId, RowOrder)> {
    if window.history || window.careful || range.index == Index::Eavt || tree::widened(range).is_some() {
        return None;
    }
    let one_value = range.index == Index::Avet && range.common(|key| key.v.as_ref()).is_some();
    Some((range.attribute()?, RowOrder::of(range.index, one_value)))
}

fn by_value(sources: &Sources, a: AttrId, range: &Range) -> Result<ByValue> {
    let ty = sources.value_type(a);
    let mut scan = ViewScan {
        sources,
        columns: Columns::ALL,
        wanted: None,
        parts: smallvec![RangePart::Merge(Range::attr(a))],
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
fn avet_parts(sources: &Sources, range: &Range) -> SmallVec<[RangePart; 1]> {
    let attr = |bound: &Bound<Key>| match bound {
        Bound::Included(key) | Bound::Excluded(key) => key.a,
        Bound::Unbounded => None,
    };
    let (first, last) = (attr(&range.start), attr(&range.end));
    if let (Some(first), Some(last)) = (first, last)
        && first == last
    {
        return smallvec![avet_part(sources, first, range.clone())];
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
    attrs.sort_unstable();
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
