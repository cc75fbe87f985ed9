//! Applies excisions: finds the nodes of the old trees that contain excised data.
//!
//! The log is the reference, because it contains every fact ever asserted, including those that the trees have dropped.
//! For each excised fact, the job marks the leaves that may contain it and the separators derived from its value.
//! Marked leaves are rewritten without the fact, and marked separators are recomputed from the remaining rows, so that
//! none of its bytes remain. Each level loses its own rows, so an excision forces no merge. Reads are linear in the size
//! of the log, and writes in the excised data.

use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};

use super::changes::TreeChanges;
use super::fetches::EarlyFetches;
use super::writer::Writer;
use crate::Result;
use crate::database::filtered_scan::to_the_end;
use crate::database::{Db, rest_of};
use crate::datoms::datom::{Datom, DatomRef};
use crate::datoms::id::{AttrId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Key, Range};
use crate::excision::{Excision, Suspects};
use crate::segment::attempt::overlapped;
use crate::segment::{Base, Level, ReadAhead, Stats, Tree};
use crate::transaction::TxBody;

/// The data that an index job excises.
pub(super) struct ExcisedRows<'a> {
    excisions: &'a [Arc<Excision>],
    /// the database value with the excised data still visible
    whole: Db,
    suspects: Suspects,
    /// per level and index, for the current tree and the history tree
    marks: Vec<[[AffectedNodes; 2]; 3]>,
    /// the number of excised facts that are live in the old root, per attribute
    live: FxHashMap<AttrId, i64>,
    /// which log leaves contain excised data
    log: Vec<bool>,
    /// attributes whose minimum or maximum in the statistics is excised
    unbounded: FxHashSet<AttrId>,
}

/// The nodes of one tree that contain excised data.
pub(super) struct AffectedNodes {
    leaves: Vec<bool>,
    /// the separator before each leaf
    borders: Vec<bool>,
}

impl AffectedNodes {
    fn of(tree: &Tree) -> AffectedNodes {
        let none = vec![false; tree.entries().len()];
        AffectedNodes { leaves: none.clone(), borders: none }
    }

    fn mark(&mut self, tree: &Tree, fact: &DatomRef<'_>) {
        // AVET sorts equal decimals by scale before entity.
        let e = (tree.index() != Index::Avet || !fact.v.has_scale()).then_some(fact.e);
        let key = Key { e, a: Some(fact.a), v: Some(fact.v.to_value()) };
        let leaves = tree.leaf_range(&Range::prefix(tree.index(), key));
        // The last separator before the fact may have been derived from it, or be a prefix of the current boundary.
        for at in leaves {
            self.leaves[at] = true;
            self.borders[at] |= tree.entries()[at].sep.may_be_of(fact);
        }
    }

    /// Whether leaf `at` must be rewritten: it, or an adjacent separator, may contain excised data.
    pub(super) fn touches(&self, at: usize) -> bool {
        let is_marked = |marks: &[bool], at: usize| marks.get(at).copied().unwrap_or(false);
        is_marked(&self.leaves, at) || is_marked(&self.borders, at) || is_marked(&self.borders, at + 1)
    }

    /// The leaves that must be rewritten.
    pub(super) fn touched(&self) -> impl Iterator<Item = usize> {
        (0..self.leaves.len()).filter(|at| self.touches(*at))
    }

    /// Whether the separator before leaf `at` must be replaced.
    pub(super) fn cuts(&self, at: usize) -> bool {
        self.borders.get(at).copied().unwrap_or(false)
    }
}

