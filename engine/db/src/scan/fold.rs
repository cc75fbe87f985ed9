//! Builds folds, and reads an attribute from its fold if it has one.
//!
//! With several sources, each row costs a comparison and a copy, and each lookup a search in every source. A view of
//! the past also examines every row that it hides. With a fold, a row costs one copy and a lookup one access. An
//! attribute is therefore folded once the number of rows read from its sources reaches its length. This at most doubles
//! the work, and the cost is soon recovered. If the layer has a maintainer, readers request the fold instead of
//! building it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::transaction_table::TableColumn;
use super::tree::ScanHints;
use super::{every_source, fill, from_fold, scanned_attribute};
use crate::Result;
use crate::attribute_columns::{AttributeColumns, AttributeValues, LayerWindow, Window};
use crate::datoms::column::Column;
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::range::{Columns, PackedBatch, Range};
use crate::novelty::SortedRun;
use crate::novelty::fold_cache::{Built, Fold, FoldEntry, FoldKey};
use crate::novelty::fold_changes::FoldChanges;
use crate::segment::attempt::attempt_has_missed;
use crate::sources::Sources;

/// An attribute with more rows is not folded: the reader that builds the fold would wait too long.
const MOST_ROWS: u64 = 1 << 18;
/// Nor is one that spans more leaves, which may have to be fetched.
const MOST_LEAVES: usize = 256;
/// Nor is one with more string data.
const MOST_BYTES: usize = 16 << 20;
/// A fold with changes is still fast, so it takes this many times as many reads to rebuild it.
const PATCHED_DELAY: usize = 4;
/// It takes this many times fewer if the changes will soon be too many, and the maintainer can rebuild it in time.
const EXPIRING_ADVANCE: usize = 16;

/// A fold that serves a view.
pub(crate) struct UsableFold {
    pub(crate) fold: Arc<Fold>,
    /// the attribute's later events, and the part of them that the view includes; `None` if it includes none
    pub(crate) changes: Option<(Arc<SortedRun>, LayerWindow)>,
}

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

    /// The fold, if it serves this view. Builds or requests a new one if that has become worthwhile. If the store fails
    /// during the build, the sources are read as usual, since they may be cached.
    pub(crate) fn folded(
        &self,
        entry: &FoldEntry,
        index: Index,
        a: AttrId,
        window: &Window,
    ) -> Option<UsableFold> {
        let usable = self.usable_fold(entry, window);
        if !self.is_worth_building(entry, usable.as_ref(), index, a, window) {
            return usable;
        }
        let (key, layer) = (self.fold_key(index, a, window)?, &self.committed().layer);
        if layer.maintainer.is_attached() {
            entry.cool();
            layer.folds.request(key, window.hi);
            // Also for a repeated request, which is how a reader learns that the maintainer has stopped.
            layer.maintainer.wake();
            return usable;
        }
        entry.make(|| self.make_fold(entry, key, window)).ok()?;
        self.usable_fold(entry, window)
    }

    /// Builds the folds that readers have requested, each at the basis of its reader, which may still be running.
    pub(crate) fn build_requested_folds(&self) {
        let committed = self.committed();
        committed.layer.folds.serve_requests(|key, t| {
            // A reader with a newer value than this one may also use an older fold, unless it reads the past.
            let hi = t.min(committed.upto).min(self.basis.0);
            let Some(entry) = committed.layer.folds.find(key) else { return };
            if key.past.is_none_or(|past| past == hi) {
                let window = Window { lo: 0, hi, history: false, read: hi, careful: false, stored: u64::MAX };
                // If the store fails, so do the readers, which report it. They will request the fold again.
                let _ = entry.make(|| self.make_fold(&entry, key, &window));
            }
        });
    }

    fn is_worth_building(
        &self,
        entry: &FoldEntry,
        usable: Option<&UsableFold>,
        index: Index,
        a: AttrId,
        window: &Window,
    ) -> bool {
        let (layer, heat) = (&self.committed().layer, entry.heat());
        let heat = match usable.map(|usable| &usable.changes) {
            None => heat,
            Some(None) => return false,
            Some(Some((run, _))) if run.len() > layer.tuning.tail / 2 && layer.maintainer.is_attached() => {
                heat.saturating_mul(EXPIRING_ADVANCE)
            }
            Some(Some(_)) => heat / PATCHED_DELAY,
        };
        if entry.worth.load(Ordering::Relaxed) == 0 {
            if attempt_has_missed() {
                return false;
            }
            entry.worth.store(self.worth_folding(index, a, window), Ordering::Relaxed);
        }
        heat >= entry.worth.load(Ordering::Relaxed)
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
    pub(crate) fn ready_fold(&self, index: Index, a: AttrId, window: &Window) -> Option<UsableFold> {
        let entry = self.committed().layer.folds.find(self.fold_key(index, a, window)?)?;
        self.usable_fold(&entry, window)
    }

    /// The built fold, unless it is newer than the view or the attribute has changed too often since.
    pub(super) fn usable_fold(&self, entry: &FoldEntry, window: &Window) -> Option<UsableFold> {
        let fold = entry.made().clone().filter(|fold| fold.hi <= window.hi)?;
        if fold.hi == window.hi {
            return Some(UsableFold { fold, changes: None });
        }
        let collected = fold.changes.upto(self.committed(), window.hi)?;
        let changes = collected.run.as_ref().zip(LayerWindow::of(window, self.committed()));
        let changes =
            changes.filter(|(run, span)| run.t_min <= span.hi).map(|(run, span)| (run.clone(), span));
        Some(UsableFold { fold, changes })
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

    /// Folds the attribute from its previous fold if possible, and otherwise from its sources.
    fn make_fold(&self, entry: &FoldEntry, key: FoldKey, window: &Window) -> Result<Built> {
        let (index, a) = (key.index, AttrId(key.a));
        let range = of_attribute(index, a);
        let ty = self.value_type(a);
        let columns = Columns::E.with(Columns::V).with(Columns::T);
        let attribute = scanned_attribute(self, &range, window);
        let mut rows = match attribute.zip(self.usable_fold(entry, window)) {
            Some((attribute, usable)) => from_fold(self, &range, attribute, usable),
            None => every_source(self, &range, attribute, window, ScanHints::COMPLETE)?,
        };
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
        let attribute = [AttributeValues::new(a.0, 0..e.len(), values.into())];
        let lines = AttributeColumns::of_columns(e.into(), t, None, attribute.into(), index);
        let (hi, changes) = (window.hi, FoldChanges::new(index, a.0, window.hi));
        Ok(match self.committed().layer.folds.reserve(key, lines.weight()) {
            Some(_reservation) => Built::Fold(Arc::new(Fold { lines, base, hi, changes, _reservation })),
            None => Built::NoRoom { rows: lines.e.len() },
        })
    }
}

/// The range of a whole attribute in `index`.
fn of_attribute(index: Index, a: AttrId) -> Range {
    if index == Index::Avet { Range::attr_by_value(a) } else { Range::attr(a) }
}
