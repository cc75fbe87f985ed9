//! The fast path for an attribute whose visible facts are contiguous: the lines of the only run that contains it, or
//! its fold. Most reads take this path, so it does little work.

use std::ops::{Bound, Range as Rows};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::fold::UsableFold;
use super::{SOURCE_ROWS, fill};
use crate::attribute_columns::{AttributeColumns, AttributeValues, LayerWindow, VisibleRows, Window};
use crate::datoms::column::Column;
use crate::datoms::gallop::seek;
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::datoms::packed_column::PackedColumn;
use crate::datoms::range::{Columns, Key, PackedBatch, Range};
use crate::datoms::value::ValueRef;
use crate::novelty::fold_cache::{Fold, FoldEntry};
use crate::novelty::{KeyHash, SeekKey, SortedRun};
use crate::schema::bootstrap::FIRST_COUNTER;
use crate::sources::Sources;

/// The contiguous lines of an attribute, all of which are visible.
pub(crate) enum WholeAttribute {
    /// an attribute in a run, with the base of its t values
    SortedRun(Arc<SortedRun>, u32, LayerWindow, u64),
    Fold(Arc<Fold>),
}

/// The source from which a view reads an attribute.
pub(crate) enum BestSource {
    /// one contiguous source
    Whole(WholeAttribute),
    /// a fold and the changes since, with the entry that a newer fold would be in
    Patched(UsableFold, Arc<FoldEntry>),
    /// all its sources, with the fold entry that could replace them
    Several(Option<Arc<FoldEntry>>),
}

impl Sources {
    /// Where to read `a`: the only run that has it, its fold, or else every source.
    pub(crate) fn best_source(&self, index: Index, a: AttrId, window: &Window) -> BestSource {
        if let Some(whole) = self.sole_run(index, a, window) {
            return BestSource::Whole(whole);
        }
        let Some(entry) = self.fold_entry(index, a, window) else { return BestSource::Several(None) };
        match self.folded(&entry, index, a, window) {
            Some(UsableFold { fold, changes: None }) => BestSource::Whole(WholeAttribute::Fold(fold)),
            Some(usable) => BestSource::Patched(usable, entry),
            None => BestSource::Several(Some(entry)),
        }
    }

    /// The lines of `a`, if its only source is a frequently read run that is fully visible.
    pub(crate) fn sole_run(&self, index: Index, a: AttrId, window: &Window) -> Option<WholeAttribute> {
        let base = || self.committed().layer.t_offset;
        self.in_sole_run(index, a, window, |run, span, _| {
            WholeAttribute::SortedRun(run.clone(), a.0, span, base())
        })
    }