impl<'a> ExcisedRows<'a> {
    /// Finds the data that `db` has excised but its root still contains. `None` if nothing is excised.
    pub(super) fn of(
        db: &'a Db,
        writer: &mut Writer<'_>,
        early: &mut EarlyFetches,
    ) -> Result<Option<ExcisedRows<'a>>> {
        if !db.has_excised() {
            return Ok(None);
        }
        let marks = |level: &Level| {
            Index::ALL.map(|index| [level.current(index), level.history(index)].map(AffectedNodes::of))
        };
        let mut removal = ExcisedRows {
            excisions: db.excisions(),
            whole: db.with_excised(),
            suspects: Suspects::of(db.excisions()),
            marks: db.base().map_or_else(Vec::new, |base| base.levels.iter().map(marks).collect()),
            live: FxHashMap::default(),
            log: Vec::new(),
            unbounded: FxHashSet::default(),
        };
        if let Some(base) = db.base() {
            removal.find(base, writer)?;
            removal.live = removal.count_live(base, writer, early)?;
        }
        Ok(Some(removal))
    }

    fn find(&mut self, base: &Base, writer: &mut Writer<'_>) -> Result<()> {
        let (excisions, leaves, mut ahead) =
            (self.excisions, base.log.entries().len(), ReadAhead::complete());
        for at in 0..leaves {
            base.log.read_ahead(&mut ahead, at..leaves, Some);
            let (leaf, mut bodies) = (base.log.leaf(at)?, Vec::new());
            for row in writer.pace.each(0..leaf.len()) {
                if self.suspects.may_be_in(leaf.body_bytes(row))? {
                    bodies.push(leaf.body(row)?);
                }
            }
            let datoms = writer.pace.each(bodies.iter().flat_map(|body| &body.datoms));
            let asserted = datoms.filter(|datom| datom.added).map(Datom::as_ref);
            asserted.filter(|fact| takes(excisions, fact)).for_each(|fact| self.mark(base, &fact));
            let first_rest = overlapped(&bodies, |body| self.rest(body)).find_map(Result::transpose);
            self.log.push(first_rest.transpose()?.is_some());
            writer.note_read()?;
        }
        Ok(())
    }

    /// Counts the excised rows of the current trees, less those that a newer level has ended.
    fn count_live(
        &self,
        base: &Base,
        writer: &mut Writer<'_>,
        early: &mut EarlyFetches,
    ) -> Result<FxHashMap<AttrId, i64>> {
        // Each leaf has the last t at which a row that counts was added.
        let (mut leaves, mut bounds) = (Vec::new(), Vec::new());
        for (at, level) in base.levels.iter().enumerate() {
            let older = base.root.added_max(at + 1, Index::Aevt);
            let trees = [(level.current(Index::Aevt), u64::MAX), (level.history(Index::Aevt), older)];
            for ((tree, bound), marks) in trees.into_iter().zip(&self.marks[at][Index::Aevt as usize]) {
                leaves.extend(marks.touched().filter(|_| bound > 0).map(|at| (tree, at)));
                bounds.resize(leaves.len(), bound);
            }
        }
        let mut live = FxHashMap::<AttrId, i64>::default();
        early.read(writer, &leaves, |step, leaf| {
            let rows = (0..leaf.len()).map(|row| leaf.row(row));
            for row in rows.filter(|row| row.t.0 <= bounds[step] && self.takes(row)) {
                *live.entry(row.a).or_default() += if leaf.is_history() { -1 } else { 1 };
            }
        })?;
        Ok(live)
    }

    fn mark(&mut self, base: &Base, fact: &DatomRef<'_>) {
        for (level, marks) in base.levels.iter().zip(&mut self.marks) {
            for (index, [current, history]) in Index::ALL.into_iter().zip(marks) {
                current.mark(level.current(index), fact);
                history.mark(level.history(index), fact);
            }
        }
        if base.stats.is_bound(fact.a, &fact.v) {
            self.unbounded.insert(fact.a);
        }
    }

    /// True if the fact with this assertion is excised.
    pub(super) fn takes(&self, assertion: &DatomRef<'_>) -> bool {
        self.suspects.includes(assertion.e, assertion.a, assertion.v) && takes(self.excisions, assertion)
    }

    pub(super) fn marks(&self, level: usize, index: Index, history: bool) -> &AffectedNodes {
        &self.marks[level][index as usize][usize::from(history)]
    }

    /// The t of the last excision.
    pub(super) fn last(&self) -> T {
        self.excisions.iter().map(|excision| excision.t).max().unwrap_or_default()
    }

    /// Removes excised data from the net changes of novelty.
    pub(super) fn settle(&self, changes: &mut TreeChanges) {
        changes.ended.retain(|interval| !self.takes(&interval.fact()));
        changes.current.retain_mut(|change| {
            if change.live.is_none() || !self.takes(&change.fact()) {
                return true;
            }
            change.live = None;
            // The fact must be deleted from the trees too.
            change.known
        });
        changes.exact_from = changes.exact_from.max(self.last());
    }

    /// A transaction without its excised data; `None` if it has none.
    pub(super) fn rest(&self, body: &TxBody) -> Result<Option<TxBody>> {
        rest_of(self.excisions, &self.whole, body)
    }

    /// Whether log leaf `at` contains excised data.
    pub(super) fn touches_log(&self, at: usize) -> bool {
        self.log.get(at).copied().unwrap_or(false)
    }

    /// Subtracts the excised rows that `changes` do not account for from the statistics, and recomputes excised bounds
    /// from `db`, the value being indexed.
    pub(super) fn settle_stats(
        &self,
        writer: &mut Writer<'_>,
        db: &Db,
        changes: &TreeChanges,
        stats: &mut Stats,
    ) -> Result<()> {
        for (a, live) in &self.live {
            let changed = changes.excised.get(a).copied().unwrap_or(0);
            stats.remove_some(*a, u64::try_from(*live).unwrap_or(0).saturating_sub(changed));
        }
        for &a in &self.unbounded {
            let (mut batch, mut scan) = (Batch::new(None), to_the_end(db.scan(&Range::attr(a), Columns::V)));
            stats.forget_bounds(a);
            while scan.next(&mut batch)? {
                (0..batch.rows).for_each(|row| stats.widen(a, &batch.v.get(row)));
                writer.note_read()?;
            }
        }
        Ok(())
    }
}

fn takes(excisions: &[Arc<Excision>], assertion: &DatomRef<'_>) -> bool {
    excisions.iter().any(|excision| excision.takes(assertion))
}
