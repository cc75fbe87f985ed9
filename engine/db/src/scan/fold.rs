//! Builds folds, and reads an attribute from its fold if it has one.
//!
//! With several sources, each row costs a comparison and a copy, and each lookup a search in every source. A view of
//! the past also examines every row that it hides. With a fold, a row costs one copy and a lookup one access. An
//! attribute is therefore folded once the number of rows read from its sources reaches its length. This at most doubles
//! the work, and the cost is soon recovered.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::transaction_table::TableColumn;
use super::{every_source, fill, woven};
use crate::Result;
use crate::attribute_columns::{AttributeColumns, AttributeValues, Window};
use crate::datoms::column::Column;
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::range::{Columns, PackedBatch, Range};
use crate::novelty::SortedRun;
use crate::novelty::fold_cache::{Built, Fold, FoldEntry, FoldKey};
use crate::sources::Sources;

/// An attribute with more rows is not folded: the reader that builds the fold would wait too long.
const MOST_ROWS: u64 = 1 << 18;
/// Nor is one that spans more leaves, which may have to be fetched.
const MOST_LEAVES: usize = 64;
/// Nor is one with more string data.
const MOST_BYTES: usize = 16 << 20;

impl Sources {
    /// The fold entry of `a` for this view; `None` if the view must resolve facts individually.
    pub(crate) fn fold_entry(&self, index: Index, a: AttrId, window: &Window) -> Option<Arc<FoldEntry>> {
        let key = self.fold_key(index, a, window)?;
        Some(self.committed().layer.folds.get(key))
    }

    pub(super) fn fold_key(&self, index: Index, a: AttrId, window: &Window) -> Option<FoldKey> {
        let nets = window.lo == 0 && !window.history && !window.careful && self.layers.len() == 2;
        // One decimal or tuple value can have several representations; transactions are in a table instead of events.
        let ty = self.schema().attribute(a).filter(|_| nets)?.value_type?;
        let plain = Column::is_typed(ty) && TableColumn::of_attr(a).is_none();
        let past = (window.hi < self.basis.0).then_some(window.hi);
        plain.then_some(FoldKey { index, a: a.0, past })
    }

    /// The fold, if it is valid for this view. Builds it if it has become worthwhile. If the store fails during the
    /// build, the sources are read as usual, since they may be cached.
    pub(crate) fn folded(
        &self,
        fold: &FoldEntry,
        index: Index,
        a: AttrId,
        window: &Window,
    ) -> Option<Arc<Fold>> {
        let shown = || self.shown_fold(fold, index, a, window);
        if let Some(made) = shown() {
            return Some(made);
        }
        if fold.worth.load(Ordering::Relaxed) == 0 {
            fold.worth.store(self.worth_folding(index, a, window), Ordering::Relaxed);
        }
        if !fold.is_worth_it() {
            return None;
        }
        fold.make(|| self.make_fold(index, a, window)).ok()?;
        shown()
    }

    /// The number of rows read after which an attribute is folded.
    fn worth_folding(&self, index: Index, a: AttrId, window: &Window) -> usize {
        let range = of_attribute(index, a);
        let leaves: usize =
            self.trees(index, window).iter().map(|(tree, _)| tree.leaf_range(&range).len()).sum();
        match self.count(&range) {
            Ok(rows) if rows <= MOST_ROWS && leaves <= MOST_LEAVES => {
                self.committed().layer.tuning.tail.max(rows as usize)
            }
            _ => usize::MAX,
        }
    }

    /// The fold of `a` for this view, if it is already built.
    pub(crate) fn ready_fold(&self, index: Index, a: AttrId, window: &Window) -> Option<Arc<Fold>> {
        let fold = self.committed().layer.folds.find(self.fold_key(index, a, window)?)?;
        self.shown_fold(&fold, index, a, window)
    }