    /// Like `sole_run`, but passes the borrowed lines to `read`.
    fn in_sole_run<R>(
        &self,
        index: Index,
        a: AttrId,
        window: &Window,
        read: impl FnOnce(&Arc<SortedRun>, LayerWindow, VisibleRows<'_>) -> R,
    ) -> Option<R> {
        let is_known_elsewhere = self.base().is_some() || u64::from(a.0) < FIRST_COUNTER;
        if is_known_elsewhere || window.hi < self.basis.0 || self.fold_key(index, a, window).is_none() {
            return None;
        }
        let line = self.committed();
        let span = LayerWindow::of(window, line)?;
        let levels = line.layer.sorted_runs(index, line.end);
        let runs = levels.runs().filter(|run| run.t_min <= span.hi).map(|run| run.for_view(&span, false));
        let mut runs = runs.filter(|run| !run.rows_of(line.layer.events(), a.0).is_empty());
        let (Some(run), None) = (runs.next().filter(|run| span.covers(run)), runs.next()) else {
            return None;
        };
        let seen = run.ready(a.0, &span)?;
        Some(read(run, span, seen))
    }

    /// Calls `read` with the visible facts of `a`; see [`crate::Db::dense`].
    pub(crate) fn dense<R>(
        &self,
        index: Index,
        a: AttrId,
        read: impl FnOnce(&VisibleAttribute<'_>) -> R,
    ) -> Option<R> {
        self.read_dense(index, a, false, read)
    }

    /// Like `dense`, but also reads a fold that has changes; see [`crate::Db::dense_by_key`].
    pub(crate) fn dense_by_key<R>(
        &self,
        index: Index,
        a: AttrId,
        read: impl FnOnce(&VisibleAttribute<'_>) -> R,
    ) -> Option<R> {
        self.read_dense(index, a, true, read)
    }

    fn read_dense<R>(
        &self,
        index: Index,
        a: AttrId,
        by_key: bool,
        read: impl FnOnce(&VisibleAttribute<'_>) -> R,
    ) -> Option<R> {
        if self.view.history || (index == Index::Avet && !self.avet_is_whole(a)) {
            return None;
        }
        let (window, mut read) = (self.window(), Some(read));
        let mut show = |lines: &AttributeColumns, changes: Option<&SortedRun>| {
            let of = lines.of(a.0)?;
            let PackedColumn::Plain(values) = &of.values else { return None };
            let (entities, is_outdated) = (&lines.e[of.at.clone()], AtomicBool::new(false));
            let facts = VisibleAttribute { values, entities, of, changes, is_outdated };
            let found = read.take()?(&facts);
            (!facts.is_outdated.load(Ordering::Relaxed)).then_some(found)
        };
        if let Some(found) = self.in_sole_run(index, a, &window, |_, _, seen| show(seen.lines, None)) {
            return found;
        }
        let entry = self.committed().layer.folds.find(self.fold_key(index, a, &window)?)?;
        match self.usable_fold(&entry, &window)? {
            UsableFold { fold, changes: None } => show(&fold.lines, None),
            UsableFold { fold, changes: Some((run, _)) } if by_key => {
                entry.warm(SOURCE_ROWS);
                show(&fold.lines, Some(&run))
            }
            UsableFold { .. } => None,
        }
    }

    /// Records a lookup of one key of `a`; see [`crate::Db::warm`].
    pub(crate) fn warm(&self, index: Index, a: AttrId) {
        let window = self.netting_window();
        // An attribute that is incomplete in AVET is never read as contiguous lines.
        if window.hi < self.basis.0 || (index == Index::Avet && !self.avet_is_whole(a)) {
            return;
        }
        let Some(fold) = self.fold_entry(index, a, &window) else { return };
        let line = self.committed();
        let Some(span) = LayerWindow::of(&window, line) else { return };
        let mut sources = self.trees(index, &window).len();
        for run in line.layer.sorted_runs(index, line.end).runs() {
            let run = run.for_view(&span, false);
            if !run.rows_of(line.layer.events(), a.0).is_empty() {
                run.seen(&line.layer, a.0, &span, SOURCE_ROWS);
                sources += 1;
            }
        }
        if self.gains_by_fold(sources, &window) {
            // Single-key lookups are fast without a fold, so it takes many of them to pay for one.
            fold.warm(sources);
            self.folded(&fold, index, a, &window);
        }
    }
}

/// The visible facts of one attribute, as parallel columns of entities and values.
pub struct VisibleAttribute<'p> {
    entities: &'p [u64],
    of: &'p AttributeValues,
    values: &'p Column,
    /// events that the columns do not include yet
    changes: Option<&'p SortedRun>,
    /// a key that `changes` may have was looked up
    is_outdated: AtomicBool,
}

impl<'p> VisibleAttribute<'p> {
    /// The entity of each row.
    #[must_use]
    pub fn entities(&self) -> &'p [u64] {
        self.entities
    }

    /// The value of each row.
    #[must_use]
    pub fn values(&self) -> &'p Column {
        self.values
    }

    /// The rows of an entity, in value order; AEVT only. O(log n), or O(1) if the ids are dense.
    #[must_use]
    pub fn of_entity(&self, e: u64) -> Rows<usize> {
        self.check_key(|a| KeyHash::of_entity(a, e));
        self.of.rows_of_word(self.entities, e)
    }

    /// The rows with a value of the attribute's type, matched by identity, in entity order; AVET only. O(log n).
    #[must_use]
    pub fn of_value(&self, v: &ValueRef<'_>) -> Rows<usize> {
        self.check_key(|a| KeyHash::of_value(a, v));
        if let (Column::Ref(values), ValueRef::Ref(e)) = (self.values, v) {
            return self.of.rows_of_word(values, e.0);
        }
        let start = self.of.border(0, v, false);
        start..self.of.border(start, v, true)
    }

    #[inline]
    fn check_key(&self, key: impl FnOnce(u32) -> KeyHash) {
        if self.changes.is_some_and(|changes| changes.may_have(key(self.of.number()))) {
            self.is_outdated.store(true, Ordering::Relaxed);
        }
    }
}

impl WholeAttribute {
    /// All lines, as visible to any view that may use this source.
    pub(crate) fn seen(&self) -> VisibleRows<'_> {
        match self {
            WholeAttribute::SortedRun(run, a, span, _) => {
                run.ready(*a, span).expect("lines stay once they are made")
            }
            WholeAttribute::Fold(folded) => VisibleRows { lines: &folded.lines, part: None },
        }
    }

    /// The base that the lines' t values are relative to.
    pub(crate) fn base(&self) -> u64 {
        match self {
            WholeAttribute::SortedRun(.., base) => *base,
            WholeAttribute::Fold(folded) => folded.base,
        }
    }

    /// The lines of a range of the attribute. O(log n).
    pub(crate) fn find(&self, a: AttrId, range: &Range) -> Rows<usize> {
        let lines = self.seen().lines;
        let Some(of) = lines.of(a.0) else { return 0..0 };
        let border = |from: usize, key: &Key, past: bool| border(lines, of, range.index, from, key, past);
        let start = match &range.start {
            Bound::Unbounded => of.at.start,
            Bound::Included(key) => border(of.at.start, key, false),
            Bound::Excluded(key) => border(of.at.start, key, true),
        };
        let end = match &range.end {
            Bound::Unbounded => of.at.end,
            Bound::Included(key) => border(start, key, true),
            Bound::Excluded(key) => border(start, key, false),
        };
        start..end
    }
}

/// The attribute's first line at or after `from` that is `>= key` (`> key` with `past`).
fn border(
    lines: &AttributeColumns,
    of: &AttributeValues,
    index: Index,
    from: usize,
    key: &Key,
    past: bool,
) -> usize {
    let (first, rows) = (of.at.start, from..of.at.end);
    match (index, key.e, &key.v) {
        (_, None, None) => {
            if past {
                rows.end
            } else {
                rows.start
            }
        }
        (Index::Avet, None, Some(v)) => first + of.border(rows.start - first, &v.as_ref(), past),
        (Index::Aevt, Some(e), None) => {
            seek(rows, |line| lines.e[line] < e.0 || (past && lines.e[line] == e.0))
        }
        _ => {
            let sought = SeekKey::of(key);
            seek(rows, |line| {
                let value = || of.values.get(line - first);
                let order = sought.cmp_parts(index, lines.e[line], of.number(), value);
                order.is_lt() || (past && order.is_eq())
            })
        }
    }
}

/// The remaining lines of a contiguous attribute.
pub(crate) struct WholeAttributeScan {
    pub(crate) whole: WholeAttribute,
    pub(crate) left: Rows<usize>,
}

impl WholeAttributeScan {
    /// The lines of `range`, which must be within the attribute.
    pub(crate) fn new(whole: WholeAttribute, a: AttrId, range: &Range) -> WholeAttributeScan {
        let left = whole.find(a, range);
        WholeAttributeScan { whole, left }
    }

    /// Emits lines until the batch is full.
    pub(crate) fn fill(&mut self, columns: Columns, batch: &mut PackedBatch) {
        while !self.left.is_empty() && !fill::is_full(batch) {
            let (seen, base) = (self.whole.seen(), self.whole.base());
            self.left.start = fill::lines_shown(seen, base, self.left.clone(), columns, batch);
        }
    }
}