    /// The built fold, if the attribute has no events between the fold's t and the view's.
    fn shown_fold(&self, fold: &FoldEntry, index: Index, a: AttrId, window: &Window) -> Option<Arc<Fold>> {
        let unchanged = |made: &Fold| made.events == Some(self.committed_events(index, a).0);
        let shows = |made: &Arc<Fold>| made.hi == window.hi || (made.hi < window.hi && unchanged(made));
        fold.made().clone().filter(shows)
    }

    /// True unless the view is current and its only source is one novelty run, whose lines are as fast as a fold. In a
    /// tree, each key costs a descent to its leaf.
    pub(crate) fn gains_by_fold(&self, sources: usize, window: &Window) -> bool {
        sources > 1 || self.base().is_some() || window.hi < self.basis.0
    }

    /// The number of sources that a scan of `a` must read.
    pub(crate) fn sources_of(&self, index: Index, a: AttrId, window: &Window) -> usize {
        let line = self.committed();
        let has_some = |run: &&Arc<SortedRun>| !run.rows_of(line.layer.events(), a.0).is_empty();
        let runs = line.layer.sorted_runs(index, line.end).runs().filter(has_some).count();
        runs + self.trees(index, window).len()
    }

    /// The number of committed, sorted events for `a`, and the last t of the runs that contain any.
    fn committed_events(&self, index: Index, a: AttrId) -> (usize, u64) {
        let line = self.committed();
        let (mut events, mut last) = (0, 0);
        for run in line.layer.sorted_runs(index, line.end).runs() {
            let rows = run.rows_of(line.layer.events(), a.0).len();
            if rows > 0 {
                (events, last) = (events + rows, last.max(line.layer.t_offset + u64::from(run.t_max)));
            }
        }
        (events, last)
    }

    fn make_fold(&self, index: Index, a: AttrId, window: &Window) -> Result<Built> {
        let range = of_attribute(index, a);
        let ty = self.value_type(a);
        let columns = Columns::E.with(Columns::V).with(Columns::T);
        let mut rows = every_source(self, &range, woven(&range, window), window, columns, None)?;
        let (mut e, mut v, mut t) = (Vec::new(), PackedColumn::of(ty), Vec::new());
        let (mut batch, mut bytes) = (PackedBatch::of_type(ty), 0);
        loop {
            batch.drop_all();
            rows.fill(columns, &mut batch)?;
            bytes += batch.v.text_bytes();
            if bytes > MOST_BYTES || e.len() as u64 > MOST_ROWS {
                return Ok(Built::Never);
            }
            e.extend_from_slice(&batch.e);
            t.extend_from_slice(&batch.t);
            v.extend_range(&batch.v, 0..batch.rows);
            if !fill::is_full(&batch) {
                break;
            }
        }
        let base = t.iter().copied().min().unwrap_or(window.hi);
        let relative: Option<Box<[u32]>> = t.iter().map(|t| u32::try_from(t - base).ok()).collect();
        let (Some(t), Some(values)) = (relative, v.into_column().compact()) else { return Ok(Built::Never) };
        let (events, last) = self.committed_events(index, a);
        // For a t before the index root, the trees may also have later events.
        let last = last.max(self.committed().layer.t_offset);
        let attribute = [AttributeValues::new(a.0, 0..e.len(), values.into())];
        let lines = AttributeColumns::of_columns(e.into(), t, None, attribute.into(), index);
        let (hi, events) = (window.hi, (last <= window.hi).then_some(events));
        Ok(match self.committed().layer.folds.reserve(lines.weight()) {
            Some(_reservation) => Built::Fold(Arc::new(Fold { lines, base, hi, events, _reservation })),
            None => Built::NoRoom { rows: lines.e.len() },
        })
    }
}

/// The range of a whole attribute in `index`.
fn of_attribute(index: Index, a: AttrId) -> Range {
    if index == Index::Avet { Range::attr_by_value(a) } else { Range::attr(a) }
}
